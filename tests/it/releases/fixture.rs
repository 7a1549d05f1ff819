//! The clusters that `scripts/release-fixture.py` has stored in `tests/releases`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::s3::S3;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::bucket;
use crate::structure::root;
use crate::support::{Side, slots, values_of};

pub const FIRST_RELEASE: &str = "6d36317";

pub fn commits() -> impl Iterator<Item = &'static str> {
    include_str!("../../releases/commits").lines()
}

pub fn last_release() -> &'static str {
    commits().last().expect("a release")
}

pub fn file(commit: &str, name: &str) -> PathBuf {
    root().join("tests/releases").join(commit).join(name)
}

#[derive(Deserialize)]
pub struct Interface {
    paris: String,
    berlin: String,
    /// The metadata level of the directories. The first two releases have not recorded it.
    pub level: Option<i16>,
    /// By program and verb. Only the last release has this field and the next five.
    #[serde(default)]
    pub flags: BTreeMap<String, String>,
    /// Of topics, mirrors and nodes.
    #[serde(default)]
    pub keys: Vec<String>,
    #[serde(default)]
    pub commands: Vec<Recorded>,
    /// Name and type, by node.
    #[serde(default)]
    pub metrics: BTreeMap<i32, Vec<String>>,
    /// Method and path of each route of the HTTP API.
    #[serde(default)]
    pub routes: Vec<String>,
    /// The answers of the HTTP API to GET.
    #[serde(default)]
    pub pages: Vec<Recorded>,
    /// The pair with a witness, from metadata level 5 on.
    pub armed: Option<Hosts>,
    /// From metadata level 6 on.
    pub restore: Option<InterruptedRestore>,
    /// The host of the Kafka of a `kagami backup run`, from metadata level 7 on.
    pub backup_run: Option<String>,
}

#[derive(Deserialize)]
pub struct InterruptedRestore {
    /// The host of the target.
    pub paris: String,
    /// The command that finishes the restore.
    pub command: Recorded,
}

#[derive(Deserialize)]
pub struct Hosts {
    pub paris: String,
    pub berlin: String,
    pub first_cluster_id: String,
}

#[derive(Deserialize)]
pub struct Recorded {
    pub line: String,
    pub fields: Vec<String>,
}

impl Interface {
    pub fn of(commit: &str) -> Result<Interface> {
        Ok(serde_json::from_slice(&fs::read(file(commit, "interface.json"))?)?)
    }
}

pub struct Fixture {
    pub paris: Side,
    pub berlin: Side,
    /// Of berlin, from metadata level 4 on.
    pub bucket: Option<S3>,
    _room: OwnedSemaphorePermit,
    _addresses: File,
}

impl Fixture {
    /// No node runs.
    pub async fn unpack(commit: &str) -> Result<Fixture> {
        let _addresses = lock_addresses(commit).await?;
        let hosts = Interface::of(commit)?;
        let (paris, berlin) =
            (ClusterSpec::new(3, 1).at(&hosts.paris), ClusterSpec::new(1, 1).at(&hosts.berlin));
        let berlin = berlin.with("admin.listener", &format!("{}:8{{id}}", hosts.berlin));
        let bucket = (hosts.level >= Some(bucket::LEVEL)).then(|| bucket::unpack(commit)).transpose()?;
        let berlin = bucket.iter().fold(berlin, bucket::with_tiering);
        let has_chains = hosts.level >= Some(bucket::CHAINS_LEVEL);
        let berlin = berlin.with("remote.log.backup.compacted.enable", &has_chains.to_string());
        let _room = slots::take(&[&paris, &berlin]).await?;
        Ok(Fixture {
            paris: unpack(commit, "paris", paris)?,
            berlin: unpack(commit, "berlin", berlin)?,
            bucket,
            _room,
            _addresses,
        })
    }

    pub async fn start(commit: &str) -> Result<Fixture> {
        let mut fixture = Fixture::unpack(commit).await?;
        start(&mut fixture.paris).await?;
        start(&mut fixture.berlin).await?;
        Ok(fixture)
    }
}

/// Stored directories name their addresses, so only one test on this machine can run them at a time.
pub async fn lock_addresses(name: &str) -> Result<File> {
    let lock = File::create(std::env::temp_dir().join(format!("kagami-release-{name}.lock")))?;
    Ok(tokio::task::spawn_blocking(move || lock.lock().map(|()| lock)).await??)
}

pub fn unpack(commit: &str, name: &str, spec: ClusterSpec) -> Result<Side> {
    // The stored offsets grow older with each day.
    let spec = spec.with("offsets.retention.minutes", &i32::MAX.to_string());
    let side = Side::of(Cluster::format(spec.with("broker.session.timeout.ms", "9000"))?);
    for node in nodes(&side) {
        let data = side.cluster.data_directory(node);
        fs::remove_dir_all(&data)?;
        fs::create_dir(&data)?;
        let mut tar = Command::new("tar");
        tar.arg("-xzmf").arg(file(commit, &format!("{name}.tar.gz"))).arg("-C").arg(data);
        ensure!(tar.args(["--strip-components=1", &node.to_string()]).status()?.success(), "{tar:?}");
    }
    Ok(side)
}

/// Where berlin serves the HTTP API.
pub fn api_address(berlin: &Side) -> String {
    format!("{}:8101", berlin.cluster.host())
}

pub fn nodes(side: &Side) -> Vec<i32> {
    [side.cluster.controllers(), side.cluster.brokers()].concat()
}

pub async fn start(side: &mut Side) -> Result<()> {
    nodes(side).into_iter().try_for_each(|node| side.restart(node))?;
    side.await_start().await
}

pub async fn kagami(side: &Side, line: &str) -> Result<String> {
    let line = format!("{line} --bootstrap-server {}", side.bootstrap());
    side.kagami(&line.split(' ').collect::<Vec<_>>()).await
}

/// Of partition 0.
pub async fn values(side: &mut Side, topic: &str) -> Result<Vec<String>> {
    side.end(topic, 0).await?;
    values_of(&side.consume(topic, 0).await?)
}
