//! Accepts connections within the limits, and ends them at shutdown.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::connection::Connection;
use super::limits::{ConnectionCounts, ConnectionSlot, Limits};
use super::lobby::{Lobby, Place};
use super::stream::Stream;
use super::{ConnectionInfo, Entrance, Handler};
use crate::config::SecurityProtocol;
use crate::process::descriptors::{self, Caller};
use crate::process::task::spawn_on;
use crate::process::telemetry::LineLimit;
use crate::rate::Bucket;
use crate::security::tls::{HandshakeError, TlsContext};

/// Answers that are pending at shutdown have this long to go out.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// Out of descriptors or memory: accepting again at once would only spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A client that is not admitted hears so only after this time. Else the client would connect again at once.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The wait of a listener that has reached `max.connection.creation.rate`.
const RATE_PAUSE: Duration = Duration::from_millis(10);
/// If the system's queue of new connections is full, a client tries again only after seconds. The system lowers this
/// length to its own limit.
pub const BACKLOG: i32 = 65_535;

static NEXT_CONNECTION_ID: AtomicU64 = AtomicU64::new(1);

/// Binds a listener; an empty host means every address, IPv4 and IPv6.
pub async fn bind(host: &str, port: u16) -> io::Result<TcpListener> {
    let listener = bind_address(host, port).await?;
    SockRef::from(&listener).listen(BACKLOG)?;
    Ok(listener)
}

async fn bind_address(host: &str, port: u16) -> io::Result<TcpListener> {
    if !host.is_empty() {
        return TcpListener::bind((host, port)).await;
    }
    match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Ok(listener) => Ok(listener),
        // A machine without IPv6.
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await
        }
        Err(error) => Err(error),
    }
}

/// Serves a listener until `shutdown`: then no request is read any more, pending answers go out, and
/// all connections end.
pub async fn serve<H: Handler>(
    listener: TcpListener,
    entrance: Entrance,
    handler: Arc<H>,
    limits: Limits,
    shutdown: CancellationToken,
) {
    let name = entrance.name.clone();
    let mut connections = JoinSet::new();
    if let Some(tls) = &entrance.tls {
        connections.spawn(tls.watch_files(shutdown.clone()));
    }
    let door = Arc::new(Door::new(entrance, limits, shutdown.clone()));
    'serving: loop {
        // This future may hold a socket that waits for room, so the end of another connection must not drop it.
        let mut next = pin!(door.next(&listener));
        let accepted = loop {
            tokio::select! {
                () = shutdown.cancelled() => break 'serving,
                Some(ended) = connections.join_next(), if !connections.is_empty() => report(ended),
                accepted = &mut next => break accepted,
            }
        };
        connections.spawn(connection(accepted, door.clone(), handler.clone()));
    }
    drop(listener);
    let drained = async {
        while let Some(ended) = connections.join_next().await {
            report(ended);
        }
    };
    if tokio::time::timeout(SHUTDOWN_GRACE, drained).await.is_err() {
        tracing::debug!(listener = %name, "{} connections cut at shutdown", connections.len());
        connections.shutdown().await;
    }
}

/// What the connections of one listener share.
struct Door {
    entrance: Entrance,
    limits: Arc<Limits>,
    shutdown: CancellationToken,
    counts: Arc<ConnectionCounts>,
    lobby: Arc<Lobby>,
    opened: Instant,
    new_connections: Mutex<Bucket>,
    log_lines: LineLimit,
    /// Apart from `log_lines`, so that failed handshakes hide no lack of descriptors.
    descriptor_warnings: LineLimit,
}

struct Accepted {
    id: u64,
    socket: TcpStream,
    peer: SocketAddr,
    slot: ConnectionSlot,
    /// `None`: the listener has no login.
    place: Option<Place>,
}

impl Door {
    fn new(entrance: Entrance, limits: Limits, shutdown: CancellationToken) -> Door {
        Door {
            lobby: Lobby::new(limits.before_login.within(entrance.connections.total)),
            new_connections: Mutex::new(Bucket::full(
                entrance.connections.per_second.max(1) as f64,
                1_000,
                0,
            )),
            log_lines: LineLimit::default(),
            descriptor_warnings: LineLimit::default(),
            counts: Arc::default(),
            opened: Instant::now(),
            limits: Arc::new(limits),
            entrance,
            shutdown,
        }
    }

    /// The next connection that the limits admit. No handshake runs here.
    async fn next(&self, listener: &TcpListener) -> Accepted {
        let name = &self.entrance.name;
        loop {
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(listener = %name, "accepting a connection failed: {error}");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let has_room = !descriptors::is_of_reserve(&socket, Caller::Client);
            if self
                .entrance
                .probe
                .answers(peer, || has_room && self.counts.has_room(&self.entrance.connections))
            {
                continue;
            }
            let slot = has_room.then(|| self.counts.admit(peer.ip(), &self.entrance.connections));
            let Some(slot) = slot.flatten() else {
                self.limits.metrics.connections_refused.inc();
                if has_room {
                    tracing::debug!(listener = %name, %peer, "connection refused: too many");
                } else if let Some(left_out) = self.descriptor_warnings.pass() {
                    tracing::warn!(listener = %name, %peer, left_out, "connection refused: {}", descriptors::TOO_FEW);
                }
                continue;
            };
            while !self.take_one(&self.new_connections) {
                tokio::time::sleep(RATE_PAUSE).await;
            }
            let id = NEXT_CONNECTION_ID.fetch_add(1, Ordering::Relaxed);
            let place = match self.entrance.protocol {
                SecurityProtocol::Plaintext => None,
                _ => Some(
                    self.lobby
                        .enter(id, || self.entrance.tls.as_ref().is_some_and(TlsContext::is_busy))
                        .await,
                ),
            };
            self.limits.metrics.connections_accepted.inc();
            return Accepted { id, socket, peer, slot, place };
        }
    }

    fn take_one(&self, bucket: &Mutex<Bucket>) -> bool {
        let mut bucket = bucket.lock();
        bucket.refill(self.opened.elapsed().as_millis() as u64);
        let has_one = bucket.credit() >= 1.0;
        if has_one {
            bucket.take(1.0);
        }
        has_one
    }

    /// `None`: the client was too slow.
    async fn in_time<T>(&self, place: Option<&Place>, step: impl Future<Output = T>) -> Option<T> {
        let Some(place) = place else { return Some(step.await) };
        let outcome = Box::pin(place.limit(step)).await;
        if outcome.is_none() {
            self.limits.metrics.logins_too_slow.inc();
        }
        outcome
    }

    async fn open<H: Handler>(
        &self,
        id: u64,
        socket: TcpStream,
        peer: SocketAddr,
        handler: &H,
    ) -> Option<(Stream, ConnectionInfo)> {
        let Entrance { name, protocol, .. } = &self.entrance;
        let opening = async {
            socket.set_nodelay(true)?;
            SockRef::from(&socket).set_keepalive(true)?;
            Ok::<_, HandshakeError>((socket.local_addr()?, self.entrance.enter(socket).await?))
        };
        match self.shutdown.run_until_cancelled(opening).await? {
            Ok((local, (stream, user))) => {
                let (listener_name, protocol) = (name.clone(), *protocol);
                let dismissal = self.shutdown.child_token();
                let info = ConnectionInfo { id, peer, local, listener_name, protocol, user, dismissal };
                return Some((stream, info));
            }
            Err(HandshakeError::Io(error)) => tracing::debug!(%peer, "connection lost: {error}"),
            Err(HandshakeError::Refused(reason)) => {
                self.limits.metrics.tls_handshakes_failed.inc();
                handler.handshake_refused(name, &reason);
                if let Some(left_out) = self.log_lines.pass() {
                    tracing::info!(event = "security.refused", listener = %name, %peer, left_out,
                        "TLS handshake failed: {reason}");
                }
            }
        }
        None
    }
}

async fn connection<H: Handler>(accepted: Accepted, door: Arc<Door>, handler: Arc<H>) {
    let Accepted { id, socket, peer, slot: _slot, place } = accepted;
    if !handler.admits(peer.ip()) {
        tracing::debug!(%peer, "connection not admitted");
        drop(place);
        door.shutdown.run_until_cancelled(tokio::time::sleep(REFUSAL_DELAY)).await;
        return;
    }
    let opening = Box::pin(door.open(id, socket, peer, &*handler));
    let Some((stream, info)) = door.in_time(place.as_ref(), opening).await.flatten() else { return };
    let span = tracing::debug_span!("connection", listener = %info.listener_name, id, %peer);
    let (limits, shutdown) = (door.limits.clone(), info.dismissal.clone());
    let context = Arc::new(handler.connected(info));
    let _open = Open::new(&*handler, &context, &door.limits);
    let mut running = Box::pin(
        Connection::new(stream, handler.clone(), context.clone(), limits, shutdown).run().instrument(span),
    );
    // A login moves on only while its connection runs, so one look after each poll is enough.
    let logged_in = poll_fn(|task| match running.as_mut().poll(task) {
        Poll::Ready(()) => Poll::Ready(false),
        Poll::Pending if handler.is_logged_in(&context) => Poll::Ready(true),
        Poll::Pending => Poll::Pending,
    });
    if door.in_time(place.as_ref(), logged_in).await != Some(true) {
        return;
    }
    drop(place);
    let moved = poll_fn(|task| match running.as_mut().poll(task) {
        Poll::Ready(()) => Poll::Ready(None),
        Poll::Pending => {
            handler.moves_to(&context).map_or(Poll::Pending, |runtime| Poll::Ready(Some(runtime)))
        }
    });
    if let Some(runtime) = moved.await {
        // This task stays the owner, so the connection keeps its slot and ends with its listener.
        let _ = AbortOnDropHandle::new(spawn_on(&runtime, "connection", running)).await;
    }
}

/// However the connection ends, also by a panic or by being aborted, the handler hears of it.
struct Open<'a, H: Handler> {
    handler: &'a H,
    context: &'a Arc<H::Connection>,
    limits: &'a Limits,
}

impl<'a, H: Handler> Open<'a, H> {
    fn new(handler: &'a H, context: &'a Arc<H::Connection>, limits: &'a Limits) -> Open<'a, H> {
        limits.metrics.connections.inc();
        Open { handler, context, limits }
    }
}

impl<H: Handler> Drop for Open<'_, H> {
    fn drop(&mut self) {
        self.limits.metrics.connections.dec();
        self.handler.disconnected(self.context);
    }
}

fn report(ended: Result<(), tokio::task::JoinError>) {
    match ended {
        Err(error) if error.is_panic() => tracing::error!("a connection's task panicked: {error}"),
        _ => {}
    }
}
