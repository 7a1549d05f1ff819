//! What a case writes to one cluster, and reads from it. The same code serves Kafka and Kagami.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::process::clock::{Clock as _, SystemClock};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};
use protocol::outcome::first_error;
use protocol::record_batch::{BatchBuilder, batches};
use protocol::{ErrorCode, Request, Response};

use super::LIMIT;
use crate::client::{Client, Fetched, error_name, text, topic_name};
use crate::eventually::eventually;
use crate::transactional::batch_of;

const TOPIC_RESOURCE: i8 = 2;
/// The source of a config that is set on the topic.
const TOPIC_CONFIG: i8 = 1;
const TIMEOUT_MS: i32 = 8_000;

#[derive(Clone, Debug)]
pub struct Side {
    pub bootstrap: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub key: Option<String>,
    pub value: Option<String>,
}

/// So that `GroupOffset` and the transactional `Producer` take a side.
impl AsRef<str> for Side {
    fn as_ref(&self) -> &str {
        &self.bootstrap
    }
}

impl Side {
    pub fn new(bootstrap: &str) -> Side {
        Side { bootstrap: bootstrap.to_owned() }
    }

    pub fn client(&self) -> Client {
        Client::new(&self.bootstrap)
    }

    /// One batch with the values `WORD-0`, `WORD-1` and so on. Returns its first offset.
    pub async fn write(&self, topic: &str, partition: i32, word: &str, count: usize) -> Result<i64> {
        let values: Vec<String> = (0..count).map(|number| format!("{word}-{number}")).collect();
        self.write_batch(topic, partition, batch_of(BatchBuilder::new(), &values)).await
    }

    /// One batch. A key without a value is a tombstone.
    pub async fn write_keys(
        &self,
        topic: &str,
        partition: i32,
        pairs: &[(&str, Option<&str>)],
    ) -> Result<i64> {
        let now_ms = SystemClock::new().now_ms();
        let batch = pairs.iter().fold(BatchBuilder::new(), |batch, (key, value)| {
            batch.record(now_ms, Some(key.as_bytes()), value.map(str::as_bytes))
        });
        self.write_batch(topic, partition, batch.build()).await
    }

    /// Repeats the write only while no broker leads the partition, so that no record doubles.
    pub async fn write_batch(&self, topic: &str, partition: i32, batch: Bytes) -> Result<i64> {
        let no_leader = [ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicOrPartition];
        let what = format!("a leader of {topic}-{partition}");
        let produced = eventually(&what, LIMIT, || async {
            let mut client = self.client();
            client.leader(topic, partition).await?;
            let produced = client.produce(topic, partition, batch.clone()).await;
            let is_early =
                produced.as_ref().is_ok_and(|it| no_leader.iter().any(|e| e.code() == it.error_code));
            Ok((!is_early).then_some(produced))
        });
        let produced = produced.await??;
        ensure!(produced.error_code == 0, "{topic}-{partition} at {}: {produced:?}", self.bootstrap);
        Ok(produced.base_offset)
    }

    /// The high watermark.
    pub async fn end(&self, topic: &str, partition: i32) -> Result<i64> {
        eventually("the end of the log", LIMIT, || async {
            self.client().end_offset(topic, partition, false).await.map(Some)
        })
        .await
    }

    /// The answers to fetches from an offset to the end.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: i32,
        from: i64,
        committed: bool,
    ) -> Result<Vec<Fetched>> {
        eventually(&format!("{topic}-{partition} is read"), LIMIT, || async {
            self.client().fetch_all(topic, partition, from, None, committed).await.map(Some)
        })
        .await
    }

    /// What a default consumer reads from an offset on, so aborted records too. The batches must be uncompressed.
    pub async fn records(&self, topic: &str, partition: i32, from: i64) -> Result<Vec<Record>> {
        let word = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        let mut records = Vec::new();
        for fetched in self.fetch(topic, partition, from, false).await? {
            for batch in batches(&fetched.records).map_while(Result::ok).filter(|it| !it.header.is_control())
            {
                for record in batch.records() {
                    let record = record?;
                    let offset = batch.header.base_offset + i64::from(record.offset_delta);
                    records.push(Record { offset, key: word(record.key), value: word(record.value) });
                }
            }
        }
        records.retain(|record| record.offset >= from);
        Ok(records)
    }

    /// The newest value of each key that has no tombstone.
    pub async fn table(&self, topic: &str, partition: i32) -> Result<BTreeMap<String, String>> {
        let records = self.records(topic, partition, 0).await?;
        let newest: BTreeMap<_, _> = records.into_iter().map(|record| (record.key, record.value)).collect();
        Ok(newest.into_iter().filter_map(|(key, value)| key.zip(value)).collect())
    }

    /// The configs that are set on the topic itself.
    pub async fn configs(&self, topic: &str) -> Result<BTreeMap<String, String>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(topic))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let Response::DescribeConfigs(described) = self.call(request.into(), 4).await? else {
            bail!("the answer to another request")
        };
        let configs = &described.results.first().context("an empty answer")?.configs;
        let own = configs.iter().filter(|config| config.config_source == TOPIC_CONFIG);
        Ok(own.map(|it| (it.name.to_string(), it.value.as_deref().unwrap_or_default().to_owned())).collect())
    }

    /// Until exactly these configs are set on the topic.
    pub async fn await_configs(&self, topic: &str, wanted: &[(&str, &str)]) -> Result<()> {
        let wanted: BTreeMap<_, _> =
            wanted.iter().map(|(key, it)| (key.to_string(), it.to_string())).collect();
        eventually(&format!("{topic} has the configs {wanted:?}"), LIMIT, || async {
            let found = self.configs(topic).await?;
            ensure!(found == wanted, "{found:?}");
            Ok(Some(()))
        })
        .await
    }

    /// A key without a value goes back to its default.
    pub async fn set_configs(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
        let configs = changes.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(text(key))
                .with_config_operation(i8::from(value.is_none()))
                .with_value(value.map(text))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(topic))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.call(request.into(), 1).await.map(drop)
    }

    pub async fn grow(&self, topic: &str, partitions: i32) -> Result<()> {
        let wanted = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
            .with_count(partitions)
            .with_assignments(None);
        let request =
            CreatePartitionsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
        self.call(request.into(), 3).await?;
        self.client().await_leaders(topic, partitions).await.map(drop)
    }

    pub async fn delete_records(&self, topic: &str, partition: i32, below: i64) -> Result<()> {
        let asked = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(below);
        let asked = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![asked]);
        let request = DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(TIMEOUT_MS);
        let mut client = self.client();
        let leader = client.leader(topic, partition).await?;
        without_error(client.call_at(&leader, request.into(), 2).await?).map(drop)
    }

    pub async fn delete_topic(&self, topic: &str) -> Result<()> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(topic)])
            .with_timeout_ms(TIMEOUT_MS);
        self.call(request.into(), 5).await.map(drop)
    }

    async fn call(&self, request: Request, max_version: i16) -> Result<Response> {
        without_error(self.client().call_any(request, max_version).await?)
    }
}

fn without_error(response: Response) -> Result<Response> {
    match first_error(&response) {
        Some((code, _)) => bail!("{}: {response:?}", error_name(code)),
        None => Ok(response),
    }
}
