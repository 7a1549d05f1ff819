//! Asks the controllers of both clusters how far a switchover has come, so that a repeated command goes on from there.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::gather::describe_all;
use cli_support::admin::text;
use cli_support::failure::{Failure, and};
use cli_support::output;
use common::metadata::fences::FAILOVER_TICKET;
use common::words;
use kagami_mirror::operation::switchover::checks::obstacle_at_source;
use kagami_mirror::operation::switchover::{Side, fence_for, named};
use kagami_mirror::reason::ReasonCode;
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::mirror::alter_fence::{FenceStage, TopicStanding, TopicToFence};

use super::earlier;
use crate::mirror::pair::{Pair, stranded, topic_names};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    NotBegun,
    Fenced,
    Sealed,
    TakenOver,
    Reversed,
}

/// Topics that still wait to be created are left out, and so are the copies of deleted topics that will expire.
pub async fn mirrored_topics(pair: &mut Pair) -> Result<Vec<TopicToFence>, Failure> {
    let mut partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await?;
    partitions.retain(|partition| !partition.reason_codes.contains(&ReasonCode::CopyExpires));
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
            let obstacle = match judge(&there, &here, &pair.copy_id) {
                Ok(found) => return Ok(found),
                Err(obstacle) => obstacle,
            };
            if obstacle == Obstacle::NothingIsCopied {
                let stranded = Box::pin(stranded::find(pair)).await?;
                stranded::require_none(pair, &stranded)?;
            }
            return Err(Box::pin(obstacle.refusal(pair, &here)).await);
        }
    }
}

/// For `--writers-stopped`. The log ends also stand still if production has moved on to a third cluster, so a source
/// that can tell its standing must pass the same checks. `here` has only topics that the mirror copies.
pub async fn require_open_source(pair: &mut Pair, here: &[TopicStanding]) -> Result<(), Failure> {
    let Some(there) = pair.look_at_any_source(named(here)).await? else { return Ok(()) };
    match judge(&there, here, &pair.copy_id) {
        Ok((Progress::NotBegun, _)) => return Ok(()),
        Ok(_) => {}
        Err(obstacle) => return Err(Box::pin(obstacle.refusal(pair, here)).await),
    }
    pair.arguments.writers_stopped = false;
    Err(Failure::refused(format!(
        "another switchover command has fenced {}. Nothing was changed. Leave out --writers-stopped: {}",
        pair.names().0,
        pair.again()
    )))
}

#[derive(Debug, PartialEq)]
enum Obstacle {
    NothingIsCopied,
    PartlyFailedOver,
    FencedByFailover,
    AtSource(String, &'static str),
    DrillAtSource {
        topic: String,
        mirror: String,
    },
    /// The cluster that the operator has named as the copy is the source of a switchover that has not ended.
    FenceAtCopy {
        mirror: String,
        peer_id: StrBytes,
    },
}

impl Obstacle {
    async fn refusal(self, pair: &mut Pair, here: &[TopicStanding]) -> Failure {
        let (source, copy) = pair.names();
        Failure::refused(match self {
            Obstacle::NothingIsCopied => {
                let advice = earlier::advice(pair, &BTreeSet::from_iter(topic_names(here))).await;
                format!("mirror {} copies no topic. {advice}", pair.mirror)
            }
            Obstacle::FenceAtCopy { mirror, peer_id } if peer_id == pair.source_id => {
                let (flags, from) = (pair.source.site().flags(), pair.copy.site().as_from());
                let (mirror, cancel) =
                    (words::quoted(&mirror), if pair.arguments.cancel { " --cancel" } else { "" });
                format!(
                    "{copy} refuses writes, because a switchover from {copy} to {source} has not ended. Nothing was \
                     changed. You have probably swapped the names: {}",
                    output::next(format!(
                        "kagami mirror switchover {flags} {from} --mirror {mirror}{cancel}"
                    ))
                )
            }
            Obstacle::FenceAtCopy { .. } => format!(
                "{copy} refuses writes, because a switchover to a third cluster has not ended. Nothing was \
                 changed. To see that switchover, run: {}",
                output::next(pair.copy.site().status_command())
            ),
            Obstacle::PartlyFailedOver => format!(
                "a failover has taken a part of the fenced topics. Fail over the other topics too, then: {}",
                pair.failback()
            ),
            Obstacle::FencedByFailover => format!(
                "{copy} has taken over in a failover, so {source} may have records that {copy} lacks. Nothing was \
                 changed. To make {source} a copy: {}",
                pair.failback()
            ),
            Obstacle::AtSource(topic, why) => {
                format!("at {source}, topic {topic} {why}. Nothing was changed")
            }
            Obstacle::DrillAtSource { topic, mirror } => {
                let (flags, mirror) = (pair.source.site().flags(), words::quoted(&mirror));
                format!(
                    "at {source}, topic {topic} is only in a drill, so its records are not those of production. \
                     Nothing was changed. To end the drill: {}",
                    output::next(format!("kagami mirror failover {flags} --mirror {mirror} --undo"))
                )
            }
        })
    }
}

fn judge(
    there: &[TopicStanding],
    here: &[TopicStanding],
    copy_id: &StrBytes,
) -> Result<(Progress, Vec<TopicStanding>), Obstacle> {
    // A broker of the copy may still list a deleted topic. Such a topic was not taken over.
    let both = || there.iter().zip(here).filter(|(_, here)| here.partitions > 0);
    if let Some(fence) = both().find_map(|(topic, _)| fence_for(topic, copy_id)) {
        let fenced = || both().filter(|(there, _)| there.fence.as_ref() == Some(fence));
        let copied = fenced().filter(|(_, here)| here.copied_from.is_some()).count();
        let progress = match (fence.stage == FenceStage::Permanent, copied) {
            (true, 0) if fence.ticket == FAILOVER_TICKET => return Err(Obstacle::FencedByFailover),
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
        if let Some(mirror) = &there.drilled_by {
            return Err(Obstacle::DrillAtSource {
                topic: there.name.to_string(),
                mirror: mirror.to_string(),
            });
        }
        if let Some(why) = obstacle_at_source(there, here) {
            return Err(Obstacle::AtSource(there.name.to_string(), why));
        }
        topics.push(there.clone());
    }
    if !topics.is_empty() {
        return Ok((Progress::NotBegun, topics));
    }
    let mut fences = here.iter().filter(|topic| topic.released).filter_map(|topic| topic.fence.as_ref());
    if let Some(fence) = fences.find(|fence| !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected))
    {
        let (mirror, peer_id) = (fence.mirror_name.to_string(), fence.peer_cluster_id.clone());
        return Err(Obstacle::FenceAtCopy { mirror, peer_id });
    }
    topics.extend(there.iter().filter(|topic| topic.copied_from.as_ref() == Some(copy_id)).cloned());
    if topics.is_empty() { Err(Obstacle::NothingIsCopied) } else { Ok((Progress::Reversed, topics)) }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::alter_fence::DescribedFence;

    use super::*;

    #[test]
    fn with_swapped_names_a_switchover_that_has_not_ended_is_not_done() {
        let open =
            TopicStanding { name: TopicName(text("a")), partitions: 1, released: true, ..Default::default() };
        let copying = TopicStanding { released: false, copied_from: Some(text("copy")), ..open.clone() };
        let fence = DescribedFence {
            stage: FenceStage::Permanent,
            mirror_name: text("back"),
            peer_cluster_id: text("source"),
            ..Default::default()
        };
        let fenced = [TopicStanding { fence: Some(fence), ..open.clone() }];
        for there in [copying.clone(), open.clone()] {
            let expected = Obstacle::FenceAtCopy { mirror: "back".to_owned(), peer_id: text("source") };
            assert_eq!(judge(&[there], &fenced, &text("copy")), Err(expected));
        }
        assert_eq!(judge(&[copying], &[open], &text("copy")).map(|found| found.0), Ok(Progress::Reversed));
    }

    #[test]
    fn a_switchover_begins_only_where_production_runs() {
        let open =
            TopicStanding { name: TopicName(text("a")), partitions: 1, released: true, ..Default::default() };
        let copy_of =
            |source| TopicStanding { released: false, copied_from: Some(text(source)), ..open.clone() };
        let drilled = TopicStanding { drilled_by: Some(text("dr")), ..open.clone() };
        for (there, expected) in [
            (open.clone(), Ok(Progress::NotBegun)),
            (copy_of("third"), Err(Obstacle::AtSource("a".to_owned(), "is a read-only copy itself"))),
            (drilled, Err(Obstacle::DrillAtSource { topic: "a".to_owned(), mirror: "dr".to_owned() })),
        ] {
            assert_eq!(judge(&[there], &[copy_of("source")], &text("copy")).map(|found| found.0), expected);
        }
    }
}
