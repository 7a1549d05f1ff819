use anyhow::{Context, Result, ensure};
use common::security::acl::Operation::{Describe, Read};
use common::security::acl::{Acl, Pattern, Resource};
use kagami_tests::acls::{self, SASL, kagami, small_cluster};
use kagami_tests::client::topic_name;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::S3;
use kagami_tests::secured::{Secured, SecuredSpec, password};
use protocol::ErrorCode;
use protocol::messages::DeleteTopicsRequest;
use serde_json::{Value, json};

use super::TOPIC;
use crate::http_api::Api;
use crate::support::{LIMIT, batch, slots};

const ORDERS: Resource<'static> = Resource::Topic(TOPIC);

/// It tiers each topic, and a topic without an ACL is open.
fn open_cluster(s3: &S3) -> SecuredSpec {
    let mut spec = small_cluster().with("allow.everyone.if.no.acl.found", "true");
    spec.cluster = s3.tiering(spec.cluster).with("log.remote.storage.enable", "true");
    spec
}

fn on_prefix(user: &str, prefix: &str) -> Acl {
    Acl { pattern: Pattern::Prefixed, ..Acl::allow(user, Read, Resource::Topic(prefix)) }
}

async fn create_with_a_record(cluster: &Secured) -> Result<()> {
    let mut admin = cluster.client(SASL, "admin")?;
    admin.create_topic(TOPIC, 1, 1, &[]).await?;
    eventually("the record", LIMIT, || async {
        let produced = admin.another().produce(TOPIC, 0, batch(&["secret"])).await?;
        Ok((produced.error_code == 0).then_some(()))
    })
    .await
}

/// A point with the record, whose snapshot was taken after this call.
async fn fresh_point(cluster: &Secured) -> Result<i64> {
    let mut point = -1;
    for _ in 0..3 {
        point = eventually("the next point", LIMIT, || async {
            let told: Value =
                serde_json::from_str(&kagami(cluster, "remote points --topic orders --json").await?)?;
            let newest = told["points"].as_array().and_then(|points| points.last()).context("no point")?;
            Ok(newest["point"].as_i64().filter(|id| *id > point && newest["topic"]["offsets"] == 1))
        })
        .await?;
    }
    Ok(point)
}

/// Which of alice and bob get the record.
async fn readers(cluster: &Secured, topic: &str) -> Result<Vec<&'static str>> {
    let mut readers = Vec::new();
    for user in ["alice", "bob"] {
        let reads = eventually("the record or a refusal", LIMIT, || async {
            let mut client = cluster.client(SASL, user)?;
            let listed = client.metadata(Some(topic)).await?;
            if listed.topics[0].error_code == ErrorCode::TopicAuthorizationFailed.code() {
                return Ok(Some(false));
            }
            let fetched = client.fetch(topic, 0, 0, false).await?;
            let is_refused = fetched.error_code == ErrorCode::TopicAuthorizationFailed.code();
            Ok((is_refused || !fetched.records.is_empty()).then_some(!is_refused))
        });
        readers.extend(reads.await?.then_some(user));
    }
    Ok(readers)
}

#[tokio::test]
async fn a_restored_topic_is_as_closed_as_its_original() -> Result<()> {
    let s3 = S3::start()?;
    let spec = open_cluster(&s3);
    let _room = slots::take(&[&spec.cluster]).await?;
    let mut cluster = Secured::format(spec)?;
    cluster.cluster.set_properties(101, &[("admin.listener", &format!("{}:8101", cluster.host()))])?;
    cluster.launch().await?;
    let api = Api::of(&cluster.cluster, 101).with("-u", format!("admin:{}", password("admin")));
    let restore = "POST /v1/topics/orders/restore";
    let (for_alice, for_bob) = (Acl::allow("User:alice", Read, ORDERS), on_prefix("User:bob", "public-"));
    let before = [for_alice, for_bob];
    acls::set(&cluster, &before).await?;
    create_with_a_record(&cluster).await?;
    let point = fresh_point(&cluster).await?;
    let line = |name: &str| format!("topic restore --topic orders --point {point} --as {name}");

    let preview = kagami(&cluster, &format!("{} --dry-run", line("by-command"))).await?;
    acls::await_exactly(&cluster, &before).await?;
    kagami(&cluster, &line("by-command")).await?;
    assert_eq!(readers(&cluster, "by-command").await?, ["alice"]);
    ensure!(preview.contains("ALLOW User:alice from * READ on TOPIC:LITERAL:by-command"), "{preview}");
    let told = api.expect(200, restore, json!({"as": "over-http", "point": point})).await?;
    assert_eq!(told["acls"], json!(["ALLOW User:alice from * READ on TOPIC:LITERAL:over-http"]));
    assert_eq!(readers(&cluster, "over-http").await?, ["alice"]);

    let refused = cluster.kagami("admin", &Vec::from_iter(line("public-orders").split(' '))).await?;
    ensure!(refused.code == 1 && refused.errors.contains("TOPIC:PREFIXED:public-"), "{}", refused.errors);
    api.expect(409, restore, json!({"as": "public-orders", "point": point})).await?;

    // Only the point still has the DENY.
    let for_all = Acl::allow("User:*", Read, Resource::Topic("*"));
    acls::set(&cluster, &[for_all.clone(), Acl::deny("User:bob", Read, ORDERS)]).await?;
    let denying = fresh_point(&cluster).await?;
    let deletion =
        DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC)]).with_timeout_ms(30_000);
    cluster.client(SASL, "admin")?.call_any(deletion.into(), 5).await?;
    acls::set(&cluster, &[for_all]).await?;
    api.expect(200, restore, json!({"as": "denied", "point": denying})).await?;
    assert_eq!(readers(&cluster, "denied").await?, ["alice"]);

    // No deleted permission comes back, and the old name is closed too. The operator then grants what is needed.
    acls::set(&cluster, &[]).await?;
    kagami(&cluster, &line(TOPIC)).await?;
    assert!(readers(&cluster, TOPIC).await?.is_empty());
    kagami(&cluster, "acl add --principal User:alice --operation read --topic orders").await?;
    kagami(
        &cluster,
        "acl remove --principal User:closed-by-restore --operation all --permission deny --topic orders",
    )
    .await?;
    acls::await_exactly(&cluster, &[Acl::allow("User:alice", Read, ORDERS)]).await?;
    assert_eq!(readers(&cluster, TOPIC).await?, ["alice"]);
    Ok(())
}

#[tokio::test]
async fn a_restored_topic_stays_closed_when_the_mirror_withdraws_the_acls_of_the_original() -> Result<()> {
    let s3 = S3::start()?;
    let (source, here) = (small_cluster(), open_cluster(&s3));
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let (on_orders, other) =
        (on_prefix("User:alice", TOPIC), Acl::allow("User:bob", Describe, Resource::Group("g")));
    let copied = [on_orders.clone(), other.clone()];
    acls::set(&source, &copied).await?;
    create_with_a_record(&source).await?;
    acls::mirror(&here, "admin", source.bootstrap(SASL), source.settings(SASL, "admin")?, TOPIC).await?;
    acls::await_exactly(&here, &copied).await?;
    let point = fresh_point(&here).await?;
    kagami(&here, &format!("topic restore --topic orders --as orders-old --point {point}")).await?;
    assert_eq!(readers(&here, "orders-old").await?, ["alice"]);

    acls::set(&source, &[other]).await?;
    let is_withdrawn = || async { Ok((!acls::list(&here).await?.contains(&on_orders)).then_some(())) };
    eventually("the mirror deletes its ACL", LIMIT, is_withdrawn).await?;
    assert!(readers(&here, "orders-old").await?.is_empty());
    Ok(())
}
