//! The mode is turned on for topics that are in use.

use kagami_tests::status::await_condition;
use kagami_tests::transactional::Version;
use tokio::time::{Instant, sleep};

use super::teller::*;
use super::*;
use crate::recovery::remedies::await_remedies;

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

async fn await_reason(stage: &Stage, words: &str) -> Result<()> {
    let has_them = |sync: &Value| sync["reason"]["text"].as_str().is_some_and(|why| why.contains(words));
    await_status(&stage.sites, BERLIN, |status| has_them(&status["mirrors"][0]["sync"])).await.map(drop)
}

#[tokio::test]
async fn older_transactions_go_on_and_delay_the_claim() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.sites.set_link(LINE);
    stage.mirror(&TOPICS).await?;
    fill_input(&mut stage).await?;
    // Paris acknowledges this commit at once, and berlin has no decision for it.
    let mut older = Teller::start(&stage.paris, "older", Version::Two).await?;
    older.write(&BOOKS).await?;
    let marker = stage.paris.place(MARKER, PAYMENTS, 0).await?;
    older.commit_until(&stage.paris, &marker).await?.succeeds().await?;
    let mut open = Teller::start(&stage.paris, "open", Version::One).await?;
    open.write(&BOOKS).await?;

    alter(&stage, PATIENT).await?;
    await_hold(&stage.sites, PARIS, "holding").await?;
    await_reason(&stage, "older commits").await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, PAYMENTS).await?;
    assert_eq!(sync_at_berlin(&stage).await?["state"], "joining");
    ensure!(!claims_nothing_lost(&stage).await?, "berlin claims that nothing is lost, and lacks a marker");

    stage.paris.faults(1).release(&marker)?;
    await_reason(&stage, "open transaction").await?;
    let wait = await_remedies(&stage.sites, BERLIN, "sync_joining").await?.remove(0);
    open.commit().await?;
    stage.sites.kagami(&wait).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    open.write(&BOOKS).await?;
    let _commit = open.commit_until(&stage.paris, STORED).await?;
    lose(&mut stage.paris)?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 0)?;
    ensure_booked(&mut stage.berlin, "older", 1).await?;
    ensure_booked(&mut stage.berlin, "open", 2).await
}

#[tokio::test]
async fn the_fetch_of_commits_takes_new_settings_without_an_alarm() -> Result<()> {
    /// The fetch looks for new settings each second, and then ends its open request.
    const UNTIL_RECONNECTED: Duration = Duration::from_secs(3);
    let stage = in_sync(&[(ORDERS, 1)], STRICT).await?;
    alter(&stage, "--config mirror.fetch.backoff.ms=123").await?;
    let altered = Instant::now();
    while altered.elapsed() < UNTIL_RECONNECTED {
        // The partitions reconnect at once, so `status --wait` waits for them. Their reasons name a topic.
        let reason = described_sync(&stage.berlin).await?.reason;
        ensure!(reason.as_ref().is_none_or(|it| it.topic.is_some()), "{reason:?}");
        sleep(Duration::from_millis(10)).await;
    }
    await_sync(&stage.sites, BERLIN, "in_sync").await.map(drop)
}
