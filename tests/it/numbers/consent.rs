//! The cluster itself deletes no more than an operator has agreed to.

use anyhow::{Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::process::Outcome;
use kagami_tests::sites::Running;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::{ControlMirrorRequest, ControlMirrorResponse};

use crate::recovery::status::steady_stage;
use crate::recovery::{DR, Stage};
use crate::support::{Partition, batch, values, values_of};

const TOPIC: &str = "orders";

async fn with_five_records() -> Result<Stage> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&values("old", 5))).await?;
    stage.caught_up(TOPIC, 0).await?;
    Ok(stage)
}

async fn typed_undo(stage: &Stage) -> Result<Running> {
    let mut undo = stage.sites.spawn_on_terminal("mirror failover --cluster berlin --undo")?;
    undo.await_text("to go on").await?;
    undo.type_keys("dr\n").await?;
    Ok(undo)
}

async fn raw_resume(address: &str) -> Result<ControlMirrorResponse> {
    let request =
        ControlMirrorRequest { mirror_name: DR.into(), action: action::RESUME, ..Default::default() };
    Ok(Client::new(address).connection(address).await?.ask(request).await?)
}

async fn ensure_held(stage: &mut Stage) -> Result<()> {
    let says_why = |told: &Outcome| told.code == 1 && told.output.contains("older records of orders-0");
    stage.sites.run_until("status --cluster berlin", says_why).await?;
    assert_eq!(values_of(&stage.berlin.consume(TOPIC, 0).await?)?, values("old", 5));
    Ok(())
}

#[tokio::test]
async fn a_record_written_after_the_typed_answer_is_not_cut() -> Result<()> {
    let mut stage = with_five_records().await?;
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    stage.berlin.write(TOPIC, 0, batch(&["shown"])).await?;
    let accepting = "controller.operation@TakeStep";
    stage.berlin.cluster.faults(101).hold(accepting)?;
    let _waiting = typed_undo(&stage).await?;
    stage.berlin.cluster.faults(101).reached(accepting).await?;
    stage.berlin.write(TOPIC, 0, batch(&["late"])).await?;
    stage.berlin.cluster.faults(101).release(accepting)?;

    let says_why = |all: &[Partition]| {
        all.iter()
            .filter_map(|one| one.reason.as_deref())
            .any(|why| why.contains("did not show all 2 records"))
    };
    stage.berlin.await_described(DR, "the leader waits", says_why).await?;
    assert_eq!(stage.berlin.end(TOPIC, 0).await?, 7);

    let again = typed_undo(&stage).await?.finish().await?;
    ensure!(again.code == 0, "{again:?}");
    stage.berlin.await_end(TOPIC, 0, 5).await
}

#[tokio::test]
async fn a_timed_pause_deletes_nothing_and_says_why() -> Result<()> {
    let mut stage = with_five_records().await?;
    stage.sites.kagami("mirror pause --cluster berlin --for 1h").await?;
    stage.paris.delete_records(TOPIC, 0, 5).await?;
    stage.paris.write(TOPIC, 0, batch(&["new"])).await?;
    stage.berlin.cluster.faults(101).skew_clock(2 * 3_600_000)?;
    ensure_held(&mut stage).await?;
    stage.sites.kagami("mirror resume --cluster berlin --delete-older-records").await?;
    stage.caught_up(TOPIC, 0).await.map(drop)
}

#[tokio::test]
async fn a_resume_without_consent_ends_a_pause_only_if_nothing_is_lost() -> Result<()> {
    let mut stage = with_five_records().await?;
    let (broker, controller) = (stage.berlin.bootstrap(), stage.berlin.cluster.controller_address(101));
    for address in [&broker, &controller] {
        stage.sites.kagami("mirror pause --cluster berlin").await?;
        ensure!(raw_resume(address).await?.changed);
        stage
            .sites
            .run_until("mirror resume --cluster berlin --dry-run", |told| {
                told.output.contains("is not paused")
            })
            .await?;
    }
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    stage.paris.delete_records(TOPIC, 0, 5).await?;
    let refused = raw_resume(&broker).await?;
    ensure!(
        refused.error_message.as_deref().is_some_and(|why| why.contains("older records of orders-0")),
        "{refused:?}"
    );
    raw_resume(&controller).await?;
    ensure_held(&mut stage).await
}
