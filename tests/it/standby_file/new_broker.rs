//! A broker joins a running standby whose older broker has the `super.users` of version 0.5.0.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::{ports, remedy};
use serde_json::Value;
use tokio::process::Child;

use super::{LIMIT, RENDER, Workstation};
use crate::support::Side;

/// Runs the node from a copy of its folder. `edit` is a command of sed for its properties.
async fn start(station: &Workstation, role: &str, id: i32, edit: &str) -> Result<Child> {
    let (node, config) = (format!("{role}-{id}"), format!("{role}-{id}/{role}.properties"));
    let users = if role == "controller" { format!("--add-scram-file {node}/users") } else { String::new() };
    let prepare = format!(
        "cp -r berlin/{node} .; sed -i -E \"s#/(etc|var/lib)/kagami#$PWD/{node}#; {edit}\" {config}
         kagami storage format --config {config} --cluster-id=$(cat {node}/cluster.id) {users}"
    );
    station.run(&prepare).await?;
    Ok(station.shell(&format!("exec kagami-{role} --config {config} >{node}.log 2>&1"))?.spawn()?)
}

async fn status(station: &Workstation) -> Result<Value> {
    Ok(station.run("kagami status --cluster berlin -o json || true").await?.parse()?)
}

#[tokio::test]
async fn a_refused_broker_is_not_ready_until_the_printed_acl_admits_it() -> Result<()> {
    let paris = Side::start(ClusterSpec::new(1, 1)).await?;
    let (source, first, second) = (paris.cluster.bootstrap(), ports::cluster_host(), ports::cluster_host());
    let station = Workstation::new(&[&first], &[&first])?;
    station.run(RENDER).await?;
    let _controller = start(&station, "controller", 101, "").await?;
    let _old = start(&station, "broker", 1, "s/;User:CN=broker-2;.*//").await?;
    station.run(&format!("kagami topic create --bootstrap-server {source} --topic orders")).await?;
    station.run("kagami status --cluster berlin --wait --timeout 100").await?;
    station
        .run(&format!("kagami mirror create --cluster berlin --mirror dr --source {source} --topic orders"))
        .await?;
    station.run("kagami status --cluster berlin --wait --timeout 100").await?;

    station.run(&format!("sed -i '/^brokers/s/]/, \"{second}\"]/' berlin.toml; {RENDER}")).await?;
    let _new = start(&station, "broker", 2, "").await?;
    let refused = eventually("the finding", LIMIT, || async {
        let told = status(&station).await?;
        remedy::command_of(&told, "brokers_refuse")?;
        Ok(Some(told))
    })
    .await?;
    ensure!(refused["mirrors"][0]["readiness"]["ready"] == false, "{refused}");
    station.expect("kagami status --cluster berlin", 1, "broker 2 lacks CLUSTER_ACTION at broker 1").await?;

    station.run(remedy::command_of(&refused, "brokers_refuse")?).await?;
    station.expect("kagami status --cluster berlin --wait --timeout 100", 0, "3 of 3 nodes").await
}

#[tokio::test]
async fn init_names_the_topics_that_a_pattern_skips() -> Result<()> {
    let paris = Side::start(ClusterSpec::new(1, 1)).await?;
    let station = Workstation::new(&["m"], &["m"])?;
    let source = paris.cluster.bootstrap();
    station.append("kafka.properties", &format!("bootstrap.servers={source}"))?;
    for topic in ["__audit", "__strimzi_canary"] {
        station.run(&format!("kagami topic create --bootstrap-server {source} --topic {topic}")).await?;
    }
    let init = "kagami standby init other.toml --source kafka.properties --dry-run";
    let says = "2 topics. The mirror will copy 1, and not __strimzi_canary.\n\
        Left out are the brokers' own topics";
    eventually("both topics", LIMIT, || async { station.expect(init, 0, says).await.map(Some) }).await?;
    station
        .expect(&format!("{init} --topic '.*' --topic __strimzi_canary"), 0, "The mirror will copy all.")
        .await
}
