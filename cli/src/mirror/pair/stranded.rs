//! Finds topics that an unfinished switchover still fences at the source, but that have left the mirror at the copy.
//! Nothing would make them writable again, so the command fails and tells the operator what to do with each.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::gather::describe_all;
use cli_support::admin::metadata::listing;
use cli_support::failure::Failure;
use cli_support::mirror::choice::list_mirrors;
use cli_support::output;
use cli_support::site::Site;
use common::words;
use kagami_mirror::operation::switchover::{AtCopy, Side, fence_for};
use protocol::StrBytes;
use protocol::mirror::alter_fence::{FenceStage, ListedFence, TopicStanding};
use protocol::mirror::list_mirrors::ListedMirror;
use uuid::Uuid;

use super::Pair;

/// What has become of a topic at the copy, in the order in which the operator must act. `unfence` opens all topics of
/// the fence. So it may be a way out only when no topic is left that another cluster takes writes to.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    CopiedFromThird { mirror: String, bootstrap: String },
    Released { mirror: String },
    Deleted,
    CopiedFromSource { mirror: String },
}

pub type Stranded = BTreeMap<Fate, Vec<String>>;

pub async fn find(pair: &mut Pair) -> Result<Stranded, Failure> {
    let mut fences = listing(&mut pair.source, "fences").await?.fences;
    fences.retain(|ListedFence { fence, .. }| {
        fence.peer_cluster_id == pair.copy_id && *fence.mirror_name == *pair.mirror
    });
    let topics = Vec::from_iter(fences.into_iter().flat_map(|listed| listed.topics));
    if topics.is_empty() {
        return Ok(Stranded::new());
    }
    // A broker may be behind in the metadata, so the controllers decide.
    let here = pair.look(Side::Copy, topics.clone()).await?;
    let there = pair.look(Side::Source, topics).await?;
    let others = Box::pin(other_mirrors(pair, &here)).await?;
    let mut stranded = Stranded::new();
    for (there, here) in there.iter().zip(&here) {
        if let Some(fate) = judge(there, here, others.get(&here.topic_id), (&pair.source_id, &pair.copy_id)) {
            stranded.entry(fate).or_default().push(there.name.to_string());
        }
    }
    Ok(stranded)
}

/// For each topic that another mirror at the copy has now, that mirror.
async fn other_mirrors(
    pair: &mut Pair,
    here: &[TopicStanding],
) -> Result<BTreeMap<Uuid, ListedMirror>, Failure> {
    let mut gone =
        BTreeSet::from_iter(here.iter().filter(|topic| topic.partitions > 0).map(|topic| topic.topic_id));
    for partition in describe_all(&mut pair.copy, Some(&pair.mirror)).await? {
        gone.remove(&partition.topic_id);
    }
    // An ordinary switchover needs no right on other mirrors.
    if gone.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mirrors = list_mirrors(&mut pair.copy).await?;
    let mut partitions = describe_all(&mut pair.copy, None).await?;
    partitions.retain(|partition| partition.mirror != pair.mirror && gone.remove(&partition.topic_id));
    let named = |name: &str| mirrors.iter().find(|listed| *listed.mirror_name == *name).cloned();
    Ok(partitions
        .iter()
        .filter_map(|partition| Some((partition.topic_id, named(&partition.mirror)?)))
        .collect())
}

/// Only a permanent fence counts: each other fence lifts itself.
fn judge(
    there: &TopicStanding,
    here: &TopicStanding,
    other: Option<&ListedMirror>,
    (source_id, copy_id): (&StrBytes, &StrBytes),
) -> Option<Fate> {
    fence_for(there, copy_id).filter(|fence| fence.stage == FenceStage::Permanent)?;
    if here.partitions == 0 {
        return Some(Fate::Deleted);
    }
    let other = other?;
    let mirror = other.mirror_name.to_string();
    Some(match AtCopy::of(here, source_id) {
        AtCopy::TakenOver => Fate::Released { mirror },
        AtCopy::Copied => Fate::CopiedFromSource { mirror },
        AtCopy::Lost => Fate::CopiedFromThird { mirror, bootstrap: other.source_bootstrap.to_string() },
    })
}

/// Call this after the work for the other topics. Until then they share the fence, and `unfence` would open them too.
pub fn require_none(pair: &Pair, stranded: &Stranded) -> Result<(), Failure> {
    let Some((fate, topics)) = stranded.first_key_value() else { return Ok(()) };
    let (source, copy) = pair.names();
    let what = match fate {
        Fate::CopiedFromThird { bootstrap, .. } => {
            format!("{copy} now copies these topics from {}", name_of(bootstrap))
        }
        Fate::Deleted => format!("{copy} no longer has these topics"),
        Fate::Released { mirror } | Fate::CopiedFromSource { mirror } => {
            format!("{copy} now has these topics in mirror {}", words::quoted(mirror))
        }
    };
    let fact =
        format!("{what}, and the switchover keeps them read-only at {source}: {}", words::some_of(topics));
    if pair.arguments.dry_run {
        return Err(Failure::refused(format!(
            "{fact}. Without --dry-run, this command deals with the other topics, and then says what to type"
        )));
    }
    let mut why = format!("{fact}. {}", way_out(pair, fate, &words::topic_flag(topics)));
    if stranded.len() > 1 {
        let more = words::some_of(stranded.values().skip(1).flatten());
        why = format!(
            "{why}. These topics stay read-only too: {more}. For them, run this command again afterwards"
        );
    }
    Err(Failure::refused(why))
}

fn name_of(bootstrap: &str) -> String {
    words::quoted(Site::known_at(bootstrap).as_ref().map_or(bootstrap, Site::name))
}

fn way_out(pair: &Pair, fate: &Fate, topics: &str) -> String {
    let ((source, copy), own) = (pair.names(), words::quoted(&pair.mirror));
    let (at_source, at_copy) = (pair.source.site().flags(), pair.copy.site().flags());
    let unfence = format!("kagami mirror unfence {at_source} --mirror {own} --force");
    let failback =
        format!("kagami mirror failback {at_source} {} {topics} --dry-run", pair.copy.site().as_from());
    match fate {
        // Only the copy has recorded what the old source shares with it. So a failback from elsewhere is refused.
        Fate::CopiedFromThird { mirror, bootstrap } => {
            let (third, mirror) = (name_of(bootstrap), words::quoted(mirror));
            let back =
                output::next(format!("kagami mirror switchover {at_copy} --from {third} --mirror {mirror}"));
            format!(
                "To make {source} a copy that keeps its records, first move the writes back to {copy}: {back}. Then: \
                 {}. If the writes must stay at {third}, {source} must delete its records and copy them anew: kagami \
                 mirror create {at_source} --mirror NAME --source {third}. Then: kagami mirror add {at_source} \
                 --mirror NAME {topics} --recopy --delete-local-records --dry-run",
                output::next(failback)
            )
        }
        Fate::Released { .. } => format!("Make {source} a copy of {copy}: {}", output::next(failback)),
        Fate::Deleted => format!(
            "If clients wrote to them at {copy}, {source} does not have those records. If {copy} has a new topic with \
             such a name, stop its writers, and delete it first: kagami topic delete {at_copy} --topic NAME \
             --dry-run. To keep the topics at {source}: {unfence}. To move them to {copy} instead: {}. Then: {}",
            output::next(format!("kagami mirror add {at_copy} --mirror {own} {topics} --wait")),
            pair.again()
        ),
        Fate::CopiedFromSource { mirror } => format!(
            "That mirror copies from {source}, so no cluster takes writes to them. To open {source}: {unfence}. To \
             move them to {copy} afterwards: kagami mirror switchover {at_copy} {} --mirror {}",
            pair.source.site().as_from(),
            words::quoted(mirror)
        ),
    }
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;
    use protocol::mirror::alter_fence::DescribedFence;

    use super::*;

    #[test]
    fn a_topic_is_stranded_if_its_fence_is_permanent_and_it_has_left_the_mirror() {
        let topic = |partitions| TopicStanding { partitions, released: true, ..Default::default() };
        let fenced = |stage, peer| {
            let fence = DescribedFence { stage, peer_cluster_id: text(peer), ..Default::default() };
            TopicStanding { fence: Some(fence), ..topic(1) }
        };
        let held = || fenced(FenceStage::Permanent, "copy");
        let copy_of = |id| TopicStanding { released: false, copied_from: Some(text(id)), ..topic(1) };
        let other =
            ListedMirror { mirror_name: text("r"), source_bootstrap: text("rome:1"), ..Default::default() };
        let mirror = || "r".to_owned();
        let from_third = || Fate::CopiedFromThird { mirror: mirror(), bootstrap: "rome:1".to_owned() };
        for (there, here, other, expected) in [
            (held(), topic(0), None, Some(Fate::Deleted)),
            (held(), topic(1), None, None),
            (held(), copy_of("source"), None, None),
            (held(), topic(1), Some(&other), Some(Fate::Released { mirror: mirror() })),
            (held(), copy_of("source"), Some(&other), Some(Fate::CopiedFromSource { mirror: mirror() })),
            (held(), copy_of("third"), Some(&other), Some(from_third())),
            (fenced(FenceStage::Permanent, "third"), topic(0), None, None),
            (fenced(FenceStage::Closed, "copy"), topic(0), None, None),
            (topic(1), topic(0), None, None),
        ] {
            assert_eq!(judge(&there, &here, other, (&text("source"), &text("copy"))), expected);
        }
        // The advice for these two never names `unfence`, so it comes first.
        let last_without_unfence = from_third().max(Fate::Released { mirror: mirror() });
        assert!(last_without_unfence < Fate::Deleted.min(Fate::CopiedFromSource { mirror: mirror() }));
    }
}
