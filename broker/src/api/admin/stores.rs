//! Requests that change the keystore or the truststore of a listener. Only the broker itself can read its files, so
//! the broker tries the new stores before the controller records the change.

use std::collections::BTreeSet;

use common::config::security::tls::listener_of_store_key;
use common::metadata::image::ConfigMap;
use common::metadata::record::ConfigResourceType;
use common::process::concurrent::spawn_blocking;
use common::service::Call;
use protocol::Request;
use protocol::error_code::ErrorCode;
use protocol::rights::{Kind, Verb};

use crate::api::BrokerContext;
use crate::api::error::ApiError;

const DELETE: i8 = 1;

/// What a request does to the configuration of one broker.
struct Change<'a> {
    broker: &'a str,
    /// `None` deletes the key.
    values: Vec<(&'a str, Option<&'a str>)>,
    replaces_all: bool,
    validate_only: bool,
}

fn changes(request: &Request) -> Vec<Change<'_>> {
    let is_broker = |code| ConfigResourceType::from_code(code) == Some(ConfigResourceType::Broker);
    match request {
        Request::AlterConfigs(request) => (request.resources.iter())
            .filter(|resource| is_broker(resource.resource_type))
            .map(|resource| Change {
                broker: &resource.resource_name,
                values: resource
                    .configs
                    .iter()
                    .map(|config| (&*config.name, config.value.as_deref()))
                    .collect(),
                replaces_all: true,
                validate_only: request.validate_only,
            })
            .collect(),
        Request::IncrementalAlterConfigs(request) => (request.resources.iter())
            .filter(|resource| is_broker(resource.resource_type))
            .map(|resource| Change {
                broker: &resource.resource_name,
                values: (resource.configs.iter())
                    .map(|config| {
                        (&*config.name, config.value.as_deref().filter(|_| config.config_operation != DELETE))
                    })
                    .collect(),
                replaces_all: false,
                validate_only: request.validate_only,
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the listeners for [`reload`]. An error refuses the whole request.
pub(super) async fn check(
    call: &Call,
    broker: &BrokerContext,
    request: &Request,
) -> Result<Vec<String>, ApiError> {
    let mut changes = changes(request);
    changes.retain(|change| !change.broker.is_empty() && !change.listeners(call).is_empty());
    let Some(change) = changes.first() else { return Ok(Vec::new()) };
    call.require(Verb::AlterConfigs, Kind::Cluster, "")?;
    if changes.len() > 1 || change.broker != broker.node.id.to_string() {
        return Err(invalid(
            "only a broker itself can check its new stores. Send each broker its own request",
        ));
    }
    let (listeners, dynamic) = (change.listeners(call), change.outcome(call, broker)?);
    let certificates = broker.certificates.clone();
    let reloads = |name: &&String| !change.validate_only && certificates.entrances.tls(name).is_some();
    let to_reload = listeners.iter().filter(reloads).cloned().collect();
    let checked =
        spawn_blocking(move || listeners.iter().try_for_each(|name| certificates.check(name, &dynamic)));
    checked.await.map_err(invalid)?.map_err(invalid)?;
    Ok(to_reload)
}

/// An operator sets the same path again to make the broker read a changed file. That request writes no record.
pub(super) async fn reload(broker: &BrokerContext, listeners: Vec<String>) {
    for listener in listeners {
        let certificates = broker.certificates.clone();
        spawn_blocking(move || certificates.reload(&listener)).await.unwrap_or_default();
    }
}

impl Change<'_> {
    /// The listeners whose stores the change touches.
    fn listeners(&self, call: &Call) -> BTreeSet<String> {
        let replaced =
            call.image.config(ConfigResourceType::Broker, self.broker).filter(|_| self.replaces_all);
        let old_keys = replaced.into_iter().flat_map(|values| values.keys()).map(String::as_str);
        let keys = self.values.iter().map(|(key, _)| *key).chain(old_keys);
        keys.filter_map(listener_of_store_key).map(str::to_ascii_uppercase).collect()
    }

    /// The broker's dynamic values after the change, with open secrets.
    fn outcome(&self, call: &Call, broker: &BrokerContext) -> Result<ConfigMap, ApiError> {
        // A secret that no longer opens must not block the request that replaces the secret.
        let stays = |key: &str| !self.replaces_all && self.values.iter().all(|(changed, _)| *changed != key);
        let mut dynamic = broker.certificates.stored(&call.image, stays).map_err(invalid)?;
        for (key, value) in &self.values {
            let (Some(listener), Some(value)) = (listener_of_store_key(key), value) else { continue };
            if broker.certificates.entrances.tls(&listener.to_ascii_uppercase()).is_none() {
                return Err(invalid(format!("{key} names no SSL or SASL_SSL listener of this broker")));
            }
            dynamic.insert((*key).to_owned(), (*value).to_owned());
        }
        Ok(dynamic)
    }
}

fn invalid(reason: impl ToString) -> ApiError {
    ApiError { code: ErrorCode::InvalidRequest, message: Some(reason.to_string()) }
}
