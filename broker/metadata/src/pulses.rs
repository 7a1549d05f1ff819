//! Sends *pulses*, small frequent calls, to every controller (ADR 95). Each controller learns whether brokers reach it.
//! The broker learns which controller is active, and need not wait until a call to a hung controller times out.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::config::pulses::{PULSE_TIMEOUT_MS, PulseTimes};
use common::ids::MetadataOffset;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kagami_reason::evidence::Observation;
use parking_lot::Mutex;
use protocol::proto::controller::ReportMirrorRequest;
use protocol::proto::controller::report_mirror_request::Pulse;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tonic::Code;

use super::controller_channel::ControllerChannel;
use super::controllers::Controller;
use super::quorum_probe::HeardProbe;
use super::session::Session;

const PULSE_TIMEOUT: Duration = Duration::from_millis(PULSE_TIMEOUT_MS);
/// A healthy controller may be about to answer a call, or to send its next batch.
const GRACE: Duration = Duration::from_millis(250);

/// The newest answer of the active controller.
#[derive(Clone, Debug)]
pub(super) struct Active {
    pub node_id: i32,
    pub address: String,
    pub term: u64,
    pub offset: MetadataOffset,
    pub answered: Instant,
}

/// What the pulses have shown so far.
pub struct PulseWatch {
    began: Instant,
    lease: Mutex<Session>,
    active: watch::Sender<Option<Active>>,
    probe: Mutex<HeardProbe>,
}

impl Default for PulseWatch {
    fn default() -> PulseWatch {
        PulseWatch {
            began: Instant::now(),
            lease: Mutex::default(),
            active: watch::Sender::new(None),
            probe: Mutex::default(),
        }
    }
}

impl PulseWatch {
    pub(super) fn lease_holds(&self) -> bool {
        self.lease.lock().holds(self.began.elapsed())
    }

    /// How long no active controller has answered.
    pub fn silence(&self) -> Duration {
        self.active.borrow().as_ref().map_or(self.began, |active| active.answered).elapsed()
    }

    /// The last test write by a majority of the controllers, and why it has failed, if it has.
    pub fn controller_write(&self) -> (Observation, Option<String>) {
        self.probe.lock().observation(self.began.elapsed().as_millis() as i64)
    }

    pub(super) fn active_address(&self) -> Option<String> {
        self.active.borrow().as_ref().map(|active| active.address.clone())
    }

    /// `false`: a deposed controller has answered. But a term can also fall for good, after a restore.
    pub(super) fn note(&self, news: Active) -> bool {
        self.active.send_if_modified(|known| {
            let is_deposed = known.as_ref().is_some_and(|known| {
                news.term < known.term && news.answered < known.answered + PULSE_TIMEOUT
            });
            if !is_deposed {
                *known = Some(news);
            }
            !is_deposed
        })
    }

    /// Ends after an election that another controller than `node_id` has won.
    pub(super) async fn replaced(&self, node_id: i32) {
        let term = self.active.borrow().as_ref().map_or(0, |active| active.term);
        self.until(|active| active.node_id != node_id && active.term > term).await;
    }

    /// Ends after the next election.
    pub(super) async fn next_term(&self) {
        let term = self.active.borrow().as_ref().map_or(u64::MAX, |active| active.term);
        self.until(|active| active.term > term).await;
    }

    /// Ends when another controller than `node_id` is active, and has more metadata than `offset`.
    pub(super) async fn overtaken(&self, node_id: i32, offset: MetadataOffset) {
        self.until(|active| active.node_id != node_id && active.offset > offset).await;
    }

    async fn until(&self, is_wanted: impl Fn(&Active) -> bool) {
        let mut active = self.active.subscribe();
        // The sender is a field of `self`, so the wait cannot fail.
        let _ = active.wait_for(|active| matches!(active, Some(known) if is_wanted(known))).await;
        sleep(GRACE).await;
    }
}

/// Never ends. A controller that hangs delays no pulse to another controller.
pub async fn keep_sending(channel: Arc<ControllerChannel>, times: PulseTimes) {
    let mut ticks = interval(Duration::from_millis(times.interval_ms));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut on_their_way = FuturesUnordered::<BoxFuture<'_, (String, bool)>>::new();
    // Addresses.
    let (mut busy, mut unanswered) = (BTreeSet::<String>::new(), BTreeSet::<String>::new());
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let controllers = channel.controllers();
                unanswered.retain(|address| controllers.iter().any(|known| known.address == *address));
                for controller in controllers.iter() {
                    if busy.insert(controller.address.clone()) {
                        let follows_answer = !unanswered.remove(&controller.address);
                        let pulse = exchange(&channel, times, controller.clone(), follows_answer);
                        on_their_way.push(Box::pin(pulse));
                    }
                }
            }
            Some((address, is_answered)) = on_their_way.next() => {
                busy.remove(&address);
                if !is_answered {
                    unanswered.insert(address);
                }
            }
        }
    }
}

/// Gives the controller's address, and whether the controller has answered.
async fn exchange(
    channel: &ControllerChannel,
    times: PulseTimes,
    controller: Controller,
    follows_answer: bool,
) -> (String, bool) {
    // Only a pulse that follows an answer counts, so that pulse goes out at once.
    let is_answered = (follows_answer || send(channel, times, &controller, false).await)
        && send(channel, times, &controller, true).await;
    (controller.address, is_answered)
}

async fn send(
    channel: &ControllerChannel,
    times: PulseTimes,
    controller: &Controller,
    follows_answer: bool,
) -> bool {
    let request = ReportMirrorRequest {
        cluster_id: channel.cluster_id().to_owned(),
        broker_id: channel.broker_id().0,
        broker_epoch: channel.broker_epoch().0,
        pulse: Some(Pulse { follows_answer }),
        ..Default::default()
    };
    let (watch, mut client) = (&channel.pulses, controller.client.clone());
    let sent = watch.began.elapsed();
    let call = async {
        controller.prove(channel.cluster_id()).await?;
        client.report_mirror(request).await
    };
    let response = match timeout(PULSE_TIMEOUT, call).await {
        Ok(Ok(response)) => response.into_inner(),
        // The answer of an inactive controller.
        Ok(Err(status)) => return status.code() == Code::FailedPrecondition,
        Err(_) => return false,
    };
    if follows_answer && !response.withholds_lease {
        let lease = Duration::from_millis(times.lease_ms);
        watch.lease.lock().answered(sent, watch.began.elapsed(), lease, false);
    }
    let active = Active {
        node_id: controller.node_id,
        address: controller.address.clone(),
        term: response.term,
        offset: MetadataOffset(response.metadata_offset),
        answered: Instant::now(),
    };
    if watch.note(active) {
        watch.probe.lock().note(response.quorum_probe, sent.as_millis() as i64);
        channel.begin_calls_at(&controller.address);
    }
    true
}
