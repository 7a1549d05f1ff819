//! Paris is lost with two open transactions, and something disturbs the settling at berlin.

use kagami_tests::client::{text, topic_name};
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::transactional::Version;
use protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId};

use super::teller::*;
use super::*;
use crate::recovery::groups::join_classic;

const PREVIEW: &str = "mirror.settle.preview";
const PLANNED: &str = "mirror.settle.planned";
const OFFSETS_WRITTEN: &str = "mirror.settle.offsets";
/// The settlement is in the metadata, and no marker is written.
const RELEASE: &str = "mirror.release.send";
/// The journal has the second transaction of this teller.
const DECIDED: &str = "decided";
const OPEN: &str = "open";

/// Rounds have copied the offsets of the first transactions.
async fn lose_paris_in_two_transactions(berlin: ClusterSpec) -> Result<Stage> {
    let mut stage = bank(small(), berlin, PATIENT).await?;
    let mut decided = Teller::start(&stage.paris, DECIDED, Version::Two).await?;
    let mut open = Teller::start(&stage.paris, OPEN, Version::One).await?;
    for (name, teller) in [(DECIDED, &mut decided), (OPEN, &mut open)] {
        teller.book(&BOOKS).await?;
        await_offset(&stage.berlin, name, 1).await?;
    }
    open.write(&BOOKS).await?;
    decided.write(&BOOKS).await?;
    let _commit = decided.commit_until(&stage.paris, STORED).await?;
    lose(&mut stage.paris)?;
    Ok(stage)
}

async fn await_coordinator_at(berlin: &Side, point: &str) -> Result<i32> {
    eventually(point, LIMIT, || async {
        Ok(berlin.cluster.brokers().into_iter().find(|id| berlin.faults(*id).is_reached(point)))
    })
    .await
}

async fn join_and_leave(side: &Side, group: &str) -> Result<()> {
    const LEAVE: i32 = -1;
    let member = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("visitor"));
    let join = member
        .clone()
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(vec![topic_name(INPUT)]))
        .with_topic_partitions(Some(Vec::new()));
    for request in [join, member.with_member_epoch(LEAVE)] {
        GroupOffset { group, topic: INPUT }.ask(side.client.another(), request).await?;
    }
    Ok(())
}

#[tokio::test]
async fn leaders_die_at_each_step_and_the_result_is_the_same() -> Result<()> {
    let berlin = ClusterSpec::new(1, 3).with("mirror.state.topic.num.partitions", "1");
    let mut stage = lose_paris_in_two_transactions(berlin).await?;
    // A member that has left without a commit does not keep the journal's offset out.
    join_and_leave(&stage.berlin, DECIDED).await?;
    let (brokers, points) = (stage.berlin.cluster.brokers(), [PLANNED, OFFSETS_WRITTEN, RELEASE]);
    for id in &brokers {
        points.iter().try_for_each(|point| stage.berlin.faults(*id).hold(point))?;
    }
    let failover = stage.sites.spawn(&format!("{FAILOVER} --timeout 300 -o json"))?;
    for point in points {
        let victim = await_coordinator_at(&stage.berlin, point).await?;
        stage.berlin.kill(victim)?;
        stage.berlin.kill(101)?;
        brokers.iter().try_for_each(|id| stage.berlin.faults(*id).release(point))?;
        stage.berlin.restart(101)?;
        stage.berlin.restart(victim)?;
        for topic in [STATE_TOPIC, common::names::OFFSETS_TOPIC, INPUT, ORDERS, PAYMENTS] {
            stage.berlin.client.await_isr(topic, 3, LIMIT).await.context(point)?;
        }
    }
    ensure_settled(&serde_json::from_str(&failover.finish().await?.success("the failover")?)?, 1, 1)?;
    ensure_booked(&mut stage.berlin, DECIDED, 2).await?;
    ensure_booked(&mut stage.berlin, OPEN, 1).await?;
    ensure_settled(&done(&stage, FAILOVER).await?, 1, 1)
}

#[tokio::test]
async fn a_failover_waits_for_the_settling_until_a_person_skips_it() -> Result<()> {
    let mut stage = lose_paris_in_two_transactions(small()).await?;
    stage.berlin.faults(1).hold(PLANNED)?;
    let waiting = stage.sites.spawn(FAILOVER)?;
    stage.berlin.faults(1).reached(PLANNED).await?;
    stage.sites.run_until("status --cluster berlin", |told| told.output.contains("--no-settle")).await?;
    assert_eq!(stage.berlin.refusal(ORDERS, 0, batch(&["early"])).await?, ErrorCode::ReadOnlyTopic);
    drop(waiting);

    let told = done(&stage, &format!("{FAILOVER} --no-settle --yes")).await?;
    ensure!(told["nothing_lost"] == false && told["transactions"]["committed"] == 0, "{told:#}");
    // The coordinator still has its plan, with the offset of a transaction that is aborted now.
    stage.berlin.faults(1).release(PLANNED)?;
    for name in [OPEN, DECIDED] {
        ensure_booked(&mut stage.berlin, name, 1).await?;
        Teller::start(&stage.berlin, name, Version::Two).await?.book(&BOOKS).await?;
        ensure_booked(&mut stage.berlin, name, 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn skipping_aborts_no_transaction_whose_offset_is_written_already() -> Result<()> {
    let mut stage = lose_paris_in_two_transactions(small()).await?;
    stage.berlin.faults(1).hold(OFFSETS_WRITTEN)?;
    let waiting = stage.sites.spawn(FAILOVER)?;
    stage.berlin.faults(1).reached(OFFSETS_WRITTEN).await?;
    drop(waiting);
    assert_eq!(done(&stage, &format!("{FAILOVER} --no-settle --yes")).await?["nothing_lost"], false);
    ensure_booked(&mut stage.berlin, DECIDED, 2).await?;
    ensure_booked(&mut stage.berlin, OPEN, 1).await
}

#[tokio::test]
async fn a_dry_run_proves_nothing_while_the_coordinator_does_not_answer() -> Result<()> {
    let stage = in_sync(&[(ORDERS, 1)], STRICT).await?;
    let dry_run = format!("{FAILOVER} --dry-run");
    stage.berlin.faults(1).hold(PREVIEW)?;
    let told = done(&stage, &dry_run).await?;
    ensure!(told["nothing_lost"] == false && told["groups_in_use"].is_null(), "{told:#}");
    let page = stage.sites.kagami(&dry_run).await?;
    ensure!(page.contains("NOT PROVEN") && !page.contains("may be missing"), "{page}");
    stage.berlin.faults(1).release(PREVIEW)?;
    ensure!(claims_nothing_lost(&stage).await?, "the claim does not return");
    Ok(())
}

#[tokio::test]
async fn a_group_in_use_keeps_its_offset_and_is_named() -> Result<()> {
    let mut stage = lose_paris_in_two_transactions(small()).await?;
    // The journal has nothing new for the second group.
    for group in [DECIDED, OPEN] {
        join_classic(&stage.berlin.bootstrap(), group).await?;
    }
    let told = preview(&stage).await?;
    ensure!(told["nothing_lost"] == false && told["groups_in_use"] == json!([DECIDED]), "{told:#}");
    let told = done(&stage, FAILOVER).await?;
    let transactions = &told["transactions"];
    ensure!(told["nothing_lost"] == false && told["groups_in_use"] == json!([DECIDED]), "{told:#}");
    ensure!(transactions["committed"] == 1 && transactions["aborted"] == 1, "{told:#}");
    ensure_records(&mut stage.berlin, DECIDED, 2).await?;
    // Without the claim, the commit of the settling may be torn too. Its marker is one of the last two.
    let markers_from = stage.berlin.end(PAYMENTS, 0).await? - 2;
    let is_settled =
        |torn: &Value| torn["topic"] == PAYMENTS && torn["last_offset"].as_i64() >= Some(markers_from);
    ensure!(
        transactions["possibly_torn"].as_array().is_some_and(|all| all.iter().any(is_settled)),
        "{told:#}"
    );
    assert_eq!(offset_of(&stage.berlin, DECIDED).await?, 1);
    ensure_booked(&mut stage.berlin, OPEN, 1).await
}

#[tokio::test]
async fn the_settling_does_not_wait_for_ever_for_a_cut() -> Result<()> {
    let mut stage = lose_paris_in_two_transactions(small()).await?;
    stage.berlin.faults(1).hold("mirror.cut.send")?;
    let failover = stage.sites.spawn(&format!("{FAILOVER} -o json"))?;
    await_offset(&stage.berlin, DECIDED, 2).await?;
    stage.berlin.faults(1).release("mirror.cut.send")?;
    ensure_settled(&serde_json::from_str(&failover.finish().await?.success("the failover")?)?, 1, 1)?;
    ensure_booked(&mut stage.berlin, DECIDED, 2).await?;
    ensure_booked(&mut stage.berlin, OPEN, 1).await
}
