//! An answer sent by sendfile points at pages of the leader's file until the follower reads it. If a deposed
//! leader truncated and appended in those pages, an old answer would come to hold batches of a newer epoch.

use anyhow::{Result, ensure};
use kagami_tests::client::{Client, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::Request;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;

use super::{ACKS_ALL, produce_with_acks};
use crate::support::{LIMIT, Side, batch, values, values_of};

const TOPIC: &str = "orders";
/// A follower that wakes may hear of the new leader first, and drop the old answer unread.
const ATTEMPTS: usize = 3;

#[tokio::test]
async fn a_stalled_follower_takes_no_newer_batches_from_an_old_answer() -> Result<()> {
    // Paused brokers stay in the ISR, and only the test moves the leader, however slow the machine is.
    let spec = ClusterSpec::new(1, 3)
        .with("broker.session.timeout.ms", "120000")
        .with("replica.lag.time.max.ms", "120000")
        .with("auto.leader.rebalance.enable", "false")
        .with("replica.fetch.wait.max.ms", "1500");
    let mut side = Side::start(spec).await?;
    side.client.create_topic(TOPIC, 1, 3, &[]).await?;
    let mut old = side.leader(TOPIC, 0).await?;
    let mut new = side.follower(TOPIC, 0).await?;
    let stalled = 6 - old - new;
    let mut acknowledged = Vec::new();
    for attempt in 0..ATTEMPTS {
        side.reassign(TOPIC, &[new, old, stalled]).await?;
        side.await_replicas(TOPIC, &[new, old, stalled]).await?;
        // All replicas keep this record, so the truncation leaves the page in the file.
        let first = format!("first-{attempt}");
        write(&side.cluster.broker_address(old), &first, ACKS_ALL).await?;
        acknowledged.push(first);
        // Batches of one size: a newer batch lies exactly where an older one did.
        let older = values(&format!("old-{attempt}"), 3);
        let newer = values(&format!("new-{attempt}"), 3);
        leave_an_answer_unread(&mut side, old, new, stalled, &older).await?;
        elect(&side.cluster.broker_address(old), new).await?;
        side.resume(new)?;
        overwrite_and_wake(&mut side, old, new, stalled, &newer).await?;
        acknowledged.extend(newer);
        side.heed(stalled);
        (old, new) = (new, old);
    }
    let held = values_of(&side.equal_replicas(TOPIC, 0).await?)?;
    ensure!(acknowledged.iter().all(|value| held.contains(value)), "{held:?} lacks some of {acknowledged:?}");
    Ok(())
}

/// Pauses both followers. `stalled` holds a record that `new` lacks, and the last record lies in its socket.
async fn leave_an_answer_unread(
    side: &mut Side,
    old: i32,
    new: i32,
    stalled: i32,
    older: &[String],
) -> Result<()> {
    let address = side.cluster.broker_address(old);
    side.pause(new)?;
    // The first record answers the fetch that `new` has left waiting.
    for value in &older[..2] {
        write(&address, value, 1).await?;
        await_record(side, stalled, value).await?;
    }
    side.pause(stalled)?;
    write(&address, &older[2], 1).await
}

/// `stalled` wakes once `old` has copied the newer records. Their acknowledgements wait for it.
async fn overwrite_and_wake(
    side: &mut Side,
    old: i32,
    new: i32,
    stalled: i32,
    newer: &[String],
) -> Result<()> {
    let address = side.cluster.broker_address(new);
    let wake = async {
        for value in newer {
            await_record(side, old, value).await?;
        }
        side.resume(stalled)
    };
    tokio::try_join!(
        write(&address, &newer[0], ACKS_ALL),
        write(&address, &newer[1], ACKS_ALL),
        write(&address, &newer[2], ACKS_ALL),
        wake,
    )?;
    Ok(())
}

/// Sends a record until this broker acknowledges it: the broker may not know yet that it leads.
async fn write(address: &str, value: &str, acks: i16) -> Result<()> {
    eventually("the record is acknowledged", LIMIT, || async {
        let mut client = Client::new(address);
        let produced = produce_with_acks(&mut client, address, TOPIC, batch(&[value]), acks, 10_000).await?;
        ensure!(produced.error_code == 0, "{value}: {produced:?}");
        Ok(Some(()))
    })
    .await
}

async fn await_record(side: &Side, broker: i32, value: &str) -> Result<()> {
    eventually("the replica holds the record", LIMIT, || async {
        let held = values_of(&side.replica(broker, TOPIC, 0)?)?;
        ensure!(held.iter().any(|found| found == value), "broker {broker} lacks {value}: {held:?}");
        Ok(Some(()))
    })
    .await
}

/// Asks for an election until the broker at this address knows that the preferred replica leads.
async fn elect(address: &str, preferred: i32) -> Result<()> {
    eventually("the preferred replica leads", LIMIT, || async {
        let mut client = Client::new(address);
        let topic = TopicPartitions::default().with_topic(topic_name(TOPIC)).with_partitions(vec![0]);
        let request =
            ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])).with_timeout_ms(2_000);
        let answer = client.call_at(address, Request::ElectLeaders(request), i16::MAX).await?;
        let found = client.topic(TOPIC).await?;
        ensure!(found.partitions.iter().any(|partition| partition.leader_id.0 == preferred), "{answer:?}");
        Ok(Some(()))
    })
    .await
}
