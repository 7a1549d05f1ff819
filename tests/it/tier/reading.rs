//! Readers of evicted records.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use kagami_tests::client::{EARLIEST_LOCAL, error_name, topic_name};
use kagami_tests::s3::{Fault, Rule, S3};
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::{FetchRequest, OffsetForLeaderEpochRequest};
use protocol::record_batch::{BatchBuilder, batches};
use protocol::{ErrorCode, Request, Response};

use super::*;
use crate::share_delivery::member::{Member, move_to};
use crate::support::{MIRROR, Pair, TOPIC_RESOURCE, Wanted, now_ms, values_of};

const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Asks again after REQUEST_TIMED_OUT, as a client does.
async fn offset_at(side: &mut Side, timestamp: i64) -> Result<i64> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let found = side.client.list_offset(TOPIC, 0, timestamp, 2_000).await?;
        if found.error_code == 0 {
            return Ok(found.offset);
        }
        let is_late = found.error_code == ErrorCode::RequestTimedOut.code();
        ensure!(is_late && Instant::now() < deadline, "{timestamp}: {}", error_name(found.error_code));
    }
}

async fn evict(side: &mut Side) -> Result<i64> {
    for (key, value) in EVICTING {
        assert_eq!(side.set_config(TOPIC_RESOURCE, TOPIC, key, value).await?.0, ErrorCode::None, "{key}");
    }
    let end = side.end(TOPIC, 0).await?;
    await_eviction(side, 1, TOPIC, end).await.map(|()| end)
}

#[tokio::test]
async fn consumers_share_groups_and_searches_find_the_same_after_an_eviction() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let mut aborting = Producer::start(&side.bootstrap(), "aborting", Version::Two, 600_000).await?;
    let mut committing = Producer::start(&side.bootstrap(), "committing", Version::Two, 600_000).await?;
    aborting.send(TOPIC, 0, &["aborted".to_owned()]).await?;
    committing.send(TOPIC, 0, &["committed".to_owned()]).await?;
    fill(&mut side, TOPIC, "early", 8).await?;
    let later_ms = now_ms() + 600_000;
    let timed = BatchBuilder::new().record(later_ms, None, Some(b"a")).record(later_ms + 9, None, Some(b"b"));
    let first_timed = side.write(TOPIC, 0, timed.build()).await?;
    fill(&mut side, TOPIC, "late", 8).await?;
    aborting.end(false).await?;
    committing.end(true).await?;
    let committed = read_to_end(&mut side.client, TOPIC, 0).await?;
    assert_eq!((committed.len(), committed[0].1.as_str()), (163, "committed"));
    let on_disk = side.consume(TOPIC, 0).await?;
    assert_eq!(offset_at(&mut side, LATEST_TIERED).await?, -1);
    assert_eq!(offset_at(&mut side, EARLIEST_PENDING_UPLOAD).await?, -1);

    let end = evict(&mut side).await?;
    assert!(s3.keys("/logs/").len() >= 3, "the transactions span several objects");
    assert!(read_to_end(&mut side.client, TOPIC, 0).await? == committed);
    assert!(side.consume(TOPIC, 0).await? == on_disk);
    for (timestamp, expected) in [
        (0, 0),
        (later_ms, first_timed),
        (later_ms + 1, first_timed + 1),
        (later_ms + 10, -1),
        (MAX_TIMESTAMP, first_timed + 1),
        (EARLIEST, 0),
        (EARLIEST_LOCAL, end),
        (LATEST_TIERED, end - 1),
        (EARLIEST_PENDING_UPLOAD, end),
    ] {
        assert_eq!(offset_at(&mut side, timestamp).await?, expected, "{timestamp}");
    }

    move_to(&mut side, TOPIC, 0).await?;
    let mut member = Member::connect(&mut side, TOPIC, "member").await?;
    let data = batches(&on_disk).flatten().filter(|batch| !batch.header.is_control());
    let expected = Vec::from_iter(data.map(|batch| batch.bytes)).concat();
    let (mut delivered, deadline) = (Vec::new(), Instant::now() + LIMIT);
    while delivered.len() < expected.len() {
        let answer = member.connection.ask(member.request.clone()).await?;
        member.request.share_session_epoch += 1;
        ensure!(answer.error_code == 0 && Instant::now() < deadline, "{answer:?}");
        for partition in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            delivered.extend_from_slice(&partition.records);
        }
    }
    assert!(delivered == expected);
    Ok(())
}

#[tokio::test]
async fn writes_and_a_failover_go_on_while_the_store_hangs_and_no_consumer_is_reset() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = Pair::start(spec(&s3, 1), spec(&s3, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let mut written = fill_and_evict(&mut pair.source, TOPIC, "old", 20).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let evicted_end = evict(&mut pair.here).await?;

    s3.inject(Rule::of(Fault::Hang));
    written.extend(fill(&mut pair.source, TOPIC, "copied", 1).await?);
    pair.caught_up(TOPIC, 0).await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    let here = &mut pair.here;
    written.extend(fill(here, TOPIC, "new", 1).await?);
    let cold = here.client.fetch(TOPIC, 0, 0, false).await?;
    assert!(cold.error_code == 0 && cold.records.is_empty() && cold.high_watermark > evicted_end, "{cold:?}");
    assert!(!here.client.fetch(TOPIC, 0, evicted_end, false).await?.records.is_empty());
    let search = here.client.list_offset(TOPIC, 0, 0, 200).await?;
    assert_eq!(error_name(search.error_code), "REQUEST_TIMED_OUT");
    assert_eq!(offset_at(here, EARLIEST).await?, 0);

    s3.heal();
    let read = read_to_end(&mut here.client, TOPIC, 0).await?;
    assert!(read.iter().map(|(_, value)| value).eq(&written));
    Ok(())
}

/// One Fetch for partition 0 of each topic, from the given offsets. Returns the values of each.
async fn fetch_both(side: &mut Side, broker: i32, asked: [(&str, usize); 2]) -> Result<[Vec<String>; 2]> {
    let topics = asked.map(|(topic, offset)| {
        let partition =
            FetchPartition::default().with_fetch_offset(offset as i64).with_partition_max_bytes(1 << 20);
        FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition])
    });
    let request =
        FetchRequest::default().with_min_bytes(1).with_max_bytes(1 << 20).with_topics(topics.into());
    let address = side.cluster.broker_address(broker);
    let Response::Fetch(answer) = side.client.call_at(&address, Request::Fetch(request), 12).await? else {
        bail!("another answer than Fetch");
    };
    let values = |name: &str| -> Result<Vec<String>> {
        let topic = answer.responses.iter().find(|topic| topic.topic == topic_name(name));
        let partition = topic.and_then(|topic| topic.partitions.first()).context("a partition")?;
        ensure!(partition.error_code == 0, "{name}: {}", error_name(partition.error_code));
        values_of(partition.records.as_deref().unwrap_or_default())
    };
    Ok([values(asked[0].0)?, values(asked[1].0)?])
}

#[tokio::test]
async fn a_follower_serves_hot_and_cold_partitions_in_one_fetch_and_evicted_epochs_stay_known() -> Result<()>
{
    const HOT: &str = "hot";
    let s3 = S3::start()?;
    // Longer than the client waits.
    let mut side = Side::start(spec(&s3, 2).with("remote.fetch.max.wait.ms", "600000")).await?;
    side.client.create_topic(TOPIC, 1, 2, EVICTING).await?;
    let mut written = fill(&mut side, TOPIC, "old", 2).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    let first = side.leader(TOPIC, 0).await?;
    let old_epoch = side.partition(TOPIC, 0).await?.leader_epoch;
    side.stop(first)?;
    side.await_led_by(TOPIC, 0, 3 - first).await?;
    side.restart(first)?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    written.extend(fill_and_evict(&mut side, TOPIC, "new", 2).await?);
    side.client.create_topic(HOT, 1, 2, &[]).await?;
    let hot = fill(&mut side, HOT, "hot", 1).await?;

    s3.inject(Rule::of(Fault::Hang));
    let epoch =
        OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(old_epoch);
    let topic = OffsetForLeaderTopic::default().with_topic(topic_name(TOPIC)).with_partitions(vec![epoch]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let leader = side.client.leader(TOPIC, 0).await?;
    let answer = side.client.connection(&leader).await?.ask(request).await?;
    let end = &answer.topics[0].partitions[0];
    assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, old_epoch, 20));

    let follower = side.follower(TOPIC, 0).await?;
    assert!(fetch_both(&mut side, follower, [(TOPIC, 0), (HOT, 0)]).await? == [Vec::new(), hot.clone()]);
    s3.heal();
    let (mut read, deadline) = (Vec::new(), Instant::now() + LIMIT);
    while read.len() < written.len() {
        ensure!(Instant::now() < deadline, "the follower gives no records at offset {}", read.len());
        let [cold, local] = fetch_both(&mut side, follower, [(TOPIC, read.len()), (HOT, 0)]).await?;
        assert!(local == hot);
        read.extend(cold);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(read == written);
    Ok(())
}

#[tokio::test]
async fn many_cold_readers_finish_within_little_memory_and_a_lost_object_moves_no_log_start() -> Result<()> {
    const READ_MEMORY: &str = "remote_memory_bytes{use=\"read\"}";
    let s3 = S3::start()?;
    // The pieces have room for 5 of the 10 objects.
    let mut side = Side::start(spec(&s3, 1).with("remote.log.memory.bytes", "1048576")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = &fill_and_evict(&mut side, TOPIC, "old", 60).await?;
    let readers = (0..written.len()).step_by(2 * BATCH_RECORDS).map(|first| {
        let mut client = side.client.another();
        async move {
            let answers = client.fetch_all(TOPIC, 0, first as i64, None, true).await?;
            let read = Vec::from_iter(answers.iter().map(|answer| &answer.records[..])).concat();
            ensure!(values_of(&read)? == written[first..], "other records from offset {first} on");
            Ok(())
        }
    });
    futures::future::try_join_all(readers).await?;
    side.await_gauge(1, READ_MEMORY, ..=f64::from(512 << 10)).await?;

    s3.delete(&s3.keys("/logs/")[0])?;
    side.await_gauge(1, READ_MEMORY, 0.0..=0.0).await?;
    let deadline = Instant::now() + LIMIT;
    while side.client.fetch(TOPIC, 0, 0, false).await?.error_code != ErrorCode::CorruptMessage.code() {
        ensure!(Instant::now() < deadline, "the consumer does not hear of the lost object");
    }
    assert_eq!(offset_at(&mut side, EARLIEST).await?, 0);
    Ok(())
}
