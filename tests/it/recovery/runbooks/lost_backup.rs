//! The steps of the runbook for a tiered standby that has lost its disk.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::process::Outcome;
use kagami_tests::s3::S3;
use kagami_tests::status::STATUS;
use serde_json::Value;

use super::TOPIC;
use crate::recovery::Stage;
use crate::support::{LIMIT, batch, values};
use crate::tier::configure;

const EARLIEST: i64 = -2;
const CREATE: &str = "mirror create --cluster berlin --mirror dr --source paris --topic orders \
                      --config mirror.own.retention.topics=orders";

async fn back_up(stage: &mut Stage, end: i64) -> Result<()> {
    stage.sites.kagami(CREATE).await?;
    stage.berlin.client.await_leaders(TOPIC, 1).await?;
    stage.berlin.await_end(TOPIC, 0, end).await?;
    // The list ends with the points of an earlier backup until the cluster has one of its own.
    let has_own_point = |told: &Outcome| told.output.contains(r#""listed": true"#);
    stage.sites.run_until("remote points --cluster berlin -o json", has_own_point).await?;
    stage.sites.await_next_point().await.map(drop)
}

/// Only the earlier backup has the offsets 0 to 9. Gives the owner that the status names.
pub(super) async fn set_up_again(stage: &mut Stage) -> Result<String> {
    stage.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    stage.paris.write(TOPIC, 0, batch(&values("old", 10))).await?;
    back_up(stage, 10).await?;
    configure(&mut stage.paris, TOPIC, "retention.ms", "1").await?;
    stage.paris.client.await_offset(TOPIC, 0, EARLIEST, 10, LIMIT).await?;
    configure(&mut stage.paris, TOPIC, "retention.ms", "-1").await?;
    for node in [1, 101] {
        stage.berlin.kill(node)?;
        stage.berlin.cluster.wipe(node)?;
    }
    [101, 1].into_iter().try_for_each(|node| stage.berlin.restart(node))?;
    stage.berlin.client = stage.berlin.client.another();
    stage.berlin.await_start().await?;
    stage.paris.write(TOPIC, 0, batch(&values("new", 6))).await?;
    back_up(stage, 16).await?;

    let line = format!("{STATUS} -o json");
    let told = stage.sites.run_until(&line, |told| told.output.contains("offsets 0 to 9 of")).await?;
    let owner = told.output.split("the backup of owner ").nth(1).and_then(|rest| rest.split(' ').next());
    Ok(owner.with_context(|| told.output.clone())?.to_owned())
}

pub(super) async fn adopt_as_advised(stage: &mut Stage, bucket: &S3) -> Result<()> {
    stage.berlin.client = stage.berlin.client.another();
    stage.caught_up(TOPIC, 0).await?;
    bucket.age("/", Duration::from_secs(3_700));
    eventually("two adoptions", LIMIT, || async {
        let (_, status) = stage.sites.json(STATUS).await?;
        let findings = status["findings"].as_array().into_iter().flatten();
        for advice in findings.flat_map(|found| found["remedy"].as_array().into_iter().flatten()) {
            let words = advice["arguments"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let line = Vec::from_iter(words.filter(|word| *word != "kagami")).join(" ");
            if line.starts_with("remote adopt") && !line.contains("--accept-loss") {
                stage.sites.kagami(&line.replace("--dry-run", "--yes")).await?;
            }
        }
        let findings = status["findings"].to_string();
        ensure!(bucket.keys("/adoption").len() == 2 && !findings.contains("adopt"), "{findings}");
        ensure!(!findings.contains("earlier_backup"), "{findings}");
        Ok(Some(()))
    })
    .await
}
