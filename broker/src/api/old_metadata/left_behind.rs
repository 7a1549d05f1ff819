//! A broker finds out that the cluster goes on without it, and sends applications to the other brokers. Kagami's own
//! programs stay, because they compare the brokers' metadata themselves.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use common::ids::{BrokerId, MetadataOffset};
use common::metadata::MetadataImage;
use common::process::concurrent::join_all;
use common::service::Call;
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::outcome::refuse;
use protocol::{ErrorCode, Request, Response};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::isolation::{Isolation, Opinion};
use crate::api::{BrokerContext, moving};
use broker_replica::error::PartitionError;
use broker_replica::fetch::FetchAnswer;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an election of the controllers takes.
const CONTROLLER_SILENCE: Duration = Duration::from_millis(1_500);
const BROKER_PATIENCE: Duration = Duration::from_secs(1);
/// The limit of one look. Without a quorum all brokers look, perhaps for hours.
const MOST_ASKED: usize = 3;
/// So long after an unconfirmed refusal, its producer counts as waiting.
const PRODUCERS_WAIT: Duration = Duration::from_secs(30);

/// Never ends.
pub async fn keep_watching(broker: Arc<BrokerContext>) {
    let (mut isolation, mut turn) = (Isolation::None, 0_usize);
    let state = &broker.old_metadata;
    loop {
        sleep(LOOK_INTERVAL).await;
        let own = broker.metadata.image().offset;
        if !isolation.is_fenced(own) {
            let mut asking = Vec::new();
            if broker.controller.pulses.silence() >= CONTROLLER_SILENCE {
                for other in others(&broker, &mut turn) {
                    asking.push(ask(&broker, other));
                }
            }
            isolation = Isolation::of(own, &join_all(asking).await);
        }
        let do_producers_wait = state.unconfirmed_at.lock().is_some_and(|at| at.elapsed() < PRODUCERS_WAIT);
        let is_left_behind = isolation.sends_clients_away(broker.metadata.image().offset, do_producers_wait);
        match (state.is_left_behind.swap(is_left_behind, Ordering::Relaxed), is_left_behind) {
            (false, true) => warn!(
                "this broker reaches no active controller, so it sends its clients to the other brokers. Check the \
                 network link to the controllers"
            ),
            (true, false) => info!("this broker serves its clients again"),
            _ => {}
        }
    }
}

/// Some unfenced brokers. They take turns.
fn others(broker: &BrokerContext, turn: &mut usize) -> Vec<BrokerId> {
    let image = broker.metadata.image();
    let others = image.brokers.iter().filter(|(id, other)| id.0 != broker.node.id && !other.fenced);
    let mut others = Vec::from_iter(others.map(|(id, _)| *id));
    *turn = (*turn + MOST_ASKED) % others.len().max(1);
    others.rotate_left(*turn);
    others.truncate(MOST_ASKED);
    others
}

async fn ask(broker: &BrokerContext, other: BrokerId) -> Option<Opinion> {
    let asking = async {
        // Only a new connection tells the other broker's offset.
        let mut connection = broker.peers.connect_anew(other, BROKER_PATIENCE).await.ok()?;
        let told = connection.ask(MetadataRequest::default().with_topics(Some(Vec::new()))).await.ok()?;
        Some(Opinion {
            offset: MetadataOffset(connection.metadata_offset()),
            lists_this_broker: told.brokers.iter().any(|listed| listed.node_id.0 == broker.node.id),
        })
    };
    timeout(BROKER_PATIENCE, asking).await.ok().flatten()
}

pub fn sends_away(call: &Call, broker: &BrokerContext) -> bool {
    broker.old_metadata.is_left_behind.load(Ordering::Relaxed) && !moving::stays(call)
}

/// Comes before the check of the permissions, because the ACLs are old too. `None`: the request goes to its handler.
pub fn refusal(call: &Call, broker: &BrokerContext, request: &Request) -> Option<Response> {
    if !sends_away(call, broker) {
        return None;
    }
    let code = match request {
        Request::Metadata(_) => return None,
        Request::EndTxn(_) => ErrorCode::NotCoordinator,
        Request::DeleteRecords(_) => ErrorCode::NotLeaderOrFollower,
        other => moving::refusals::refusal(other)?,
    };
    call.session.dismiss();
    refuse(request, call.version(), code, None)
}

/// In this image the broker's partitions have no leader, and clients learn only of the other brokers.
pub fn without_this_broker(call: &Call, broker: &BrokerContext) -> Arc<MetadataImage> {
    let mut image = MetadataImage::clone(&call.image);
    image.brokers.remove(&BrokerId(broker.node.id));
    Arc::new(image)
}

/// A topic or a permission may exist by now. Some clients leave a broker only if their connection ends.
pub fn amend_metadata(call: &Call, response: &mut MetadataResponse) {
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code != ErrorCode::None.code()) {
        topic.error_code = ErrorCode::LeaderNotAvailable.code();
    }
    call.session.dismiss();
}

/// The answer in a fetch session may name no partition, so the connection ends too.
pub fn amend_fetch(call: &Call, broker: &BrokerContext, answer: &mut FetchAnswer) -> bool {
    if !sends_away(call, broker) {
        return false;
    }
    for fetched in &mut answer.partitions {
        fetched.result = Err(PartitionError::NotLeader.into());
    }
    call.session.dismiss();
    true
}
