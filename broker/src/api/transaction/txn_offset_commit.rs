//! TxnOffsetCommit. The offsets count when the transaction commits. Version 3 names the member of the group (KIP-447),
//! 5 adds the group to the transaction (KIP-890), 6 names topics by id.

use std::sync::Arc;

use common::ids::{ProducerEpoch, ProducerId};
use common::service::Call;
use futures::TryFutureExt as _;
use protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use protocol::{ErrorCode, StrBytes};

use super::writes::ask_coordinator;
use crate::api::BrokerContext;
use crate::api::group::offset_commit::commit_known;
use broker_groups::transaction::verification::{ClientAbility, Unverified};
use broker_replica::AppendFailure;
use broker_replica::permits::{Intent, Producer};

/// Older clients give up when they hear COORDINATOR_LOAD_IN_PROGRESS.
const FIRST_VERSION_THAT_WAITS: i16 = 2;
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 6;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let producer =
        Producer { id: ProducerId(request.producer_id), epoch: ProducerEpoch(request.producer_epoch) };
    let id = &request.transactional_id;
    let offsets = OffsetCommitRequest::default()
        .with_group_id(request.group_id)
        .with_generation_id_or_member_epoch(request.generation_id_or_member_epoch)
        .with_member_id(request.member_id)
        .with_group_instance_id(request.group_instance_id)
        .with_topics(request.topics);
    let understood = |why| match why {
        ErrorCode::CoordinatorLoadInProgress if call.version() < FIRST_VERSION_THAT_WAITS => {
            ErrorCode::CoordinatorNotAvailable
        }
        why => why,
    };
    let commit = |offsets| commit(call, broker, id, producer, offsets).map_err(understood);
    let answer =
        commit_known(call, broker, offsets, call.version() >= FIRST_VERSION_WITH_TOPIC_IDS, commit).await;
    TxnOffsetCommitResponse { topics: answer.topics, ..Default::default() }
}

async fn commit(
    call: &Call,
    broker: &BrokerContext,
    id: &StrBytes,
    producer: Producer,
    offsets: Arc<OffsetCommitRequest>,
) -> Result<OffsetCommitResponse, ErrorCode> {
    let ability = match call.version() {
        ..=3 => ClientAbility::Basic,
        4 => ClientAbility::KnowsAbortable,
        5.. => ClientAbility::AddsByWriting,
    };
    let partition = broker.groups.partition_of(&call.image, &offsets.group_id)?;
    let partition = broker.replicas.partition(partition).ok_or(ErrorCode::NotCoordinator)?;
    let intent = Intent { producer, sequence: None, has_own_epoch: ability == ClientAbility::AddsByWriting };
    let permit = partition.permit(intent).map_err(|failure| match failure {
        AppendFailure::Partition(_) => ErrorCode::NotCoordinator,
        failure => failure.code(),
    })?;
    if permit.opens_transaction() {
        for result in ask_coordinator(call, broker, ability, id, producer, &[partition]).await {
            result.map_err(|why| match why {
                Unverified::Unknown(_) => ErrorCode::CoordinatorLoadInProgress,
                Unverified::Refused(code) => code,
                // Clients abort after this error. An error about the producer id would end librdkafka or Java.
                Unverified::Moved => ErrorCode::UnknownMemberId,
            })?;
        }
    }
    broker.groups.commit(offsets, call.version(), Some(permit)).await
}
