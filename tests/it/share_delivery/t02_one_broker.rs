//! Start offsets, sessions, transactions and dead letters at one broker.

use std::time::Instant;

use anyhow::{Result, ensure};
use kagami_tests::client::{error_name, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::share_delivery::AskedPartition;
use protocol::messages::*;
use protocol::record_batch::{BatchBuilder, Compression, batches};

use super::member::*;
use crate::support::{LIMIT, Side, batch, compressed, now_ms, values};

const RESET: &str = "share.auto.offset.reset";

#[tokio::test]
async fn case_38_the_policy_says_where_a_group_starts() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    for (name, policy, first) in [("all", "earliest", 0), ("young", "by_duration:PT1H", 1)] {
        create(&mut side, name, BY_POLICY, &[(RESET, policy)]).await?;
        side.write(name, 0, BatchBuilder::new().record(now_ms() - 7_200_000, None, Some(b"old")).build())
            .await?;
        side.write(name, 0, batch(&["young"])).await?;
        assert_eq!(Member::connect(&mut side, name, "a").await?.receive().await?, [(first..2, 1)]);
    }
    create(&mut side, "new", BY_POLICY, &[]).await?;
    side.write("new", 0, batch(&values("old", 3))).await?;
    let mut member = Member::connect(&mut side, "new", "a").await?;
    let deadline = Instant::now() + LIMIT;
    let first = loop {
        if let Some((offsets, _)) = member.fetch().await?.first() {
            break offsets.start;
        }
        side.write("new", 0, batch(&["new"])).await?;
        ensure!(Instant::now() < deadline, "no new record comes");
    };
    assert!(first >= 3);

    // The first member's session keeps the former state in the leader's memory.
    side.delete_records("new", 0, 1).await?;
    move_to(&mut side, "new", 0).await?;
    let end = side.end("new", 0).await?;
    assert_eq!(Member::connect(&mut side, "new", "b").await?.receive().await?, [(1..end, 1)]);
    Ok(())
}

#[tokio::test]
async fn records_come_back_when_a_lock_or_a_connection_ends() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with("group.share.min.record.lock.duration.ms", "1000");
    let mut side = Side::start(spec).await?;
    for (name, lock_ms) in [("silent", "1000"), ("gone", "60000")] {
        create(&mut side, name, 0, &[("share.record.lock.duration.ms", lock_ms)]).await?;
        side.write(name, 0, batch(&["job"])).await?;
        let mut first = Member::connect(&mut side, name, "first").await?;
        let mut second = Member::connect(&mut side, name, "second").await?;
        // No fetch ends by its own deadline.
        (first.request.max_wait_ms, second.request.max_wait_ms) = (600_000, 600_000);
        assert_eq!(first.fetch().await?, [(0..1, 1)]);
        if name == "gone" {
            side.await_gauge(1, "share_records_acquired", 1.0..=1.0).await?;
            side.await_gauge(1, "share_sessions", 1.0..=2.0).await?;
            side.await_gauge(1, "share_states", 2.0..=2.0).await?;
            assert!(tokio::time::timeout(PAUSE, first.fetch()).await.is_err());
            drop(first);
            assert_eq!(second.fetch().await?, [(0..1, 2)]);
        } else {
            assert_eq!(second.fetch().await?, [(0..1, 2)]);
            assert_eq!(first.acknowledge(0, &[ACCEPT]).await?, "INVALID_RECORD_STATE");
        }
    }
    Ok(())
}

#[tokio::test]
async fn bad_requests_leave_the_session_as_it_is() -> Result<()> {
    let spec =
        ClusterSpec::new(1, 1).with("group.share.max.share.sessions", "1").with("group.share.max.size", "1");
    let mut side = Side::start(spec).await?;
    create(&mut side, "jobs", 0, &[]).await?;
    let mut member = Member::connect(&mut side, "jobs", "a").await?;
    member.fetch().await?;
    type Change = fn(&mut ShareFetchRequest);
    let table: [(Change, &str); 11] = [
        (|request| request.group_id = None, "INVALID_REQUEST"),
        (|request| request.member_id = None, "INVALID_REQUEST"),
        (|request| request.member_id = Some(text(&"m".repeat(37))), "INVALID_REQUEST"),
        (|request| request.member_id = Some(text("b")), "SHARE_SESSION_NOT_FOUND"),
        (|request| request.share_session_epoch = 2, "INVALID_SHARE_SESSION_EPOCH"),
        (|request| request.share_session_epoch = -2, "INVALID_SHARE_SESSION_EPOCH"),
        (|request| request.share_acquire_mode = 2, "INVALID_REQUEST"),
        (|request| request.is_renew_ack = true, "INVALID_REQUEST"),
        (
            |request| (request.member_id, request.share_session_epoch) = (Some(text("b")), 0),
            "SHARE_SESSION_LIMIT_REACHED",
        ),
        (
            |request| {
                request.share_session_epoch = 0;
                request.topics[0].partitions[0].acknowledgement_batches.push(Default::default());
            },
            "INVALID_REQUEST",
        ),
        (
            |request| {
                let unknown = (1..2_000)
                    .map(|partition_index| AskedPartition { partition_index, ..Default::default() });
                request.topics[0].partitions.extend(unknown);
            },
            "INVALID_REQUEST",
        ),
    ];
    for (row, (change, expected)) in table.into_iter().enumerate() {
        let mut request = member.request.clone();
        change(&mut request);
        assert_eq!(error_name(member.connection.ask(request).await?.error_code), expected, "row {row}");
    }
    side.write("jobs", 0, batch(&["one"])).await?;
    side.write("jobs", 0, batch(&["two"])).await?;
    (member.request.max_bytes, member.request.min_bytes, member.request.max_wait_ms) = (1, -1, -1);
    assert_eq!(member.receive().await?, [(0..1, 1)], "one batch comes whatever the limit is");
    Ok(())
}

#[tokio::test]
async fn a_group_that_reads_committed_gets_no_open_and_no_aborted_record() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    create(&mut side, "jobs", 0, &[("share.isolation.level", "read_committed")]).await?;
    let mut member = Member::connect(&mut side, "jobs", "a").await?;
    let (id, deadline) = (TransactionalId(text("writer")), Instant::now() + LIMIT);
    for commits in [false, true] {
        let producer = loop {
            let find =
                FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![id.0.clone()]);
            member.connection.ask(find).await?;
            let request = InitProducerIdRequest::default().with_transactional_id(Some(id.clone()));
            let answer = member.connection.ask(request.with_transaction_timeout_ms(60_000)).await?;
            if answer.error_code == 0 {
                break answer;
            }
            ensure!(Instant::now() < deadline, "{answer:?}");
            tokio::time::sleep(PAUSE).await;
        };
        let records =
            BatchBuilder::new().producer(producer.producer_id.0, producer.producer_epoch, 0).transactional();
        let records = records.record(now_ms(), None, Some(b"job")).build();
        let topic = TopicProduceData::default()
            .with_name(topic_name("jobs"))
            .with_topic_id(member.request.topics[0].topic_id)
            .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
        let produce = ProduceRequest::default().with_transactional_id(Some(id.clone())).with_acks(-1);
        let produced =
            member.connection.ask(produce.with_timeout_ms(30_000).with_topic_data(vec![topic])).await?;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        assert_eq!(member.fetch().await?, []);
        let end = EndTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch);
        assert_eq!(member.connection.ask(end.with_committed(commits)).await?.error_code, 0);
    }
    assert_eq!(member.receive().await?, [(2..3, 1)]);
    Ok(())
}

#[tokio::test]
async fn rejected_and_exhausted_records_become_dead_letters() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with("errors.deadletterqueue.auto.create.topics.enable", "true");
    let mut side = Side::start(spec.with("auto.create.topics.enable", "false")).await?;
    let settings = [
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
        ("share.delivery.count.limit", "2"),
    ];
    create(&mut side, "jobs", 0, &settings).await?;
    let too_large = "x".repeat(2 << 20);
    side.write("jobs", 0, compressed(&batch(&["good", "bad", &too_large, "slow"]), Compression::Zstd)?)
        .await?;
    let mut member = Member::connect(&mut side, "jobs", "a").await?;
    member.receive().await?;
    assert_eq!(member.acknowledge(0, &[ACCEPT, REJECT, REJECT, RELEASE]).await?, "NONE");
    assert_eq!(member.receive().await?, [(3..4, 2)]);
    assert_eq!(member.acknowledge(3, &[RELEASE]).await?, "NONE");

    let deadline = Instant::now() + LIMIT;
    while side.end("dlq.jobs", 0).await? < 3 {
        ensure!(Instant::now() < deadline, "dead letters are missing");
        tokio::time::sleep(PAUSE).await;
    }
    let (bytes, mut letters) = (side.consume("dlq.jobs", 0).await?, Vec::new());
    for batch in batches(&bytes) {
        for record in batch?.records() {
            let record = record?;
            let parts = [record.value].into_iter().chain(record.headers().map(|(_, value)| value));
            letters.push(
                parts.map(|part| String::from_utf8_lossy(part.unwrap_or(b"-"))).collect::<Vec<_>>().join(" "),
            );
        }
    }
    let expected = [
        "bad jobs 0 1 jobs 1 Offset rejected by client.",
        "- jobs 0 2 jobs 1 Offset rejected by client.",
        "slow jobs 0 3 jobs 2 Offset delivery count exceeded the threshold.",
    ];
    assert_eq!(letters, expected);
    Ok(())
}
