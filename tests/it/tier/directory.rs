//! A directory as the store of a cluster.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use common::network::ports::unused_ports;
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{S3, with_tiering};
use kagami_tests::sites::Sites;
use kagami_tests::store_check::StoreCheck;
use kagami_tests::transactional::read_to_end;
use serde_json::Value;
use tempfile::TempDir;

use super::{
    EVICTING, TOPIC, await_eviction, committed_from, fill, fill_and_evict, first_segment, tiered_side,
};
use crate::support::{LIMIT, Side};

fn lines(root: &Path) -> Vec<(String, String)> {
    vec![("remote.log.store.url".to_owned(), format!("file://{}", root.display()))]
}

async fn side_with(root: &Path) -> Result<Side> {
    let spec = with_tiering(ClusterSpec::new(1, 1), lines(root));
    let mut side = Side::start(spec.with("log.retention.check.interval.ms", "200")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    Ok(side)
}

pub(super) async fn await_line(side: &Side, words: &str) -> Result<()> {
    eventually(words, LIMIT, || async { Ok(side.lines(1, &[words]).pop().map(drop)) }).await
}

#[tokio::test]
async fn a_share_that_is_not_mounted_is_an_outage_also_after_a_restart() -> Result<()> {
    let machine = TempDir::new()?;
    let (root, unmounted) = (machine.path().join("dr site"), machine.path().join("unmounted"));
    fs::create_dir(&root)?;
    let mut side = side_with(&root).await?;
    let mut written = fill_and_evict(&mut side, TOPIC, "before", 8).await?;

    fs::rename(&root, &unmounted)?;
    await_line(&side, "there is no such directory").await?;
    side.kill(1)?;
    ensure!(!root.exists(), "the broker has made the store's directory");
    fs::create_dir(&root)?;
    side.restart(1)?;
    await_line(&side, "it holds no backup, although one was begun there").await?;
    written.extend(fill(&mut side, TOPIC, "meanwhile", 8).await?);
    assert_eq!(first_segment(&side, 1, TOPIC)?, 80);
    ensure!(side.lines(1, &["has no object"]).is_empty());

    // This fails if the broker has written below the mount point.
    fs::rename(&unmounted, &root)?;
    await_eviction(&side, 1, TOPIC, written.len() as i64).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn the_check_names_a_missing_directory_and_does_not_create_it() -> Result<()> {
    let machine = TempDir::new()?;
    let root = machine.path().join("paris");
    let check = StoreCheck::new(&lines(&root)).await?;
    check.ends(&[], 1, &["there is no such directory", "share is mounted"]).await?;
    fs::create_dir(&root)?;
    check.ends(&["timeout.ms=60000"], 0, &[]).await.map(drop)
}

fn files_below(root: &Path, folder: &str, keys: &mut Vec<String>) -> Result<()> {
    for entry in fs::read_dir(root.join(folder))? {
        let key = format!("{folder}{}", entry?.file_name().display());
        if root.join(&key).is_dir() { files_below(root, &format!("{key}/"), keys)? } else { keys.push(key) }
    }
    Ok(())
}

/// Stops the cluster when a restore point has these records.
pub(super) async fn back_up(mut side: Side) -> Result<Vec<String>> {
    let written = fill_and_evict(&mut side, TOPIC, "saved", 8).await?;
    let servers = side.bootstrap();
    let line = ["remote", "points", "--bootstrap-server", &servers, "--topic", TOPIC, "-o", "json"];
    eventually("a point with all records", LIMIT, || async {
        let told: Value = serde_json::from_str(&side.kagami(&line).await?)?;
        let newest = told["points"].as_array().and_then(|points| points.last()).context("no point")?;
        ensure!(newest["topic"]["offsets"] == written.len(), "{newest}");
        Ok(Some(()))
    })
    .await?;
    side.kill(1)?;
    Ok(written)
}

/// Serves the backup with `kagami dev --from`.
pub(super) async fn read_back(store: &str) -> Result<Vec<String>> {
    let (sites, port) = (Sites::without_clusters()?, unused_ports(3)?);
    let mut dev = sites.spawn(&format!("dev --from {store} --port {port} --directory look --open"))?;
    dev.await_text("Ctrl-C ends it").await?;
    let records = eventually("the records", LIMIT, || async {
        read_to_end(&mut Client::new(&format!("127.0.0.1:{port}")), TOPIC, 0).await.map(Some)
    });
    Ok(records.await?.into_iter().map(|(_, value)| value).collect())
}

#[tokio::test]
async fn a_copy_of_a_bucket_in_a_directory_is_a_backup() -> Result<()> {
    let (s3, root) = (S3::start()?, TempDir::new()?);
    let written = back_up(tiered_side(&s3, 1).await?).await?;
    for key in s3.keys("") {
        let path = root.path().join(&key);
        fs::create_dir_all(path.parent().context("a folder")?)?;
        fs::write(path, s3.object(&key).context("an object")?)?;
    }
    ensure!(read_back(&root.path().display().to_string()).await? == written);
    Ok(())
}

#[tokio::test]
async fn a_copy_of_a_directory_in_a_bucket_is_a_backup() -> Result<()> {
    let (s3, root, mut keys) = (S3::start()?, TempDir::new()?, Vec::new());
    let written = back_up(side_with(root.path()).await?).await?;
    files_below(root.path(), "", &mut keys)?;
    for key in keys {
        s3.put(&key, fs::read(root.path().join(&key))?);
    }
    let file = root.path().join("store.properties");
    fs::write(
        &file,
        Vec::from_iter(s3.properties().iter().map(|(key, value)| format!("{key}={value}\n"))).concat(),
    )?;
    ensure!(read_back(&file.display().to_string()).await? == written);
    Ok(())
}
