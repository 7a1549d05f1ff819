//! A switchover from Kafka: its fence, what lifts that fence, and the watch afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock as _, SystemClock};
use common::security::acl::{Acl, Filter, Operation, Resource};
use kagami_mirror::reason::ReasonCode;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{DeleteAclsRequest, ProduceRequest};
use protocol::record_batch::BatchBuilder;
use protocol::{ErrorCode, Response};
use serde_json::Value;
use tokio::time::sleep;

use super::operations::{change_acls, create_acls};
use super::trip::{GO_HOME, LEAVE};
use super::{Kafka, LIMIT, Side, Trip};
use crate::client::topic_name;
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::secured::{SecuredKafka, SecuredSpec};
use crate::sites::Running;
use crate::transactional::{Producer, Version, batch_of, read_to_end};

const OLD: [(&str, &str); 1] = [("max.message.bytes", "500000")];
const FENCE: [(&str, &str); 2] = [("max.message.bytes", "78"), ("compression.type", "gzip")];
const BY_HAND: [(&str, Option<&str>); 2] =
    [("max.message.bytes", Some("500000")), ("compression.type", None)];
const STATUS: &str = "status --cluster berlin";
const UNDO: &str = "mirror failover --cluster berlin --undo --yes";
/// The logs are equal behind the fence, and the copy has not taken over.
const COMPARED: &str = "switchover.second_look";
const BEFORE_WRITE: &str = "borrowed.write";

pub(super) fn cases() -> Vec<super::Case> {
    cases![
        the_fence_refuses_an_empty_record_and_only_an_undo_lifts_it,
        running_writers_stop_a_switchover_and_lose_nothing_if_it_is_forced,
        an_open_transaction_ends_behind_the_fence_with_one_result,
        a_commit_behind_the_fence_is_not_copied,
        a_cancel_a_time_out_and_a_failover_lift_the_fence,
        leaving_survives_each_kill,
        going_home_survives_each_kill,
        the_late_fence_of_a_frozen_broker_is_lifted,
        a_fence_that_somebody_lifts_stops_the_take_over_and_later_fails_the_status,
        a_record_after_writers_stopped_fails_the_status,
        a_hand_made_fence_is_not_copied,
        a_partition_that_comes_behind_the_fence_is_taken_over_too,
        a_topic_that_is_created_during_a_switchover_moves_too,
        leaving_names_missing_rights_and_lifts_its_fence_when_they_return,
    ]
}

/// A mirrored topic with three records, and a config that the fence replaces.
async fn mirrored(trip: &Trip) -> Result<&'static str> {
    let topic = trip.topic("orders", 2, &OLD).await?;
    trip.paris.write(topic, 0, "old", 3).await?;
    trip.mirror().await?;
    Ok(topic)
}

/// Without the wait for silent logs.
fn forced(flags: &str) -> String {
    format!("{LEAVE} --force {flags}")
}

/// Runs a switchover up to a place in the one broker.
async fn held_at(trip: &Trip, place: &str, flags: &str) -> Result<Running> {
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold(place)?;
    let running = trip.sites.spawn(&forced(flags))?;
    faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
    Ok(running)
}

fn release(trip: &Trip, place: &str) -> Result<()> {
    trip.cluster.faults(trip.cluster.brokers()[0]).release(place)
}

/// The smallest record that a client can send.
async fn empty_write(side: &Side, topic: &str) -> Result<ErrorCode> {
    let batch = BatchBuilder::new().record(SystemClock::new().now_ms(), None, None).build();
    Ok(ErrorCode::from_peer(side.client().produce(topic, 1, batch).await?.error_code))
}

async fn ensure_berlin_writes(trip: &Trip, topic: &str) -> Result<()> {
    let answer = empty_write(&trip.paris, topic).await?;
    ensure!(answer == ErrorCode::MessageTooLarge, "Kafka answers {answer:?}");
    trip.berlin.write(topic, 0, "new", 1).await.map(drop)
}

async fn ensure_kafka_writes(trip: &Trip, topic: &str) -> Result<()> {
    trip.paris.await_configs(topic, &OLD).await?;
    eventually("Kafka takes a write", LIMIT, || async {
        Ok((empty_write(&trip.paris, topic).await? == ErrorCode::None).then_some(()))
    })
    .await?;
    ensure!(empty_write(&trip.berlin, topic).await? != ErrorCode::None, "both clusters take writes");
    Ok(())
}

fn notes<'a>(told: &'a Value, code: &str) -> Vec<&'a Value> {
    told["preview"]["notes"].as_array().into_iter().flatten().filter(|note| note["code"] == code).collect()
}

async fn await_status(trip: &Trip, code: i32, words: &str) -> Result<()> {
    trip.sites
        .run_until(STATUS, |outcome| outcome.code == code && outcome.output.contains(words))
        .await
        .map(drop)
}

async fn the_fence_refuses_an_empty_record_and_only_an_undo_lifts_it(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let dry = trip.succeed(&format!("{LEAVE} --dry-run")).await?;
    let lift =
        format!("--topic {topic} --add-config max.message.bytes=500000 --delete-config compression.type");
    ensure!(dry["preview"]["changes"].as_array().map(Vec::len) == Some(2), "{dry:#}");
    ensure!(dry.to_string().contains(&lift), "{dry:#}");
    trip.paris.await_configs(topic, &OLD).await?;
    ensure!(trip.paris.end(topic, 0).await? == 3, "Kafka has appended a probe");

    let left = trip.leave().await?;
    ensure!(notes(&left, "work_may_repeat").is_empty(), "{left:#}");
    ensure_berlin_writes(&trip, topic).await?;
    let here = trip.berlin.configs(topic).await?;
    ensure!(here["max.message.bytes"] == "500000" && !here.contains_key("compression.type"), "{here:?}");

    // The refused transaction leaves a marker, which is no record.
    let mut late = Producer::start(&trip.paris, trip.name("late"), Version::One, 60_000).await?;
    ensure!(late.send(topic, 1, &["refused".to_owned()]).await.is_err());
    late.end(false).await?;
    late.await_state("CompleteAbort").await?;
    trip.sites.run(&format!("{LEAVE} --cancel")).await?;
    for node in trip.cluster.controllers().into_iter().chain(trip.cluster.brokers()) {
        trip.cluster.kill(node)?;
        trip.cluster.start_node(node)?;
    }
    trip.sites.run_until(LEAVE, |outcome| outcome.code == 0).await?;
    trip.paris.await_configs(topic, &FENCE).await?;
    await_status(&trip, 0, "").await?;
    let warned = trip.sites.run("mirror delete --cluster berlin --mirror dr --dry-run").await?;
    ensure!((warned.output.clone() + &warned.errors).contains(&lift), "{warned:?}");

    trip.succeed(UNDO).await?;
    ensure!(
        !trip.paris.configs(topic).await?.contains_key("compression.type"),
        "the undo has ended too early"
    );
    ensure_kafka_writes(&trip, topic).await?;
    trip.await_equal().await
}

/// Writes until Kafka refuses for size. Gives what Kafka has acknowledged.
async fn write_until_fenced(
    side: Side,
    topic: &str,
    acks: i16,
    stop: Arc<AtomicBool>,
) -> Result<Vec<(i64, String)>> {
    let (mut client, mut acknowledged) = (side.client(), Vec::new());
    let leader = client.leader(topic, 0).await?;
    while !stop.load(Ordering::Relaxed) {
        let value = format!("acks {acks}, number {}", acknowledged.len());
        let records = batch_of(BatchBuilder::new(), std::slice::from_ref(&value));
        let data = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
        let request =
            ProduceRequest::default().with_acks(acks).with_timeout_ms(8_000).with_topic_data(vec![data]);
        let Response::Produce(answer) = client.call_at(&leader, request.into(), 9).await? else {
            bail!("the answer to another request")
        };
        let told = &answer.responses[0].partition_responses[0];
        match ErrorCode::from_peer(told.error_code) {
            ErrorCode::None => acknowledged.push((told.base_offset, value)),
            ErrorCode::MessageTooLarge => return Ok(acknowledged),
            _ => {}
        }
        sleep(Duration::from_millis(5)).await;
    }
    bail!("Kafka has never refused the writer with acks={acks}")
}

async fn running_writers_stop_a_switchover_and_lose_nothing_if_it_is_forced(kafka: Kafka) -> Result<()> {
    // Each fetch of a follower waits for its whole time, so the log end stays above the high watermark.
    let slow = ClusterSpec::new(0, 2)
        .with("replica.fetch.min.bytes", "9000000")
        .with("replica.fetch.wait.max.ms", "1000");
    let (_running, kafka) = kafka.another(&slow).await?;
    let trip = Trip::start(&kafka).await?;
    let topic = trip.name("orders");
    trip.paris.client().create_topic(topic, 1, 2, &[]).await?;
    trip.mirror().await?;
    let stop = Arc::new(AtomicBool::new(false));
    let writers =
        [1, -1].map(|acks| tokio::spawn(write_until_fenced(trip.paris.clone(), topic, acks, stop.clone())));

    let refused = trip.refused(LEAVE).await?;
    ensure!(refused.contains("writers_run") && trip.paris.configs(topic).await?.is_empty(), "{refused}");
    let dry = trip.succeed(&forced("--dry-run")).await?;
    ensure!(notes(&dry, "writers_run").len() == 1, "{dry:#}");
    let left = trip.succeed(&forced("")).await?;
    ensure!(notes(&left, "work_may_repeat").len() == 1, "{left:#}");

    let here = trip.berlin.records(topic, 0, 0).await?;
    ensure!(here == trip.paris.records(topic, 0, 0).await?, "the clusters have other records");
    let _ = tokio::time::timeout(LIMIT, async {
        while !writers.iter().all(|writer| writer.is_finished()) {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        let acknowledged = writer.await??;
        ensure!(!acknowledged.is_empty());
        for (offset, value) in acknowledged {
            let found = here.get(usize::try_from(offset)?).and_then(|record| record.value.as_ref());
            ensure!(found == Some(&value), "'{value}' at {offset} is lost");
        }
    }
    Ok(())
}

async fn an_open_transaction_ends_behind_the_fence_with_one_result(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let mut producers = Vec::new();
    for name in ["commits", "aborts"] {
        producers.push((name, Producer::start(&trip.paris, trip.name(name), Version::One, 120_000).await?));
    }
    let mut running = held_at(&trip, BEFORE_WRITE, "--max-pause 2m").await?;
    for (name, producer) in &mut producers {
        producer.send(topic, 0, &[name.to_string()]).await?;
    }
    release(&trip, BEFORE_WRITE)?;
    running.await_text(ReasonCode::KafkaTransactionOpen.text()).await?;
    ensure!(empty_write(&trip.berlin, topic).await? != ErrorCode::None, "berlin has taken over too early");
    for (name, producer) in &mut producers {
        producer.end(*name == "commits").await?;
    }
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0, "{outcome:?}");
    for side in [&trip.paris, &trip.berlin] {
        let read = read_to_end(&mut side.client(), topic, 0).await?;
        ensure!(read[3..] == [(3, "commits".to_owned())] && side.end(topic, 0).await? == 7, "{read:?}");
    }
    Ok(())
}

/// As an application with the Java client 3.9 does, whose `flush()` returns before the refusal.
async fn a_commit_behind_the_fence_is_not_copied(kafka: Kafka) -> Result<()> {
    const ROUND_MS: u64 = 100;
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let group = GroupOffset { group: trip.name("billing"), topic };
    let interval =
        |ms: u64| format!("mirror alter --cluster berlin --config mirror.groups.sync.interval.ms={ms}");
    group.commit(&trip.paris, 1, -1).await?;
    group.becomes(&trip.berlin, 1).await?;
    trip.sites.kagami(&interval(3_600_000)).await?;
    // No regular round is due now, so the rounds of the switchover bring this offset.
    group.commit(&trip.paris, 2, -1).await?;
    let running = held_at(&trip, COMPARED, "").await?;
    ensure!(empty_write(&trip.paris, topic).await? == ErrorCode::MessageTooLarge);
    group.commit(&trip.paris, 3, -1).await?;
    trip.sites.kagami(&interval(ROUND_MS)).await?;
    // Nothing shows that a round has left a topic out.
    sleep(Duration::from_millis(20 * ROUND_MS)).await;
    release(&trip, COMPARED)?;
    let outcome = running.finish().await?;
    let (offset, _) = group.read(&trip.berlin).await?;
    ensure!(outcome.code == 0 && offset == 2, "offset {offset} after {outcome:?}");
    Ok(())
}

async fn a_cancel_a_time_out_and_a_failover_lift_the_fence(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let (topic, broker) = (mirrored(&trip).await?, trip.cluster.brokers()[0]);
    for way in ["Ctrl-C", "--cancel", "time-out", "time-out without a broker"] {
        let flags = if way.starts_with("time-out") { "--max-pause 4s" } else { "" };
        let running = held_at(&trip, COMPARED, flags).await?;
        match way {
            "Ctrl-C" => running.signal("INT")?,
            "--cancel" => _ = trip.sites.kagami(&format!("{LEAVE} --cancel")).await?,
            "time-out" => {}
            _ => {
                trip.cluster.kill(broker)?;
                // The pause must end while no broker runs.
                sleep(Duration::from_secs(6)).await;
                trip.paris.await_configs(topic, &FENCE).await?;
                trip.cluster.start_node(broker)?;
            }
        }
        // The driver still stands before its take-over, and must not make it afterwards.
        trip.paris.await_configs(topic, &OLD).await.context(way)?;
        release(&trip, COMPARED)?;
        let outcome = running.finish().await?;
        ensure!(outcome.code != 0, "{way}: {outcome:?}");
        ensure_kafka_writes(&trip, topic).await.context(way)?;
        trip.await_equal().await.context(way)?;
    }
    let _running = held_at(&trip, COMPARED, "").await?;
    trip.fail_over().await?;
    trip.paris.await_configs(topic, &OLD).await
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    Command,
    Broker,
    Controller,
}

const VICTIMS: [Victim; 3] = [Victim::Command, Victim::Broker, Victim::Controller];

/// Kills while the broker stands at the place, and then repeats the command until it succeeds.
async fn kill_during(trip: &mut Trip, line: &str, place: &str, victim: Victim) -> Result<()> {
    let broker = trip.cluster.brokers()[0];
    trip.cluster.faults(broker).hold(place)?;
    let running = trip.sites.spawn(line)?;
    trip.cluster.faults(broker).reached(place).await.with_context(|| running.output() + &running.errors())?;
    running.signal("KILL")?;
    let node = match victim {
        Victim::Command => None,
        Victim::Broker => Some(broker),
        Victim::Controller => Some(trip.cluster.controllers()[0]),
    };
    node.map(|node| trip.cluster.kill(node)).transpose()?;
    release(trip, place)?;
    node.map(|node| trip.cluster.start_node(node)).transpose()?;
    trip.sites.run_until(line, |outcome| outcome.code == 0).await.map(drop)
}

async fn leaving_survives_each_kill(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let places = ["switchover.before@Expect", BEFORE_WRITE, "borrowed.report", "switchover.before@TakeOver"];
    for (round, place) in places.into_iter().enumerate() {
        for victim in VICTIMS {
            let when = format!("{victim:?} at {place}");
            kill_during(&mut trip, &forced(""), place, victim).await.context(when.clone())?;
            let ends = (trip.paris.end(topic, 1).await?, trip.berlin.end(topic, 1).await?);
            ensure!(ends.0 == ends.1, "{when}: {ends:?}");
            ensure_berlin_writes(&trip, topic).await.context(when.clone())?;
            let lifting = [BEFORE_WRITE, "borrowed.report"][round % 2];
            kill_during(&mut trip, UNDO, lifting, victim).await.context(format!("the undo after {when}"))?;
            ensure_kafka_writes(&trip, topic).await.context(when)?;
        }
    }
    trip.await_equal().await
}

async fn going_home_survives_each_kill(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let places = ["Set", "Close", "Seal", "Preparing"].map(|change| format!("switchover.before@{change}"));
    let mut records = 3;
    for place in &places {
        for victim in VICTIMS {
            let when = format!("{victim:?} at {place}");
            trip.sites.run_until(&forced(""), |outcome| outcome.code == 0).await.context(when.clone())?;
            ensure_berlin_writes(&trip, topic).await.context(when.clone())?;
            trip.fail_back("").await.context(when.clone())?;
            trip.berlin.write(topic, 0, "last", 1).await?;
            kill_during(&mut trip, GO_HOME, place, victim).await.context(when.clone())?;
            ensure_kafka_writes(&trip, topic).await.context(when.clone())?;
            records += 2;
            let there = trip.paris.records(topic, 0, 0).await?;
            ensure!(there.len() == records, "{when}: {there:?}");
        }
    }
    trip.await_equal().await
}

async fn the_late_fence_of_a_frozen_broker_is_lifted(kafka: Kafka) -> Result<()> {
    let trip = Trip::start_as(&kafka, ClusterSpec::new(1, 3)).await?;
    let (topic, brokers) = (mirrored(&trip).await?, trip.cluster.brokers());
    brokers.iter().try_for_each(|broker| trip.cluster.faults(*broker).hold(BEFORE_WRITE))?;
    let running = trip.sites.spawn(&forced("--max-pause 1s"))?;
    let frozen = eventually("a broker is about to fence Kafka", LIMIT, || async {
        Ok(brokers.iter().copied().find(|broker| trip.cluster.faults(*broker).is_reached(BEFORE_WRITE)))
    })
    .await?;
    trip.cluster.pause(frozen)?;
    brokers.iter().try_for_each(|broker| trip.cluster.faults(*broker).release(BEFORE_WRITE))?;
    // The operation ends only when another broker has given the configs back.
    let outcome = running.finish().await?;
    ensure!(outcome.errors.contains("pause_over"), "{outcome:?}");
    trip.cluster.resume(frozen)?;
    eventually("the broker finds its late fence", LIMIT, || async {
        Ok(trip.cluster.log(frozen).contains("a late request has changed configs").then_some(()))
    })
    .await?;
    trip.paris.await_configs(topic, &OLD).await
}

async fn a_fence_that_somebody_lifts_stops_the_take_over_and_later_fails_the_status(
    kafka: Kafka,
) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let running = held_at(&trip, COMPARED, "").await?;
    trip.paris.set_configs(topic, &BY_HAND).await?;
    ensure_kafka_writes(&trip, topic).await?;
    release(&trip, COMPARED)?;
    let outcome = running.finish().await?;
    ensure!(
        outcome.code == 1 && (outcome.output.clone() + &outcome.errors).contains("fence_lost"),
        "{outcome:?}"
    );
    ensure_kafka_writes(&trip, topic).await?;

    trip.succeed(&forced("")).await?;
    await_status(&trip, 0, "").await?;
    trip.paris.set_configs(topic, &BY_HAND).await?;
    await_status(&trip, 1, "somebody has lifted it").await?;
    // The brokers leave the operator's lifting alone.
    trip.paris.write(topic, 0, "stray", 1).await?;
    trip.paris.set_configs(topic, &FENCE.map(|(key, value)| (key, Some(value)))).await?;
    await_status(&trip, 1, "records since the switchover: 1").await
}

async fn a_record_after_writers_stopped_fails_the_status(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    trip.succeed(&format!("{LEAVE} --writers-stopped")).await?;
    await_status(&trip, 0, "").await?;
    trip.paris.await_configs(topic, &OLD).await?;
    trip.paris.write(topic, 1, "stray", 2).await?;
    await_status(&trip, 1, "records since the switchover: 2").await
}

async fn a_hand_made_fence_is_not_copied(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let fenced_before = trip.topic("fenced", 1, &FENCE).await?;
    let topic = mirrored(&trip).await?;
    trip.paris
        .set_configs(topic, &[("max.message.bytes", Some("78")), ("segment.ms", Some("7200000"))])
        .await?;
    eventually("the other config is copied", LIMIT, || async {
        Ok(trip.berlin.configs(topic).await?.contains_key("segment.ms").then_some(()))
    })
    .await?;
    trip.succeed(&format!("{LEAVE} --writers-stopped")).await?;
    ensure!(trip.berlin.configs(topic).await?["max.message.bytes"] == "500000");
    trip.berlin.write(topic, 0, "new", 9).await?;
    trip.berlin.write(fenced_before, 0, "new", 9).await.map(drop)
}

async fn a_partition_that_comes_behind_the_fence_is_taken_over_too(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    let running = held_at(&trip, COMPARED, "--max-pause 2m").await?;
    trip.paris.grow(topic, 3).await?;
    release(&trip, COMPARED)?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0 && trip.partitions(topic).await?.len() == 3, "{outcome:?}");
    // Config sync has run behind the fence, when it added that partition.
    ensure!(trip.berlin.configs(topic).await?["max.message.bytes"] == "500000");
    trip.berlin.write(topic, 2, "new", 1).await?;

    let deleted = trip.succeed("mirror delete --cluster berlin --mirror dr").await?;
    ensure!(deleted["lift_commands"].as_array().map(Vec::len) == Some(1), "{deleted:#}");
    ensure_berlin_writes(&trip, topic).await
}

async fn a_topic_that_is_created_during_a_switchover_moves_too(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = mirrored(&trip).await?;
    // The switchover has chosen its topics, and is about to fence them.
    let running = held_at(&trip, BEFORE_WRITE, "--max-pause 4m").await?;
    let late = trip.topic("late", 2, &OLD).await?;
    trip.paris.write(late, 0, "late", 3).await?;
    release(&trip, BEFORE_WRITE)?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0, "{outcome:?}");
    ensure!(trip.berlin.end(late, 0).await? == 3, "berlin lacks records of the new topic");
    ensure_berlin_writes(&trip, topic).await?;
    ensure_berlin_writes(&trip, late).await?;

    // Kafka lets anybody create a topic later, too.
    let later = trip.topic("later", 1, &[]).await?;
    await_status(&trip, 1, later).await?;
    trip.paris.delete_topic(later).await?;
    await_status(&trip, 0, "").await
}

/// The mirror has no login, so it is the anonymous user.
async fn leaving_names_missing_rights_and_lifts_its_fence_when_they_return(kafka: Kafka) -> Result<()> {
    const USER: &str = "User:ANONYMOUS";
    let secured =
        SecuredKafka::start_version(kafka.version, SecuredSpec::new(0, 1).with_authorizer()).await?;
    let everything = [Resource::Cluster, Resource::Topic("*"), Resource::Group("*")];
    create_acls(&secured, &everything.map(|resource| Acl::allow(USER, Operation::All, resource))).await?;
    let trip = Trip::start(&Kafka { bootstrap: secured.kafka.bootstrap(), ..kafka }).await?;
    let topic = mirrored(&trip).await?;
    let denied =
        [Operation::Write, Operation::AlterConfigs].map(|it| Acl::deny(USER, it, Resource::Topic(topic)));
    let filters = denied.iter().map(|acl| Filter::exactly(acl).deletion());
    let allow_again = DeleteAclsRequest::default().with_filters(filters.collect());
    // This Kagami has no authorizer, so it copies no ACLs.
    let (flags, dry_run) = ("--accept-differences", forced("--accept-differences --dry-run"));
    let names_both = |outcome: &crate::process::Outcome| {
        let told = outcome.output.clone() + &outcome.errors;
        outcome.code == 1
            && told.contains("WRITE on the topic")
            && told.contains("ALTER_CONFIGS on the topic")
    };
    create_acls(&secured, &denied).await?;
    trip.sites.run_until(&dry_run, names_both).await?;
    change_acls(&secured, allow_again.clone().into()).await?;
    trip.sites.run_until(&dry_run, |outcome| outcome.code == 0).await?;

    let running = held_at(&trip, COMPARED, flags).await?;
    create_acls(&secured, &denied).await?;
    eventually("the denial holds", LIMIT, || async {
        Ok((empty_write(&trip.paris, topic).await? == ErrorCode::TopicAuthorizationFailed).then_some(()))
    })
    .await?;
    running.signal("INT")?;
    await_status(&trip, 1, "lacks ALTER_CONFIGS").await?;
    change_acls(&secured, allow_again.into()).await?;
    ensure_kafka_writes(&trip, topic).await
}
