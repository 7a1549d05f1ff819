//! `kagami mirror switchover` and `unfence`. The scenario `switchover` of `interop` has the cases 22 and 23.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::process::Outcome;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS, Running, Sites};
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::messages::CreatePartitionsRequest;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::mirror::alter_fence::{FenceAction, TopicToFence};
use protocol::mirror::{AlterFenceRequest, AlterFenceResponse, CommandNote};
use protocol::outcome::first_error;
use protocol::{ErrorCode, Response};

use super::status::next_commands;
use super::{DR, Stage};
use crate::support::{Side, Wanted, Writer, batch, values, values_of};

const ORDERS: &str = "orders";
const TOPIC_RESOURCE: i8 = 2;
const RETENTION: &str = "retention.ms";
const TO_BERLIN: &str = "mirror switchover --cluster berlin --from paris --max-pause 80s";
const TO_PARIS: &str = "mirror switchover --cluster paris --from berlin --max-pause 80s";
const FENCED: &str = "switchover.step@2";
const DRAINED: &str = "switchover.step@3";
/// These two are at the broker that drives the half of the copy.
const SEALED: &str = "switchover.before@TakeOver";
const COPY_IS_READY: &str = "switchover.turn@ready";
const TAKEN_OVER: &str = "switchover.step@4";
/// At the broker that drives the half of the source.
const SOURCE_IS_SEALED: &str = "switchover.turn@sealed";
/// The changes of a switchover, in their order.
const CHANGES: [FenceAction; 5] =
    [FenceAction::Set, FenceAction::Close, FenceAction::Expect, FenceAction::Seal, FenceAction::TakeOver];

/// With a short session, a busy machine fences brokers, and step 1 refuses.
async fn stage(brokers_at_paris: i32) -> Result<Stage> {
    let spec = |brokers| ClusterSpec::new(1, brokers).with("broker.session.timeout.ms", "9000");
    // A stall must not shrink the ISR just before a test kills the leader.
    Stage::start(spec(brokers_at_paris).with("replica.lag.time.max.ms", "30000"), spec(1)).await
}

async fn held_at(stage: &Stage, place: &str, line: &str) -> Result<Running> {
    stage.sites.faults().hold(place)?;
    let running = stage.sites.spawn(line)?;
    let reached = stage.sites.faults().reached(place).await;
    ensure!(reached.is_ok(), "{line} has not come to {place}: {}{}", running.output(), running.errors());
    Ok(running)
}

async fn killed_at(stage: &Stage, place: &str, line: &str) -> Result<()> {
    let running = held_at(stage, place, line).await?;
    running.signal("KILL")?;
    running.finish().await?;
    stage.sites.faults().release(place)
}

/// Gives the command when the source has sealed its fence, and before berlin takes over.
async fn held_after_seal(stage: &Stage, line: &str) -> Result<Running> {
    let copy = stage.berlin.faults(1);
    copy.hold(SEALED)?;
    let mut running = stage.sites.spawn(line)?;
    running.await_text("log ends are equal").await?;
    copy.reached(SEALED).await.map(|()| running)
}

async fn alter_fence(side: &mut Side, request: AlterFenceRequest) -> Result<AlterFenceResponse> {
    match side.client.call_any(request.clone().into(), 0).await? {
        Response::AlterFence(answer) if answer.error_code == 0 => Ok(answer),
        other => bail!("{request:?}: {other:?}"),
    }
}

/// Sends these changes as the command of 0.7.0 did where it took the steps itself. So no operation owns the fence.
async fn leave_fence(
    (source, source_name): (&mut Side, &str),
    (copy, copy_name): (&mut Side, &str),
    topic: &str,
    changes: &[FenceAction],
) -> Result<()> {
    let end = source.end(topic, 0).await?;
    copy.await_end(topic, 0, end).await?;
    let topic_id = source.client.topic_id(topic).await?;
    let look = AlterFenceRequest {
        mirror_name: text(DR),
        topics: vec![TopicToFence { name: topic_name(topic), topic_id, leader_epoch: -1 }],
        command: CommandNote { id: uuid::Uuid::new_v4(), verb: text("switchover"), ..Default::default() },
        ..Default::default()
    };
    let source_id = alter_fence(source, look.clone()).await?.cluster_id;
    let copy_id = alter_fence(copy, look.clone()).await?.cluster_id;
    let (mut version, mut ticket) = (-1, -1);
    for &action in changes {
        let (side, peer_id, peer_name) = match action {
            FenceAction::Set | FenceAction::Close | FenceAction::Seal => (&mut *source, &copy_id, copy_name),
            _ => (&mut *copy, &source_id, source_name),
        };
        let request = AlterFenceRequest {
            action,
            peer_cluster_id: peer_id.clone(),
            peer_name: text(peer_name),
            version,
            ticket,
            duration_ms: if action == FenceAction::Set { 600_000 } else { 0 },
            ..look.clone()
        };
        match &alter_fence(side, request).await?.topics[0].fence {
            Some(mark) if action == FenceAction::Expect => ticket = mark.version,
            Some(fence) => version = fence.version,
            None => {}
        }
    }
    Ok(())
}

async fn leave_fence_at_paris(stage: &mut Stage, topic: &str, changes: &[FenceAction]) -> Result<()> {
    leave_fence((&mut stage.paris, PARIS), (&mut stage.berlin, BERLIN), topic, changes).await
}

#[track_caller]
fn assert_ends(outcome: &Outcome, code: i32, words: &str) {
    let says = outcome.output.contains(words) || outcome.errors.contains(words);
    assert!(outcome.code == code && says, "wanted {code} and {words:?}: {outcome:?}");
}

async fn refusal(side: &mut Side) -> Result<ErrorCode> {
    side.refusal(ORDERS, 0, batch(&["refused"])).await
}

async fn retention(side: &mut Side) -> Result<String> {
    Ok(side.configs(TOPIC_RESOURCE, ORDERS, None).await?.remove(RETENTION).flatten().unwrap_or_default())
}

/// Ends when the broker of that side shows the value.
async fn set_retention(side: &mut Side, value: &str) -> Result<()> {
    for _ in 0..1_000 {
        side.set_config(TOPIC_RESOURCE, ORDERS, RETENTION, value).await?;
        if retention(side).await? == value {
            return Ok(());
        }
    }
    bail!("the broker does not show {RETENTION}={value}")
}

/// Case 6. The first line ends the switchover, and the lines below it are other ways out. So the first line runs last.
async fn follow_advice(sites: &Sites, page: &str) -> Result<()> {
    for line in next_commands(page)?.into_iter().rev() {
        if line.contains("--dry-run") {
            // On a busy machine the other site can answer too late for one try.
            sites.run_until(line, |told| told.code == 0).await?;
        } else {
            sites.kagami(line).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_killed_command_changes_nothing_and_an_interrupted_command_cancels() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let copy = stage.berlin.faults(1);
    copy.hold(COPY_IS_READY)?;
    let mut running = stage.sites.spawn(TO_BERLIN)?;
    running.await_text("refuses writes").await?;
    running.signal("INT")?;
    assert_ends(&running.finish().await?, 130, "interrupted");
    stage.paris.write(ORDERS, 0, batch(&["Ctrl-C"])).await?;

    killed_at(&stage, FENCED, TO_BERLIN).await?;
    let cancel = format!("{TO_BERLIN} --cancel");
    assert_ends(&stage.sites.run(&cancel).await?, 0, "stays the copy");
    stage.paris.write(ORDERS, 0, batch(&["cancelled"])).await?;
    assert_ends(&stage.sites.run(&cancel).await?, 0, "nothing was cancelled");
    assert_ends(&stage.sites.run(&TO_BERLIN.replace("80s", "1s")).await?, 3, "Run the switchover again");

    killed_at(&stage, FENCED, TO_BERLIN).await?;
    copy.release(COPY_IS_READY)?;
    stage.paris.await_partitions(DR, ORDERS, 1, Wanted::State("MIRRORING")).await?;
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&["killed"])).await?, 2);
    assert_eq!(refusal(&mut stage.paris).await?, ErrorCode::ReadOnlyTopic);
    assert_ends(&stage.sites.run(TO_BERLIN).await?, 0, "1 of 1 MIRRORING");
    Ok(())
}

/// Each round goes the other way. Partition 1 stays empty.
#[tokio::test]
async fn case_25_a_second_run_completes_a_switchover_that_was_killed() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 2)]).await?;
    let places = ["switchover.step@1", FENCED, DRAINED, TAKEN_OVER, "switchover.step@5"];
    for (round, place) in places.into_iter().enumerate() {
        let line = [TO_BERLIN, TO_PARIS][round % 2];
        killed_at(&stage, place, line).await?;
        let Stage { sites, paris, berlin } = &mut stage;
        let (old, new) = if line == TO_BERLIN { (paris, berlin) } else { (berlin, paris) };
        assert_ends(&sites.run(line).await?, 0, "2 of 2 MIRRORING");
        assert_eq!(refusal(old).await?, ErrorCode::ReadOnlyTopic);
        new.write(ORDERS, 0, batch(&[place])).await?;
        assert_eq!(values_of(&new.consume(ORDERS, 0).await?)?, places[..=round]);
    }
    Ok(())
}

/// Each round goes the other way. In the first one, paris has no reverse mirror yet.
#[tokio::test]
async fn a_switchover_adopts_a_fence_that_no_operation_owns() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 2)]).await?;
    let withdrawn = [&CHANGES[..4], &[FenceAction::Withdraw]].concat();
    let rounds =
        [&CHANGES[..], &CHANGES[..1], &CHANGES[..2], &CHANGES[..3], &CHANGES[..4], &withdrawn, &CHANGES];
    let Stage { sites, paris, berlin } = &mut stage;
    let (mut old, mut new, mut written) = ((paris, PARIS), (berlin, BERLIN), Vec::new());
    for (round, changes) in rounds.into_iter().enumerate() {
        written.push(format!("{changes:?}"));
        old.0.write(ORDERS, 0, batch(&[&written[round]])).await?;
        leave_fence((old.0, old.1), (new.0, new.1), ORDERS, changes).await?;
        if changes == &CHANGES[..4] {
            // The advised command is the second run.
            let says =
                |status: &Outcome| status.code == 1 && status.output.contains("run the switchover again");
            let page = sites.run_until(&format!("status --cluster {}", new.1), says).await?.output;
            follow_advice(sites, &page).await?;
            assert_eq!(refusal(old.0).await?, ErrorCode::ReadOnlyTopic);
        }
        assert_ends(&sites.run([TO_BERLIN, TO_PARIS][round % 2]).await?, 0, "2 of 2 MIRRORING");
        assert_eq!(refusal(old.0).await?, ErrorCode::ReadOnlyTopic, "{changes:?}");
        assert_eq!(values_of(&new.0.consume(ORDERS, 0).await?)?, written);
        std::mem::swap(&mut old, &mut new);
    }
    old.0.write(ORDERS, 0, batch(&["after"])).await.map(drop)
}

#[tokio::test]
async fn a_cancel_lifts_a_fence_that_no_operation_owns() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let cancel = format!("{TO_BERLIN} --cancel");
    for count in 1..CHANGES.len() {
        leave_fence_at_paris(&mut stage, ORDERS, &CHANGES[..count]).await?;
        assert_ends(
            &stage.sites.run(&format!("{TO_BERLIN} --writers-stopped")).await?,
            1,
            "has fenced paris",
        );
        assert_ends(&stage.sites.run(&cancel).await?, 0, "stays the copy");
        stage.paris.write(ORDERS, 0, batch(&["cancelled"])).await?;
        assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);
    }
    leave_fence_at_paris(&mut stage, ORDERS, &CHANGES).await?;
    assert_ends(&stage.sites.run(&cancel).await?, 1, "has taken over already");
    Ok(())
}

#[tokio::test]
async fn a_switchover_does_not_adopt_the_fence_of_a_failover() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami("mirror failover --cluster berlin --all --fence-source").await?;
    let told =
        stage.sites.run_until(TO_BERLIN, |told| told.errors.contains("has taken over in a failover")).await?;
    assert_ends(&told, 1, "kagami mirror failback --cluster paris");
    Ok(())
}

#[tokio::test]
async fn case_24_the_fence_lifts_itself_when_the_link_breaks() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let writer = Writer::start(&stage.paris.bootstrap(), ORDERS, 0);
    writer.more(1).await?;
    stage.berlin.faults(1).hold(COPY_IS_READY)?;
    let running = held_at(&stage, FENCED, &TO_BERLIN.replace("80s", "5s")).await?;
    stage.sites.set_link(Link::Refused);
    let fenced = Instant::now();
    stage.sites.faults().release(FENCED)?;
    stage.paris.await_told("is lifted (its time is over)").await?;
    // The benchmark `commands` measures the exact time.
    ensure!(fenced.elapsed() < Duration::from_secs(20), "a fence of 5 s stood for {:?}", fenced.elapsed());
    assert_ends(&running.finish().await?, 3, "lifts the fence by itself");
    writer.more(1).await?;
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);
    Writer::check(writer.finish().await?, &stage.paris.consume(ORDERS, 0).await?)
}

#[tokio::test]
async fn an_interrupted_switchover_never_leaves_two_writable_sides() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let (faults, copy) = (stage.sites.faults(), stage.berlin.faults(1));
    let controller = stage.paris.faults(stage.paris.cluster.controllers()[0]);

    // The controller's clock jumps, so the fence ends while the command believes in that fence.
    copy.hold(COPY_IS_READY)?;
    let running = held_at(&stage, FENCED, TO_BERLIN).await?;
    controller.skew_clock(3_600_000)?;
    stage.paris.write(ORDERS, 0, batch(&["expired"])).await?;
    faults.release(FENCED)?;
    assert_ends(&running.finish().await?, 3, "the fence was lifted");
    copy.release(COPY_IS_READY)?;

    let running = held_after_seal(&stage, TO_BERLIN).await?;
    stage.sites.kagami(&format!("{TO_BERLIN} --cancel")).await?;
    stage.paris.write(ORDERS, 0, batch(&["cancelled"])).await?;
    stage.berlin.faults(1).release(SEALED)?;
    assert_ends(&running.finish().await?, 3, "has cancelled");
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);

    leave_fence_at_paris(&mut stage, ORDERS, &CHANGES[..4]).await?;
    let (sites, unfence) = (&stage.sites, "mirror unfence --cluster paris");
    assert_ends(&sites.run(unfence).await?, 2, "--yes");
    sites.run_until("status --cluster paris", |status| status.output.contains("mirror unfence")).await?;
    sites.set_link_to(BERLIN, 1, Link::Refused);
    assert_ends(&sites.run(&format!("{unfence} --dry-run --force")).await?, 0, "got no answer");
    assert_ends(&sites.run(&format!("{unfence} --yes")).await?, 1, "can make berlin writable later");
    sites.set_link_to(BERLIN, 1, Link::Open);
    assert_eq!(refusal(&mut stage.paris).await?, ErrorCode::NotEnoughReplicas);
    // On a busy machine berlin can answer too late for one try.
    let lifted = sites.run_until(&format!("{unfence} --yes -o json"), |told| told.code == 0).await?;
    json_schema::check("mirror unfence", &serde_json::from_str(&lifted.output)?);
    stage.paris.write(ORDERS, 0, batch(&["unfenced"])).await?;

    let mut running = held_at(&stage, TAKEN_OVER, TO_BERLIN).await?;
    running.signal("INT")?;
    running.await_text("the switchover goes on").await?;
    faults.release(TAKEN_OVER)?;
    assert_ends(&running.finish().await?, 0, "1 of 1 MIRRORING");
    assert_ends(&stage.sites.run(&format!("{TO_BERLIN} --cancel")).await?, 1, "has taken over already");
    let found = values_of(&stage.berlin.consume(ORDERS, 0).await?)?;
    assert_eq!(found, ["expired", "cancelled", "unfenced"]);
    Ok(())
}

/// The first fence names berlin only by addresses. The first address hangs.
#[tokio::test]
async fn unfence_cancels_a_running_switchover_or_the_switchover_tells_of_two_sides() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let hanging = std::net::TcpListener::bind("127.0.0.1:0")?;
    let addresses = format!("--bootstrap-server {},{}", hanging.local_addr()?, stage.berlin.bootstrap());
    let line = TO_BERLIN.replace("--cluster berlin", &addresses);
    let (faults, unfence) = (stage.sites.faults(), "mirror unfence --cluster paris");

    let running = held_after_seal(&stage, &line).await?;
    // The command lifts the version of the fence that the broker shows.
    let shows_seal = |status: &Outcome| status.output.contains("mirror unfence");
    stage.sites.run_until("status --cluster paris", shows_seal).await?;
    // On a busy machine berlin can answer too late for one try.
    for tries_left in (0..10).rev() {
        let mut asking = stage.sites.spawn_on_terminal(unfence)?;
        let has_heard =
            asking.await_text("to go on").await.is_ok_and(|page| page.contains("is still the copy"));
        if has_heard {
            asking.type_keys("paris\n").await?;
        }
        let outcome = asking.finish().await?;
        if has_heard || tries_left == 0 {
            assert_ends(&outcome, 0, "stays the copy");
            break;
        }
    }
    stage.paris.write(ORDERS, 0, batch(&["unfenced"])).await?;
    stage.berlin.faults(1).release(SEALED)?;
    assert_ends(&running.finish().await?, 3, "has cancelled");
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);

    stage.paris.faults(1).hold(SOURCE_IS_SEALED)?;
    let running = held_at(&stage, TAKEN_OVER, TO_BERLIN).await?;
    stage
        .sites
        .run_until(&format!("{unfence} --dry-run"), |told| told.errors.contains("has taken over, so"))
        .await?;
    stage.sites.set_link_to(BERLIN, 1, Link::Refused);
    stage.sites.kagami(&format!("{unfence} --force --yes")).await?;
    stage.sites.set_link_to(BERLIN, 1, Link::Open);
    stage.paris.write(ORDERS, 0, batch(&["forced"])).await?;
    stage.paris.faults(1).release(SOURCE_IS_SEALED)?;
    faults.release(TAKEN_OVER)?;
    assert_ends(&running.finish().await?, 1, "BOTH clusters take writes");
    Ok(())
}

#[tokio::test]
async fn unfence_does_not_take_another_cluster_for_the_copy() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    leave_fence_at_paris(&mut stage, ORDERS, &CHANGES[..4]).await?;
    let (sites, unfence) = (&stage.sites, "mirror unfence --cluster paris --yes");
    sites.run_until("status --cluster paris", |status| status.output.contains("mirror unfence")).await?;
    sites.write_cluster_file(PARIS, BERLIN, &stage.paris.bootstrap())?;
    // On a busy machine the answer can come too late for one try. Each try must refuse.
    let why = "Another cluster answers";
    let told = sites.run_until(unfence, |told| told.code == 0 || told.errors.contains(why)).await?;
    assert_ends(&told, 1, why);
    assert_eq!(refusal(&mut stage.paris).await?, ErrorCode::NotEnoughReplicas);
    assert_ends(&sites.run(&format!("{unfence} --force")).await?, 0, "has not cancelled the switchover");
    stage.paris.write(ORDERS, 0, batch(&["forced"])).await.map(drop)
}

#[tokio::test]
async fn step_1_refuses_a_source_with_too_few_brokers_for_the_state_topic() -> Result<()> {
    let paris = ClusterSpec::new(1, 1).with("mirror.state.topic.replication.factor", "2");
    let mut stage = Stage::start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    assert_ends(&stage.sites.run(TO_BERLIN).await?, 1, "which every mirror needs");
    stage.paris.write(ORDERS, 0, batch(&["not fenced"])).await.map(drop)
}

#[tokio::test]
async fn the_source_has_its_state_topic_before_the_fence() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    killed_at(&stage, "switchover.step@1", TO_BERLIN).await?;
    stage.paris.client.await_leaders("__mirror_state", 3).await.map(drop)
}

#[tokio::test]
async fn a_switchover_names_the_way_for_a_late_topic_and_for_a_deleted_mirror() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let stopped = format!("{TO_BERLIN} --writers-stopped");
    stage.sites.kagami("mirror failover --cluster berlin --all").await?;
    assert_ends(&stage.sites.run(&stopped).await?, 1, "shows no switchover");
    stage.sites.kagami("mirror failover --cluster berlin --all --undo --yes").await?;

    stage.berlin.faults(1).hold(COPY_IS_READY)?;
    let running = held_at(&stage, FENCED, TO_BERLIN).await?;
    for topic in ["late", "local"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    stage.berlin.add(DR, "late").await?;
    stage.berlin.await_partitions(DR, "late", 1, Wanted::State("MIRRORING")).await?;
    stage.berlin.faults(1).release(COPY_IS_READY)?;
    stage.sites.faults().release(FENCED)?;
    let outcome = running.finish().await?;
    assert_ends(&outcome, 0, "read-only at berlin: late. To move them: kagami mirror switchover");
    assert_ends(&outcome, 0, "stay at paris: local.");

    leave_fence_at_paris(&mut stage, "late", &CHANGES).await?;
    stage.berlin.await_partitions(DR, "late", 1, Wanted::Writable).await?;
    stage.berlin.write("late", 0, batch(&["taken over"])).await?;
    assert_ends(&stage.sites.run(&stopped).await?, 1, "paris is read-only already");
    stage.sites.kagami("mirror delete --cluster berlin").await?;
    let failback = "mirror failback --cluster paris --from berlin --topic late";
    stage.sites.run_until(TO_BERLIN, |told| told.code == 1 && told.errors.contains(failback)).await?;
    stage.sites.kagami(&format!("{failback} --yes")).await.map(drop)
}

#[tokio::test]
async fn a_switchover_waits_for_transactions_and_goes_back() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 2)]).await?;
    // Only a round that the command asks for can bring the offsets.
    stage
        .sites
        .kagami("mirror alter --cluster berlin --config mirror.groups.sync.interval.ms=3600000")
        .await?;
    let mut producer = Producer::start(&stage.paris.bootstrap(), "teller", Version::Two, 300_000).await?;
    let mut late = Producer::start(&stage.paris.bootstrap(), "late", Version::One, 300_000).await?;
    producer.send(ORDERS, 0, &values("first", 3)).await?;

    let mut running = stage.sites.spawn(TO_BERLIN)?;
    running.await_text("a transaction is open in orders-0").await?;
    let begun = late.client.call_any(late.add_request(&[(ORDERS, 0)]).into(), 3).await?;
    assert_eq!(first_error(&begun).map(|error| error.0), Some(ErrorCode::ConcurrentTransactions.code()));
    let more =
        CreatePartitionsTopic::default().with_name(topic_name(ORDERS)).with_count(3).with_assignments(None);
    let grown =
        late.client.call_any(CreatePartitionsRequest::default().with_topics(vec![more]).into(), 3).await?;
    assert!(format!("{grown:?}").contains("A switchover moves"), "{grown:?}");
    producer.send(ORDERS, 1, &values("second", 2)).await?;
    producer.send_offset(ORDERS, 0, 2).await?;
    set_retention(&mut stage.paris, "100000000").await?;
    producer.end(true).await?;
    assert_ends(&running.finish().await?, 0, "group offsets copied");
    assert_eq!(retention(&mut stage.berlin).await?, "100000000", "step 3 waits for the configs");
    set_retention(&mut stage.berlin, "200000000").await?;
    stage.sites.kagami(&format!("{TO_PARIS} --dry-run")).await?;
    assert_eq!(retention(&mut stage.paris).await?, "200000000", "step 1 waits for the configs");
    for (partition, records) in [(0, 3), (1, 2)] {
        assert_eq!(read_to_end(&mut stage.berlin.client, ORDERS, partition).await?.len(), records);
    }
    let group = GroupOffset { group: "teller", topic: ORDERS };
    let mut restarted = Producer::start(&stage.berlin.bootstrap(), "teller", Version::Two, 300_000).await?;
    assert_eq!(restarted.stable_offset(ORDERS, 0).await?, Some(2));
    assert_ends(&stage.sites.run("mirror history --cluster berlin").await?, 0, "switchover");

    group.commit(&stage.berlin.bootstrap(), 3, -1).await?;
    let (one, other) = tokio::try_join!(stage.sites.json(TO_PARIS), stage.sites.json(TO_PARIS))?;
    for (code, told) in [one, other] {
        assert!(code == 0 && told["steps_done"] == 5, "{told}");
        json_schema::check("mirror switchover", &told);
    }
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);
    assert_eq!(group.read(&stage.paris.bootstrap()).await?.0, 3);
    stage.history_of_paris_keeps("switchover").await
}

#[tokio::test]
async fn a_group_that_falls_behind_after_the_check_stops_the_switchover() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&["a", "b"])).await?;
    stage.caught_up(ORDERS, 0).await?;
    let group = GroupOffset { group: "shop", topic: ORDERS };
    for side in [&stage.berlin, &stage.paris] {
        group.commit(&side.bootstrap(), 1, -1).await?;
    }
    let copy = stage.berlin.faults(1);
    copy.hold(COPY_IS_READY)?;
    let running = stage.sites.spawn(&TO_BERLIN.replace("80s", "8s"))?;
    copy.reached(COPY_IS_READY).await?;
    group.commit(&stage.paris.bootstrap(), 2, -1).await?;
    copy.release(COPY_IS_READY)?;
    assert_ends(&running.finish().await?, 3, "group offsets");
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);
    stage.paris.write(ORDERS, 0, batch(&["c"])).await?;
    stage.sites.kagami(&format!("{TO_BERLIN} --accept-differences")).await.map(drop)
}

#[tokio::test]
async fn a_new_leader_at_the_source_keeps_the_fence() -> Result<()> {
    let mut stage = stage(3).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.write(ORDERS, 0, batch(&["kept"])).await?;
    stage.sites.kagami("mirror create --cluster paris --mirror back --source berlin").await?;
    let copy = stage.berlin.faults(1);
    copy.hold(COPY_IS_READY)?;
    let running = held_at(&stage, FENCED, TO_BERLIN).await?;
    let leader = stage.paris.leader(ORDERS, 0).await?;
    stage.paris.kill(leader)?;
    assert_eq!(refusal(&mut stage.paris).await?, ErrorCode::NotEnoughReplicas);
    copy.release(COPY_IS_READY)?;
    stage.sites.faults().release(FENCED)?;
    assert_ends(&running.finish().await?, 0, "1 of 1 MIRRORING");
    assert_eq!(values_of(&stage.berlin.consume(ORDERS, 0).await?)?, ["kept"]);
    Ok(())
}

#[tokio::test]
async fn bad_input_and_a_dry_run_change_nothing() -> Result<()> {
    let mut stage = stage(1).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.paris.client.create_topic("local", 1, 1, &[]).await?;
    let writer = Writer::start(&stage.paris.bootstrap(), ORDERS, 0);
    writer.more(1).await?;
    for (flags, code, words) in [
        ("--from paris --dry-run", 0, "stay at paris: local"),
        ("--from paris --max-pause 0s", 2, "between 1s and 1h"),
        ("--from paris --move-clients --writers-stopped", 2, "cannot be used with"),
        ("--from paris --mirror other", 1, "has no mirror other"),
        ("--from berlin", 1, "Check --from"),
        ("--from paris --writers-stopped", 1, "a writer still writes to orders-0"),
    ] {
        assert_ends(
            &stage.sites.run(&format!("mirror switchover --cluster berlin {flags}")).await?,
            code,
            words,
        );
    }
    writer.finish().await?;
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    stage.sites.run_until("status --cluster berlin", |status| status.output.contains("PAUSED")).await?;
    assert_ends(&stage.sites.run(TO_BERLIN).await?, 1, "is paused");

    let topic_id = stage.paris.client.topic_id(ORDERS).await?;
    let topic = |name| TopicToFence { name: topic_name(name), topic_id, leader_epoch: -1 };
    let set = || AlterFenceRequest {
        action: FenceAction::Set,
        mirror_name: text(DR),
        topics: vec![topic(ORDERS)],
        ..Default::default()
    };
    for (request, code) in [
        (AlterFenceRequest { duration_ms: i64::MAX, ..set() }, ErrorCode::InvalidRequest),
        (AlterFenceRequest { peer_name: text("a\nb"), ..set() }, ErrorCode::InvalidRequest),
        (AlterFenceRequest { topics: vec![topic(ORDERS); 2], ..set() }, ErrorCode::InvalidRequest),
        (AlterFenceRequest { topics: vec![topic("__consumer_offsets")], ..set() }, ErrorCode::InvalidRequest),
        (AlterFenceRequest { topics: vec![topic("local")], ..set() }, ErrorCode::UnknownTopicOrPartition),
        (AlterFenceRequest { action: FenceAction::Seal, ..set() }, ErrorCode::InvalidUpdateVersion),
        (AlterFenceRequest { action: FenceAction::TakeOver, ..set() }, ErrorCode::InvalidUpdateVersion),
    ] {
        let answer = stage.paris.client.call_any(request.clone().into(), 0).await?;
        assert_eq!(first_error(&answer).map(|error| error.0), Some(code.code()), "{request:?}");
    }
    assert_eq!(stage.sites.json("mirror history --cluster paris").await?.1, serde_json::json!([]));
    assert_eq!(refusal(&mut stage.berlin).await?, ErrorCode::ReadOnlyTopic);
    Ok(())
}
