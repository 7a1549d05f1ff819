//! Checks and records a leader's changes to its partition's log in the bucket: new runs, finished uploads, the log
//! start, repairs of lost objects, and truncations (*cuts*).

use std::sync::Arc;

use common::ids::*;
use common::metadata::image::TopicImage;
use common::metadata::record::{CutKind, LeaderRecoveryState, PartitionChange};
use common::metadata::tier::{Mark, MendCommit, OpenRun, PartitionTier, RemoteRange, Run, TierChange};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::{Decided, chain, configs, outdated};
use crate::control::mirror::topics::cut::raised_epoch;
use crate::control::partition::led_partition;
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;

/// The records of a change, if the sender leads the partition under this epoch.
pub fn change(
    image: &MetadataImage,
    settings: &ControlSettings,
    leader: BrokerId,
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    change: &TierChange,
) -> Decided {
    let (topic, partition) = led_partition(image, id, leader, leader_epoch)?;
    if configs::is_internal(&topic.name) {
        return invalid(format!("internal topic {} is never tiered", topic.name));
    }
    let uploads = matches!(
        change,
        TierChange::OpenRun { .. }
            | TierChange::Commit { .. }
            | TierChange::OpenMend
            | TierChange::Mend { .. }
    );
    if uploads && partition.registration.leader_recovery_state == LeaderRecoveryState::Recovering {
        return invalid("the recovering leader's own cut comes first");
    }
    let led = Led { image, settings, topic, id, leader_epoch };
    match change {
        TierChange::OpenRun { log_start } => led.open_run(*log_start),
        TierChange::Commit { run, from, end, mark } => led.commit(*run, *from, *end, *mark),
        TierChange::MoveLogStart { log_start } => led.move_log_start(*log_start),
        TierChange::LowerLogStart { old_log_start, log_start } => {
            led.lower_log_start(*old_log_start, *log_start)
        }
        TierChange::OpenMend => led.open_repair_run(),
        TierChange::Mend { mend } => led.commit_repair(mend),
        TierChange::Extend { ranges, mark } => led.extend(ranges, *mark),
        TierChange::CleanedBelow { log_end } => led.cleaned_below(*log_end),
        TierChange::Chain { change } => chain::change(image, id, leader, change, led.new_run()),
    }
}

/// The record that follows a `Cut` in its batch. A commit may have overtaken the request, so the leader cannot know
/// whether the cut needs a mark.
pub fn after_cut(
    image: &MetadataImage,
    id: TopicIdPartition,
    kind: CutKind,
    offset: Offset,
    mark: Option<Mark>,
) -> Result<Option<MetadataRecord>, ControlError> {
    let Some(tier) = image.tier(id).filter(|tier| tier.cut_needs_mark(kind, offset)) else { return Ok(None) };
    let Some(mark) = mark else {
        let why = format!(
            "the bucket holds the offsets below {}, so a cut to {offset} needs a mark",
            tier.remote_end
        );
        return refuse(ErrorCode::OffsetMovedToTieredStorage, why);
    };
    check_mark(mark, offset)?;
    let mut tier = (**tier).clone();
    tier.cut(kind, offset);
    tier.mark = Some(mark);
    Ok(Some(record(id, tier)))
}

pub(super) fn record(id: TopicIdPartition, tier: PartitionTier) -> MetadataRecord {
    MetadataRecord::PartitionTier { topic_id: id.topic_id, partition: id.partition, tier: Arc::new(tier) }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ControlError> {
    refuse(ErrorCode::InvalidRequest, message)
}

fn check_offset(offset: Offset) -> Result<(), ControlError> {
    if offset < Offset::ZERO { invalid(format!("{offset} is no offset")) } else { Ok(()) }
}

fn check_mark(mark: Mark, end: Offset) -> Result<(), ControlError> {
    if mark.lies_below(end) { Ok(()) } else { invalid(format!("the marked batch does not end below {end}")) }
}

struct Led<'a> {
    image: &'a MetadataImage,
    settings: &'a ControlSettings,
    topic: &'a TopicImage,
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
}

impl Led<'_> {
    fn tier(&self) -> Result<&PartitionTier, ControlError> {
        match self.image.tier(self.id) {
            Some(tier) => Ok(tier),
            None => outdated("the partition has no tier"),
        }
    }

    fn set(&self, tier: PartitionTier) -> Decided {
        if !tier.is_consistent() {
            return invalid("the ranges would not reach from the log start to the remote end");
        }
        let lowers_start = self.image.tier(self.id).is_some_and(|old| tier.log_start < old.log_start);
        let mut records = vec![record(self.id, tier)];
        if lowers_start {
            // A request to raise the start may still be on its way, and would delete the older records again.
            let leader_epoch = Some(raised_epoch(self.leader_epoch, 0)?);
            let change = PartitionChange { leader_epoch, ..PartitionChange::default() };
            let TopicIdPartition { topic_id, partition } = self.id;
            records.push(MetadataRecord::PartitionChange { topic_id, partition, change });
        }
        Ok(records)
    }

    /// One batch can open many runs, so the batch's offset is only the lowest number.
    fn new_run(&self) -> Result<OpenRun, ControlError> {
        let Some(owner) = self.image.tiers.confirmed_owner() else {
            return outdated("no broker has written the cluster's owner into the bucket yet");
        };
        let last = self.image.tiers.last_run.map_or(0, |last| last.0).max(self.image.offset.0);
        let run = Run { owner: owner.clone(), number: RunId(last.saturating_add(1)), term: self.image.term };
        Ok(OpenRun { run, leader_epoch: self.leader_epoch })
    }

    /// Cleaners make replicas differ. A value from one replica could lack its tombstone in the objects of another.
    fn check_first_upload(&self, tier: &PartitionTier) -> Result<(), ControlError> {
        if tier.has_ranges() {
            return Ok(());
        }
        if configs::in_force(self.image, self.settings, &self.topic.name).compact {
            return refuse(ErrorCode::PolicyViolation, "a compacted topic makes no first upload");
        }
        if !self.image.tiers.is_uncleaned_from(self.id, tier.log_start) {
            let why = "the topic was compacted, so uploads wait until the log start has passed the compacted records";
            return refuse(ErrorCode::PolicyViolation, why);
        }
        Ok(())
    }

    fn check_may_lower_start(&self) -> Result<(), ControlError> {
        if self.topic.is_writable(self.id.partition) {
            return invalid("only a copy can get older records");
        }
        Ok(())
    }

    fn open_run(&self, log_start: Offset) -> Decided {
        check_offset(log_start)?;
        let known = self.image.tier(self.id);
        if known.is_some_and(|tier| tier.run_of(self.leader_epoch).is_some()) {
            return Ok(Vec::new());
        }
        if !configs::in_force(self.image, self.settings, &self.topic.name).uploads() {
            return refuse(ErrorCode::PolicyViolation, "the topic's configs allow no uploads");
        }
        let mut tier = known.map_or_else(|| PartitionTier::empty(log_start), |tier| (**tier).clone());
        tier.move_start(log_start);
        self.check_first_upload(&tier)?;
        let open = self.new_run()?;
        if known.is_none() {
            return self.set(PartitionTier { open_run: Some(open), ..tier });
        }
        let TopicIdPartition { topic_id, partition } = self.id;
        let mut records = self.move_log_start(log_start)?;
        records.push(MetadataRecord::RunOpened { topic_id, partition, open });
        Ok(records)
    }

    fn commit(&self, run: RunId, from: Offset, end: Offset, mark: Mark) -> Decided {
        let tier = self.tier()?;
        if tier.run_of(self.leader_epoch).is_none_or(|open| open.number != run) {
            return outdated(format!("run {run} is not the open run of leader epoch {}", self.leader_epoch));
        }
        if tier.remote_end != from {
            return outdated(format!("the remote end is {}, not {from}", tier.remote_end));
        }
        if end <= from {
            return invalid(format!("a commit must move the remote end above {from}"));
        }
        check_mark(mark, end)?;
        self.check_first_upload(tier)?;
        let TopicIdPartition { topic_id, partition } = self.id;
        Ok(vec![MetadataRecord::RemoteEnd { topic_id, partition, end, mark }])
    }

    /// It needs neither a run nor the store. The leader's first run may still be on its way.
    fn move_log_start(&self, offset: Offset) -> Decided {
        check_offset(offset)?;
        let Some(tier) = self.image.tier(self.id) else { return self.set(PartitionTier::empty(offset)) };
        let TopicIdPartition { topic_id, partition } = self.id;
        let moved = MetadataRecord::LogStart { topic_id, partition, offset };
        Ok(Vec::from_iter((offset > tier.log_start).then_some(moved)))
    }

    fn lower_log_start(&self, old_log_start: Offset, log_start: Offset) -> Decided {
        let tier = self.tier()?;
        if tier.log_start != old_log_start || tier.has_ranges() {
            return outdated(format!(
                "the bucket holds the offsets from {} to {}",
                tier.log_start, tier.remote_end
            ));
        }
        self.check_may_lower_start()?;
        if log_start >= old_log_start {
            return invalid(format!("{log_start} is not below the log start"));
        }
        // The sweep has not spared the run's objects below the old log start.
        self.set(PartitionTier::empty(log_start))
    }

    fn open_repair_run(&self) -> Decided {
        self.set(PartitionTier { mend_run: Some(self.new_run()?), ..self.tier()?.clone() })
    }

    fn commit_repair(&self, mend: &MendCommit) -> Decided {
        let MendCommit { run, log_start, from, end, mark } = *mend;
        let old = self.tier()?;
        let Some(run) = old.mend_run_of(self.leader_epoch).filter(|open| open.number == run) else {
            return outdated(format!(
                "run {run} is not the second open run of leader epoch {}",
                self.leader_epoch
            ));
        };
        if old.log_start != log_start {
            return outdated(format!("the log start is {}, not {log_start}", old.log_start));
        }
        // A replica would take an unchanged start at the end of older records for a deletion of its own.
        if end > old.remote_end || end <= log_start || end <= from {
            return invalid(format!("a mend must end above {log_start}, and at most at {}", old.remote_end));
        }
        check_mark(mark, end)?;
        let mut tier = PartitionTier { mend_run: None, ..old.clone() };
        if end == old.remote_end && old.mark != Some(mark) {
            return invalid("the mend ends with another batch than the marked one");
        }
        if from < log_start {
            self.check_may_lower_start()?;
            (tier.log_start, tier.older_end) = (from, old.older_end.max(end));
        }
        tier.ranges = old.ranges_within(log_start, from);
        tier.ranges.push(RemoteRange { run: run.clone(), from, end });
        tier.ranges.extend(old.ranges_within(end, old.remote_end));
        self.set(tier)
    }

    fn extend(&self, ranges: &[RemoteRange], mark: Mark) -> Decided {
        let Some(first) = ranges.first() else { return invalid("no range is named") };
        // A recovery can forget the whole tier.
        let known = self.image.tier(self.id);
        let mut tier = known.map_or_else(|| PartitionTier::empty(first.from), |tier| (**tier).clone());
        for RemoteRange { run, from, end } in ranges {
            if *from != tier.remote_end {
                return outdated(format!("the remote end is {}, not {from}", tier.remote_end));
            }
            if end <= from {
                return invalid(format!("a range must end above {from}"));
            }
            let tiers = &self.image.tiers;
            if tiers.owner.as_ref() == Some(&run.owner) || tiers.adopted_ms(&run.owner).is_some() {
                let why = format!(
                    "this cluster sweeps the folder of owner {}, so the objects may be gone",
                    run.owner.id
                );
                return refuse(ErrorCode::PolicyViolation, why);
            }
            tier.append(run, *end, mark);
        }
        self.set(tier)
    }

    fn cleaned_below(&self, log_end: Offset) -> Decided {
        check_offset(log_end)?;
        let TopicIdPartition { topic_id, partition } = self.id;
        let cleaned = MetadataRecord::CleanedBelow { topic_id, partition, offset: Some(log_end) };
        Ok(Vec::from_iter((self.image.tiers.cleaned_below.get(&self.id) == Some(&None)).then_some(cleaned)))
    }
}
