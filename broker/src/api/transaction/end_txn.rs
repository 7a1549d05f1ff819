//! EndTxn: commits or aborts. Version 5 means transaction version 2: the answer has the epoch of the next transaction.

use common::service::Call;
use protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use super::{VERSION_OF_OLD_CLIENTS, known_to_client};
use crate::api::BrokerContext;
use broker_groups::transaction::{Ending, Producer, VERSION_2};

const LAST_VERSION_OF_LIBRDKAFKA: i16 = 1;
const FIRST_VERSION_WITH_NEW_EPOCH: i16 = 5;

pub async fn handle(call: &Call, broker: &BrokerContext, request: EndTxnRequest) -> EndTxnResponse {
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let ending = if request.committed { Ending::Commit } else { Ending::Abort };
    let version =
        if call.version() >= FIRST_VERSION_WITH_NEW_EPOCH { VERSION_2 } else { VERSION_OF_OLD_CLIENTS };
    let response = EndTxnResponse::default();
    let renews_after_error = call.version() <= LAST_VERSION_OF_LIBRDKAFKA;
    match broker
        .transactions
        .end(&request.transactional_id, producer, ending, version, renews_after_error)
        .await
    {
        Ok(Producer { id, epoch }) => response.with_producer_id(ProducerId(id)).with_producer_epoch(epoch),
        Err(error) => response.with_error_code(known_to_client(call, error.code().code())),
    }
}
