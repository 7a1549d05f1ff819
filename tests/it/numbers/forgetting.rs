//! Each way in which a cluster can forget the numbers that it has handed out.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{STATUS, await_status, await_sync, roles};
use kagami_tests::transactional::{Producer, Version, batch_of, read_to_end};
use protocol::record_batch::BatchBuilder;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, Wanted, batch};

const TOPIC: &str = "orders";
const COPY_AGAIN: &str = "mirror add --topic TOPIC --delete-local-records";
const NODES: [i32; 2] = [1, 101];

/// A new idempotent producer and a new transactional producer write one record each. A reader must get both.
async fn produce(side: &mut Side, label: &str) -> Result<()> {
    let written = ["idempotent", "transactional"].map(|kind| format!("{kind} {label}"));
    let identity = side.client.init_producer_id().await?;
    let first = BatchBuilder::new().producer(identity.id, identity.epoch, 0);
    side.write(TOPIC, 0, batch_of(first, &written[..1])).await?;
    let mut producer = Producer::start(&side.bootstrap(), "pay", Version::Two, 60_000).await?;
    producer.send(TOPIC, 0, &written[1..]).await?;
    producer.end(true).await?;
    producer.await_state("CompleteCommit").await?;
    let read =
        Vec::from_iter(read_to_end(&mut side.client, TOPIC, 0).await?.into_iter().map(|(_, value)| value));
    ensure!(read.ends_with(&written), "{written:?} were acknowledged, and the log has {read:?}");
    Ok(())
}

async fn start(side: &mut Side, nodes: &[i32]) -> Result<()> {
    nodes.iter().rev().try_for_each(|node| side.restart(*node))?;
    side.client = side.client.another();
    side.await_start().await
}

fn stop(side: &mut Side, nodes: &[i32]) -> Result<()> {
    nodes.iter().try_for_each(|node| side.stop(*node))
}

async fn snapshot(side: &mut Side, nodes: &[i32]) -> Result<Cluster> {
    stop(side, nodes)?;
    let disks = side.cluster.copy()?;
    start(side, nodes).await?;
    Ok(disks)
}

fn put_back(disks: &Cluster, side: &Side, node: i32) -> Result<()> {
    let directory = side.cluster.data_directory(node);
    fs::remove_dir_all(&directory)?;
    ensure!(Command::new("cp").arg("-a").arg(disks.data_directory(node)).arg(directory).status()?.success());
    Ok(())
}

async fn on_node(side: &Side, node: i32, line: &str) -> Result<()> {
    let config = side.cluster.properties(node).display().to_string();
    side.kagami(&Vec::from_iter(line.split(' ').chain(["--config", &config]))).await.map(drop)
}

/// Paris is lost, and `rebuild` gets an older snapshot of its disks. Then paris copies its own past back from berlin.
async fn take_over_again(rebuild: impl AsyncFnOnce(&mut Stage, &Cluster) -> Result<()>) -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    produce(&mut stage.paris, "first").await?;
    stage.sites.kagami("quorum backup --cluster paris --to paris.snapshot").await?;
    let disks = snapshot(&mut stage.paris, &NODES).await?;
    produce(&mut stage.paris, "forgotten").await?;
    let end = stage.caught_up(TOPIC, 0).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stop(&mut stage.paris, &NODES)?;
    rebuild(&mut stage, &disks).await?;
    start(&mut stage.paris, &NODES).await?;
    stage.paris.create_mirror("back", &stage.sites.far_address("berlin")).await?;
    let add = "mirror add --cluster paris --topic orders --recopy --delete-local-records --wait";
    stage.sites.run_until(add, |told| told.code == 0).await?;
    stage.paris.await_end(TOPIC, 0, end).await?;
    stage.sites.kagami("mirror failover --cluster paris --all").await?;
    produce(&mut stage.paris, "new").await
}

#[tokio::test]
async fn a_site_that_was_formatted_anew_stores_what_new_producers_write() -> Result<()> {
    take_over_again(async |stage, _| NODES.iter().try_for_each(|node| stage.paris.cluster.wipe(*node))).await
}

#[tokio::test]
async fn a_site_from_a_disk_snapshot_stores_what_new_producers_write() -> Result<()> {
    take_over_again(async |stage, disks| {
        NODES.iter().try_for_each(|node| put_back(disks, &stage.paris, *node))
    })
    .await
}

#[tokio::test]
async fn a_separated_copy_stores_what_new_producers_write() -> Result<()> {
    take_over_again(async |stage, disks| {
        for node in NODES {
            put_back(disks, &stage.paris, node)?;
            on_node(&stage.paris, node, "storage separate --cluster-id MkU3OEVBNTcwNTJENDM2Qg --confirm")
                .await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_site_from_a_backup_stores_what_new_producers_write() -> Result<()> {
    take_over_again(async |stage, disks| {
        put_back(disks, &stage.paris, 1)?;
        fs::remove_dir_all(stage.paris.cluster.data_directory(101))?;
        let backup = stage.sites.directory().join("paris.snapshot");
        let of_broker = disks.data_directory(1).join("metadata.snapshot");
        let restore =
            format!("storage format --restore {} --broker 1={}", backup.display(), of_broker.display());
        on_node(&stage.paris, 101, &restore).await
    })
    .await
}

/// The broker of berlin keeps its logs, and has applied cuts that its controller then forgets.
async fn cut_again(controllers: i32, recover: Option<&str>) -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(controllers, 1)).await?;
    let nodes = [vec![1], stage.berlin.cluster.controllers()].concat();
    let (failover, undo) =
        ("mirror failover --cluster berlin --all", "mirror failover --cluster berlin --undo --yes");
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&["copied"])).await?;
    stage.caught_up(TOPIC, 0).await?;
    stage.sites.kagami(failover).await?;
    produce(&mut stage.berlin, "first").await?;
    let disks = snapshot(&mut stage.berlin, &nodes).await?;
    for line in [undo, failover, undo, failover] {
        stage.sites.run_until(line, |told| told.code == 0).await?;
    }
    produce(&mut stage.berlin, "forgotten").await?;
    stop(&mut stage.berlin, &nodes)?;
    put_back(&disks, &stage.berlin, 101)?;
    if let Some(line) = recover {
        on_node(&stage.berlin, 101, line).await?;
    }
    fs::remove_file(stage.berlin.cluster.data_directory(1).join("metadata.snapshot"))?;
    start(&mut stage.berlin, &NODES).await?;
    if recover.is_some() {
        produce(&mut stage.berlin, "new").await?;
    }

    stage.sites.run_until(undo, |told| told.code == 0).await?;
    stage.berlin.await_partitions(DR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    stage.paris.write(TOPIC, 0, batch(&["copied later"])).await?;
    let are_equal = || async {
        Ok((stage.berlin.replica(1, TOPIC, 0)? == stage.paris.replica(1, TOPIC, 0)?).then_some(()))
    };
    eventually("the copy equals its source", LIMIT, are_equal).await
}

#[tokio::test]
async fn after_a_recovery_new_producers_and_new_cuts_take_effect() -> Result<()> {
    cut_again(2, Some("quorum recover --keep 101 --lost 102 --confirm")).await
}

#[tokio::test]
async fn after_a_controller_went_back_to_a_snapshot_new_cuts_take_effect() -> Result<()> {
    cut_again(1, None).await
}

/// These nodes of berlin go back to before its failover of `topics`. The operator then does what the status prints.
async fn repeat_forgotten_failover(nodes: &[i32], topics: &str, is_strict: bool) -> Result<Stage> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(TOPIC, 1), ("payments", 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&["copied"])).await?;
    stage.caught_up(TOPIC, 0).await?;
    if is_strict {
        stage.sites.kagami("mirror alter --cluster berlin --config mirror.sync.mode=strict").await?;
        await_sync(&stage.sites, BERLIN, "in_sync").await?;
    }
    let disks = snapshot(&mut stage.berlin, &NODES).await?;
    stage.sites.kagami(&format!("mirror failover --cluster berlin {topics}")).await?;
    stage.berlin.write(TOPIC, 0, batch(&["after the failover"])).await?;
    if topics == "--all" {
        await_status(&stage.sites, PARIS, |status| roles(status) == ["superseded"]).await?;
    }
    stop(&mut stage.berlin, &NODES)?;
    fs::remove_file(stage.berlin.cluster.data_directory(1).join("metadata.snapshot"))?;
    nodes.iter().try_for_each(|node| put_back(&disks, &stage.berlin, *node))?;
    start(&mut stage.berlin, &NODES).await?;

    let wanted = format!("{topics} --dry-run");
    let is_told = |page: &str| page.contains("forgotten a failover") && page.contains(&wanted);
    let page = stage.sites.run_until(STATUS, |told| told.code == 1 && is_told(&told.output)).await?.output;
    ensure!(!page.contains("change-source") && !page.contains("finishes the failover by itself"), "{page}");
    let unwrapped = Vec::from_iter(page.split_whitespace()).join(" ");
    ensure!(unwrapped.contains(COPY_AGAIN) && !unwrapped.contains("until the copy has caught up"), "{page}");
    let mut commands = page.lines().filter_map(|line| line.trim().strip_prefix("kagami "));
    let (advised, _) = commands.find_map(|line| line.split_once(" --dry-run")).context("no command")?;
    stage.sites.kagami(&format!("{advised} --dry-run")).await?;
    stage.sites.kagami(advised).await?;
    await_status(&stage.sites, BERLIN, |status| !status.to_string().contains("failover_forgotten")).await?;
    Ok(stage)
}

#[tokio::test]
async fn the_source_tells_of_a_forgotten_failover_and_an_undo_ends_the_repeated_one() -> Result<()> {
    let Stage { sites, .. } = &repeat_forgotten_failover(&NODES, "--all", false).await?;
    await_status(sites, BERLIN, |status| roles(status) == ["production"]).await?;
    sites.kagami("mirror failover --cluster berlin --undo --yes").await?;
    let page = sites.run(STATUS).await?.output;
    ensure!(!page.contains("change-source") && !page.contains("forgotten"), "{page}");
    await_status(sites, PARIS, |status| roles(status) == ["production"]).await.map(drop)
}

#[tokio::test]
async fn the_brokers_tell_of_a_forgotten_failover_and_the_repeated_one_keeps_their_records() -> Result<()> {
    let mut stage = repeat_forgotten_failover(&[101], "--topic orders", false).await?;
    assert_eq!(stage.berlin.write(TOPIC, 0, batch(&["after the restore"])).await?, 2);
    stage.paris.write("payments", 0, batch(&["still copied"])).await?;
    stage.caught_up("payments", 0).await?;
    // What berlin has accepted between the two failovers passes for copied, so its deletion needs a consent.
    let undo = stage.sites.run("mirror failover --cluster berlin --topic orders --undo --yes").await?;
    ensure!(undo.code == 1 && undo.errors.contains("an add with --delete-local-records"), "{undo:?}");
    stage.sites.kagami("mirror add --cluster berlin --topic orders --delete-local-records --wait").await?;
    stage.paris.write(TOPIC, 0, batch(&["copied later"])).await?;
    let are_equal = || async {
        Ok((stage.berlin.replica(1, TOPIC, 0)? == stage.paris.replica(1, TOPIC, 0)?).then_some(()))
    };
    eventually("the copy equals its source", LIMIT, are_equal).await
}

#[tokio::test]
async fn the_advice_for_a_forgotten_failover_restores_both_roles_of_a_strict_mirror() -> Result<()> {
    let mut stage = repeat_forgotten_failover(&[101], "--all", true).await?;
    for topic in [TOPIC, "payments"] {
        let add = format!("{} --cluster berlin", COPY_AGAIN.replace("TOPIC", topic));
        stage.sites.kagami(&format!("{add} --dry-run")).await?;
        stage.sites.kagami(&add).await?;
    }
    await_status(&stage.sites, BERLIN, |status| roles(status) == ["standby"]).await?;
    await_status(&stage.sites, PARIS, |status| roles(status) == ["production"]).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    stage.paris.write(TOPIC, 0, batch(&["copied later"])).await?;
    let are_equal = || async {
        Ok((stage.berlin.replica(1, TOPIC, 0)? == stage.paris.replica(1, TOPIC, 0)?).then_some(()))
    };
    eventually("the copy equals its source", LIMIT, are_equal).await
}

#[tokio::test]
async fn a_failover_ends_after_a_restore_from_before_an_undo() -> Result<()> {
    let mut stage = Stage::small().await?;
    let there_and_back =
        ["--all", "--undo --yes"].map(|flags| format!("mirror failover --cluster berlin {flags}"));
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.sites.kagami("quorum backup --cluster berlin --to backup").await?;
    for line in &there_and_back {
        stage.sites.kagami(line).await?;
    }
    stage.paris.write(TOPIC, 0, batch(&["copied"])).await?;
    stage.caught_up(TOPIC, 0).await?;
    stop(&mut stage.berlin, &NODES)?;
    fs::remove_dir_all(stage.berlin.cluster.data_directory(101))?;
    fs::remove_file(stage.berlin.cluster.data_directory(1).join("metadata.snapshot"))?;
    let backup = stage.sites.directory().join("backup");
    on_node(&stage.berlin, 101, &format!("storage format --restore {} --lost-broker 1", backup.display()))
        .await?;
    start(&mut stage.berlin, &NODES).await?;

    stage.sites.run_until(STATUS, |told| told.output.contains("forgotten a failover")).await?;
    for line in &there_and_back {
        stage.sites.kagami(line).await?;
        assert_eq!(stage.berlin.end(TOPIC, 0).await?, 1);
    }
    stage.paris.write(TOPIC, 0, batch(&["copied later"])).await?;
    stage.caught_up(TOPIC, 0).await.map(drop)
}
