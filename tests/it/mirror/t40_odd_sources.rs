//! Sources that send bad answers, slow answers or no answers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::ErrorCode;

use super::relay::{PIECE_BYTES, Relay};
use super::set;
use crate::support::{LIMIT, MIRROR_RESOURCE, Pair, Partition, TOPIC_RESOURCE, Wanted, batch};

/// This mirror copies `orders` through the relay.
const RELAYED: &str = "relayed";
/// Far longer than all waits of a test together.
const HOUR_MS: &str = "3600000";

async fn relayed(here: ClusterSpec, partitions: usize) -> Result<(Pair, Relay)> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), here).await?;
    let relay = Relay::start(pair.source.cluster.host(), pair.source.bootstrap()).await?;
    pair.source.client.create_topic("orders", partitions as i32, 1, &[]).await?;
    pair.here.create_mirror(RELAYED, &relay.address.to_string()).await?;
    pair.here.add(RELAYED, "orders").await?;
    pair.here.await_partitions(RELAYED, "orders", partitions, Wanted::State("MIRRORING")).await?;
    Ok((pair, relay))
}

/// Writes to all four partitions, and waits until the good partitions 2 and 3 are copied.
async fn write_round(pair: &mut Pair) -> Result<()> {
    for partition in 0..4 {
        pair.source.write("orders", partition, batch(&["a"])).await?;
    }
    for good in [2, 3] {
        pair.caught_up("orders", good).await?;
    }
    Ok(())
}

#[tokio::test]
async fn cases_40_41_a_corrupt_batch_and_a_tiered_offset_fail_only_their_partitions() -> Result<()> {
    // A FAILED partition waits for the time of its retry, also after a restart. That time never comes in this test.
    let here = ClusterSpec::new(1, 1)
        .with("mirror.num.replica.fetchers", "2")
        .with("mirror.failed.retry.initial.backoff.ms", HOUR_MS)
        .with("mirror.failed.retry.max.backoff.ms", HOUR_MS);
    let (mut pair, relay) = relayed(here, 4).await?;
    relay.script().change_partition = Some(|partition| {
        let mut records = partition.records.clone().unwrap_or_default().to_vec();
        match (partition.partition_index, records.last_mut()) {
            (0, Some(byte)) => *byte ^= 1,
            (1, Some(_)) => partition.error_code = ErrorCode::OffsetMovedToTieredStorage.code(),
            _ => {}
        }
        partition.records = Some(records.into());
    });
    let failed = |all: &[Partition], index: usize, why: &str| {
        let says_why = |one: &Partition| one.reason.as_ref().is_some_and(|reason| reason.contains(why));
        all.get(index)
            .is_some_and(|one| one.state == "FAILED" && one.destination_offset == 0 && says_why(one))
    };
    for restarts in [false, true] {
        if restarts {
            pair.here.stop(1)?;
            // The source is sound again, so a broker that has forgotten the failures would copy all partitions.
            relay.script().change_partition = None;
            pair.here.restart(1)?;
        }
        // Each fetcher has one of the bad partitions, and one of the good partitions.
        write_round(&mut pair).await?;
        for (bad, why) in [(0, "corrupt batch"), (1, "offset moved to tiered storage")] {
            pair.here.await_described(RELAYED, why, |all| failed(all, bad, why)).await?;
        }
        // Each round ends at least one of the fetches that began before the failures.
        for rounds_left in (0..30).rev() {
            relay.script().fetched_partitions.clear();
            write_round(&mut pair).await?;
            if relay.script().fetched_partitions == [2, 3].into() {
                break;
            }
            ensure!(rounds_left > 0, "a FAILED partition still has a fetcher");
        }
        for bad in [0, 1] {
            assert_eq!(pair.here.end("orders", bad).await?, 0);
        }
    }
    let fetchers = [0, 1].map(|number| format!("broker-1-fetcher-{number}-mirror-{RELAYED}"));
    assert_eq!(relay.script().fetchers, fetchers.into());

    // New settings bring the retry forward. The retry succeeds, so only the stored state has held the partitions back.
    set(&mut pair.here, MIRROR_RESOURCE, RELAYED, "request.timeout.ms", HOUR_MS).await?;
    for bad in [0, 1] {
        pair.caught_up("orders", bad).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_source_streams_and_a_dropped_answer_leaves_no_gap() -> Result<()> {
    static ANSWERS: AtomicUsize = AtomicUsize::new(0);
    static EMPTIED: AtomicUsize = AtomicUsize::new(0);
    let (mut pair, relay) = relayed(ClusterSpec::new(1, 1), 1).await?;
    // The first answer with records, and then each third, loses the end of its last batch.
    relay.script().change_partition = Some(|partition| {
        if let Some(records) = partition.records.as_mut().filter(|records| !records.is_empty())
            && ANSWERS.fetch_add(1, Ordering::Relaxed).is_multiple_of(3)
        {
            records.truncate(records.len() - 1);
        }
    });
    for number in 0..20 {
        pair.source.write("orders", 0, batch(&[number.to_string()])).await?;
    }
    eventually("a request that has not waited for an answer", LIMIT, || async {
        pair.source.client.another().produce("orders", 0, batch(&["more"])).await?;
        Ok((relay.script().requests_ahead > 0).then_some(()))
    })
    .await?;
    pair.caught_up("orders", 0).await?;

    // An answer loses all its records, and nothing in that answer shows it.
    relay.script().change_partition = Some(|partition| {
        if partition.records.take().is_some_and(|records| !records.is_empty()) {
            EMPTIED.fetch_add(1, Ordering::Relaxed);
        }
    });
    pair.source.write("orders", 0, batch(&["lost on the way"])).await?;
    eventually("an emptied answer", LIMIT, || async {
        Ok((EMPTIED.load(Ordering::Relaxed) > 0).then_some(()))
    })
    .await?;
    relay.script().change_partition = None;
    pair.source.write("orders", 0, batch(&["behind it"])).await?;
    pair.caught_up("orders", 0).await?;
    pair.equal_to_source("orders", 0).await.map(drop)
}

#[tokio::test]
async fn case_59_a_slow_source_is_waited_for_and_holds_up_no_neighbour() -> Result<()> {
    let (mut pair, relay) = relayed(ClusterSpec::new(1, 2), 1).await?;
    set(&mut pair.here, MIRROR_RESOURCE, RELAYED, "request.timeout.ms", "1500").await?;
    relay.script().pause_between_pieces = Duration::from_millis(100);
    // The answer takes twice as long as the time-out allows.
    pair.source.write("orders", 0, batch(&["x".repeat(40 * PIECE_BYTES)])).await?;
    pair.here.client.create_topic("local", 1, 2, &[("min.insync.replicas", "2")]).await?;
    let neighbours: Vec<String> = (0..8).map(|number| format!("neighbour-{number}")).collect();
    for name in &neighbours {
        pair.source.client.create_topic(name, 1, 1, &[]).await?;
        pair.here.create_mirror(name, &pair.source.bootstrap()).await?;
        pair.here.add(name, name).await?;
    }
    // This mirror never gives a fetch up, so no time-out can free a neighbour that waits behind the fetch.
    let hanging = Relay::start(pair.source.cluster.host(), pair.source.bootstrap()).await?;
    pair.source.client.create_topic("hung", 1, 1, &[]).await?;
    pair.here.create_mirror("hung", &hanging.address.to_string()).await?;
    set(&mut pair.here, MIRROR_RESOURCE, "hung", "request.timeout.ms", HOUR_MS).await?;
    pair.here.add("hung", "hung").await?;
    pair.source.write("hung", 0, batch(&["a"])).await?;
    pair.here.await_partitions("hung", "hung", 1, Wanted::State("MIRRORING")).await?;
    pair.caught_up("hung", 0).await?;
    pair.caught_up("orders", 0).await?;

    // The next answer stops in its middle, for good.
    hanging.script().pause_between_pieces = Duration::from_secs(3_600);
    pair.source.write("hung", 0, batch(&["x".repeat(2 * PIECE_BYTES)])).await?;
    let connections = eventually("the fetch hangs", LIMIT, || async {
        let script = hanging.script();
        Ok((script.pauses_in_fetches > 0).then_some(script.fetcher_connections))
    })
    .await?;
    for name in &neighbours {
        pair.source.write(name, 0, batch(&[name])).await?;
        pair.here.await_partitions(name, name, 1, Wanted::State("MIRRORING")).await?;
        pair.caught_up(name, 0).await?;
        pair.here.write("local", 0, batch(&[name])).await?;
    }
    assert_eq!(pair.here.end("hung", 0).await?, 1);
    assert_eq!(hanging.script().fetcher_connections, connections, "the same fetch still hangs");
    Ok(())
}

#[tokio::test]
async fn case_26_the_last_topic_of_a_source_is_deleted_but_a_blank_broker_proves_nothing() -> Result<()> {
    let here = ClusterSpec::new(1, 1).with("mirror.metadata.refresh.interval.ms", "100");
    let (mut pair, relay) = relayed(here, 1).await?;
    pair.source.write("orders", 0, batch(&["a", "b"])).await?;
    pair.caught_up("orders", 0).await?;
    relay.script().knows_nothing = true;
    eventually("four blank listings", LIMIT, || async {
        Ok((relay.script().blank_listings >= 4).then_some(()))
    })
    .await?;
    let name = pair.here.configs(TOPIC_RESOURCE, "orders", Some(&["mirror.name"])).await?;
    assert_eq!(name["mirror.name"].as_deref(), Some(RELAYED));
    assert_eq!(pair.here.told("its source deleted it"), 0);

    relay.script().knows_nothing = false;
    pair.source.delete_topic("orders").await?;
    pair.here.await_told("its source deleted it").await?;
    pair.here.await_partitions(RELAYED, "orders", 1, Wanted::State("FAILED")).await?;
    assert_eq!(pair.here.refusal("orders", 0, batch(&["no"])).await?, ErrorCode::ReadOnlyTopic);
    pair.here.remove(RELAYED, "orders").await?;
    pair.here.await_partitions(RELAYED, "orders", 1, Wanted::Writable).await?;
    let stopped = pair.here.await_partitions(RELAYED, "orders", 1, Wanted::State("STOPPED")).await?;
    assert_eq!((stopped[0].last_mirrored_offset, pair.here.end("orders", 0).await?), (2, 2));
    assert_eq!(stopped[0].destination_offset, 2);
    let listed = pair.source.client.metadata(None).await?.topics;
    ensure!(listed.is_empty(), "{listed:?}");
    Ok(())
}
