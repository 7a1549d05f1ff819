use anyhow::{Result, ensure};
use bytes::Bytes;
use kagami_tests::client::{Client, ProducerIdentity};
use kagami_tests::s3::S3;
use kagami_tests::transactional::{Producer, Version, batch_of};
use protocol::ErrorCode::OutOfOrderSequenceNumber;
use protocol::record_batch::BatchBuilder;

use super::super::restoring::kagami;
use super::super::{EVICTING, committed_from};
use super::{TOPIC, point_with, spec};
use crate::support::{Side, values};

/// One record, whose value is its sequence.
fn batch(producer: ProducerIdentity, sequence: i32) -> Bytes {
    batch_of(BatchBuilder::new().producer(producer.id, producer.epoch, sequence), &[sequence.to_string()])
}

#[tokio::test]
async fn running_producers_go_on_in_a_topic_that_is_restored_under_its_old_name() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let mut producers = Vec::new();
    for _ in 0..4 {
        let producer = side.client.init_producer_id().await?;
        for sequence in 0..2 {
            side.write(TOPIC, 0, batch(producer, sequence)).await?;
        }
        producers.push(producer);
    }
    let (ahead, anew, refused, late) = (producers[0], producers[1], producers[2], producers[3]);
    let mut teller = Producer::start(&side.bootstrap(), "teller", Version::One, 60_000).await?;
    teller.send(TOPIC, 0, &values("saved", 1)).await?;
    teller.end(true).await?;
    let point = point_with(&side, 10).await?;
    teller.send(TOPIC, 0, &values("lost", 1)).await?;
    teller.end(true).await?;
    teller.await_state("CompleteCommit").await?;

    side.delete_topic(TOPIC).await?;
    let mut connection = Client::new(&side.bootstrap());
    connection.assume_leader(TOPIC, 0, &side.bootstrap());
    assert_ne!(connection.produce(TOPIC, 0, batch(refused, 5)).await?.error_code, 0);
    let (code, told) =
        kagami(&side, &format!("topic restore --topic orders --as orders --point {point}")).await?;
    ensure!(code == 0, "{told}");

    assert_eq!(side.write(TOPIC, 0, batch(ahead, 7)).await?, 10);
    assert_eq!(side.write(TOPIC, 0, batch(ahead, 7)).await?, 10, "a retry is stored once");
    assert_eq!(side.refusal(TOPIC, 0, batch(ahead, 9)).await?, OutOfOrderSequenceNumber);
    // These batches look like repetitions of restored batches.
    assert_eq!(side.write(TOPIC, 0, batch(anew, 0)).await?, 11);
    assert_eq!(side.write(TOPIC, 0, batch(anew, 1)).await?, 12);
    connection.assume_leader(TOPIC, 0, &side.bootstrap());
    let overtaking = connection.produce(TOPIC, 0, batch(refused, 6)).await;
    assert!(overtaking.is_err(), "the broker closes the connection: {overtaking:?}");
    for sequence in [5, 6] {
        side.write(TOPIC, 0, batch(refused, sequence)).await?;
    }
    teller.send(TOPIC, 0, &values("new", 1)).await?;
    teller.end(true).await?;

    side.stop(1)?;
    side.restart(1)?;
    side.write(TOPIC, 0, batch(late, 4)).await?;
    assert_eq!(side.refusal(TOPIC, 0, batch(ahead, 9)).await?, OutOfOrderSequenceNumber);
    assert_eq!(
        committed_from(&mut side, TOPIC, 10).await?,
        ["7", "0", "1", "5", "6", &*values("new", 1)[0], "4"]
    );
    Ok(())
}
