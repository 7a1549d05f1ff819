//! What a restore point stores about the topics of the source.

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::rebuild::{command, machines};
use kagami_tests::s3::S3;
use kagami_tests::sites::PARIS;

use super::rebuilding::rebuild;
use super::restoring::{await_fresh_point, await_point};
use super::{TOPIC, committed_from, configure, spec};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, Wanted, batch, slots};

const KEYS: [&str; 3] = ["message.timestamp.type", "min.insync.replicas", "unclean.leader.election.enable"];

async fn configs(side: &mut Side) -> Result<Vec<String>> {
    Ok(side.configs(TOPIC_RESOURCE, TOPIC, Some(&KEYS)).await?.into_values().flatten().collect())
}

#[tokio::test]
async fn a_rebuild_from_one_machine_has_the_replicas_and_configs_of_the_source_as_far_as_its_brokers_allow()
-> Result<()> {
    let s3 = S3::start()?;
    let berlin = spec(&s3, 1)
        .with("log.remote.storage.enable", "true")
        .with("mirror.metadata.refresh.interval.ms", "200");
    let paris = ClusterSpec::new(1, 3).with("log.message.timestamp.type", "LogAppendTime");
    let mut stage = Stage::start(paris, berlin).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    paris.client.create_topic(TOPIC, 1, 3, &[]).await?;
    paris.write(TOPIC, 0, batch(&["first"])).await?;
    berlin.create_mirror(DR, &sites.far_address(PARIS)).await?;
    berlin.add(DR, TOPIC).await?;
    berlin.await_partitions(DR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    // The copied key comes last, and shows that the mirror has seen the other.
    configure(paris, TOPIC, "min.insync.replicas", "3").await?;
    configure(paris, TOPIC, "segment.ms", "86400000").await?;
    await_config(berlin, TOPIC_RESOURCE, TOPIC, "segment.ms", "86400000").await?;
    await_point(berlin, TOPIC, |point| point["topic"]["offsets"] == 1).await?;
    await_fresh_point(&s3, "/points/").await?;
    assert_eq!(configs(berlin).await?, ["CreateTime", "1", "false"]);
    drop(stage);

    let large = machines(spec(&s3, 4))?;
    for (flags, factor) in [(&["--dry-run"][..], 3), (&["--dry-run", "--replication-factor", "2"][..], 2)] {
        let (_, preview, errors) = command(&large, flags)?;
        let planned = preview.lines().find_map(|line| line.split_once("replication factor "));
        assert_eq!(
            planned.and_then(|(_, rest)| rest.split(", and").next()),
            Some(&*factor.to_string()),
            "{preview}{errors}"
        );
    }
    let small = spec(&s3, 2);
    let _room = slots::take(&[&small]).await?;
    let mut rebuilt = rebuild(small, &[]).await?;
    rebuilt.client.await_isr(TOPIC, 2, LIMIT).await?;
    assert_eq!(configs(&mut rebuilt).await?, ["LogAppendTime", "2", "false"]);
    assert_eq!(committed_from(&mut rebuilt, TOPIC, 0).await?, ["first"]);
    Ok(())
}
