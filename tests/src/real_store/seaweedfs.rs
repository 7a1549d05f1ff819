//! SeaweedFS, with all its servers in one process.
//!
//! It also listens on 127.0.0.1, and names sockets in /tmp after its ports. So an address of its own is not enough.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::process::Command;

use super::RealStore;
use crate::s3::{KEY_ID, SECRET};

/// Each has a port for HTTP, and the next one for gRPC.
const SERVERS: [&str; 4] = ["s3", "master", "volume", "filer"];
const PORTS: u16 = 2 * SERVERS.len() as u16;
/// The blocks of ports end below the kernel's ephemeral ports.
const LOWEST_PORT: u16 = 22_000;
const BLOCKS: u32 = 1_000;

static TRIES: AtomicU32 = AtomicU32::new(0);

/// Of a block of free ports. It serves S3.
pub(super) fn first_port() -> Result<u16> {
    let blocks = (0..BLOCKS).map(|_| (std::process::id() * 8 + TRIES.fetch_add(1, Relaxed)) % BLOCKS);
    let is_free =
        |first: &u16| (*first..first + PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
    blocks
        .map(|block| LOWEST_PORT + block as u16 * PORTS)
        .find(is_free)
        .context("no free ports for SeaweedFS")
}

fn servers(first_port: u16) -> impl Iterator<Item = (&'static str, u16)> {
    SERVERS.into_iter().zip((first_port..).step_by(2))
}

pub(super) fn server(store: &RealStore) -> Result<Command> {
    let credentials = json!([{"accessKey": KEY_ID, "secretKey": SECRET}]);
    let users = json!({"identities": [{"name": KEY_ID, "credentials": credentials, "actions": ["Admin"]}]});
    std::fs::write(store.data.path().join("users.json"), users.to_string())?;
    std::fs::create_dir_all(store.data.path().join("store"))?;
    let mut server = store.command();
    server
        .args(["server", &format!("-ip={}", store.host), &format!("-ip.bind={}", store.host), "-dir=store"])
        .args(["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256"])
        .args(["-volume.max=32", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock"])
        .args(["-s3", "-s3.config=users.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock"]);
    for (name, port) in servers(store.port) {
        server.args([format!("-{name}.port={port}"), format!("-{name}.port.grpc={}", port + 1)]);
    }
    Ok(server)
}

pub(super) fn remove_sockets(first_port: u16) {
    for (name, port) in servers(first_port) {
        _ = std::fs::remove_file(format!("/tmp/seaweedfs-{name}-grpc-{}.sock", port + 1));
    }
}
