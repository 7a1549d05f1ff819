//! A cluster whose brokers encrypt their store.

use anyhow::{Result, ensure};
use common::config::remote_store::KEY_FILE;
use common::security::sealing;
use kagami_tests::s3::{Call, S3};
use tempfile::TempDir;

use super::directory::{await_line, back_up, read_back};
use super::{EVICTING, TOPIC, committed_from, fill_and_evict, spec};
use crate::support::Side;

#[tokio::test]
async fn a_broker_without_the_key_names_it_and_leaves_the_encrypted_store_alone() -> Result<()> {
    let (s3, folder) = (S3::start()?, TempDir::new()?);
    let [key, store] = ["backup.key", "store.properties"].map(|name| folder.path().join(name));
    sealing::add_key(&key)?;
    let key = key.display().to_string();
    let mut side = Side::start(spec(&s3, 1).with(KEY_FILE, &key)).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    side.client.create_topic("earlier", 1, 1, EVICTING).await?;
    let earlier = fill_and_evict(&mut side, "earlier", "secret", 8).await?;

    side.stop(1)?;
    side.cluster.set_properties(1, &[(KEY_FILE, "")])?;
    let changes = || [Call::Put, Call::Delete].map(|call| s3.requests(call, ""));
    let before = changes();
    side.restart(1)?;
    await_line(&side, "no key was given").await?;
    side.stop(1)?;
    ensure!(changes() == before && side.lines(1, &["is damaged"]).is_empty());

    side.cluster.set_properties(1, &[(KEY_FILE, &key)])?;
    side.restart(1)?;
    side.await_start().await?;
    ensure!(committed_from(&mut side, "earlier", 0).await? == earlier);
    let written = back_up(side).await?;
    for bytes in s3.keys("").iter().filter_map(|key| s3.object(key)) {
        ensure!(!["secret-", TOPIC].iter().any(|word| String::from_utf8_lossy(&bytes).contains(word)));
    }
    std::fs::write(
        &store,
        String::from_iter(s3.properties().iter().map(|(key, it)| format!("{key}={it}\n"))),
    )?;
    ensure!(read_back(&format!("{} --key-file {key}", store.display())).await? == written);
    Ok(())
}
