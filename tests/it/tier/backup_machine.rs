//! A backup machine gets no finding that is meant for a standby.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::s3::S3;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{STATUS, await_status};
use serde_json::Value;

use super::{TOPIC, spec};
use crate::recovery::{DR, Stage};
use crate::support::{Side, batch, values};

const BILLING: GroupOffset<'_> = GroupOffset { group: "billing", topic: TOPIC };
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

/// With the keys of the manual.
fn backup_machine(s3: &S3) -> ClusterSpec {
    spec(s3, 1).with("log.remote.storage.enable", "true").with("remote.log.backup.compacted.enable", "true")
}

async fn copy_all(stage: &Stage) -> Result<()> {
    let source = stage.sites.far_address(PARIS);
    stage
        .sites
        .kagami(&format!("mirror create --cluster berlin --mirror {DR} --source {source} --topic '.*'"))
        .await?;
    stage.sites.run_until(STATUS, |told| told.code == 0).await.map(drop)
}

fn topics_with<'a>(status: &'a Value, code: &str) -> Vec<&'a str> {
    let findings = status["findings"].as_array().into_iter().flatten().filter(|found| found["code"] == code);
    findings
        .flat_map(|found| found["topics"].as_array().into_iter().flatten())
        .filter_map(Value::as_str)
        .collect()
}

#[tokio::test]
async fn one_machine_warns_of_fewer_replicas_only_for_a_topic_that_its_backup_leaves_out() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(ClusterSpec::new(1, 2), backup_machine(&s3)).await?;
    for (topic, configs) in [(TOPIC, &[][..]), ("customers", &[COMPACT][..]), ("left-out", &[COMPACT][..])] {
        stage.paris.client.create_topic(topic, 1, 2, configs).await?;
    }
    copy_all(&stage).await?;
    let leave_out = "topic alter --cluster berlin --topic left-out --config remote.log.copy.disable=true";
    stage.sites.run_until(leave_out, |told| told.code == 0).await?;
    await_status(&stage.sites, BERLIN, |status| topics_with(status, "fewer_replicas") == ["left-out"])
        .await
        .map(drop)
}

#[tokio::test]
async fn a_new_backup_machine_does_not_ask_for_the_keys_that_it_has() -> Result<()> {
    let s3 = S3::start()?;
    // The controller's first tick comes after an eighth of this time.
    let mut side = Side::start(backup_machine(&s3).with("broker.session.timeout.ms", "480000")).await?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    side.client.create_topic("customers", 1, 1, &[COMPACT]).await?;
    let (_, page, errors) = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
    ensure!(page.contains("nodes answer") && !page.contains("would return topics empty"), "{page}{errors}");
    Ok(())
}

#[tokio::test]
async fn the_offsets_of_a_group_are_still_copied_after_it_was_restored_for_a_new_topic() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(ClusterSpec::new(1, 1), backup_machine(&s3)).await?;
    stage.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    stage.paris.write(TOPIC, 0, batch(&values("first", 10))).await?;
    BILLING.commit(stage.paris.client.another(), 4, -1).await?;
    copy_all(&stage).await?;
    let Stage { sites, paris, berlin } = &stage;
    BILLING.becomes(berlin.client.another(), 4).await?;

    let point = sites.await_next_point().await?;
    for verb in ["topic", "group"] {
        sites
            .kagami(&format!(
                "{verb} restore --cluster berlin --topic orders --as orders-restored --point {point}"
            ))
            .await?;
    }
    BILLING.commit(paris.client.another(), 8, -1).await?;
    BILLING.becomes(berlin.client.another(), 8).await?;
    let restored = GroupOffset { topic: "orders-restored", ..BILLING };
    assert_eq!(restored.read(berlin.client.another()).await?.0, 4);
    let page = sites.run_until(STATUS, |told| told.code == 0).await?.output;
    ensure!(!page.contains("billing") && !page.contains("orders-restored"), "{page}");
    Ok(())
}
