//! The ACLs of a secured cluster, ours or Kafka's, and a mirror that copies them. Everything happens at broker 1.

use std::time::Duration;

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Filter, wire};
use protocol::ApiRequest;
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{DeleteAclsRequest, DescribeAclsResponse};
use serde_json::Value;

use crate::eventually::eventually;
use crate::rights::requests::create_acls;
use crate::secured::{Access, ClientSettings, Protocol, SecuredSpec};

pub const SASL: Protocol = Protocol::SaslPlaintext;
pub const MIRROR: &str = "dr";
const LIMIT: Duration = Duration::from_secs(60);

/// One controller and one broker, with an authorizer and quick rounds of mirrors.
pub fn small_cluster() -> SecuredSpec {
    SecuredSpec::new(1, 1).with_authorizer().with("mirror.metadata.refresh.interval.ms", "100")
}

/// What a cluster with these ACLs answers.
pub fn listing(acls: &[Acl]) -> DescribeAclsResponse {
    let resources = acls.iter().map(Acl::creation).map(|acl| {
        let entry = AclDescription::default()
            .with_principal(acl.principal)
            .with_host(acl.host)
            .with_operation(acl.operation)
            .with_permission_type(acl.permission_type);
        DescribeAclsResource::default()
            .with_resource_type(acl.resource_type)
            .with_resource_name(acl.resource_name)
            .with_pattern_type(acl.resource_pattern_type)
            .with_acls(vec![entry])
    });
    DescribeAclsResponse::default().with_resources(resources.collect())
}

pub async fn ask<R: ApiRequest>(cluster: &Access, user: &str, request: R) -> Result<R::Response> {
    Ok(cluster.connect(SASL, user, 1).await?.ask(request).await?)
}

/// Runs `kagami` as admin. The command must succeed.
pub async fn kagami(cluster: &Access, line: &str) -> Result<String> {
    cluster.kagami("admin", &line.split(' ').collect::<Vec<_>>()).await?.success(line)
}

pub async fn list(cluster: &Access) -> Result<Vec<Acl>> {
    let answer = ask(cluster, "admin", Filter::default().listing()).await?;
    ensure!(answer.error_code == 0, "{answer:?}");
    wire::listed(&answer).map(|listed| Ok(listed?.acl)).collect()
}

/// Waits until the broker has exactly these ACLs.
pub async fn await_exactly(cluster: &Access, wanted: &[Acl]) -> Result<()> {
    eventually("the ACLs", LIMIT, || async {
        let found = list(cluster).await?;
        ensure!(found.len() == wanted.len() && wanted.iter().all(|acl| found.contains(acl)), "{found:?}");
        Ok(Some(()))
    })
    .await
}

/// Deletes and creates ACLs until the broker has exactly these ACLs.
pub async fn set(cluster: &Access, wanted: &[Acl]) -> Result<()> {
    let extra = list(cluster).await?.into_iter().filter(|acl| !wanted.contains(acl));
    let filters = extra.map(|acl| Filter::exactly(&acl).deletion()).collect();
    ask(cluster, "admin", DeleteAclsRequest::default().with_filters(filters)).await?;
    ask(cluster, "admin", create_acls(wanted)).await?;
    await_exactly(cluster, wanted).await
}

/// Creates the mirror as `user`, and adds the topic as admin.
pub async fn mirror(
    here: &Access,
    user: &str,
    source: String,
    mut settings: ClientSettings,
    topic: &str,
) -> Result<()> {
    settings.insert("mirror.acl.sync.delete.delay.ms".to_owned(), "0".to_owned());
    let file = here.write_settings("mirror.properties", &settings)?.display().to_string();
    here.kagami(
        user,
        &["mirror", "create", "--force", "--mirror", MIRROR, "--source", &source, "--mirror-config", &file],
    )
    .await?
    .success("create")?;
    eventually("the broker knows the mirror", LIMIT, || async {
        kagami(here, &format!("mirror describe --mirror {MIRROR}")).await.map(Some)
    })
    .await?;
    kagami(here, &format!("mirror add --mirror {MIRROR} --topic {topic}")).await.map(drop)
}

/// Waits until `mirror describe` says such a thing of the ACLs.
pub async fn await_report(here: &Access, is_met: impl Fn(&Value) -> bool) -> Result<()> {
    eventually("the report of the ACLs", LIMIT, || async {
        let told: Value = serde_json::from_str(&kagami(here, "mirror describe --json").await?)?;
        ensure!(is_met(&told[0]["acls"]), "{told}");
        Ok(Some(()))
    })
    .await
}

pub async fn await_obstacle(here: &Access, words: &str) -> Result<()> {
    await_report(here, |told| told["obstacle"].as_str().is_some_and(|obstacle| obstacle.contains(words)))
        .await
}
