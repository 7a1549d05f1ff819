//! A witness that could not decide is refused when an operator turns it on.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::s3::{Habits, S3};
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::witness::await_armed;
use serde_json::json;

use super::fixture::{LONG_TIMEOUT_MS, ORDERS, alter_line, is_unarmed_with, start};
use crate::http_api::{Api, spec};
use crate::recovery::Stage;
use crate::support::Side;

const CREATE: &str = "mirror create --cluster berlin --mirror dr --source paris --topic orders \
                      --config mirror.sync.mode=strict --config mirror.automatic.failover=on";

async fn ensure_refused(stage: &Stage, line: &str, words: &str) -> Result<()> {
    let outcome = stage.sites.run(line).await?;
    let printed =
        Vec::from_iter(outcome.output.split_whitespace().chain(outcome.errors.split_whitespace())).join(" ");
    ensure!(outcome.code != 0 && printed.contains(words), "exit code {}: {printed}", outcome.code);
    Ok(())
}

#[tokio::test]
async fn a_mirror_is_created_only_with_a_store_that_creates_once() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    witness.store.ignore_if_none_match(true);
    ensure_refused(&stage, CREATE, "ignores If-None-Match").await?;
    witness.store.ignore_if_none_match(false);
    stage.sites.kagami(CREATE).await?;
    await_armed(&stage.sites, BERLIN).await.map(drop)
}

#[tokio::test]
async fn a_store_that_has_let_two_writers_win_is_refused_even_if_it_would_pass_the_next_race() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    for creates_in_two_steps in [true, false] {
        witness.store.set_habits(Habits { creates_in_two_steps, ..Habits::default() });
        ensure_refused(&stage, CREATE, "two simultaneous requests").await?;
    }
    let anchors = witness.store.keys("/anchor");
    ensure!(anchors.is_empty(), "{anchors:?}");
    Ok(())
}

#[tokio::test]
async fn both_sites_need_the_same_witness() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("off", 10_000)).await?;
    let turn_on = "mirror alter --cluster berlin --mirror dr --config mirror.automatic.failover=on";
    let stores = [S3::start()?, S3::start()?];
    ensure_refused(&stage, turn_on, "of this cluster: the broker has no witness").await?;
    give(&mut stage.berlin, &stores[0]).await?;
    ensure_refused(&stage, turn_on, "of the source has no witness").await?;
    give(&mut stage.paris, &stores[1]).await?;
    ensure_refused(&stage, turn_on, "of the source uses another witness").await?;
    give(&mut stage.paris, &stores[0]).await?;
    stage.sites.kagami(turn_on).await?;
    await_armed(&stage.sites, BERLIN).await.map(drop)
}

#[tokio::test]
async fn the_http_api_says_why_a_witness_could_not_decide() -> Result<()> {
    const PUT: &str = "PUT /v1/mirrors/dr";
    let other_store = S3::start()?;
    let mut paris = ClusterSpec::new(1, 1);
    paris.properties.extend(other_store.witness_properties());
    let (mut stage, witness) = start(paris, spec(1)).await?;
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    let berlin = Api::of(&stage.berlin.cluster, 101);

    // The PUT that creates a mirror does not try the witness, so the status must name the cause.
    let configs = json!({
        "bootstrap.servers": stage.sites.far_address(PARIS),
        "mirror.topics.include": ORDERS,
        "mirror.sync.mode": "strict",
        "mirror.sync.timeout.ms": LONG_TIMEOUT_MS.to_string(),
        "mirror.automatic.failover": "on",
    });
    berlin.expect(201, PUT, json!({"configs": configs})).await?;
    berlin.get_until("/v1/status", |status| is_unarmed_with(status, "uses another witness")).await?;

    let mode = |value: &str| json!({"configs": {"mirror.automatic.failover": value}});
    berlin.expect(200, PUT, mode("off")).await?;
    for (creates_twice, words) in [(false, "uses another witness"), (true, "ignores If-None-Match")] {
        witness.store.ignore_if_none_match(creates_twice);
        let refused = berlin.expect(409, PUT, mode("on")).await?;
        ensure!(refused["message"].to_string().contains(words), "{refused}");
    }
    Ok(())
}

async fn give(side: &mut Side, store: &S3) -> Result<()> {
    let broker = side.cluster.brokers()[0];
    for (key, value) in store.witness_properties() {
        side.cluster.set_properties(broker, &[(&key, &value)])?;
    }
    side.stop(broker)?;
    side.restart(broker)?;
    side.end(ORDERS, 0).await.map(drop)
}
