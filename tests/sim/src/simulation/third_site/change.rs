//! berlin has taken over from paris, and rome follows. Each log has its own start, berlin's may be compacted, and both
//! writers may have used the same leader epoch for batches of the same size.

use std::sync::Arc;

use broker_log::{AgreementSearch, BatchMark, LogRange, SearchStep};
use broker_mirroring::state::{
    CutDecision, LastMirrored, MirrorFacts, SourceHistory, SourcePosition, decide_cut, deleted_by, shared_end,
};
use common::ids::*;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use controller::control::ControlSettings;
use controller::control::mirror::operation::{Deciding, take_step};
use kagami_mirror::operation::loss::{Consent, LossKind, LossKinds};
use kagami_mirror::operation::source_change;
use protocol::mirror::operations::{LostRange, PartitionLoss};
use uuid::Uuid;

use super::{LEADER, MIRROR, Mutation, Seed, commit, copy_of_paris, require};
use crate::simulation::world::{TOPIC, Violation, partition_id, topic_id};

const ONLY_SHARED_STAYS: &str =
    "rules.md#change-of-source: a copy keeps no record that its new source never had";
const SHARED_STAYS: &str = "rules.md#change-of-source: a copy keeps the batches that both logs have";
const CUT_WAS_SHOWN: &str =
    "rules.md#change-of-source: the cut takes what the preview has shown, and no more";
/// Marks in an answer.
const MOST: usize = 3;

#[derive(Debug)]
struct Log {
    batches: Vec<BatchMark>,
    range: LogRange,
}

fn end_of(history: &[BatchMark]) -> Offset {
    history.last().map_or(Offset::ZERO, BatchMark::end_offset)
}

impl Log {
    /// Retention has deleted the first `deleted` batches.
    fn of(history: &[BatchMark], deleted: usize) -> Log {
        let (gone, batches) = history.split_at(deleted);
        let range =
            LogRange { log_start: end_of(gone), log_end: end_of(history), compacted_end: Offset::ZERO };
        Log { batches: batches.to_vec(), range }
    }

    fn marks(&self, from: Offset, seed: &Seed) -> Vec<BatchMark> {
        let marks = self.batches.iter().filter(|mark| mark.last_offset >= from).take(MOST);
        let blind = seed.is(Mutation::EqualEpochsAreShared);
        marks.map(|mark| BatchMark { crc: if blind { 0 } else { mark.crc }, ..*mark }).collect()
    }
}

/// `writer` makes each CRC unique. `size`: of each batch, if all have the same.
fn write(seed: &mut Seed, history: &mut Vec<BatchMark>, (writer, epoch): (u32, i32), size: Option<i64>) {
    for number in 0..seed.random.between(0, 6) {
        let (base_offset, records) = (end_of(history), size.unwrap_or_else(|| seed.random.between(1, 40)));
        history.push(BatchMark {
            base_offset,
            last_offset: base_offset.plus(records - 1),
            leader_epoch: LeaderEpoch(epoch),
            crc: writer * 100 + number as u32,
            origin: None,
        });
    }
}

pub(super) fn play(seed: &mut Seed) -> Result<(), Violation> {
    let mut paris = Vec::new();
    write(seed, &mut paris, (1, 0), None);
    let (mut berlin, shared) = (paris.clone(), paris.len());
    let size = seed.random.chance(500).then_some(30);
    write(seed, &mut paris, (2, i32::from(size.is_some())), size);
    write(seed, &mut berlin, (3, 1), size);
    let mut copied = seed.random.below(paris.len() + 1);
    let mut deleted =
        |batches: usize| if seed.random.chance(300) { seed.random.below(batches + 1) } else { 0 };
    let (deleted_here, deleted_there) = (deleted(copied), deleted(berlin.len()));
    let mut there = Log::of(&berlin, deleted_there);
    let compacts = seed.random.chance(300);
    if compacts {
        there.batches.retain(|_| seed.random.chance(600));
        there.range.compacted_end = there.range.log_end;
    }

    let mut image = copy_of_paris("rome");
    let planned = image.topic(TOPIC).and_then(|topic| MirrorFacts::with_new_source(topic, LEADER, 0));
    let consent = Consent::Any(LossKinds::only(LossKind::Local));
    let planned = MirrorFacts { consent, ..planned.expect("the broker leads the partition") };
    let previewed = Log::of(&paris[..copied], deleted_here);
    // A partition that would wait refuses the operation.
    let Some(shown_from) = kept_end(seed, &planned, &previewed, &there) else { return Ok(()) };
    let grows = copied < paris.len() && seed.random.chance(400);
    copied += usize::from(grows);
    change_source(seed, &mut image, shown_from, previewed.range.log_end);

    let here = Log::of(&paris[..copied], deleted_here);
    let facts = MirrorFacts::of(&image, LEADER, partition_id(0)).expect("the broker leads the partition");
    let kept = match facts.preparing_cut {
        Some(_) => Some(here.range.log_end),
        None => kept_end(seed, &facts, &here, &there),
    };
    let detail =
        || format!("kept {kept:?}, shown from {shown_from}, {shared} batches shared: {here:?}, {there:?}");
    seed.step(detail);
    let Some(kept) = kept else { return require(grows, CUT_WAS_SHOWN, detail) };
    let mut staying = here.batches.iter().filter(|mark| mark.base_offset < kept);
    require(staying.all(|mark| berlin.contains(mark)), ONLY_SHARED_STAYS, detail)?;
    let in_both = shared.min(copied);
    if !compacts && deleted_here.max(deleted_there) < in_both {
        require(kept == end_of(&paris[..in_both]), SHARED_STAYS, detail)?;
    }
    require(kept == here.range.log_end || (kept >= shown_from && !grows), CUT_WAS_SHOWN, detail)
}

/// Where the records end that stay, as `source::asker` finds it. `None`: the partition waits.
fn kept_end(seed: &Seed, facts: &MirrorFacts, here: &Log, there: &Log) -> Option<Offset> {
    let (local, last_mirrored) = (here.range, LastMirrored::Nothing);
    let told = SourceHistory { last_mirrored, lowest_cut_since: None, checked_own_cut: None };
    let begin = match seed.is(Mutation::NewSourceIsBelieved) {
        true => Some(local.log_end),
        false => facts.comparison_begin("berlin", &told, local),
    };
    let shared_end = begin.map(|begin| begin.min(local.log_end).min(there.range.log_end)).and_then(|begin| {
        let mut search = AgreementSearch::beginning_at(local, there.range, begin);
        loop {
            match search.next_step() {
                SearchStep::Found(found) => return shared_end(begin, found, false),
                SearchStep::Read { from } => {
                    search.compare(&here.marks(from, seed), &there.marks(from, seed))
                }
            }
        }
    });
    let LogRange { log_start, log_end, .. } = there.range;
    let position = SourcePosition { log_start, log_end, last_mirrored, newest_cut: None, local, shared_end };
    match decide_cut(&position, facts) {
        CutDecision::Cut(offset) => Some(local.log_end.plus(-deleted_by(local, offset))),
        CutDecision::Wait(_) => None,
    }
}

/// A person has agreed to the loss of the offsets `from..end`, and the driver's check has passed.
fn change_source(seed: &mut Seed, image: &mut MetadataImage, from: Offset, end: Offset) {
    let mut operation = MirrorOperation {
        id: Uuid::from_u128(1),
        mirror: MIRROR.into(),
        kind: Kind::ChangeSource,
        topics: source_change::topics(image, MIRROR),
        is_all: true,
        ..MirrorOperation::default()
    };
    let loss = PartitionLoss {
        topic: TOPIC.into(),
        topic_id: topic_id().0,
        cut: Some(LostRange { from: from.0, end: end.0, last_epoch: -1 }),
        ..Default::default()
    };
    operation.options.source_cluster_id = "berlin".into();
    (operation.consent.delete_local_records, operation.consent.up_to) = (true, Some(vec![loss]));
    let mut proposal = operation.proposal();
    (proposal.apply, proposal.progress.step) = (true, Step::Preparing);
    commit(image, vec![MetadataRecord::MirrorOperation { operation: Arc::new(operation) }]);
    let settings = ControlSettings { cluster_id: "rome".to_owned(), ..ControlSettings::default() };
    let mut deciding = Deciding { image, settings: &settings, random: &mut seed.random, wall_ms: 0 };
    let mut records = take_step(&mut deciding, MIRROR, proposal).expect("the proposal follows the operation");
    records.retain(|record| match record {
        MetadataRecord::Config { .. } | MetadataRecord::MirrorDeleteLocal { .. } => {
            !seed.is(Mutation::NewSourceKeepsAssociation)
        }
        MetadataRecord::CutLimit { .. } => !seed.is(Mutation::NewSourceCutsUnseen),
        _ => true,
    });
    commit(image, records);
}
