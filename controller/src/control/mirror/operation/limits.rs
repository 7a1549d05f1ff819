//! How many operations may run, how large they may be together, and how long a dry run may take. Every node holds the
//! running operations in memory (ADR 87).

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, Progress, State};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;

use crate::control::result::{ControlError, refuse};

/// The limit applies to each class of each mirror.
const MOST_RUNNING: usize = 100;
/// `MOST_RUNNING` is limit enough for operations up to this size.
const SMALL_BYTES: usize = 64 << 10;
/// Above the 30 seconds after which a driver gives up by itself, with the better error.
const DRY_RUN_WAITS_MS: u64 = 60_000;
/// A survey of Kafka reads records.
const DRY_RUN_WORKS_MS: u64 = 600_000;

/// Each class has its own room, so a script that previews in a loop blocks no change, and nothing blocks a failover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    DryRun,
    Failover,
    Other,
}

impl Class {
    fn of(operation: &MirrorOperation) -> Class {
        match operation.kind {
            _ if operation.validate_only => Class::DryRun,
            Kind::Failover => Class::Failover,
            _ => Class::Other,
        }
    }
}

/// An operation that has ended with its first step needs no room.
pub(super) fn require(image: &MetadataImage, new: &MirrorOperation) -> Result<(), ControlError> {
    if !new.is_running() {
        return Ok(());
    }
    let class = Class::of(new);
    let (noun, most_mib) = match class {
        Class::DryRun => ("dry runs", Some(16)),
        Class::Failover => ("failovers", None),
        Class::Other => ("operations", Some(64)),
    };
    let running = || image.operations.running().filter(|running| Class::of(running) == class);
    if running().filter(|running| running.mirror == new.mirror).count() >= MOST_RUNNING {
        let why = format!(
            "{MOST_RUNNING} {noun} of this mirror have not ended. Wait for their end, or cancel some"
        );
        return refuse(ErrorCode::PolicyViolation, why);
    }
    let bytes = new.bytes();
    let Some(most_mib) = most_mib.filter(|_| bytes > SMALL_BYTES) else { return Ok(()) };
    // One large operation always fits.
    let used: usize = running().map(|running| running.bytes()).filter(|bytes| *bytes > SMALL_BYTES).sum();
    if used == 0 || used + bytes <= most_mib << 20 {
        return Ok(());
    }
    let [used, needed] = [used, bytes].map(|bytes| bytes.div_ceil(1 << 20));
    let why = format!(
        "the running {noun} of this cluster take {used} MiB of memory, this one needs {needed} MiB, and the limit is \
         {most_mib} MiB. Wait for their end, cancel some, or name fewer topics"
    );
    refuse(ErrorCode::PolicyViolation, why)
}

/// The end of a dry run whose time is over. So it is also if the clock was set back by more than that time.
pub(super) fn expired(operation: &MirrorOperation, wall_ms: i64) -> Option<Progress> {
    let waits_for = &operation.progress.reason;
    let most_ms = if waits_for.is_some() { DRY_RUN_WAITS_MS } else { DRY_RUN_WORKS_MS };
    if !operation.validate_only || wall_ms.abs_diff(operation.started_ms) < most_ms {
        return None;
    }
    let why =
        "no broker has ended the checks of this dry run. Check that the brokers run, or name fewer topics";
    Some(Progress {
        state: State::Failed,
        error_code: ErrorCode::RequestTimedOut.code(),
        reason: waits_for.clone().or_else(|| Some(Reason::new(ReasonCode::NotKnown, why).described())),
        ..operation.progress.clone()
    })
}
