//! No write opens a transaction that its coordinator does not know.

use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use kagami_tests::raw::{Answer, RawConnection};
use protocol::{ApiKey, decode_response, encode_request};

use super::*;
use crate::support::{batch, values};

#[tokio::test]
async fn case_48_writes_outside_of_a_transaction_and_other_bad_input_are_refused() -> Result<()> {
    use ErrorCode as E;
    let (mut side, fenced) = start(1).await?;
    side.client.create_topic(SHARE_STATE_TOPIC, 1, 1, &[]).await?;
    side.client.await_leaders(SHARE_STATE_TOPIC, 1).await?;
    let sender = Sender::start(&mut side, fenced.name).await?;
    let stranger = Sender { name: "nobody", ..sender };
    let (produce, commit) = (sender.produce(TOPIC, 0), sender.commit_offset(0, 1));
    let mut mixed = produce.clone();
    mixed.topic_data.extend(fenced.produce(TOPIC, 0).topic_data);
    let nameless = TxnOffsetCommitRequest { group_id: GroupId::default(), ..commit.clone() };
    let unknown_member =
        TxnOffsetCommitRequest { member_id: text("m"), generation_id_or_member_epoch: 1, ..commit.clone() };
    let mut long = commit.clone();
    long.topics[0].partitions[0].committed_metadata = Some(text(&"x".repeat(4_097)));
    let nobody = Sender { id: -1, ..sender };
    let cases: Vec<(Request, i16, ErrorCode)> = vec![
        (produce.clone().into(), 11, E::TransactionAbortable),
        (produce.clone().into(), 10, E::InvalidTxnState),
        (produce.with_transactional_id(None).into(), ADDING, E::TransactionalIdAuthorizationFailed),
        (sender.produce(TOPIC, 3).into(), ADDING, E::OutOfOrderSequenceNumber),
        (fenced.produce(TOPIC, 0).into(), ADDING, E::InvalidProducerEpoch),
        (stranger.produce(TOPIC, 0).into(), ADDING, E::InvalidProducerIdMapping),
        (nobody.produce(TOPIC, 0).into(), ADDING, E::InvalidRecord),
        (mixed.into(), ADDING, E::InvalidProducerIdMapping),
        (sender.produce(OFFSETS_TOPIC, 0).into(), ADDING, E::InvalidTopicException),
        (sender.produce(TRANSACTION_TOPIC, 0).into(), ADDING, E::InvalidTopicException),
        (sender.produce(SHARE_STATE_TOPIC, 0).into(), ADDING, E::InvalidTopicException),
        (commit.clone().into(), 3, E::InvalidTxnState),
        (commit.clone().into(), 4, E::TransactionAbortable),
        (commit.into(), 6, E::UnknownTopicId),
        (fenced.commit_offset(0, 1).into(), 5, E::InvalidProducerEpoch),
        (stranger.commit_offset(0, 1).into(), 5, E::InvalidProducerIdMapping),
        (sender.commit_offset(-1, 1).into(), 5, E::UnknownTopicOrPartition),
        (nameless.into(), 5, E::InvalidGroupId),
        (unknown_member.into(), 5, E::UnknownMemberId),
        (long.into(), 5, E::OffsetMetadataTooLarge),
        (sender.abort_marker("nowhere", 0).into(), 2, E::UnknownTopicOrPartition),
        (sender.abort_marker(TRANSACTION_TOPIC, 0).into(), 2, E::InvalidTopicException),
        (sender.abort_marker(SHARE_STATE_TOPIC, 0).into(), 2, E::InvalidTopicException),
        (nobody.abort_marker(TOPIC, 0).into(), 2, E::InvalidRecord),
        (nobody.abort_marker(OFFSETS_TOPIC, 0).into(), 2, E::InvalidRecord),
    ];
    for (request, version, wanted) in cases {
        let found = error_in(&ask(&mut side, request.clone(), version).await?);
        assert_eq!(found, wanted, "version {version} of {request:?}");
    }
    assert_eq!(side.end(TOPIC, 0).await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_marker_overtakes_a_verified_write_and_no_transaction_hangs() -> Result<()> {
    let (mut side, sender) = start(1).await?;
    done(&mut side, sender.add_partition(), 3).await?;
    let verified = side.place("produce.verified", TOPIC, 0).await?;
    let faults = side.faults(side.cluster.brokers()[0]);
    faults.hold(&verified)?;
    let mut client = Client::new(&side.bootstrap());
    let late = tokio::spawn(async move { client.call_any(sender.produce(TOPIC, 0).into(), 11).await });
    faults.reached(&verified).await?;
    done(&mut side, sender.end(false), 3).await?;
    await_stable_offset(&mut side, 1).await?;
    faults.release(&verified)?;
    assert_eq!(error_in(&late.await??), ErrorCode::NotEnoughReplicas);
    let repeated = ask(&mut side, sender.produce(TOPIC, 0), 11).await?;
    assert_eq!(error_in(&repeated), ErrorCode::TransactionAbortable);
    assert_eq!(side.end(TOPIC, 0).await?, 1, "only the marker");
    Ok(())
}

#[tokio::test]
async fn the_produces_of_a_connection_keep_their_order_while_the_first_produce_waits() -> Result<()> {
    const REQUESTS: i32 = 200;
    let (side, sender) = start(1).await?;
    let mut frames = Vec::new();
    for number in 0..REQUESTS {
        let mut request = sender.produce(TOPIC, number / 2);
        if number % 2 == 1 {
            request.transactional_id = None;
            request.topic_data[0].partition_data[0].records = Some(batch(&values("plain", 1)));
        }
        frames.extend(encode_request(&request.into(), ADDING, number, None)?);
    }
    let mut connection = RawConnection::open(&side.bootstrap()).await?;
    connection.send(&frames).await;
    for number in 0..REQUESTS {
        let Answer::Frame(frame) = connection.answer(LIMIT).await? else {
            anyhow::bail!("no answer {number}")
        };
        let (_, response) = decode_response(ApiKey::Produce, ADDING, frame.into())?;
        let response = ProduceResponse::try_from(response).ok().context("an answer to Produce")?;
        assert_eq!(
            response.responses[0].partition_responses[0].base_offset,
            i64::from(number),
            "{response:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn an_operator_aborts_a_transaction_and_a_former_coordinator_is_fenced() -> Result<()> {
    let (mut side, sender) = start(1).await?;
    done(&mut side, sender.produce(TOPIC, 0), ADDING).await?;
    assert_eq!(side.client.end_offset(TOPIC, 0, true).await?, 0);
    done(&mut side, sender.commit_offset(0, 1), 5).await?;
    let address = side.cluster.metrics_address(side.cluster.brokers()[0]);
    let page = kagami_tests::http::get(&address, "/metrics").await?.body;
    ensure!(page.lines().any(|line| line == "kagami_offsets_topic_unstable_records 1"), "{page}");
    for topic in [TOPIC, OFFSETS_TOPIC] {
        done(&mut side, sender.abort_marker(topic, 5), 2).await?;
        let former = ask(&mut side, sender.abort_marker(topic, 4), 1).await?;
        assert_eq!(error_in(&former), ErrorCode::TransactionCoordinatorFenced, "{topic}");
    }
    assert_eq!(side.client.end_offset(TOPIC, 0, true).await?, 2);
    Ok(())
}

#[tokio::test]
async fn a_forged_epoch_in_a_partition_does_not_keep_a_transaction_from_ending() -> Result<()> {
    let (mut side, sender) = start(1).await?;
    let forged = BatchBuilder::new().producer(sender.id, 32_000, 0).record(now_ms(), Some(b"k"), Some(b"v"));
    let mut plain = sender.produce(TOPIC, 0).with_transactional_id(None);
    plain.topic_data[0].partition_data[0].records = Some(forged.build());
    done(&mut side, plain, 11).await?;
    done(&mut side, sender.add_partition(), 3).await?;
    done(&mut side, sender.end(false), 3).await?;
    // The coordinator starts the next producer only after all markers are confirmed.
    Sender::start(&mut side, sender.name).await?;
    assert_eq!(side.end(TOPIC, 0).await?, 1, "only the forged batch");
    Ok(())
}
