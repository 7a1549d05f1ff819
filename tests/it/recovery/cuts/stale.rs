//! The cluster changes while a question is open, or while a pause lasts.

use anyhow::{Result, ensure};
use kagami_tests::process::Outcome;
use kagami_tests::sites::Running;

use super::{action, ensure_refused};
use crate::recovery::Stage;
use crate::recovery::status::steady_stage;
use crate::support::{TOPIC_RESOURCE, batch, values};

async fn asking(stage: &Stage, line: &str) -> Result<Running> {
    let mut running = stage.sites.spawn_on_terminal(line)?;
    running.await_text("to go on").await?;
    Ok(running)
}

async fn ensure_stale(mut running: Running, answer: &str, words: &str) -> Result<()> {
    running.type_keys(&format!("{answer}\n")).await?;
    let outcome = running.finish().await?;
    let has_told = outcome.output.contains("the preview is out of date") && outcome.output.contains(words);
    ensure!(outcome.code == 1 && has_told, "{outcome:?}");
    Ok(())
}

#[tokio::test]
async fn an_answer_covers_only_what_was_shown() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1), ("payments", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("paris", 5))).await?;
    stage.caught_up("orders", 0).await?;
    stage.sites.kagami("status --cluster berlin --wait --copying dr").await?;

    let drill = asking(&stage, "mirror drill --cluster berlin --for 1s").await?;
    let delete = asking(&stage, "topic delete --cluster berlin --topic orders > log").await?;
    ensure!(
        delete.output().contains("Topic orders at berlin holds at most 5 records"),
        "{}",
        delete.output()
    );
    action(&stage, "failover --cluster berlin --topic orders", 0).await?;
    ensure_stale(drill, "dr", "would now take 1 partition").await?;
    ensure_stale(delete, "orders", "another role").await?;
    let says_why = |told: &Outcome| told.code == 1 && told.errors.contains("does not copy 1");
    stage.sites.run_until("status --cluster berlin --copying dr", says_why).await?;

    let undo = "mirror failover --cluster berlin --undo --topic orders --delete-older-records";
    let waiting = asking(&stage, undo).await?;
    stage.paris.set_config(TOPIC_RESOURCE, "orders", "cleanup.policy", "compact").await?;
    stage
        .sites
        .run_until(&format!("{undo} --dry-run"), |told| told.output.contains("cleanup.policy"))
        .await?;
    ensure_stale(waiting, "dr", "cleanup.policy").await
}

#[tokio::test]
async fn a_command_sends_the_history_that_it_saw_before_its_question() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("paris", 5))).await?;
    stage.caught_up("orders", 0).await?;
    let failover = "failover --cluster berlin --topic orders";
    action(&stage, failover, 0).await?;

    let mut undo = asking(&stage, &format!("mirror {failover} --undo")).await?;
    // This failover has nothing to do, so the second look of the undo finds no difference.
    action(&stage, failover, 0).await?;
    undo.type_keys("dr\n").await?;
    let outcome = undo.finish().await?;
    ensure!(outcome.code == 1 && outcome.output.contains("came after this command began"), "{outcome:?}");
    Ok(())
}

#[tokio::test]
async fn a_pause_that_protects_records_gets_no_end() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&values("paris", 5))).await?;
    stage.caught_up("orders", 0).await?;
    action(&stage, "pause --cluster berlin", 0).await?;
    stage.paris.delete_records("orders", 0, 5).await?;
    ensure_refused(&stage, "pause --cluster berlin --for 1s", 1, "stays paused").await?;
    assert_eq!(action(&stage, "pause --cluster berlin", 0).await?["changed"], false);
    Ok(())
}
