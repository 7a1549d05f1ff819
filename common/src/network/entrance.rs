//! Prepares an accepted socket for its first request: runs the listener's TLS handshake, if it has one, and finds the
//! user that the client's certificate names. An `Entrance` holds these settings for one listener.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::Stream;
use super::probe::Probe;
use crate::config::security::ConnectionLimits;
use crate::config::security::reserved::{self, ReservedUsers};
use crate::config::{ConfigError, ListenerEndpoint, SecurityConfig, SecurityProtocol};
use crate::process::telemetry::Metrics;
use crate::security::tls::{Certificate, HandshakeError, TlsContext};

#[derive(Clone, Debug)]
pub struct Entrance {
    pub name: Arc<str>,
    pub connections: ConnectionLimits,
    pub probe: Probe,
    pub(super) protocol: SecurityProtocol,
    pub(super) tls: Option<TlsContext>,
    pub(super) reserved: ReservedUsers,
}

impl Entrance {
    pub fn plaintext(name: &str) -> Entrance {
        Entrance {
            name: name.into(),
            connections: ConnectionLimits::default(),
            probe: Probe::default(),
            protocol: SecurityProtocol::Plaintext,
            tls: None,
            reserved: ReservedUsers::default(),
        }
    }

    pub fn with_tls(name: &str, tls: TlsContext) -> Entrance {
        Entrance { protocol: SecurityProtocol::Ssl, tls: Some(tls), ..Entrance::plaintext(name) }
    }

    /// Reads renewed certificates until `shutdown`, for an entrance that `serve` does not have now.
    pub async fn watch_files(&self, shutdown: CancellationToken) {
        match &self.tls {
            Some(tls) => tls.watch_files(shutdown).await,
            None => shutdown.cancelled().await,
        }
    }

    /// Also returns the user that the client's certificate names.
    pub(super) async fn enter(&self, socket: TcpStream) -> Result<(Stream, Option<String>), HandshakeError> {
        let Some(tls) = &self.tls else { return Ok((Stream::Plain(socket), None)) };
        let stream = tls.accept(socket).await?;
        let user = match stream.peer_certificate() {
            Some(der) if !self.protocol.uses_sasl() => {
                Some(user_of(tls, der).map_err(HandshakeError::Refused)?)
            }
            _ => None,
        };
        if let Some(user) = user.as_deref().filter(|user| self.reserved.contains(user)) {
            let reason = format!("the certificate names the user {user:?}, who is in {}", reserved::KEY);
            return Err(HandshakeError::Refused(reason));
        }
        Ok((stream, user))
    }
}

fn user_of(tls: &TlsContext, certificate: &[u8]) -> Result<String, String> {
    let subject =
        Certificate::parse(certificate).ok_or("the names in the peer's certificate are damaged")?.subject;
    tls.name_of(&subject).filter(|name| !name.is_empty()).ok_or_else(|| {
        format!("no rule of ssl.principal.mapping.rules gives a name to the subject {subject:?}")
    })
}

/// The entrances of a node. Clones share the certificates.
#[derive(Clone, Debug, Default)]
pub struct Entrances(BTreeMap<String, Entrance>);

impl Entrances {
    /// Reads the stores.
    pub fn load(listeners: &[ListenerEndpoint], security: &SecurityConfig) -> Result<Entrances, ConfigError> {
        let mut entrances = BTreeMap::new();
        for listener in listeners {
            let tls = security.tls.get(&listener.name).cloned().map(TlsContext::server).transpose()?;
            let protocol = listener.security_protocol;
            if tls.is_some() != protocol.uses_tls() {
                return Err(ConfigError::inconsistent(
                    "listeners",
                    listener,
                    "the ssl keys do not fit its protocol",
                ));
            }
            let connections = security.connections.get(&listener.name).cloned().unwrap_or_default();
            entrances.insert(
                listener.name.clone(),
                Entrance {
                    name: listener.name.as_str().into(),
                    connections,
                    probe: Probe::default(),
                    protocol,
                    tls,
                    reserved: security.reserved.get(&listener.name).cloned().unwrap_or_default(),
                },
            );
        }
        Ok(Entrances(entrances))
    }

    /// Adds the metric that tells when the certificates of the listeners and of the quorum's channel expire.
    pub fn register(&self, quorum: Option<&TlsContext>, metrics: &Metrics) {
        let listeners =
            self.0.iter().filter_map(|(name, entrance)| Some((name.clone(), entrance.tls.clone()?)));
        let contexts: Vec<_> =
            listeners.chain(quorum.map(|tls| ("quorum".to_owned(), tls.clone()))).collect();
        metrics.on_scrape(move |page| {
            let help = "When the certificate that a listener uses now expires, in Unix time";
            let mut samples = page.gauge("certificate_expiry_timestamp_seconds", help);
            for (listener, tls) in &contexts {
                samples.add(
                    &[("listener", listener.as_str())],
                    tls.own_certificate().map(|own| own.not_after as f64),
                );
            }
        });
    }

    /// When the first certificate of the listeners expires.
    pub fn certificate_ends_ms(&self) -> Option<i64> {
        let certificates = self.0.values().filter_map(|entrance| entrance.tls.as_ref()?.own_certificate());
        certificates.map(|own| own.not_after.saturating_mul(1_000)).min()
    }

    pub fn get(&self, listener: &str) -> Option<&Entrance> {
        self.0.get(listener)
    }

    pub fn any_tls(&self) -> Option<&TlsContext> {
        self.0.values().find_map(|entrance| entrance.tls.as_ref())
    }

    pub fn tls(&self, listener: &str) -> Option<&TlsContext> {
        self.get(listener)?.tls.as_ref()
    }
}
