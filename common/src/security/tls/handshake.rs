//! Handshakes on sockets.
//!
//! A Java client stops when it gets an alert, and tries again when the connection only ends. So a refusal must bring
//! its alert to the client, and an overloaded server must send none.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::failure::{EXPIRED, NOT_TLS, OLD_PROTOCOL};
use super::loaded::Server;
use super::{Certificate, HandshakeError};
use crate::network::{ReadAhead, Stream, TlsStream};

const HANDSHAKE_RECORD: u8 = 0x16;
const CLIENT_HELLO: u8 = 1;
const LINGER: Duration = Duration::from_secs(1);

pub(super) async fn connect(
    config: Arc<ClientConfig>,
    host: String,
    socket: TcpStream,
) -> io::Result<Stream> {
    let host =
        ServerName::try_from(host).map_err(|_| io::Error::other(rustls::Error::UnsupportedNameType))?;
    let stream = TlsConnector::from(config).connect(host, ReadAhead::new(socket)).await?;
    Ok(Stream::Tls(TlsStream::new(stream.into())))
}

/// Waits for the first bytes, so that a silent connection costs no session.
pub(super) async fn await_hello(mut socket: TcpStream) -> Result<TcpStream, HandshakeError> {
    let mut head = [0; 11];
    let length = socket.peek(&mut head).await?;
    match head[..length] {
        [] => Err(HandshakeError::Io(io::ErrorKind::UnexpectedEof.into())),
        // A hello of TLS 1.1 or older. rustls would miss an extension first, and send an alert that misleads.
        // A record of fewer than six bytes ends before the version.
        [HANDSHAKE_RECORD, _, _, high, low, CLIENT_HELLO, _, _, _, 3, minor @ 0..=2]
            if u16::from_be_bytes([high, low]) >= 6 =>
        {
            let fatal_alert_protocol_version = [0x15, 3, minor, 0, 2, 2, 70];
            socket.write_all(&fatal_alert_protocol_version).await?;
            linger(socket).await;
            Err(HandshakeError::Refused(OLD_PROTOCOL.to_owned()))
        }
        [HANDSHAKE_RECORD, ..] => Ok(socket),
        // No alert: a Kafka client would take its bytes for the length of an answer of 350 MB.
        _ => Err(HandshakeError::Refused(NOT_TLS.to_owned())),
    }
}

pub(super) async fn accept(
    server: &Server,
    socket: TcpStream,
    turns: &Semaphore,
) -> Result<Stream, HandshakeError> {
    let mut handshake = pin!(async {
        let mut hello = LazyConfigAcceptor::new(Acceptor::default(), ReadAhead::new(socket));
        let start = (&mut hello).await.map_err(|error| (error, hello.take_io()))?;
        let config = server.config_for(&start.client_hello());
        start.into_stream(config).into_fallible().await.map_err(|(error, socket)| (error, Some(socket)))
    });
    // Each step computes signatures. Without turns, a thousand steps could stand before a request in the queue of the
    // runtime. A handshake that waits for its client holds no turn.
    let outcome = loop {
        let turn = turns.acquire().await;
        tokio::task::yield_now().await;
        if let Poll::Ready(outcome) = futures::poll!(&mut handshake) {
            break outcome;
        }
        drop(turn);
        futures::pending!();
    };
    let stream = match outcome {
        Ok(stream) => stream,
        Err((error, socket)) => {
            if let Some(socket) = socket {
                linger(socket.into_socket()).await;
            }
            return Err(error.into());
        }
    };
    let stream = TlsStream::new(stream.into());
    let (resumed, stream) = (stream.is_resumed(), Stream::Tls(stream));
    // Each resumed session brings a new ticket. Without this check a certificate would work for ever.
    if resumed && stream.peer_certificate().is_some_and(has_expired) {
        return Err(HandshakeError::Refused(EXPIRED.to_owned()));
    }
    Ok(stream)
}

fn has_expired(certificate: &[u8]) -> bool {
    Certificate::parse(certificate).is_none_or(|parsed| parsed.not_after < UnixTime::now().as_secs() as i64)
}

/// If a socket closes with unread bytes, the system resets the connection, and the peer loses the alert.
async fn linger(mut socket: TcpStream) {
    if socket.shutdown().await.is_ok() {
        let mut ignored = vec![0; 4096];
        let peer_closes = async { while let Ok(1..) = socket.read(&mut ignored).await {} };
        tokio::time::timeout(LINGER, peer_closes).await.unwrap_or_default();
    }
}
