//! PURE: whether the copy has all that the source will ever have (rules.md#switchover-loses-nothing).

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::MetadataImage;
use protocol::mirror::DescribeDrainResponse;
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::describe_drain::{KnownCoordinator, PartitionEnd};
use thiserror::Error;
use uuid::Uuid;

/// The texts are partitions, as `topic-index`.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Hindrance {
    #[error("no leader of {0} at the source has confirmed the fence, or too few replicas follow that leader")]
    Unconfirmed(String),
    #[error("a transaction is open in {0}")]
    OpenTransaction(String),
    #[error("a transaction that writes to the topics has not ended")]
    Coordinated,
    #[error("the transaction coordinator of __transaction_state-{0} at the source has not answered")]
    CoordinatorMissing(usize),
    #[error("the last records of {0} are not replicated at the source")]
    NotReplicated(String),
    #[error("no leader at the copy says that it copies {0}, or too few replicas follow that leader")]
    NotCopied(String),
    #[error("the copy of {0} lacks {1} records")]
    Behind(String, i64),
    #[error("the copy of {0} lacks no record, but a transaction is open there")]
    OpenAtCopy(String),
    #[error("the copy of {0} ends with other records than the source")]
    Differs(String),
    #[error("no leader of {0} at the copy has confirmed the ticket, or too few replicas follow that leader")]
    TicketUnconfirmed(String),
    #[error("the copy of {0} has changed since the logs were compared")]
    Changed(String),
}

/// Completes what a leader has read of its log. The broker must have acted on `image` before it read the log.
/// `None`: the broker leads under another epoch than that image has.
pub fn partition_end(image: &MetadataImage, id: TopicIdPartition, log: PartitionEnd) -> Option<PartitionEnd> {
    let partition =
        image.partition(id).filter(|known| known.registration.leader_epoch.0 == log.leader_epoch)?;
    let release = partition.mirror.release.as_ref().and_then(|release| release.offset);
    Some(PartitionEnd {
        topic_id: id.topic_id.0,
        partition_index: id.partition,
        fence_version: image.fences.get(&id.topic_id).map_or(-1, |fence| fence.version.0),
        is_prepared: partition.mirror.preparing_cut.is_some(),
        release_offset: release.map_or(-1, |offset| offset.0),
        ..log
    })
}

/// What the brokers of one cluster have answered.
#[derive(Clone, Debug, Default)]
pub struct Ends {
    pub partitions: BTreeMap<(Uuid, i32), PartitionEnd>,
    pub(super) has_transactions: bool,
    /// The newest of each partition of `__transaction_state`.
    coordinators: BTreeMap<usize, KnownCoordinator>,
}

impl FromIterator<DescribeDrainResponse> for Ends {
    fn from_iter<I: IntoIterator<Item = DescribeDrainResponse>>(answers: I) -> Ends {
        let mut ends = Ends::default();
        answers.into_iter().for_each(|answer| ends.add(answer));
        ends
    }
}

impl Ends {
    /// If two brokers say that they lead a partition, the newer leader counts.
    pub fn add(&mut self, answer: DescribeDrainResponse) {
        self.has_transactions |= answer.has_transactions;
        for (index, reported) in answer.transaction_coordinators.into_iter().enumerate() {
            let known = self.coordinators.entry(index).or_insert(reported);
            *known = reported.max(*known);
        }
        for end in answer.partitions {
            let key = (end.topic_id, end.partition_index);
            if self.partitions.get(&key).is_none_or(|known| known.leader_epoch <= end.leader_epoch) {
                self.partitions.insert(key, end);
            }
        }
    }

    pub fn transactions_have_ended(&self, topics: &[TopicStanding], version: i64) -> Result<(), Hindrance> {
        self.stand_still(topics, version)?;
        if self.has_transactions { Err(Hindrance::Coordinated) } else { Ok(()) }
    }

    /// A commit can have its markers in the topics, and lack the marker of its group offsets. Only its coordinator knows
    /// that. Ask after the logs stood still: a coordinator that has not heard of the fence lets transactions begin.
    pub fn coordinators_are_idle(&self) -> Result<(), Hindrance> {
        match self.coordinators.iter().find(|(_, known)| !known.is_this_broker) {
            _ if self.has_transactions => Err(Hindrance::Coordinated),
            Some((index, _)) => Err(Hindrance::CoordinatorMissing(*index)),
            None => Ok(()),
        }
    }

    /// The log end counts, because records with acks=1 may lie above the high watermark.
    pub fn stand_still(&self, topics: &[TopicStanding], version: i64) -> Result<(), Hindrance> {
        each(topics, |key, name| match self.partitions.get(&key).filter(|end| end.fence_version == version) {
            None => Err(Hindrance::Unconfirmed(name())),
            Some(end) if end.high_watermark < end.log_end_offset => Err(Hindrance::NotReplicated(name())),
            Some(end) if end.last_stable_offset < end.log_end_offset => {
                Err(Hindrance::OpenTransaction(name()))
            }
            Some(_) => Ok(()),
        })
    }

    /// `self` is the copy.
    pub(super) fn are_copied(&self, topics: &[TopicStanding]) -> Result<(), Hindrance> {
        each(topics, |key, name| match self.partitions.get(&key) {
            Some(end) if end.is_prepared => Ok(()),
            _ => Err(Hindrance::NotCopied(name())),
        })
    }

    /// `self` is the copy. A release keeps all records below the last stable offset.
    pub fn equal(&self, source: &Ends, topics: &[TopicStanding]) -> Result<(), Hindrance> {
        each(topics, |key, name| {
            let there = source.partitions.get(&key).ok_or_else(|| Hindrance::Unconfirmed(name()))?;
            let here = self.partitions.get(&key).filter(|end| end.is_prepared);
            let here = here.ok_or_else(|| Hindrance::NotCopied(name()))?;
            if here.last_stable_offset < there.log_end_offset {
                return Err(match there.log_end_offset.saturating_sub(here.high_watermark) {
                    lacking @ 1.. => Hindrance::Behind(name(), lacking),
                    _ => Hindrance::OpenAtCopy(name()),
                });
            }
            let epochs = [here.last_batch_epoch, there.last_batch_epoch];
            let is_same = here.log_end_offset == there.log_end_offset
                && (epochs[0] == epochs[1] || epochs.contains(&-1));
            if is_same { Ok(()) } else { Err(Hindrance::Differs(name())) }
        })
    }

    /// `self` is the copy. A ticket covers only the time after it was made, so this check covers the time before.
    /// A topic that was deleted and added again may have equal records, but lack configs and group offsets. Its leader
    /// epochs are higher.
    pub fn unchanged(&self, compared: &Ends, topics: &[TopicStanding], ticket: i64) -> Result<(), Hindrance> {
        each(topics, |key, name| {
            let now = self.partitions.get(&key).filter(|end| end.fence_version == ticket);
            let now = now.ok_or_else(|| Hindrance::TicketUnconfirmed(name()))?;
            let is_same =
                |then: &PartitionEnd| *now == PartitionEnd { fence_version: ticket, ..then.clone() };
            if compared.partitions.get(&key).is_some_and(is_same) {
                Ok(())
            } else {
                Err(Hindrance::Changed(name()))
            }
        })
    }
}

fn each(
    topics: &[TopicStanding],
    check: impl Fn((Uuid, i32), &dyn Fn() -> String) -> Result<(), Hindrance>,
) -> Result<(), Hindrance> {
    for topic in topics {
        for index in 0..topic.partitions {
            check((topic.topic_id, index), &|| format!("{}-{index}", topic.name.as_str()))?;
        }
    }
    Ok(())
}
