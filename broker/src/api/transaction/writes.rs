//! What a Produce with a transactional id needs before its batches are appended.

use std::collections::HashMap;
use std::sync::Arc;

use common::ids::*;
use common::process::fault;
use common::service::Call;
use protocol::record_batch::BatchHeader;
use protocol::{ErrorCode, StrBytes};

use crate::api::BrokerContext;
use crate::api::admin::coordinator_topics::CoordinatorTopic;
use crate::api::error::ApiError;
use broker_groups::transaction::verification::{ClientAbility, Unverified, Verifier};
use broker_log::AppendError;
use broker_replica::permits::{Intent, Permit, Producer};
use broker_replica::{AppendFailure, Partition};

/// For each partition that gets a transactional batch.
pub type Verified = HashMap<TopicIdPartition, Result<Permit, ApiError>>;

/// One result for each partition in which the producer opens its transaction.
pub(super) async fn ask_coordinator(
    call: &Call,
    broker: &BrokerContext,
    ability: ClientAbility,
    transactional_id: &StrBytes,
    producer: Producer,
    partitions: &[Arc<Partition>],
) -> Vec<Result<(), Unverified>> {
    let must_ask = ability == ClientAbility::AddsByWriting
        || broker.config.current().transactions.partition_verification_enable;
    if partitions.is_empty() || !must_ask {
        return vec![Ok(()); partitions.len()];
    }
    // A producer that comes from another cluster writes before it looks for its coordinator.
    let image = CoordinatorTopic::Transactions.create_if_missing(call, broker).await;
    let verifier = Verifier {
        broker: BrokerId(broker.node.id),
        image: &image,
        coordinator: &broker.transactions,
        peers: &broker.peers,
        ability,
    };
    verifier.verify(transactional_id, producer, partitions).await
}

/// Waits only if a batch opens the transaction in its partition. An error refuses the whole request.
pub async fn verify(
    call: &Call,
    broker: &BrokerContext,
    transactional_id: &StrBytes,
    batches: Vec<(TopicIdPartition, BatchHeader)>,
) -> Result<Verified, ErrorCode> {
    let mut verified = Verified::new();
    let Some(producer) = batches.first().map(|(_, header)| producer_of(header)) else { return Ok(verified) };
    if batches.iter().any(|(_, header)| producer_of(header) != producer) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let ability = match call.version() {
        ..=10 => ClientAbility::Basic,
        11 => ClientAbility::KnowsAbortable,
        12.. => ClientAbility::AddsByWriting,
    };
    let has_own_epoch = ability == ClientAbility::AddsByWriting;
    let mut opened = Vec::new();
    for (id, header) in batches {
        let mut permit = || -> Result<Permit, AppendFailure> {
            let partition = broker.replicas.local_partition(id)?;
            // The log refuses a negative sequence.
            let sequence = Some(header.base_sequence.max(0));
            let permit = partition.permit(Intent { producer, sequence, has_own_epoch });
            let asks = match &permit {
                Ok(permit) => permit.opens_transaction(),
                // The earlier batches may have gone to the source. franz-go goes on only after the coordinator's error.
                Err(AppendFailure::Log(AppendError::OutOfOrderSequence { .. })) => {
                    call.image.partition(id).is_some_and(|known| known.mirror.release.is_some())
                }
                Err(_) => false,
            };
            opened.extend(asks.then_some(partition));
            permit
        };
        let refusal = |failure: AppendFailure| ApiError::new(failure.code(), failure.to_string());
        verified.entry(id).or_insert_with(|| permit().map_err(refusal));
    }
    let results = ask_coordinator(call, broker, ability, transactional_id, producer, &opened).await;
    for (partition, result) in opened.iter().zip(results) {
        fault::point("produce.verified", partition.id()).await;
        let Err(why) = result else { continue };
        let code = match why {
            // After this error every client repeats its batch, and does not look for another leader.
            Unverified::Unknown(_) => ErrorCode::NotEnoughReplicas,
            Unverified::Refused(code) => code,
            Unverified::Moved => ErrorCode::InvalidProducerIdMapping,
        };
        verified.insert(partition.id(), Err(ApiError::new(code, why.to_string())));
    }
    Ok(verified)
}

fn producer_of(header: &BatchHeader) -> Producer {
    Producer { id: ProducerId(header.producer_id), epoch: ProducerEpoch(header.producer_epoch) }
}
