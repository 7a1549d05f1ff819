//! Connects to the Kafka that a standby mirrors, with the client file of its administrator. `init` and `connect` read
//! its brokers, topics, ACLs and users here, and how a new client can authenticate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cli_support::admin::metadata::{address_of, all_topics};
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::{CLIENT_ID, Site};
use cli_support::{command_config, target};
use common::client::{Dialer, QUICK, Security};
use common::config::client_file::{BOOTSTRAP_SERVERS, PROTOCOL};
use common::config::mirror::login::{Login, UNKNOWN_USER};
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Acl, Filter, wire};
use common::security::sasl::ScramHash;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::{DescribeConfigsRequest, MetadataResponse};
use protocol::{ApiKey, ErrorCode};

use crate::user;

pub const ANONYMOUS: &str = "ANONYMOUS";
const PATIENCE: Duration = Duration::from_secs(15);

/// The keys of a client file.
pub type Settings = BTreeMap<String, String>;

/// `None`: an issuer of tokens chooses the name.
pub fn user_of(settings: &Settings) -> Option<String> {
    let principal = Login::of(settings).principal();
    principal.strip_prefix("User:").filter(|user| *user != UNKNOWN_USER).map(str::to_owned)
}

/// The value that a broker has loaded. `None`: it does not tell.
pub async fn broker_config(session: &Session, id: i32, address: &str, key: &str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigResourceType::Broker.code())
        .with_resource_name(text(&id.to_string()))
        .with_configuration_keys(Some(vec![text(key)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let configs = session.call_at(address, request, QUICK).await.ok()?.results.pop()?.configs;
    Some(configs.into_iter().find(|config| config.name.as_str() == key)?.value?.to_string())
}

/// How a new client can authenticate at the administrator's listener.
#[derive(Clone, Copy)]
pub enum Entrance {
    Anonymous,
    Scram(ScramHash),
    /// No request to Kafka can create such credentials.
    Other,
}

/// Has no `Debug`, because it holds secrets.
pub struct Kafka {
    pub session: Session,
    pub settings: Settings,
    pub metadata: MetadataResponse,
}

impl Kafka {
    /// `hint` tells where the operator can name the brokers, if the file does not.
    pub async fn open(
        file: &Path,
        bootstrap: Option<&str>,
        hint: &str,
        timeout: Duration,
    ) -> Result<Kafka, Failure> {
        let what = file.display().to_string();
        let settings = command_config::settings(file, &what)?;
        let addresses = match bootstrap {
            Some(list) => target::parse(list, hint, false)?,
            None => command_config::addresses(file, &what)?.ok_or_else(|| {
                Failure::usage(format!("{what} has no {BOOTSTRAP_SERVERS}. Name Kafka's brokers with {hint}"))
            })?,
        };
        let mut session = Site::at(addresses).with_client_file(Some(file)).session(timeout)?;
        let metadata = all_topics(&mut session).await?;
        Ok(Kafka { session, settings, metadata })
    }

    pub fn is_kagami(&self) -> bool {
        !self.session.lacks(ApiKey::CreateMirror)
    }

    /// Strimzi gives the listener between its brokers a fixed name.
    pub async fn is_of_strimzi(&self) -> bool {
        let Some(broker) = self.metadata.brokers.first() else { return false };
        let key = "inter.broker.listener.name";
        let listener = broker_config(&self.session, broker.node_id.0, &address_of(broker), key).await;
        listener.as_deref() == Some("REPLICATION-9091")
    }

    pub fn brokers(&self) -> Vec<String> {
        self.metadata.brokers.iter().map(address_of).collect()
    }

    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.metadata.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.as_str()))
    }

    /// Of the broker whose settings the mirror compares too.
    pub async fn broker_configs(&self) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
        let first = self.metadata.brokers.iter().min_by_key(|broker| broker.node_id.0);
        let broker = first.ok_or_else(|| Failure::not_told("a broker"))?;
        let resource = DescribeConfigsResource::default()
            .with_resource_type(ConfigResourceType::Broker.code())
            .with_resource_name(text(&broker.node_id.0.to_string()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let what = format!("broker {}", broker.node_id.0);
        let result = self.session.call_at(&address_of(broker), request, PATIENCE).await?.results.pop();
        let result = result.ok_or_else(|| Failure::not_told(&what))?;
        Failure::check(&what, result.error_code, None).map(|()| result.configs)
    }

    /// `None`: Kafka has no authorizer.
    pub async fn acls(&mut self) -> Result<Option<BTreeSet<Acl>>, Failure> {
        let response = self.session.call(Filter::default().listing()).await?;
        if response.error_code == ErrorCode::SecurityDisabled.code() {
            return Ok(None);
        }
        Failure::check("Kafka's ACLs", response.error_code, None)?;
        Ok(Some(wire::listed(&response).flatten().map(|listed| listed.acl).collect()))
    }

    pub async fn users(&mut self) -> Result<BTreeSet<String>, Failure> {
        user::names(&mut self.session).await
    }

    /// Connects without the administrator's certificate, because the mirror will not have it.
    pub async fn entrance(&self) -> Result<Entrance, Failure> {
        if !self.settings.get(PROTOCOL).is_some_and(|protocol| protocol.trim().starts_with("SASL")) {
            let is_anonymous = user_of(&self.settings).as_deref() == Some(ANONYMOUS);
            return Ok(if is_anonymous { Entrance::Anonymous } else { Entrance::Other });
        }
        let kept = self.settings.iter().filter(|(key, _)| !key.starts_with("ssl.key"));
        let security = Security::of_client(&kept.collect()).map_err(|why| Failure::usage(why.to_string()))?;
        let dialer = Dialer { security, ..Dialer::new(CLIENT_ID) };
        let has_certificate = self.settings.contains_key("ssl.keystore.key");
        let mut outcome = Ok(Entrance::Other);
        for address in &self.session.site().addresses().addresses {
            match dialer.connect(address).await {
                Ok(connection) => {
                    let offered = connection.sasl_mechanisms();
                    let is_offered =
                        |hash: &ScramHash| offered.iter().any(|name| name == hash.mechanism().name());
                    let hash = [ScramHash::Sha512, ScramHash::Sha256].into_iter().find(is_offered);
                    let can_create = !self.session.lacks(ApiKey::AlterUserScramCredentials);
                    return Ok(hash.filter(|_| can_create).map_or(Entrance::Other, Entrance::Scram));
                }
                Err(_) if has_certificate => {}
                Err(error) => outcome = Err(Failure::refused(error.to_string())),
            }
        }
        outcome
    }
}
