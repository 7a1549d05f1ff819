//! LastMirroredOffsets: tells a former source how far this cluster had copied before its failover, so that a failback
//! knows where to truncate. The quorum first confirms that no other controller is active.

use common::ids::TopicId;
use common::service::Call;
use common::service::gate::Denied;
use common::service::repeats::MOST_PARTITIONS;
use kagami_mirror::sides::direction::described;
use protocol::error_code::ErrorCode;
use protocol::mirror::last_mirrored_offsets::{OffsetResponsePartition, OffsetResponseTopic, TopicState};
use protocol::mirror::{LastMirroredOffsetsRequest, LastMirroredOffsetsResponse};
use protocol::rights::{Kind, Verb};

use super::text;
use crate::api::ApiContext;
use crate::control::mirror::sides::last_mirrored::{Answer, Asker, Question, last_mirrored_offset, withheld};

pub async fn handle(
    call: &Call,
    context: &ApiContext,
    request: LastMirroredOffsetsRequest,
) -> LastMirroredOffsetsResponse {
    let mut response = LastMirroredOffsetsResponse::default();
    // A controller that was deposed must not answer from an old image.
    if !context.controller.is_active() || context.raft.read_index().await.is_err() {
        let code = ErrorCode::NotController;
        response.error_code = code.code();
        response.error_message = Some(text(code.message()));
        return response;
    }
    if request.topics.iter().map(|topic| topic.partitions.len().max(1)).sum::<usize>() > MOST_PARTITIONS {
        response.error_code = ErrorCode::InvalidRequest.code();
        response.error_message = Some(format!("name at most {MOST_PARTITIONS} partitions").into());
        return response;
    }
    let image = context.image();
    let asker = match request.cluster_id {
        Some(id) => Asker::Cluster(id.to_string()),
        None => Asker::MirrorName(request.mirror_name.to_string()),
    };
    response.topics = request
        .topics
        .into_iter()
        .map(|topic| {
            if let Err(denied) = call.require(Verb::Read, Kind::Topic, &topic.name) {
                return denied_topic(topic, denied);
            }
            let mut answered = OffsetResponseTopic::default();
            // No topic has a longer name, and the answer for each partition may quote the name.
            let name: String = topic.name.chars().take(250).collect();
            answered.topic_id = image.topic(&name).map_or(topic.topic_id, |topic| topic.id.0);
            answered.writer_epochs =
                image.topic(&name).map(|topic| described(&image.writer_chain(topic))).unwrap_or_default();
            answered.name = topic.name;
            answered.partitions = topic
                .partitions
                .iter()
                .map(|asked| {
                    let question = Question {
                        topic: name.clone(),
                        topic_id: TopicId(topic.topic_id),
                        partition: asked.partition_index,
                        last_seen_cut_id: asked.last_seen_cut_id,
                    };
                    let answer = withheld(&image, &asker, &question)
                        .unwrap_or_else(|| last_mirrored_offset(&image, &asker, &question));
                    OffsetResponsePartition {
                        records_deletions: true,
                        records_all_deletions: true,
                        ..partition_answer(asked.partition_index, answer)
                    }
                })
                .collect();
            answered
        })
        .collect();
    response
}

fn denied_topic(topic: TopicState, denied: Denied) -> OffsetResponseTopic {
    let why = text(denied.to_string());
    let partitions = topic.partitions.iter().map(|asked| OffsetResponsePartition {
        partition_index: asked.partition_index,
        last_mirrored_offset: -1,
        error_code: denied.code().code(),
        error_message: Some(why.clone()),
        ..Default::default()
    });
    OffsetResponseTopic {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
        ..Default::default()
    }
}

/// The answer for one partition, as it goes over the wire.
pub fn partition_answer(partition_index: i32, answer: Answer) -> OffsetResponsePartition {
    let mut partition = OffsetResponsePartition {
        partition_index,
        newest_cut_id: answer.newest_cut_id.map_or(-1, |id| id.0),
        lowest_cut_offset: answer.lowest_cut_since.map_or(-1, |offset| offset.0),
        checked_cut_id: answer.checked_cut_id.unwrap_or(-1),
        leader_epoch: answer.leader_epoch.map_or(-1, |epoch| epoch.0),
        chosen_starts: answer.chosen_starts.wire(),
        is_copy_of_asker: answer.own_retention.is_some(),
        own_retention: answer.own_retention.unwrap_or_default().bits,
        deleted_from: answer.deleted.map_or(0, |offsets| offsets.from.0),
        deleted_end: answer.deleted.map_or(0, |offsets| offsets.end.0),
        ..Default::default()
    };
    match (answer.error, answer.offset) {
        (Some(error), _) => {
            partition.last_mirrored_offset = -1;
            partition.error_code = error.code.code();
            partition.error_message = Some(text(error.message));
        }
        (None, Some(offset)) => {
            partition.last_mirrored_offset = offset.0;
            partition.recorded = true;
            // A message without an error is this warning (ADR 6).
            partition.error_message = answer.may_be_emptied.then(|| text("the log may have lost records"));
        }
        // On the wire "nothing recorded" is 0.
        (None, None) => partition.last_mirrored_offset = 0,
    }
    partition
}
