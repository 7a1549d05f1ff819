//! PURE: each mirror has at most one reverse mirror at its source (rules.md#pairs-stay-apart, ADR 122).
//!
//! Two clusters can have several mirrors between them, each with its own patterns, mode and role. A mirror and its
//! reverse mirror form a *pair*, and each is the other's *partner*. If a failback put the topics of two mirrors into
//! one reverse mirror, the pairs would be *merged*, and the next failover of one would move the other's topics too.
//!
//! - `choice` picks the reverse mirror for a peer's mirror. The node that answers ListMirrors calls it.
//! - `guard` keeps a failback or a switchover within one pair.
//! - `merged` reports pairs that are merged already, and how to separate them.
//!
//! Invariant: no failback or switchover merges two pairs unless an operator forces it.

pub mod choice;
pub mod guard;
pub mod merged;

use std::collections::{BTreeMap, BTreeSet};

use common::names::is_valid_topic_name;
use protocol::mirror::alter_fence::TopicStanding;

/// The source's mirrors that copy from this cluster, or have taken over from it.
#[derive(Clone, Debug, Default)]
pub struct SourceMirrors {
    /// Those that have topics, as far as the mirror's user may see them.
    pub names: BTreeSet<String>,
    /// Their failover has not made the source production.
    pub detached: BTreeSet<String>,
    /// By the topic's name. It has only topics for which this cluster has asked.
    pub topics: BTreeMap<String, SourceTopic>,
}

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub mirror: String,
    pub is_writable: bool,
}

impl SourceMirrors {
    /// The source is not trusted, and its names end in commands.
    pub fn note(&mut self, topic: &str, mirror: &str, is_writable: bool) {
        if is_valid_topic_name(mirror) {
            self.topics.insert(topic.to_owned(), SourceTopic { mirror: mirror.to_owned(), is_writable });
        }
    }

    pub fn note_standings(&mut self, own_cluster_id: &str, standings: &[TopicStanding]) {
        for topic in standings {
            if let Some(last) =
                topic.last_mirror.as_ref().filter(|last| *last.source_cluster_id == *own_cluster_id)
            {
                self.note(topic.name.as_str(), &last.name, topic.released);
                self.detached.extend(last.is_detached.then(|| last.name.to_string()));
            }
        }
    }

    fn mirror_of(&self, topic: &str) -> Option<&str> {
        self.topics.get(topic).map(|topic| topic.mirror.as_str())
    }
}
