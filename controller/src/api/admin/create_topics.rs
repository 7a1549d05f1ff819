//! CreateTopics. Version 5 answers with the topic's configs, 7 with its id; 8 is ours and carries the
//! source's topic id of a mirror topic.

use common::config::describe::describe_topic;
use common::config::topic::TopicConfigSources;
use common::ids::{BrokerId, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::service::gate::Denied;
use kagami_mirror::handlers::require_owner_of_id;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::rights::{Kind, Verb};
use protocol::{ErrorCode, Response};

use super::{failure, refusal, text};
use crate::api::ApiContext;
use crate::control::topic::{NewTopic, create_topics};

pub async fn handle(
    call: &Call,
    context: &ApiContext,
    mut request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let mut denials = Vec::new();
    request.topics.retain(|topic| {
        let Err(denied) = check_chosen_id(call, topic) else { return true };
        let result = CreatableTopicResult::default().with_name(topic.name.clone());
        denials.push(
            result.with_error_code(denied.code().code()).with_error_message(Some(text(denied.to_string()))),
        );
        false
    });
    let validate_only = request.validate_only;
    let topics: Vec<NewTopic> = request
        .topics
        .iter()
        .map(|topic| NewTopic {
            name: topic.name.0.to_string(),
            partitions: topic.num_partitions,
            replication_factor: topic.replication_factor,
            assignments: topic
                .assignments
                .iter()
                .map(|assignment| {
                    let replicas = assignment.broker_ids.iter().map(|id| BrokerId(id.0)).collect();
                    (assignment.partition_index, replicas)
                })
                .collect(),
            configs: topic
                .configs
                .iter()
                .map(|config| (config.name.to_string(), config.value.as_ref().map(|value| value.to_string())))
                .collect(),
            mirror_topic_id: topic.mirror_info.as_ref().map(|info| TopicId(info.topic_id)),
        })
        .collect();
    let asked = topics.clone();
    let outcome = context
        .controller
        .write("CreateTopics", move |op| {
            Ok(create_topics(op.image, op.settings, &topics, validate_only, op.random))
        })
        .await;
    let image = context.image();
    let results = asked
        .iter()
        .enumerate()
        .map(|(index, topic)| {
            let mut result = CreatableTopicResult::default()
                .with_name(request.topics[index].name.clone())
                .with_error_message(None)
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_configs(Some(Vec::new()));
            match &outcome {
                Ok(committed) => match committed.response.get(index) {
                    Some(Ok(created)) => {
                        // An id that only validation drew is no topic's.
                        if !validate_only {
                            result.topic_id = created.topic_id.0;
                        }
                        result.num_partitions = created.partitions;
                        result.replication_factor = created.replication_factor;
                        result.configs = Some(effective_configs(context, &image, topic));
                    }
                    Some(Err(error)) => (result.error_code, result.error_message) = refusal(error),
                    None => {}
                },
                Err(error) => (result.error_code, result.error_message) = failure(error),
            }
            result
        })
        .chain(denials)
        .collect();
    CreateTopicsResponse::default().with_topics(results)
}

/// A topic with the id of a source's topic counts as a copy of that topic. So only operators of mirrors choose ids.
fn check_chosen_id(call: &Call, topic: &CreatableTopic) -> Result<(), Denied> {
    let Some(info) = topic.mirror_info.as_ref().filter(|info| !info.topic_id.is_nil()) else { return Ok(()) };
    match call.image.pending_mirror_topics.get(topic.name.as_str()) {
        Some(mirror) => call.require(Verb::Alter, Kind::Mirror, mirror)?,
        None => call.require(Verb::Alter, Kind::Cluster, "")?,
    }
    require_owner_of_id(call, TopicId(info.topic_id), &topic.name)
}

/// Comes after the quota, which counts the partitions in the response. The responses of other APIs pass unchanged.
pub fn hide_configs(call: &Call, mut response: Response) -> Response {
    let Response::CreateTopics(created) = &mut response else { return response };
    for topic in created.topics.iter_mut().filter(|topic| topic.error_code == ErrorCode::None.code()) {
        if !call.may_quietly(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
            topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
            (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, Some(Vec::new()));
        }
    }
    response
}

fn effective_configs(
    context: &ApiContext,
    image: &MetadataImage,
    topic: &NewTopic,
) -> Vec<CreatableTopicConfigs> {
    let mut own: ConfigMap =
        topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    crate::control::tier::configs::complete(image, &context.settings, &topic.name, &mut own);
    let sources = TopicConfigSources {
        topic: Some(&own),
        broker: None,
        cluster: image.config(ConfigResourceType::Broker, "").map(|map| &**map),
        file: &context.settings.properties,
    };
    describe_topic(&sources, None)
        .into_iter()
        .map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(text(entry.name))
                .with_value(entry.value.map(text))
                .with_read_only(entry.read_only)
                .with_config_source(entry.source.code())
                .with_is_sensitive(entry.sensitive)
        })
        .collect()
}
