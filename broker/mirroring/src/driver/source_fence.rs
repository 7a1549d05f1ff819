//! Carries out `failover --fence-source` (ADR 90): keeps trying to *fence* the old source, so that it refuses writes to
//! the failed-over topics even if it returns much later. `kagami_mirror::sides::source_fence` decides. For Apache Kafka
//! this task only records the fence, and `mirror::to_kafka::configs` sets and lifts it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_metadata::ControllerChannel;
use common::config::topic::copying::FENCE;
use common::ids::{BrokerEpoch, MetadataOffset};
use common::metadata::MetadataImage;
use common::metadata::borrowed::Purpose;
use common::metadata::fence_orders::{FenceOrder, SourceKind};
use common::process::task::spawn_on;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kagami_mirror::sides::borrowed_configs::{TOO_OLD_TO_FENCE, take};
use kagami_mirror::sides::source_fence::{self, due_at_kafka, order, should_vouch, trouble_in};
use protocol::mirror::ControlMirrorRequest;
use protocol::mirror::borrowed::BorrowChange;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::source_fence::{SourceFenceAnswer, SourceFenceReport};
use protocol::{ApiKey, ErrorCode, Request, Response};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::role::own_address;
use crate::Mirroring;
use crate::metadata_sync::findings::printable;
use crate::report::report;
use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::state::SourceFailure;
use crate::to_kafka::configs::read_configs;

/// A source that has returned takes writes for about this long.
const KNOCK_INTERVAL: Duration = Duration::from_millis(400);
const MOST_KNOCKS: usize = 32;
const PAUSE: Duration = Duration::from_millis(500);
/// A wrong password must not fill the log of the source.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(2);
/// The number of fences does not show each change at the source.
const NAME_TOPICS_AFTER: Duration = Duration::from_secs(30);

pub async fn run(mirroring: Arc<Mirroring>, controller: Arc<ControllerChannel>, shutdown: CancellationToken) {
    let mut images = mirroring.cache.watch();
    let mut tasks: HashMap<Arc<str>, AbortOnDropHandle<()>> = HashMap::new();
    loop {
        let image = images.borrow_and_update().clone();
        tasks.retain(|mirror, task| image.fence_orders.contains_key(mirror) && !task.is_finished());
        for mirror in image.fence_orders.keys() {
            if !tasks.contains_key(mirror) {
                let fencer = Fencer {
                    mirroring: mirroring.clone(),
                    controller: controller.clone(),
                    mirror: mirror.clone(),
                };
                let task = spawn_on(&mirroring.runtime, "mirror-source-fence", fencer.work());
                tasks.insert(mirror.clone(), AbortOnDropHandle::new(task));
            }
        }
        drop(image);
        if !matches!(shutdown.run_until_cancelled(images.changed()).await, Some(Ok(()))) {
            return;
        }
    }
}

struct Fencer {
    mirroring: Arc<Mirroring>,
    controller: Arc<ControllerChannel>,
    mirror: Arc<str>,
}

/// The order, as a broker that is registered in this image sees it.
struct Seen {
    image: Arc<MetadataImage>,
    order: Arc<FenceOrder>,
    epoch: BrokerEpoch,
}

/// A Kagami source has done all that this version of the order asks.
struct Delivery {
    version: MetadataOffset,
    all_fences: i32,
    at: Instant,
}

impl Fencer {
    async fn work(self) {
        tokio::join!(Box::pin(self.vouch()), Box::pin(self.fence()));
    }

    /// `None` also while the image is from before the start of this process.
    fn seen(&self) -> Option<Seen> {
        let (image, epoch) = (self.mirroring.cache.image(), self.controller.broker_epoch());
        image.brokers.get(&self.mirroring.broker).filter(|own| own.broker_epoch == epoch)?;
        let order = image.fence_orders.get(&self.mirror)?.clone();
        Some(Seen { image, order, epoch })
    }

    /// `None`: this broker has nothing to ask the source.
    fn duty(&self) -> Option<Seen> {
        self.seen().filter(|Seen { image, order, epoch }| {
            let is_due = match order.source {
                SourceKind::Kafka => due_at_kafka(image, &self.mirror, order, *epoch).next().is_some(),
                _ => !order.topics.is_empty() || order.awaits_lifting || !image.is_paused(&self.mirror),
            };
            is_due && self.mirroring.states.coordinates_mirror(&self.mirror)
        })
    }

    /// False: the controller has not taken it. The next turn finds the same again.
    async fn tell(&self, seen: &Seen, found: SourceFenceReport, borrow: Vec<BorrowChange>) -> bool {
        let found = SourceFenceReport { broker_epoch: seen.epoch.0, ..found };
        if borrow.is_empty() && order::reported(&seen.image, &self.mirror, &found).is_none() {
            return true;
        }
        let request = ControlMirrorRequest {
            mirror_name: self.mirror.to_string().into(),
            action: action::NOTE_FENCE,
            fence: Some(found),
            borrow,
            ..Default::default()
        };
        Box::pin(report(&self.mirroring, &self.controller, request)).await.is_ok()
    }

    async fn vouch(&self) {
        loop {
            let seen =
                self.seen().filter(|seen| should_vouch(&seen.image, &self.mirror, &seen.order, seen.epoch));
            if let Some(seen) = seen {
                self.tell(&seen, SourceFenceReport::default(), Vec::new()).await;
            }
            sleep(PAUSE).await;
        }
    }

    async fn fence(&self) {
        // A client of its own: the silence of an old source is no trouble of the mirror.
        let (mut own_client, mut delivery) = (None, None);
        loop {
            let shared =
                self.duty().and_then(|seen| self.mirroring.manager.source(&self.mirror, &seen.image));
            let mut pause = PAUSE;
            if let Some(shared) = shared {
                let client: &SourceClient = own_client.get_or_insert_with(|| {
                    let (image, settings) = (self.mirroring.cache.image(), (*shared.settings()).clone());
                    self.mirroring.manager.mirrors().trial_client(&self.mirror, &image, settings)
                });
                if let Err(refusal @ SourceFailure::Failed(_)) =
                    Box::pin(self.turn(client, &mut delivery)).await
                {
                    delivery = None;
                    self.complain(&refusal).await;
                    pause = PAUSE_AFTER_REFUSAL;
                }
            }
            sleep(pause).await;
        }
    }

    /// Each new sentence would be a record, so the first one stays.
    async fn complain(&self, refusal: &SourceFailure) {
        let Some(seen) = self.duty().filter(|seen| seen.order.trouble.is_empty()) else { return };
        self.tell(&seen, finding(&seen, seen.order.source, &printable(&refusal.to_string())), Vec::new())
            .await;
    }

    /// Ends when the source answers under its cluster id. A new attempt does not wait for the earlier ones, because a
    /// connection to a lost site hangs for long. `None`: the duty has ended.
    async fn reach(&self, client: &SourceClient) -> Result<Option<Seen>, SourceFailure> {
        let mut knocks = FuturesUnordered::new();
        loop {
            let shared =
                self.duty().and_then(|seen| self.mirroring.manager.source(&self.mirror, &seen.image));
            let Some(shared) = shared else { return Ok(None) };
            client.reconfigure((*shared.settings()).clone(), (*shared.identity()).clone());
            if knocks.len() < MOST_KNOCKS {
                knocks.push(Box::pin(client.metadata(Some(&[]))));
            }
            let next = Instant::now() + KNOCK_INTERVAL;
            while let Ok(Some(answer)) = timeout_at(next, knocks.next()).await {
                match answer {
                    Ok(listing) => {
                        let id = listing.cluster_id.as_deref();
                        return Ok(self.duty().filter(|seen| id == Some(&*seen.order.source_cluster_id)));
                    }
                    Err(SourceFailure::CouldNotAsk(_)) => {}
                    Err(refusal) => return Err(refusal),
                }
            }
            tokio::time::sleep_until(next).await;
        }
    }

    async fn turn(
        &self,
        client: &SourceClient,
        delivery: &mut Option<Delivery>,
    ) -> Result<(), SourceFailure> {
        let Some(seen) = Box::pin(self.reach(client)).await? else { return Ok(()) };
        if !Box::pin(client.serves(ApiKey::LastMirroredOffsets)).await? {
            return Box::pin(self.at_kafka(client, &seen)).await;
        }
        let last = delivery
            .take()
            .filter(|last| last.version == seen.order.version && last.at.elapsed() < NAME_TOPICS_AFTER);
        if let Some(last) = last
            && Box::pin(self.ask(client, &seen, false))
                .await?
                .is_ok_and(|now| now.all_fences == last.all_fences)
        {
            *delivery = Some(last);
            return Ok(());
        }
        let answer = Box::pin(self.ask(client, &seen, true)).await?;
        let trouble = answer.as_ref().map_or_else(String::clone, trouble_in);
        let answer = answer.ok();
        let done = answer.as_ref().filter(|response| trouble.is_empty() && response.unlifted == 0);
        let done = done.map(|response| response.all_fences);
        let found = SourceFenceReport { answer, ..finding(&seen, SourceKind::Kagami, &trouble) };
        if self.tell(&seen, found, Vec::new()).await {
            *delivery = done.map(|all_fences| Delivery {
                version: seen.order.version,
                all_fences,
                at: Instant::now(),
            });
        }
        Ok(())
    }

    /// The inner error tells why the source sets no fence.
    async fn ask(
        &self,
        client: &SourceClient,
        seen: &Seen,
        names_topics: bool,
    ) -> Result<Result<SourceFenceAnswer, String>, SourceFailure> {
        let address = own_address(&self.mirroring, &seen.image);
        let request = source_fence::request(&seen.image, &self.mirror, &seen.order, &address, names_topics);
        let (Response::AlterSiteRole(response), _) =
            Box::pin(client.call(Request::AlterSiteRole(request))).await?
        else {
            return Err(unexpected("AlterSiteRole"));
        };
        Ok(match ErrorCode::from_peer(response.error_code) {
            ErrorCode::None => {
                response.fence.ok_or_else(|| "the source has not reported on the fence".to_owned())
            }
            ErrorCode::MirrorAuthorizationFailed => {
                Err("the mirror's user needs ALTER on the mirror at the source".to_owned())
            }
            error if error.retriable() => return Err(SourceFailure::CouldNotAsk(error.name().to_owned())),
            error => Err(format!("the source answers {}", error.name())),
        })
    }

    async fn at_kafka(&self, client: &SourceClient, seen: &Seen) -> Result<(), SourceFailure> {
        if client.is_too_old_to_fence().await? {
            self.tell(seen, finding(seen, SourceKind::Kafka, TOO_OLD_TO_FENCE), Vec::new()).await;
            return Ok(());
        }
        let due = due_at_kafka(&seen.image, &self.mirror, &seen.order, seen.epoch);
        let (due, keys) = (Vec::from_iter(due.map(|topic| topic.name.clone())), FENCE.map(|(key, _)| key));
        let (mut borrow, mut trouble) = (Vec::new(), String::new());
        for (topic, shown) in Box::pin(read_configs(client, &due, &keys)).await? {
            match shown {
                Ok(shown) => borrow.push(take(&topic, Purpose::PermanentFence, &FENCE, &shown)),
                // The topic stays due, because a producer can create it.
                Err(ErrorCode::UnknownTopicOrPartition) => {}
                Err(ErrorCode::TopicAuthorizationFailed) => {
                    trouble =
                        "the mirror's user needs DESCRIBE_CONFIGS and ALTER_CONFIGS on the topics at Kafka"
                            .into();
                }
                Err(error) => trouble = format!("Kafka answers {}", error.name()),
            }
        }
        self.tell(seen, finding(seen, SourceKind::Kafka, &trouble), borrow).await;
        Ok(())
    }
}

fn finding(seen: &Seen, source: SourceKind, trouble: &str) -> SourceFenceReport {
    let (version, trouble) = (seen.order.version.0, trouble.to_owned().into());
    SourceFenceReport { version, source, trouble, ..Default::default() }
}
