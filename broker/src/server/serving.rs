//! The sockets that others speak to: Kafka's protocol on each listener, and the metrics.

use std::net::SocketAddr;
use std::sync::Arc;

use common::config::BrokerConfig;
use common::ids::{BrokerEpoch, BrokerId};
use common::network::{self, InFlightBytes, Limits};
use common::process::task::TaskGroup;
use common::process::telemetry::{Metrics, Status, StatusSlot};
use common::service::Dispatcher;
use common::service::Logins;

use super::bootstrap::BootstrapDoor;
use super::opening::Bound;
use super::{StartError, in_sync};
use crate::api::mirror::{controller_questions, drill, lifting};
use crate::api::moving::standing_back;
use crate::api::{BrokerContext, old_metadata};
use broker_metadata::lifecycle::is_unfenced;
use broker_metadata::master_keys::MasterKeyCheck;
use broker_metadata::own_rights::OwnRights;
use broker_metadata::{ControllerChannel, MetadataCache};

pub(super) fn serve_listeners(
    config: &BrokerConfig,
    bound: Bound,
    context: Arc<BrokerContext>,
    metrics: &Metrics,
    group: &TaskGroup,
) {
    let in_flight_bytes =
        InFlightBytes::new(usize::try_from(config.queued_max_request_bytes).unwrap_or(usize::MAX));
    let count = |number: i32| usize::try_from(number).unwrap_or(usize::MAX);
    let dispatcher = Arc::new(Dispatcher(context.clone()));
    let limits_of = |listener: &str| Limits {
        max_frame_bytes: count(config.socket_request_max_bytes),
        in_flight_bytes: in_flight_bytes.clone(),
        idle_timeout: config.idle_timeout(),
        metrics: metrics.network(listener),
        ..Limits::default()
    };
    for (name, port) in bound.bootstrap_ports {
        let Some(entrance) = context.certificates.entrances.get(&name).cloned() else { continue };
        let Some(pair) = context.moving.with_bootstrap_listener(&name).cloned() else { continue };
        let longest_wait = std::time::Duration::from_millis(config.mirror_bootstrap_wait_ms);
        let door = BootstrapDoor {
            pair,
            longest_wait,
            entrance,
            limits: limits_of(&name),
            dispatcher: dispatcher.clone(),
        };
        group.spawn(format!("listener-{name}"), door.serve(port, group.shutdown_token()));
    }
    for (name, listener, _) in bound.listeners {
        let Some(entrance) = context.certificates.entrances.get(&name).cloned() else { continue };
        let limits = limits_of(&name);
        let (dispatcher, shutdown) = (dispatcher.clone(), group.shutdown_token());
        let (mut images, channel, me) =
            (context.metadata.watch(), context.controller.clone(), config.node_id);
        group.spawn(format!("listener-{name}"), async move {
            // Before that, Metadata might name no broker at all. Clients wait in the backlog, as in Kafka.
            let wait = async {
                images.wait_for(|image| is_unfenced(image, me, channel.broker_epoch())).await.is_ok()
            };
            if shutdown.run_until_cancelled(wait).await == Some(true) {
                standing_back::review(&dispatcher.0);
                network::serve(listener, entrance, dispatcher, limits, shutdown).await;
            }
        });
    }
    let (watching, shutdown) = (old_metadata::keep_watching(context.clone()), group.shutdown_token());
    group.spawn("left-behind", async move {
        shutdown.run_until_cancelled(watching).await;
    });
    let (broker, shutdown) = (context.clone(), group.shutdown_token());
    group.spawn("standby-watch", async move {
        let watching =
            futures::future::join(standing_back::keep_reviewing(&broker), lifting::keep_contending(&broker));
        shutdown.run_until_cancelled(Box::pin(watching)).await;
    });
    let (following, shutdown) = (drill::keep_following(context.clone()), group.shutdown_token());
    group.spawn("drills", async move {
        shutdown.run_until_cancelled(following).await;
    });
    let (broker, shutdown) = (context.clone(), group.shutdown_token());
    group.spawn("own-names", async move {
        shutdown.run_until_cancelled(Box::pin(crate::api::mirror::own_names::keep_looking_up(&broker))).await;
    });
    let shutdown = group.shutdown_token();
    group.spawn("controller-questions", async move {
        shutdown.run_until_cancelled(Box::pin(controller_questions::keep_answering(context))).await;
    });
}

pub(super) async fn serve_metrics(
    config: &BrokerConfig,
    slot: StatusSlot,
    group: &TaskGroup,
) -> Result<Option<SocketAddr>, StartError> {
    let Some(address) = &config.metrics_listener else { return Ok(None) };
    let failed = |source| StartError::Listen { address: address.to_string(), source };
    let listener = network::bind(&address.host, address.port).await.map_err(failed)?;
    let local = listener.local_addr().map_err(failed)?;
    group.spawn("metrics-http", network::http::serve_status(listener, slot, group.shutdown_token()));
    Ok(Some(local))
}

#[derive(Clone)]
pub(super) struct StatusPages {
    pub cache: Arc<MetadataCache>,
    pub channel: Arc<ControllerChannel>,
    pub broker_id: BrokerId,
    pub own_rights: Option<Arc<OwnRights>>,
    pub master_keys: Arc<MasterKeyCheck>,
    pub logins: Logins,
}

impl Status for StatusPages {
    fn readiness(&self) -> Result<(), String> {
        let epoch = self.channel.broker_epoch();
        if epoch == BrokerEpoch(-1) {
            return Err("not registered with a controller yet".to_owned());
        }
        let image = self.cache.image();
        if image.offset.0 < epoch.0 {
            return Err("catching up with the metadata".to_owned());
        }
        if is_unfenced(&image, self.broker_id, epoch) {
            self.master_keys.result()?;
            self.logins.readiness()?;
            self.own_rights.as_ref().map_or(Ok(()), |own| own.check(&image.acls))
        } else {
            Err("fenced by the controller".to_owned())
        }
    }

    fn caught_up(&self) -> Result<(), String> {
        in_sync::check(&self.cache.image(), self.broker_id)
    }

    fn metadata(&self) -> String {
        self.cache.image().describe_position()
    }
}
