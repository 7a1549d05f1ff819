//! An application with sarama 1.38, which sends request versions that Kafka 4.0 has removed.

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use protocol::messages::{GroupId, OffsetFetchRequest};
use serde_json::{Value, json};
use tokio::process::Command;

use super::site::{LIMIT, Site};
use crate::client::text;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::process::run;
use crate::sites::Sites;

/// Of the topic, the group and the mirror.
const NAME: &str = "sarama";

/// The application writes three records, reads up to them in its group, and then uses the admin client.
async fn run_application(bootstrap: &str) -> Result<Value> {
    let mut command = Command::new(script("interop/go.sh"));
    command.args(["sarama.go", bootstrap, NAME, NAME]);
    // The first run builds the program.
    Ok(serde_json::from_str(&run(NAME, command, 3 * LIMIT).await?.success(NAME)?)?)
}

pub async fn goes_on_after_a_failover(site: &mut Site) -> Result<()> {
    site.create(NAME, 1, &[("retention.ms", "86400000")]).await?;
    let at_kafka = run_application(&site.kafka.bootstrap()).await?;
    ensure!(at_kafka["read"] == json!([0, 1, 2]) && at_kafka["committed"] == 3, "{at_kafka}");

    site.create_mirror(NAME, &format!("--topic {NAME}")).await?;
    site.await_equal(NAME).await?;
    let standby = site.cluster.bootstrap();
    eventually("the copied offset", LIMIT, || async {
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(NAME))).with_topics(None);
        let answer = GroupOffset { group: NAME, topic: NAME }.ask(&standby, request).await?;
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.any(|partition| partition.committed_offset == 3).then_some(()))
    })
    .await?;
    let status = format!("status --bootstrap-server {standby} -o json");
    let words = [ReasonCode::OlderRequests.name(), "Fetch below version 4"];
    let sites = Sites::without_clusters()?;
    sites.run_until(&status, |told| words.iter().all(|&word| told.output.contains(word))).await?;

    site.mirror_verb("failover --all --yes", NAME).await?;
    let at_standby = run_application(&standby).await?;
    ensure!(at_standby["read"] == json!([3, 4, 5]) && at_standby["committed"] == 6, "{at_standby}");
    ensure!(at_standby["admin"] == at_kafka["admin"], "Kafka: {at_kafka}\nKagami: {at_standby}");
    Ok(())
}
