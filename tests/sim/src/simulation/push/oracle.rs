//! The invariants of a push, checked at each batch that is sent and at each record that is stored.

use std::collections::{BTreeSet, HashMap};

use broker_mirroring::to_kafka::push::Piece;
use kagami_mirror::reason::ReasonCode;
use protocol::mirror::push_state::{PushFailure, PushRecord, translate};

use super::world::World;
use super::{CONFIRMED, EXACT_MAP, NO_FALSE_ALARM, ONCE, ONE_RECORD, REPORTED, SAME_OFFSETS};
use crate::simulation::world::Violation;

#[derive(Default)]
pub struct Memory {
    /// The offset of each producer epoch and sequence of all stored windows.
    names: HashMap<(i16, i32), i64>,
    /// Of the newest failback that has stored a record: its id, its first offset here, and Kafka's log end.
    start: (i64, i64, i64),
    /// Retention had taken these offsets before a failback, which has reported them.
    expired: BTreeSet<i64>,
}

fn require(holds: bool, rule: &'static str, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { rule, detail: detail() }) }
}

pub fn before_sending(world: &World, piece: Piece, epoch: i16, sequence: i32) -> Result<(), Violation> {
    (0..piece.count).try_for_each(|index| {
        let (named, offset) =
            (world.memory.names.get(&(epoch, sequence + index)), piece.offset + i64::from(index));
        require(named == Some(&offset), ONE_RECORD, || {
            format!("offset {offset} is sent as {epoch}/{}, which names {named:?}", sequence + index)
        })
    })
}

pub fn before_storing(world: &mut World, record: &PushRecord) -> Result<(), Violation> {
    let window = &record.window;
    for (sequence, offset) in
        (window.first_sequence..).zip(window.runs.iter().flat_map(|run| run.from..run.to))
    {
        let named = *world.memory.names.entry((window.producer_epoch, sequence)).or_insert(offset);
        require(named == offset, ONE_RECORD, || {
            format!("{}/{sequence} is stored for offset {offset}, and names {named}", window.producer_epoch)
        })?;
    }
    if record.push_id > world.memory.start.0 {
        world.memory.start = (record.push_id, window.from, window.kafka_end);
        let pushed = world.stored.as_ref().map_or(0, |earlier| earlier.record.window.from);
        world.memory.expired.extend(pushed..window.from.min(world.log.start));
    }
    // For each offset here, where Kafka's in-sync replicas have its record.
    let mut at_kafka = vec![None; world.log.end() as usize + 1];
    for (offset, there) in world.kafka.records(0, window.kafka_end.min(world.kafka.high_watermark)) {
        at_kafka[offset as usize] = Some(there);
    }
    is_confirmed(world, record, &at_kafka)?;
    hides_nothing(world, record)?;
    if !world.profile.old_records {
        has_each_record_once(world)?;
        has_exact_map(world, record, &at_kafka)?;
    }
    record.failure.as_ref().map_or(Ok(()), |failure| has_cause(world, failure))
}

fn is_confirmed(world: &World, record: &PushRecord, at_kafka: &[Option<i64>]) -> Result<(), Violation> {
    let is_missing = |offset: &i64| {
        at_kafka[*offset as usize].is_none()
            && world.log.is_owed(*offset)
            && !world.memory.expired.contains(offset)
    };
    let missing = (0..record.window.from).find(is_missing);
    require(missing.is_none() && record.window.kafka_end <= world.kafka.high_watermark, CONFIRMED, || {
        format!("{:?} is stored; {} lacks {missing:?}", record.window, world.kafka)
    })
}

/// What lies before the newest failback was shown to the operator.
fn hides_nothing(world: &World, record: &PushRecord) -> Result<(), Violation> {
    let ((_, first, kafka_start), end) = (world.memory.start, record.window.kafka_end);
    let stray = world.kafka.between(kafka_start, end).iter().find(|entry| entry.is_foreign());
    require(stray.is_none(), REPORTED, || {
        format!("the push has passed {:?}", stray.map(|entry| entry.header))
    })?;
    let mut next = first;
    world.kafka.records(kafka_start, end).try_for_each(|(offset, there)| {
        let expected = std::mem::replace(&mut next, offset + 1);
        require(offset >= expected, REPORTED, || {
            format!("the push has passed offset {offset} again at {there}")
        })
    })
}

fn has_each_record_once(world: &World) -> Result<(), Violation> {
    let mut next = 0;
    world.kafka.records(0, world.kafka.log_end()).try_for_each(|(offset, there)| {
        let expected = std::mem::replace(&mut next, offset + 1);
        require(offset >= expected, ONCE, || {
            format!("Kafka has offset {offset} at {there}, behind {}", expected - 1)
        })
    })
}

fn has_exact_map(world: &World, record: &PushRecord, at_kafka: &[Option<i64>]) -> Result<(), Violation> {
    let mut lowest = i64::from(world.profile.tail);
    for offset in 0..=record.window.from {
        let (translated, own) = (translate(&record.map, offset), at_kafka[offset as usize]);
        let next =
            at_kafka[offset as usize..].iter().find_map(|there| *there).unwrap_or(record.window.kafka_end);
        require(own.map_or(lowest..=next, |there| there..=there).contains(&translated), EXACT_MAP, || {
            format!(
                "offset {offset} becomes {translated}, and its next record is at {next}: {:?}",
                record.map
            )
        })?;
        lowest = own.map_or(lowest, |there| there + 1);
    }
    Ok(())
}

fn has_cause(world: &World, failure: &PushFailure) -> Result<(), Violation> {
    let has_cause = match ReasonCode::from_name(&failure.reason_code) {
        Some(ReasonCode::PushStray) => world.profile.strays,
        Some(ReasonCode::PushOutOfSequence) => world.profile.old_records,
        Some(ReasonCode::PushRecordsGone) => world.profile.retention,
        _ => false,
    };
    require(has_cause, NO_FALSE_ALARM, || format!("{failure:?}"))
}

pub fn at_the_end(world: &World) -> Result<(), Violation> {
    let profile = world.profile;
    let is_disturbed = profile.late || profile.cleaners || profile.old_records || world.push_id > 1;
    if !profile.padding || is_disturbed || profile.retention {
        return Ok(());
    }
    let shift = i64::from(profile.tail);
    let moved =
        world.kafka.records(0, world.kafka.log_end()).find(|(offset, there)| offset + shift != *there);
    require(moved.is_none() && world.kafka.log_end() == world.log.end() + shift, SAME_OFFSETS, || {
        format!("{moved:?}; the log here ends at {}, {}", world.log.end(), world.kafka)
    })
}
