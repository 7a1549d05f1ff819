//! Answers *pulses*, the small calls that each broker makes to every controller twice a second (ADR 95). If they stop,
//! the active controller hands over to a voter that still gets them, or fences a silent broker that holds up a
//! failover. A pulse bypasses the writer, so that a controller does not seem cut off while it is busy.

use std::sync::Arc;
use std::time::Duration;

use common::config::pulses::PulseTimes;
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::process::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use protocol::proto::controller as wire;
use raft_log::RaftLogError;
use tokio::time::sleep;
use tonic::Status;

use super::ApiContext;
use crate::control::pulses::{Pulses, QUORUM_PATIENCE_MS};
use crate::control::{ControllerResult, broker};

pub struct PulseWatch {
    times: PulseTimes,
    clock: SystemClock,
    pulses: Mutex<Pulses>,
}

impl PulseWatch {
    pub fn new(session_timeout_ms: u64) -> PulseWatch {
        let times = PulseTimes::of_session(session_timeout_ms);
        PulseWatch { times, clock: SystemClock::new(), pulses: Mutex::new(Pulses::new(times)) }
    }

    pub(super) fn hears_brokers(&self) -> bool {
        self.pulses.lock().hears_brokers(self.clock.monotonic_ms())
    }

    pub(super) fn misses_answers(&self, broker: BrokerId) -> bool {
        self.pulses.lock().misses_answers(broker, self.clock.monotonic_ms())
    }

    fn must_hand_over(&self, another_voter_hears: bool) -> bool {
        self.pulses.lock().must_hand_over(another_voter_hears, self.clock.monotonic_ms())
    }

    fn given_up(&self, image: &MetadataImage, active_since_ms: u64) -> Vec<BrokerId> {
        self.pulses.lock().given_up(image, active_since_ms, self.clock.monotonic_ms())
    }
}

pub(super) fn answer(
    context: &ApiContext,
    broker: BrokerId,
    follows_answer: bool,
) -> Result<wire::ReportMirrorResponse, Status> {
    let (image, watch) = (context.image(), &context.pulses);
    watch.pulses.lock().note(&image, broker, follows_answer, watch.clock.monotonic_ms());
    let status = *context.controller.status().borrow();
    // The answer renews a lease, and the writer of a process that has just woken up may not know of its successor.
    if !status.active || !context.raft.has_contact_within(Duration::from_millis(QUORUM_PATIENCE_MS)) {
        return Err(context.inactive());
    }
    Ok(wire::ReportMirrorResponse {
        term: status.term,
        metadata_offset: image.offset.0,
        quorum_probe: Some(context.quorum_probe.for_brokers()),
        ..Default::default()
    })
}

pub async fn keep_watching(context: Arc<ApiContext>) {
    let work = async {
        let watch = &context.pulses;
        let (mut term, mut active_since_ms) = (None, 0);
        loop {
            sleep(Duration::from_millis(watch.times.interval_ms / 4)).await;
            let status = *context.controller.status().borrow();
            let active_term = status.active.then_some(status.term);
            if std::mem::replace(&mut term, active_term) != active_term {
                active_since_ms = watch.clock.monotonic_ms();
            }
            if status.active {
                fence_for_failover(&context, active_since_ms).await;
            }
            let is_deaf = status.active && !watch.hears_brokers();
            let successors = if is_deaf { hearing_voters(&context).await } else { Vec::new() };
            if watch.must_hand_over(!successors.is_empty()) {
                hand_over(&context, successors).await;
            }
        }
    };
    context.shutdown.run_until_cancelled(work).await;
}

async fn fence_for_failover(context: &Arc<ApiContext>, active_since_ms: u64) {
    let given_up = context.pulses.given_up(&context.image(), active_since_ms);
    for broker_id in given_up {
        let shared = context.clone();
        let fenced = context.controller.write("silent during a failover", move |op| {
            // A pulse may have come while this operation waited for the writer.
            let is_silent = shared.pulses.given_up(op.image, active_since_ms).contains(&broker_id);
            let records =
                if is_silent { broker::fence(op.image, op.settings, broker_id) } else { Vec::new() };
            Ok(ControllerResult::new(records, ()))
        });
        if fenced.await.is_err() {
            return;
        }
    }
}

/// If there is such a voter, the brokers live. So their sessions begin anew, also if the hand-over fails.
async fn hearing_voters(context: &ApiContext) -> Vec<u64> {
    let voters = context.raft.status().voters;
    let hearing = context.peers.hearing_brokers(&voters).await;
    if hearing.is_empty() {
        return hearing;
    }
    let excused = context.controller.write("other controllers hear the brokers", |op| {
        op.heartbeats.excuse_all(op.now_ms);
        Ok(ControllerResult::unchanged(()))
    });
    if excused.await.is_ok() { hearing } else { Vec::new() }
}

async fn hand_over(context: &ApiContext, successors: Vec<u64>) {
    for successor in successors {
        tracing::warn!(
            successor,
            "no broker reaches this controller, but brokers reach another one, so this controller hands the \
             leadership over. Check the network link to its quorum.listener"
        );
        // A controller that nothing reaches does not hear of its successor either, so it gets a time-out.
        let outcome = context.raft.transfer_leader(successor).await;
        if !matches!(outcome, Err(RaftLogError::Silent(_) | RaftLogError::Behind(_))) {
            return;
        }
    }
}
