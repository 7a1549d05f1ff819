//! Requests about producers and their transactions: one file each. `crate::transaction` decides.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod describe_transactions;
pub mod end_txn;
pub mod gather_commits;
pub mod init_producer_id;
pub mod list_transactions;
pub mod txn_offset_commit;
pub mod write_txn_markers;
pub(super) mod writes;

use common::service::Call;
use protocol::{ApiKey, ErrorCode, Request, Response};

use super::BrokerContext;

/// A client that adds its partitions itself does not tell its transaction version. Kafka stores 0 then.
const VERSION_OF_OLD_CLIENTS: i16 = 0;

/// `None`: a request that is not about transactions.
pub async fn answer(call: &Call, broker: &BrokerContext, request: Request) -> Option<Response> {
    use Request as R;
    Some(match request {
        R::InitProducerId(request) => init_producer_id::handle(call, broker, request).await.into(),
        R::AddPartitionsToTxn(request) => add_partitions_to_txn::handle(call, broker, request).await.into(),
        R::AddOffsetsToTxn(request) => add_offsets_to_txn::handle(call, broker, request).await.into(),
        R::EndTxn(request) => end_txn::handle(call, broker, request).await.into(),
        R::WriteTxnMarkers(request) => write_txn_markers::handle(call, broker, request).await.into(),
        R::GatherCommits(request) => gather_commits::handle(broker, request).await.into(),
        R::TxnOffsetCommit(request) => txn_offset_commit::handle(call, broker, request).await.into(),
        R::DescribeTransactions(request) => describe_transactions::handle(call, broker, request).await.into(),
        R::ListTransactions(request) => list_transactions::handle(call, broker, request).await.into(),
        _ => return None,
    })
}

/// Clients from before Kafka 2.7 do not know PRODUCER_FENCED.
fn known_to_client(call: &Call, code: i16) -> i16 {
    let first_version = if call.spec.key == ApiKey::InitProducerId { 4 } else { 2 };
    if code == ErrorCode::ProducerFenced.code() && call.version() < first_version {
        ErrorCode::InvalidProducerEpoch.code()
    } else {
        code
    }
}
