//! Asks which mirrors the standby has, and which have failed over or are in a drill or a switchover. A deployment
//! repeats `connect` even in the middle of an outage, and must not disturb a cluster that has become production.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::gather::describe_all;
use cli_support::admin::operation;
use cli_support::failure::Failure;
use cli_support::session::Session;
use kagami_mirror::topics::partitions::DescribedPartition;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::operations::{Kind, State};

use crate::mirror::apply::is_retired;
use crate::standby::file::Standby;

pub struct ExistingMirror {
    /// `None` before the first contact.
    pub source_id: Option<String>,
    pub topics: BTreeSet<String>,
}

#[derive(Default)]
pub struct Standing {
    /// Also those that the file does not name.
    pub mirrors: BTreeMap<String, ExistingMirror>,
    /// The mirrors of the file that have failed over, are in a drill, or are changing sides.
    pub moved: BTreeSet<String>,
    /// Also true after the failover of a single topic, or of a mirror that the file does not name.
    pub has_writable_topic: bool,
}

/// The failover of a topic that the source has deleted only keeps its records, and moves no application.
fn serves_applications(partition: &DescribedPartition) -> bool {
    partition.writable && !partition.is_source_gone
}

impl Standing {
    pub async fn ask(session: &mut Session, standby: &Standby) -> Result<Standing, Failure> {
        let mut standing = Standing::default();
        let request = DescribeMirrorsRequest { summary_only: true, ..Default::default() };
        for mirror in session.call(request).await?.mirrors {
            let name = mirror.mirror_name.to_string();
            Failure::check(&format!("mirror {name}"), mirror.error_code, mirror.error_message.as_deref())?;
            let partitions = describe_all(session, Some(&name)).await?;
            let is_changing_sides = operation::list(session, Some(&name)).await?.iter().any(|operation| {
                operation.progress.state == State::Running
                    && !matches!(operation.kind, Kind::Add | Kind::Alter | Kind::Resume)
            });
            let has_moved = is_changing_sides
                || mirror.stopped_patterns.is_some()
                || mirror.drill.is_some()
                || !mirror.borrowed.is_empty()
                || (!partitions.is_empty() && partitions.iter().all(|partition| partition.writable));
            if has_moved && standby.mirrors.contains_key(&name) {
                standing.moved.insert(name.clone());
            }
            standing.has_writable_topic |= partitions.iter().any(serves_applications);
            let topics = partitions.into_iter().map(|partition| partition.topic).collect();
            let source_id = mirror.source_cluster_id.map(|id| id.to_string());
            standing.mirrors.insert(name, ExistingMirror { source_id, topics });
        }
        for name in standby.mirrors.keys() {
            if !standing.mirrors.contains_key(name) && is_retired(session, name).await? {
                standing.moved.insert(name.clone());
            }
        }
        Ok(standing)
    }

    /// The operator has deleted the mirror after this cluster took over.
    pub fn is_retired(&self, mirror: &str) -> bool {
        self.moved.contains(mirror) && !self.mirrors.contains_key(mirror)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failover_of_a_deleted_topic_leaves_the_cluster_a_standby() {
        let serves = |writable, is_source_gone| {
            serves_applications(&DescribedPartition { writable, is_source_gone, ..Default::default() })
        };
        assert_eq!([serves(true, false), serves(true, true), serves(false, false)], [true, false, false]);
    }
}
