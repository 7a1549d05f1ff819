//! The mode is turned on for topics that are in use.

use kagami_tests::status::await_condition;
use kagami_tests::transactional::{Producer, Refused, Version, read_to_end};

use super::*;

/// The line needs most of a minute for the backlog.
const BACKLOG_MEGABYTES: i64 = 16;
const NARROW_LINE: Link = Link::Slow { delay: Duration::ZERO, bytes_per_second: 400_000 };

#[tokio::test]
async fn the_source_does_not_wait_for_a_copy_with_a_backlog() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.set_link(Link::Refused);
    for _ in 0..10 * BACKLOG_MEGABYTES {
        stage.paris.write(ORDERS, 0, batch(&["x".repeat(100_000)])).await?;
    }
    await_condition(&stage.sites, "source_silent").await?;
    stage.sites.set_link(NARROW_LINE);
    alter(&stage, STRICT).await?;

    // The first megabyte takes seconds, in which a request would have reached paris.
    let last = loop {
        let is_copying = stage.berlin.end(ORDERS, 0).await? > 0;
        let offset = stage.paris.write(ORDERS, 0, batch(&["does not wait"])).await?;
        ensure!(stage.berlin.end(ORDERS, 0).await? <= offset, "a write has waited for the whole backlog");
        let sync = sync_at_berlin(&stage).await?;
        ensure!(sync["state"] == "joining" && sync["reason"].is_object(), "{sync}");
        ensure!(!claims_nothing_lost(&stage).await?, "berlin has a backlog, and claims that nothing is lost");
        if is_copying {
            break offset;
        }
    };
    stage.sites.set_link(LINE);
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    assert_eq!(stage.berlin.end(ORDERS, 0).await?, last + 1);
    Ok(())
}

async fn producer(stage: &Stage, name: &str, version: Version) -> Result<Producer> {
    Producer::start(stage.paris.client.another(), name, version, 600_000).await
}

/// The producer can abort, and go on with another topic. Paris may take a transaction until its leader knows the hold.
async fn await_refusal_of_transactions(stage: &Stage, topic: &'static str, version: Version) -> Result<()> {
    eventually("paris refuses a transaction", LIMIT, || async {
        let mut newcomer = producer(stage, "newcomer", version).await?;
        let sent = newcomer.send(topic, 0, &values("aborted", 1)).await;
        newcomer.end(false).await?;
        let Err(error) = sent else { return Ok(None) };
        ensure!(error.is::<Refused>(), "{error:#}");
        Ok(Some(()))
    })
    .await
}

async fn committed(side: &mut Side, topic: &str) -> Result<Vec<String>> {
    Ok(read_to_end(&mut side.client, topic, 0).await?.into_iter().map(|(_, value)| value).collect())
}

#[tokio::test]
async fn an_open_transaction_may_end_and_delays_the_claim_and_no_new_one_begins() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.sites.set_link(LINE);
    stage.mirror(&[(ORDERS, 1)]).await?;
    let mut old = producer(&stage, "old", Version::Two).await?;
    old.send(ORDERS, 0, &values("before", 1)).await?;
    let notice = stage.sites.run(&format!("mirror alter --cluster berlin {STRICT}")).await?;
    ensure!(notice.code == 0 && format!("{notice:?}").contains("REFUSE TRANSACTIONS"), "{notice:?}");
    for version in [Version::One, Version::Two] {
        await_refusal_of_transactions(&stage, ORDERS, version).await?;
    }
    old.send(ORDERS, 0, &values("after", 1)).await?;
    let names_it =
        |sync: &Value| sync["reason"]["text"].as_str().is_some_and(|why| why.contains("transaction"));
    await_status(&stage.sites, BERLIN, |status| names_it(&status["mirrors"][0]["sync"])).await?;
    assert_eq!(sync_at_berlin(&stage).await?["state"], "joining");
    ensure!(!claims_nothing_lost(&stage).await?, "berlin claims that nothing is lost before the commit");

    old.end(true).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    let refused = old.send(ORDERS, 0, &values("next", 1)).await;
    ensure!(refused.as_ref().is_err_and(|error| error.is::<Refused>()), "{refused:?}");
    lose(&mut stage.paris)?;
    assert_eq!(done(&stage, FAILOVER).await?["nothing_lost"], true);
    assert_eq!(committed(&mut stage.berlin, ORDERS).await?, ["before-0", "after-0"]);

    // Nothing holds the topic at berlin.
    let mut moved = Producer::start(stage.berlin.client.another(), "old", Version::Two, 60_000).await?;
    moved.send(ORDERS, 0, &values("moved", 1)).await?;
    moved.end(true).await
}

#[tokio::test]
async fn a_plain_record_behind_an_open_transaction_is_acknowledged_and_outlives_the_source() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.sites.set_link(LINE);
    stage.mirror(&[(ORDERS, 1)]).await?;
    producer(&stage, "open", Version::Two).await?.send(ORDERS, 0, &values("never committed", 2)).await?;
    alter(&stage, STRICT).await?;
    await_refusal_of_transactions(&stage, ORDERS, Version::Two).await?;
    let offset = stage.paris.write(ORDERS, 0, batch(&["plain"])).await?;

    lose(&mut stage.paris)?;
    assert_eq!(done(&stage, FAILOVER).await?["nothing_lost"], false);
    assert_eq!(read_to_end(&mut stage.berlin.client, ORDERS, 0).await?, [(offset, "plain".to_owned())]);
    Ok(())
}
