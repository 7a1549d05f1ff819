//! How far a switchover has come, as the controllers of both clusters show it.

use std::collections::BTreeMap;

use common::switchover::{Side, fence_for};
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::mirror::alter_fence::{FenceStage, TopicStanding, TopicToFence};

use super::pair::{Pair, and};
use crate::failure::Failure;
use crate::mirror::change::text;
use crate::mirror::describe_all;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    NotBegun,
    Fenced,
    Sealed,
    TakenOver,
    Reversed,
}

/// Topics that still wait to be created are left out.
pub async fn mirrored_topics(pair: &mut Pair) -> Result<Vec<TopicToFence>, Failure> {
    let partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await?;
    let ids: BTreeMap<_, _> =
        partitions.into_iter().map(|partition| (partition.topic, partition.topic_id)).collect();
    let topics = ids.into_iter().filter(|(_, topic_id)| !topic_id.is_nil());
    Ok(topics
        .map(|(name, topic_id)| TopicToFence { name: TopicName(text(&name)), topic_id, leader_epoch: -1 })
        .collect())
}

/// Gives the topics of the switchover as the source has them.
pub async fn survey(pair: &mut Pair) -> Result<(Progress, Vec<TopicStanding>), Failure> {
    let topics = mirrored_topics(pair).await?;
    let mut here = pair.look(Side::Copy, topics.clone()).await?;
    loop {
        let there = pair.look(Side::Source, topics.clone()).await.map_err(|failure| {
            and(failure, "If the source cannot fence its topics, stop all writers and give --writers-stopped")
        })?;
        // Another command may have gone on between the questions.
        let before = std::mem::replace(&mut here, pair.look(Side::Copy, topics.clone()).await?);
        if before.iter().zip(&here).all(|(before, now)| before.copied_from == now.copied_from) {
            return judge(&there, &here, &pair.copy_id).map_err(|obstacle| obstacle.refusal(pair));
        }
    }
}

enum Obstacle {
    NothingIsCopied,
    PartlyFailedOver,
    AtSource(String, &'static str),
}

impl Obstacle {
    fn refusal(self, pair: &Pair) -> Failure {
        let ((source, copy), mirror) = (pair.names(), &pair.mirror);
        Failure::refused(match self {
            Obstacle::NothingIsCopied => format!(
                "mirror {mirror} copies no topic. After a failover, make {source} a copy of {copy}: {}",
                pair.failback()
            ),
            Obstacle::PartlyFailedOver => format!(
                "a failover has taken a part of the fenced topics. Fail over the other topics too, then: {}",
                pair.failback()
            ),
            Obstacle::AtSource(topic, why) => {
                format!("at {source}, topic {topic} {why}. Nothing was changed")
            }
        })
    }
}

fn judge(
    there: &[TopicStanding],
    here: &[TopicStanding],
    copy_id: &StrBytes,
) -> Result<(Progress, Vec<TopicStanding>), Obstacle> {
    let both = || there.iter().zip(here);
    if let Some(fence) = there.iter().find_map(|topic| fence_for(topic, copy_id)) {
        let fenced = || both().filter(|(there, _)| there.fence.as_ref() == Some(fence));
        let copied = fenced().filter(|(_, here)| here.copied_from.is_some()).count();
        let progress = match (fence.stage == FenceStage::Permanent, copied) {
            (true, 0) => Progress::TakenOver,
            (false, 0) => return Err(Obstacle::NothingIsCopied),
            _ if copied < fenced().count() => return Err(Obstacle::PartlyFailedOver),
            (true, _) => Progress::Sealed,
            (false, _) => Progress::Fenced,
        };
        return Ok((progress, fenced().map(|(there, _)| there.clone()).collect()));
    }
    let mut topics = Vec::new();
    for (there, here) in both().filter(|(_, here)| here.copied_from.is_some()) {
        let obstacles = [
            (there.partitions == 0, "does not exist with the id of the copy"),
            (!there.released, "is a read-only copy itself"),
            (there.fence.is_some(), "is part of a switchover to another cluster"),
            (there.partitions != here.partitions, "has partitions that the copy does not have yet"),
        ];
        if let Some((_, why)) = obstacles.into_iter().find(|(holds, _)| *holds) {
            return Err(Obstacle::AtSource(there.name.to_string(), why));
        }
        topics.push(there.clone());
    }
    if !topics.is_empty() {
        return Ok((Progress::NotBegun, topics));
    }
    topics.extend(there.iter().filter(|topic| topic.copied_from.as_ref() == Some(copy_id)).cloned());
    if topics.is_empty() { Err(Obstacle::NothingIsCopied) } else { Ok((Progress::Reversed, topics)) }
}
