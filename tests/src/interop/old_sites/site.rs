//! An old Kafka at which the mirror's user has only the documented rights, and a cluster that copies from it.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::process::clock::{Clock, SystemClock};
use common::security::acl::{Acl, Operation, Resource};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest};
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use protocol::{Request, Response};
use serde_json::Value;

use crate::client::{Client, text, topic_name};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::interop::broker_defaults::each_key_is_classified;
use crate::interop::mirroring::{self, caught_up};
use crate::kafka::{PORT, RealKafka};
use crate::rights::requests::create_acls;

pub const LIMIT: Duration = Duration::from_secs(60);
const SASL_PORT: u16 = PORT + 1;
const LOGIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub const TOPIC_RESOURCE: i8 = 2;
const TIMEOUT_MS: i32 = 8_000;

pub struct Site {
    pub kafka: RealKafka,
    pub source: Client,
    pub cluster: Cluster,
    pub here: Client,
}

/// Each batch has another CRC.
pub fn batch(key: &str) -> Bytes {
    let value = uuid::Uuid::new_v4();
    BatchBuilder::new()
        .record(SystemClock::new().now_ms(), Some(key.as_bytes()), Some(value.as_bytes()))
        .build()
}

pub fn rights() -> Vec<Acl> {
    let allow = |operation, resource| Acl::allow("User:mirror", operation, resource);
    vec![
        allow(Operation::Read, Resource::Topic("*")),
        allow(Operation::DescribeConfigs, Resource::Topic("*")),
        allow(Operation::Describe, Resource::Group("*")),
        allow(Operation::Describe, Resource::Cluster),
    ]
}

impl Site {
    pub async fn start(version: &str, properties: &[(&str, &str)]) -> Result<Site> {
        let spec = ClusterSpec::new(0, 1)
            .with("listeners", &format!("PLAINTEXT://@HOST@:@PORT@,SASL_PLAINTEXT://@HOST@:{SASL_PORT}"))
            .with("sasl.enabled.mechanisms", "PLAIN")
            .with(
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                &format!("{LOGIN_MODULE} user_mirror=\"old\";"),
            )
            .with("super.users", "User:ANONYMOUS")
            .with("auto.create.topics.enable", "false")
            .with("log.cleaner.backoff.ms", "200");
        let spec = properties.iter().fold(spec, |spec, (key, value)| spec.with(key, value));
        let kafka = RealKafka::start_with_zookeeper(version, &spec).await?;
        each_key_is_classified(&kafka).await?;
        let spec = ClusterSpec::new(1, 1)
            .with_master_key()
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:ANONYMOUS")
            .with("broker.session.timeout.ms", "6000")
            .with("mirror.metadata.refresh.interval.ms", "500");
        let (cluster, here) = mirroring::start(spec).await?;
        Ok(Site { source: Client::new(&kafka.bootstrap()), kafka, cluster, here })
    }

    pub async fn allow(&mut self, acls: &[Acl]) -> Result<()> {
        self.ask(create_acls(acls).into(), i16::MAX).await.map(drop)
    }

    /// Asks the source as a super user. The answer must have no error.
    pub async fn ask(&mut self, request: Request, max_version: i16) -> Result<Response> {
        let answer = self.source.call_any(request, max_version).await?;
        ensure!(first_error(&answer).is_none(), "{answer:?}");
        Ok(answer)
    }

    /// The words of the line have single spaces between them.
    pub async fn kagami(&self, line: &str) -> Result<String> {
        let line = format!("{line} --bootstrap-server {}", self.cluster.bootstrap());
        mirroring::kagami(&Vec::from_iter(line.split(' '))).await
    }

    pub async fn mirror_verb(&self, verb: &str, mirror: &str) -> Result<String> {
        self.kagami(&format!("mirror {verb} --mirror {mirror}")).await
    }

    pub async fn create_mirror(&self, mirror: &str, flags: &str) -> Result<String> {
        let file = self.cluster.properties(1).with_file_name("mirror.properties");
        let login = format!("{LOGIN_MODULE} username=\"mirror\" password=\"old\";");
        std::fs::write(
            &file,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n"),
        )?;
        let source = self.kafka.bootstrap().replace(&format!(":{PORT}"), &format!(":{SASL_PORT}"));
        self.mirror_verb(
            &format!("create --source {source} --mirror-config {} {flags}", file.display()),
            mirror,
        )
        .await
    }

    pub async fn restart_broker(&mut self) -> Result<()> {
        self.cluster.start_node(1)?;
        self.here = self.here.another();
        self.here.await_brokers(1, LIMIT).await
    }

    pub async fn create(&mut self, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        self.source.create_topic(topic, partitions, 1, configs).await.map(drop)
    }

    pub async fn make_anew(&mut self, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<()> {
        let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(topic)]);
        self.ask(request.with_timeout_ms(TIMEOUT_MS).into(), 3).await?;
        // The name is taken until the controller has finished the deletion.
        eventually("the topic is made anew", LIMIT, || async {
            let (code, why) = self.source.another().try_create_topic(topic, partitions, 1, configs).await?;
            if code == 0 { Ok(Some(())) } else { bail!("{code}: {why:?}") }
        })
        .await?;
        self.source.await_leaders(topic, partitions).await.map(drop)
    }

    /// Metadata can name a leader before that leader knows of it.
    pub async fn write(&self, topic: &str, partition: i32, batch: Bytes) -> Result<()> {
        eventually("a write", LIMIT, || async {
            let written = self.source.another().produce(topic, partition, batch.clone()).await?;
            if written.error_code == 0 { Ok(Some(())) } else { bail!("{written:?}") }
        })
        .await
    }

    /// One batch for each key.
    pub async fn fill(&self, topic: &str, partition: i32, keys: &str) -> Result<()> {
        for key in keys.split(' ') {
            self.write(topic, partition, batch(key)).await?;
        }
        Ok(())
    }

    pub async fn delete_below(&mut self, topic: &str, offset: i64) -> Result<()> {
        let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
        let topics =
            vec![DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
        self.ask(request.into(), i16::MAX).await.map(drop)
    }

    /// Partition 0 ends with the same batch on both sides.
    pub async fn await_equal(&mut self, topic: &str) -> Result<()> {
        let last = caught_up(&mut self.source, &mut self.here, topic, 1, LIMIT).await?[0] - 1;
        let there = self.source.fetch(topic, 0, last, false).await?.records;
        ensure!(
            !there.is_empty() && there == self.here.fetch(topic, 0, last, false).await?.records,
            "{topic} differs"
        );
        Ok(())
    }

    /// Of the copy.
    pub async fn retention_ms(&self, topic: &str) -> Result<String> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(topic))
            .with_configuration_keys(Some(vec![text("retention.ms")]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let Response::DescribeConfigs(answer) =
            self.here.another().call_any(request.into(), i16::MAX).await?
        else {
            bail!("the answer to another request");
        };
        let entry = answer.results.first().and_then(|result| result.configs.first());
        Ok(entry.and_then(|entry| entry.value.as_deref()).context("no value")?.to_owned())
    }

    pub async fn await_failure(&self, topic: &str, partition: i32, words: &str) -> Result<()> {
        eventually(&format!("{topic}-{partition} fails with {words:?}"), LIMIT, || async {
            let rows: Vec<Value> = serde_json::from_str(&self.kagami("mirror describe --json").await?)?;
            let row = rows.iter().find(|row| row["topic"] == topic && row["partition"] == partition);
            let says = |row: &&Value| row["reason"].as_str().is_some_and(|reason| reason.contains(words));
            ensure!(row.filter(says).is_some_and(|row| row["state"] == "FAILED"), "{row:?}");
            Ok(Some(()))
        })
        .await
    }
}
