use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::remedy::command_below;
use kagami_tests::segments;
use kagami_tests::sites::PARIS;
use protocol::ErrorCode;
use tokio::time::{Instant, sleep};

use super::{action, ensure_refused, saved};
use crate::recovery::status::next_commands;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, Wanted, keyed, records_of, values_of};

fn cleans_every(pause_ms: &str) -> ClusterSpec {
    // With a short session, a busy machine fences brokers, and the switchover refuses.
    ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000").with("log.cleaner.backoff.ms", pause_ms)
}

async fn mirror_orders(stage: &mut Stage, policy: &str, first: &[(&str, Option<&str>)]) -> Result<()> {
    let configs = [
        ("cleanup.policy", policy),
        ("segment.ms", "50"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "1"),
    ];
    stage.paris.client.create_topic("orders", 1, 1, &configs).await?;
    stage.paris.write("orders", 0, keyed(first)).await?;
    stage.berlin.create_mirror(DR, &stage.sites.far_address(PARIS)).await?;
    stage.berlin.add(DR, "orders").await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    stage.caught_up("orders", 0).await.map(drop)
}

#[tokio::test]
async fn an_undo_cuts_what_was_written_here_although_the_source_has_compacted_those_offsets() -> Result<()> {
    let mut stage = Stage::start(cleans_every("50"), cleans_every("3600000")).await?;
    mirror_orders(&mut stage, "compact", &[("old", Some("production"))]).await?;
    action(&stage, "failover --cluster berlin --all", 0).await?;
    assert_eq!(stage.berlin.write("orders", 0, keyed(&[("old", Some("test"))])).await?, 1);

    // The cleaner leaves the newest segment alone, so paris writes until its offset 1 is gone.
    let deadline = Instant::now() + LIMIT;
    loop {
        stage.paris.write("orders", 0, keyed(&[("hot", Some("v"))])).await?;
        // A fetch reads only one segment, so it must begin at that offset.
        let fetched = stage.paris.client.fetch("orders", 0, 1, true).await?;
        if records_of(&fetched.records)?.first().is_some_and(|(offset, ..)| *offset > 1) {
            break;
        }
        ensure!(Instant::now() < deadline, "paris still has offset 1");
        sleep(Duration::from_millis(60)).await;
    }
    let told = stage.sites.run("mirror failover --cluster berlin --undo --dry-run").await?;
    ensure!(
        told.errors.contains("deleted keys can come back in compacted topics.\n  - Topic: orders"),
        "{told:?}"
    );
    for line in next_commands(&told.errors)? {
        let advised = stage.sites.run(line).await?;
        ensure!(advised.code == 0 || advised.output.contains("DIFFERENT"), "{line}: {advised:?}");
    }
    let done = action(&stage, "failover --cluster berlin --undo --yes", 0).await?;
    assert_eq!(done["cut"]["records"], 1);
    assert_eq!(values_of(&saved(&stage.berlin, 1, "orders", 0)?)?, ["test"]);
    stage.caught_up("orders", 0).await?;
    let page = stage.sites.kagami("mirror switchover --cluster berlin --from paris").await?;
    ensure!(page.contains("1 of 1 MIRRORING"), "{page}");
    let here = values_of(&stage.berlin.replica(1, "orders", 0)?)?;
    ensure!(here[0] == "production" && !here.iter().any(|value| value == "test"), "{here:?}");
    Ok(())
}

async fn set_policy(side: &mut Side, policy: &str) -> Result<()> {
    let (code, message) = side.set_config(TOPIC_RESOURCE, "orders", "cleanup.policy", policy).await?;
    ensure!(code == ErrorCode::None, "{message:?}");
    Ok(())
}

#[tokio::test]
async fn an_undo_keeps_no_log_that_only_the_cleaner_here_has_thinned() -> Result<()> {
    let mut stage = Stage::start(cleans_every("3600000"), cleans_every("50")).await?;
    mirror_orders(&mut stage, "delete", &[("k", Some("first")), ("k", Some("second"))]).await?;
    // The cleaner leaves the newest segment alone.
    let directory = segments::partition_directory(&stage.berlin.cluster.data_directory(1), "orders", 0);
    let deadline = Instant::now() + LIMIT;
    while segments::files(&directory, "log")?.len() < 2 {
        ensure!(Instant::now() < deadline, "berlin has only one segment");
        sleep(Duration::from_millis(60)).await;
        stage.paris.write("orders", 0, keyed(&[("other", Some("v"))])).await?;
        stage.caught_up("orders", 0).await?;
    }
    action(&stage, "failover --cluster berlin --all", 0).await?;
    set_policy(&mut stage.berlin, "compact").await?;
    let verify = "mirror verify --cluster berlin --mirror dr";
    stage.sites.run_until(verify, |told| told.output.contains("DIFFERENT")).await?;

    let recopy = "add --cluster berlin --mirror dr --topic orders --recopy --delete-local-records";
    ensure_refused(&stage, "failover --cluster berlin --undo --yes", 1, recopy).await?;
    let preview = stage.sites.run("mirror failover --cluster berlin --undo --dry-run").await?;
    let advised = command_below(&preview.errors, "has removed records")?.replacen("kagami ", "", 1);
    set_policy(&mut stage.berlin, "delete").await?;
    stage.sites.kagami(&advised).await?;
    stage.sites.kagami(&advised.replace("--dry-run", "--wait")).await?;
    assert_eq!(values_of(&saved(&stage.berlin, 1, "orders", 0)?)?[0], "second");
    assert_eq!(values_of(&stage.berlin.replica(1, "orders", 0)?)?[..2], ["first", "second"]);
    stage.sites.kagami(verify).await.map(drop)
}
