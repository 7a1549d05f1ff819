//! The one HTTP/1.1 server, for metrics, the controllers' API and the console. A connection carries one request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, HeaderName, Request};
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::limits::ConnectionCounts;
use super::lobby::Lobby;
use super::{Entrance, LoginLimits};
use crate::process::descriptors::{self, Caller};
use crate::process::telemetry::{LineLimit, StatusSlot, status_pages};
use crate::security::tls::HandshakeError;

/// For the TLS handshake, and again for the request line with its headers.
const OPENING_TIMEOUT: Duration = Duration::from_secs(10);
/// If all places are taken, a connection that was silent for this time gives way to a new connection.
const SILENCE: Duration = Duration::from_secs(3);
const LINGER: Duration = Duration::from_secs(1);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const METRICS: HttpLimits =
    HttpLimits { connections: 64, head_bytes: 8 << 10, timeout: Duration::from_secs(5), uses_reserve: true };

#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Further clients wait in the listener's backlog.
    pub connections: usize,
    /// The request line with its headers. At least 8 KiB.
    pub head_bytes: usize,
    /// For a whole request and its answer.
    pub timeout: Duration,
    /// The server also answers when the process is short of file descriptors.
    pub uses_reserve: bool,
}

/// An extension of each request.
#[derive(Clone, Debug)]
pub struct HttpPeer {
    pub address: SocketAddr,
    /// From the client's certificate on an SSL listener.
    pub user: Option<String>,
}

/// A header that is not text counts as empty, and not as absent.
pub fn text_of(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Serves a daemon's `metrics.listener` until `shutdown`.
pub fn serve_status(
    listener: TcpListener,
    slot: StatusSlot,
    shutdown: CancellationToken,
) -> impl Future<Output = ()> + Send + 'static {
    let serving = serve(listener, Entrance::plaintext("metrics"), status_pages(&slot), METRICS);
    async move {
        shutdown.run_until_cancelled(futures::future::join(serving, slot.await_in_sync())).await;
    }
}

/// Serves until the caller drops the future, which ends all connections too.
pub fn serve(
    listener: TcpListener,
    entrance: Entrance,
    router: Router,
    limits: HttpLimits,
) -> BoxFuture<'static, ()> {
    // Each request brings its own login, so a connection never leaves the lobby.
    let lobby = Lobby::new(LoginLimits {
        connections: limits.connections,
        timeout: limits.timeout,
        silence: SILENCE,
        large_bytes: usize::MAX,
    });
    let server = Arc::new(Server { entrance, router, limits, log_lines: LineLimit::default() });
    Box::pin(async move {
        let (counts, mut connections) = (Arc::<ConnectionCounts>::default(), JoinSet::new());
        for id in 0..u64::MAX {
            let (socket, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!("accepting an HTTP connection failed: {error}");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let has_room = limits.uses_reserve || !descriptors::is_of_reserve(&socket, Caller::Client);
            let Some(slot) = counts.admit(address.ip(), &server.entrance.connections).filter(|_| has_room)
            else {
                tracing::debug!(%address, "HTTP connection refused: too many");
                continue;
            };
            let (place, server) = (lobby.enter(id, || false).await, server.clone());
            while connections.try_join_next().is_some() {}
            connections.spawn(async move {
                let _slot = slot;
                if place.limit(server.answer(socket, address)).await.is_none() {
                    tracing::debug!(%address, "an HTTP request took too long");
                }
            });
        }
    })
}

struct Server {
    entrance: Entrance,
    router: Router,
    limits: HttpLimits,
    log_lines: LineLimit,
}

impl Server {
    async fn answer(&self, socket: TcpStream, address: SocketAddr) {
        let (mut stream, user) = match timeout(OPENING_TIMEOUT, self.entrance.enter(socket)).await {
            Ok(Ok(entered)) => entered,
            Ok(Err(HandshakeError::Refused(reason))) => {
                if let Some(left_out) = self.log_lines.pass() {
                    tracing::info!(event = "security.refused", listener = %self.entrance.name, peer = %address,
                        left_out, "TLS handshake failed: {reason}");
                }
                return;
            }
            Ok(Err(HandshakeError::Io(_))) | Err(_) => return,
        };
        let (peer, routes) = (HttpPeer { address, user }, TowerToHyperService::new(self.router.clone()));
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer.clone());
            routes.call(request)
        });
        let exchange = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .max_buf_size(self.limits.head_bytes)
            .timer(TokioTimer::new())
            .header_read_timeout(OPENING_TIMEOUT)
            .serve_connection(TokioIo::new(&mut stream), service);
        if let Err(error) = exchange.await {
            tracing::debug!(%address, "an HTTP request failed: {error}");
        }
        // If a socket closes with unread bytes, the system resets the connection, and the client loses its refusal.
        let linger = async {
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER, linger).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::process::telemetry::{Metrics, Status};

    struct Ready(Arc<AtomicBool>);

    impl Status for Ready {
        fn readiness(&self) -> Result<(), String> {
            if self.0.load(Ordering::SeqCst) { Ok(()) } else { Err("fenced".to_owned()) }
        }

        fn caught_up(&self) -> Result<(), String> {
            Ok(())
        }

        fn metadata(&self) -> String {
            "offset 7\n".to_owned()
        }
    }

    async fn start(ready: Arc<AtomicBool>) -> (SocketAddr, CancellationToken, tokio::task::JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shutdown = CancellationToken::new();
        let slot = StatusSlot::default();
        slot.fill(Metrics::new(), Ready(ready));
        let server = tokio::spawn(serve_status(listener, slot, shutdown.clone()));
        (address, shutdown, server)
    }

    async fn ask(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn paths_are_answered_and_nothing_else_is() {
        let ready = Arc::new(AtomicBool::new(false));
        let (address, shutdown, server) = start(ready.clone()).await;
        let get = async |path: &str| ask(address, &format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n")).await;
        assert!(get("/livez").await.starts_with("HTTP/1.1 200 OK\r\n"));
        let not_ready = get("/readyz").await;
        assert!(
            not_ready.starts_with("HTTP/1.1 503 ") && not_ready.ends_with("\r\n\r\nfenced\n"),
            "{not_ready}"
        );
        ready.store(true, Ordering::SeqCst);
        assert!(get("/readyz").await.starts_with("HTTP/1.1 200 "));
        let metrics = get("/metrics?x=y").await;
        assert!(metrics.contains("openmetrics-text") && metrics.ends_with("# EOF\n"), "{metrics}");
        assert!(get("/metadata").await.ends_with("\r\n\r\noffset 7\n"));
        assert!(get("/etc/passwd").await.starts_with("HTTP/1.1 404 "));
        let head = ask(address, "HEAD /livez HTTP/1.1\r\n\r\n").await;
        assert!(head.contains("content-length: 3\r\n") && head.ends_with("\r\n\r\n"), "{head}");
        for (request, status) in [
            ("POST /metrics HTTP/1.1\r\n\r\n", "405"),
            ("GET /metrics\r\n\r\n", "400"),
            ("GET / a HTTP/1.1\r\n\r\n", "400"),
        ] {
            let answer = ask(address, request).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{request:?}: {answer}");
        }
        shutdown.cancel();
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_head_without_end_is_refused() {
        let (address, _shutdown, _server) = start(Arc::new(AtomicBool::new(true))).await;
        let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(METRICS.head_bytes));
        let answer = ask(address, long.get(..METRICS.head_bytes).unwrap()).await;
        assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
    }

    #[tokio::test]
    async fn silent_clients_fill_all_places_only_for_a_while() {
        let (address, _shutdown, _server) = start(Arc::new(AtomicBool::new(true))).await;
        let (began, mut silent) = (std::time::Instant::now(), Vec::new());
        for _ in 0..METRICS.connections {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(ask(address, "GET /livez HTTP/1.1\r\n\r\n").await.starts_with("HTTP/1.1 200 "));
        assert!(began.elapsed() >= SILENCE);
    }
}
