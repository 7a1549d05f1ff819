//! Garage, as one node. It has no telemetry, and looks for other nodes only if its file tells it to.

use anyhow::{Context, Result};
use tokio::process::Command;

use super::{LIMIT, RealStore};
use crate::eventually::eventually;
use crate::process::run;
use crate::s3::{BUCKET, REGION};

/// Garage takes keys only in its own form.
pub(super) const KEY_ID: &str = "GK000000000000000000000001";
pub(super) const SECRET: &str = "ca9a21ca9a21ca9a21ca9a21ca9a21ca9a21ca9a21ca9a21ca9a21ca9a21ca9a";
const FILE: &str = "garage.toml";

pub(super) fn server(store: &RealStore) -> Result<Command> {
    let (host, port, rpc_port) = (&store.host, store.port, store.port + 1);
    let settings = format!(
        r#"
        metadata_dir = "meta"
        data_dir = "data"
        db_engine = "sqlite"
        replication_factor = 1
        rpc_bind_addr = "{host}:{rpc_port}"
        rpc_public_addr = "{host}:{rpc_port}"
        rpc_secret = "{SECRET}"
        [s3_api]
        s3_region = "{REGION}"
        api_bind_addr = "{host}:{port}"
        "#
    );
    std::fs::write(store.data.path().join(FILE), settings)?;
    Ok(garage(store, "server"))
}

pub(super) async fn create_bucket(store: &RealStore) -> Result<()> {
    eventually("Garage's answer", LIMIT, || async { administer(store, "status").await.map(Some) }).await?;
    let node = administer(store, "node id --quiet").await?;
    let (node, _) = node.split_once('@').context("the id of a node")?;
    for line in [
        format!("layout assign --zone only --capacity 1G {node}"),
        "layout apply --version 1".to_owned(),
        format!("key import --yes {KEY_ID} {SECRET}"),
        format!("bucket create {BUCKET}"),
        format!("bucket allow --read --write {BUCKET} --key {KEY_ID}"),
    ] {
        administer(store, &line).await?;
    }
    Ok(())
}

fn garage(store: &RealStore, line: &str) -> Command {
    let mut command = store.command();
    command.args(["--config", FILE]).args(line.split(' '));
    command
}

async fn administer(store: &RealStore, line: &str) -> Result<String> {
    run("garage", garage(store, line), LIMIT).await?.success(line)
}
