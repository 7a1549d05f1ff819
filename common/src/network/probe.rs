//! A node's test connection to one of its own listeners, which shows whether a bootstrap listener is really open or
//! closed to clients (ADR 128). The listener knows the connection by its address, and closes it before any handshake.
//! So it needs no credentials, and appears in no log, metric or quota.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reception {
    Admitted,
    /// The listener is at its limit of connections or of open files.
    NoRoom,
    /// The port accepts connections, though this process does not serve it.
    Stranger,
    Refused,
    /// The port has neither accepted nor refused the connection, as behind a firewall.
    Dropped,
}

#[derive(Debug)]
struct Expected {
    from: SocketAddr,
    has_room: oneshot::Sender<bool>,
}

/// Clones share the test connection, of which there is one at a time.
#[derive(Clone, Debug, Default)]
pub struct Probe(Arc<Mutex<Option<Expected>>>);

impl Probe {
    /// `None`: nothing was observed, for example because the listener is too busy.
    pub async fn connect(&self, listener: SocketAddr, is_served: bool) -> Option<Reception> {
        let socket = local_socket(listener).ok()?;
        let from = socket.local_addr().ok()?;
        let mut to = from;
        to.set_port(listener.port());
        let (has_room, told) = oneshot::channel();
        *self.0.lock() = Some(Expected { from, has_room });
        let reception = match timeout(CONNECT_TIMEOUT, socket.connect(to)).await {
            Ok(Ok(_open)) if is_served => match timeout(ACCEPT_TIMEOUT, told).await {
                Ok(Ok(true)) => Some(Reception::Admitted),
                Ok(Ok(false)) => Some(Reception::NoRoom),
                _ => None,
            },
            Ok(Ok(_)) => Some(Reception::Stranger),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Some(Reception::Refused),
            _ => Some(Reception::Dropped),
        };
        *self.0.lock() = None;
        reception
    }

    /// `false`: the connection is that of a client.
    pub(super) fn answers(&self, peer: SocketAddr, has_room: impl FnOnce() -> bool) -> bool {
        let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let own = self.0.lock().take_if(|expected| canonical(expected.from) == canonical(peer));
        own.is_some_and(|own| own.has_room.send(has_room()).is_ok())
    }
}

/// On the listener's own address, or on the loopback address if it listens on all.
fn local_socket(mut listener: SocketAddr) -> io::Result<TcpSocket> {
    let bound = |address: SocketAddr| -> io::Result<TcpSocket> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.bind(address)?;
        Ok(socket)
    };
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    listener.set_port(0);
    if !listener.ip().is_unspecified() {
        bound(listener)
    } else if listener.is_ipv4() {
        bound(loopback)
    } else {
        // Many containers can listen on all IPv6 addresses, but have none.
        bound(SocketAddr::from((Ipv6Addr::LOCALHOST, 0))).or_else(|_| bound(loopback))
    }
}
