//! PURE: keeps a standby armed if the outage also takes the mirror's coordinator (W14). The other brokers keep asking
//! it whether the copy is complete, and its successor acts on the last answer, the *handover*, which no disk stores.
//! New consumers wait for a pending takeover, because a group in use would disarm the standby (W15).

use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncRequest;
use common::metadata::witness::{Agreement, QUESTION_INTERVAL_MS, Term};
use protocol::mirror::synchronous::DescribedHandover;
use uuid::Uuid;

use super::claims::Side;
use super::standby::{Arming, Silence, Standby, is_within_window};
use crate::synchronous::copies;

/// A living source answers within one interval, and another broker learns of that within the next one.
const ANSWER_PATIENCE_MS: i64 = 3 * QUESTION_INTERVAL_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    pub term: Term,
    /// False: the coordinator withdraws each earlier handover.
    pub is_armed: bool,
    /// When the source had last answered. The successor's window counts from here, so it never starts again.
    pub answered_ms: i64,
}

/// What a group coordinator does with the first member of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Admit,
    /// It is not known yet whether the source still answers.
    Wait,
    Refuse,
}

impl Handover {
    /// `seen` is what the coordinator has seen itself. `None`: it knows nothing new, so the last handover stays.
    pub fn of_coordinator(
        seen: &Arming,
        present: &Agreement,
        has_finding: bool,
        silence: &Silence,
    ) -> Option<Handover> {
        let handover =
            Handover { term: present.term, is_armed: !has_finding, answered_ms: silence.since_ms() };
        (has_finding || *seen == Arming::complete(present)).then_some(handover)
    }

    /// A broker passes on no arming that it could not use itself.
    pub fn to_wire(self, has_kept_replicas: bool, now_ms: i64) -> DescribedHandover {
        DescribedHandover {
            term: Uuid::from_u128(self.term.0),
            is_armed: self.is_armed && has_kept_replicas,
            answered_ms_ago: now_ms.saturating_sub(self.answered_ms),
        }
    }

    /// The age counts from the question, so a slow answer can only shorten the window. A broker that is itself cut off
    /// from the source also learns that the silence is shorter than it thought (W9).
    pub fn receive(wire: &DescribedHandover, silence: &mut Silence, asked_ms: i64, now_ms: i64) -> Handover {
        let answered_ms = asked_ms.saturating_sub(wire.answered_ms_ago.max(0));
        if wire.is_armed {
            silence.shorten(now_ms.saturating_sub(answered_ms), now_ms);
        }
        Handover { term: Term(wire.term.as_u128()), is_armed: wire.is_armed, answered_ms }
    }

    fn is_open(&self, present: &Agreement, now_ms: i64) -> bool {
        self.is_armed && self.term == present.term && is_within_window(present, self.answered_ms, now_ms)
    }

    /// What a successor may take as seen.
    pub fn inherited(&self, present: &Agreement, has_kept_replicas: bool, now_ms: i64) -> Option<Arming> {
        (has_kept_replicas && self.is_open(present, now_ms)).then(|| Arming::complete(present))
    }

    /// W15, for a member that has asked at `asked_ms`. A member would keep the failover from writing the offsets of
    /// its group's last transactions, and so disarm the standby.
    pub fn admission(
        &self,
        standby: &Standby,
        winner: Option<Side>,
        silence: &Silence,
        asked_ms: i64,
        now_ms: i64,
    ) -> Admission {
        let is_armed = standby.proven().is_ok_and(|proof| proof.is_on() && self.is_open(&proof, now_ms));
        if !is_armed || winner == Some(Side::Source) || silence.since_ms() >= asked_ms {
            Admission::Admit
        } else if now_ms - silence.since_ms() > ANSWER_PATIENCE_MS {
            Admission::Refuse
        } else {
            Admission::Wait
        }
    }
}

/// W14: whether each partition has a replica that is in sync in both images, and whose broker has not restarted in
/// between. A replica confirms without an fsync, so one that has restarted may lack records.
pub fn has_kept_replicas(then: &MetadataImage, now: &MetadataImage, request: &SyncRequest) -> bool {
    let epoch =
        |image: &MetadataImage, broker: BrokerId| image.brokers.get(&broker).map(|known| known.broker_epoch);
    then.offset == now.offset
        || copies(now, &request.topics).all(|topic| {
            let earlier =
                then.topic_by_id(topic.id).filter(|it| it.partitions.len() == topic.partitions.len());
            earlier.is_some_and(|earlier| {
                earlier.partitions.iter().zip(topic.partitions.iter()).all(|(before, after)| {
                    let mut stayed =
                        after.registration.isr.iter().filter(|id| before.registration.isr.contains(id));
                    stayed.any(|id| epoch(then, *id) == epoch(now, *id))
                })
            })
        })
}
