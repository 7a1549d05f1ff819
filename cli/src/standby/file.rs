//! The file that describes a standby. It holds no secret, so it can live in version control.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cli_support::failure::Failure;
use cli_support::toml_file;
use common::config::mirror::{purpose, synchronous};
use common::config::{HostPort, remote_store, witness_store};
use serde::Deserialize;
use toml::Value;

use super::authentication::Authentication;
use super::listeners::Listeners;
use super::mistakes;
use super::nodes::Role;
use crate::mirror::apply::file::Entry;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standby {
    pub name: String,
    pub nodes: Option<Machines>,
    pub kubernetes: Option<Kubernetes>,
    pub source: Source,
    pub bucket: Option<Bucket>,
    pub witness: Option<Bucket>,
    #[serde(default)]
    pub authentication: Authentication,
    #[serde(default)]
    pub listeners: Listeners,
    /// Further keys for the properties file of each broker.
    #[serde(default)]
    pub broker: BTreeMap<String, Value>,
    #[serde(default)]
    pub controller: BTreeMap<String, Value>,
    #[serde(default)]
    pub mirrors: BTreeMap<String, Entry>,
}

/// The place of a host in its list gives the node's id.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [nodes]")]
pub struct Machines {
    pub controllers: Vec<String>,
    pub brokers: Vec<String>,
    /// One for each broker, or none.
    #[serde(default)]
    pub racks: Vec<String>,
    /// Nodes with host names listen at IPv6 addresses too.
    #[serde(default)]
    pub ipv6: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [kubernetes]")]
pub struct Kubernetes {
    pub namespace: String,
    pub image: String,
    /// Where clients outside Kubernetes reach a broker. `{id}` stands for its node id.
    pub address: String,
    #[serde(default = "three")]
    pub controllers: usize,
    #[serde(default = "three")]
    pub brokers: usize,
    pub storage: Option<String>,
}

fn three() -> usize {
    3
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [source]")]
pub struct Source {
    pub name: String,
    /// The client file of Kafka's administrator.
    pub admin: PathBuf,
    /// Kafka's brokers, if the client file does not name them.
    pub bootstrap: Option<String>,
    pub user: Option<String>,
    pub allow: Vec<Grant>,
}

/// What `connect` may permit the mirror's user at Kafka.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum Grant {
    Copy,
    Fence,
    Failback,
    // This stands apart from the failback, because its permission also lets a user change Kafka's ACLs.
    Padding,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [bucket] or [witness]")]
pub struct Bucket {
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// The private CA of the endpoint.
    pub ca: Option<PathBuf>,
    /// A properties file with the access key and its secret.
    pub credentials: Option<PathBuf>,
    #[serde(default)]
    pub machine_identity: bool,
}

/// The names that differ between the two buckets of a standby.
#[derive(Clone, Copy)]
pub struct Purpose {
    pub table: &'static str,
    pub keys: remote_store::StoreKeys,
    pub chart_value: &'static str,
    pub chart_secret: &'static str,
}

pub const PURPOSES: [Purpose; 2] = [
    Purpose {
        table: "bucket",
        keys: remote_store::STORE_KEYS,
        chart_value: "tiering",
        chart_secret: "store",
    },
    Purpose {
        table: "witness",
        keys: witness_store::STORE_KEYS,
        chart_value: "witness",
        chart_secret: "witness",
    },
];

impl Standby {
    pub fn buckets(&self) -> impl Iterator<Item = (Purpose, &Bucket)> {
        let tables = PURPOSES.into_iter().zip([&self.bucket, &self.witness]);
        tables.filter_map(|(purpose, bucket)| Some((purpose, bucket.as_ref()?)))
    }

    /// A trial must never take over production. Its mirrors also become asynchronous, because without a witness
    /// production would wait for a trial that has stopped. Says whether a mirror has changed.
    pub fn drop_witness(&mut self) -> bool {
        self.witness = None;
        let mut has_changed = false;
        for entry in self.mirrors.values_mut() {
            if entry
                .config
                .get(synchronous::AUTOMATIC_FAILOVER)
                .is_some_and(|mode| mode.as_str() != Some("off"))
            {
                entry.config.retain(|key, _| !synchronous::KEYS.contains(&key.as_str()));
                has_changed = true;
            }
        }
        has_changed
    }

    /// The paths of the result work from the current directory.
    pub fn read(path: &Path) -> Result<Standby, Failure> {
        let mut standby = toml_file::read(path, Standby::parse)?;
        let of_bucket = standby
            .bucket
            .iter_mut()
            .chain(&mut standby.witness)
            .flat_map(|bucket| [&mut bucket.ca, &mut bucket.credentials]);
        for named in
            of_bucket.flatten().chain([&mut standby.source.admin]).chain(standby.authentication.paths_mut())
        {
            *named = path.with_file_name(&*named);
        }
        Ok(standby)
    }

    /// Reads no other file. An error begins with its line.
    pub fn parse(text: &str) -> Result<Standby, String> {
        let standby: Standby = toml_file::parse(text)?;
        mistakes::check(&standby).map_err(|mistake| mistake.with_line(text))?;
        Ok(standby)
    }

    pub fn own_keys(&self, role: Role) -> &BTreeMap<String, Value> {
        if role == Role::Broker { &self.broker } else { &self.controller }
    }

    /// No mirror of the file feeds a standby.
    pub fn is_backup(&self) -> bool {
        let is_backup = |entry: &Entry| {
            entry.config.get(purpose::PURPOSE).and_then(Value::as_str) == Some(purpose::BACKUP)
        };
        !self.mirrors.is_empty() && self.mirrors.values().all(is_backup)
    }

    /// The name of the mirrors' user at Kafka.
    pub fn mirror_user(&self) -> String {
        self.source.user.clone().unwrap_or_else(|| format!("kagami-{}", self.name))
    }
}

impl Machines {
    pub fn hosts(&self, role: Role) -> &[String] {
        if role == Role::Broker { &self.brokers } else { &self.controllers }
    }
}

impl Kubernetes {
    pub fn count(&self, role: Role) -> usize {
        if role == Role::Broker { self.brokers } else { self.controllers }
    }

    pub fn address_of(&self, broker: usize) -> Option<HostPort> {
        self.address.replace("{id}", &broker.to_string()).parse().ok()
    }
}
