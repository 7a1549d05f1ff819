//! `failover --undo` with real Kafka as the source: a part of the scenarios of `mirror_kafka`.

use anyhow::{Result, ensure};
use kagami_mirror::sides::direction::Direction;
use protocol::mirror::plan_mirror::{PlanMirrorRequest, TopicToPlan};
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use super::mirroring::{MIRROR, http_get, kagami};
use super::note;
use crate::client::{Client, text, topic_name};
use crate::cluster::Cluster;
use crate::transactional::batch_of;
use crate::{salvage, segments};

/// What the mirror has fetched since the brokers started.
pub async fn fetched_bytes(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for broker in cluster.brokers() {
        let page = http_get(&cluster.metrics_address(broker), "/metrics").await?;
        let lines = page.lines().filter(|line| line.starts_with("kagami_mirror_fetched_bytes_total"));
        sum += lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>();
    }
    Ok(sum)
}

pub async fn case_16_an_undo_saves_and_cuts_100_records(cluster: &Cluster, topic: &str) -> Result<()> {
    let server = cluster.bootstrap();
    let failover =
        ["mirror", "failover", "--bootstrap-server", &server, "--mirror", MIRROR, "--all", "--json"];
    kagami(&failover).await?;
    let values: Vec<String> = (0..100).map(|number| format!("rehearsal-{number}")).collect();
    let produced = Client::new(&server).produce(topic, 0, batch_of(BatchBuilder::new(), &values)).await?;
    ensure!(produced.error_code == 0, "{produced:?}");
    let topics = vec![TopicToPlan { name: topic_name(topic), ..Default::default() }];
    let swapped = PlanMirrorRequest { mirror_name: text(MIRROR), topics, ..Default::default() };
    // The leader has taken a write, so it knows of the failover.
    let mut client = Client::new(&server);
    let leader = client.leader(topic, 0).await?;
    let plan = client.connection(&leader).await?.ask(swapped).await?;
    ensure!(plan.topics.iter().map(Direction::of_plan).eq([Direction::Wrong]), "{plan:?}");

    let seen: Value =
        serde_json::from_str(&kagami(&[&failover[..], &["--undo", "--dry-run"]].concat()).await?)?;
    ensure!(seen["cut"]["records"] == 100, "{seen:#}");
    kagami(&[&failover[..], &["--undo", "--yes"]].concat()).await?;
    let mut saved = 0;
    for broker in cluster.brokers() {
        let batches = salvage::batches(&cluster.data_directory(broker).join("salvage"), topic, 0)?;
        saved = saved.max(segments::summarize(&batches)?.records);
    }
    ensure!(saved == 100, "{saved} records were saved");
    note("a failover was undone; 100 records are saved and cut");
    Ok(())
}
