//! Topics that somebody has deleted at the copy behind a permanent fence. Only the fence at the source still names them.

use common::switchover::{Side, fence_for};
use protocol::StrBytes;
use protocol::mirror::ListMirrorsRequest;
use protocol::mirror::alter_fence::{FenceStage, ListedFence, TopicStanding};

use super::pair::Pair;
use crate::failure::Failure;
use crate::{output, words};

pub async fn find(pair: &mut Pair) -> Result<Vec<String>, Failure> {
    let response = pair.source.call(ListMirrorsRequest::default()).await?;
    Failure::check("fences", response.error_code, response.error_message.as_deref())?;
    let mut fences = response.fences;
    fences.retain(|ListedFence { fence, .. }| {
        fence.peer_cluster_id == pair.copy_id && *fence.mirror_name == *pair.mirror
    });
    let topics = Vec::from_iter(fences.into_iter().flat_map(|listed| listed.topics));
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    // A broker may be behind in the metadata, so the controllers decide.
    let here = pair.look(Side::Copy, topics.clone()).await?;
    let there = pair.look(Side::Source, topics).await?;
    Ok(judge(&there, &here, &pair.copy_id))
}

/// Only a permanent fence counts: each other fence lifts itself.
fn judge(there: &[TopicStanding], here: &[TopicStanding], copy_id: &StrBytes) -> Vec<String> {
    let is_held = |topic| fence_for(topic, copy_id).is_some_and(|fence| fence.stage == FenceStage::Permanent);
    let stranded = there.iter().zip(here).filter(|&(there, here)| is_held(there) && here.partitions == 0);
    stranded.map(|(there, _)| there.name.to_string()).collect()
}

/// Call this after the work for the other topics. Until then they share the fence, and `unfence` would open them too.
pub fn require_none(pair: &Pair, stranded: &[String]) -> Result<(), Failure> {
    if stranded.is_empty() {
        return Ok(());
    }
    let ((source, copy), mirror) = (pair.names(), words::quoted(&pair.mirror));
    let fact = format!(
        "{copy} no longer has these topics, and the switchover keeps them read-only at {source}: {}",
        words::some_of(stranded)
    );
    if pair.arguments.dry_run {
        return Err(Failure::refused(format!(
            "{fact}. Without --dry-run, this command deals with the other topics, and then says what to type"
        )));
    }
    let (at_source, at_copy) = (pair.source.site().flags(), pair.copy.site().flags());
    let topics = words::topic_flag(stranded);
    let add = output::next(format!("kagami mirror add {at_copy} --mirror {mirror} {topics} --wait"));
    Err(Failure::refused(format!(
        "{fact}. If clients wrote to them at {copy}, {source} does not have those records. If {copy} has a new topic \
         with such a name, stop its writers, and delete it first: kagami topic delete {at_copy} --topic NAME \
         --dry-run. To keep the topics at {source}: kagami mirror unfence {at_source} --mirror {mirror} --force. To \
         move them to {copy} instead: {add}. Then: {}",
        pair.again()
    )))
}

#[cfg(test)]
mod tests {
    use protocol::mirror::alter_fence::DescribedFence;

    use super::*;
    use crate::mirror::change::text;

    #[test]
    fn a_topic_is_stranded_if_its_fence_is_permanent_and_the_copy_lacks_it() {
        let topic = |partitions| TopicStanding { partitions, released: true, ..Default::default() };
        let fenced = |stage, peer| {
            let fence = DescribedFence { stage, peer_cluster_id: text(peer), ..Default::default() };
            TopicStanding { fence: Some(fence), ..topic(1) }
        };
        for (there, partitions_here, expected) in [
            (fenced(FenceStage::Permanent, "copy"), 0, 1),
            (fenced(FenceStage::Permanent, "copy"), 1, 0),
            (fenced(FenceStage::Permanent, "third"), 0, 0),
            (fenced(FenceStage::Closed, "copy"), 0, 0),
            (topic(1), 0, 0),
        ] {
            assert_eq!(judge(&[there], &[topic(partitions_here)], &text("copy")).len(), expected);
        }
    }
}
