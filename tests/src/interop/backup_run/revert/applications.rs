//! Kafka Connect and Kafka Streams go on from their reverted topics.

use anyhow::{Result, ensure};

use super::{line, machine_for, moment, revert};
use crate::eventually::eventually;
use crate::interop::backup_run::cases::{DATA, start_kafka};
use crate::interop::backup_run::{Machine, said, stop};
use crate::interop::frameworks::{
    CONNECT, Framework, LIMIT, STREAMS, connect_step, feed, numbers, streams_step,
};
use crate::interop::round_trip::Side;
use crate::transactional::read_to_end;

pub async fn run() -> Result<()> {
    let (streams, connect) = (Framework::install(STREAMS).await?, Framework::install(CONNECT).await?);
    let servers = start_kafka().await?;
    let kafka = Side::new(&servers.bootstrap());
    for topic in ["streams-in", "streams-out", "connect-lines"] {
        kafka.client().create_topic(topic, 1, 1, &[]).await?;
    }
    let machine = machine_for(&kafka, ".*")?;
    let backup = machine.start(DATA, "").await?;
    connect.with_log(Box::pin(a_deleted_connector_returns(&connect, &kafka, &machine)).await)?;
    streams.with_log(Box::pin(a_count_forgets_the_window(&streams, &kafka, &machine)).await)?;
    stop(backup, "TERM").await.map(drop)
}

async fn a_deleted_connector_returns(connect: &Framework, kafka: &Side, machine: &Machine) -> Result<()> {
    let mut worker = connect.start(&kafka.bootstrap)?;
    worker.ask("create", LIMIT).await?;
    connect_step(connect, 1).await?;
    let since = moment().await;
    worker.ask("delete FileStreamSource", LIMIT).await?;
    let flags = format!("--topic workers-config --since {since} --until {} --yes", moment().await);
    let told = revert(machine, &flags).await?;
    ensure!(told["revert"]["keys"]["returning_deleted"] == 1, "{told}");
    connect_step(connect, 2).await
}

async fn a_count_forgets_the_window(streams: &Framework, kafka: &Side, machine: &Machine) -> Result<()> {
    let counter = streams.start(&kafka.bootstrap)?;
    streams_step(&kafka.client(), 1).await?;
    let since = moment().await;
    streams_step(&kafka.client(), 2).await?;
    let metadata = kafka.client().metadata(None).await?;
    let names = metadata.topics.iter().filter_map(|topic| topic.name.as_ref().map(|name| name.to_string()));
    let changelog = String::from_iter(names.filter(|name| name.ends_with("-changelog")));
    let flags = format!("--topic {changelog} --since {since} --until {} --yes", moment().await);
    let refusal = said(machine.sites.run(&line(&flags)).await?, 1)?;
    ensure!(refusal.contains("application count is running"), "{refusal}");

    drop(counter);
    eventually("a group without members", LIMIT, || async { revert(machine, &flags).await.map(Some) })
        .await?;
    let _counter = streams.start(&kafka.bootstrap)?;
    feed(&kafka.client(), "streams-in", 3).await?;
    eventually("the count goes on from before the window", LIMIT, || async {
        let counts = read_to_end(&mut kafka.client(), "streams-out", 0).await?.into_iter().map(|(_, it)| it);
        Ok(counts.eq([numbers(1, 2), numbers(2, 2)].concat()).then_some(()))
    })
    .await
}
