use anyhow::Result;
use kagami_tests::client::text;
use protocol::ErrorCode;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::operations::{Kind, OperationTopic, State, StepProposal};
use protocol::mirror::{ControlMirrorRequest, RemoveTopicsFromMirrorRequest, StartMirrorOperationRequest};
use protocol::outcome::first_error;

use super::{BACK, ask, cutting, done, fail_over, fails, history, reaches, request, start};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{MIRROR_RESOURCE, TOPIC_RESOURCE, Wanted, batch};

fn of_topic(topic: &str, kind: Kind) -> StartMirrorOperationRequest {
    let topics = Some(vec![OperationTopic { name: text(topic), ..Default::default() }]);
    StartMirrorOperationRequest { topics, ..request(DR, kind) }
}

#[tokio::test]
async fn one_request_to_a_controller_fails_a_whole_mirror_over_and_may_be_repeated() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 2), ("payments", 1)]).await?;
    stage.paris.kill(1)?;
    done(&stage.berlin, of_topic("payments", Kind::Failover)).await?;

    let all = request(DR, Kind::Failover);
    let first = done(&stage.berlin, all.clone()).await?;
    assert_eq!(first.topics.len(), 2);
    stage.berlin.await_partitions(DR, "orders", 2, Wanted::Writable).await?;
    assert_eq!(done(&stage.berlin, all.clone()).await?, first);
    assert_eq!(history(&stage.berlin, all.id).await?, ["failover done"]);
    done(&stage.berlin, request(DR, Kind::Failover)).await?;
    let other = ask(&stage.berlin, StartMirrorOperationRequest { kind: Kind::Undo, ..all }).await?;
    assert_eq!(other.reason_code.as_deref(), Some("id_in_use"));
    Ok(())
}

#[tokio::test]
async fn an_add_and_a_remove_without_topics_take_all_topics() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.client.create_topic("payments", 1, 1, &[]).await?;
    fails(&stage.berlin, of_topic("absent", Kind::Add), "topic_not_found").await?;
    assert_eq!(done(&stage.berlin, request(DR, Kind::Add)).await?.topics.len(), 2);

    let all = RemoveTopicsFromMirrorRequest { mirror_name: text(DR), all: true, ..Default::default() };
    assert_eq!(ask(&stage.berlin, all).await?.error_code, 0);
    for topic in ["orders", "payments"] {
        stage.berlin.await_partitions(DR, topic, 1, Wanted::Writable).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_failback_needs_the_right_direction_and_cuts_no_more_than_its_consent() -> Result<()> {
    let mut stage = Stage::small().await?;
    fail_over(&mut stage).await?;
    stage.paris.client.create_topic("only-here", 1, 1, &[]).await?;
    fails(&stage.berlin, cutting(DR, Kind::Failback), "wrong_direction").await?;
    fails(&stage.berlin, cutting(DR, Kind::Add), "wrong_direction").await?;
    fails(&stage.paris, request(BACK, Kind::Failback), "needs_consent").await?;

    let mut failback = cutting(BACK, Kind::Failback);
    let dry_run = StartMirrorOperationRequest { validate_only: true, ..failback.clone() };
    failback.consent.up_to = done(&stage.paris, dry_run).await?.progress.loss;
    let cuts = failback.consent.up_to.iter().flatten().flat_map(|loss| &loss.cut);
    assert_eq!(Vec::from_iter(cuts.map(|cut| (cut.from, cut.end))), [(1, 2)]);
    stage.paris.write("orders", 0, batch(&["after the preview"])).await?;
    let grown = fails(&stage.paris, failback, "needs_consent").await?.progress.loss;
    assert_eq!(stage.paris.end("orders", 0).await?, 3);

    let mut failback = cutting(BACK, Kind::Failback);
    failback.consent.up_to = grown;
    assert_eq!(done(&stage.paris, failback).await?.topics.len(), 1);
    stage.paris.await_end("orders", 0, 1).await
}

#[tokio::test]
async fn an_undo_ends_a_drill_and_its_repetition_leaves_a_real_failover_alone() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1), ("payments", 1)]).await?;
    done(&stage.berlin, of_topic("payments", Kind::Failover)).await?;
    done(&stage.berlin, request(DR, Kind::Drill)).await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::Writable).await?;
    stage.berlin.write("orders", 0, batch(&["test"])).await?;
    assert_eq!(ask(&stage.berlin, request(DR, Kind::Drill)).await?.reason_code.as_deref(), Some("drill"));

    fails(&stage.berlin, request(DR, Kind::Undo), "needs_consent").await?;
    done(&stage.berlin, cutting(DR, Kind::Undo)).await?;
    stage.berlin.await_end("orders", 0, 0).await?;
    assert_eq!(ask(&stage.berlin, cutting(DR, Kind::Undo)).await?.operation, None);
    stage.berlin.write("payments", 0, batch(&["production"])).await.map(drop)
}

#[tokio::test]
async fn an_alter_and_a_resume_take_a_stricter_config_only_with_consent() -> Result<()> {
    const EXCLUDE: &str = "mirror.topic.properties.exclude";
    const RETENTION: &str = "retention.ms";
    let excluding = |keys: &str| StartMirrorOperationRequest {
        configs: vec![MirrorConfig { name: text(EXCLUDE), value: Some(text(keys)) }],
        ..request(DR, Kind::Alter)
    };
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    let id = done(&stage.berlin, excluding(RETENTION)).await?.id;
    let other = ask(&stage.berlin, StartMirrorOperationRequest { id, ..excluding("segment.ms") }).await?;
    assert_eq!(other.reason_code.as_deref(), Some("id_in_use"));
    stage.paris.write("orders", 0, batch(&["old"])).await?;
    stage.caught_up("orders", 0).await?;
    let pause = ControlMirrorRequest { mirror_name: text(DR), action: action::PAUSE, ..Default::default() };
    assert!(ask(&stage.berlin, pause).await?.changed);
    await_config(&mut stage.berlin, MIRROR_RESOURCE, DR, EXCLUDE, RETENTION).await?;
    stage.paris.set_config(TOPIC_RESOURCE, "orders", RETENTION, "86400000").await?;
    await_config(&mut stage.paris, TOPIC_RESOURCE, "orders", RETENTION, "86400000").await?;

    for mut asked in [excluding("segment.ms"), request(DR, Kind::Resume)] {
        asked.consent.up_to = fails(&stage.berlin, asked.clone(), "needs_consent").await?.progress.loss;
        (asked.id, asked.consent.delete_older_records) = (uuid::Uuid::nil(), true);
        done(&stage.berlin, asked).await?;
    }
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", RETENTION, "86400000").await
}

#[tokio::test]
async fn no_client_can_take_the_step_of_a_driver() -> Result<()> {
    let mut stage = Stage::small().await?;
    fail_over(&mut stage).await?;
    stage.berlin.kill(1)?;
    let id = start(&stage.paris, cutting(BACK, Kind::Failback)).await?;
    let waiting = reaches(&stage.paris, id, State::Running, Some("source_silent")).await?;
    let proposal = StepProposal { id, follows: waiting.revision, apply: true, ..Default::default() };
    let step = ControlMirrorRequest {
        mirror_name: text(BACK),
        action: action::TAKE_STEP,
        proposal: Some(proposal),
        ..Default::default()
    };
    let refused = ErrorCode::InvalidRequest.code();
    assert_eq!(ask(&stage.paris, step.clone()).await?.error_code, refused);
    let code_of = |answer: &protocol::Response| first_error(answer).map_or(0, |error| error.0);
    assert_eq!(code_of(&stage.paris.call(step.into(), code_of).await?), refused);
    stage.paris.write("orders", 0, batch(&["still writable"])).await.map(drop)
}
