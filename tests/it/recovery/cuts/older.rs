//! The copy's log begins later than the source's. If the sides change, the only holder of the oldest records follows
//! that log start.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::json_schema;
use serde_json::Value;

use super::{Caller, FullDisk, action, ensure_asks, ensure_refused, finish, saved, start};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{MIRROR_RESOURCE, TOPIC_RESOURCE, batch, values, values_of};

const SWITCHOVER: &str = "switchover --cluster berlin --from paris";
const FAILBACK: &str = "failback --cluster paris --from berlin --yes";
const VERIFY: &str = "mirror verify --cluster berlin";
const FLAG: &str = "--delete-older-records";
const EXCLUDE: &str = "mirror.topic.properties.exclude";
const BROKER_RESOURCE: i8 = 4;

#[tokio::test]
async fn records_below_the_log_start_of_the_new_source_go_only_with_a_flag() -> Result<()> {
    lose_older_records(Caller::Script).await
}

#[tokio::test]
#[ignore = "slow: the test above takes the same steps without a terminal"]
async fn a_person_types_the_name_before_a_switchover_deletes_older_records() -> Result<()> {
    lose_older_records(Caller::Person).await
}

async fn lose_older_records(caller: Caller) -> Result<()> {
    let spec = || {
        let spec = ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
        // No broker deletes a segment during the test.
        spec.with("log.retention.ms", "-1").with("log.initial.task.delay.ms", "3600000")
    };
    let mut stage = Stage::start(spec(), spec()).await?;
    // Else the copy would fetch the older records again.
    stage.berlin.faults(1).hold("replica.refill.swap")?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("old", 30))).await?;
    stage.paris.write("orders", 0, batch(&values("new", 10))).await?;
    stage.caught_up("orders", 0).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    stage.berlin.delete_records("orders", 0, 30).await?;
    stage.berlin.write("orders", 0, batch(&values("test", 2))).await?;
    let told = stage.sites.kagami(VERIFY).await?;
    ensure!(told.contains("not compared: 30 offsets at the source, 2 offsets here"), "{told}");

    let refused = action(&stage, FAILBACK, 1).await?;
    ensure!(refused["older"]["records"] == 30 && refused["older"]["retained"] == 30, "{refused}");

    action(&stage, "failover --cluster berlin --undo --yes", 0).await?;
    let (code, rows) = stage.sites.json(VERIFY).await?;
    json_schema::check("mirror verify", &rows);
    ensure!(code == 1 && rows[0]["missing"] == 30 && rows[0]["result"] == "DIFFERENT", "{rows}");
    let drill = action(&stage, "drill --cluster berlin --for 1s --yes", 1).await?;
    ensure!(drill["verify"]["missing_at_start"] == 30, "{drill}");
    ensure_refused(&stage, SWITCHOVER, 1, "only paris has up to 30 older records (orders 30)").await?;
    // The drill below needs berlin as a copy, so it shows that the sides have not changed.
    ensure_asks(&stage, &format!("{SWITCHOVER} {FLAG}"), "paris deletes up to 30 older records").await?;

    // A shorter retention of the copy is told, and is no failure.
    stage.berlin.set_config(MIRROR_RESOURCE, DR, EXCLUDE, "retention.ms").await?;
    stage.berlin.set_config(BROKER_RESOURCE, "", "log.retention.ms", "1").await?;
    let told = stage.sites.run_until(VERIFY, |told| told.code == 0).await?;
    ensure!(told.output.contains("only the source has 30 older offsets"), "{told:?}");
    ensure!(told.errors.contains("the retention here is shorter than at the source: orders"), "{told:?}");
    let drill = action(&stage, "drill --cluster berlin --for 1s --yes", 0).await?;
    ensure!(drill["verify"]["expired_here"] == 30 && drill["verify"]["differing"] == 0, "{drill}");
    // This retention is shorter too, but it keeps the records.
    stage.berlin.set_config(BROKER_RESOURCE, "", "log.retention.ms", "86400000").await?;
    stage
        .sites
        .run_until(VERIFY, |told| told.output.contains("the copy lacks the oldest 30 offsets"))
        .await?;

    // What retention gives up is no obstacle.
    stage.berlin.set_config(MIRROR_RESOURCE, DR, EXCLUDE, "").await?;
    for key in ["retention.ms", "retention.bytes"] {
        stage.paris.set_config(TOPIC_RESOURCE, "orders", key, "1").await?;
        stage.sites.run_until(VERIFY, |told| told.code == 0).await?;
        let passed = action(&stage, &format!("{SWITCHOVER} --dry-run"), 0).await?;
        ensure!(passed["older"]["records"] == 30 && passed["older"]["retained"] == 0, "{passed}");
        stage.paris.set_config(TOPIC_RESOURCE, "orders", key, "-1").await?;
        stage.sites.run_until(VERIFY, |told| told.code == 1).await?;
    }
    assert_eq!(values_of(&stage.paris.consume("orders", 0).await?)?.len(), 40);

    // The records stay until they are saved.
    let disk = FullDisk::under(&stage.paris, "orders")?;
    let running = start(&stage, caller, &format!("{SWITCHOVER} {FLAG} --timeout 120")).await?;
    let describe = "mirror describe --cluster paris";
    stage.sites.run_until(describe, |told| told.output.contains("the records cannot be saved")).await?;
    assert_eq!(values_of(&stage.paris.consume("orders", 0).await?)?.len(), 40);
    // The source's retention waits too. The second key shows that the mirror has seen the first key.
    for (key, value) in [("retention.ms", "1"), ("max.message.bytes", "500000")] {
        stage.berlin.set_config(TOPIC_RESOURCE, "orders", key, value).await?;
    }
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", "max.message.bytes", "500000").await?;
    disk.make_room()?;
    let done = finish(&stage, "switchover", running).await?;
    ensure!(done["older_files"][0]["records"] == 30, "{done}");
    assert_eq!(values_of(&saved(&stage.paris, 1, "orders", 0)?)?, values("old", 30));
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", "retention.ms", "1").await?;
    stage.berlin.set_config(TOPIC_RESOURCE, "orders", "retention.ms", "-1").await?;
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", "retention.ms", "-1").await?;

    // The brokers refuse too.
    action(&stage, "failover --cluster paris --all", 0).await?;
    stage.berlin.delete_records("orders", 0, 35).await?;
    let add = "add --cluster paris --topic orders --delete-local-records";
    ensure_refused(&stage, add, 1, FLAG).await?;
    action(&stage, &format!("{add} --dry-run"), 1).await?;
    let done = action(&stage, &format!("failover --cluster paris --undo --yes {FLAG}"), 0).await?;
    // Offset 35 lies inside a batch.
    let dump = stage.sites.kagami(&format!("topic dump {}", done["cut"]["older_files"][0]["file"])).await?;
    let lines = dump.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!((30..35).all(|offset| lines.iter().any(|line| line["offset"] == offset)), "{dump}");
    Ok(())
}
