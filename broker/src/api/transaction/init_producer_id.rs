//! InitProducerId. A producer without a transactional id gets a new id from any broker. A transactional producer asks
//! its coordinator, which fences the former producer of that transactional id.
//!
//! Version 3 lets a producer hand in its old id and epoch (KIP-360). Without a transactional id, Kafka answers with a
//! new id all the same.

use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::known_to_client;
use crate::api::BrokerContext;
use broker_groups::transaction::Producer;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default();
    match producer(call, broker, &request).await {
        Ok(Producer { id, epoch }) => response.with_producer_id(ProducerId(id)).with_producer_epoch(epoch),
        Err(code) => response.with_error_code(known_to_client(call, code.code())).with_producer_epoch(-1),
    }
}

async fn producer(
    call: &Call,
    broker: &BrokerContext,
    request: &InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    if request.transactional_id.is_none()
        && !call.may_quietly(Operation::IdempotentWrite, Resource::Cluster)
        && !call.may_write_any_topic()
    {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let held = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let producer = match &request.transactional_id {
        Some(id) => broker.transactions.init_producer(id, held, request.transaction_timeout_ms).await,
        None => Ok(Producer { id: broker.producer_ids.take(), epoch: 0 }),
    };
    producer.map_err(|error| error.code())
}
