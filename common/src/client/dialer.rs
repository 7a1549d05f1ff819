//! How to connect to a Kafka port. Followers, mirrors, the command and the tests all do it with a `Dialer`, so that
//! security settings have one place.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::Connection;
use super::error::ClientError;
use super::identity::NodeIdentity;
use super::login::Applicant;
use super::reach::{Reach, host_of, resolve};
use super::security::Security;
use crate::network::Stream;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// For opening the address after its look-up, and once more for each step of TLS, negotiation and login.
    pub connect: Duration,
    /// For each call that has no timeout of its own.
    pub request: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts { connect: Duration::from_secs(10), request: Duration::from_secs(30) }
    }
}

#[derive(Clone, Debug)]
pub struct Dialer {
    /// How the other side's logs and quotas name this client.
    pub client_id: Arc<str>,
    /// How this client names its software. A broker sends no client of Kagami's own software to another cluster.
    pub software: &'static str,
    pub timeouts: Timeouts,
    /// If a node announces a longer response, the connection ends before anything is allocated for it.
    pub max_response_bytes: usize,
    /// For one large response after the other: the next response takes the buffer of the last one, if nobody
    /// holds on to that.
    pub keep_buffer: bool,
    pub security: Security,
    /// `None`: every address is allowed.
    pub reach: Option<Reach>,
}

impl Dialer {
    pub fn new(client_id: impl Into<Arc<str>>) -> Dialer {
        Dialer {
            client_id: client_id.into(),
            software: protocol::api::CLIENT_SOFTWARE_NAME,
            timeouts: Timeouts::default(),
            max_response_bytes: 100 * 1024 * 1024,
            keep_buffer: false,
            security: Security::default(),
            reach: None,
        }
    }

    /// Connects to the node at `address`, whichever node it is, and asks which versions it serves.
    pub async fn connect(&self, address: &str) -> Result<Connection, ClientError> {
        self.connect_expecting(address, None).await
    }

    /// As `connect`, to a node of this program's own cluster: a node that does not prove its identity is
    /// refused. Addresses are reused, and two clusters that mirror each other share topic ids and often node ids.
    pub async fn connect_to_node(
        &self,
        address: &str,
        node: NodeIdentity,
    ) -> Result<Connection, ClientError> {
        let connection = self.connect_expecting(address, Some(&node)).await?;
        if connection.has_proved_identity() {
            return Ok(connection);
        }
        Err(ClientError::Unproved { address: address.to_owned(), node })
    }

    /// As `connect`. Where `node` is given, another node is refused; a node that is too old to say who it is
    /// leaves `has_proved_identity` false.
    pub fn connect_expecting<'a>(
        &'a self,
        address: &'a str,
        node: Option<&'a NodeIdentity>,
    ) -> BoxFuture<'a, Result<Connection, ClientError>> {
        Box::pin(self.establish(address, node))
    }

    async fn establish(&self, address: &str, node: Option<&NodeIdentity>) -> Result<Connection, ClientError> {
        let stream = open(address, self.reach.as_ref(), self.timeouts.connect).await?;
        let peer = stream
            .peer_addr()
            .map_err(|source| ClientError::Connect { address: address.to_owned(), source })?;
        if let (Some(account), Some(reach)) = (&self.security.account, &self.reach) {
            let checked = account.check_host(&reach.access, host_of(address), peer.ip());
            checked.map_err(|reason| ClientError::Forbidden { address: address.to_owned(), reason })?;
        }
        let mut connection = Connection::new(self.encrypt(address, stream).await?, address, peer, self);
        connection.negotiate(node, self.timeouts.connect).await?;
        if let Some(account) = &self.security.account {
            let applicant = Applicant { account: account.clone(), reach: self.reach.clone() };
            connection.log_in(Arc::new(applicant), self.timeouts.connect).await?;
            // Before the login a node need not check whether it is the node that is meant.
            connection.negotiate(node, self.timeouts.connect).await?;
        }
        Ok(connection)
    }

    async fn encrypt(&self, address: &str, socket: TcpStream) -> Result<Stream, ClientError> {
        let Some(tls) = &self.security.tls else { return Ok(Stream::Plain(socket)) };
        let handshake = timeout(self.timeouts.connect, tls.dial(host_of(address), socket)).await;
        let (address, api) = (address.to_owned(), "the TLS handshake");
        match handshake {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => {
                Err(ClientError::of_tls(&address, &error).unwrap_or(ClientError::Closed { address, api }))
            }
            Err(_) => Err(ClientError::Timeout { address, api, timeout: self.timeouts.connect }),
        }
    }
}

/// Tries each address the name resolves to within one timeout, which begins after the look-up.
pub async fn open(address: &str, reach: Option<&Reach>, timeout: Duration) -> Result<TcpStream, ClientError> {
    let candidates = resolve(address, reach).await?;
    tokio::time::timeout(timeout, crate::network::resolver::connect_to_any(candidates, timeout / 2))
        .await
        .map_err(|_| ClientError::ConnectTimeout { address: address.to_owned(), timeout })?
        .map_err(|source| ClientError::Connect { address: address.to_owned(), source })
}
