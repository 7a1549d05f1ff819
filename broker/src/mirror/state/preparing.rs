//! PREPARING: cut the local log to what it shares with the source's, once per association.

use std::fmt;

use common::ids::*;
use common::metadata::record::CutKind;
use common::mirror::reason::ReasonCode;

use super::cutting::PlannedCut;
use super::event::{LastMirrored, SourceBounds, SourcePosition};
use super::facts::MirrorFacts;
use super::failure::{Moment, SourceFailure};
use super::shared::deleted_by;
use super::{Action, Effects, MirrorPartition};

/// What the source's answer allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutDecision {
    Cut(Offset),
    /// Uncut, and shown so.
    Wait(Waiting),
}

/// What a partition waits for before its cut. The text is what an operator reads: it names the way that keeps the
/// records first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiting {
    SourceIsEmpty,
    SourceIsReadOnly,
    /// `--recopy`: nothing recorded says what both logs share.
    SharesNothing {
        records: i64,
    },
    /// `--delete-local-records`: the source does not have what stands here from this offset on.
    HasLocalRecords {
        records: i64,
        from: Offset,
    },
    /// An undo would cut records that were copied before the failover.
    SourceLostRecords {
        from: Offset,
        released: Offset,
    },
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Waiting::SourceIsEmpty => f.write_str(
                "the source's log is empty and the local one is not, so the source may have lost its log. If that \
                 partition never had a record at the source, write one record there",
            ),
            Waiting::SourceIsReadOnly => write!(
                f,
                "{}: it is being copied or released there. Removed from the mirror here, it is \
                 writable here again", ReasonCode::ReadOnlySource.text()
            ),
            Waiting::SourceLostRecords { from, released } => write!(
                f,
                "the source no longer has what was copied from offset {from} up to the failover at offset {released}. \
                 An undo never cuts these records; only an add with --delete-local-records deletes them"
            ),
            Waiting::SharesNothing { records } => write!(
                f,
                "nothing recorded tells what the {records} records here share with the source. They stay when the \
                 topic is removed from the mirror; only an add with --recopy deletes them"
            ),
            Waiting::HasLocalRecords { records, from } => write!(
                f,
                "{records} records from offset {from} on exist only here. They stay when the topic is removed from \
                 the mirror; only an add with --delete-local-records deletes them"
            ),
        }
    }
}

/// rules.md#preparing-cut and rules.md#last-mirrored-offsets.
/// The rule behind all arms: nothing is cut on a guess, no record goes unseen, and the last
/// copy is never emptied. A log that never held anything has nothing to lose, so its cut at 0 is always right.
pub fn decide_cut(position: &SourcePosition, facts: &MirrorFacts) -> CutDecision {
    let local = position.local;
    if local.log_end <= Offset::ZERO {
        return CutDecision::Cut(Offset::ZERO);
    }
    // rules.md#undo: the records from this offset on were written here.
    let released = facts.releases.first().filter(|_| facts.undo).map(|release| release.offset);
    // A source that lost its log would take the last copy with it. So a release at offset 0 must show that both logs
    // never shared a record (ADR 6).
    if position.log_end <= Offset::ZERO {
        let is_writable = !matches!(position.last_mirrored, LastMirrored::NotWritable { .. });
        if is_writable && released == Some(Offset::ZERO) {
            return CutDecision::Cut(Offset::ZERO);
        }
        let was_always_empty = position.last_mirrored == LastMirrored::Recorded(Offset::ZERO)
            && facts.releases.iter().all(|release| release.offset == Offset::ZERO);
        let (records, from) = (deleted_by(local, Offset::ZERO), Offset::ZERO);
        return match (was_always_empty, facts.delete_local) {
            (true, true) => CutDecision::Cut(from),
            (true, false) => CutDecision::Wait(Waiting::HasLocalRecords { records, from }),
            (false, _) => CutDecision::Wait(Waiting::SourceIsEmpty),
        };
    }
    match position.last_mirrored {
        LastMirrored::NotWritable { mirrors_other: true } if facts.recopy => {
            return CutDecision::Cut(Offset::ZERO);
        }
        LastMirrored::NotWritable { .. } => return CutDecision::Wait(Waiting::SourceIsReadOnly),
        _ => {}
    }
    match position.shared_end {
        Some(from) => match deleted_by(local, from) {
            records if records > 0 && !facts.delete_local => match released {
                Some(released) if from >= released => CutDecision::Cut(from),
                Some(released) => CutDecision::Wait(Waiting::SourceLostRecords { from, released }),
                None => CutDecision::Wait(Waiting::HasLocalRecords { records, from }),
            },
            _ => CutDecision::Cut(from),
        },
        None if facts.recopy => CutDecision::Cut(Offset::ZERO),
        None => {
            let records = deleted_by(local, Offset::ZERO);
            CutDecision::Wait(Waiting::SharesNothing { records })
        }
    }
}

impl MirrorPartition {
    pub(super) fn resume_preparing(&mut self, out: &mut Effects) {
        match self.facts.preparing_cut {
            // The cut stands (a retry, a new leader, a lost record): it is only completed, and no
            // source is asked (rules.md#preparing-cut).
            Some(cut) => self.begin(Action::AwaitReplicas(cut), out),
            None => self.begin(Action::Quiesce, out),
        }
    }

    pub(super) fn source_answered(
        &mut self,
        result: Result<SourcePosition, SourceFailure>,
        local_end: Offset,
        highest_batch_epoch: LeaderEpoch,
        at: Moment,
        out: &mut Effects,
    ) {
        let again = Action::AskSource { local_end, highest_batch_epoch };
        let position = match result {
            Ok(position) => position,
            Err(SourceFailure::Failed(reason)) => return self.fail(reason, at, out),
            Err(could_not_ask) => return self.pause(again, could_not_ask.to_string(), at, out),
        };
        if position.local.log_end != local_end {
            return self.pause(again, "the local log changed while it was compared".to_owned(), at, out);
        }
        match decide_cut(&position, &self.facts) {
            CutDecision::Wait(waiting) => self.pause(again, waiting.to_string(), at, out),
            CutDecision::Cut(offset) => {
                // The cuts the source made up to this answer are in it: offset and id are of one answer and
                // are committed together.
                let (kind, source_cut_id) = (CutKind::Preparing, position.newest_cut);
                let source = SourceBounds { log_start: position.log_start, log_end: position.log_end };
                let later_source =
                    (source.log_start.min(offset) > position.local.log_start).then_some(source);
                let cut = PlannedCut { kind, offset, highest_batch_epoch, source_cut_id, later_source };
                self.prepare_at(cut, local_end, at, out);
            }
        }
    }
}
