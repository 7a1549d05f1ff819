//! ReadMirrorStates: tells other brokers the partition states that this mirror coordinator stores in `__mirror_state`.

use std::sync::Arc;

use common::ids::*;
use common::service::Call;
use common::service::mirror_states::{from_image, resolve};
use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::read_mirror_states::{ReadPartitionState, ReadTopicState};
use protocol::mirror::{ReadMirrorStatesRequest, ReadMirrorStatesResponse};

use crate::api::BrokerContext;
use broker_mirroring::coordinator::StateKey;
use broker_mirroring::coordinator::service::read_result;

use super::{await_elected_shards, text};

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ReadMirrorStatesRequest,
) -> ReadMirrorStatesResponse {
    if !call.session.is_meant_for_this_node() {
        // Perhaps a broker of another cluster, which has a mirror of the same name and an outdated address.
        let error_code = ErrorCode::RebootstrapRequired.code();
        return ReadMirrorStatesResponse { error_code, ..Default::default() };
    }
    let mirroring = &broker.mirroring;
    let image = mirroring.cache.image();
    let mirror: Arc<str> = Arc::from(request.mirror_name.as_str());
    if let Some(response) = from_image(&image, &request) {
        return response;
    }
    let mut response = ReadMirrorStatesResponse::default();
    // All at once: each read may have to wait until what it could see is committed.
    let mut keys = Vec::new();
    let mut places = Vec::new();
    for topic in request.topics {
        let name = topic.name.0.to_string();
        let mut answered = Vec::new();
        for asked in topic.partitions {
            match resolve(&image, &name, TopicId(asked.topic_id)) {
                Ok(topic_id) => {
                    places.push(response.topics.len());
                    keys.push(StateKey {
                        mirror: mirror.clone(),
                        topic_id,
                        partition: asked.partition_index,
                    });
                }
                Err(code) => answered.push(ReadPartitionState {
                    partition_index: asked.partition_index,
                    error_code: code.code(),
                    topic_id: asked.topic_id,
                    ..Default::default()
                }),
            }
        }
        response.topics.push(ReadTopicState { name: TopicName(text(name)), partitions: answered });
    }
    await_elected_shards(broker).await;
    let results = mirroring.states.read_here(keys.clone()).await;
    for ((place, key), result) in places.into_iter().zip(&keys).zip(results) {
        let (recorded_name, state) = read_result(key, result);
        let Some(topic) = response.topics.get_mut(place) else { continue };
        if let Some(recorded_name) = recorded_name.filter(|_| topic.name.0.is_empty()) {
            topic.name = TopicName(text(recorded_name.to_string()));
        }
        topic.partitions.push(state);
    }
    response
}
