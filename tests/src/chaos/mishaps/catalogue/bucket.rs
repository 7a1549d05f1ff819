//! The object store of a tiered standby.

use std::time::Duration;

use anyhow::{Context, Result};

use super::Need::{IdleSource, Tiered};
use super::{Mishap, Step, harmful, harmless};
use crate::chaos::mishaps::load::{ORDERS, PRICES};
use crate::chaos::mishaps::proof::await_complete_point;
use crate::chaos::mishaps::scene::{LIMIT, Scene};
use crate::client::{EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD};
use crate::s3::{Call, Fault, Rule};
use crate::sites::{BERLIN, PARIS};

const LOGS: &str = "/logs/";
const POINTS: &str = "/points/";
const ARCHIVED: Fault = Fault::Fail(403, "InvalidObjectState");
/// Six times the store's time-out, after which a store counts as unreachable, and some more.
const NOTICE_SECONDS: u64 = 22;

pub const MISHAPS: &[Mishap] = &[
    of_idle_bucket(
        "oldest-object-lost",
        step!(|scene| evict(scene).await.and_then(|[oldest, _]| lose(scene, oldest))),
    ),
    of_idle_bucket(
        "newest-object-lost",
        step!(|scene| evict(scene).await.and_then(|[_, newest]| lose(scene, newest))),
    ),
    of_idle_bucket(
        "oldest-object-archived",
        step!(|scene| evict(scene).await.and_then(|[oldest, _]| refuse(scene, ARCHIVED, Call::Get, &oldest))),
    ),
    of_idle_bucket(
        "newest-object-archived",
        step!(|scene| evict(scene).await.and_then(|[_, newest]| refuse(scene, ARCHIVED, Call::Get, &newest))),
    ),
    of_idle_bucket(
        "oldest-object-damaged",
        // The byte is in the first batch.
        step!(|scene| evict(scene).await.and_then(|[oldest, _]| damage(scene, oldest, 100))),
    ),
    of_idle_bucket(
        "compacted-object-damaged",
        step!(|scene| compacted_object(scene).await.and_then(|key| damage(scene, key, 100))),
    ),
    of_idle_bucket(
        "compacted-object-archived",
        step!(|scene| compacted_object(scene).await.and_then(|key| refuse(scene, ARCHIVED, Call::Get, &key))),
    ),
    of_idle_bucket(
        "restore-point-deleted",
        step!(|scene| newest_point(scene).await.and_then(|key| lose(scene, key))),
    ),
    of_idle_bucket(
        "restore-point-damaged",
        step!(|scene| {
            let key = newest_point(scene).await?;
            let middle = scene.store.object(&key).context("the point is gone")?.len() / 2;
            damage(scene, key, middle)
        }),
    ),
    of_bucket("restore-points-archived", step!(|scene| refuse(scene, ARCHIVED, Call::Get, POINTS))),
    of_bucket("restore-points-denied", step!(|scene| refuse(scene, Fault::Deny, Call::Put, POINTS))),
    of_bucket("uploads-denied", step!(|scene| refuse(scene, Fault::Deny, Call::Put, LOGS))),
    of_bucket(
        "store-down",
        step!(|scene| {
            scene.store.inject(Rule::of(Fault::Fail(503, "ServiceUnavailable")));
            Ok(())
        }),
    ),
    of_bucket(
        "owner-object-lost",
        step!(|scene| {
            await_complete_point(scene, ORDERS).await?;
            let key = scene.store.keys("/owner").pop().context("the bucket has no owner")?;
            lose(scene, key)
        }),
    ),
    harmful(
        "tiering-turned-off",
        step!(|scene| {
            await_complete_point(scene, ORDERS).await?;
            set_tiering(scene, false).await
        }),
        step!(|scene| set_tiering(scene, true).await),
    )
    .needs(&[Tiered]),
    harmless(
        "store-slow",
        step!(|scene| {
            scene.store.set_delay(Duration::from_millis(100));
            scene.store.inject(Rule::of(Fault::Fail(503, "SlowDown")).times(3));
            Ok(())
        }),
    )
    .needs(&[Tiered]),
];

/// A person removes the store's rule, or brings back the old versions of the objects.
const fn of_bucket(name: &'static str, apply: Step) -> Mishap {
    let undo: Step = step!(|scene| {
        scene.store.heal();
        scene.old_versions.drain(..).for_each(|(key, bytes)| scene.store.put(&key, bytes));
        Ok(())
    });
    harmful(name, apply, undo).needs(&[Tiered]).noticed_within(NOTICE_SECONDS)
}

const fn of_idle_bucket(name: &'static str, apply: Step) -> Mishap {
    of_bucket(name, apply).needs(&[Tiered, IdleSource])
}

fn refuse(scene: &Scene, fault: Fault, call: Call, key_part: &str) -> Result<()> {
    scene.store.inject(Rule::of(fault).call(call).keys_with(key_part));
    Ok(())
}

fn lose(scene: &mut Scene, key: String) -> Result<()> {
    let bytes = scene.store.delete(&key)?;
    scene.old_versions.push((key, bytes));
    Ok(())
}

fn damage(scene: &mut Scene, key: String, position: usize) -> Result<()> {
    scene.old_versions.extend(scene.store.object(&key).map(|bytes| (key.clone(), bytes)));
    scene.store.flip_bit(&key, position)
}

async fn set_tiering(scene: &Scene, is_on: bool) -> Result<()> {
    scene
        .kagami(BERLIN, &format!("topic alter --topic {ORDERS} --config remote.storage.enable={is_on}"))
        .await
}

async fn newest_point(scene: &Scene) -> Result<String> {
    await_complete_point(scene, ORDERS).await?;
    scene.store.keys(POINTS).pop().context("the bucket has no restore point")
}

/// Gives a partition three objects whose records no disk of the standby has. Returns the oldest and the newest key.
async fn evict(scene: &mut Scene) -> Result<[String; 2]> {
    scene.kagami(BERLIN, &format!("topic alter --topic {ORDERS} --config local.retention.bytes=0")).await?;
    let (standby, mut end) = (scene.client(BERLIN)?, 0);
    for round in 0..3 {
        if round > 0 {
            scene.load.work().await?;
        }
        end = scene.load.records[&(ORDERS, 1)].keys().next_back().context("no record")? + 1;
        standby.await_offset(ORDERS, 1, EARLIEST_PENDING_UPLOAD, end, LIMIT).await?;
    }
    standby.await_offset(ORDERS, 1, EARLIEST_LOCAL, end, LIMIT).await?;
    oldest_and_newest(scene, ORDERS, 1)
}

async fn compacted_object(scene: &mut Scene) -> Result<String> {
    if !scene.load.partitions.contains(&(PRICES, 0)) {
        scene.client(PARIS)?.create_topic(PRICES, 1, 1, &[("cleanup.policy", "compact")]).await?;
        scene.load.partitions.push((PRICES, 0));
    }
    scene.load.work().await?;
    await_complete_point(scene, PRICES).await?;
    oldest_and_newest(scene, PRICES, 0).map(|[_, newest]| newest)
}

fn oldest_and_newest(scene: &Scene, topic: &str, partition: i32) -> Result<[String; 2]> {
    // A key does not name its partition, but each value does.
    let mark = format!("{topic}/{partition}/");
    let mut keys = scene.store.keys(LOGS);
    keys.retain(|key| {
        scene.store.object(key).is_some_and(|bytes| String::from_utf8_lossy(&bytes).contains(&mark))
    });
    let (oldest, newest) = keys.first().zip(keys.last()).context("the partition has no object")?;
    Ok([oldest.clone(), newest.clone()])
}
