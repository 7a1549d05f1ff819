//! Reads and alters the configs of a mirror, such as the address of its source and the topics to copy.

use std::collections::BTreeMap;

use kagami_mirror::reason::kafka_tools::KafkaTools;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::mirror::create_mirror::MirrorConfig;

use super::metadata::listing;
use super::{text, was_found};
use crate::failure::Failure;
use crate::session::Session;

const MIRROR_RESOURCE: i8 = 64;
/// The source of a config that nobody has set.
pub const DEFAULT_CONFIG: i8 = 5;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The keys that a mirror has set. A secret has no value, because no node shows a secret.
pub type Stored = BTreeMap<String, Option<String>>;

pub fn wire_configs(configs: &BTreeMap<String, String>) -> Vec<MirrorConfig> {
    configs.iter().map(|(name, value)| MirrorConfig { name: text(name), value: Some(text(value)) }).collect()
}

/// `None`: there is no such mirror.
pub async fn configs_of(session: &mut Session, mirror: &str) -> Result<Option<Stored>, Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(mirror))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let what = format!("mirror {mirror}");
    let result = session.call(request).await?.results.pop().ok_or_else(|| Failure::not_told(&what))?;
    if !was_found(&what, result.error_code, result.error_message.as_deref())? {
        return Ok(None);
    }
    let set = result.configs.iter().filter(|config| config.config_source != DEFAULT_CONFIG);
    Ok(Some(
        set.map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned))).collect(),
    ))
}

/// Only advice depends on it, so configs that cannot be read stop nothing.
pub async fn tools_for_source(session: &mut Session, mirror: &str, bootstrap: &str) -> KafkaTools {
    let stored = Box::pin(configs_of(session, mirror)).await.ok().flatten().unwrap_or_default();
    let shown = stored.into_iter().filter_map(|(key, value)| Some((key, value?)));
    KafkaTools::for_source(bootstrap, &shown.collect())
}

/// By mirror, without secrets. Only advice depends on it, so it leaves out what cannot be read.
pub async fn of_all_mirrors(session: &mut Session) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    for listed in listing(session, "mirrors").await.map(|told| told.mirrors).unwrap_or_default() {
        let mirror = listed.mirror_name.to_string();
        if let Ok(Some(stored)) = configs_of(session, &mirror).await {
            all.insert(mirror, stored.into_iter().filter_map(|(key, value)| Some((key, value?))).collect());
        }
    }
    session.renew();
    all
}

/// A user may have the right to create a mirror, and lack the right to read its configs.
pub async fn visible_configs(session: &mut Session, mirror: &str) -> Result<Option<Stored>, Failure> {
    match configs_of(session, mirror).await {
        Err(Failure::Refused(_)) => Ok(None),
        other => other,
    }
}

/// A key without a value goes back to its default.
pub fn wire_changes(changes: &BTreeMap<String, Option<String>>) -> Vec<AlterableConfig> {
    let configs = changes.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    });
    configs.collect()
}

pub async fn alter_mirror(
    session: &mut Session,
    mirror: &str,
    changes: &BTreeMap<String, Option<String>>,
    dry_run: bool,
) -> Result<(), Failure> {
    let resource = AlterConfigsResource::default()
        .with_resource_type(MIRROR_RESOURCE)
        .with_resource_name(text(mirror))
        .with_configs(wire_changes(changes));
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(dry_run);
    let what = format!("mirror {mirror}");
    let response = session.change(&what, request).await?.response;
    let result = response.responses.first().ok_or_else(|| Failure::not_told(&what))?;
    Failure::check(&what, result.error_code, result.error_message.as_deref())
}
