//! A controller migrates an old store, or refuses to start. It never begins empty beside data.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::{Cluster, ClusterSpec};

use super::fixture::{FIRST_RELEASE, Fixture, start, values};
use crate::support::Side;

async fn refuses(cluster: &mut Cluster, words: &str) -> Result<()> {
    let before = cluster.log(101).len();
    cluster.start_node(101)?;
    cluster.await_exit(101).await?;
    let log = &cluster.log(101)[before..];
    ensure!(log.contains(words), "no {words:?} in {log}");
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_migration_goes_on_after_a_crash_at_each_step() -> Result<()> {
    let mut fixture = Fixture::unpack(FIRST_RELEASE).await?;
    let berlin = &mut fixture.berlin;
    for place in ["quorum.migration.copy", "quorum.migration.built", "quorum.migration.moved"] {
        berlin.cluster.faults(101).hold(place)?;
        berlin.restart(101)?;
        berlin.cluster.faults(101).reached(place).await?;
        berlin.kill(101)?;
        berlin.cluster.faults(101).release(place)?;
    }
    start(berlin).await?;
    assert_eq!(values(berlin, "refunds").await?, ["a", "b", "after"]);
    let data = berlin.cluster.data_directory(101);
    ensure!(data.join("quorum.before-migration/quorum/store/db").exists(), "the old store is gone");
    ensure!(fs::create_dir_all(data.join("quorum/quorum")).is_err(), "the old program could begin empty");
    Ok(())
}

#[tokio::test]
async fn an_old_store_that_is_damaged_or_has_a_rival_is_refused_and_kept() -> Result<()> {
    let mut fixture = Fixture::unpack(FIRST_RELEASE).await?;
    let berlin = &mut fixture.berlin;
    let quorum = berlin.cluster.data_directory(101).join("quorum");
    fs::create_dir(quorum.join("store"))?;
    refuses(&mut berlin.cluster, "two stores").await?;
    fs::remove_dir(quorum.join("store"))?;

    let snapshot = fs::read_dir(quorum.join("quorum/snapshots"))?.next().context("no snapshot")??.path();
    let whole = fs::read(&snapshot)?;
    fs::write(&snapshot, &whole[..whole.len() / 2])?;
    refuses(&mut berlin.cluster, "is damaged").await?;
    fs::write(&snapshot, whole)?;
    start(berlin).await?;
    assert_eq!(values(berlin, "payments").await?, ["a", "b", "after"]);

    let paris = &mut fixture.paris.cluster;
    fs::write(paris.data_directory(101).join("quorum/quorum/store/db"), "")?;
    refuses(paris, "is damaged").await
}

#[tokio::test]
async fn no_quorum_is_founded_beside_unknown_data() -> Result<()> {
    let mut side = Side::of(Cluster::format(ClusterSpec::new(1, 1))?);
    let data = side.cluster.data_directory(101);
    for name in
        ["__cluster_metadata-0", "quorum.moved", "quorum/segments", "quorum/snapshots", "quorum/quorum"]
    {
        let folder = data.join(name);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("0.snapshot"), "data")?;
        refuses(&mut side.cluster, &format!("does not understand {}", folder.display())).await?;
        fs::remove_file(folder.join("0.snapshot"))?;
        fs::remove_dir(folder)?;
    }
    fs::create_dir_all(data.join("lost+found/1"))?;
    fs::write(data.join("notes.txt"), "of the operator")?;
    start(&mut side).await
}
