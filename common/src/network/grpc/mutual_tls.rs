//! Both sides of the handshake between two nodes.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::codegen::Service;
use tonic::transport::Uri;

use super::transport::RareWarning;
use super::{Link, Naming, Peer};
use crate::network::Stream;
use crate::network::resolver::{self, LookUpError};
use crate::security::node_name::NodeName;
use crate::security::tls::{HandshakeError, TlsContext, refusal};

/// After a change of its stores a node ends one connection of a trusted peer in each such interval, so the quorum
/// keeps its leader.
const REDIAL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, thiserror::Error)]
pub enum DialError {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    LookUp(String),
    /// A process listens at the address.
    #[error("TLS of the quorum failed: {0}")]
    Handshake(String),
}

impl From<io::Error> for DialError {
    fn from(error: io::Error) -> DialError {
        if error.get_ref().is_some_and(|cause| cause.is::<LookUpError>()) {
            return DialError::LookUp(error.to_string());
        }
        refusal(&error).map_or_else(|| DialError::Unreachable(error.to_string()), DialError::Handshake)
    }
}

#[derive(Debug)]
pub(super) struct MutualTls {
    pub context: TlsContext,
    naming: Naming,
    last_redial: Mutex<Instant>,
    failed_dials: RareWarning,
}

impl MutualTls {
    pub fn new(context: TlsContext, naming: Naming) -> Arc<MutualTls> {
        let last_redial = Mutex::new(Instant::now());
        Arc::new(MutualTls { context, naming, last_redial, failed_dials: RareWarning::default() })
    }

    pub async fn accept(self: &Arc<Self>, socket: TcpStream) -> Result<(Link, Peer), HandshakeError> {
        let changes = self.context.store_changes();
        let stream = self.context.accept(socket).await?;
        let peer = match self.naming.identify(stream.peer_certificate().unwrap_or_default()) {
            Ok((name, key)) => Peer::Certified { name, key },
            Err(error) => Peer::Refused(error.to_string().into()),
        };
        let redial = self.time_to_redial(changes, stream.peer_chain().to_vec());
        let mut link = Link::new(stream, None);
        link.end_when(redial);
        Ok((link, peer))
    }

    async fn dial(self: &Arc<Self>, host: &str, socket: TcpStream) -> Result<Link, DialError> {
        let changes = self.context.store_changes();
        let stream = self.context.connect(host, socket).await.map_err(|error| match error {
            HandshakeError::Refused(reason) => DialError::Handshake(reason),
            HandshakeError::Io(error) => error.into(),
        })?;
        // The same CA signs for the brokers, and a broker may run on the host of a controller.
        match self.naming.identify(stream.peer_certificate().unwrap_or_default()) {
            Ok((NodeName::Controller(_), _)) => {}
            Ok((name, _)) => {
                return Err(DialError::Handshake(format!("{name} answers, which is no controller")));
            }
            Err(error) => return Err(DialError::Handshake(format!("at the other side, {error}"))),
        }
        let redial = self.time_to_redial(changes, stream.peer_chain().to_vec());
        let mut link = Link::new(stream, None);
        // In TLS 1.3 only the first read tells that our certificate was refused, and tonic would hide that reason.
        // An HTTP/2 server sends its settings without being asked.
        link.await_first_byte().await?;
        link.end_when(redial);
        Ok(link)
    }

    /// Resolves when a store has changed, and the connection's turn has come. A new keystore counts too, because the
    /// controllers can bar only a key that they have seen. A peer that has lost its trust waits for no turn: a thief
    /// could hold enough connections to keep one for minutes.
    ///
    /// The caller takes `changes` before the handshake, so that a change during the handshake counts.
    fn time_to_redial(
        self: &Arc<Self>,
        mut changes: watch::Receiver<u64>,
        peer_chain: Vec<CertificateDer<'static>>,
    ) -> BoxFuture<'static, ()> {
        let this = self.clone();
        Box::pin(async move {
            // `this` keeps the sender alive.
            let _ = changes.changed().await;
            let mut own_turn = None;
            while this.context.trusts(&peer_chain) {
                let turn = *own_turn.get_or_insert_with(|| this.next_turn());
                tokio::select! {
                    () = sleep_until(turn) => return,
                    _ = changes.changed() => {}
                }
            }
        })
    }

    fn next_turn(&self) -> Instant {
        let mut last = self.last_redial.lock();
        *last = Instant::now().max(*last + REDIAL_INTERVAL);
        *last
    }
}

/// Makes the connections of a tonic channel. tonic's own TLS cannot change its certificate, and its own look-ups
/// remember nothing.
pub(super) struct Connector(pub Option<Arc<MutualTls>>);

impl Service<Uri> for Connector {
    type Response = TokioIo<Link>;
    type Error = DialError;
    type Future = BoxFuture<'static, Result<TokioIo<Link>, DialError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let address = format!("{host}:{}", uri.port_u16().unwrap_or_default());
            let socket = resolver::connect(&address).await?;
            let Some(tls) = tls else { return Ok(TokioIo::new(Link::new(Stream::Plain(socket), None))) };
            let dialled = tls.dial(host, socket).await;
            if let Err(DialError::Handshake(reason)) = &dialled
                && tls.failed_dials.is_due()
            {
                let controller = uri.authority().map(|address| address.as_str());
                tracing::warn!(
                    controller,
                    reason,
                    "TLS with a controller failed; check the quorum.ssl keys of both"
                );
            }
            dialled.map(TokioIo::new)
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::config::Properties;
    use crate::security::Settings;
    use crate::security::authority::{Authority, Holder};
    use crate::security::tls::{TlsSettings, read_truststore};

    fn trusting(authorities: &[&Authority]) -> TlsSettings {
        let pem: String = authorities.iter().map(|authority| authority.certificate()).collect();
        let keys = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", pem.as_str())];
        TlsSettings::read(&Settings::bare(&keys.into_iter().collect::<Properties>())).unwrap()
    }

    #[tokio::test]
    async fn threat_a_peer_of_a_removed_ca_waits_for_no_turn() {
        let [first, second, kept] =
            ["first", "second", "kept"].map(|name| Authority::create(name, 1).unwrap());
        let context = TlsContext::client(trusting(&[&first, &second, &kept])).unwrap();
        let tls = MutualTls::new(context.clone(), Naming { cluster_id: String::new(), rules: None });
        // Many other connections wait already.
        *tls.last_redial.lock() += Duration::from_secs(3600);
        let mut ends = [&first, &second, &kept].map(|authority| {
            let issued = authority.issue(&Holder::server("node", &["host"])).unwrap();
            let chain = read_truststore(issued.certificate.as_bytes(), None).unwrap();
            futures::future::maybe_done(tls.time_to_redial(context.store_changes(), chain))
        });
        let mut have_ended = || ends.each_mut().map(|end| end.now_or_never().is_some());
        assert_eq!(have_ended(), [false, false, false]);
        context.change(&trusting(&[&second, &kept])).unwrap();
        assert_eq!(have_ended(), [true, false, false]);
        context.change(&trusting(&[&kept])).unwrap();
        assert_eq!(have_ended(), [true, true, false], "a connection that has a turn is checked again");
    }
}
