//! PURE: what `kagami mirror describe` and the readiness check show of the rounds: how old the copied offsets are, and
//! which groups are not copied, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::StrBytes;
use protocol::mirror::describe_mirrors::{GroupLeftAlone, GroupOffsets};
use protocol::mirror::transactions::AwaitedTransaction;
use thiserror::Error;

use super::plan::Group;
use crate::metadata_sync::checked::Checked;
use crate::metadata_sync::findings::{self, SomeGroups, printable};

/// Groups that one answer names. The rest is counted.
const MOST_NAMED: usize = 1_000;

/// Why a round did not give a group the source's offsets. The most urgent cause comes first.
#[derive(Clone, Debug, Error, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    #[error("the source did not tell the offsets: {0}")]
    NotRead(String),
    #[error("the offsets could not be stored here: {0}")]
    NotStored(String),
    #[error("{0} is not being copied")]
    NotMirroring(String),
    #[error("a group of another type has this id here")]
    OtherType,
    #[error("a client uses the group in this cluster, or did so within mirror.groups.idle.ms")]
    InUse,
    #[error("after an undo, only this cluster has an offset for {0}. Delete the group here")]
    OnlyHere(String),
    #[error("mirror.groups.include and mirror.groups.exclude leave the group out")]
    Excluded,
}

impl Cause {
    fn word(&self) -> &'static str {
        match self {
            Cause::NotRead(_) => "not_read",
            Cause::NotStored(_) => "not_stored",
            Cause::NotMirroring(_) => "not_mirroring",
            Cause::OtherType => "other_type",
            Cause::InUse => "in_use",
            Cause::OnlyHere(_) => "only_here",
            Cause::Excluded => "excluded",
        }
    }

    /// The other causes say that the group is not the mirror's business.
    fn is_failure(&self) -> bool {
        matches!(self, Cause::NotRead(_) | Cause::NotStored(_) | Cause::NotMirroring(_))
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Copied {
    pub raised_to_log_start: usize,
    /// An offset was lowered to the end of the copy, and rises with that end.
    pub is_lowered: bool,
}

/// What one round has done.
#[derive(Debug, Default)]
pub struct Round {
    /// The groups that this round has read, and that have the source's offsets now.
    pub copied: BTreeMap<Group, Copied>,
    /// These counts include the groups that the round has not read.
    pub groups_copied: usize,
    pub raised_to_log_start: usize,
    /// The groups that this round has compared, and whose offsets of that kind skip nothing that the source has.
    pub skip_nothing: BTreeSet<Group>,
    /// The other groups that have such offsets.
    pub below_start: SomeGroups,
    pub groups_in_turn: usize,
    /// The oldest time up to which a group that is asked in turn is known.
    pub oldest_ms: Option<i64>,
    pub left_alone: BTreeSet<(Cause, Arc<str>)>,
    pub not_waited_for: Vec<String>,
    /// The groups that were behind the source before the round wrote, each with the topics where they were.
    pub behind: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// Why the source may have more groups than it has listed.
    pub listing_failure: Option<String>,
    /// The topics that a switchover moves after this round, which is their last.
    pub moving: BTreeSet<Arc<str>>,
}

impl Round {
    /// Each group that stays behind the source, with the cause and the topic.
    fn held_back(&self) -> impl Iterator<Item = (&Cause, &Arc<str>, &Arc<str>)> {
        let kept =
            self.left_alone.iter().filter(|(cause, _)| matches!(cause, Cause::InUse | Cause::OtherType));
        kept.flat_map(|(cause, group)| {
            self.behind.get(group).into_iter().flatten().map(move |topic| (cause, group, topic))
        })
    }
}

/// Times are those of the steady clock.
#[derive(Debug, Default)]
pub struct Report {
    newest: Option<Round>,
    /// When the newest full round began and ended. All commits from before the beginning are here.
    full_round_ms: Option<(i64, i64)>,
    /// When that round began, or else the first round that had a topic.
    pub awaited_since_ms: Option<i64>,
    pub obstacle: Option<String>,
    /// The mirror is set to copy no group.
    pub is_off: bool,
    /// The source hides its cluster from the mirror's user, so no round is full.
    pub refusal: Option<Reason>,
    /// The obstacle is a wait for records.
    pub is_waiting: bool,
    /// Counts only while `is_waiting`.
    pub open_transaction: Option<AwaitedTransaction>,
    /// How often a switchover, a synchronous mirror or a backup has asked for a round.
    pub hurried: usize,
    /// The topics of the newest round that has ended.
    pub tried: Checked,
    /// The topics for whose first offsets the verdict does not wait.
    pub checked: Checked,
}

impl Report {
    pub fn round_ended(&mut self, round: Round, began_ms: i64, now_ms: i64) {
        let failed = round.left_alone.first().filter(|(cause, _)| cause.is_failure());
        let goes_back = round.held_back().find(|(.., topic)| round.moving.contains(*topic));
        let failed =
            failed.map(|(cause, group)| (cause, group)).or(goes_back.map(|(cause, group, _)| (cause, group)));
        let failed = failed.map(|(cause, group)| format!("group {group}: {cause}"));
        self.obstacle = round.listing_failure.clone().or(failed);
        if self.obstacle.is_none() {
            let began_ms = round.oldest_ms.unwrap_or(began_ms);
            self.full_round_ms = Some((began_ms, now_ms));
            self.awaited_since_ms = Some(began_ms);
        }
        self.newest = Some(round);
    }

    /// A round that has failed, or was cut short, may have left a new topic without its offsets. Before the first
    /// full round, the verdict waits for the whole mirror and names no topic.
    pub fn note_topics(&mut self, tried: Checked, is_cut_short: bool) {
        if self.full_round_ms.is_none() || (self.obstacle.is_none() && !is_cut_short) {
            self.checked = tried.clone();
        }
        self.tried = tried;
    }

    /// With the id of each group. After a change of sides, such a group would read records again.
    pub fn held_back(&self) -> Vec<(Arc<str>, Reason)> {
        let Some(round) = &self.newest else { return Vec::new() };
        let mut reasons = Vec::new();
        for (cause, group, topic) in round.held_back() {
            let reason = Reason::new(ReasonCode::GroupHeldBack, printable(&format!("{group}: {cause}")));
            if reasons.len() == findings::MOST_NAMED {
                // Without a topic, this reason stands for all that are not named.
                reasons.push((group.clone(), reason));
                break;
            }
            reasons.push((group.clone(), reason.of_topic(topic.clone())));
        }
        reasons
    }

    pub fn below_start(&self) -> SomeGroups {
        self.newest.as_ref().map(|round| round.below_start.clone()).unwrap_or_default()
    }

    pub fn described(&self, now_ms: i64) -> GroupOffsets {
        let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let obstacle = self.obstacle.clone().map(StrBytes::from_string);
        let without_full_round_ms = self.awaited_since_ms.map_or(-1, |since_ms| (now_ms - since_ms).max(0));
        let code = if self.is_waiting { ReasonCode::WaitsForRecords } else { ReasonCode::NotKnown };
        let obstacle_code = obstacle.is_some().then(|| code.name().into());
        let mut told =
            GroupOffsets { obstacle, obstacle_code, without_full_round_ms, ..GroupOffsets::default() };
        told.is_off = self.is_off;
        told.open_transaction = self.open_transaction.clone().filter(|_| self.is_waiting);
        if let Some((began_ms, ended_ms)) = self.full_round_ms {
            told.full_round_began_ms_ago = (now_ms - began_ms).max(0);
            told.full_round_ended_ms_ago = (now_ms - ended_ms).max(0);
        }
        if let Some(round) = &self.newest {
            let named = round.left_alone.iter().take(MOST_NAMED).map(|(cause, group)| GroupLeftAlone {
                group_id: StrBytes::from_string(group.to_string()),
                cause: StrBytes::from_static_str(cause.word()),
                reason: StrBytes::from_string(cause.to_string()),
            });
            told.left_alone = named.collect();
            told.more_left_alone = count(round.left_alone.len().saturating_sub(MOST_NAMED));
            told.groups_copied = count(round.groups_copied);
            told.groups_in_turn = count(round.groups_in_turn);
            told.raised_to_log_start = count(round.raised_to_log_start);
            told.not_waited_for = round.not_waited_for.iter().cloned().map(StrBytes::from_string).collect();
        }
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wait_for_records_is_told_as_such() {
        for (is_waiting, code) in [(true, ReasonCode::WaitsForRecords), (false, ReasonCode::NotKnown)] {
            let report = Report { obstacle: Some("orders-0".to_owned()), is_waiting, ..Report::default() };
            assert_eq!(report.described(0).obstacle_code.as_deref(), Some(code.name()));
        }
    }
}
