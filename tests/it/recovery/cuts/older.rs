//! The copy's log begins later than the source's. If the sides change, the only holder of the oldest records follows
//! that log start.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::json_schema;

use super::{action, ensure_refused};
use crate::recovery::Stage;
use crate::support::{TOPIC_RESOURCE, batch, values, values_of};

const SWITCHOVER: &str = "switchover --cluster berlin --from paris";
const FAILBACK: &str = "failback --cluster paris --from berlin --yes";
const VERIFY: &str = "mirror verify --cluster berlin";
const FLAG: &str = "--delete-older-records";

#[tokio::test]
async fn records_below_the_log_start_of_the_new_source_go_only_with_a_flag() -> Result<()> {
    let spec = || {
        let spec = ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
        // No broker deletes a segment during the test.
        spec.with("log.retention.ms", "-1").with("log.initial.task.delay.ms", "3600000")
    };
    let mut stage = Stage::start(spec(), spec()).await?;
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

    // What retention gives up is no obstacle.
    for key in ["retention.ms", "retention.bytes"] {
        stage.paris.set_config(TOPIC_RESOURCE, "orders", key, "1").await?;
        stage.sites.run_until(VERIFY, |told| told.code == 0).await?;
        let passed = action(&stage, &format!("{SWITCHOVER} --dry-run"), 0).await?;
        ensure!(passed["older"]["records"] == 30 && passed["older"]["retained"] == 0, "{passed}");
        stage.paris.set_config(TOPIC_RESOURCE, "orders", key, "-1").await?;
        stage.sites.run_until(VERIFY, |told| told.code == 1).await?;
    }
    assert_eq!(values_of(&stage.paris.consume("orders", 0).await?)?.len(), 40);
    action(&stage, &format!("{SWITCHOVER} {FLAG}"), 0).await?;

    // The brokers refuse too.
    action(&stage, "failover --cluster paris --all", 0).await?;
    stage.berlin.delete_records("orders", 0, 35).await?;
    let add = "add --cluster paris --topic orders --delete-local-records";
    ensure_refused(&stage, add, 1, FLAG).await?;
    action(&stage, &format!("{add} --dry-run"), 1).await?;
    action(&stage, &format!("failover --cluster paris --undo --yes {FLAG}"), 0).await?;
    Ok(())
}
