//! Mutual TLS on the quorum's channel. The tests call a controller as a hostile node would.

mod calls;
mod certificates;

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Result, bail};
use common::config::Properties;
use common::config::security::quorum::QuorumSecurity;
use common::network::grpc::{Transport, endpoint};
use common::security::authority::Holder;
use common::security::node_name::NodeName;
use kagami_tests::eventually::eventually;
use kagami_tests::secured::Secured;
use protocol::proto::controller::IdentifyRequest;
use protocol::proto::controller::peers_client::PeersClient;
use protocol::proto::metadata::metadata_client::MetadataClient;
use protocol::proto::metadata::{SubscribeRequest, SubscribeResponse};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::await_line;

const LIMIT: Duration = Duration::from_secs(60);

fn holder(secured: &Secured, name: NodeName) -> Holder {
    Holder::node(secured.cluster.cluster_id(), name, &[secured.host()])
}

/// `keystore` is the name of a file among the cluster's keys.
fn transport(secured: &Secured, keystore: &str) -> Result<Transport> {
    let [keystore, truststore] = [keystore, "ca.pem"].map(|name| secured.path(name).display().to_string());
    let lines =
        [("quorum.ssl.keystore.location", &*keystore), ("quorum.ssl.truststore.location", &*truststore)];
    let properties: Properties = lines.into_iter().collect();
    Ok(Transport::open(&QuorumSecurity::read(&properties)?, secured.cluster.cluster_id(), None)?)
}

/// To controller 101.
fn channel(secured: &Secured, keystore: &str) -> Result<Channel> {
    Ok(transport(secured, keystore)?.channel(&endpoint(&secured.cluster.quorum_address(101))?))
}

/// The call that every node may make.
async fn identify(secured: &Secured, channel: &Channel) -> Result<(), Status> {
    let request =
        IdentifyRequest { cluster_id: secured.cluster.cluster_id().to_owned(), wants_reasons: false };
    PeersClient::new(channel.clone()).identify(request).await.map(drop)
}

async fn subscribe(
    secured: &Secured,
    channel: &Channel,
    broker_id: i32,
) -> Result<Streaming<SubscribeResponse>, Status> {
    let cluster_id = secured.cluster.cluster_id().to_owned();
    let request = SubscribeRequest { cluster_id, broker_id, ..Default::default() };
    Ok(MetadataClient::new(channel.clone()).subscribe(request).await?.into_inner())
}

fn unregister(secured: &Secured, broker: i32) -> Result<()> {
    let (broker, controller) = (broker.to_string(), secured.cluster.bootstrap_controller());
    let command =
        ["quorum", "unregister-broker", "--node-id", &broker, "--bootstrap-controller", &controller];
    let (code, _, errors) = secured.cluster.kagami(&command)?;
    if code == 0 { Ok(()) } else { bail!("{errors}") }
}

async fn await_end(mut stream: Streaming<SubscribeResponse>) -> Result<()> {
    Ok(tokio::time::timeout(LIMIT, async { while let Ok(Some(_)) = stream.message().await {} }).await?)
}

/// The call never succeeds. On a slow machine the controller may close the connection before it has given the reason.
async fn refused<T: Debug>(reason: &str, call: impl AsyncFn() -> Result<T, Status>) -> Result<()> {
    let deadline = tokio::time::Instant::now() + LIMIT;
    loop {
        match call().await {
            Err(status) if status.message().contains(reason) => return Ok(()),
            Err(_) if tokio::time::Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await
            }
            other => bail!("not refused with {reason:?}: {other:?}"),
        }
    }
}

/// The node ends by itself, and gives this reason.
async fn await_exit(secured: &mut Secured, node: i32, reason: &str) -> Result<()> {
    await_line(secured, node, reason).await?;
    let has_ended = || std::future::ready(Ok((!secured.cluster.is_running(node)).then_some(())));
    eventually("the node ends", LIMIT, has_ended).await
}
