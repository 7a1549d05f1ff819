//! The status advises Kafka's own tools. Both clusters are secured, so each command needs the right credentials too.

use anyhow::{Result, ensure};
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, GroupId};
use serde_json::json;

use super::note;
use crate::acls;
use crate::client::{text, topic_name};
use crate::group_offset::GroupOffset;
use crate::remedy::{await_command, await_repair, paste, paste_at_source};
use crate::secured::mirror::admin;
use crate::secured::{Access, Protocol, Secured, SecuredSpec};

const TOPIC: &str = "orders";

pub async fn run() -> Result<()> {
    let spec = || {
        SecuredSpec::new(1, 2)
            .with("default.replication.factor", "1")
            .with("mirror.metadata.refresh.interval.ms", "100")
    };
    let (source, here) = tokio::try_join!(Secured::start(spec()), Secured::start(spec()))?;
    admin(&source)?.create_topic(TOPIC, 1, 2, &[]).await?;
    let settings = source.settings(Protocol::SaslSsl, "admin")?;
    acls::mirror(&here, "admin", source.bootstrap(Protocol::SaslSsl), settings, TOPIC).await?;

    add_a_replica(&here).await?;
    note("the copy has as many replicas as the source");
    raise_the_retention(&source, &here).await?;
    note("the source keeps its records as long as the copy");
    delete_offsets_that_the_source_lacks(&here).await
}

async fn add_a_replica(here: &Access) -> Result<()> {
    let line = await_command(here, "fewer_replicas", "kafka-reassign-partitions.sh").await?;
    let plan = json!({"version": 1, "partitions": [{"topic": TOPIC, "partition": 0, "replicas": [1, 2]}]});
    let file = here.write("replicas.json", &plan.to_string())?;
    paste(&line.replace("replicas.json", &file.to_string_lossy())).await?;
    await_repair(here, "fewer_replicas").await
}

async fn raise_the_retention(source: &Access, here: &Access) -> Result<()> {
    let shorten = format!(
        "kafka-configs.sh --bootstrap-server {} --command-config admin.properties --alter --broker-defaults \
         --add-config log.retention.ms=3600000",
        source.bootstrap(Protocol::SaslSsl)
    );
    paste_at_source(source, &shorten).await?;
    let line = await_command(here, "source_keeps_less", "retention.ms=604800000").await?;
    paste_at_source(source, &line).await?;
    await_repair(here, "source_keeps_less").await
}

async fn delete_offsets_that_the_source_lacks(here: &Access) -> Result<()> {
    let [billing, workers] = ["billing", "workers"].map(|group| GroupOffset { group, topic: TOPIC });
    billing.commit(admin(here)?, 0, -1).await?;
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(TOPIC))
        .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default()]);
    let start = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(workers.group)));
    workers.ask(admin(here)?, start.with_topics(vec![topic])).await?;
    for tool in ["kafka-consumer-groups.sh", "kafka-share-groups.sh"] {
        paste(&await_command(here, "removed_at_source", tool).await?).await?;
    }
    ensure!(billing.read(admin(here)?).await?.0 == -1, "the group still has its offset");
    await_repair(here, "removed_at_source").await
}
