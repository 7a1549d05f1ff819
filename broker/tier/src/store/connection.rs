//! One HTTP connection to the store. It has no task: the request that uses it drives it, and a drop closes it.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use common::client::{ClientError, open_socket};
use common::network::Stream;
use common::process::telemetry::reason;
use common::security::endpoint::Url;
use common::security::tls::{HandshakeError, TlsContext};
use futures::FutureExt;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use http_body_util::BodyExt;
use hyper::Response;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use object_store::client::{HttpRequest, HttpRequestBody};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::error::StoreError;
use super::proxy::Proxy;

/// Each connection has such a buffer. It also limits the head of an answer.
const BUFFER_BYTES: usize = 128 << 10;
const LONGEST_REFUSAL_BYTES: usize = 64 << 10;
/// The time-out is counted in looks, so a pause of this process does not count against the store.
const LOOKS: u32 = 10;

pub(super) enum Failure {
    /// The connection ended before an answer began. A server may close an idle connection at any time.
    Closed(StoreError),
    Other(StoreError),
}

pub(super) struct Connection {
    sender: SendRequest<HttpRequestBody>,
    driver: Fuse<BoxFuture<'static, ()>>,
    has_moved: Arc<AtomicBool>,
}

impl Connection {
    pub async fn open(
        url: &Url,
        tls: Option<&TlsContext>,
        proxy: Option<&Proxy>,
        timeout: Duration,
    ) -> Result<Connection, StoreError> {
        let address = url.address();
        let failed = |why: &dyn std::error::Error| StoreError::Unavailable(reason(why));
        let unreached = |error| match error {
            ClientError::Connect { source, .. } => {
                StoreError::Unavailable(format!("cannot connect to {address}: {source}"))
            }
            ClientError::ConnectTimeout { .. } => silence(&address, timeout),
            other => failed(&other),
        };
        let socket = match proxy {
            Some(proxy) => Box::pin(proxy.tunnel(timeout)).await?,
            None => open_socket(&address, None, timeout).await.map_err(unreached)?,
        };
        let stream = match tls {
            None => Stream::Plain(socket),
            Some(tls) => match tokio::time::timeout(timeout, tls.connect(url.host(), socket)).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(HandshakeError::Refused(why))) => return Err(StoreError::Tls(why)),
                Ok(Err(error)) => return Err(failed(&error)),
                Err(_) => return Err(silence(&address, timeout)),
            },
        };
        let has_moved = Arc::new(AtomicBool::new(false));
        let watched = TokioIo::new(Watched { stream, has_moved: has_moved.clone() });
        let handshake = Builder::new().max_buf_size(BUFFER_BYTES).handshake(watched).await;
        let (sender, driver) = handshake.map_err(|error| failed(&error))?;
        // The request gets the error too.
        Ok(Connection { sender, driver: driver.map(drop).boxed().fuse(), has_moved })
    }

    pub fn is_open(&self) -> bool {
        !self.driver.is_terminated()
    }

    /// Reads the whole answer. After a failure, the connection is of no more use.
    pub async fn exchange(
        &mut self,
        request: HttpRequest,
        most_bytes: usize,
        address: &str,
        timeout: Duration,
    ) -> Result<Response<Bytes>, Failure> {
        let Connection { sender, driver, has_moved } = self;
        let closed = |error: hyper::Error| Failure::Closed(broken(address, &error));
        let mut answer = pin!(async {
            sender.ready().await.map_err(closed)?;
            let (head, body) = sender.send_request(request).await.map_err(closed)?.into_parts();
            let most_bytes = if head.status.is_success() { most_bytes } else { LONGEST_REFUSAL_BYTES };
            let body = collect(body, most_bytes, address).await.map_err(Failure::Other)?;
            Ok::<_, Failure>(Response::from_parts(head, body))
        });
        let driven = async {
            tokio::select! {
                answer = &mut answer => answer,
                // A connection that has ended has handed over all that it read.
                () = driver => answer.await,
            }
        };
        tokio::select! {
            biased;
            answer = driven => answer,
            () = standstill(has_moved, timeout) => Err(Failure::Other(silence(address, timeout))),
        }
    }
}

fn silence(address: &str, timeout: Duration) -> StoreError {
    StoreError::Unavailable(format!("{address} has not responded for {} ms", timeout.as_millis()))
}

fn broken(address: &str, error: &hyper::Error) -> StoreError {
    match error.is_parse() {
        true => StoreError::Unexpected(format!("{address} does not answer with HTTP")),
        false => StoreError::Unavailable(format!("the connection to {address} broke: {}", reason(error))),
    }
}

async fn standstill(has_moved: &AtomicBool, timeout: Duration) {
    let mut still = 0;
    while still < LOOKS {
        tokio::time::sleep(timeout / LOOKS).await;
        still = if has_moved.swap(false, Relaxed) { 0 } else { still + 1 };
    }
}

async fn collect(mut body: Incoming, most_bytes: usize, address: &str) -> Result<Bytes, StoreError> {
    let too_long = || StoreError::Unexpected(format!("it is longer than {most_bytes} bytes"));
    let announced = usize::try_from(body.size_hint().lower()).ok().filter(|bytes| *bytes <= most_bytes);
    let mut bytes = Vec::with_capacity(announced.ok_or_else(too_long)?);
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(|error| broken(address, &error))?.into_data() else { continue };
        if bytes.len() + data.len() > most_bytes {
            return Err(too_long());
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.into())
}

/// Notes that bytes have moved, in either direction.
struct Watched {
    stream: Stream,
    has_moved: Arc<AtomicBool>,
}

impl Watched {
    fn note<T>(&self, poll: Poll<T>) -> Poll<T> {
        if poll.is_ready() {
            self.has_moved.store(true, Relaxed);
        }
        poll
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.note(poll)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.note(poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.note(poll)
    }

    /// Otherwise hyper would copy each body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
