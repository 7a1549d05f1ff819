//! ConfirmCopies (ours): the leaders of a synchronous copy report up to which offset their ISR has the records, so that
//! this broker, at the source, can acknowledge these records to its producers (ADR 74).

use std::sync::Arc;

use common::ids::*;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::ErrorCode;
use protocol::mirror::synchronous::{
    ConfirmCopiesRequest, ConfirmCopiesResponse, Confirmation, ConfirmedPartition, CopiedPartition,
};

use super::fetch_commits::require_copy;
use crate::api::BrokerContext;
use broker_replica::holding::Confirmed;
use broker_replica::state::CopyReport;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ConfirmCopiesRequest,
) -> ConfirmCopiesResponse {
    if let Some(question) = &request.question {
        // Boxed: each confirmation would allocate the size of a call to the store.
        return Box::pin(super::standby_question::answer(call, broker, &request, question)).await;
    }
    let copy_cluster_id: Arc<str> = request.copy_cluster_id.as_str().into();
    let mirror: Arc<str> = request.mirror_name.as_str().into();
    let confirm = |copied: &CopiedPartition| -> Result<Confirmed, ErrorCode> {
        let id = TopicIdPartition::new(TopicId(copied.topic_id), copied.partition_index);
        authorize(call, id.topic_id)?;
        let report = CopyReport {
            copy_cluster_id: copy_cluster_id.clone(),
            mirror: mirror.clone(),
            request_id: request.request_id,
            leader_epoch: LeaderEpoch(copied.leader_epoch),
            high_watermark: Offset(copied.high_watermark),
        };
        let partition = broker.replicas.local_partition(id);
        partition.and_then(|partition| partition.confirm(report)).map_err(|error| error.code())
    };
    let partitions = request.partitions.iter().map(|copied| match confirm(copied) {
        Ok(Confirmed { hold_id, confirmation }) => {
            ConfirmedPartition { hold_id: hold_id.unwrap_or(-1), confirmation, ..Default::default() }
        }
        Err(code) => ConfirmedPartition { error_code: code.code(), ..Default::default() },
    });
    let partitions = Vec::from_iter(partitions);
    // An idle copy names no partition. A stranger must not make a lost copy look alive.
    let is_of_copy = || match &partitions[..] {
        [] => require_copy(call, &copy_cluster_id).is_ok(),
        all => all.iter().any(|one| one.confirmation != Confirmation::NotCounted),
    };
    let hold = call.image.sync_hold(&copy_cluster_id, &mirror).filter(|_| is_of_copy());
    let wants_roll = hold.is_some_and(|hold| {
        broker.copy_contacts.note(&call.image, hold, &request, broker.mirroring.clock.steady_ms())
    });
    ConfirmCopiesResponse { partitions, wants_roll, ..Default::default() }
}

/// A confirmation lets the source acknowledge records, so the right to read them is not enough.
fn authorize(call: &Call, topic_id: TopicId) -> Result<(), ErrorCode> {
    let topic = call.image.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let may = |operation| call.may(operation, Resource::Topic(&topic.name));
    if may(Operation::Read) && may(Operation::Alter) {
        Ok(())
    } else {
        Err(ErrorCode::TopicAuthorizationFailed)
    }
}
