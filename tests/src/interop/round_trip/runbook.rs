//! The runbook `failback-kafka` as it is written. The other runbooks need no Kafka, so tests/it runs them.

use anyhow::{Result, bail, ensure};
use tokio::process::Command;

use super::{Case, Kafka, LIMIT, Trip};
use crate::cluster::binary;
use crate::process;
use crate::sites::BERLIN;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/runbooks/failback-kafka.md");

pub(super) fn cases() -> Vec<Case> {
    cases![the_runbook_brings_production_home_and_prints_the_tail]
}

async fn shell(trip: &Trip, line: &str) -> Result<String> {
    let data = trip.cluster.data_directory(trip.cluster.brokers()[0]);
    let line = line.trim_start_matches("sudo ").replace("/var/lib/kagami", &data.to_string_lossy());
    let mut shell = Command::new("bash");
    shell
        .args(["-c", &format!("PATH=$PROGRAMS:$PATH; {line}")])
        .env("PROGRAMS", std::path::absolute(binary("kagami")?)?.with_file_name(""))
        .env("KAGAMI_CLUSTERS", trip.sites.cluster_files(BERLIN));
    process::run(&line, shell, 3 * LIMIT).await?.success(&line)
}

async fn the_runbook_brings_production_home_and_prints_the_tail(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 20).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.paris.write(topic, 0, "never-copied", 5).await?;
    trip.berlin.write(topic, 0, "here", 20).await?;

    let page = std::fs::read_to_string(PAGE)?;
    let mut printed = String::new();
    for line in page.lines() {
        match line.split_once(' ') {
            Some(("$", command)) => printed += &shell(&trip, command).await?,
            Some(("...", shown)) => {
                ensure!(printed.contains(shown.trim_end_matches('.')), "no {line}: {printed}")
            }
            Some(("<!--", "step: Kafka has caught up -->")) => drop(trip.await_pushed(topic).await?),
            Some(("<!--", "step: berlin has caught up -->")) => trip.await_equal().await?,
            Some(("<!--", _)) => bail!("an unknown step: {line}"),
            _ => {}
        }
    }
    ensure!(printed.contains("never-copied-4"), "the tail is not printed: {printed}");
    ensure!(trip.paris.write(topic, 0, "home", 1).await? == 45, "Kafka lacks records, or has them twice");
    trip.await_state(topic, "MIRRORING").await.map(drop)
}
