//! How one node dials and accepts on the quorum's channel, by its `quorum.ssl.mode`.

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

use super::mutual_tls::{Connector, MutualTls};
use super::{DialError, Link, Naming, Peer};
use crate::config::ConfigError;
use crate::config::security::quorum::{QuorumMode, QuorumSecurity};
use crate::network::Stream;
use crate::process::telemetry::Metrics;
use crate::security::node_name::{NameError, NodeName};
use crate::security::tls::{HandshakeError, TlsContext};

/// The first byte of a TLS handshake. HTTP/2 begins with `P`.
const TLS_HANDSHAKE: u8 = 0x16;
const WARNING_INTERVAL: Duration = Duration::from_secs(1);
const TLS_REQUIRED: &str = "the controller requires TLS. The caller needs a quorum.ssl keystore, and quorum.ssl.mode dial or required";

#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    #[error(transparent)]
    Store(#[from] ConfigError),
    #[error("quorum.ssl keystore: {0}")]
    Name(#[from] NameError),
    #[error(
        "quorum.ssl keystore: the certificate names {found}, and this node is {me}. Give {me} its own keystore"
    )]
    OtherNode { found: NodeName, me: NodeName },
    #[error(
        "quorum.ssl.keystore.location lies in the log directory {0}, so each backup of that directory could act as \
         this node. Move the keystore to another place"
    )]
    KeyInLogDirectory(PathBuf),
}

/// A refused node tries again many times a second, and must not fill the log.
#[derive(Debug, Default)]
pub(super) struct RareWarning(Mutex<Option<Instant>>);

impl RareWarning {
    pub fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// The default is plaintext. Clones share certificates and counts.
#[derive(Clone, Debug, Default)]
pub struct Transport {
    mode: QuorumMode,
    tls: Option<Arc<MutualTls>>,
    plaintext_connections: Gauge,
    refusals: Counter,
    refusal_warning: Arc<RareWarning>,
}

impl Transport {
    /// Reads the stores. If `me` is given, the certificate must name that node.
    pub fn open(
        security: &QuorumSecurity,
        cluster_id: &str,
        me: Option<NodeName>,
    ) -> Result<Transport, TransportError> {
        let plain = Transport { mode: security.mode, ..Transport::default() };
        let Some(settings) = &security.tls else { return Ok(plain) };
        check_place_of_key(security)?;
        let context = TlsContext::server(settings.clone())?;
        let rules = security.names_by_rules.then(|| settings.rules.clone());
        let naming = Naming { cluster_id: cluster_id.to_owned(), rules };
        if let Some(me) = me {
            let found = naming.name(&context.own_certificate().ok_or(NameError::Missing)?)?;
            if found != me {
                return Err(TransportError::OtherNode { found, me });
            }
        }
        Ok(Transport { tls: Some(MutualTls::new(context, naming)), ..plain })
    }

    /// Takes changed stores into use, until the node stops.
    pub fn watch_files(&self, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        let context = self.tls.as_ref().map(|tls| tls.context.clone());
        Box::pin(async move {
            if let Some(context) = context {
                context.watch_files(shutdown).await;
            }
        })
    }

    /// The metrics of a node that accepts.
    pub fn register(&self, metrics: &Metrics) {
        let help = "Open connections to the quorum listener without TLS";
        metrics.register("quorum_plaintext_connections", help, &self.plaintext_connections);
        let help = "Connections, handshakes and calls that the quorum listener has refused";
        metrics.register("quorum_refusals", help, &self.refusals);
    }

    /// `None`: this node has no keystore for the quorum's channel.
    pub fn tls(&self) -> Option<&TlsContext> {
        self.tls.as_ref().map(|tls| &tls.context)
    }

    /// A channel to a controller. The channel connects at its first call, and again after each loss.
    pub fn channel(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.connector())
    }

    /// A channel to a controller that is connected now.
    pub fn connect<'a>(&'a self, endpoint: &'a Endpoint) -> BoxFuture<'a, Result<Channel, DialError>> {
        Box::pin(async move {
            endpoint.connect_with_connector(self.connector()).await.map_err(|error| dial_error(&error))
        })
    }

    fn connector(&self) -> Connector {
        Connector(self.tls.clone().filter(|_| self.mode >= QuorumMode::Dial))
    }

    /// Finds out who has connected. `None`: the connection has ended. The caller limits the time.
    pub fn accept(&self, socket: TcpStream, address: SocketAddr) -> BoxFuture<'_, Option<(Link, Peer)>> {
        Box::pin(async move {
            // Each commit would wait for Nagle's delay. If this fails, the connection works all the same.
            let _ = socket.set_nodelay(true);
            let mut first = [0];
            socket.peek(&mut first).await.ok().filter(|read| *read > 0)?;
            let refused =
                |socket, reason: &str| (Link::new(Stream::Plain(socket), None), Peer::Refused(reason.into()));
            match (first == [TLS_HANDSHAKE], &self.tls) {
                (true, Some(tls)) => {
                    let accepted = tls.accept(socket).await;
                    if let Err(HandshakeError::Refused(reason)) = &accepted {
                        self.note_refusal(address, reason);
                    }
                    accepted.ok()
                }
                // The server answers in plaintext. So the peer learns that a process without TLS lives here.
                (true, None) => {
                    let reason = "the peer speaks TLS, and quorum.ssl.mode of this controller is off";
                    self.note_refusal(address, reason);
                    Some(refused(socket, reason))
                }
                (false, _) if self.mode == QuorumMode::Required => Some(refused(socket, TLS_REQUIRED)),
                (false, _) => {
                    let link = Link::new(Stream::Plain(socket), Some(self.plaintext_connections.clone()));
                    Some((link, Peer::Plaintext))
                }
            }
        })
    }

    /// Counts each refusal, and logs some.
    pub fn note_refusal(&self, peer: SocketAddr, reason: &str) {
        self.refusals.inc();
        if self.refusal_warning.is_due() {
            tracing::warn!(event = "security.refused", %peer, reason, "the quorum listener refuses a peer");
        }
    }
}

/// tonic wraps the error of the connector several times.
fn dial_error(error: &(dyn Error + 'static)) -> DialError {
    match (error.downcast_ref::<DialError>(), error.source()) {
        (Some(ours), _) => ours.clone(),
        (None, Some(source)) => dial_error(source),
        (None, None) => DialError::Unreachable(error.to_string()),
    }
}

fn check_place_of_key(security: &QuorumSecurity) -> Result<(), TransportError> {
    let Some(keystore) = security.keystore.as_ref().and_then(|file| file.canonicalize().ok()) else {
        return Ok(());
    };
    let mut directories = security.log_dirs.iter().filter_map(|directory| directory.canonicalize().ok());
    match directories.find(|directory| keystore.starts_with(directory)) {
        Some(directory) => Err(TransportError::KeyInLogDirectory(directory)),
        None => Ok(()),
    }
}
