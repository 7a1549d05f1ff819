//! The socket side of both daemons: Kafka's framing (a 4-byte length, then the request), limits, and
//! replies in the order of requests. Knows nothing of Kafka beyond that length and the API key behind it.
//!
//! One task per connection does everything: it reads a frame, polls the handler's future once, keeps what is not
//! answered yet in an ordered queue, and writes answers from its head. A request begins when all earlier requests have
//! their answers, unless the handler lets the requests overlap. The task stops reading while the client does not take
//! its answers.

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::config::SecurityProtocol;

mod connection;
mod entrance;
pub mod grpc;
pub mod http;
pub mod http_client;
mod limits;
mod listener;
mod lobby;
mod pending;
pub mod ports;
pub mod probe;
mod read;
pub mod resolver;
mod staggered;
mod stream;
mod tls_stream;
mod write;

pub use connection::TIME_SLICE;
pub use entrance::{Entrance, Entrances};
pub use limits::{InFlightBytes, Limits, Share};
pub use listener::{BACKLOG, bind, serve};
pub use lobby::LoginLimits;
pub use read::Frame;
pub use staggered::Staggered;
pub use stream::Stream;
pub(crate) use tls_stream::{ReadAhead, TlsStream};
pub use write::Chunk;

/// What a request is answered with.
#[derive(Debug)]
pub enum Reply {
    /// The response, without its length: the connection adds that.
    Send(Vec<Chunk>),
    /// The last response of the connection.
    SendAndClose(Vec<Chunk>),
    /// No response, as Kafka's produce with acks=0 wants it.
    None,
    /// The connection is closed after the answers of earlier requests.
    Close,
}

impl From<Bytes> for Reply {
    fn from(response: Bytes) -> Reply {
        Reply::Send(vec![Chunk::Bytes(response)])
    }
}

/// Facts of a connection, fixed when it is accepted.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// Unique within the process.
    pub id: u64,
    pub peer: SocketAddr,
    pub local: SocketAddr,
    pub listener_name: Arc<str>,
    pub protocol: SecurityProtocol,
    /// From the client's certificate on an SSL listener.
    pub user: Option<String>,
    /// If this is cancelled, the connection reads no further request, and ends after its last answer.
    pub dismissal: CancellationToken,
}

/// Answers requests.
pub trait Handler: Send + Sync + 'static {
    /// What the handler keeps per connection.
    type Connection: Send + Sync + 'static;

    fn connected(&self, info: ConnectionInfo) -> Self::Connection;

    /// `false`: the listener closes the new connection without reading from it.
    fn admits(&self, _address: IpAddr) -> bool {
        true
    }

    /// A TLS handshake has failed, and another try would fail in the same way.
    fn handshake_refused(&self, _listener: &str, _why: &str) {}

    /// For how long from now the connection reads no further request. Answers still go out. The connection asks when a
    /// request has begun, and again when its answer is ready.
    fn muted_for(&self, _connection: &Self::Connection) -> Option<Duration> {
        None
    }

    /// `Some`: a login or its renewal is under way. The connection then reads a frame only after all earlier frames are
    /// answered, and only up to this length. The connection asks at its start, and whenever it asks for `muted_for`.
    fn login_frame_bytes(&self, _connection: &Self::Connection) -> Option<usize> {
        None
    }

    /// Stays `true` during a renewal of the login.
    fn is_logged_in(&self, _connection: &Self::Connection) -> bool {
        true
    }

    /// `Some`: the connection runs on that runtime from now on, and does not come back.
    fn moves_to(&self, _connection: &Self::Connection) -> Option<Handle> {
        None
    }

    /// `Some`: a client that takes no byte of its answers is closed after this time, even before it counts as idle.
    fn longest_stall(&self, _connection: &Self::Connection) -> Option<Duration> {
        None
    }

    /// Whether a request may begin while earlier requests with the same API key have no answer yet.
    fn overlaps(&self, _api_key: i16) -> bool {
        false
    }

    /// If requests overlap, what must happen in the order of requests has to happen before the future first waits.
    fn handle(
        &self,
        connection: &Arc<Self::Connection>,
        frame: Frame,
    ) -> impl Future<Output = Reply> + Send + 'static;

    /// The client has closed its side. Requests that have begun still run to their end.
    fn hung_up(&self, _connection: &Arc<Self::Connection>) {}

    /// The connection is gone; futures that were not finished have been dropped.
    fn disconnected(&self, _connection: &Arc<Self::Connection>) {}
}

#[cfg(test)]
mod secured_tests;
#[cfg(test)]
mod tests;
