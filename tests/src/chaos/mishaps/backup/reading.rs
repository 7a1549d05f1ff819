//! Reads a restore point with `kagami dev --from`. A `topic restore` would not do, because the new topic would keep the
//! objects from the sweep. In the end, `kagami restore` brings the newest point to production.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, ensure};
use common::network::ports::unused_ports;

use crate::chaos::mishaps::judge::Rule;
use crate::chaos::mishaps::load::EARLIEST;
use crate::chaos::mishaps::scene::{LIMIT, Scene};
use crate::client::{Client, error_name};
use crate::eventually::eventually;
use crate::sites::PARIS;
use crate::transactional::committed_in;

/// Values with their offsets. A value names its partition, so it also counts in a topic with another name.
pub type Records = BTreeSet<(i64, String)>;

/// `flags` choose the point. Without any, the command takes the one that a rebuild would take.
pub async fn ensure_returned(scene: &Scene, flags: &str, wanted: &Records) -> Result<()> {
    let returned = read_point(scene, flags).await.context(Rule::BucketKeepsRecords)?;
    ensure_among(&returned, wanted)
}

/// Restores each topic under a new name, and with its offsets.
pub async fn ensure_restored(scene: &Scene, wanted: &Records) -> Result<()> {
    let (from, to) = (scene.berlin.cluster.properties(1), scene.cluster_file(PARIS, PARIS));
    let restore = format!("restore --from {} --to {} --directory state", from.display(), to.display());
    // This plan is refused, because production has some of the names.
    let (_, plan) = scene.sites.json(&format!("{restore} --dry-run")).await?;
    let topics = plan["restore"]["topics"].as_array().with_context(|| plan.to_string())?;
    for topic in topics.iter().filter_map(|topic| topic["topic"].as_str()) {
        scene
            .sites
            .kagami(&format!("{restore} --topic {topic} --as back-{topic} --same-offsets --yes"))
            .await?;
    }
    let read = || async { read_topics(scene.client(PARIS)?, "back-shop-").await.map(Some) };
    ensure_among(&eventually("the restored topics are served", LIMIT / 2, read).await?, wanted)
}

fn ensure_among(returned: &Records, wanted: &Records) -> Result<()> {
    let Some(first) = wanted.difference(returned).next() else { return Ok(()) };
    let (lost, all) = (wanted.difference(returned).count(), wanted.len());
    Err(anyhow!("the point lacks {lost} of {all} records, first {first:?}").context(Rule::BucketKeepsRecords))
}

async fn read_point(scene: &Scene, flags: &str) -> Result<Records> {
    let (file, port) = (scene.berlin.cluster.properties(1).display(), unused_ports(3)?);
    let mut dev = scene
        .sites
        .spawn(&format!("dev --from {file} --port {port} --directory look-{port} --open {flags}"))?;
    let preview = dev.await_text("Ctrl-C ends it").await?;
    let address = format!("127.0.0.1:{port}");
    let read = eventually("the point is served", LIMIT / 2, || async {
        read_topics(Client::new(&address), "shop-").await.map(Some)
    });
    read.await.context(preview)
}

async fn read_topics(mut client: Client, prefix: &str) -> Result<Records> {
    let mut records = Records::new();
    let topics = client.metadata(None).await?.topics;
    ensure!(!topics.is_empty(), "the broker knows no topic");
    for topic in &topics {
        let Some(name) = topic.name.as_ref().filter(|name| name.starts_with(prefix)) else { continue };
        ensure!(topic.error_code == 0, "{}: {}", name.as_str(), error_name(topic.error_code));
        for partition in &topic.partitions {
            let log = read_log(&mut client, name.as_str(), partition.partition_index).await?;
            // A tombstone reads as an empty value. The cleaner can remove the records before it at any time.
            if log.iter().all(|(_, value)| !value.is_empty()) {
                records.extend(log);
            }
        }
    }
    Ok(records)
}

async fn read_log(client: &mut Client, topic: &str, index: i32) -> Result<Vec<(i64, String)>> {
    let start = client.list_offset(topic, index, EARLIEST, 1_000).await?;
    ensure!(start.error_code == 0, "the start of {topic}-{index}: {}", error_name(start.error_code));
    let (end, mut log) = (client.end_offset(topic, index, true).await?, Vec::new());
    for fetched in client.fetch_all(topic, index, start.offset, Some(end), true).await? {
        log.extend(committed_in(fetched, start.offset)?.values);
    }
    Ok(log)
}
