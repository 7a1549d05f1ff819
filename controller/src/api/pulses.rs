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
use crate::control::heartbeat::ConnectionId;
use crate::control::pulses::{Pulses, QUORUM_PATIENCE_MS};
use crate::control::{ControllerResult, broker};

pub struct PulseWatch {
    times: PulseTimes,
    session_timeout_ms: u64,
    clock: SystemClock,
    pulses: Mutex<Pulses>,
}

impl PulseWatch {
    pub fn new(session_timeout_ms: u64) -> PulseWatch {
        let times = PulseTimes::of_session(session_timeout_ms);
        PulseWatch {
            times,
            session_timeout_ms,
            clock: SystemClock::new(),
            pulses: Mutex::new(Pulses::new(times)),
        }
    }

    pub(super) fn hears_brokers(&self) -> bool {
        self.pulses.lock().hears_brokers(self.clock.monotonic_ms())
    }

    pub(super) fn misses_answers(&self, broker: BrokerId) -> bool {
        self.pulses.lock().misses_answers(broker, self.clock.monotonic_ms())
    }

    pub(super) fn connection_closed(&self, connection: ConnectionId) {
        self.pulses.lock().connection_closed(connection);
    }

    /// The image is read under the lock, so that no older one follows a newer one.
    fn observe(&self, context: &ApiContext) {
        let mut pulses = self.pulses.lock();
        pulses.observe(&context.image(), self.clock.monotonic_ms());
    }

    fn lapsed(&self, image: &MetadataImage) -> Vec<BrokerId> {
        self.pulses.lock().lapsed(image, self.session_timeout_ms, self.clock.monotonic_ms())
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
    connection: ConnectionId,
    follows_answer: bool,
) -> Result<wire::ReportMirrorResponse, Status> {
    // In this order, the image has all silences of earlier terms, and each one that is no longer a proposal.
    let status = *context.controller.status().borrow();
    let mut pulses = context.pulses.pulses.lock();
    let image = context.image();
    pulses.note(&image, broker, follows_answer, context.pulses.clock.monotonic_ms());
    pulses.note_connection(broker, connection);
    let withholds_lease = !pulses.renews_lease(&image, broker);
    drop(pulses);
    // The answer renews a lease, and the writer of a process that has just woken up may not know of its successor.
    if !status.active || !context.raft.has_contact_within(Duration::from_millis(QUORUM_PATIENCE_MS)) {
        return Err(context.inactive());
    }
    Ok(wire::ReportMirrorResponse {
        term: status.term,
        metadata_offset: image.offset.0,
        withholds_lease,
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
            watch.observe(&context);
            if status.active {
                for broker in watch.pulses.lock().take_hung_up(status.term) {
                    context.controller.broker_hung_up(broker);
                }
                fence_for_failover(&context, active_since_ms).await;
            }
            let is_deaf = status.active && !watch.hears_brokers();
            let successors = if is_deaf { hearing_voters(&context).await } else { Vec::new() };
            // If the brokers reach only other voters, their silence is this controller's fault.
            if status.active && successors.is_empty() {
                commit_silences(&context).await;
                fence_lapsed(&context).await;
            }
            if watch.must_hand_over(!successors.is_empty()) {
                hand_over(&context, successors).await;
            }
        }
    };
    context.shutdown.run_until_cancelled(work).await;
}

async fn commit_silences(context: &Arc<ApiContext>) {
    let (watch, has_other_voters) = (&context.pulses, context.raft.status().voters.len() > 1);
    let now_ms = watch.clock.monotonic_ms();
    if !watch.pulses.lock().has_silences_to_propose(&context.image(), has_other_voters, now_ms) {
        return;
    }
    let shared = context.clone();
    let committed = context.controller.write("the pulses of a broker", move |op| {
        let (mut pulses, now_ms) = (shared.pulses.pulses.lock(), shared.pulses.clock.monotonic_ms());
        Ok(ControllerResult::new(pulses.propose_silences(op.image, has_other_voters, now_ms), ()))
    });
    if committed.await.is_ok() {
        watch.pulses.lock().silences_committed();
    }
}

async fn fence_lapsed(context: &Arc<ApiContext>) {
    for broker_id in context.pulses.lapsed(&context.image()) {
        let shared = context.clone();
        let fenced = context.controller.write("session lapsed", move |op| {
            let has_lapsed = shared.pulses.lapsed(op.image).contains(&broker_id)
                && !op.heartbeats.has_session(broker_id, op.now_ms);
            let records =
                if has_lapsed { broker::fence(op.image, op.settings, broker_id) } else { Vec::new() };
            Ok(ControllerResult::new(records, ()))
        });
        if fenced.await.is_err() {
            return;
        }
    }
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
