//! Connections to the quorum listener that tell when they end: a broker that was killed has lost its
//! connections long before its session lapses.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use common::ids::BrokerId;
use common::network::grpc::{Link, Peer, Transport};
use common::process::descriptors::{self, Caller};
use common::security::node_name::NodeName;
use futures::{Stream, stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Sleep, sleep, timeout};
use tonic::transport::server::Connected;

use super::ApiContext;
use crate::control::channel::check_peer;
use crate::control::heartbeat::ConnectionId;
use crate::quorum::MetadataListener;

/// After a failed accept: with no descriptor left the next one fails at once, too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Peers send HTTP/2's preface with the first packet. If the preface has not arrived after this time, the controller
/// closes the connection. After the preface, HTTP/2's own pings detect a peer that is gone.
const PREFACE_DEADLINE: Duration = Duration::from_secs(10);
const PREFACE_BYTES: usize = 24;
/// Connections whose peer is not known yet. One more connection ends the oldest, so silent peers keep no node out.
const MAX_OPENING: usize = 1_000;
/// A peer that may make no call keeps its connection for so long. The answer to its first call tells the reason.
const TIME_TO_HEAR_REFUSAL: Duration = Duration::from_millis(500);

/// In the extensions of each request.
#[derive(Clone, Debug)]
pub struct Connection {
    pub id: ConnectionId,
    pub address: SocketAddr,
    pub peer: Peer,
}

/// A stream that reports its end.
pub struct TrackedStream {
    stream: Link,
    connection: Connection,
    context: Arc<ApiContext>,
    preface: Preface,
}

/// What is still missing of it, and how long it is waited for. `None`: it is here.
struct Preface(Option<(usize, Pin<Box<Sleep>>)>);

impl Preface {
    fn awaited(deadline: Duration) -> Preface {
        Preface(Some((PREFACE_BYTES, Box::pin(sleep(deadline)))))
    }

    fn arrived(&mut self, bytes: usize) {
        self.0 = self.0.take().and_then(|(missing, deadline)| {
            missing.checked_sub(bytes).filter(|missing| *missing > 0).map(|missing| (missing, deadline))
        });
    }

    fn poll_overdue(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.0 {
            Some((_, deadline)) => deadline.as_mut().poll(cx),
            None => Poll::Pending,
        }
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        self.context.controller.connection_closed(self.connection.id);
        self.context.pulses.connection_closed(self.connection.id);
    }
}

/// The connections of a listener. Never an error: the server would try again at once.
pub fn incoming(
    listener: TcpListener,
    context: Arc<ApiContext>,
) -> impl Stream<Item = io::Result<TrackedStream>> {
    let acceptor =
        Acceptor { listener, context, last_id: 0, opening: JoinSet::new(), by_age: VecDeque::new() };
    stream::unfold(acceptor, |mut acceptor| async move { Some((Ok(acceptor.next().await), acceptor)) })
}

/// Accepts connections, and never waits for a handshake.
struct Acceptor {
    listener: TcpListener,
    context: Arc<ApiContext>,
    last_id: ConnectionId,
    opening: JoinSet<Option<TrackedStream>>,
    /// The tasks in `opening`, the oldest first.
    by_age: VecDeque<(AbortHandle, SocketAddr)>,
}

impl Acceptor {
    async fn next(&mut self) -> TrackedStream {
        loop {
            tokio::select! {
                (socket, address) = accept(&self.listener, &self.context.transport) => self.begin(socket, address),
                Some(opened) = self.opening.join_next() => if let Ok(Some(stream)) = opened { return stream },
            }
        }
    }

    fn begin(&mut self, socket: TcpStream, address: SocketAddr) {
        self.by_age.retain(|(task, _)| !task.is_finished());
        if self.by_age.len() >= MAX_OPENING
            && let Some((oldest, peer)) = self.by_age.pop_front()
        {
            oldest.abort();
            self.context.transport.note_refusal(peer, "too many connections have not ended their handshake");
        }
        self.last_id += 1;
        let task = self.opening.spawn(open(self.context.clone(), socket, address, self.last_id));
        self.by_age.push_back((task, address));
    }
}

async fn open(
    context: Arc<ApiContext>,
    socket: TcpStream,
    address: SocketAddr,
    id: ConnectionId,
) -> Option<TrackedStream> {
    let preface = Preface::awaited(PREFACE_DEADLINE);
    let (mut stream, peer) =
        timeout(PREFACE_DEADLINE, context.transport.accept(socket, address)).await.ok()??;
    if check_peer(&context.image(), &peer).is_err() {
        stream.end_when(Box::pin(sleep(TIME_TO_HEAR_REFUSAL)));
    } else if let Peer::Certified { name: NodeName::Broker(id), .. } = peer {
        stream.end_when(Box::pin(unregistered(context.listener.clone(), BrokerId(id), peer.clone())));
    }
    let connection = Connection { id, address, peer };
    Some(TrackedStream { stream, connection, context, preface })
}

/// Resolves when the broker loses its registration, or when its key is barred.
async fn unregistered(listener: Arc<MetadataListener>, broker: BrokerId, peer: Peer) {
    let mut committed = listener.publisher().position();
    let mut was_registered = false;
    loop {
        let is_registered = listener.image().brokers.contains_key(&broker);
        let is_barred = check_peer(&listener.image(), &peer).is_err();
        if is_barred || (was_registered && !is_registered) || committed.changed().await.is_err() {
            return;
        }
        was_registered = is_registered;
    }
}

async fn accept(listener: &TcpListener, transport: &Transport) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((socket, address)) if descriptors::is_of_reserve(&socket, Caller::Node) => {
                drop(socket);
                transport.note_refusal(address, descriptors::TOO_FEW);
                sleep(ACCEPT_PAUSE).await;
            }
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(listener = "quorum", "accepting a connection failed: {error}");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Connected for TrackedStream {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl AsyncRead for TrackedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        match Pin::new(&mut self.stream).poll_read(cx, buf) {
            Poll::Pending => self.preface.poll_overdue(cx).map(|()| Err(io::ErrorKind::TimedOut.into())),
            read => {
                self.preface.arrived(buf.filled().len() - before);
                read
            }
        }
    }
}

impl AsyncWrite for TrackedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn a_peer_that_sends_no_preface_times_out() {
        let deadline = Duration::from_millis(20);
        for (sent, is_overdue) in
            [(0, true), (PREFACE_BYTES - 1, true), (PREFACE_BYTES, false), (9_000, false)]
        {
            let mut preface = Preface::awaited(deadline);
            preface.arrived(sent / 2);
            preface.arrived(sent - sent / 2);
            let patience = if is_overdue { Duration::from_secs(60) } else { 2 * deadline };
            let overdue = tokio::time::timeout(patience, poll_fn(|cx| preface.poll_overdue(cx))).await;
            assert_eq!(overdue.is_ok(), is_overdue, "{sent} bytes");
        }
    }
}
