//! Processes, their disks and their configuration files.

use std::fs;

use anyhow::{Context, Result};

use super::Need::{KagamiSource, Listeners, Replicated, SmallDisks};
use super::{Mishap, harmful, harmless};
use crate::chaos::mishaps::load::ORDERS;
use crate::chaos::mishaps::scene::{LIMIT, Scene, kill_all, restart, stop};
use crate::cluster::copy_directory;
use crate::interop::mirroring::leader_of;
use crate::sites::BERLIN;
use crate::small_disk::SmallDisk;

const LISTENERS: &str = "mirror.bootstrap.listeners";
const MECHANISMS: &str = "listener.name.apps.sasl.enabled.mechanisms";

pub const MISHAPS: &[Mishap] = &[
    harmless("source-restarted", step!(|scene| restart(scene.paris.cluster()?, 1).await))
        .needs(&[KagamiSource]),
    harmless(
        "standby-killed",
        step!(|scene| {
            let cluster = &mut scene.berlin.cluster;
            kill_all(cluster)?.into_iter().try_for_each(|id| cluster.start_node(id))
        }),
    ),
    harmless("rolling-restart", step!(|scene| restart_each_node(scene).await)).needs(&[Replicated]),
    harmless(
        "controller-election",
        step!(|scene| {
            let (_, quorum) = scene.sites.json("quorum describe --cluster berlin").await?;
            let active = quorum["leader"].as_i64().context("no controller is active")?.try_into()?;
            scene.berlin.cluster.kill(active)?;
            scene.berlin.cluster.start_node(active)
        }),
    )
    .needs(&[Replicated]),
    harmless(
        "broker-killed",
        step!(|scene| {
            let leader = leader_of(&mut scene.client(BERLIN)?, ORDERS, 0).await?;
            scene.berlin.cluster.kill(leader)?;
            scene.berlin.cluster.start_node(leader)
        }),
    )
    .needs(&[Replicated]),
    harmful(
        "broker-stopped",
        step!(|scene| stop(&mut scene.berlin.cluster, 2).await),
        step!(|scene| scene.berlin.cluster.start_node(2)),
    )
    .needs(&[Replicated]),
    harmful(
        "controllers-stopped",
        step!(|scene| scene
            .berlin
            .cluster
            .controllers()
            .into_iter()
            .try_for_each(|id| scene.berlin.cluster.kill(id))),
        step!(|scene| {
            let cluster = &mut scene.berlin.cluster;
            cluster.controllers().into_iter().try_for_each(|id| cluster.start_node(id))
        }),
    ),
    harmful(
        "controller-disks-full",
        step!(|scene| scene.berlin.cluster.controllers().iter().try_for_each(|id| scene.disks[id].fill())),
        step!(|scene| scene.disks.values().try_for_each(SmallDisk::empty)),
    )
    .needs(&[SmallDisks]),
    harmful(
        "broker-disk-full",
        step!(|scene| scene.disks[&1].fill()),
        step!(|scene| scene.disks[&1].empty()),
    )
    .needs(&[SmallDisks]),
    harmful(
        "disks-restored",
        step!(|scene| go_back_to_snapshot(scene).await),
        // The newer disks are gone, so only the cluster and its advice can help.
        step!(|_scene| Ok(())),
    ),
    harmful(
        "listener-mistyped",
        step!(|scene| restart_brokers_with(scene, LISTENERS, "BOOT:APPS:rd").await),
        step!(|scene| restart_brokers_with(scene, LISTENERS, "BOOT:APPS:dr").await),
    )
    .needs(&[Listeners]),
    harmful(
        "listener-lacks-mechanism",
        step!(|scene| restart_brokers_with(scene, MECHANISMS, "SCRAM-SHA-256").await),
        step!(|scene| restart_brokers_with(scene, MECHANISMS, "SCRAM-SHA-512").await),
    )
    .needs(&[Listeners]),
];

pub async fn restart_brokers_with(scene: &mut Scene, key: &str, value: &str) -> Result<()> {
    let brokers = scene.berlin.cluster.brokers();
    for id in &brokers {
        scene.berlin.cluster.set_properties(*id, &[(key, value)])?;
        restart(&mut scene.berlin.cluster, *id).await?;
    }
    scene.client(BERLIN)?.await_brokers(brokers.len(), LIMIT).await
}

async fn restart_each_node(scene: &mut Scene) -> Result<()> {
    for id in [scene.berlin.cluster.controllers(), scene.berlin.cluster.brokers()].concat() {
        restart(&mut scene.berlin.cluster, id).await?;
        scene.await_health().await?;
    }
    Ok(())
}

/// The disks of all nodes of the standby lose a topic and some records.
async fn go_back_to_snapshot(scene: &mut Scene) -> Result<()> {
    kill_all(&mut scene.berlin.cluster)?;
    let snapshot = scene.berlin.cluster.copy()?;
    scene.berlin.launch().await?;
    scene.create_topic("shop-later", 1).await?;
    scene.load.work().await?;
    scene.client(BERLIN)?.await_leaders("shop-later", 1).await?;
    scene.await_health().await?;
    for id in kill_all(&mut scene.berlin.cluster)? {
        let directory = scene.berlin.cluster.data_directory(id);
        fs::remove_dir_all(&directory)?;
        copy_directory(&snapshot.data_directory(id), &directory)?;
    }
    scene.berlin.launch().await
}
