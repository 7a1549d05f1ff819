//! PURE: which clusters have accepted the writes of a topic, one after the other. A failback compares this *chain* at
//! both clusters to learn which of them wrote last, so that it does not truncate the newer records (ADR 60).

use std::sync::Arc;

use super::fields::fields;
use super::floor::WRITER_EPOCHS_LEVEL;
use super::image::{MetadataImage, TopicImage};
use super::record::MetadataRecord;
use crate::ids::{MetadataOffset, TopicId};

pub const LONGEST_CHAIN: usize = 16;

/// A time in which one cluster took the writes of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriterEpoch {
    /// Counts the changes of sides that are known to have come before.
    pub number: i32,
    pub cluster_id: Arc<str>,
    /// An offset of that cluster's metadata log, so no id comes twice (ADR 53). Zero: the cluster made the topic.
    pub id: MetadataOffset,
}

fields!(WriterEpoch { number, cluster_id, id });

impl WriterEpoch {
    pub fn first(cluster_id: &str) -> WriterEpoch {
        WriterEpoch { number: 0, cluster_id: cluster_id.into(), id: MetadataOffset::ZERO }
    }

    /// The cluster took over before it had a chain, as at level 2.
    pub fn lacks_its_past(&self) -> bool {
        self.number == 0 && self.id != MetadataOffset::ZERO
    }
}

/// The newest epoch of each cluster, oldest first. Empty: nothing is recorded.
pub type WriterChain = Vec<WriterEpoch>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriterChains {
    stored: imbl::OrdMap<TopicId, WriterChain>,
    /// The newest restore or recovery of the quorum.
    forgotten_at: Option<MetadataOffset>,
}

impl WriterChains {
    pub fn forgotten_at(&self) -> Option<MetadataOffset> {
        self.forgotten_at
    }

    pub(super) fn set(&mut self, id: TopicId, chain: WriterChain) {
        if chain.is_empty() {
            self.stored.remove(&id);
        } else {
            self.stored.insert(id, chain);
        }
    }

    pub(super) fn forget(&mut self, at: MetadataOffset) {
        *self = WriterChains { stored: imbl::OrdMap::new(), forgotten_at: Some(at) };
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        out.extend(self.forgotten_at.map(|since| MetadataRecord::ForgetWriterChains { since }));
        let stored = self.stored.iter();
        out.extend(
            stored.map(|(id, chain)| MetadataRecord::WriterChain { topic_id: *id, chain: chain.clone() }),
        );
    }
}

impl MetadataImage {
    /// The epoch of a failover follows from the topic's association. So no way to fail over can leave it out, and a
    /// failover writes no record for it.
    pub fn writer_chain(&self, topic: &TopicImage) -> WriterChain {
        if self.metadata_level() < WRITER_EPOCHS_LEVEL {
            return WriterChain::new();
        }
        let stored = self.writer_chains.stored.get(&topic.id).cloned().unwrap_or_default();
        let began = match &topic.mirror {
            None => MetadataOffset::ZERO,
            Some(mirror) if mirror.removed && self.drilled_by(topic).is_none() => {
                MetadataOffset(mirror.association.0)
            }
            Some(_) => return stored,
        };
        let began = self.writer_chains.forgotten_at.map_or(began, |at| at.max(began));
        let was_reopened = stored.last().is_some_and(|last| self.is_own_epoch(last) && last.id > began);
        if was_reopened { stored } else { self.continued_here(stored, began) }
    }

    pub fn is_own_epoch(&self, epoch: &WriterEpoch) -> bool {
        self.cluster_id.as_ref() == Some(&epoch.cluster_id)
    }

    /// The chain with a new epoch of this cluster.
    pub fn continued_here(&self, mut chain: WriterChain, id: MetadataOffset) -> WriterChain {
        let Some(cluster_id) = self.cluster_id.clone() else { return chain };
        let first_number = i32::from(self.writer_chains.forgotten_at.is_some());
        let number = chain.last().map_or(first_number, |last| last.number.saturating_add(1));
        chain.retain(|epoch| epoch.cluster_id != cluster_id);
        chain.push(WriterEpoch { number, cluster_id, id });
        chain.split_off(chain.len().saturating_sub(LONGEST_CHAIN))
    }

    /// A topic that joins a mirror keeps its own epoch until it is a copy. A topic that the mirror creates has none.
    pub(super) fn keep_writer_chain(&mut self, id: TopicId, at: MetadataOffset) {
        let Some(topic) = self.topic_by_id(id).filter(|topic| topic.created_at < at) else { return };
        let chain = self.writer_chain(topic);
        self.writer_chains.set(id, chain);
    }
}
