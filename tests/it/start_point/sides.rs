//! No change of sides deletes what lies before a start point.

use super::*;
use crate::support::{TOPIC_RESOURCE, batch};

/// Paris has offsets 0 to 11, and berlin is an empty copy behind them.
pub(super) async fn started_at_the_end(paris: ClusterSpec, configs: &str) -> Result<Stage> {
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    History::new().write(&mut stage.paris, TOPIC, &[]).await?;
    stage
        .sites
        .kagami(&format!("{CREATE} --topic {TOPIC} --config mirror.start.offset=latest {configs}"))
        .await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    Ok(stage)
}

#[tokio::test]
async fn a_switchover_there_and_back_keeps_the_history_at_the_old_source() -> Result<()> {
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.sites.kagami("mirror switchover --cluster berlin --from paris --yes").await?;
    assert_eq!(stage.berlin.write(TOPIC, 0, batch(&["a"])).await?, 12);
    holds(&stage.paris, TOPIC, 0, 0..13).await?;
    let page = stage.sites.run_until("status --cluster berlin", |told| told.code == 0).await?.output;
    ensure!(!page.contains("Failed over"), "the switchover looks like a disaster: {page}");
    stage.paris.kill(1)?;
    stage.paris.restart(1)?;
    stage.sites.run_until("mirror pause --cluster paris", |told| told.code == 0).await?;
    stage.berlin.write(TOPIC, 0, batch(&["b"])).await?;
    stage.sites.kagami("mirror resume --cluster paris").await?;
    is_ready(&stage, "paris", ReasonCode::StartPoint, None).await?;
    holds(&stage.paris, TOPIC, 0, 0..14).await?;
    assert_eq!(verified(&stage, "paris", TOPIC).await?, (2, 0));

    stage.sites.kagami("mirror switchover --cluster paris --from berlin --yes").await?;
    stage.paris.write(TOPIC, 0, batch(&["c"])).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    holds(&stage.berlin, TOPIC, 0, 12..15).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await
}

#[tokio::test]
async fn a_failback_cuts_only_the_tail_and_a_later_deletion_waits_for_the_history() -> Result<()> {
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.paris.write(TOPIC, 0, batch(&["stray"])).await?;
    stage.berlin.write(TOPIC, 0, batch(&["a", "b", "c"])).await?;
    stage.sites.kagami("mirror failback --cluster paris --from berlin --yes").await?;
    is_ready(&stage, "paris", ReasonCode::StartPoint, None).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await?;
    assert_eq!(verified(&stage, "paris", TOPIC).await?, (3, 0));
    stage.berlin.delete_records(TOPIC, 0, 13).await?;
    is_ready(&stage, "paris", ReasonCode::DeletedRecordsKept, Some("offsets 12 to 12")).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await?;

    // A client may delete at the copy what only the copy has. After that, deletions at berlin arrive again.
    let refused =
        stage.paris.delete_records(TOPIC, 0, 14).await.err().context("berlin still has offset 13")?;
    let read_only = format!("error_code: {}", protocol::ErrorCode::ReadOnlyTopic.code());
    ensure!(refused.to_string().contains(&read_only), "{refused}");
    delete_at_copy(&mut stage.paris, 5).await?;
    holds(&stage.paris, TOPIC, 0, 5..15).await?;
    delete_at_copy(&mut stage.paris, 13).await?;
    stage.berlin.delete_records(TOPIC, 0, 14).await?;
    holds(&stage.paris, TOPIC, 0, 14..15).await
}

#[tokio::test]
async fn a_deletion_before_the_failback_needs_no_consent_and_spares_the_history() -> Result<()> {
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.paris.write(TOPIC, 0, batch(&["a", "b"])).await?;
    holds(&stage.berlin, TOPIC, 0, 12..14).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.berlin.write(TOPIC, 0, batch(&["c"])).await?;
    stage.berlin.delete_records(TOPIC, 0, 13).await?;
    stage.sites.kagami("mirror failback --cluster paris --from berlin --yes").await?;
    is_ready(&stage, "paris", ReasonCode::DeletedRecordsKept, Some("offsets 12 to 12")).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await
}

#[tokio::test]
async fn a_log_start_beyond_the_end_of_the_history_needs_consent() -> Result<()> {
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.berlin.write(TOPIC, 0, batch(&["a", "b"])).await?;
    stage.berlin.delete_records(TOPIC, 0, 13).await?;
    let failback = "mirror failback --cluster paris --from berlin --yes";
    let refused = stage.sites.run(failback).await?;
    ensure!(refused.code == 1 && refused.errors.contains("--delete-older-records"), "{refused:?}");
    holds(&stage.paris, TOPIC, 0, 0..12).await?;
    stage.sites.kagami(&format!("{failback} --delete-older-records")).await?;
    holds(&stage.paris, TOPIC, 0, 13..14).await
}

#[tokio::test]
async fn an_old_source_with_its_own_retention_outlives_the_log_start_of_the_smaller_site() -> Result<()> {
    let own = "--config mirror.topic.properties.exclude=retention.ms";
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), own).await?;
    stage.sites.kagami("mirror switchover --cluster berlin --from paris --yes").await?;
    stage.berlin.write(TOPIC, 0, batch(&["a", "b"])).await?;
    holds(&stage.paris, TOPIC, 0, 0..14).await?;
    stage.berlin.delete_records(TOPIC, 0, 13).await?;
    // The answer that brings this record also tells the new log start.
    stage.berlin.write(TOPIC, 0, batch(&["c"])).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await
}

#[tokio::test]
async fn the_retention_at_the_old_source_still_deletes_the_history() -> Result<()> {
    let paris = with_quick_retention(ClusterSpec::new(1, 1));
    let mut stage = started_at_the_end(paris, "").await?;
    stage.sites.kagami("mirror switchover --cluster berlin --from paris --yes").await?;
    stage.berlin.write(TOPIC, 0, batch(&["a"])).await?;
    holds(&stage.paris, TOPIC, 0, 0..13).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", &HOUR_MS.to_string()).await?;
    holds(&stage.paris, TOPIC, 0, 12..13).await
}

#[tokio::test]
async fn an_undo_goes_on_at_the_start_point_and_not_at_a_later_end() -> Result<()> {
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.berlin.write(TOPIC, 0, batch(&["test"])).await?;
    stage.paris.write(TOPIC, 0, batch(&["a", "b"])).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all --undo --yes").await?;
    holds(&stage.berlin, TOPIC, 0, 12..14).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    assert_eq!(verified(&stage, "berlin", TOPIC).await?, (2, 12));
    Ok(())
}
