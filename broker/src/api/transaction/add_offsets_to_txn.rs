//! AddOffsetsToTxn: adds to a transaction the partition of `__consumer_offsets` that keeps a group.

use std::sync::Arc;
use std::time::Duration;

use common::ids::BrokerId;
use common::names::OFFSETS_TOPIC;
use common::service::Call;
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, TopicName};
use protocol::{ErrorCode, StrBytes};

use super::{VERSION_OF_OLD_CLIENTS, known_to_client};
use crate::api::BrokerContext;
use crate::api::admin::coordinator_topics::CoordinatorTopic;
use broker_coordinator::locator::Locator;
use broker_groups::transaction::Producer;

const VERSION_OF_LIBRDKAFKA: i16 = 0;
/// A commit usually follows the offsets within milliseconds.
const COMMIT_PATIENCE: Duration = Duration::from_secs(2);

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add(call, broker, &request).await.err().unwrap_or(ErrorCode::None);
    if code == ErrorCode::None && call.version() == VERSION_OF_LIBRDKAFKA && broker.moving.guides(call) {
        wake_if_stuck(call, broker, &request);
    }
    AddOffsetsToTxnResponse::default().with_error_code(known_to_client(call, code.code()))
}

/// librdkafka now waits for the group coordinator that it remembers, even if that broker is gone. It looks for another
/// only when one of its connections opens or closes (ADR 69).
fn wake_if_stuck(call: &Call, broker: &BrokerContext, request: &AddOffsetsToTxnRequest) {
    let session = Arc::downgrade(&call.session);
    broker.transactions.if_still_open(&request.transactional_id, COMMIT_PATIENCE, move || {
        if let Some(session) = session.upgrade() {
            session.dismiss();
        }
    });
}

async fn add(call: &Call, broker: &BrokerContext, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    // A producer looks for the coordinator of the group only after this request, so the topic may still be missing.
    let image = CoordinatorTopic::Offsets.create_if_missing(call, broker).await;
    let groups = Locator { broker: BrokerId(broker.node.id), topic: OFFSETS_TOPIC };
    let index = groups.partition(&image, &request.group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partitions = [(TopicName(StrBytes::from_static_str(OFFSETS_TOPIC)), index)].into();
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let added =
        broker.transactions.add(&request.transactional_id, producer, partitions, VERSION_OF_OLD_CLIENTS);
    added.await.map_err(|error| error.code())
}
