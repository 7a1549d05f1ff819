//! The log start of a tiered log moves by commits, at an ordinary topic and at a copy.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::{Client, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Fault, Rule, S3};
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{ErrorCode, Request, Response};
use tokio::time::timeout;

use super::{
    EVICTING, TOPIC, await_eviction, committed_from, configure, fill, fill_and_evict, spec, tiered_side,
};
use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted};

const EARLIEST: i64 = -2;
const COMMIT: &str = "tier.start.commit";

/// Waits until the leader's log start has reached `least`, and returns it.
async fn await_start(side: &Side, least: i64) -> Result<i64> {
    eventually("the log start", LIMIT, || async {
        let asked = ListOffsetsPartition::default().with_timestamp(EARLIEST);
        let topic = ListOffsetsTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let mut client = Client::new(&side.bootstrap());
        let leader = client.leader(TOPIC, 0).await?;
        let Response::ListOffsets(answer) = client.call_at(&leader, Request::ListOffsets(request), 6).await?
        else {
            return Ok(None);
        };
        let found = answer.topics.first().and_then(|topic| topic.partitions.first()).context("no answer")?;
        ensure!(found.error_code == 0 && found.offset >= least, "{found:?}");
        Ok(Some(found.offset))
    })
    .await
}

#[tokio::test]
async fn delete_records_and_retention_commit_the_log_start() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 2).await?;
    let mut written = fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    assert_eq!(await_start(&side, 0).await?, 0);

    // It needs the controller, and no store.
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    let faults = side.faults(leader);
    faults.hold(COMMIT)?;
    s3.inject(Rule::of(Fault::Hang));
    {
        let mut deleting = pin!(side.delete_records(TOPIC, 0, 50));
        while !faults.is_reached(COMMIT) {
            ensure!(
                timeout(Duration::from_millis(300), &mut deleting).await.is_err(),
                "an answer without a commit"
            );
        }
        faults.release(COMMIT)?;
        deleting.await?;
    }
    s3.heal();
    side.stop(leader)?;
    side.await_led_by(TOPIC, 0, follower).await?;
    assert_eq!(await_start(&side, 0).await?, 50);
    side.restart(leader)?;
    side.client.await_isr(TOPIC, 2, LIMIT).await?;
    ensure!(committed_from(&mut side, TOPIC, 50).await? == written[50..]);

    // The disk and the bucket both have the last 100 KB. If these counted twice, fewer than 115 records would stay.
    configure(&mut side, TOPIC, "local.retention.bytes", "-2").await?;
    let objects = s3.keys("/logs/").into_iter().max();
    written.extend(fill(&mut side, TOPIC, "new", 10).await?);
    eventually("an upload", LIMIT, || async {
        Ok((s3.keys("/logs/").into_iter().max() != objects).then_some(()))
    })
    .await?;
    configure(&mut side, TOPIC, "retention.bytes", "150000").await?;
    let start = await_start(&side, 51).await?;
    ensure!(start <= 160, "retention has kept only the records from {start} on");
    ensure!(committed_from(&mut side, TOPIC, 160).await? == written[160..]);

    configure(&mut side, TOPIC, "retention.ms", "1").await?;
    assert_eq!(await_start(&side, 300).await?, 300);
    for broker in [leader, follower] {
        await_eviction(&side, broker, TOPIC, 300).await?;
    }
    Ok(())
}

#[tokio::test]
async fn two_sites_share_a_prefix_while_a_copy_follows_its_source_and_a_topic_id_comes_back() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = Pair::start(spec(&s3, 1), spec(&s3, 1)).await?;
    let id = pair.source.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    pair.mirror(TOPIC, 1).await?;
    let Pair { source, here } = &mut pair;
    for (key, value) in EVICTING {
        configure(here, TOPIC, key, value).await?;
    }
    let mut written = fill_and_evict(source, TOPIC, "old", 10).await?;
    await_eviction(here, 1, TOPIC, 100).await?;
    assert_eq!(s3.keys("/owner").len(), 2);
    assert_eq!(await_start(here, 0).await?, 0, "the source's eviction is no deletion");

    source.delete_records(TOPIC, 0, 30).await?;
    written.extend(fill(source, TOPIC, "later", 1).await?);
    here.await_end(TOPIC, 0, 110).await?;
    assert_eq!(await_start(here, 30).await?, 30);
    ensure!(committed_from(here, TOPIC, 30).await? == written[30..]);

    // The source's log start passes the end of the copy.
    here.stop(1)?;
    written.extend(fill(source, TOPIC, "new", 9).await?);
    source.delete_records(TOPIC, 0, 150).await?;
    here.restart(1)?;
    await_eviction(here, 1, TOPIC, 200).await?;
    assert_eq!(await_start(here, 150).await?, 150);
    ensure!(committed_from(here, TOPIC, 150).await? == written[150..]);

    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    here.delete_topic(TOPIC).await?;
    assert_eq!(here.create_with_id(TOPIC, 1, 1, id).await?.0, ErrorCode::None);
    for (key, value) in EVICTING {
        configure(here, TOPIC, key, value).await?;
    }
    let other = fill_and_evict(here, TOPIC, "other", 20).await?;
    ensure!(committed_from(here, TOPIC, 0).await? == other);
    ensure!(committed_from(source, TOPIC, 150).await? == written[150..]);
    Ok(())
}
