//! The requests that create the topics at the target, and that read and change their configs.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use cli_support::admin::configs::wire_changes;
use cli_support::admin::text;
use cli_support::admin::topic_configs::TOPIC_RESOURCE;
use cli_support::failure::Failure;
use common::config::ConfigSource;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use tokio::time::sleep;
use uuid::Uuid;

use super::configs::{Candidates, Changes, Shown};
use super::kafka::{Kafka, TIMEOUT_MS, check, lasting, topic_name};
use super::state::Directory;

/// An answer has about so many configs for each topic.
const CONFIGS_OF_A_TOPIC: usize = 40;
/// Between two requests that Kafka throttles.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The answers in the order of the names.
pub fn by_name<T>(names: &[String], answers: Vec<T>, name_of: impl Fn(&T) -> &str) -> Vec<Option<T>> {
    let mut answers: HashMap<String, T> =
        answers.into_iter().map(|it| (name_of(&it).to_owned(), it)).collect();
    names.iter().map(|name| answers.remove(name)).collect()
}

/// The result may be a refusal.
pub async fn create(
    kafka: &Kafka,
    (name, partitions, replicas): (&str, usize, i16),
    configs: &Changes,
    validate_only: bool,
) -> Result<CreatableTopicResult, Failure> {
    let configs = configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(value.as_deref().map(text))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(i32::try_from(partitions).unwrap_or(i32::MAX))
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let send = async |topics: Vec<CreatableTopic>| {
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.to_string()));
        let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
        let answer = kafka.ask_apart(request.with_validate_only(validate_only)).await?;
        let has = |code: ErrorCode| answer.topics.iter().any(|told| told.error_code == code.code());
        let throttle = Duration::from_millis(answer.throttle_time_ms.try_into().unwrap_or(0));
        if has(ErrorCode::None) || has(ErrorCode::ThrottlingQuotaExceeded) {
            kafka.advances_in(throttle);
        }
        if has(ErrorCode::ThrottlingQuotaExceeded) {
            sleep(throttle.min(LONGEST_PAUSE)).await;
        }
        Ok(by_name(&names, answer.topics, |told| told.name.as_str()))
    };
    let (combined, weight) = (&kafka.creations[usize::from(validate_only)], partitions + CONFIGS_OF_A_TOPIC);
    kafka
        .patiently(async || {
            let told = combined.ask(topic.clone(), weight, &send).await?;
            match check(name, told.error_code, told.error_message.as_deref()) {
                Err(passing @ Failure::TimedOut(_)) => Err(passing),
                _ => Ok(told),
            }
        })
        .await
}

/// Kafka charges its quota for new partitions also for a validation. So it gets each question once, with one partition.
pub async fn validate_creation(
    kafka: &Kafka,
    name: &str,
    replicas: i16,
    configs: &Changes,
) -> Result<CreatableTopicResult, Failure> {
    let shared = kafka.validations.borrow_mut().entry((replicas, configs.clone())).or_default().clone();
    shared.get_or_try_init(|| Box::pin(create(kafka, (name, 1, replicas), configs, true))).await.cloned()
}

/// `None`: Kafka agrees.
pub fn refusal_of(told: &CreatableTopicResult) -> Option<String> {
    (told.error_code != 0)
        .then(|| Failure::words("Kafka answers", told.error_code, told.error_message.as_deref()))
}

/// As the broker at this address shows them.
async fn describe_at(kafka: &Kafka, address: &str, name: &str) -> Result<Shown, Failure> {
    let send = async |names: Vec<String>| {
        let resource = |name: &String| {
            let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
            resource.with_resource_name(text(name)).with_configuration_keys(None)
        };
        let request = DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
        Ok(by_name(&names, kafka.ask_at(address, request, 4).await?.results, |told| {
            told.resource_name.as_str()
        }))
    };
    let told = kafka.broker(address).descriptions.ask(name.to_owned(), CONFIGS_OF_A_TOPIC / 4, send).await?;
    check(name, told.error_code, told.error_message.as_deref())?;
    Ok(Shown::of(told.configs, ConfigSource::Topic))
}

/// As the leader of the first partition shows them.
pub async fn describe(kafka: &Kafka, name: &str, topic_id: Uuid) -> Result<Shown, Failure> {
    let place = super::kafka::Place { topic: name, topic_id, partition: 0 };
    Box::pin(kafka.at_leader(place, async |address: &str, _: &_| describe_at(kafka, address, name).await))
        .await
}

/// Kafka changes all keys at once, or none. The result is its answer, if it refuses a key or a value.
pub async fn alter(
    kafka: &Kafka,
    name: &str,
    changes: &Changes,
    validate_only: bool,
) -> Result<Option<String>, Failure> {
    if changes.is_empty() {
        return Ok(None);
    }
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configs(wire_changes(changes));
    let send = async |resources: Vec<AlterConfigsResource>| {
        let names = Vec::from_iter(resources.iter().map(|resource| resource.resource_name.to_string()));
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
        let answer = kafka.ask(request.with_validate_only(validate_only)).await?;
        Ok(by_name(&names, answer.responses, |told| told.resource_name.as_str()))
    };
    kafka
        .patiently(async || {
            let told = kafka.alterations[usize::from(validate_only)]
                .ask(resource.clone(), changes.len(), &send)
                .await?;
            let (code, message) = (told.error_code, told.error_message.as_deref());
            match ErrorCode::from_peer(code) {
                ErrorCode::InvalidConfig | ErrorCode::InvalidRequest | ErrorCode::PolicyViolation => {
                    Ok(Some(Failure::words("Kafka answers", code, message)))
                }
                _ => check(&format!("the configs of {name}"), code, message).map(|()| None),
            }
        })
        .await
}

/// Changes the configs, and waits until each broker shows that. A change reaches each broker at another time.
pub async fn alter_everywhere(kafka: &Kafka, name: &str, changes: &Changes) -> Result<(), Failure> {
    if let Some(refusal) = alter(kafka, name, changes, false).await? {
        return Err(Failure::refused(format!("{}: {refusal}", common::words::some_of(changes.keys()))));
    }
    if changes.is_empty() {
        return Ok(());
    }
    kafka
        .patiently(async || {
            let brokers = kafka.brokers().await?;
            let shown =
                futures::future::try_join_all(brokers.iter().map(|it| describe_at(kafka, it, name))).await?;
            match brokers.iter().zip(shown).find(|(_, shown)| !shown.has(changes)) {
                Some((address, _)) => {
                    Err(Failure::timed_out(format!("{address} does not show the new configs of {name}")))
                }
                None => Ok(()),
            }
        })
        .await
}

#[derive(Default)]
pub struct Negotiated {
    pub accepted: Changes,
    /// The keys that do not get their first value, each with Kafka's answer to it.
    pub refused: BTreeMap<String, String>,
}

/// Finds the values that Kafka accepts together. `validate` gives its answer if it refuses them.
pub async fn negotiate(
    candidates: &Candidates,
    validate: impl AsyncFn(&Changes) -> Result<Option<String>, Failure>,
) -> Result<Negotiated, Failure> {
    let first = candidates.iter().filter_map(|(key, values)| Some((key.clone(), values.first()?.clone())));
    let mut result = Negotiated { accepted: first.collect(), ..Negotiated::default() };
    if result.accepted.is_empty() || validate(&result.accepted).await?.is_none() {
        return Ok(result);
    }
    result.accepted.clear();
    // Some values are valid only together with that of a later key, so the refused keys get a second turn.
    for is_first_turn in [true, false] {
        for (key, values) in candidates {
            if result.refused.remove(key).is_none() && !is_first_turn {
                continue;
            }
            for value in values {
                let mut tried = result.accepted.clone();
                tried.insert(key.clone(), value.clone());
                let Some(refusal) = validate(&tried).await? else {
                    result.accepted = tried;
                    break;
                };
                result.refused.entry(key.clone()).or_insert(refusal);
            }
        }
    }
    Ok(result)
}

#[derive(Clone, Copy)]
pub struct Found {
    pub id: Uuid,
    pub partitions: usize,
    /// Of the partition with the fewest.
    pub replicas: i16,
}

impl Found {
    pub fn of(told: &protocol::messages::metadata_response::MetadataResponseTopic) -> Found {
        let replicas =
            told.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(0);
        Found {
            id: told.topic_id,
            partitions: told.partitions.len(),
            replicas: i16::try_from(replicas).unwrap_or(i16::MAX),
        }
    }
}

/// `None`: the topic does not exist.
pub async fn find(kafka: &Kafka, name: &str) -> Result<Option<Found>, Failure> {
    let told = &kafka.topic(name).await?.topic;
    if told.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    check(name, told.error_code, None).map(|()| Some(Found::of(told)))
}

/// Waits for a topic that has been created.
pub async fn shown(kafka: &Kafka, name: &str) -> Result<Found, Failure> {
    let unseen = || Failure::timed_out(format!("the target does not show {name}"));
    kafka.patiently(async || find(kafka, name).await?.ok_or_else(unseen)).await
}

/// Whether an earlier run has begun topics, and somebody has deleted them all. Their borrowed configs went with them.
pub async fn are_all_deleted(kafka: &Kafka, directory: &Directory) -> Result<bool, Failure> {
    let names = directory.topics()?;
    for name in &names {
        // The restored ACLs can hide a topic from this user.
        let Ok(found) = lasting(kafka.patiently(async || find(kafka, name).await).await)? else {
            return Ok(false);
        };
        let Some(found) = found else { continue };
        // An application may have created another topic of this name.
        if directory.topic(name)?.and_then(|state| state.id).is_none_or(|begun| begun == found.id) {
            return Ok(false);
        }
    }
    Ok(!names.is_empty())
}
