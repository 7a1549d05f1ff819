//! Which threads do the work for clients. Each test has one thread, which runs raft, the writer and the quorum's
//! listener.

use std::io::{Read, Write};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use common::config::{ControllerConfig, Properties};
use common::process::storage;
use common::process::task::spawn_on;
use futures::FutureExt;
use protocol::message::encode_request_body;
use protocol::proto::controller as wire;
use protocol::proto::controller::controller_client::ControllerClient;
use protocol::{Request, encode_request};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::{BoundQuorumListener, ControllerServer};
use crate::api::clients::THREADS;
use crate::api::{ApiContext, admin};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
/// Only a test that fails waits so long.
const PATIENCE: Duration = Duration::from_secs(60);

async fn start() -> (TempDir, ControllerServer) {
    let directory = tempfile::tempdir().unwrap();
    storage::format(&[directory.path().to_owned()], CLUSTER_ID, 1, false).unwrap();
    let quorum = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = quorum.local_addr().unwrap();
    let text = format!(
        "node.id=1\nlisteners=CONTROLLER://127.0.0.1:0\nquorum.listener={address}\n\
         controller.quorum.voters=1@{address}\nlog.dirs={}\n",
        directory.path().display()
    );
    let (config, _) = ControllerConfig::from_properties(&Properties::parse(&text).unwrap()).unwrap();
    let server = ControllerServer::start_on(config, BoundQuorumListener(quorum)).await.unwrap();
    while server.image().features.is_empty() || !server.context.controller.is_active() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    (directory, server)
}

/// Blocks each thread of the runtime until the caller drops the result.
async fn block(runtime: &Handle) -> Vec<mpsc::Sender<()>> {
    let mut holds = Vec::new();
    for _ in 0..THREADS {
        let ((hold, held), (tell, told)) = (mpsc::channel::<()>(), oneshot::channel());
        spawn_on(runtime, "a costly request", async move {
            tell.send(()).unwrap();
            let _ = held.recv();
        });
        told.await.unwrap();
        holds.push(hold);
    }
    holds
}

fn empty_request() -> Request {
    Request::IncrementalAlterConfigs(Default::default())
}

async fn forward_empty_request(context: Arc<ApiContext>) -> wire::ForwardResponse {
    let request = wire::ForwardRequest {
        api_key: i32::from(empty_request().key().code()),
        api_version: 1,
        principal: "User:ANONYMOUS".to_owned(),
        client_address: "127.0.0.1:1".to_owned(),
        body: encode_request_body(&empty_request(), 1).unwrap(),
        ..Default::default()
    };
    admin::forwarded(&context, request).await.unwrap()
}

#[tokio::test]
async fn threat_clients_take_all_their_threads_and_the_quorum_still_answers() {
    let (_directory, server) = start().await;
    let threads = &server._client_threads;
    let holds = (block(threads.listeners.handle()).await, block(threads.forwarded.handle()).await);
    let mut forwarded = Box::pin(forward_empty_request(server.context.clone()));
    assert!(forwarded.as_mut().now_or_never().is_none(), "the quorum's thread has done a client's work");

    server.context.raft.read_index().await.unwrap();
    let address = format!("http://{}", server.addresses().quorum);
    let channel = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
    let heartbeat = wire::HeartbeatRequest { cluster_id: CLUSTER_ID.to_owned(), ..Default::default() };
    ControllerClient::new(channel).heartbeat(heartbeat).await.unwrap();

    drop(holds);
    forwarded.await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_empty_request_gets_the_committed_offset_without_the_writer() {
    let (_directory, server) = start().await;
    let (context, (tell, told)) = (server.context.clone(), mpsc::channel());
    let committed = server.image().offset.0;
    spawn_on(server._client_threads.listeners.handle(), "a broker", async move {
        tell.send(forward_empty_request(context).await).unwrap();
    });
    // This wait blocks the writer's thread.
    assert!(told.recv_timeout(PATIENCE).unwrap().metadata_offset >= committed);
    server.shutdown().await;
}

#[tokio::test]
async fn the_listener_for_clients_needs_no_thread_of_the_quorum() {
    let (_directory, server) = start().await;
    let mut socket = std::net::TcpStream::connect(server.addresses().listeners[0]).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut ask = move || {
        socket.write_all(&encode_request(&empty_request(), 1, 1, Some("test")).unwrap()).unwrap();
        let mut length = [0; 4];
        socket.read_exact(&mut length).unwrap();
        socket.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).unwrap();
    };
    // The main runtime tells the listener of a new connection, so this thread stays free for the first request.
    let first = tokio::task::spawn_blocking(move || {
        ask();
        ask
    });
    let mut ask = first.await.unwrap();
    ask();
    server.shutdown().await;
}
