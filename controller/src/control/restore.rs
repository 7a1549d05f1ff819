//! PURE: the metadata with which a restored quorum begins (ADR 41).
//!
//! A backup is older than the brokers' logs. With the backup alone, a newer topic would be unknown, a topic that was
//! failed over would be a copy again, and a replica that has left the ISR could lead. So each broker's own snapshot
//! takes part, and the newest snapshot counts. In a recovery, the survivor's log stands in place of the backup.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{BrokerId, PartitionEpoch, Term};
use common::metadata::{History, MetadataImage};
use raft_log::recovery::StoppedVoter;
use thiserror::Error;

use super::feature;

// The lost quorum may have handed out numbers that no snapshot shows. The new quorum must not use these numbers again.
/// Offsets are the epochs of brokers, and the ids of cuts and associations.
const SKIPPED_OFFSETS: i64 = 100_000_000;
const SKIPPED_PARTITION_EPOCHS: i32 = 100_000;

const BACKUP: &str = "the backup";
const SURVIVOR: &str = "this controller's log";

#[derive(Debug, Error, PartialEq, Eq)]
pub enum Refusal {
    #[error("the backup holds no cluster")]
    Empty,
    #[error("the snapshot of broker {0} belongs to another cluster than {1}")]
    OtherCluster(BrokerId, &'static str),
    #[error(
        "{0} and {1} have different histories, because a restore or a recovery lies between them. Give only files \
         of the history that is to go on. In a restore, a broker's snapshot can stand in place of the backup"
    )]
    OtherHistory(String, String),
    #[error("broker {0} is named twice")]
    Twice(BrokerId),
    #[error(
        "these brokers may know newer metadata than the given files: {0}. Copy metadata.snapshot from the first log \
         directory of each broker, and add --broker ID=FILE. If a broker's disks are gone, add --lost-broker ID"
    )]
    NotNamed(String),
    #[error("{0}")]
    Unsupported(String),
}

/// Everything that is left of the metadata.
#[derive(Debug, Default)]
pub struct Remains {
    /// In a recovery: the metadata of the survivor.
    pub backup: MetadataImage,
    pub brokers: Vec<(BrokerId, MetadataImage)>,
    pub lost_brokers: Vec<BrokerId>,
}

/// The snapshot that contains all other snapshots.
#[derive(Debug)]
pub struct Newest<'a> {
    pub cluster_id: &'a str,
    /// `None`: the backup.
    pub broker: Option<BrokerId>,
    pub image: &'a MetadataImage,
}

/// The index below which a survivor's log is compared with the brokers' snapshots.
///
/// A broker has only what was committed. If it knows a later term, the leader of that term may have replaced the
/// survivor's uncommitted entries. Those that the leader has kept are in the broker's snapshot.
pub fn comparable_end(survivor: &StoppedVoter, brokers: &[(BrokerId, MetadataImage)]) -> u64 {
    let is_overtaken = brokers.iter().any(|(_, image)| image.term.0 > survivor.position.last_term);
    if is_overtaken { survivor.committed_end_index } else { survivor.position.end_index }
}

impl Remains {
    pub fn newest(&self) -> Result<Newest<'_>, Refusal> {
        self.choose(BACKUP)
    }

    /// The same choice, with refusals that speak of the survivor.
    pub fn newest_in_recovery(&self) -> Result<Newest<'_>, Refusal> {
        self.choose(SURVIVOR)
    }

    fn choose(&self, backup_name: &'static str) -> Result<Newest<'_>, Refusal> {
        let cluster_id = self.backup.cluster_id.as_deref().ok_or(Refusal::Empty)?;
        let mut newest = Newest { cluster_id, broker: None, image: &self.backup };
        for (id, image) in &self.brokers {
            if image.cluster_id != self.backup.cluster_id {
                return Err(Refusal::OtherCluster(*id, backup_name));
            }
            if image.offset > newest.image.offset {
                newest = Newest { cluster_id, broker: Some(*id), image };
            }
        }
        let of_brokers = self.brokers.iter().map(|(id, image)| (Some(*id), image));
        for (broker, image) in of_brokers.chain([(None, &self.backup)]) {
            // A term that the newest snapshot has forgotten is only very old.
            if let History::Other(Some(_)) = newest.image.history(image.offset, image.term) {
                return Err(Refusal::OtherHistory(
                    name(broker, backup_name),
                    name(newest.broker, backup_name),
                ));
            }
        }
        self.check_named(newest.image)?;
        feature::unsupported(newest.image).map_or(Ok(newest), |reason| Err(Refusal::Unsupported(reason)))
    }

    fn check_named(&self, image: &MetadataImage) -> Result<(), Refusal> {
        let mut named = BTreeSet::new();
        for id in self.brokers.iter().map(|(id, _)| id).chain(&self.lost_brokers) {
            if !named.insert(*id) {
                return Err(Refusal::Twice(*id));
            }
        }
        let missing: Vec<String> =
            image.brokers.keys().filter(|id| !named.contains(*id)).map(BrokerId::to_string).collect();
        if missing.is_empty() { Ok(()) } else { Err(Refusal::NotNamed(missing.join(", "))) }
    }
}

fn name(broker: Option<BrokerId>, backup_name: &str) -> String {
    broker.map_or_else(|| backup_name.to_owned(), |id| format!("the snapshot of broker {id}"))
}

impl Newest<'_> {
    /// The first image of the new quorum. The first active controller raises the leader epochs, as after a recovery.
    pub fn restored(&self, random: u64) -> MetadataImage {
        let mut image = self.image.clone();
        let term = (image.term.number() + 1).saturating_mul(Term::STEP).saturating_add(random % Term::STEP);
        image.skip_offsets(SKIPPED_OFFSETS, Term(term));
        for (_, topic) in image.topics.by_id.iter_mut() {
            for partition in Arc::make_mut(topic).partitions.iter_mut() {
                let epoch = &mut Arc::make_mut(partition).registration.partition_epoch;
                *epoch = PartitionEpoch(epoch.0.saturating_add(SKIPPED_PARTITION_EPOCHS));
            }
        }
        image
    }
}

#[cfg(test)]
mod tests {
    use raft_log::VoterId;
    use raft_log::recovery::Position;

    use super::*;
    use crate::control::testing::with_brokers;

    fn after(batches: i64, term: u64) -> MetadataImage {
        let mut image = with_brokers(&[1, 2]);
        image.cluster_id = Some("here".into());
        image.skip_offsets(batches, Term(term));
        image
    }

    #[test]
    fn the_newest_snapshot_counts_if_all_brokers_are_named_and_share_its_history() {
        let foreign = MetadataImage { cluster_id: Some("there".into()), ..after(9, 7) };
        let other_history = Refusal::OtherHistory(name(None, BACKUP), name(Some(BrokerId(1)), BACKUP));
        for (brokers, lost, expected) in [
            (vec![(1, after(6, 7)), (2, after(9, 7))], vec![], Ok(Some(BrokerId(2)))),
            (vec![(1, after(2, 7))], vec![2], Ok(None)),
            (vec![], vec![1, 2], Ok(None)),
            (vec![(1, after(9, 7))], vec![], Err(Refusal::NotNamed("2".into()))),
            (vec![(1, after(9, 7))], vec![1, 2], Err(Refusal::Twice(BrokerId(1)))),
            (vec![(1, foreign)], vec![2], Err(Refusal::OtherCluster(BrokerId(1), BACKUP))),
            (vec![(1, after(9, 8))], vec![2], Err(other_history)),
        ] {
            let remains = Remains {
                backup: after(5, 7),
                brokers: brokers.into_iter().map(|(id, image)| (BrokerId(id), image)).collect(),
                lost_brokers: lost.into_iter().map(BrokerId).collect(),
            };
            assert_eq!(remains.newest().map(|newest| newest.broker), expected);
        }
        assert_eq!(Remains::default().newest().unwrap_err(), Refusal::Empty);
    }

    #[test]
    fn a_recovery_takes_a_brokers_snapshot_only_if_it_continues_the_survivors_log() {
        let foreign = MetadataImage { cluster_id: Some("there".into()), ..after(9, 7) };
        let other_history = Refusal::OtherHistory(SURVIVOR.into(), "the snapshot of broker 1".into());
        for (of_broker, expected) in [
            (after(9, 7), Ok(Some(BrokerId(1)))),
            (after(5, 7), Ok(None)),
            (after(2, 7), Ok(None)),
            (foreign, Err(Refusal::OtherCluster(BrokerId(1), SURVIVOR))),
            (after(9, 8), Err(other_history)),
        ] {
            let brokers = vec![(BrokerId(1), of_broker)];
            let remains = Remains { backup: after(5, 7), brokers, lost_brokers: vec![BrokerId(2)] };
            assert_eq!(remains.newest_in_recovery().map(|newest| newest.broker), expected);
        }
    }

    #[test]
    fn uncommitted_entries_of_a_survivor_count_unless_a_broker_knows_a_later_term() {
        let survivor = StoppedVoter {
            voter: VoterId::default(),
            position: Position { node_id: 101, last_term: 7, end_index: 100 },
            term: 9,
            committed_end_index: 98,
            voters: Vec::new(),
            configurations: Vec::new(),
            recovery: 0,
            given_up: 0,
        };
        for (term, expected) in [(6, 100), (7, 100), (8, 98)] {
            let brokers = [(BrokerId(1), after(1, 6)), (BrokerId(2), after(9, term))];
            assert_eq!(comparable_end(&survivor, &brokers), expected, "term {term}");
        }
    }

    #[test]
    fn numbers_of_the_lost_quorum_do_not_come_again() {
        let (kept, lost) = (after(5, 7), after(500, 7));
        let restored = Newest { cluster_id: "here", broker: None, image: &kept }.restored(3);
        assert_eq!(restored.history(kept.offset, kept.term), History::Shared);
        assert_eq!(restored.history(lost.offset, lost.term), History::Other(Some(restored.term)));
    }
}
