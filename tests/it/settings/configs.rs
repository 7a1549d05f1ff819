//! A copy takes the configs in force at its source, and the number of replicas.

use anyhow::Result;
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use protocol::record_batch::BatchBuilder;

use crate::mirror::await_config;
use crate::recovery::Stage;
use crate::support::{MIRROR, Pair, Side, TOPIC_RESOURCE, Wanted, batch, now_ms, values_of};

const BROKER_RESOURCE: i8 = 4;
const DAY_MS: i64 = 86_400_000;

async fn in_force(side: &mut Side, key: &str) -> Result<Option<String>> {
    Ok(side.configs(TOPIC_RESOURCE, "orders", None).await?.remove(key).flatten())
}

#[tokio::test]
async fn a_new_copy_keeps_and_takes_what_the_defaults_of_its_source_allow() -> Result<()> {
    let source =
        ClusterSpec::new(1, 1).with("log.retention.hours", "720").with("message.max.bytes", "10000000");
    let here = ClusterSpec::new(1, 1)
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "20");
    let mut pair = Pair::start(source, here).await?;
    pair.source.client.create_topic("orders", 1, 1, &[]).await?;
    let mut old = BatchBuilder::new();
    old.push(now_ms() - 10 * DAY_MS, None, Some(b"old"), &[]);
    pair.source.write("orders", 0, old.build()).await?;
    pair.mirror("orders", 1).await?;
    assert_eq!(in_force(&mut pair.here, "retention.ms").await?, Some((30 * DAY_MS).to_string()));
    pair.caught_up("orders", 0).await?;

    pair.here.remove(MIRROR, "orders").await?;
    pair.here.await_partitions(MIRROR, "orders", 1, Wanted::Writable).await?;
    assert_eq!(values_of(&pair.here.consume("orders", 0).await?)?, ["old"]);
    assert_eq!(pair.here.write("orders", 0, batch(&["x".repeat(2_000_000)])).await?, 1);
    Ok(())
}

#[tokio::test]
async fn an_existing_copy_follows_only_the_defaults_that_keep_more() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.set_config(BROKER_RESOURCE, "", "log.retention.ms", "-1").await?;
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", "retention.ms", "-1").await?;
    // The second key shows that the mirror has seen the first key.
    for (key, value) in [("log.retention.ms", "3600000"), ("message.max.bytes", "5000000")] {
        stage.paris.set_config(BROKER_RESOURCE, "", key, value).await?;
    }
    await_config(&mut stage.berlin, TOPIC_RESOURCE, "orders", "max.message.bytes", "5000000").await?;
    assert_eq!(in_force(&mut stage.berlin, "retention.ms").await?.as_deref(), Some("-1"));
    // Neither the copied default nor the held value is a config that a switchover has to wait for.
    stage.sites.kagami("mirror switchover --cluster berlin --from paris").await.map(drop)
}

#[tokio::test]
async fn a_copy_gets_the_replicas_of_its_source_and_one_retention_at_all_brokers() -> Result<()> {
    let mut pair =
        Pair::start(ClusterSpec::new(1, 3), ClusterSpec::new(1, 2).with("log.retention.ms", "{id}000000"))
            .await?;
    pair.here.stop(101)?;
    pair.here.cluster.set_properties(101, &[("default.replication.factor", "-")])?;
    pair.here.restart(101)?;
    pair.here.await_start().await?;
    // In one turn, the broker that coordinates the mirror has the source's default, and the other broker has not.
    for (topic, there, here, retention) in [("single", 1, 1, "1000000"), ("orders", 3, 2, "2000000")] {
        pair.source.set_config(BROKER_RESOURCE, "", "log.retention.ms", retention).await?;
        pair.source.client.create_topic(topic, 1, there, &[]).await?;
        pair.mirror(topic, 1).await?;
        for broker in [1, 2] {
            pair.here.client = Client::new(&pair.here.cluster.broker_address(broker));
            pair.here.client.await_leaders(topic, 1).await?;
            assert_eq!(pair.here.partition(topic, 0).await?.replica_nodes.len(), here);
            await_config(&mut pair.here, TOPIC_RESOURCE, topic, "retention.ms", retention).await?;
        }
    }
    Ok(())
}
