//! Creates the topics at the target, and changes their configs.

use common::config::ConfigSource;
use common::metadata::image::ConfigMap;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use uuid::Uuid;

use super::backup::SavedTopic;
use super::configs::Changes;
use super::kafka::{Kafka, TIMEOUT_MS, check, patiently, topic_name};
use super::plan::{PlannedTopic, TopicState};
use super::state::Directory;
use crate::admin::configs::wire_changes;
use crate::admin::text;
use crate::failure::Failure;
use crate::topic::TOPIC_RESOURCE;

pub async fn create(
    kafka: &Kafka,
    saved: &SavedTopic,
    replicas: i16,
    configs: &ConfigMap,
    validate_only: bool,
) -> Result<CreatableTopicResult, Failure> {
    let configs = configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(&saved.new_name))
        .with_num_partitions(i32::try_from(saved.partitions.len()).unwrap_or(i32::MAX))
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(validate_only);
    patiently(async || {
        let told = kafka.ask(request.clone()).await?.topics.pop();
        let told = told.ok_or_else(|| Failure::not_told(&saved.new_name))?;
        match check(&saved.new_name, told.error_code, told.error_message.as_deref()) {
            Err(passing @ Failure::TimedOut(_)) => Err(passing),
            _ => Ok(told),
        }
    })
    .await
}

/// As any broker shows them, or the one at this address. `only_own`: those that are set on the topic itself.
pub async fn describe(
    kafka: &Kafka,
    address: Option<&str>,
    name: &str,
    only_own: bool,
) -> Result<ConfigMap, Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let mut answer = match address {
        Some(address) => kafka.ask_at(address, request, 4).await?,
        None => kafka.ask(request).await?,
    };
    let told = answer.results.pop().ok_or_else(|| Failure::not_told(name))?;
    check(name, told.error_code, told.error_message.as_deref())?;
    let shown =
        told.configs.into_iter().filter(|it| !only_own || it.config_source == ConfigSource::Topic.code());
    Ok(shown.map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string())).collect())
}

/// Kafka changes all keys at once, or none. False: it refuses a key or a value.
async fn alter(kafka: &Kafka, name: &str, changes: &Changes, validate_only: bool) -> Result<bool, Failure> {
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configs(wire_changes(changes));
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(validate_only);
    patiently(async || {
        let told =
            kafka.ask(request.clone()).await?.responses.pop().ok_or_else(|| Failure::not_told(name))?;
        match ErrorCode::from_peer(told.error_code) {
            ErrorCode::InvalidConfig | ErrorCode::InvalidRequest | ErrorCode::PolicyViolation
                if validate_only =>
            {
                Ok(false)
            }
            _ => check(&format!("the configs of {name}"), told.error_code, told.error_message.as_deref())
                .map(|()| true),
        }
    })
    .await
}

/// The id and the number of partitions. `None`: the topic does not exist.
async fn find(kafka: &Kafka, name: &str) -> Result<Option<(Uuid, usize)>, Failure> {
    let told = kafka.metadata(Some(&[name])).await?.topics.pop().ok_or_else(|| Failure::not_told(name))?;
    if told.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    check(name, told.error_code, None).map(|()| Some((told.topic_id, told.partitions.len())))
}

/// Whether an earlier run has begun topics, and somebody has deleted them all. Their borrowed configs went with them.
pub async fn are_all_deleted(kafka: &Kafka, directory: &Directory) -> Result<bool, Failure> {
    let names = directory.topics()?;
    for name in &names {
        let Some((id, _)) = patiently(async || find(kafka, name).await).await? else { continue };
        // An application may have created another topic of this name.
        if directory.topic(name)?.and_then(|state| state.id).is_none_or(|begun| begun == id) {
            return Ok(false);
        }
    }
    Ok(!names.is_empty())
}

/// Makes the topic ready for its records, unless an earlier run has done so. It checks the topic again, because the
/// question may have been open for long.
pub async fn open(
    kafka: &Kafka,
    directory: &Directory,
    topic: &PlannedTopic<'_>,
) -> Result<TopicState, Failure> {
    let (saved, name) = (topic.saved, topic.saved.new_name.as_str());
    let fresh = |id, former| TopicState { id, former, offsets: saved.offsets(), ..TopicState::default() };
    if patiently(async || find(kafka, name).await).await?.is_none() {
        let replicas = if topic.replicas > 0 { topic.replicas } else { -1 };
        let told = create(kafka, saved, replicas, &topic.borrowed, false).await?;
        if told.error_code != ErrorCode::TopicAlreadyExists.code() {
            Failure::check(&format!("topic {name}"), told.error_code, told.error_message.as_deref())?;
            return directory.begin_topic(name, fresh(Some(told.topic_id), ConfigMap::new()));
        }
    }
    let unseen = || Failure::timed_out(format!("the target neither shows nor creates {name}"));
    let (id, partitions) = patiently(async || find(kafka, name).await?.ok_or_else(unseen)).await?;
    let former = match directory.topic(name)? {
        Some(state) if state.id == Some(id) => return Ok(state),
        Some(TopicState { id: None, former, .. }) => former,
        _ => {
            let mut own = patiently(async || describe(kafka, None, name, true).await).await?;
            // A run that was killed right after it had created the topic has left the borrowed values there.
            own.retain(|key, value| topic.borrowed.get(key).is_some_and(|borrowed| *borrowed != *value));
            own
        }
    };
    if partitions != saved.partitions.len()
        || kafka.log_ends(name, id, partitions).await?.iter().any(|end| *end > 0)
    {
        return Err(Failure::refused(format!(
            "somebody else has created {name} at the target, or has written to it"
        )));
    }
    directory.begin_topic(name, fresh(None, former.clone()))?;
    let changes: Changes = topic.borrowed.iter().map(|(key, it)| (key.clone(), Some(it.clone()))).collect();
    alter(kafka, name, &changes, false).await?;
    // A change reaches each broker at another time.
    patiently(async || {
        for address in kafka.brokers().await? {
            let shown = describe(kafka, Some(&address), name, true).await?;
            if topic.borrowed.iter().any(|(key, value)| shown.get(key) != Some(value)) {
                return Err(Failure::timed_out(format!("{address} does not show the new configs of {name}")));
            }
        }
        Ok(())
    })
    .await?;
    directory.begin_topic(name, fresh(Some(id), former))
}

/// Returns the keys that it has left out, because Kafka refuses their values.
pub async fn give_back(kafka: &Kafka, name: &str, mut changes: Changes) -> Result<Vec<String>, Failure> {
    let mut refused = Vec::new();
    if !alter(kafka, name, &changes, true).await? {
        for (key, value) in changes.clone() {
            if !alter(kafka, name, &Changes::from([(key.clone(), value)]), true).await? {
                changes.remove(&key);
                refused.push(key);
            }
        }
    }
    alter(kafka, name, &changes, false).await.map(|_| refused)
}
