//! The configs that `topic describe` shows. As in Kafka's tool, these are all that do not have their default.

use std::collections::BTreeMap;

use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::TOPIC_RESOURCE;
use crate::admin::configs::{DEFAULT_CONFIG, Stored};
use crate::admin::{printable, text};
use crate::failure::Failure;
use crate::session::Session;

pub const TOPICS_IN_A_REQUEST: usize = 200;

/// `Err`: why the configs of a topic are not known. A user may see a topic, and lack the right to read its configs.
pub type Told = Result<Stored, String>;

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

/// One line for each config, because a value may hold commas.
pub fn lines(told: Option<&Told>) -> Vec<String> {
    match told {
        None => vec!["Configs: not known".to_owned()],
        Some(Err(why)) => vec![format!("Configs: {why}")],
        Some(Ok(configs)) if configs.is_empty() => vec!["Configs: all have their default".to_owned()],
        Some(Ok(configs)) => configs
            .iter()
            .map(|(key, value)| {
                printable(&format!("Config: {key}={}", value.as_deref().unwrap_or("[hidden]")))
            })
            .collect(),
    }
}
