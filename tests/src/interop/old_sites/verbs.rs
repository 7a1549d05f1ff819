//! What an operator does with a mirror, from `create` to the switchover.

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Filter, Operation, Resource, wire};
use protocol::Response;
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::site::{LIMIT, Site, TOPIC_RESOURCE, batch, rights};
use crate::client::text;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::note;

const MIRROR: &str = "dr";
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "orders" };
const SHORTER_RETENTION_MS: &str = "86400000";

pub async fn each_verb_works(site: &mut Site) -> Result<()> {
    site.create("orders", 2, &[]).await?;
    ensure!(site.source.topic_id("orders").await?.is_nil(), "the source has topic ids");
    site.fill("orders", 0, "a b c").await?;
    BILLING.commit(&site.kafka.bootstrap(), 2, -1).await?;
    let mut acls = rights();
    let on_cluster = Vec::from_iter(acls.pop());
    let of_alice = Acl::allow("User:alice", Operation::Read, Resource::Topic("orders"));
    acls.push(of_alice.clone());
    site.allow(&acls).await?;
    let flags = "--topic orders --topic logs-.*";
    eventually("the check names the missing right", LIMIT, || async {
        let told = site.create_mirror(MIRROR, &format!("{flags} --dry-run")).await?;
        ensure!(told.contains("may not DESCRIBE on the cluster"), "{told}");
        Ok(Some(()))
    })
    .await?;
    site.allow(&on_cluster).await?;
    site.create_mirror(MIRROR, flags).await?;
    site.await_equal("orders").await?;

    // A pattern, the first record of a partition, an offset, an ACL, and a config that deletes more.
    site.create("logs-a", 1, &[]).await?;
    site.fill("logs-a", 0, "a").await?;
    site.fill("orders", 1, "a").await?;
    site.await_equal("logs-a").await?;
    BILLING.becomes(&site.cluster.bootstrap(), 2).await?;
    let retention = AlterableConfig::default()
        .with_name(text("retention.ms"))
        .with_value(Some(text(SHORTER_RETENTION_MS)));
    let orders =
        AlterConfigsResource::default().with_resource_type(TOPIC_RESOURCE).with_resource_name(text("orders"));
    site.ask(
        AlterConfigsRequest::default().with_resources(vec![orders.with_configs(vec![retention])]).into(),
        1,
    )
    .await?;
    eventually("the ACL and the config", LIMIT, || async {
        let answer =
            site.here.another().call_any(Filter::exactly(&of_alice).listing().into(), i16::MAX).await?;
        ensure!(
            matches!(&answer, Response::DescribeAcls(told) if wire::listed(told).count() == 1),
            "{answer:?}"
        );
        let retention_ms = site.retention_ms("orders").await?;
        ensure!(retention_ms == SHORTER_RETENTION_MS, "retention.ms is {retention_ms}");
        Ok(Some(()))
    })
    .await?;
    note(&site.kagami("status --wait").await?);
    site.kagami(&format!("mirror verify --mirror {MIRROR}")).await?;

    site.mirror_verb("drill --for 1s --yes", MIRROR).await?;
    site.fill("orders", 0, "d").await?;
    site.await_equal("orders").await?;
    site.mirror_verb("failover --topic logs-a --yes", MIRROR).await?;
    ensure!(site.here.produce("logs-a", 0, batch("b")).await?.base_offset == 1);

    BILLING.commit(&site.kafka.bootstrap(), 4, -1).await?;
    let switchover = format!("switchover --from {} --writers-stopped", site.kafka.bootstrap());
    note(&site.mirror_verb(&switchover, MIRROR).await?);
    ensure!(BILLING.read(&site.cluster.bootstrap()).await?.0 == 4, "the group's last offset was not copied");
    ensure!(site.here.produce("orders", 0, batch("e")).await?.base_offset == 4);
    Ok(())
}
