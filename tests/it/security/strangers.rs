//! A client with few rights tries to fill the metadata, or to act on the topics of others.

use anyhow::{Result, ensure};
use common::config::Properties;
use common::config::security::quorum::QuorumSecurity;
use common::security::acl::Operation::{All, AlterConfigs};
use common::security::acl::{Acl, Pattern, Resource};
use kagami_tests::acls::{self, MIRROR, small_cluster};
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::secured::Secured;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{AlterClientQuotasRequest, IncrementalAlterConfigsRequest};
use protocol::mirror::mirror_commands::action;
use protocol::mirror::{ControlMirrorRequest, RemoveTopicsFromMirrorRequest};

use super::start;
use crate::support::{Side, slots};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const TOPIC: i8 = 2;
const GROUP: i8 = 32;
const OF_MIRROR: i8 = 64;
const POLICY_VIOLATION: i16 = 44;

fn change(operation: i8, key: &str, value: &str) -> AlterableConfig {
    AlterableConfig::default()
        .with_config_operation(operation)
        .with_name(text(key))
        .with_value(Some(text(value)))
}

fn resource(kind: i8, name: &str, changes: Vec<AlterableConfig>) -> AlterConfigsResource {
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes)
}

/// The error codes of a trial. Equal neighbours count once.
async fn validate(here: &Secured, user: &str, resources: Vec<AlterConfigsResource>) -> Result<Vec<i16>> {
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(resources).with_validate_only(true);
    let answer = acls::ask(here, user, request).await?;
    let mut codes: Vec<i16> = answer.responses.iter().map(|one| one.error_code).collect();
    codes.dedup();
    Ok(codes)
}

#[tokio::test]
async fn threat_a_flood_of_configs_and_quotas() -> Result<()> {
    let (_slots, here) = start(small_cluster()).await?;
    acls::kagami(&here, "topic create --topic t --partitions 1 --replication-factor 1").await?;
    let long = |number: usize| format!("{}{number}", "x".repeat(32_000));
    let group = |operation, name: &str| {
        resource(GROUP, name, vec![change(operation, "consumer.session.timeout.ms", "50000")])
    };
    let list = Vec::from_iter((0..70_000).map(|number| format!("{number}:1"))).join(",");
    let replicas = |side: &str| change(APPEND, &format!("{side}.replication.throttled.replicas"), &list);
    let topic = |changes| vec![resource(TOPIC, "t", changes)];
    let table = [
        ("a long list", topic(vec![replicas("leader")]), vec![0]),
        ("two lists", topic(vec![replicas("leader"), replicas("follower")]), vec![POLICY_VIOLATION]),
        ("a long name", vec![group(SET, &long(0).repeat(2))], vec![POLICY_VIOLATION]),
        ("a deletion", vec![group(DELETE, &long(0).repeat(2))], vec![0]),
        (
            "many items",
            (0..10_001).map(|number| group(SET, &format!("g{number}"))).collect(),
            vec![POLICY_VIOLATION],
        ),
    ];
    for (what, resources, codes) in table {
        assert_eq!(validate(&here, "admin", resources).await?, codes, "{what}");
    }

    let (mut groups, mut quotas) = (0, 0);
    for round in 0..18 {
        let names = || (round * 30..(round + 1) * 30).map(long);
        let resources = names().map(|name| group(SET, &name)).collect();
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
        groups += acls::ask(&here, "admin", request)
            .await?
            .responses
            .iter()
            .filter(|one| one.error_code == 0)
            .count();
        let entries = names().map(|name| {
            let entity =
                EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text(&name)));
            let op = OpData::default().with_key(text("producer_byte_rate")).with_value(5.0);
            EntryData::default().with_entity(vec![entity]).with_ops(vec![op])
        });
        let request = AlterClientQuotasRequest::default().with_entries(entries.collect());
        quotas += acls::ask(&here, "admin", request)
            .await?
            .entries
            .iter()
            .filter(|one| one.error_code == 0)
            .count();
    }
    assert_eq!((groups, quotas), (521, 522), "so many of 540 fit into 16 MiB");
    Ok(())
}

#[tokio::test]
async fn rights_on_a_mirror_do_not_reach_the_topics_of_others() -> Result<()> {
    let (source, here) = (ClusterSpec::new(1, 1), small_cluster());
    let _slots = slots::take(&[&source, &here.cluster]).await?;
    let (mut source, here) = (Side::launch(source)?, Secured::start(here).await?);
    source.await_start().await?;
    source.client.create_topic("orders", 1, 1, &[]).await?;
    acls::mirror(&here, "admin", source.bootstrap(), Default::default(), "orders").await?;
    let prefix =
        Acl { pattern: Pattern::Prefixed, ..Acl::allow("User:alice", AlterConfigs, Resource::Topic("a")) };
    acls::set(&here, &[prefix, Acl::allow("User:alice", All, Resource::Mirror(MIRROR))]).await?;

    let alter = |key, value| vec![resource(OF_MIRROR, MIRROR, vec![change(SET, key, value)])];
    let no_acl_sync =
        IncrementalAlterConfigsRequest::default().with_resources(alter("mirror.acl.include", ""));
    acls::ask(&here, "admin", no_acl_sync).await?;
    for (pattern, code) in [("a.*", 0), (r"a\d", 0), (r"a\Q\E?.*", 29)] {
        assert_eq!(
            validate(&here, "alice", alter("mirror.topics.include", pattern)).await?,
            [code],
            "{pattern}"
        );
    }

    let control = |action| ControlMirrorRequest { mirror_name: text(MIRROR), action, ..Default::default() };
    ensure!(acls::ask(&here, "admin", control(action::PAUSE)).await?.changed);
    let all = RemoveTopicsFromMirrorRequest { mirror_name: text(MIRROR), all: true, ..Default::default() };
    assert_eq!(acls::ask(&here, "alice", all).await?.error_code, 0);
    ensure!(acls::ask(&here, "admin", control(action::RESUME)).await?.changed, "alice has ended the pause");
    Ok(())
}

#[test]
fn the_quorums_key_may_not_lie_in_the_directory_of_the_metadata() -> Result<()> {
    let file = Properties::from_iter([
        ("quorum.ssl.keystore.location", "node.pem"),
        ("quorum.ssl.truststore.location", "ca.pem"),
        ("log.dirs", "/data"),
        ("metadata.log.dir", "/metadata"),
    ]);
    assert_eq!(QuorumSecurity::read(&file)?.log_dirs, ["/data", "/metadata"].map(std::path::PathBuf::from));
    Ok(())
}
