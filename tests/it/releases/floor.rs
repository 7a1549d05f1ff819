//! A cluster of an old release raises itself to the floor, but not while one of its old nodes runs.

use std::fs;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::metadata::features::{FLOOR_LEVEL, METADATA_FEATURE};
use kagami_tests::raw::frame;
use protocol::messages::ApiVersionsResponse;
use protocol::messages::api_versions_response::{ApiVersion, SupportedFeatureKey};
use protocol::proto::controller::peers_server::{Peers, PeersServer};
use protocol::proto::controller::{IdentifyRequest, IdentifyResponse, KnownFeature};
use protocol::{ApiKey, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::fixture::{Fixture, commits, kagami, start, values};
use crate::structure::root;
use crate::support::Side;

const OLD_LEVEL: i16 = FLOOR_LEVEL - 1;

/// The directories of the release before the last one.
async fn old_directories() -> Result<Fixture> {
    let all = Vec::from_iter(commits());
    Fixture::unpack(all[all.len() - 2]).await
}

struct OldController(i32);

#[tonic::async_trait]
impl Peers for OldController {
    async fn identify(
        &self,
        _: tonic::Request<IdentifyRequest>,
    ) -> Result<tonic::Response<IdentifyResponse>, tonic::Status> {
        let known = KnownFeature { name: METADATA_FEATURE.into(), lowest: 1, highest: OLD_LEVEL.into() };
        let answer = IdentifyResponse { node_id: self.0, features: vec![known], ..Default::default() };
        Ok(tonic::Response::new(answer))
    }
}

async fn answer_as_old_broker(mut stream: TcpStream) -> Result<()> {
    let served = ApiVersion::default().with_api_key(ApiKey::ApiVersions.code()).with_max_version(3);
    let known = SupportedFeatureKey::default().with_name(METADATA_FEATURE.into()).with_max_version(OLD_LEVEL);
    let answer = ApiVersionsResponse::default().with_api_keys(vec![served]);
    let answer = Response::ApiVersions(answer.with_supported_features(vec![known]));
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let header = protocol::frame::decode_request_header(&mut Bytes::from(request))?;
        let answer = protocol::encode_response_frame(&answer, header.api_version, header.correlation_id)?;
        stream.write_all(&frame(&answer)).await?;
    }
}

async fn ensure_exits(side: &mut Side, node: i32, peer: &str) -> Result<()> {
    side.cluster.start_node(node)?;
    side.cluster.await_exit(node).await?;
    let log = side.cluster.log(node);
    let words = [&format!("at level {OLD_LEVEL}, and {peer} runs"), "Stop all nodes"];
    ensure!(words.iter().all(|words| log.contains(words)), "{log}");
    Ok(())
}

async fn ensure_whole_at_floor(side: &mut Side, topic: &str) -> Result<()> {
    start(side).await?;
    assert_eq!(values(side, topic).await?[..2], ["a", "b"]);
    let status = kagami(side, "status").await.unwrap_or_else(|unhealthy| format!("{unhealthy:#}"));
    ensure!(status.contains(&format!("metadata level {FLOOR_LEVEL}")), "{status}");
    Ok(())
}

#[tokio::test]
async fn no_node_starts_beside_a_controller_that_cannot_read_the_floor() -> Result<()> {
    let mut fixture = old_directories().await?;
    let (paris, mut old) = (&mut fixture.paris, JoinSet::new());
    let incoming = TcpIncoming::from(TcpListener::bind(paris.cluster.quorum_address(103)).await?);
    old.spawn(Server::builder().serve_with_incoming(PeersServer::new(OldController(103)), incoming));
    let snapshot = paris.cluster.data_directory(1).join("metadata.snapshot");
    let before = fs::read(&snapshot).context("the broker's metadata")?;
    for node in [101, 1] {
        ensure_exits(paris, node, "controller 103").await?;
    }
    ensure!(fs::read(&snapshot)? == before && !paris.cluster.log(1).contains("listening"));
    old.shutdown().await;
    ensure_whole_at_floor(paris, "orders").await
}

#[tokio::test]
async fn a_controller_does_not_start_beside_a_broker_that_cannot_read_the_floor() -> Result<()> {
    let mut fixture = old_directories().await?;
    let (berlin, mut old) = (&mut fixture.berlin, JoinSet::new());
    let listener = TcpListener::bind(berlin.cluster.broker_address(1)).await?;
    old.spawn(async move { answer_as_old_broker(listener.accept().await?.0).await });
    ensure_exits(berlin, 101, "broker 1").await?;
    old.shutdown().await;
    ensure_whole_at_floor(berlin, "local").await
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn the_raise_goes_on_after_a_kill() -> Result<()> {
    const RAISE: &str = "controller.floor.raise";
    let mut fixture = old_directories().await?;
    let berlin = &mut fixture.berlin;
    berlin.cluster.faults(101).hold(RAISE)?;
    berlin.restart(101)?;
    berlin.cluster.faults(101).reached(RAISE).await?;
    berlin.kill(101)?;
    berlin.cluster.faults(101).release(RAISE)?;
    ensure_whole_at_floor(berlin, "local").await
}

/// A gate below the floor is dead code that no test can reach, because no cluster runs there.
#[test]
fn only_the_migration_names_a_level_up_to_the_floor() -> Result<()> {
    const MIGRATION: [&str; 3] = ["features.rs", "floor.rs", "first_release.rs"];
    let gate = regex::Regex::new(r"(?:LEVEL: i16 =|metadata_level\(\) [<>=]=?) (\d+)")?;
    let mut folders =
        Vec::from(["common", "mirror", "report", "controller", "broker", "cli"].map(|it| root().join(it)));
    let (mut gates, mut old) = (0, Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|it| it == "rs")
                && !MIGRATION.iter().any(|name| path.ends_with(format!("common/src/metadata/{name}")))
            {
                for found in gate.captures_iter(&fs::read_to_string(&path)?) {
                    gates += 1;
                    if found[1].parse::<i16>()? <= FLOOR_LEVEL {
                        old.push(format!("{}: {}", path.display(), &found[0]));
                    }
                }
            }
        }
    }
    ensure!(gates > 0 && old.is_empty(), "{gates} gates, and these are to be deleted: {old:#?}");
    Ok(())
}
