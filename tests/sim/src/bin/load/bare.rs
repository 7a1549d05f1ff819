//! A server that only reads a heartbeat or a commit, and writes an empty answer. It shows what this machine takes for
//! the sockets and the client.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use protocol::api::ApiKey;
use protocol::frame::peek_request_header;
use protocol::messages::{ApiVersionsResponse, HeartbeatResponse, OffsetCommitResponse};
use protocol::{Response, encode_response_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};

/// The server has one thread of its own, and ends when this value is dropped.
pub struct BareServer {
    pub address: SocketAddr,
    /// The name of the thread below `/proc`.
    pub thread: String,
    _stop: oneshot::Sender<()>,
}

impl BareServer {
    pub async fn start() -> Result<BareServer> {
        let (ready, started) = oneshot::channel();
        let serving =
            spawn_blocking(|| Builder::new_current_thread().enable_io().build()?.block_on(serve(ready)));
        match started.await {
            Ok(server) => Ok(server),
            Err(ended) => serving.await?.and(Err(ended.into())).context("the bare server did not start"),
        }
    }
}

async fn serve(ready: oneshot::Sender<BareServer>) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let thread = fs::read_link("/proc/thread-self")?.display().to_string();
    let (stop, mut stopped) = oneshot::channel();
    // If the caller has gone, this drops `stop`.
    let _ = ready.send(BareServer { address: listener.local_addr()?, thread, _stop: stop });
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => drop(connections.spawn(answer(accepted?.0))),
            _ = &mut stopped => return Ok(()),
        }
    }
}

async fn answer(socket: TcpStream) -> Result<()> {
    socket.set_nodelay(true)?;
    let (mut socket, mut request) = (BufReader::new(socket), Vec::new());
    loop {
        request.resize(socket.read_u32().await?.try_into()?, 0);
        socket.read_exact(&mut request).await?;
        let (header, _) = peek_request_header(&request)?;
        let response: Response = if header.api_key == ApiKey::ApiVersions.code() {
            ApiVersionsResponse::default().into()
        } else if header.api_key == ApiKey::OffsetCommit.code() {
            OffsetCommitResponse::default().into()
        } else {
            HeartbeatResponse::default().into()
        };
        let frame = encode_response_frame(&response, header.api_version, header.correlation_id)?;
        socket.write_all(&[&u32::try_from(frame.len())?.to_be_bytes(), &frame[..]].concat()).await?;
    }
}
