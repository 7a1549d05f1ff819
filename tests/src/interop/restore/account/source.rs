//! The Kafka that is lost, and its backup.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::process::clock::{Clock as _, SystemClock};
use protocol::record_batch::BatchBuilder;

use super::super::{LIMIT, backing_up, committed};
use super::{DAY_MS, Values, with_acls};
use crate::cluster::ClusterSpec;
use crate::group_offset::GroupOffset;
use crate::interop::mirroring::caught_up;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::process::last_lines;
use crate::s3::S3;
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::{Producer, Version};

/// Its first partition has batches of one record, in several objects.
pub const ORDERS: &str = "orders";
/// It is compacted. It has 100 keys in all points, and one more in the last ones.
pub const SCHEMAS: &str = "_schemas";
/// It keeps records for a day, and has one from 30 days ago, one from 20 days ago, and a new one.
pub const EVENTS: &str = "events";
/// It keeps records for a day, and has only new ones.
pub const METRICS: &str = "metrics";
/// It is compacted and deletes too, and its log begins at offset 5.
pub const SHIFTED: &str = "shifted";
/// It is compacted, and each partition has a record without a key from before that.
pub const MIXED: &str = "mixed";
/// It has 12 MB.
pub const LARGE: &str = "large";
/// It has the marker of a transaction between two records.
pub const LEDGER: &str = "ledger";
pub const TOPICS: [&str; 8] = [ORDERS, SCHEMAS, EVENTS, METRICS, SHIFTED, MIXED, LARGE, LEDGER];
/// An application has created it after all other topics were deleted.
pub const NEW_TOPIC: &str = "newcomer";
pub const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: ORDERS };
pub const BILLING_OFFSET: i64 = 90;
pub const LARGEST_BATCH: &str = "5000000";
pub const ACCESS: [&str; 5] = [
    "acl add --principal User:shop --operation read --topic orders",
    "acl add --principal User:shop --operation write --topic events",
    "acl add --principal User:shop --operation read --group billing",
    "acl add --principal User:shop --operation write --transactional-id checkout",
    "quota set --user shop --config producer_byte_rate=123000000",
];
const MIXED_PARTITIONS: i32 = 3;
const ORDERS_IN_A_POINT: i64 = 40;

pub type Objects = BTreeMap<String, Bytes>;

pub struct Saved {
    pub objects: Objects,
    /// The same bucket after the deletion of all topics and ACLs.
    pub after_disaster: Objects,
    /// When the orders of the last point began.
    pub last_orders_ms: i64,
    pub records: BTreeMap<(&'static str, i32), Values>,
}

impl Saved {
    /// The key of the object that has this text.
    pub fn object_with(&self, text: &str) -> Result<&str> {
        let has_text = |bytes: &Bytes| bytes.windows(text.len()).any(|it| it == text.as_bytes());
        let found = Vec::from_iter(
            self.objects.iter().filter(|(key, bytes)| key.contains("/logs/") && has_text(bytes)),
        );
        ensure!(found.len() == 1, "{} objects have {text}", found.len());
        Ok(found[0].0)
    }
}

fn objects_of(s3: &S3) -> Objects {
    s3.keys("").into_iter().filter_map(|key| Some((key.clone(), s3.object(&key)?))).collect()
}

async fn fill(kafka: &Side) -> Result<()> {
    let (mut client, now_ms) = (kafka.client(), SystemClock::new().now_ms());
    client.create_topic(ORDERS, 2, 1, &[("flush.messages", "1000")]).await?;
    client.create_topic(SCHEMAS, 1, 1, &[("cleanup.policy", "compact")]).await?;
    client.create_topic(SHIFTED, 1, 1, &[("cleanup.policy", "compact,delete")]).await?;
    for topic in [EVENTS, METRICS] {
        client.create_topic(topic, 1, 1, &[("retention.ms", "86400000")]).await?;
    }
    client.create_topic(MIXED, MIXED_PARTITIONS, 1, &[]).await?;
    client.create_topic(LARGE, 1, 1, &[]).await?;
    client.create_topic(LEDGER, 1, 1, &[]).await?;
    let mut producer = Producer::start(kafka, "writer", Version::Two, 60_000).await?;
    for value in ["debit", "credit"] {
        producer.send(LEDGER, 0, &[value.to_owned()]).await?;
        producer.end(true).await?;
    }
    kafka.write(ORDERS, 1, "other", 5).await?;
    kafka.write(METRICS, 0, "metric", 5).await?;
    for (topic, count) in [(SCHEMAS, 100), (SHIFTED, 55)] {
        let keys = Vec::from_iter((0..count).map(|number| format!("{topic}-{number}")));
        kafka
            .write_keys(topic, 0, &Vec::from_iter(keys.iter().map(|key| (key.as_str(), Some(key.as_str())))))
            .await?;
    }
    kafka.delete_records(SHIFTED, 0, 5).await?;
    for days in [30, 20, 0] {
        let batch =
            BatchBuilder::new().record(now_ms - days * DAY_MS, None, Some(format!("{days} days").as_bytes()));
        kafka.write_batch(EVENTS, 0, batch.build()).await?;
    }
    for partition in 0..MIXED_PARTITIONS {
        kafka
            .write_batch(MIXED, partition, BatchBuilder::new().record(now_ms, None, Some(b"no key")).build())
            .await?;
    }
    kafka.set_configs(MIXED, &[("cleanup.policy", Some("compact"))]).await?;
    kafka.write_keys(MIXED, 0, &[("key", Some("value"))]).await?;
    for number in 0..6 {
        kafka.write(LARGE, 0, &format!("{number}{}", ".".repeat(2_000_000)), 1).await?;
    }
    Ok(())
}

/// Returns when the orders of the last point began.
async fn copy_all(sites: &Sites, kafka: &Side, copy: &Side) -> Result<i64> {
    let mut began_ms = 0;
    for command in ACCESS {
        sites.kagami(&format!("{command} --cluster paris")).await?;
    }
    sites.kagami("mirror create dr --cluster berlin --source paris --topic '.*' --config 'mirror.quotas.include=*'").await?;
    for point in 0..3 {
        began_ms = SystemClock::new().now_ms();
        for number in point * ORDERS_IN_A_POINT..(point + 1) * ORDERS_IN_A_POINT {
            kafka.write(ORDERS, 0, &format!("order-{number:03}"), 1).await?;
        }
        if point == 2 {
            kafka.write_keys(SCHEMAS, 0, &[("newest", Some("the newest schema"))]).await?;
            BILLING.commit(kafka, BILLING_OFFSET, -1).await?;
            BILLING.becomes(copy, BILLING_OFFSET).await?;
            sites.run_until("acl list --cluster berlin", |told| told.output.contains("checkout")).await?;
            sites.run_until("quota list --cluster berlin", |told| told.output.contains("shop")).await?;
        }
        for topic in TOPICS {
            caught_up(&mut kafka.client(), &mut copy.client(), topic, 1, LIMIT).await?;
        }
        sites.await_next_point().await?;
    }
    Ok(began_ms)
}

async fn delete_all(sites: &Sites, kafka: &Side, copy: &Side) -> Result<()> {
    for topic in TOPICS {
        kafka.delete_topic(topic).await?;
    }
    kafka.client().create_topic(NEW_TOPIC, 1, 1, &[]).await?;
    kafka.write(NEW_TOPIC, 0, "new", 1).await?;
    caught_up(&mut kafka.client(), &mut copy.client(), NEW_TOPIC, 1, LIMIT).await?;
    let are_all_deleted = |output: &str| output.matches("\"kind\": \"deleted\"").count() == TOPICS.len();
    sites.run_until("backup list store.properties -o json", |told| are_all_deleted(&told.output)).await?;
    sites.await_next_point().await.map(drop)
}

pub async fn back_up(sites: &mut Sites) -> Result<Saved> {
    let with_large_batches = |spec| with_acls(spec).with("message.max.bytes", LARGEST_BATCH);
    let spec = with_large_batches(ClusterSpec::new(0, 1))
        .with("broker.session.timeout.ms", "20000")
        // Otherwise Kafka deletes the old events before the backup has them.
        .with("log.initial.task.delay.ms", "600000");
    let (s3, paris) = (S3::start()?, RealKafka::start_as("4.4.0", &spec).await?);
    for site in [PARIS, BERLIN] {
        sites.write_cluster_file(site, PARIS, &paris.bootstrap())?;
    }
    super::write_store_file(sites, "store.properties", &s3)?;
    let mut berlin =
        sites.format(BERLIN, PARIS, backing_up(with_large_batches(ClusterSpec::new(1, 1)), &s3)).await?;
    Sites::launch(&mut [&mut berlin]).await?;
    let (kafka, copy) = (Side::new(&paris.bootstrap()), Side::new(&berlin.bootstrap()));
    Box::pin(fill(&kafka)).await?;
    let last_orders_ms =
        Box::pin(copy_all(sites, &kafka, &copy)).await.with_context(|| last_lines(&berlin.log(1)))?;
    let (objects, mut records) = (objects_of(&s3), BTreeMap::new());
    for (topic, partition) in
        TOPICS.map(|topic| (topic, 0)).into_iter().chain([(ORDERS, 1), (MIXED, 1), (MIXED, 2)])
    {
        let start = if topic == SHIFTED { 5 } else { 0 };
        records.insert((topic, partition), committed(kafka.client(), topic, partition, start).await?);
    }
    Box::pin(delete_all(sites, &kafka, &copy)).await.with_context(|| last_lines(&berlin.log(1)))?;
    Ok(Saved { objects, after_disaster: objects_of(&s3), last_orders_ms, records })
}
