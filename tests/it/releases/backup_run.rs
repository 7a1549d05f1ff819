//! What `kagami backup run --keep` of a release has stored in two nights. Between them, `prices` was wiped, `gone` was
//! deleted, and `logs` was created again. A Kagami cluster stands for Apache Kafka.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process;
use kagami_tests::sites::Sites;
use tokio::process::Command;

use super::bucket;
use super::fixture::{Interface, commits, file, lock_addresses, start, unpack, values};
use crate::support::{LIMIT, batch, slots};

#[tokio::test]
async fn the_directory_and_the_store_of_a_release_go_on_and_keep_its_incidents() -> Result<()> {
    let mut backups = 0;
    for commit in commits() {
        if let Some(host) = Interface::of(commit)?.backup_run {
            Box::pin(go_on(commit, &host)).await.context(commit)?;
            backups += 1;
        }
    }
    ensure!(backups > 0);
    Ok(())
}

async fn go_on(commit: &str, host: &str) -> Result<()> {
    let (_addresses, spec) = (lock_addresses(host).await?, ClusterSpec::new(1, 1).at(host));
    let _room = slots::take(&[&spec, &spec]).await?;
    let mut paris = unpack(commit, "backup-run/paris", spec)?;
    start(&mut paris).await?;
    let (s3, desk) =
        (bucket::unpack_file(&file(commit, "backup-run/bucket.tar.gz"))?, Sites::without_clusters()?);
    let mut tar = Command::new("tar");
    tar.arg("-xzmf").arg(file(commit, "backup-run/directory.tar.gz")).arg("--no-same-owner");
    tar.current_dir(desk.directory());
    process::run("tar", tar, LIMIT).await?.success("tar")?;
    let store = String::from_iter(s3.properties().iter().map(|(key, value)| format!("{key}={value}\n")));
    fs::write(desk.directory().join("store.properties"), store)?;

    let (kafka, check) = (paris.bootstrap(), "backup check store.properties --read-data");
    let run =
        format!("backup run --from {kafka} --to store.properties --directory data --keep 36500d --once");
    let said = desk.kagami(&run).await?;
    ensure!(said.starts_with("Continuing the backup"), "{said}");
    let (code, told) = desk.json(check).await?;
    let incidents = told["incidents"].as_array().context("no incidents")?;
    ensure!(code == 1 && told["problems"] == serde_json::json!([]) && incidents.len() == 3, "{told:#}");
    let written = Vec::from_iter((0..10).map(|number| number.to_string()));
    for incident in incidents {
        let topic = incident["topic"].as_str().context("no topic")?;
        let flags = format!("--point {} --topic {topic} --as {topic}-back", incident["point"]);
        desk.kagami(&format!(
            "restore --from store.properties --to {kafka} {flags} --directory {topic} --yes"
        ))
        .await?;
        ensure!(
            incident["held"] == true && values(&mut paris, &format!("{topic}-back")).await? == written,
            "{incident}"
        );
    }
    desk.kagami("backup accept store.properties --topic '.*' --yes").await?;
    paris.write("orders", 0, batch(&["10"])).await?;
    desk.kagami(&run).await?;
    desk.kagami(check).await?;

    // The log now has an object of the release, and a member of a pack.
    ensure!(!s3.keys("/packs/").is_empty(), "{:?}", s3.keys(""));
    let flags = "--topic orders --as orders-back --directory orders --yes";
    desk.kagami(&format!("restore --from store.properties --to {kafka} {flags}")).await?;
    ensure!(values(&mut paris, "orders-back").await? == [written, vec!["10".to_owned()]].concat());
    Ok(())
}
