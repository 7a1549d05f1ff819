//! Each kind of file of a stopped node is removed, emptied, replaced by an older one, or gets a flipped bit. The
//! broker's own `every_file` does the same to each single file of a compacted log, also after a kill.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::{Producer, Version, read_to_end};
use kagami_tests::{salvage, segments};

use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted, batch, keyed, values, values_of};

const TOPIC: &str = "orders";
const PAUSE: Duration = Duration::from_millis(20);
/// The kinds of files in a partition's folder, by the ends of their names. All but the first can be rebuilt.
const IN_FOLDER: [&str; 9] = [
    ".log",
    ".index",
    ".timeindex",
    ".txnindex",
    ".snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    "topic-record.metadata",
    "log-manifest",
];
const DAMAGES: [Damage; 4] = [Damage::Removed, Damage::Emptied, Damage::Older, Damage::Flipped];
/// One for each kind and damage, so that one restart tries them all.
const PARTITIONS: i32 = (IN_FOLDER.len() * DAMAGES.len()) as i32;

type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Removed,
    Emptied,
    Older,
    Flipped,
}

impl Damage {
    fn apply(self, path: &Path, older: &Files) -> Result<()> {
        let mut bytes = fs::read(path).with_context(|| path.display().to_string())?;
        match (self, older.get(path)) {
            (Damage::Removed, _) | (Damage::Older, None) => return Ok(fs::remove_file(path)?),
            (Damage::Older, Some(older)) => bytes.clone_from(older),
            (Damage::Emptied, _) => bytes.clear(),
            // In a text, this is the last digit.
            (Damage::Flipped, _) => bytes.iter_mut().rev().skip(1).take(1).for_each(|byte| *byte ^= 4),
        }
        Ok(fs::write(path, bytes)?)
    }
}

fn files_in(directory: &Path) -> Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}

fn folder(side: &Side, partition: i32) -> PathBuf {
    segments::partition_directory(&side.cluster.data_directory(1), TOPIC, partition)
}

/// The files of a node as an orderly stop leaves them.
fn back_up(side: &mut Side, node: i32) -> Result<Files> {
    side.stop(node)?;
    let files = files_in(&side.cluster.data_directory(node))?;
    side.restart(node)?;
    Ok(files)
}

async fn write_transactions(side: &mut Side, partitions: i32) -> Result<()> {
    let mut producer = Producer::start(side.client.another(), "writer", Version::Two, 60_000).await?;
    for (value, commits) in [("aborted", false), ("committed", true)] {
        for partition in 0..partitions {
            producer.send(TOPIC, partition, &[value.to_owned()]).await?;
        }
        producer.end(commits).await?;
    }
    producer.await_state("CompleteCommit").await.map(drop)
}

/// Also returns the files that broker 1 had half way.
async fn filled(brokers: i32, partitions: i32) -> Result<(Side, Files)> {
    let spec = ClusterSpec::new(1, brokers).with("log.scrub.interval.ms", "200");
    let mut side = Side::start(spec.with("transaction.state.log.num.partitions", "1")).await?;
    side.client.create_topic(TOPIC, partitions, brokers as i16, &[("index.interval.bytes", "1")]).await?;
    write_transactions(&mut side, partitions).await?;
    let older = back_up(&mut side, 1)?;
    side.client.await_isr(TOPIC, brokers as usize, LIMIT).await?;
    write_transactions(&mut side, partitions).await?;
    Ok((side, older))
}

async fn ensure_whole(side: &mut Side, partition: i32) -> Result<()> {
    let read = read_to_end(&mut side.client, TOPIC, partition).await?;
    ensure!(read == [2, 6].map(|offset| (offset, "committed".to_owned())), "partition {partition}: {read:?}");
    Ok(())
}

/// Damages the folders of the stopped broker 1 that stand for the kinds that `is_wanted` names.
fn damage_folders(side: &Side, older: &Files, is_wanted: fn(&str) -> bool) -> Result<()> {
    let cases = IN_FOLDER.into_iter().flat_map(|kind| DAMAGES.map(|damage| (kind, damage)));
    for (partition, (kind, damage)) in (0..).zip(cases).filter(|(_, (kind, _))| is_wanted(kind)) {
        let files = files_in(&folder(side, partition))?;
        let is_of = |path: &Path, kind: &str| path.to_string_lossy().ends_with(kind);
        ensure!(
            files.keys().all(|path| IN_FOLDER.iter().any(|kind| is_of(path, kind))),
            "{:?}",
            files.keys()
        );
        files.keys().filter(|path| is_of(path, kind)).try_for_each(|path| damage.apply(path, older))?;
    }
    Ok(())
}

/// Waits for an exit code of `status`, and for these words on its page.
pub async fn await_status(side: &Side, wanted: i32, words: &[&str]) -> Result<()> {
    eventually("the status", LIMIT, || async {
        let (code, page, _) = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
        let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(code == wanted && words.iter().all(|word| page.contains(word)), "{code}: {page}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn the_only_replica_rebuilds_what_it_can_and_a_loss_fails_the_status() -> Result<()> {
    let (mut side, older) = filled(1, PARTITIONS).await?;
    side.stop(1)?;
    damage_folders(&side, &older, |kind| kind != ".log")?;
    side.restart(1)?;
    side.client.await_leaders(TOPIC, PARTITIONS).await?;
    for partition in 0..PARTITIONS {
        ensure_whole(&mut side, partition).await?;
    }
    await_status(&side, 0, &[]).await?;

    side.stop(1)?;
    damage_folders(&side, &older, |kind| kind == ".log")?;
    fs::remove_dir_all(folder(&side, 4))?;
    let left =
        |side: &Side| (0..4).map(|partition| side.replica(1, TOPIC, partition)).collect::<Result<Vec<_>>>();
    let before = left(&side)?;
    side.restart(1)?;
    await_status(&side, 1, &["orders-0", "orders-1", "orders-2", "orders-3", "orders-4"]).await?;
    ensure!(left(&side)? == before, "the bytes that were left have changed");
    Ok(())
}

#[tokio::test]
async fn one_replica_of_three_gets_everything_back() -> Result<()> {
    let (mut side, older) = filled(3, PARTITIONS).await?;
    side.stop(1)?;
    damage_folders(&side, &older, |_| true)?;
    side.restart(1)?;
    for partition in 0..PARTITIONS {
        side.equal_replicas(TOPIC, partition).await?;
    }
    side.client.await_isr(TOPIC, 3, LIMIT).await?;
    await_status(&side, 0, &[]).await?;
    for other in [2, 3] {
        side.stop(other)?;
    }
    for partition in 0..PARTITIONS {
        side.await_led_by(TOPIC, partition, 1).await?;
        ensure_whole(&mut side, partition).await?;
    }
    Ok(())
}

#[tokio::test]
async fn no_file_of_a_log_directory_costs_a_record_after_a_failover() -> Result<()> {
    let mut pair =
        Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1).with_broker_directories(2)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let written = values("value", 6);
    pair.source.write(TOPIC, 0, batch(&written[..1])).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let side = &mut pair.here;
    let mut directories = [side.cluster.data_directory(1), side.cluster.further_directory(1, 2)];
    directories.sort_by_key(|directory| !directory.join("orders-0").exists());
    let [home, other] = &directories;
    side.stop(1)?;
    let mut older = files_in(home)?;
    older.extend(files_in(other)?);
    side.restart(1)?;
    side.client.await_leaders(TOPIC, 1).await?;
    side.remove(MIRROR, TOPIC).await?;
    side.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    side.write(TOPIC, 0, batch(&written[1..])).await?;
    side.delete_records(TOPIC, 0, 1).await?;
    side.kill(1)?;

    let serves_all = async |side: &mut Side| {
        side.restart(1)?;
        side.client.await_leaders(TOPIC, 1).await?;
        side.await_end(TOPIC, 0, 6).await?;
        let fetched = side.client.fetch(TOPIC, 0, 1, false).await?;
        ensure!(values_of(&fetched.records)? == written[1..], "{fetched:?}");
        ensure!(side.client.fetch(TOPIC, 0, 0, false).await?.records.is_empty(), "a deleted record is back");
        side.stop(1)
    };
    serves_all(side).await.context("killed")?;
    let checkpoints = ["cut", "log-start-offset", "recovery-point-offset", "replication-offset"];
    let others =
        [home.join(".kafka_cleanshutdown"), side.cluster.data_directory(1).join("metadata.snapshot")];
    for path in checkpoints.map(|name| home.join(format!("{name}-checkpoint"))).iter().chain(&others) {
        for damage in DAMAGES {
            damage.apply(path, &older)?;
            serves_all(side).await.with_context(|| format!("{} {damage:?}", path.display()))?;
        }
    }
    fs::rename(home.join("orders-0"), other.join("orders-0"))?;
    serves_all(side).await.context("moved")?;
    // As a release without manifests leaves it: only the records' epochs tell of the cuts.
    for name in ["cut-checkpoint", "orders-0/log-manifest"] {
        fs::remove_file(other.join(name))?;
    }
    serves_all(side).await.context("without both notes of the cut")?;
    ensure!(other.join("cut-checkpoint").exists(), "the cut is not noted again");

    let identity = other.join("meta.properties");
    let sound = fs::read(&identity)?;
    for damage in [Damage::Removed, Damage::Emptied, Damage::Flipped] {
        damage.apply(&identity, &older)?;
        side.restart(1)?;
        side.cluster.await_exit(1).await.with_context(|| format!("meta.properties {damage:?}"))?;
        fs::write(&identity, &sound)?;
    }
    serves_all(side).await
}

#[tokio::test]
async fn a_cut_whose_notes_are_all_lost_saves_the_records_and_fails_the_status() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.source.write(TOPIC, 0, batch(&["copied"])).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let side = &mut pair.here;
    side.remove(MIRROR, TOPIC).await?;
    side.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    side.stop(1)?;
    let data = side.cluster.data_directory(1);
    for name in ["cut-checkpoint", "orders-0/log-manifest"] {
        fs::remove_file(data.join(name))?;
    }
    side.restart(1)?;
    await_status(side, 1, &["orders-0", "lost-records"]).await?;
    assert_eq!(values_of(&salvage::batches(&data.join("salvage"), TOPIC, 0)?)?, ["copied"]);
    Ok(())
}

#[tokio::test]
async fn status_shows_the_way_out_if_all_replicas_have_lost_every_segment() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
    side.client.create_topic(TOPIC, 1, 2, &[]).await?;
    side.write(TOPIC, 0, batch(&["lost"])).await?;
    let while_stopped = |side: &mut Side, change: fn(PathBuf) -> std::io::Result<()>| {
        for broker in [1, 2] {
            side.stop(broker)?;
            change(side.cluster.data_directory(broker).join("orders-0"))?;
        }
        [1, 2].into_iter().try_for_each(|broker| side.restart(broker))
    };
    while_stopped(&mut side, |folder| fs::remove_file(folder.join("00000000000000000000.log")))?;
    await_status(&side, 1, &["orders-0 at broker 1", "orders-0 at broker 2", "move this folder"]).await?;
    while_stopped(&mut side, fs::remove_dir_all)?;
    assert_eq!(side.write(TOPIC, 0, batch(&["new"])).await?, 0);
    await_status(&side, 1, &["lost-records"]).await
}

/// `lost-records` and `missed-cleaning` exist only after a loss. An operator accepts a loss by removing the former.
#[tokio::test]
async fn a_damaged_note_still_tells_of_its_loss() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[("cleanup.policy", "compact")]).await?;
    pair.source.write(TOPIC, 0, keyed(&[("key", Some("value"))])).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.source.kill(1)?;
    let side = &mut pair.here;
    let [stale, lost, replaces] =
        ["missed-cleaning", "lost-records", "replaces-lost-log"].map(|name| folder(side, 0).join(name));
    let below_one = |flag: u8| [&1_i64.to_be_bytes()[..], &[flag]].concat();
    let older = Files::from([(stale.clone(), below_one(0)), (lost.clone(), b"1 2\n".to_vec())]);
    side.stop(1)?;
    fs::write(&stale, below_one(u8::MAX))?;
    side.restart(1)?;
    side.await_end(TOPIC, 0, 1).await?;
    for damage in DAMAGES {
        side.stop(1)?;
        fs::write(&lost, "1 3\n")?;
        fs::write(&replaces, "")?;
        [&stale, &lost, &replaces].into_iter().try_for_each(|path| damage.apply(path, &older))?;
        side.restart(1)?;
        side.await_end(TOPIC, 0, 1).await?;
        await_status(side, 1, &["cleaned differently"]).await.with_context(|| format!("{damage:?}"))?;
        if !matches!(damage, Damage::Removed) {
            await_status(side, 1, &["lost-records"]).await.with_context(|| format!("{damage:?}"))?;
        }
        assert_eq!(values_of(&side.client.fetch(TOPIC, 0, 0, false).await?.records)?, ["value"]);
    }
    Ok(())
}

/// Starts a controller. False: it has refused its files. True: it has all that the broker knows.
async fn comes_back(side: &mut Side, controller: i32) -> Result<bool> {
    side.restart(controller)?;
    let deadline = Instant::now() + LIMIT;
    while side.cluster.is_running(controller) {
        let known = side.metadata_at(1).await.context("the broker has ended")?;
        if side.metadata_at(controller).await.is_ok_and(|shown| shown == known) {
            return Ok(true);
        }
        ensure!(Instant::now() < deadline, "it runs with other metadata");
        tokio::time::sleep(PAUSE).await;
    }
    Ok(false)
}

/// A restore is the quickest way to a store that begins with a snapshot.
async fn restore_controller(side: &mut Side, node: i32) -> Result<()> {
    [1, node].into_iter().try_for_each(|node| side.stop(node))?;
    fs::remove_dir_all(side.cluster.data_directory(node))?;
    let snapshot = side.cluster.data_directory(1).join("metadata.snapshot");
    let (config, snapshot) = (side.cluster.properties(node).display(), snapshot.display());
    let line = format!("storage format --config {config} --restore {snapshot} --broker 1={snapshot}");
    side.kagami(&line.split(' ').collect::<Vec<_>>()).await?;
    [node, 1].into_iter().try_for_each(|node| side.restart(node))?;
    side.await_start().await
}

/// The kinds of a controller's files, by the beginnings of their paths. The store numbers some files anew at a start.
const OF_CONTROLLER: [&str; 13] = [
    "quorum/store/blobs/",
    "quorum/snapshots/",
    "quorum/store/snap.",
    "quorum/store/db",
    "quorum/store/conf",
    "quorum/store.created",
    "quorum/store.watermark",
    "quorum-created",
    "meta.properties",
    ".lock",
    "disk.probe",
    "disk.reserve",
    "failover.reserve",
];

#[tokio::test]
#[ignore = "slow: a restart for each damage, and the proof of the store damages the same files"]
async fn a_controller_with_a_damaged_file_has_everything_or_does_not_start() -> Result<()> {
    let mut damaged = BTreeSet::new();
    for controllers in [1, 3] {
        let mut side = Side::start(ClusterSpec::new(controllers, 1)).await?;
        let node = side.cluster.controllers()[0];
        if controllers == 1 {
            restore_controller(&mut side, node).await?;
        }
        let older = back_up(&mut side, node)?;
        side.active_controller().await?;
        let large = (0..4_000).map(|partition| format!("{partition}:1")).collect::<Vec<_>>().join(",");
        for number in 0..24 {
            let configs = [("leader.replication.throttled.replicas", large.as_str())];
            side.client.create_topic(&format!("makes-blobs-{number}"), 1, 1, &configs).await?;
        }
        side.client.create_topic(TOPIC, 1, 1, &[]).await?;
        side.stop(node)?;
        let directory = side.cluster.data_directory(node);
        let kind_of = |path: &Path| {
            let name = path.strip_prefix(&directory).ok()?.to_str()?;
            OF_CONTROLLER.into_iter().find(|kind| name.starts_with(kind))
        };
        for (kind, damage) in OF_CONTROLLER.into_iter().flat_map(|kind| DAMAGES.map(|damage| (kind, damage)))
        {
            let sound = files_in(&directory)?;
            ensure!(sound.keys().all(|path| kind_of(path).is_some()), "a new kind in {:?}", sound.keys());
            for path in sound.keys().filter(|path| kind_of(path) == Some(kind)) {
                damage.apply(path, &older)?;
                damaged.insert(kind);
            }
            if comes_back(&mut side, node).await.context(format!("{kind} {damage:?}, of {controllers}"))? {
                side.stop(node)?;
                continue;
            }
            files_in(&directory)?.keys().try_for_each(fs::remove_file)?;
            sound.iter().try_for_each(|(path, bytes)| fs::write(path, bytes))?;
        }
        let store = directory.join("quorum");
        for (moved, refusal) in [
            (directory.join("quorum.moved"), "does not understand"),
            (directory.with_extension("away"), "store is gone"),
        ] {
            fs::rename(&store, &moved)?;
            ensure!(!comes_back(&mut side, node).await?, "it has started without its store");
            ensure!(side.cluster.log(node).contains(refusal), "{}", side.cluster.log(node));
            fs::rename(moved, &store)?;
        }
        ensure!(comes_back(&mut side, node).await?, "its own files are refused");
        side.client.await_leaders(TOPIC, 1).await?;
    }
    assert_eq!(damaged, BTreeSet::from(OF_CONTROLLER));
    Ok(())
}
