//! The way into a secured cluster, ours or Kafka's: its addresses, its certificates, and the settings of each user.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common::client::{Connection, Dialer, Security};
use common::security::authority::{Authority, Holder};
use tempfile::{NamedTempFile, TempDir};
use uuid::Uuid;

use super::{BROKER_USER, Protocol, USERS};
use crate::client::Client;
use crate::cluster::binary;
use crate::process::{self, Outcome};

const COMMAND_LIMIT: Duration = Duration::from_secs(90);

/// The keys of a client or of a mirror.
pub type ClientSettings = BTreeMap<String, String>;

pub fn password(user: &str) -> String {
    format!("{user}-secret")
}

/// A client's `sasl.jaas.config`.
pub fn jaas(mechanism: &str, user: &str, password: &str) -> String {
    let module = if mechanism == "PLAIN" { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    format!("org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";")
}

pub fn dialer_of(settings: &ClientSettings) -> Result<Dialer> {
    let security = Security::of_client(&settings.iter().collect())?;
    Ok(Dialer { security, ..Dialer::new("kagami-tests") })
}

pub struct Access {
    pub authority: Authority,
    host: String,
    brokers: i32,
    /// The PLAINTEXT port of broker 1.
    first_port: u16,
    directory: TempDir,
    command_configs: AtomicU32,
}

impl Access {
    pub(super) fn new(host: String, brokers: i32, first_port: u16) -> Result<Access> {
        let (authority, directory) = (Authority::create("tests", 2)?, TempDir::with_prefix("keys-")?);
        let access = Access { authority, host, brokers, first_port, directory, command_configs: 0.into() };
        access.write("ca.pem", access.authority.certificate())?;
        access.issue("server.pem", &Holder::server(BROKER_USER, &[&access.host]))?;
        USERS.iter().try_for_each(|user| access.issue(&format!("{user}.pem"), &Holder::client(user)))?;
        let master_key = [Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat();
        access.write("master.keys", &format!("{}\n", STANDARD.encode(master_key)))?;
        Ok(access)
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// `ca.pem`, `master.keys`, or a keystore: `server.pem`, `USER.pem`, `quorum-NODE.pem`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Only the owner can read the file. A node that follows the file never sees a part of the content.
    pub fn write(&self, name: &str, content: &str) -> Result<PathBuf> {
        let path = self.path(name);
        let mut file = NamedTempFile::new_in(&self.directory)?;
        file.write_all(content.as_bytes())?;
        file.persist(&path)?;
        Ok(path)
    }

    /// Writes a keystore with a new key.
    pub fn issue(&self, name: &str, holder: &Holder) -> Result<()> {
        self.write(name, &self.authority.issue(holder)?.keystore()).map(drop)
    }

    pub fn address(&self, protocol: Protocol, broker: i32) -> String {
        match protocol {
            Protocol::Plaintext => format!("{}:{}", self.host, i32::from(self.first_port) + broker - 1),
            secured => self.secured_address(secured, &broker.to_string()),
        }
    }

    /// The broker's id is the last digit of the port, so that one line of properties fits all brokers.
    pub(super) fn secured_address(&self, protocol: Protocol, broker: &str) -> String {
        format!("{}:97{}{broker}", self.host, protocol.id())
    }

    pub fn bootstrap(&self, protocol: Protocol) -> String {
        (1..=self.brokers).map(|broker| self.address(protocol, broker)).collect::<Vec<_>>().join(",")
    }

    /// With SSL the user shows a certificate. With SASL the user logs in by PLAIN.
    pub fn settings(&self, protocol: Protocol, user: &str) -> Result<ClientSettings> {
        self.scram_settings(protocol, "PLAIN", user)
    }

    pub fn scram_settings(&self, protocol: Protocol, mechanism: &str, user: &str) -> Result<ClientSettings> {
        let mut settings = ClientSettings::new();
        let mut set = |key: &str, value: &str| settings.insert(key.to_owned(), value.to_owned());
        set("security.protocol", protocol.name());
        if matches!(protocol, Protocol::Ssl | Protocol::SaslSsl) {
            set("ssl.truststore.type", "PEM");
            set("ssl.truststore.certificates", self.authority.certificate());
        }
        if protocol == Protocol::Ssl {
            let issued = self.authority.issue(&Holder::client(user))?;
            set("ssl.keystore.type", "PEM");
            set("ssl.keystore.key", &issued.key);
            set("ssl.keystore.certificate.chain", &issued.certificate);
        }
        if matches!(protocol, Protocol::SaslPlaintext | Protocol::SaslSsl) {
            set("sasl.mechanism", mechanism);
            set("sasl.jaas.config", &jaas(mechanism, user, &password(user)));
        }
        Ok(settings)
    }

    pub fn dialer(&self, protocol: Protocol, user: &str) -> Result<Dialer> {
        dialer_of(&self.settings(protocol, user)?)
    }

    pub async fn connect(&self, protocol: Protocol, user: &str, broker: i32) -> Result<Connection> {
        Ok(self.dialer(protocol, user)?.connect(&self.address(protocol, broker)).await?)
    }

    pub fn client(&self, protocol: Protocol, user: &str) -> Result<Client> {
        Ok(Client::with_dialer(&self.bootstrap(protocol), self.dialer(protocol, user)?))
    }

    /// Writes a properties file.
    pub fn write_settings(&self, name: &str, settings: &ClientSettings) -> Result<PathBuf> {
        let line = |(key, value): (&String, &String)| {
            format!("{key}={}\n", value.replace('\\', "\\\\").replace('\n', "\\n"))
        };
        self.write(name, &settings.iter().map(line).collect::<String>())
    }

    /// Each call writes a new file, because a running program may be reading the last file.
    pub fn command_config(&self, protocol: Protocol, user: &str) -> Result<PathBuf> {
        let number = self.command_configs.fetch_add(1, Ordering::Relaxed);
        self.write_settings(&format!("{user}-{number}.properties"), &self.settings(protocol, user)?)
    }

    /// Runs the operator's command as this user, over SASL_SSL.
    pub async fn kagami(&self, user: &str, arguments: &[&str]) -> Result<Outcome> {
        let mut command = tokio::process::Command::new(binary("kagami")?);
        command.args(arguments).args(["--bootstrap-server", &self.bootstrap(Protocol::SaslSsl)]);
        command.arg("--command-config").arg(self.command_config(Protocol::SaslSsl, user)?);
        process::run(&format!("kagami {}", arguments.join(" ")), command, COMMAND_LIMIT).await
    }
}
