//! Gives the groups the configs that they had at the source. A value that somebody has set at the target stays.

use cli_support::admin::configs::wire_changes;
use cli_support::admin::text;
use cli_support::failure::Failure;
use common::config::ConfigSource;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::account::Outcome;
use super::configs::{self, Shown};
use super::kafka::{Kafka, check, lasting};

async fn describe(kafka: &Kafka, group: &str) -> Result<Shown, Failure> {
    let resource = DescribeConfigsResource::default().with_resource_type(ConfigResourceType::Group.code());
    let resource = resource.with_resource_name(text(group)).with_configuration_keys(None);
    let told =
        kafka.ask(DescribeConfigsRequest::default().with_resources(vec![resource])).await?.results.pop();
    let told = told.ok_or_else(|| Failure::not_told("the group"))?;
    check("Kafka answers", told.error_code, told.error_message.as_deref())?;
    Ok(Shown::of(told.configs, ConfigSource::Group))
}

/// Returns the keys that have other values at the target.
async fn set(kafka: &Kafka, group: &str, wanted: &ConfigMap) -> Result<ConfigMap, Failure> {
    let shown = describe(kafka, group).await?;
    let (mut kept, due): (ConfigMap, _) =
        wanted.clone().into_iter().partition(|(key, _)| shown.own.contains_key(key));
    kept.retain(|key, value| !shown.has(&[(key.clone(), Some(value.clone()))].into()));
    let changes = configs::as_changes(&due);
    if !changes.is_empty() {
        let resource = AlterConfigsResource::default().with_resource_type(ConfigResourceType::Group.code());
        let resource = resource.with_resource_name(text(group)).with_configs(wire_changes(&changes));
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        for told in kafka.ask(request).await?.responses {
            check("Kafka answers", told.error_code, told.error_message.as_deref())?;
        }
        let shown = describe(kafka, group).await?;
        if !due.keys().all(|key| shown.own.contains_key(key)) {
            return Err(Failure::timed_out(format!("Kafka does not show the new configs of {group}")));
        }
    }
    Ok(kept)
}

pub async fn restore(kafka: &Kafka, group: &str, wanted: &ConfigMap) -> Result<Outcome, Failure> {
    let values =
        |all: &ConfigMap| Vec::from_iter(all.iter().map(|(key, value)| format!("{key}={value}"))).join(", ");
    Ok(match lasting(kafka.patiently(async || Box::pin(set(kafka, group, wanted)).await).await)? {
        Ok(kept) if kept.is_empty() => Outcome::Restored,
        Ok(kept) => {
            Outcome::LeftToOperator(format!("the target has its own values in place of {}", values(&kept)))
        }
        Err(why) => Outcome::LeftToOperator(format!("the source had {}. {why}", values(wanted))),
    })
}
