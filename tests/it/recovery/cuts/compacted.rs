use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::sites::PARIS;
use tokio::time::{Instant, sleep};

use super::{action, saved};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Wanted, keyed, records_of, values_of};

#[tokio::test]
async fn an_undo_cuts_what_was_written_here_although_the_source_has_compacted_those_offsets() -> Result<()> {
    // With a short session, a busy machine fences brokers, and the switchover refuses.
    let steady = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
    let cleans_every = |pause_ms| steady().with("log.cleaner.backoff.ms", pause_ms);
    let mut stage = Stage::start(cleans_every("50"), cleans_every("3600000")).await?;
    let configs =
        [("cleanup.policy", "compact"), ("segment.ms", "50"), ("min.cleanable.dirty.ratio", "0.01")];
    stage.paris.client.create_topic("orders", 1, 1, &configs).await?;
    stage.paris.write("orders", 0, keyed(&[("old", Some("production"))])).await?;
    stage.berlin.create_mirror(DR, &stage.sites.far_address(PARIS)).await?;
    stage.berlin.add(DR, "orders").await?;
    stage.berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    stage.caught_up("orders", 0).await?;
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
