//! Client quotas and the configs of groups, at real brokers.
//!
//! A loaded machine can only make a client slower. So these tests check that a client is not too fast, and that the
//! broker demands no longer waits than the quota needs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::client::{Connection, Dialer};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use protocol::outcome::first_error;
use protocol::{ErrorCode, Response};

use crate::mirror::relay::Relay;
use crate::support::{LIMIT, Pair, Side, Wanted, batch};

const KIB: usize = 1024;
const EVERY_CLIENT: (&str, Option<&str>) = ("client-id", None);

/// A client may use its quota for one second at once.
fn short_burst(brokers: i32) -> ClusterSpec {
    ClusterSpec::new(1, brokers).with("quota.window.num", "2")
}

fn batch_of(bytes: usize) -> Bytes {
    batch(&["x".repeat(bytes)])
}

async fn connect(side: &Side, client_id: &str) -> Result<Connection> {
    Ok(Dialer::new(client_id).connect(&side.cluster.broker_address(1)).await?)
}

fn alteration((kind, name): (&str, Option<&str>), key: &str, value: Option<f64>) -> AlterClientQuotasRequest {
    let entity = EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text));
    let op =
        OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    AlterClientQuotasRequest::default()
        .with_entries(vec![EntryData::default().with_entity(vec![entity]).with_ops(vec![op])])
}

/// Waits until every broker knows the quota.
async fn set(side: &Side, entity: (&str, Option<&str>), key: &str, value: f64) -> Result<()> {
    let response = connect(side, "operator").await?.ask(alteration(entity, key, Some(value))).await?;
    ensure!(response.entries[0].error_code == 0, "{response:?}");
    await_known(side, key, value).await
}

async fn await_known(side: &Side, key: &str, value: f64) -> Result<()> {
    for broker in side.cluster.brokers() {
        eventually("the broker knows the quota", LIMIT, || async move {
            let mut connection =
                Dialer::new("operator").connect(&side.cluster.broker_address(broker)).await?;
            let entries =
                connection.ask(DescribeClientQuotasRequest::default()).await?.entries.context("refused")?;
            let mut values = entries.into_iter().flat_map(|entry| entry.values);
            Ok(values.find(|set| set.key.as_str() == key && set.value == value))
        })
        .await?;
    }
    Ok(())
}

/// Returns the throttle time.
async fn produce(connection: &mut Connection, batch: Bytes) -> Result<i32> {
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic_name("t")).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response = connection.call(request.into(), 9).await?;
    ensure!(first_error(&response).is_none(), "{response:?}");
    Ok(response.throttle_time_ms())
}

#[tokio::test]
async fn case_54_a_producer_is_answered_at_once_and_held_to_its_rate_also_after_a_kill() -> Result<()> {
    let mut side = Side::start(short_burst(1)).await?;
    side.client.create_topic("t", 1, 1, &[]).await?;
    set(&side, ("client-id", Some("fast")), "producer_byte_rate", 1_048_576.0).await?;
    set(&side, ("client-id", Some("poor")), "producer_byte_rate", 1_024.0).await?;
    let large = batch_of(512 * KIB);
    // This client ignores the throttle time. The last of its 7 requests is read when 3 MiB are paid.
    let (mut fast, begin) = (connect(&side, "fast").await?, Instant::now());
    for _ in 0..7 {
        let wait_ms = produce(&mut fast, large.clone()).await?;
        ensure!(wait_ms <= 510, "half a MiB costs {wait_ms} ms");
    }
    ensure!(begin.elapsed() >= Duration::from_millis(1_990), "done after {:?}", begin.elapsed());

    for node in [1, side.cluster.controllers()[0]] {
        side.kill(node)?;
        side.restart(node)?;
    }
    side.write("t", 0, batch(&["leads again"])).await?;
    let wait_ms = produce(&mut connect(&side, "poor").await?, large.clone()).await?;
    ensure!((480_000..512_000).contains(&wait_ms), "the answer came long before {wait_ms} ms were over");
    ensure!(produce(&mut connect(&side, "other").await?, large).await? == 0);
    Ok(())
}

#[tokio::test]
async fn case_55_a_client_with_a_debt_of_partitions_is_refused() -> Result<()> {
    let side = Side::start(ClusterSpec::new(1, 1)).await?;
    set(&side, ("user", None), "controller_mutation_rate", 1.0).await?;
    for (name, partitions, version, error, muted) in [
        ("first", 100, 7, None, false),
        ("second", 100, 7, Some(ErrorCode::ThrottlingQuotaExceeded.code()), true),
        ("by-an-old-client", 1, 5, None, true),
    ] {
        let topic = CreatableTopic::default().with_name(topic_name(name)).with_num_partitions(partitions);
        let request = CreateTopicsRequest::default().with_topics(vec![topic.with_replication_factor(1)]);
        let response = connect(&side, name).await?.call(request.into(), version).await?;
        ensure!(first_error(&response).map(|(code, _)| code) == error, "{name}: {response:?}");
        let expected = if muted { 30_000..=90_000 } else { 0..=0 };
        ensure!(expected.contains(&response.throttle_time_ms()), "{name}: {response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_tiny_quota_gives_a_consumer_one_batch_and_does_not_hold_up_followers() -> Result<()> {
    let mut side = Side::start(short_burst(2)).await?;
    side.client.create_topic("t", 1, 2, &[("min.insync.replicas", "2")]).await?;
    set(&side, EVERY_CLIENT, "consumer_byte_rate", 100.0).await?;
    let large = batch_of(100 * KIB);
    for _ in 0..3 {
        side.write("t", 0, large.clone()).await?;
    }
    let leader = side.client.leader("t", 0).await?;
    let partition = FetchPartition::default().with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(topic_name("t")).with_partitions(vec![partition]);
    // The second connection does not escape the debt of the first.
    for expected in [large.len(), 0] {
        let request = FetchRequest::default().with_topics(vec![topic.clone()]);
        let response = Dialer::new("consumer").connect(&leader).await?.call(request.into(), 12).await?;
        let response = FetchResponse::try_from(response).ok().context("another answer")?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize =
            partitions.filter_map(|partition| partition.records.as_ref().map(Bytes::len)).sum();
        ensure!(
            bytes == expected && response.throttle_time_ms > 900_000,
            "{bytes}, {}",
            response.throttle_time_ms
        );
    }
    Ok(())
}

#[tokio::test]
async fn request_time_and_new_connections_are_limited_and_a_controller_takes_a_quota_back() -> Result<()> {
    let side = Side::start(short_burst(1)).await?;
    set(&side, ("client-id", Some("busy")), "request_percentage", 0.000_001).await?;
    let wait_ms = connect(&side, "busy").await?.ask(MetadataRequest::default()).await?.throttle_time_ms;
    ensure!((1..=1_000).contains(&wait_ms), "{wait_ms} ms");

    let (every_address, key) = (("ip", None), "connection_creation_rate");
    let three_connect =
        || async { tokio::try_join!(connect(&side, "a"), connect(&side, "b"), connect(&side, "c")) };
    set(&side, every_address, key, 1.0).await?;
    eventually("a connection is refused", LIMIT, || async { Ok(three_connect().await.err()) }).await?;
    let mut controller = Dialer::new("operator").connect(&side.cluster.bootstrap_controller()).await?;
    let response: Response = controller.ask(alteration(every_address, key, None)).await?.into();
    ensure!(first_error(&response).is_none(), "{response:?}");
    eventually("all are admitted", LIMIT, || async { three_connect().await.map(Some) }).await?;
    Ok(())
}

/// Mirror case 38.
#[tokio::test]
async fn a_mirror_is_throttled_at_its_source_and_the_source_is_not_called_silent() -> Result<()> {
    const RELAYED: &str = "relayed";
    let mut pair = Pair::start(short_burst(1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic("t", 1, 1, &[]).await?;
    let fetcher = format!("broker-1-fetcher-0-mirror-{RELAYED}");
    set(&pair.source, ("client-id", Some(&fetcher)), "consumer_byte_rate", 10_240.0).await?;
    let relay = Relay::start(pair.source.cluster.host(), pair.source.bootstrap()).await?;
    pair.here.create_mirror(RELAYED, &relay.address.to_string()).await?;
    pair.here.add(RELAYED, "t").await?;
    pair.here.await_partitions(RELAYED, "t", 1, Wanted::State("MIRRORING")).await?;
    // When a record has come, the fetcher has its connection.
    pair.source.write("t", 0, batch_of(1)).await?;
    pair.caught_up("t", 0).await?;
    let connections = relay.script().fetcher_connections;
    ensure!(connections > 0, "the relay has seen no fetcher");
    // The next batch costs a wait of 7 s. A source that hangs for so long is called silent.
    let begin = Instant::now();
    pair.source.write("t", 0, batch_of(80 * KIB)).await?;
    pair.source.write("t", 0, batch_of(KIB)).await?;
    let mut was_named = false;
    while pair.here.end("t", 0).await? < 3 {
        let shown = pair.here.partitions(RELAYED).await?;
        let reason = shown[0].reason.as_deref().unwrap_or_default();
        was_named |= reason.contains("client quota at the source");
        ensure!(shown[0].state == "MIRRORING" && !reason.contains("has not"), "{shown:?}");
        ensure!(begin.elapsed() < LIMIT, "the copy does not go on: {shown:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(was_named, "no reason has named the quota");
    ensure!(begin.elapsed() >= Duration::from_millis(6_990), "copied after {:?}", begin.elapsed());
    assert_eq!(relay.script().fetcher_connections, connections, "the fetcher keeps its connection");
    pair.equal_to_source("t", 0).await.map(drop)
}

#[tokio::test]
async fn the_config_of_a_group_is_checked_listed_and_described() -> Result<()> {
    const GROUP: i8 = 32;
    let key = "consumer.session.timeout.ms";
    let mut side =
        Side::start(ClusterSpec::new(1, 1).with("group.consumer.session.timeout.ms", "46000")).await?;
    ensure!(side.set_config(GROUP, "refused", key, "1").await?.0 == ErrorCode::InvalidConfig);
    ensure!(side.set_config(GROUP, "g", key, "50000").await?.0 == ErrorCode::None);
    let listed = eventually("the group is listed", LIMIT, || async {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
        Ok(connect(&side, "operator").await?.ask(request).await?.config_resources.pop())
    });
    ensure!(listed.await?.resource_name.as_str() == "g");
    for (group, expected) in [("g", "50000"), ("other", "46000")] {
        ensure!(side.configs(GROUP, group, None).await?[key].as_deref() == Some(expected), "{group}");
    }
    Ok(())
}
