//! The next leaders learn open transactions and pending offsets from the replicated logs.

use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;

use super::*;

/// `None`: UNSTABLE_OFFSET_COMMIT.
async fn offset(side: &mut Side, require_stable: bool) -> Result<Option<i64>> {
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic_name(TOPIC)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_topics(Some(vec![topic]))
        .with_require_stable(require_stable);
    let response = ask(side, request, 7).await?;
    match (error_in(&response), response) {
        (ErrorCode::UnstableOffsetCommit, _) => Ok(None),
        (ErrorCode::None, Response::OffsetFetch(found)) => {
            Ok(Some(found.topics[0].partitions[0].committed_offset))
        }
        (_, other) => anyhow::bail!("{other:?}"),
    }
}

#[tokio::test]
async fn a_transaction_outlives_the_leaders_of_its_partition_and_of_its_group() -> Result<()> {
    let (mut side, aborting) = start(3).await?;
    let sender = Sender::start(&mut side, "other").await?;
    for (producer, offset) in [(sender, 7), (aborting, 9)] {
        done(&mut side, producer.produce(TOPIC, 0), ADDING).await?;
        done(&mut side, producer.commit_offset(0, offset), 5).await?;
    }
    done(&mut side, aborting.end(false), 5).await?;
    side.await_end(TOPIC, 0, 3).await?;

    let leader = side.leader(TOPIC, 0).await?;
    side.kill(leader)?;
    await_stable_offset(&mut side, 0).await?;
    side.restart(leader)?;
    for topic in [TOPIC, common::names::OFFSETS_TOPIC, common::names::TRANSACTION_TOPIC] {
        side.client.await_isr(topic, 3, LIMIT).await?;
    }
    let found = done(&mut side, FindCoordinatorRequest::default().with_key(text(GROUP)), 3).await?;
    side.kill(FindCoordinatorResponse::try_from(found).ok().context("a coordinator")?.node_id.0)?;
    assert_eq!((offset(&mut side, true).await?, offset(&mut side, false).await?), (None, Some(-1)));

    done(&mut side, sender.produce(TOPIC, 1), ADDING).await?;
    done(&mut side, sender.end(true), 5).await?;
    let deadline = Instant::now() + LIMIT;
    loop {
        let found = offset(&mut side, true).await?;
        ensure!(matches!(found, None | Some(7)), "after the commit a reader got {found:?}");
        // A coordinator may write a marker twice, so the log end is not known beforehand.
        let end = side.end(TOPIC, 0).await?;
        if found.is_some() && side.client.end_offset(TOPIC, 0, true).await.is_ok_and(|stable| stable >= end) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the transaction hangs");
        tokio::time::sleep(PAUSE).await;
    }
}
