//! In a cluster with a mirror, each broker keeps testing its disks, the other brokers and the sources of synchronous
//! mirrors. It reports to the controller, which moves leaderships off a broker that is full or cut off (ADR 96).

mod silence;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{BrokerId, DirectoryId};
use common::metadata::MetadataImage;
use common::process::concurrent::spawn_blocking;
use common::process::task::spawn_on;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use protocol::proto::controller::ReportMirrorRequest;
use protocol::proto::controller::report_mirror_request::Health;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::silence::{Hearing, Silences};
use broker_metadata::ControllerChannel;
use broker_mirroring::Mirroring;

const ROUND: Duration = Duration::from_millis(500);
/// After this time a new connection is tried. It is longer than a silence, so a late answer still ends that silence.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Broker(BrokerId),
    /// Of this mirror.
    Source(Arc<str>),
}

enum Finished {
    Probe(Target, bool),
    Disks(Vec<DirectoryId>),
    Report,
}

pub(super) struct HealthWatch {
    pub(super) mirroring: Arc<Mirroring>,
    pub(super) channel: Arc<ControllerChannel>,
    pub(super) lag_time_max_ms: u64,
}

impl HealthWatch {
    pub(super) async fn run(self, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(self.watch()).await;
    }

    /// One task counts the rounds and reads the answers of brokers. So a lack of processor time holds up both.
    async fn watch(&self) {
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut under_way: FuturesUnordered<BoxFuture<'static, Finished>> = FuturesUnordered::new();
        let (mut silences, mut full) = (Silences::<Target>::new(), Vec::new());
        let (mut tries_disks, mut reports) = (false, false);
        loop {
            tokio::select! {
                biased;
                Some(finished) = under_way.next(), if !under_way.is_empty() => {
                    match finished {
                        Finished::Probe(target, has_answered) => silences.ended(&target, has_answered),
                        Finished::Disks(found) => (full, tries_disks) = (found, false),
                        Finished::Report => reports = false,
                    }
                    continue;
                }
                _ = rounds.tick() => {}
            }
            let image = self.mirroring.cache.image();
            if image.mirrors.is_empty() && image.impairments.is_empty() {
                silences.next_round(&BTreeSet::new());
                continue;
            }
            for target in silences.next_round(&self.targets(&image)) {
                under_way.push(self.probe(target, &image));
            }
            if !std::mem::replace(&mut tries_disks, true) {
                under_way.push(self.try_disks());
            }
            if !std::mem::replace(&mut reports, true) {
                under_way.push(self.report(&silences, &full));
            }
        }
    }

    /// A single broker has nobody to hand its source to.
    fn targets(&self, image: &MetadataImage) -> BTreeSet<Target> {
        let others = image.brokers.iter().filter(|(id, it)| **id != self.mirroring.broker && it.is_active());
        let mut targets = BTreeSet::from_iter(others.map(|(id, _)| Target::Broker(*id)));
        if !targets.is_empty() {
            let mirrors = image.synchronous.requests.keys();
            let waiting = mirrors.filter(|name| image.holds_up_source(name) && !image.is_paused(name));
            targets.extend(waiting.cloned().map(Target::Source));
        }
        targets
    }

    fn probe(&self, target: Target, image: &MetadataImage) -> BoxFuture<'static, Finished> {
        let asking: BoxFuture<'static, bool> = match &target {
            Target::Broker(broker) => {
                let (peers, broker) = (self.mirroring.peers.clone(), *broker);
                async move { peers.answers(broker, PROBE_TIMEOUT).await }.boxed()
            }
            Target::Source(mirror) => {
                let client = self.mirroring.manager.source(mirror, image);
                let task = spawn_on(&self.mirroring.runtime, "source-probe", async move {
                    let Some(client) = client else { return false };
                    client.any_broker_answers(PROBE_TIMEOUT).await
                });
                AbortOnDropHandle::new(task).map(|ended| ended.unwrap_or(false)).boxed()
            }
        };
        asking.map(move |has_answered| Finished::Probe(target, has_answered)).boxed()
    }

    fn try_disks(&self) -> BoxFuture<'static, Finished> {
        let directories = self.mirroring.replicas.log_manager().directories().to_vec();
        let trying = spawn_blocking(move || {
            Vec::from_iter(directories.iter().filter(|it| it.is_online() && it.is_full()).map(|it| it.id()))
        });
        trying.map(|full| Finished::Disks(full.unwrap_or_default())).boxed()
    }

    fn report(&self, silences: &Silences<Target>, full: &[DirectoryId]) -> BoxFuture<'static, Finished> {
        let mut health = Health {
            full_directories: full.iter().map(|id| Bytes::copy_from_slice(id.0.as_bytes())).collect(),
            lag_time_max_ms: self.lag_time_max_ms,
            ..Health::default()
        };
        for (target, hearing) in silences.hearings() {
            match (target, hearing) {
                (Target::Broker(broker), Hearing::Silent) => health.silent_brokers.push(broker.0),
                (Target::Source(mirror), Hearing::Silent) => health.silent_sources.push(mirror.to_string()),
                (Target::Source(mirror), Hearing::Answers) => {
                    health.answering_sources.push(mirror.to_string())
                }
                _ => {}
            }
        }
        let (channel, request) =
            (self.channel.clone(), ReportMirrorRequest { health: Some(health), ..Default::default() });
        async move {
            // The next round reports again.
            let _ = channel.report_mirror(request, REPORT_TIMEOUT).await;
            Finished::Report
        }
        .boxed()
    }
}
