//! PURE: whether a failback goes from the cluster that took over last to the other cluster (ADR 60). In the wrong
//! direction it would truncate the newest records. Each topic's chain of writers shows the order of the takeovers.

use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::writer_epochs::{LONGEST_CHAIN, WriterChain, WriterEpoch};
use protocol::ErrorCode;
use protocol::mirror::AddTopicsToMirrorRequest;
use protocol::mirror::last_mirrored_offsets::DescribedWriterEpoch;
use protocol::mirror::plan_mirror::PlannedTopic;

use crate::reason::{Reason, ReasonCode};

const LONGEST_CLUSTER_ID: usize = 128;

/// The causes of [`Direction::Forked`], for the operator.
pub const FORKS: &str = "a failback was given up, a fence was lifted by force, two copies took over, or a quorum \
                         was restored";

/// The direction of a topic that would become a copy here. The numbers stand in plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// A cluster has no chain, or took over before it had a chain. An older broker tells this for all topics.
    Unrecorded = 0,
    /// The source's chain continues ours, or nothing here can be cut.
    Onward = 1,
    /// Our chain continues the source's.
    Wrong = 2,
    Forked = 3,
    /// The source has not answered for the topic.
    NotTold = 4,
}

impl Direction {
    pub fn of_plan(topic: &PlannedTopic) -> Direction {
        use Direction::*;
        [Unrecorded, Onward, Wrong, NotTold]
            .into_iter()
            .find(|one| *one as i8 == topic.direction)
            .unwrap_or(Forked)
    }
}

pub fn direction(image: &MetadataImage, topic: &TopicImage, theirs: &[WriterEpoch]) -> Direction {
    let ours = image.writer_chain(topic);
    let (Some(here), Some(there)) = (ours.last(), theirs.last()) else { return Direction::Unrecorded };
    if here == there {
        // One of the two is a copy, or in a drill.
        if image.is_own_epoch(here) { Direction::Wrong } else { Direction::Onward }
    } else if ours.contains(there) {
        Direction::Wrong
    } else if theirs.contains(here) {
        Direction::Onward
    } else if here.lacks_its_past() || there.lacks_its_past() {
        Direction::Unrecorded
    } else {
        Direction::Forked
    }
}

/// Whether the add, undo or failback of the topic to this mirror has ended: each partition has made its cut.
pub fn is_copy(topic: &TopicImage, mirror: &str) -> bool {
    topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && !of.removed)
        && topic.partitions.iter().all(|partition| partition.mirror.preparing_cut.is_some())
}

/// How far a failback may pass over the chains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Force {
    #[default]
    No = 0,
    /// The client has checked the topics without a chain by itself.
    IfUnrecorded = 1,
    Always = 2,
}

impl Force {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Force {
        [Force::IfUnrecorded, Force::Always]
            .into_iter()
            .find(|force| force.code() == code)
            .unwrap_or_default()
    }
}

/// The source has answered, but tells no chain, because another topic has the name there.
fn has_other_id(topic: &PlannedTopic) -> bool {
    let other_id = ErrorCode::InconsistentTopicId.code();
    topic.error_code == other_id || topic.partitions.iter().any(|one| one.error_code == other_id)
}

/// Why the topic may not be failed back. Only `SourceSilent` can pass by itself.
pub fn refusal(topic: &PlannedTopic, force: Force) -> Option<Reason> {
    let forced = |code, why: &str| {
        Reason::new(code, format!("{why}. If production runs at the source, force the failback"))
    };
    let reason = match (Direction::of_plan(topic), force) {
        (Direction::Onward, _) | (_, Force::Always) | (Direction::Unrecorded, Force::IfUnrecorded) => {
            return None;
        }
        (Direction::Wrong, _) => {
            forced(ReasonCode::WrongDirection, "a failback would cut what clients wrote here")
        }
        (Direction::Forked, _) => forced(ReasonCode::UnknownDirection, FORKS),
        (Direction::Unrecorded, _) => forced(
            ReasonCode::UnknownDirection,
            "a cluster took over below metadata level 3, or before it had a copy",
        ),
        (Direction::NotTold, _) if has_other_id(topic) => Reason::new(ReasonCode::TopicIdMismatch, ""),
        (Direction::NotTold, _) => {
            Reason::new(ReasonCode::SourceSilent, "it has not told which cluster took over last")
        }
    };
    Some(reason.of_topic(topic.name.as_str()))
}

/// Makes the refusal the error of the topic, unless the topic has an error already.
pub fn mark_refused(topic: &mut PlannedTopic, force: Force) {
    let Some(reason) = refusal(topic, force).filter(|_| topic.error_code == 0) else { return };
    let code = match reason.code {
        ReasonCode::SourceSilent => ErrorCode::NetworkException,
        ReasonCode::TopicIdMismatch => ErrorCode::InconsistentTopicId,
        _ => ErrorCode::PolicyViolation,
    };
    (topic.error_code, topic.error_message) = (code.code(), Some(reason.to_string().into()));
}

/// The Add may cut, and does not tell what it is for. Only an undo and the command's `add` cut against the direction on
/// purpose.
pub fn is_unexplained_cut(request: &AddTopicsToMirrorRequest) -> bool {
    request.delete_local_records && !request.is_failback() && request.command.verb.is_empty()
}

/// The command of an earlier release marks its failback only in its note, and cannot tell of `--force`. So only what is
/// surely wrong stops that command. An unexplained cut also waits until the source has told its chain.
pub fn mark_refused_addition(request: &AddTopicsToMirrorRequest, plan: &mut [PlannedTopic]) {
    let (is_noted, is_unexplained) =
        (request.command.verb.as_str() == "failback", is_unexplained_cut(request));
    for topic in plan {
        let is_stopped = match Direction::of_plan(topic) {
            Direction::Wrong => is_noted || is_unexplained,
            Direction::NotTold => is_unexplained,
            _ => false,
        };
        if request.is_failback() || is_stopped {
            mark_refused(topic, Force::from_code(request.failback));
        }
    }
}

pub fn described(chain: &[WriterEpoch]) -> Vec<DescribedWriterEpoch> {
    let described = |epoch: &WriterEpoch| DescribedWriterEpoch {
        number: epoch.number,
        cluster_id: epoch.cluster_id.to_string().into(),
        id: epoch.id.0,
    };
    chain.iter().map(described).collect()
}

/// Of the number, cluster id and id that another node tells for each epoch. A chain beyond the bounds counts as none.
pub fn chain_of<'a>(told: impl IntoIterator<Item = (i32, &'a str, i64)>) -> WriterChain {
    let epochs = told.into_iter().enumerate().map(|(place, (number, cluster_id, id))| {
        (place < LONGEST_CHAIN && cluster_id.len() <= LONGEST_CLUSTER_ID).then(|| WriterEpoch {
            number,
            cluster_id: cluster_id.into(),
            id: MetadataOffset(id),
        })
    });
    epochs.collect::<Option<_>>().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_of_the_client_passes_only_over_a_missing_chain() {
        let unknown_code = 99;
        for (direction, passes) in [
            (Direction::Onward as i8, [true; 3]),
            (Direction::Unrecorded as i8, [false, true, true]),
            (Direction::Wrong as i8, [false, false, true]),
            (Direction::Forked as i8, [false, false, true]),
            (Direction::NotTold as i8, [false, false, true]),
            (unknown_code, [false, false, true]),
        ] {
            let topic = PlannedTopic { direction, ..Default::default() };
            assert_eq!(
                [0, 1, 2].map(|code| refusal(&topic, Force::from_code(code)).is_none()),
                passes,
                "{direction}"
            );
        }
    }

    #[test]
    fn no_chain_outgrows_its_bounds() {
        let names = Vec::from_iter((0..=LONGEST_CHAIN).map(|number| number.to_string()));
        let told = |count| chain_of(names.iter().take(count).map(|name| (1, name.as_str(), 1)));
        assert!(told(LONGEST_CHAIN + 1).is_empty());
        assert!(chain_of([(1, "x".repeat(LONGEST_CLUSTER_ID + 1).as_str(), 1)]).is_empty());
        let image = MetadataImage { cluster_id: Some("here".into()), ..Default::default() };
        let chain = [5, 6]
            .map(MetadataOffset)
            .into_iter()
            .fold(told(LONGEST_CHAIN), |chain, id| image.continued_here(chain, id));
        assert_eq!((chain.len(), &*chain[0].cluster_id), (LONGEST_CHAIN, "1"));
    }
}
