//! A switchover that the clusters run: one request at each cluster, and no person afterwards.

use anyhow::{Context, Result, bail, ensure};
use kagami_tests::client::text;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;
use kagami_tests::sites::BERLIN;
use protocol::mirror::DescribeDrainRequest;
use protocol::mirror::describe_drain::SwitchoverQuestion;
use protocol::mirror::operations::*;
use protocol::{ErrorCode, Response};
use uuid::Uuid;

use super::{ask, start};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, Wanted, batch, values_of};

const ORDERS: &str = "orders";
const BROKER: i32 = 1;
const CONTROLLER: i32 = 101;
/// The copy has confirmed its ticket, and has not looked at the source since.
const CONFIRMED: &str = "switchover.turn@confirmed";
/// Each change of a switchover, and whether the source makes it.
const CHANGES: [(&str, bool); 7] = [
    ("Set", true),
    ("Close", true),
    ("Expect", false),
    ("Confirmed", false),
    ("Seal", true),
    ("TakeOver", false),
    ("Preparing", true),
];

/// Both clusters have a mirror `dr` of the other cluster. Paris takes the writes.
async fn stage() -> Result<Stage> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(ORDERS, 2)]).await?;
    stage.paris.create_mirror(DR, &stage.sites.far_address(BERLIN)).await?;
    stage.paris.write(ORDERS, 0, batch(&["before"])).await?;
    Ok(stage)
}

fn request(id: u128, kind: Kind) -> StartMirrorOperationRequest {
    let options = OperationOptions { duration_ms: 600_000, ..Default::default() };
    StartMirrorOperationRequest {
        id: Uuid::from_u128(id),
        mirror_name: text(DR),
        kind,
        options,
        ..Default::default()
    }
}

async fn start_both(source: &Side, copy: &Side, id: u128) -> Result<()> {
    start(copy, request(id, Kind::SwitchoverCopy)).await?;
    start(source, request(id, Kind::SwitchoverSource)).await.map(drop)
}

async fn cancel(side: &Side, id: u128) -> Result<()> {
    let request = CancelMirrorOperationRequest { id: Uuid::from_u128(id), ..Default::default() };
    let answer = ask(side, request).await?;
    let kind = answer.operation.as_ref().with_context(|| format!("{answer:?}"))?.kind;
    // The other cluster asks the brokers, and they hear of the cancel a moment after the controller's answer.
    let look = || async {
        let switchover = Some(SwitchoverQuestion { id: Uuid::from_u128(id), kind, topics: Vec::new() });
        let request = DescribeDrainRequest { switchover, ..Default::default() };
        let Response::DescribeDrain(told) = side.client.another().call_any(request.into(), 0).await? else {
            bail!("another response");
        };
        let progress = told.switchover.and_then(|view| view.progress).context("no operation")?;
        Ok((progress.state == State::Cancelled || progress.step == Step::Cancelling).then_some(()))
    };
    eventually("the broker hears of the cancel", LIMIT, look).await
}

async fn await_progress(side: &Side, id: u128, is_wanted: impl Fn(&Progress) -> bool) -> Result<Progress> {
    let look = || async {
        let request = DescribeMirrorOperationsRequest { id: Uuid::from_u128(id), ..Default::default() };
        let progress = ask(side, request).await?.operations.pop().context("no operation")?.progress;
        ensure!(is_wanted(&progress), "{progress:?}");
        Ok(Some(progress))
    };
    eventually("a step of the operation", LIMIT, look).await
}

/// Gives the code of the reason.
async fn await_end(side: &Side, id: u128, state: State) -> Result<String> {
    let progress = await_progress(side, id, |progress| progress.state != State::Running).await?;
    ensure!(progress.state == state, "operation {id}: {progress:?}");
    Ok(progress.reason.map(|reason| reason.code.to_string()).unwrap_or_default())
}

async fn ensure_only_writer(writer: &mut Side, copy: &mut Side) -> Result<()> {
    let offset = writer.write(ORDERS, 0, batch(&["after"])).await?;
    copy.await_end(ORDERS, 0, offset + 1).await?;
    assert_eq!(copy.refusal(ORDERS, 0, batch(&["refused"])).await?, ErrorCode::ReadOnlyTopic);
    Ok(())
}

/// One switchover, in which the node dies before each change of its cluster.
async fn survives_the_death_of(node: i32) -> Result<()> {
    let mut stage = stage().await?;
    let Stage { paris, berlin, sites } = &mut stage;
    // Only a round that the switchover asks for can bring the offset.
    sites.kagami("mirror alter --cluster berlin --config mirror.groups.sync.interval.ms=3600000").await?;
    let group = GroupOffset { group: "billing", topic: ORDERS };
    let place = |change: &str| format!("switchover.before@{change}");
    for (change, at_source) in CHANGES {
        let side = if at_source { &*paris } else { &*berlin };
        side.faults(BROKER).hold(&place(change))?;
    }
    start_both(paris, berlin, 1).await?;
    for (change, at_source) in CHANGES {
        let side = if at_source { &mut *paris } else { &mut *berlin };
        side.faults(BROKER).reached(&place(change)).await?;
        if change == "Set" {
            side.write(ORDERS, 0, batch(&["last"])).await?;
            group.commit(&side.bootstrap(), 2, -1).await?;
        }
        side.kill(node)?;
        side.faults(BROKER).release(&place(change))?;
        side.restart(node)?;
    }
    await_end(berlin, 1, State::Done).await?;
    await_end(paris, 1, State::Done).await?;
    ensure_only_writer(berlin, paris).await?;
    assert_eq!(values_of(&berlin.consume(ORDERS, 0).await?)?, ["before", "last", "after"]);
    assert_eq!(group.read(&berlin.bootstrap()).await?.0, 2);
    Ok(())
}

#[tokio::test]
async fn a_switchover_ends_although_its_drivers_die_at_each_step() -> Result<()> {
    Box::pin(survives_the_death_of(BROKER)).await
}

#[tokio::test]
async fn a_switchover_ends_although_the_controllers_die_at_each_step() -> Result<()> {
    Box::pin(survives_the_death_of(CONTROLLER)).await
}

#[tokio::test]
async fn one_half_alone_stops_no_write_and_the_second_half_may_come_later() -> Result<()> {
    let mut stage = stage().await?;
    let Stage { paris, berlin, .. } = &mut stage;
    let waits =
        |told: &Progress| told.reason.as_ref().is_some_and(|reason| *reason.code == *"waits_for_peer");
    let mut cutting = request(9, Kind::SwitchoverSource);
    cutting.consent.delete_local_records = true;
    for wrong in [request(9, Kind::SwitchoverCopy), request(9, Kind::Unfence), cutting] {
        assert_eq!(ask(paris, wrong).await?.error_code, ErrorCode::InvalidRequest.code());
    }
    // Halves with different ids do not belong together.
    for (side, id, kind) in [(&*paris, 1, Kind::SwitchoverSource), (&*berlin, 2, Kind::SwitchoverCopy)] {
        start(side, StartMirrorOperationRequest { validate_only: true, ..request(id, kind) }).await?;
        await_end(side, id, State::Done).await?;
        start(side, request(id, kind)).await?;
        assert_eq!(await_progress(side, id, waits).await?.step, Step::Checking);
    }
    ensure_only_writer(paris, berlin).await?;
    cancel(berlin, 2).await?;
    start(berlin, request(1, Kind::SwitchoverCopy)).await?;
    await_end(paris, 1, State::Done).await?;
    ensure_only_writer(berlin, paris).await
}

#[tokio::test]
async fn a_cancel_at_either_cluster_opens_a_sealed_source_unless_the_copy_was_first() -> Result<()> {
    let mut stage = stage().await?;
    let Stage { paris, berlin, .. } = &mut stage;
    let copy = berlin.faults(BROKER);
    for (id, at_source) in [(1, true), (2, false)] {
        copy.hold(CONFIRMED)?;
        start_both(paris, berlin, id).await?;
        await_progress(paris, id, |told| told.step == Step::Sealed).await?;
        cancel(if at_source { &*paris } else { &*berlin }, id).await?;
        copy.release(CONFIRMED)?;
        await_end(berlin, id, State::Cancelled).await?;
        await_end(paris, id, State::Cancelled).await?;
        ensure_only_writer(paris, berlin).await?;
    }
    let decided = "switchover.before@TakeOver";
    copy.hold(decided)?;
    start_both(paris, berlin, 3).await?;
    copy.reached(decided).await?;
    cancel(paris, 3).await?;
    assert_eq!(paris.refusal(ORDERS, 0, batch(&["refused"])).await?, ErrorCode::NotEnoughReplicas);
    copy.release(decided)?;
    await_end(paris, 3, State::Done).await?;
    ensure_only_writer(berlin, paris).await
}

#[tokio::test]
async fn a_lost_copy_leaves_the_source_writable_after_the_pause_or_after_a_forced_unfence() -> Result<()> {
    let mut stage = stage().await?;
    let Stage { paris, berlin, sites } = &mut stage;
    let (copy, ready) = (berlin.faults(BROKER), "switchover.turn@ready");
    copy.hold(ready)?;
    let mut short = request(1, Kind::SwitchoverSource);
    short.options.duration_ms = 1_000;
    start(berlin, request(1, Kind::SwitchoverCopy)).await?;
    start(paris, short).await?;
    assert_eq!(await_end(paris, 1, State::Failed).await?, "pause_over");
    copy.release(ready)?;
    assert_eq!(await_end(berlin, 1, State::Failed).await?, "peer_gave_up");
    ensure_only_writer(paris, berlin).await?;

    copy.hold(CONFIRMED)?;
    start_both(paris, berlin, 2).await?;
    await_progress(paris, 2, |told| told.step == Step::Sealed).await?;
    sites.set_link_to(BERLIN, BROKER, Link::Refused);
    start(paris, request(3, Kind::Unfence)).await?;
    await_progress(paris, 3, |told| told.reason.is_some()).await?;
    assert_eq!(paris.refusal(ORDERS, 0, batch(&["refused"])).await?, ErrorCode::NotEnoughReplicas);
    let mut forced = request(4, Kind::Unfence);
    forced.options.force = kagami_mirror::sides::direction::Force::Always.code();
    start(paris, forced).await?;
    await_end(paris, 4, State::Done).await?;
    sites.set_link_to(BERLIN, BROKER, Link::Open);
    copy.release(CONFIRMED)?;
    await_end(berlin, 2, State::Cancelled).await?;
    ensure_only_writer(paris, berlin).await
}

#[tokio::test]
async fn the_source_stops_no_write_if_its_way_back_lacks_consent() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let Stage { paris, berlin, sites } = &mut stage;
    paris.write(ORDERS, 0, batch(&["old"])).await?;
    // The mirror back would bring berlin's own, shorter retention.
    sites
        .kagami("mirror alter --cluster berlin --config mirror.topic.properties.exclude=retention.ms")
        .await?;
    let (code, why) = berlin.set_config(2, ORDERS, "retention.ms", "3600000").await?;
    ensure!(code == ErrorCode::None, "{why:?}");
    paris.create_mirror(DR, &sites.far_address(BERLIN)).await?;
    start_both(paris, berlin, 1).await?;
    assert_eq!(await_end(paris, 1, State::Failed).await?, "needs_consent");
    assert_eq!(await_progress(paris, 1, |_| true).await?.step, Step::Ready);
    await_end(berlin, 1, State::Failed).await?;

    let mut agreed = request(2, Kind::SwitchoverSource);
    agreed.consent.delete_older_records = true;
    start(paris, agreed).await?;
    start(berlin, request(2, Kind::SwitchoverCopy)).await?;
    await_end(paris, 2, State::Done).await?;
    paris.await_partitions(DR, ORDERS, 1, Wanted::State("MIRRORING")).await.map(drop)
}
