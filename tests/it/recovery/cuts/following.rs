//! A copy follows the configs and the log start of its source. No cut takes the records that the copy loses so.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process::Outcome;
use serde_json::json;

use super::{Caller, action, ensure_asks, ensure_refused, finish, start};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{MIRROR_RESOURCE, Partition, TOPIC_RESOURCE, batch, values, values_of};

const FLAG: &str = "--delete-older-records";
const RETENTION: &str = "retention.ms";
const POLICY: &str = "cleanup.policy";
const TOMBSTONES: &str = "delete.retention.ms";
const EXCLUDE: &str = "mirror.topic.properties.exclude";
const DAY_MS: &str = "86400000";

#[tokio::test]
async fn a_copy_takes_a_later_log_start_after_a_pause_or_a_stricter_config_only_with_a_flag() -> Result<()> {
    lose_older_records(Caller::Script).await
}

#[tokio::test]
async fn a_person_types_the_name_before_a_copy_takes_a_later_log_start_or_a_stricter_config() -> Result<()> {
    lose_older_records(Caller::Person).await
}

async fn lose_older_records(caller: Caller) -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("old", 10))).await?;
    stage.caught_up("orders", 0).await?;

    // After the restart below, no refresh with the old list is under way.
    action(&stage, &format!("alter --cluster berlin --config {EXCLUDE}={POLICY},{TOMBSTONES}"), 0).await?;
    action(&stage, "pause --cluster berlin", 0).await?;
    let is_paused =
        |all: &[Partition]| all.iter().any(|of| of.reason.as_deref() == Some("the mirror is paused"));
    stage.berlin.await_described(DR, "paused", is_paused).await?;
    // A fetch that is still under way must not bring the new log start.
    stage.berlin.stop(1)?;
    stage.paris.write("orders", 0, batch(&values("missed", 4))).await?;
    stage.paris.write("orders", 0, batch(&values("new", 2))).await?;
    stage.paris.delete_records("orders", 0, 14).await?;
    stage.berlin.restart(1)?;
    let counts = |told: &Outcome| told.errors.contains("up to 10 older records (orders 10)");
    stage.sites.run_until("mirror resume --cluster berlin --dry-run", counts).await?;
    ensure_refused(
        &stage,
        "resume --cluster berlin",
        1,
        "failover --cluster berlin --mirror dr --topic orders",
    )
    .await?;
    ensure_asks(&stage, &format!("resume --cluster berlin {FLAG}"), "up to 10 older records").await?;
    assert_eq!(values_of(&stage.berlin.consume("orders", 0).await?)?, values("old", 10));
    let running = start(&stage, caller, &format!("resume --cluster berlin {FLAG}")).await?;
    let done = finish(&stage, "resume", running).await?;
    ensure!(done["changed"] == true && done["older"]["retained"] == 10, "{done}");
    stage.caught_up("orders", 0).await?;

    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.paris.set_config(TOPIC_RESOURCE, "orders", RETENTION, DAY_MS).await?;
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", RETENTION, DAY_MS).await?;
    let undo = "failover --cluster berlin --undo --yes";
    let refused = action(&stage, undo, 1).await?;
    let change = json!([{ "topic": "orders", "key": RETENTION, "old": "604800000", "new": DAY_MS }]);
    ensure!(refused["older"]["configs"] == change, "{refused}");
    // The brokers refuse too.
    ensure_refused(&stage, "add --cluster berlin --topic orders", 1, "from 604800000 to 86400000").await?;
    let told = stage.sites.kagami(&format!("mirror {undo} {FLAG}")).await?;
    ensure!(told.contains("retention.ms of orders from 604800000 to 86400000"), "{told}");
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", RETENTION, DAY_MS).await?;

    let alter = |address: String| format!("alter --cluster berlin --config bootstrap.servers={address}");
    let configs = stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?;
    ensure_refused(&stage, &alter(stage.berlin.bootstrap()), 1, "does not lead to the source").await?;
    assert_eq!(stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?, configs);
    action(&stage, &alter(stage.paris.bootstrap()), 0).await?;
    a_stricter_config_leaves_the_excluded_configs_only_with_the_flag(&mut stage, caller).await
}

async fn a_stricter_config_leaves_the_excluded_configs_only_with_the_flag(
    stage: &mut Stage,
    caller: Caller,
) -> Result<()> {
    stage.paris.set_config(TOPIC_RESOURCE, "orders", POLICY, "compact").await?;
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", POLICY, "compact").await?;
    let file = format!("[{DR}]\nsource = 'paris'\nconfig = {{ '{EXCLUDE}' = 'segment.ms' }}\n");
    std::fs::write(stage.sites.directory().join("mirrors.toml"), file)?;
    let alter = format!("alter --cluster berlin --config {EXCLUDE}={TOMBSTONES}");
    let refuses = |told: &Outcome| {
        told.code == 1 && told.errors.contains("cleanup.policy of orders from delete to compact")
    };
    for line in [&format!("{alter} --dry-run"), &alter, "apply --cluster berlin -f mirrors.toml --force"] {
        stage.sites.run_until(&format!("mirror {line}"), refuses).await?;
    }
    let configs = stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?;
    for line in [alter.as_str(), "apply --cluster berlin -f mirrors.toml --force"] {
        ensure_asks(stage, &format!("{line} {FLAG}"), "from delete to compact").await?;
    }
    assert_eq!(stage.berlin.configs(MIRROR_RESOURCE, DR, None).await?, configs);
    finish(stage, "alter", start(stage, caller, &format!("{alter} {FLAG}")).await?).await?;
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", POLICY, "compact").await?;

    stage.paris.set_config(TOPIC_RESOURCE, "orders", TOMBSTONES, "1000").await?;
    let apply = "apply --cluster berlin -f mirrors.toml --force";
    let refuses =
        |told: &Outcome| told.errors.contains("delete.retention.ms of orders from 86400000 to 1000");
    stage.sites.run_until(&format!("mirror {apply} --dry-run"), refuses).await?;
    finish(stage, "apply", start(stage, caller, &format!("{apply} {FLAG}")).await?).await?;
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", TOMBSTONES, "1000").await
}
