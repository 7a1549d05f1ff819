//! The mirror's coordinator tells the source this site's *role* (production, standby or superseded) and reads the
//! source's, so a site learns that the other has taken over. `kagami_mirror::sides::role::asking` decides (ADR 89).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_metadata::ControllerChannel;
use broker_metadata::lifecycle::is_unfenced;
use common::config::HostPort;
use common::metadata::MetadataImage;
use common::metadata::roles::{PeerKind, Role};
use common::process::fault;
use common::process::task::spawn_on;
use kagami_mirror::reason::{ReasonCode, codes_of};
use kagami_mirror::sides::role::asking::{self, Asker};
use kagami_mirror::sides::role::{heard_by, listener, role_of};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail};
use protocol::mirror::mirror_commands::action;
use protocol::mirror::{
    AlterSiteRoleRequest, AlterSiteRoleResponse, ControlMirrorRequest, DescribeMirrorsRequest,
};
use protocol::{ApiKey, ErrorCode, Response};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::Driver;
use crate::Mirroring;
use crate::report::report;
use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::state::SourceFailure;

const INTERVAL: Duration = Duration::from_secs(1);
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause of a standby whose source fails. A source that starts waits three times as long for it.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// An older source lists all its mirrors for each question.
const INTERVAL_OF_OLDER_SOURCE: Duration = Duration::from_secs(5);
/// Enough to give up a broker that hangs, and to ask the next one.
const PATIENCE: Duration = Duration::from_secs(6);
const PATIENCE_BEFORE_ADDITION: Duration = Duration::from_secs(3);

/// One task for each mirror that this broker coordinates.
#[derive(Default)]
pub struct Askers(HashMap<Arc<str>, AbortOnDropHandle<()>>);

impl Askers {
    pub fn follow(&mut self, driver: &Arc<Driver>, image: &MetadataImage) {
        let (mut before, mirroring) = (std::mem::take(&mut self.0), &driver.mirroring);
        // A broker that has just started may show a role from before a failover.
        let is_current = is_unfenced(image, mirroring.broker, driver.controller.broker_epoch());
        let own = image.mirrors.keys().filter(|name| is_current && mirroring.states.coordinates_mirror(name));
        for mirror in own.filter(|name| asking::is_due(image, name)) {
            let task = before.remove(mirror).filter(|task| !task.is_finished()).unwrap_or_else(|| {
                let job = keep_asking(driver.clone(), mirror.clone());
                AbortOnDropHandle::new(spawn_on(&mirroring.runtime, "mirror-role", job))
            });
            self.0.insert(mirror.clone(), task);
        }
    }
}

async fn keep_asking(driver: Arc<Driver>, mirror: Arc<str>) {
    let mirroring = &*driver.mirroring;
    let mut images = mirroring.cache.watch();
    // A client of its own: the silence of an old source is no trouble of the mirror.
    let client = mirroring.manager.mirrors().own_client(&mirror, &mirroring.cache.image());
    let mut failures = 0_u32;
    loop {
        let image = mirroring.cache.image();
        if let Some(shared) = mirroring.manager.source(&mirror, &image) {
            client.reconfigure((*shared.settings()).clone(), (*shared.identity()).clone());
        }
        let asked = news(mirroring, &image, &mirror);
        fault::point("mirror.role.tell", &mirror).await;
        let outcome = Box::pin(exchange(mirroring, &driver.controller, &client, &image, &[], PATIENCE)).await;
        failures = if outcome.is_ok() { 0 } else { failures.saturating_add(1) };
        let pause = match outcome {
            Ok(PeerKind::KeepsRoles) => INTERVAL,
            Ok(_) => INTERVAL_OF_OLDER_SOURCE,
            Err(why) => {
                debug!(%mirror, %why, "the source has not told its role");
                let is_urgent = asking::notifies(&image, &mirror);
                if is_urgent { INTERVAL } else { (INTERVAL * (failures / 10 + 1)).min(LONGEST_PAUSE) }
            }
        };
        drop(image);
        sleep(SHORTEST_PAUSE).await;
        let has_news = async {
            while news(mirroring, &mirroring.cache.image(), &mirror) == asked {
                if images.changed().await.is_err() {
                    return sleep(pause).await;
                }
            }
        };
        let _ = timeout(pause, has_news).await;
    }
}

/// What the source must hear at once when it changes.
fn news(mirroring: &Mirroring, image: &MetadataImage, mirror: &str) -> (Option<i64>, bool, bool) {
    (
        role_of(image, mirror).map(|role| role.since.0),
        listener::is_open_for(image, &mirroring.listeners, mirror),
        heard_by(image, mirror).is_some_and(|heard| heard.answer.wants_topics),
    )
}

/// Whether this site becomes a standby depends on the role of the source. So the metadata must have a fresh answer
/// before topics that take writes here become copies. Without one, the change goes on with the last answer.
pub async fn before_addition(
    mirroring: &Mirroring,
    controller: &ControllerChannel,
    mirror: &str,
    topics: &[&str],
    is_failback: bool,
) {
    let image = mirroring.cache.image();
    let takes_writes = |name: &&str| {
        image.topic(name).is_some_and(|topic| {
            topic.mirror.is_none() || topic.is_failover_accepted() && image.drilled_by(topic).is_none()
        })
    };
    // Only the topics that were written here lead to the first mirror.
    let (mut joining, others): (Vec<&str>, Vec<&str>) = topics.iter().copied().partition(takes_writes);
    let is_settled = role_of(&image, mirror).is_some_and(|role| role.role == Role::Standby)
        || heard_by(&image, mirror).is_some_and(|heard| heard.answer.kind == PeerKind::Kafka);
    if is_settled || (joining.is_empty() && !is_failback) {
        return;
    }
    joining.extend(others);
    let Some(client) = mirroring.manager.source(mirror, &image) else { return };
    let outcome =
        Box::pin(exchange(mirroring, controller, &client, &image, &joining, PATIENCE_BEFORE_ADDITION)).await;
    if let Err(why) = outcome {
        debug!(mirror, %why, "the source has not told its role");
    }
}

/// Ends when the image here has the answer.
async fn exchange(
    mirroring: &Mirroring,
    controller: &ControllerChannel,
    client: &SourceClient,
    image: &MetadataImage,
    joining: &[&str],
    patience: Duration,
) -> Result<PeerKind, SourceFailure> {
    let (mirror, address) = (&*client.mirror, own_address(mirroring, image));
    let is_listener_open = listener::is_open_for(image, &mirroring.listeners, mirror);
    let request = asking::request(image, mirror, Asker { address: &address, is_listener_open, joining });
    let answered = timeout(patience, Box::pin(ask(client, image, request, joining))).await;
    let response = answered.map_err(|_| SourceFailure::CouldNotAsk("it does not answer".to_owned()))??;
    let heard = asking::heard(image, mirror, response);
    let kind = heard.answer.kind;
    if !asking::store(&mirroring.cache.image(), mirror, heard.clone()).is_empty() {
        let request = ControlMirrorRequest {
            mirror_name: mirror.to_owned().into(),
            action: action::NOTE_ROLE,
            heard: Some(heard),
            ..Default::default()
        };
        let reported = Box::pin(report(mirroring, controller, request)).await;
        reported
            .map_err(|(_, why)| SourceFailure::CouldNotAsk(format!("its answer was not stored: {why}")))?;
    }
    Ok(kind)
}

async fn ask(
    client: &SourceClient,
    image: &MetadataImage,
    request: AlterSiteRoleRequest,
    joining: &[&str],
) -> Result<AlterSiteRoleResponse, SourceFailure> {
    if !Box::pin(client.serves(ApiKey::AlterSiteRole)).await? {
        return Box::pin(infer(client, image, request, joining)).await;
    }
    let (Response::AlterSiteRole(response), _) = Box::pin(client.call(request.into())).await? else {
        return Err(unexpected("AlterSiteRole"));
    };
    match response.error_code {
        0 => Ok(response),
        code => Err(SourceFailure::CouldNotAsk(ErrorCode::from_peer(code).message().to_owned())),
    }
}

/// For Apache Kafka, and for the programs of earlier releases.
async fn infer(
    client: &SourceClient,
    image: &MetadataImage,
    request: AlterSiteRoleRequest,
    joining: &[&str],
) -> Result<AlterSiteRoleResponse, SourceFailure> {
    let cluster_id = Box::pin(client.metadata(Some(&[]))).await?.cluster_id.unwrap_or_default();
    let (mut kind, mut mirrors) = (PeerKind::Kafka, Vec::new());
    if Box::pin(client.serves(ApiKey::DescribeMirrors)).await? {
        let question = DescribeMirrorsRequest {
            include_led_elsewhere: true,
            summary_only: joining.is_empty(),
            ..Default::default()
        };
        let (Response::DescribeMirrors(described), _) = Box::pin(client.call(question.into())).await? else {
            return Err(unexpected("DescribeMirrors"));
        };
        (kind, mirrors) = (PeerKind::Older, described.mirrors);
    }
    let joining = BTreeSet::from_iter(joining.iter().copied());
    let is_first_mirror = |one: &&DescribedMirror| {
        one.source_cluster_id.as_ref() == Some(&request.peer_cluster_id)
            && (one.mirror_name == request.mirror_name
                || request.reverse_name.as_ref() == Some(&one.mirror_name)
                || one.topics.iter().any(|topic| joining.contains(topic.topic_name.as_str())))
    };
    let first = mirrors.iter().find(is_first_mirror).map(|one| (one.mirror_name.as_str(), still_copies(one)));
    let answer = asking::inferred_answer(image, &client.mirror, (cluster_id.as_str(), kind), first);
    Ok(AlterSiteRoleResponse { answer, ..Default::default() })
}

fn still_copies(mirror: &DescribedMirror) -> bool {
    let is_copy = |partition: &PartitionDetail| {
        let is_gone =
            |code: &ReasonCode| matches!(code, ReasonCode::SourceDeleted | ReasonCode::SourceReplaced);
        partition.partition_index >= 0
            && !(partition.writable || partition.failover_accepted || codes_of(partition).iter().any(is_gone))
    };
    let listed = mirror.topics.iter().flat_map(|topic| &topic.partitions);
    mirror.drill.is_some() || listed.chain(mirror.summary.iter().map(|group| &group.like)).any(is_copy)
}

/// For the operator of the other site, who may not reach the listener between the brokers.
pub(super) fn own_address(mirroring: &Mirroring, image: &MetadataImage) -> String {
    let Some(broker) = image.brokers.get(&mirroring.broker) else { return String::new() };
    let inner = broker.inter_broker();
    let endpoint = broker.endpoints.iter().find(|one| Some(*one) != inner).or(inner);
    endpoint.map(|one| HostPort::new(one.host.clone(), one.port).to_string()).unwrap_or_default()
}
