//! Reads and alters the configs of topics.

use std::collections::BTreeMap;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::configs::{DEFAULT_CONFIG, Stored, wire_changes};
use super::text;
use crate::failure::Failure;
use crate::session::Session;

pub const TOPIC_RESOURCE: i8 = 2;
pub const TOPICS_IN_A_REQUEST: usize = 200;

/// `Err`: why the configs of a topic are not known. A user may see a topic, and lack the right to read its configs.
pub type Told = Result<Stored, String>;

/// `None` deletes the key.
pub type Changes = BTreeMap<String, Option<String>>;

pub async fn of_topics(session: &mut Session, topics: &[String]) -> Result<BTreeMap<String, Told>, Failure> {
    let mut told = BTreeMap::new();
    for topics in topics.chunks(TOPICS_IN_A_REQUEST) {
        let resources = topics.iter().map(|topic| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(text(topic))
                .with_configuration_keys(None)
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        for result in session.call(request).await?.results {
            let set = result.configs.iter().filter(|config| config.config_source != DEFAULT_CONFIG);
            let set = set.map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned)));
            let configs = match result.error_code {
                0 => Ok(set.collect()),
                code => Err(Failure::words("not known", code, None)),
            };
            told.insert(result.resource_name.to_string(), configs);
        }
    }
    Ok(told)
}

/// One outcome for each topic, in their order. The cluster makes all changes of a topic, or none.
pub async fn alter(
    session: &mut Session,
    topics: &[String],
    changes: &Changes,
    dry_run: bool,
) -> Result<Vec<Result<(), Failure>>, Failure> {
    let resources = topics.iter().map(|topic| {
        AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(topic))
            .with_configs(wire_changes(changes))
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources.collect())
        .with_validate_only(dry_run);
    let results = session.change("the topic configs", request).await?.response.responses;
    let outcome = |topic: &String| {
        let what = format!("topic {topic}");
        let result = results.iter().find(|result| result.resource_name.as_str() == topic);
        let result = result.ok_or_else(|| Failure::not_told(&what))?;
        Failure::check(
            &what,
            result.error_code,
            result.error_message.as_deref().map(|why| why.trim_end_matches('.')),
        )
    };
    Ok(topics.iter().map(outcome).collect())
}
