use anyhow::Result;
use kagami_tests::client::{text, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::{Producer, Refused, Version};
use protocol::ErrorCode::{
    self, InvalidProducerEpoch, ProducerFenced, TransactionAbortable, UnknownProducerId,
};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{GroupId, TxnOffsetCommitRequest};
use protocol::outcome::first_error;

use super::{TOPIC, committed, fail_over, pair};
use crate::support::{LIMIT, MIRROR, Side, Wanted};

const TIMEOUT_MS: i32 = 600_000;

async fn start(side: &Side, name: &str, version: Version) -> Result<Producer> {
    Producer::start(&side.bootstrap(), name, version, TIMEOUT_MS).await
}

async fn send(producer: &mut Producer, value: &str) -> Result<()> {
    producer.send(TOPIC, 0, &[value.to_owned()]).await
}

async fn commit(producer: &mut Producer, value: &str) -> Result<()> {
    send(producer, value).await?;
    producer.end(true).await?;
    producer.await_state("CompleteCommit").await.map(drop)
}

fn refusal(result: Result<()>) -> Option<ErrorCode> {
    result.err().and_then(|error| error.downcast_ref().map(|Refused(_, code)| *code))
}

/// As stock clients do.
async fn abort_once(producer: &mut Producer, version: Version, side: &Side) -> Result<()> {
    producer.move_to(&side.bootstrap());
    let abortable = if version == Version::One { UnknownProducerId } else { TransactionAbortable };
    assert_eq!(refusal(send(producer, "aborted").await), Some(abortable));
    let before = producer.identity;
    producer.end(false).await?;
    if version == Version::One {
        producer.init(TIMEOUT_MS).await?;
    }
    let given = producer.identity.id;
    assert_ne!(given, before.id);

    // The answer may get lost.
    producer.identity = before;
    match version {
        Version::One => producer.init(TIMEOUT_MS).await?,
        Version::Two => producer.end(false).await?,
    }
    assert_eq!(producer.identity.id, given);
    Ok(())
}

async fn await_named(side: &Side, names: &[&str]) -> Result<()> {
    eventually("status names the refused commits", LIMIT, || async {
        let (_, page, _) = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
        let page = Vec::from_iter(page.split_whitespace()).join(" ");
        let named = |name: &&str| page.contains(&format!("{name} (producer"));
        anyhow::ensure!(names.iter().all(named) && page.contains("earlier checkpoint"), "{page}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_producer_aborts_once_and_goes_on_at_the_copy_and_after_the_way_back() -> Result<()> {
    let mut pair = pair(1).await?;
    let mut producers = Vec::new();
    for (name, version) in [("one", Version::One), ("two", Version::Two)] {
        let mut producer = start(&pair.source, name, version).await?;
        commit(&mut producer, "source").await?;
        producers.push((producer, version));
    }
    pair.caught_up(TOPIC, 0).await?;
    fail_over(&mut pair.here).await?;
    for (producer, version) in &mut producers {
        abort_once(producer, *version, &pair.here).await?;
        commit(producer, "copy").await?;
    }

    pair.source.create_mirror(MIRROR, &pair.here.bootstrap()).await?;
    pair.source.add(MIRROR, TOPIC).await?;
    pair.source.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    let end = pair.here.end(TOPIC, 0).await?;
    pair.source.await_end(TOPIC, 0, end).await?;
    fail_over(&mut pair.source).await?;
    for (producer, version) in &mut producers {
        abort_once(producer, *version, &pair.source).await?;
        commit(producer, "home").await?;
    }
    assert_eq!(committed(&mut pair.source).await?, ["source", "source", "copy", "copy", "home", "home"]);
    Ok(())
}

#[tokio::test]
async fn offsets_of_a_transaction_that_began_at_the_source_get_an_error_that_allows_an_abort() -> Result<()> {
    let mut pair = pair(1).await?;
    let mut producer = start(&pair.source, "job", Version::One).await?;
    producer.send_offset(TOPIC, 0, 0).await?;
    fail_over(&mut pair.here).await?;
    producer.move_to(&pair.here.bootstrap());

    let partitions = vec![OffsetCommitRequestPartition::default()];
    let request = TxnOffsetCommitRequest {
        transactional_id: text("job"),
        group_id: GroupId(text("job")),
        producer_id: producer.identity.id,
        producer_epoch: producer.identity.epoch,
        topics: vec![
            OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(partitions),
        ],
        ..TxnOffsetCommitRequest::default()
    };
    // These two wait until both coordinators are there.
    assert_eq!(refusal(producer.send_offset(TOPIC, 0, 0).await), Some(UnknownProducerId));
    assert_eq!(producer.stable_offset(TOPIC, 0).await?, None);
    let answer = producer.client.call_at(&pair.here.bootstrap(), request.into(), 3).await?;
    assert_eq!(first_error(&answer).map(|(code, _)| code), Some(ErrorCode::UnknownMemberId.code()));

    abort_once(&mut producer, Version::One, &pair.here).await?;
    producer.send_offset(TOPIC, 0, 0).await?;
    commit(&mut producer, "copy").await?;
    assert_eq!(producer.stable_offset(TOPIC, 0).await?, Some(0));
    Ok(())
}

#[tokio::test]
async fn a_commit_of_the_source_fences_its_producer_for_good_and_status_names_it() -> Result<()> {
    let mut pair = pair(1).await?;
    let mut early = start(&pair.source, "early", Version::Two).await?;
    commit(&mut early, "whole").await?;
    // The copy has a COMMIT of this producer and epoch, but of another transaction.
    let mut job = start(&pair.source, "job", Version::One).await?;
    commit(&mut job, "whole").await?;
    pair.caught_up(TOPIC, 0).await?;
    send(&mut job, "lost").await?;
    pair.source.kill(1)?;

    let here = &mut pair.here;
    early.move_to(&here.bootstrap());
    assert_eq!(refusal(early.end(true).await), Some(ProducerFenced), "also before the failover");
    fail_over(here).await?;
    job.move_to(&here.bootstrap());
    assert_eq!(refusal(job.end(true).await), Some(ProducerFenced));
    here.kill(1)?;
    here.restart(1)?;
    for producer in [&mut early, &mut job] {
        assert_eq!(refusal(producer.end(false).await), Some(ProducerFenced));
        assert_eq!(refusal(producer.init(TIMEOUT_MS).await), Some(ProducerFenced));
        assert_eq!(refusal(producer.end(true).await), Some(ProducerFenced));
    }

    // A restored job uses the transactional id again.
    commit(&mut start(here, "job", Version::One).await?, "restored").await?;
    assert_eq!(refusal(job.end(true).await), Some(ProducerFenced));
    await_named(here, &["early", "job"]).await?;
    assert_eq!(committed(here).await?, ["whole", "whole", "restored"]);
    Ok(())
}

#[tokio::test]
async fn a_producer_of_the_source_does_not_take_the_id_from_its_successor() -> Result<()> {
    let mut pair = pair(1).await?;
    let mut old = start(&pair.source, "pay", Version::Two).await?;
    fail_over(&mut pair.here).await?;
    let mut successor = start(&pair.here, "pay", Version::Two).await?;
    old.move_to(&pair.here.bootstrap());
    assert_eq!(refusal(send(&mut old, "old").await), Some(InvalidProducerEpoch));
    assert_eq!(refusal(old.end(false).await), Some(ProducerFenced));
    assert_eq!(refusal(old.init(TIMEOUT_MS).await), Some(ProducerFenced));
    send(&mut successor, "new").await?;
    assert_eq!(refusal(old.end(true).await), Some(ProducerFenced));
    successor.end(true).await?;
    assert_eq!(committed(&mut pair.here).await?, ["new"]);
    Ok(())
}

#[tokio::test]
async fn a_repeated_commit_fails_if_a_mirror_may_have_cut_its_records() -> Result<()> {
    let mut pair = pair(1).await?;
    commit(&mut start(&pair.source, "other", Version::Two).await?, "copied").await?;
    pair.caught_up(TOPIC, 0).await?;
    let here = &mut pair.here;
    fail_over(here).await?;
    let mut job = start(here, "job", Version::One).await?;
    commit(&mut job, "cut").await?;
    job.end(true).await?;
    here.add(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    for _ in 0..2 {
        assert_eq!(refusal(job.end(true).await), Some(ProducerFenced));
    }
    await_named(here, &["job"]).await
}
