//! `kagami backup run` in place of the backup machine. Its operator knows only `kagami backup check`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context, Result, anyhow, ensure};
use tokio::time::{Instant, sleep};

use super::Backup;
use super::reading::ensure_returned;
use crate::chaos::mishaps::judge::{POLL, RECOVERY, Rule, STEADY};
use crate::chaos::mishaps::load::EARLIEST;
use crate::chaos::mishaps::scene::{LIMIT, Scene};
use crate::eventually::eventually;
use crate::sites::{BERLIN, PARIS};

pub const LONG_WINDOW_MS: i64 = 600_000;
pub const SHORT_WINDOW_MS: i64 = 3_000;
const DIRECTORY: &str = "backup";
/// The printed commands name this file.
const ADMIN: &str = "kafka-admin.properties";

/// From then on, the cluster berlin is the process.
pub async fn start(scene: &mut Scene, window_ms: i64) -> Result<()> {
    let folder = scene.sites.directory();
    fs::copy(scene.cluster_file(PARIS, PARIS), folder.join(ADMIN))?;
    let cluster_file = scene.cluster_file(BERLIN, BERLIN);
    fs::remove_file(&cluster_file)?;
    symlink(folder.join(DIRECTORY).join("client.properties"), cluster_file)?;
    let mut running = scene.sites.spawn(&format!(
        "backup run --from admin.properties --to {} --directory {DIRECTORY} --topic 'shop-.*' --every 1s \
         --override remote.log.restore.window.ms={window_ms} --override remote.log.sweep.interval.ms=500 \
         --override log.retention.check.interval.ms=500",
        scene.berlin.cluster.properties(1).display()
    ))?;
    running.await_text("The backup has caught up").await?;
    scene.backup_run = Some(running);
    Ok(())
}

pub async fn stop(scene: &mut Scene, signal: &str) -> Result<()> {
    let running = scene.backup_run.take().context("no backup runs")?;
    running.signal(signal)?;
    running.finish().await.map(drop)
}

pub async fn lose_machine(scene: &mut Scene) -> Result<()> {
    stop(scene, "KILL").await?;
    Ok(fs::remove_dir_all(scene.sites.directory().join(DIRECTORY))?)
}

/// Until the start or the end of the first partition has reached the offset in a point.
pub async fn await_offset(scene: &Scene, topic: &str, which: i64, offset: i64) -> Result<()> {
    eventually(&format!("a point with the offset {offset} of {topic}"), LIMIT, || async {
        let (_, told) = scene.sites.json(&format!("remote points --cluster berlin --topic {topic}")).await?;
        let newest = told["points"].as_array().and_then(|points| points.last()).context("no point")?;
        let found =
            newest["topic"]["partitions"][0][if which == EARLIEST { "start" } else { "end" }].as_i64();
        ensure!(found >= Some(offset), "{newest}");
        Ok(Some(()))
    })
    .await
}

/// The newest point can show a topic as deleted although its name is in use again. The restore then refuses, and
/// advises another name. Returns the flag that this advice has added.
async fn restore(scene: &Scene, line: &str) -> Result<String> {
    let restore = format!("{line} --directory advised --yes");
    let told = scene.operator.shell(&restore).await?;
    let advised = told.errors.split_whitespace().skip_while(|word| *word != "--as").nth(1);
    match advised.filter(|_| told.code != 0 && !line.contains(" --as ")) {
        Some(name) => {
            let renaming = format!(" --as {}", name.trim_end_matches('.'));
            scene.operator.succeed(&format!("{restore}{renaming}")).await?;
            Ok(renaming)
        }
        None => told.success(&restore).map(|_| String::new()),
    }
}

/// Runs each printed restore once, and then accepts the incidents. Returns when the check passes.
pub(super) async fn follow_advice(
    scene: &Scene,
    before: &Backup,
    believed_from: Instant,
    story: &mut Vec<String>,
) -> Result<()> {
    let check = format!("kagami backup check {} --read-data", scene.berlin.cluster.properties(1).display());
    let mut followed = BTreeSet::new();
    let (mut calm_from, deadline) = (believed_from + STEADY, Instant::now() + RECOVERY);
    loop {
        sleep(POLL).await;
        let told = scene.operator.shell(&check).await?;
        if told.code == 0 && Instant::now() >= calm_from {
            return Ok(());
        } else if told.code == 0 {
            continue;
        } else if Instant::now() > deadline {
            return Err(anyhow!("{told:?}").context(Rule::AdviceWorks));
        }
        for line in told.output.lines().map(str::trim).filter(|line| line.starts_with("kagami restore ")) {
            // The point in the advice may change, and the topic stays.
            let topic = line.split_once("--topic").map_or(line, |(_, topic)| topic);
            if followed.insert(topic.to_owned()) {
                let renaming = restore(scene, line).await.context(Rule::AdviceWorks)?;
                followed.insert(format!("{topic}{renaming}"));
                story.push(format!("ran `kagami restore --topic{topic}{renaming}`"));
                ensure_returned(scene, &before.point.flags(), &before.records).await?;
            }
        }
        for line in told.output.lines().map(str::trim).filter(|it| it.starts_with("kagami backup accept ")) {
            scene.operator.succeed(&format!("{line} --yes")).await.context(Rule::AdviceWorks)?;
        }
        calm_from = believed_from.max(Instant::now() + STEADY);
    }
}
