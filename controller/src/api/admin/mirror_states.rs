//! ReadMirrorStates and WriteMirrorStates. Brokers keep the states, as mirror coordinators, and only they take writes.
//! The active controller answers a read from the releases in its image and from the reports of the leaders.

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::mirror_state::MirrorState;
use common::service::Call;
use common::service::mirror_states::{from_image, resolve};
use protocol::error_code::ErrorCode;
use protocol::mirror::read_mirror_states::{ReadPartitionState, ReadTopicState};
use protocol::mirror::{
    ReadMirrorStatesRequest, ReadMirrorStatesResponse, WriteMirrorStatesRequest, WriteMirrorStatesResponse,
};

use super::text;
use crate::api::ApiContext;
use crate::control::mirror::lookup::is_released;

pub async fn read(
    _: &Call,
    context: &ApiContext,
    request: ReadMirrorStatesRequest,
) -> ReadMirrorStatesResponse {
    if !context.controller.is_active() {
        return ReadMirrorStatesResponse {
            error_code: ErrorCode::NotController.code(),
            ..Default::default()
        };
    }
    let image = context.image();
    if let Some(response) = from_image(&image, &request) {
        return response;
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| {
            let partition_index = asked.partition_index;
            resolve(&image, &topic.name, TopicId(asked.topic_id))
                .map(|topic_id| TopicIdPartition::new(topic_id, partition_index))
                .and_then(|id| state_of(context, &image, &request.mirror_name, id))
                .unwrap_or_else(|code| ReadPartitionState {
                    partition_index,
                    error_code: code.code(),
                    topic_id: asked.topic_id,
                    ..Default::default()
                })
        });
        ReadTopicState { name: topic.name.clone(), partitions: partitions.collect() }
    });
    ReadMirrorStatesResponse { topics: topics.collect(), ..Default::default() }
}

/// The answer has no state epoch, so nobody can base a write on it.
fn state_of(
    context: &ApiContext,
    image: &MetadataImage,
    mirror: &str,
    id: TopicIdPartition,
) -> Result<ReadPartitionState, ErrorCode> {
    let topic = image.topic_by_id(id.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = image.partition(id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let mut answer =
        ReadPartitionState { partition_index: id.partition, topic_id: topic.id.0, ..Default::default() };
    let Some(of) = topic.mirror.as_ref().filter(|of| &*of.mirror == mirror) else { return Ok(answer) };
    answer.association = of.association.0;
    if is_released(partition, of) {
        let offset = partition.mirror.release.as_ref().and_then(|release| release.offset);
        answer.last_mirrored_offset = offset.map_or(-1, |offset| offset.0);
        answer.state = MirrorState::Stopped.code();
        return Ok(answer);
    }
    let term = context.controller.status().borrow().term;
    // UNKNOWN would say that nothing is recorded, but a leader also reports it before it has read the record
    // (rules.md#could-not-ask). STOPPED needs the offset, which comes with the release.
    let report = context
        .reports
        .of(term, id, of.association)
        .filter(|report| partition.registration.leader == Some(report.broker_id))
        .filter(|report| !matches!(report.state, MirrorState::Unknown | MirrorState::Stopped))
        .ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    Ok(ReadPartitionState {
        state: report.state.code(),
        leader_epoch: report.leader_epoch.0,
        reason: (!report.reason.is_empty()).then(|| text(report.reason.clone())),
        since_ms: report.since_ms,
        attempt: report.attempt,
        next_retry_ms: report.next_retry_ms,
        ..answer
    })
}

pub async fn write(_: &Call, _: &ApiContext, _: WriteMirrorStatesRequest) -> WriteMirrorStatesResponse {
    WriteMirrorStatesResponse { error_code: ErrorCode::NotCoordinator.code(), ..Default::default() }
}
