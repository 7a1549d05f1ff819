//! What a healthy status promises: the bucket can bring the records back, and after the loss of production, stock
//! clients go on at the standby.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::json;
use tokio::process::Command;

use super::load::{BILLING, ORDERS, PRICES};
use super::scene::{LIMIT, Scene, kill_all};
use crate::acls::SASL;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::proxy::Link;
use crate::sites::BERLIN;
use crate::transactional::read_to_end;
use crate::{bootstrap_listeners, process};

/// It matches no pattern of a mirror.
const RESTORED: &str = "restored";

/// The output of `after_failover.py`.
#[derive(Deserialize)]
struct Seen {
    /// By `TOPIC-PARTITION` and offset.
    records: BTreeMap<String, BTreeMap<i64, String>>,
    continued_at: i64,
}

pub async fn fail_over(scene: &mut Scene) -> Result<()> {
    scene.sites.set_link(Link::Refused);
    if scene.setup.tiered {
        for topic in
            [ORDERS, PRICES].into_iter().filter(|topic| scene.load.records.contains_key(&(*topic, 0)))
        {
            restore_newest_point(scene, topic).await.with_context(|| format!("the backup of {topic}"))?;
        }
    }
    if scene.setup.strict {
        // A strict source should acknowledge none of these writes. The standby must have each one that it does.
        let _ = scene.load.try_work().await;
    }
    // The next case needs Apache Kafka again. Behind a link that refuses connections, it looks dead.
    scene.paris.cluster().ok().map(kill_all).transpose()?;
    scene.kagami(BERLIN, "mirror failover --mirror dr --all --timeout 30").await?;

    for client in std::mem::take(&mut scene.further_clients) {
        client(scene).await?;
    }
    let seen = run_clients(scene).await?;
    for ((topic, index), acknowledged) in &scene.load.records {
        let name = format!("{topic}-{index}");
        ensure_complete(&name, acknowledged, seen.records.get(&name).unwrap_or(&BTreeMap::new()))?;
    }
    let (found, committed) = (seen.continued_at, &scene.load.group_offsets);
    ensure!(committed.contains(&found), "the group continued at {found}, but had committed {committed:?}");
    let cluster = &scene.berlin.cluster;
    for id in [cluster.controllers(), cluster.brokers()].concat() {
        ensure!(!cluster.log(id).contains("panicked at"), "node {id} panicked");
    }
    Ok(())
}

fn ensure_complete(
    name: &str,
    acknowledged: &BTreeMap<i64, String>,
    read: &BTreeMap<i64, String>,
) -> Result<()> {
    let lost = Vec::from_iter(acknowledged.iter().filter(|(offset, value)| read.get(offset) != Some(value)));
    ensure!(
        lost.is_empty(),
        "{name} lacks {} of {} records, first {:?}",
        lost.len(),
        acknowledged.len(),
        lost[0]
    );
    Ok(())
}

/// The newest records may still wait for their upload, and then for the next point. Returns the id of that point.
pub async fn await_complete_point(scene: &Scene, topic: &'static str) -> Result<i64> {
    let last = scene.load.records[&(topic, 0)].keys().next_back().copied();
    eventually("a restore point with all records", LIMIT / 3, || async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let (_, listed) =
            scene.sites.json(&format!("remote points --cluster berlin --topic {topic}")).await?;
        let newest = listed["points"].as_array().and_then(|all| all.last()).context(listed.to_string())?;
        ensure!(
            newest["topic"]["partitions"][0]["end"].as_i64() > last,
            "offset {last:?} is not in {newest}"
        );
        Ok(newest["point"].as_i64())
    })
    .await
}

async fn restore_newest_point(scene: &Scene, topic: &'static str) -> Result<()> {
    let (point, acknowledged) = (await_complete_point(scene, topic).await?, &scene.load.records[&(topic, 0)]);
    let name = format!("{RESTORED}-{topic}");
    scene.kagami(BERLIN, &format!("topic restore --topic {topic} --as {name} --point {point} --yes")).await?;
    let restored = read_to_end(&mut scene.client(BERLIN)?, &name, 0).await?;
    ensure_complete("the restored topic", acknowledged, &restored.into_iter().collect())
}

async fn run_clients(scene: &Scene) -> Result<Seen> {
    let bootstrap = match scene.setup.listeners {
        true => bootstrap_listeners::addresses(&scene.berlin.cluster).join(","),
        false => scene.berlin.bootstrap(SASL),
    };
    let job = json!({
        "bootstrap": bootstrap, "users": scene.users, "partitions": Vec::from_iter(scene.load.records.keys()),
        "group": BILLING.group, "topic": BILLING.topic,
    });
    let mut command = Command::new(script("interop/python.sh"));
    command.args(["after_failover.py", &job.to_string()]);
    let output = process::run("librdkafka", command, 5 * LIMIT).await?.success("librdkafka")?;
    Ok(serde_json::from_str(&output)?)
}
