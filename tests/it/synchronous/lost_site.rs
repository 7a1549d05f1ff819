//! Paris dies under load.

use kagami_tests::transactional::Version;
use protocol::mirror::synchronous::SyncState;

use super::load::Load;
use super::teller::{BOOKS, BusyTellers, Teller, bank, bookings, ensure_booked, ensure_settled};
use super::*;

const TOPICS: [(&str, i32); 2] = [(ORDERS, 2), (PAYMENTS, 1)];

async fn lose_paris_and_nothing_else(stage: &mut Stage, mut load: Load) -> Result<()> {
    load.goes_on().await?;
    lose(&mut stage.paris)?;
    load.stop().await;
    ensure!(claims_nothing_lost(stage).await?, "the preview claims nothing");
    let told = done(stage, FAILOVER).await?;
    ensure!(told["nothing_lost"] == true && told["sync_topics"] == json!([ORDERS, PAYMENTS]), "{told:#}");
    load.ensure_kept_by(&mut stage.berlin).await?;
    stage.berlin.write(ORDERS, 0, batch(&["production is here"])).await.map(drop)
}

#[tokio::test]
async fn each_acknowledged_or_read_record_outlives_the_source() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.sites.set_link(LINE);
    stage.mirror(&TOPICS).await?;
    assert_eq!(
        sync_at_berlin(&stage).await?,
        json!({"mode": "off", "state": "off", "topics": [], "reason": null})
    );
    ensure!(!claims_nothing_lost(&stage).await?, "an asynchronous mirror claims that nothing is lost");
    let load = Load::start(&mut stage.paris, &TOPICS).await?;
    load.goes_on().await?;

    alter(&stage, STRICT).await?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    let sync = json!({"mode": "strict", "state": "in_sync", "topics": [ORDERS, PAYMENTS], "reason": null});
    assert_eq!(sync_at_berlin(&stage).await?, sync);
    let hold = json!({
        "mirror": "dr", "copy_cluster_id": stage.berlin.cluster.cluster_id(),
        "mode": "strict", "state": "holding", "topics": [ORDERS, PAYMENTS], "mixed_topics": [],
    });
    assert_eq!(await_hold(&stage.sites, PARIS, "holding").await?, (0, hold));
    lose_paris_and_nothing_else(&mut stage, load).await
}

/// The request for which berlin's metadata says "in sync". `status` would say `unknown` while a leader is missing.
async fn request_in_sync(berlin: &Side) -> Result<i64> {
    let sync = described_sync(berlin).await?;
    ensure!(sync.state == SyncState::InSync, "{sync:?}");
    Ok(sync.request_id)
}

async fn kill_leader_and_controller(side: &mut Side, load: &Load) -> Result<()> {
    let leader = side.leader(ORDERS, 0).await?;
    side.kill(101)?;
    side.kill(leader)?;
    side.restart(101)?;
    load.goes_on().await?;
    side.restart(leader)?;
    for (topic, _) in TOPICS {
        side.client.await_isr(topic, 3, LIMIT).await?;
    }
    load.goes_on().await
}

#[tokio::test]
async fn the_promise_outlives_leaders_and_controllers_on_both_sides() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 3), ClusterSpec::new(1, 3)).await?;
    synchronise(&mut stage, &TOPICS, STRICT).await?;
    let load = Load::start(&mut stage.paris, &TOPICS).await?;
    load.goes_on().await?;
    let request = request_in_sync(&stage.berlin).await?;
    kill_leader_and_controller(&mut stage.paris, &load).await.context("at paris")?;
    kill_leader_and_controller(&mut stage.berlin, &load).await.context("at berlin")?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    assert_eq!(request_in_sync(&stage.berlin).await?, request);
    lose_paris_and_nothing_else(&mut stage, load).await
}

#[tokio::test]
async fn exactly_once_work_outlives_coordinators_on_both_sides_and_then_the_source() -> Result<()> {
    let paris = ClusterSpec::new(1, 3).with("transaction.state.log.num.partitions", "1");
    let berlin = ClusterSpec::new(1, 3).with("mirror.state.topic.num.partitions", "1");
    let mut stage = bank(paris, berlin, STRICT).await?;
    let mut tellers = BusyTellers::start(&stage.paris).await?;
    tellers.go_on().await?;
    for (side, topic) in
        [(&mut stage.paris, common::names::TRANSACTION_TOPIC), (&mut stage.berlin, STATE_TOPIC)]
    {
        let coordinator = side.leader(topic, 0).await?;
        side.kill(coordinator)?;
        tellers.go_on().await.context(topic)?;
    }
    lose(&mut stage.paris)?;
    let told = done(&stage, FAILOVER).await?;
    ensure!(told["nothing_lost"] == true, "{told:#}");
    tellers.ensure_kept_by(&mut stage.berlin).await
}

#[tokio::test]
async fn a_topic_that_shares_transactions_with_synchronous_topics_is_named() -> Result<()> {
    let mut stage = bank(small(), small(), STRICT).await?;
    for topic in ["mixed", "apart"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    Teller::start(&stage.paris, "apart", Version::Two).await?.book(&[("apart", 0)]).await?;
    let mut teller = Teller::start(&stage.paris, "teller", Version::Two).await?;
    teller.book(&[BOOKS.as_slice(), &[("mixed", 0)]].concat()).await?;
    assert_eq!(bookings(&mut stage.paris, "teller", ("mixed", 0)).await?, ["teller-0"]);
    let (_, hold) = await_hold(&stage.sites, PARIS, "holding").await?;
    assert_eq!(hold["mixed_topics"], json!(["mixed"]));

    lose(&mut stage.paris)?;
    for line in [&format!("{FAILOVER} --dry-run"), FAILOVER] {
        let told = done(&stage, line).await?;
        ensure_settled(&told, 0, 0)?;
        assert_eq!(told["transactions"]["mixed"], json!(["mixed"]));
    }
    ensure_booked(&mut stage.berlin, "teller", 1).await
}
