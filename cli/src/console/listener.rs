//! The console's socket, with or without TLS.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use common::network::Stream;
use common::security::tls::TlsContext;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::net::TcpListener;
use tokio::time::timeout;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const MOST_HANDSHAKES: usize = 256;

pub struct Listener {
    socket: TcpListener,
    tls: Option<TlsContext>,
    /// Side by side, so that a client that says nothing keeps nobody out.
    handshakes: FuturesUnordered<BoxFuture<'static, Option<(Stream, SocketAddr)>>>,
}

impl Listener {
    pub fn new(socket: TcpListener, tls: Option<TlsContext>) -> Listener {
        Listener { socket, tls, handshakes: FuturesUnordered::new() }
    }
}

impl axum::serve::Listener for Listener {
    type Io = Stream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Stream, SocketAddr) {
        loop {
            let has_room = self.handshakes.len() < MOST_HANDSHAKES;
            tokio::select! {
                (socket, peer) = axum::serve::Listener::accept(&mut self.socket), if has_room => {
                    let Some(tls) = &self.tls else { return (Stream::Plain(socket), peer) };
                    let handshake = timeout(HANDSHAKE_TIMEOUT, tls.accept(socket));
                    self.handshakes.push(Box::pin(async move { Some((handshake.await.ok()?.ok()?, peer)) }));
                }
                Some(ended) = self.handshakes.next() => {
                    if let Some(accepted) = ended {
                        return accepted;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}
