//! ACLs on real nodes: the decision, the three requests, the start of a cluster, and `kagami acl`.

use anyhow::{Result, ensure};
use common::security::acl::Operation::*;
use common::security::acl::{Acl, Filter, Host, Resource};
use kagami_tests::acls::{self, SASL, ask, kagami, small_cluster};
use kagami_tests::client::{text, topic_name};
use kagami_tests::eventually::eventually;
use kagami_tests::http;
use kagami_tests::secured::{Protocol, Secured, SecuredSpec};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeProducersRequest};

use super::{await_line, format, start};
use crate::support::LIMIT;

const ORDERS: Resource<'static> = Resource::Topic("orders");

/// DescribeProducers needs READ, and names the topic.
async fn may_read(here: &Secured, user: &str) -> Result<bool> {
    let topic = TopicRequest::default().with_name(topic_name("orders")).with_partition_indexes(vec![0]);
    let answer = ask(here, user, DescribeProducersRequest::default().with_topics(vec![topic])).await?;
    Ok(answer.topics[0].partitions[0].error_code != 29)
}

async fn create(here: &Secured, creations: Vec<AclCreation>) -> Result<Vec<i16>> {
    let answer = ask(here, "admin", CreateAclsRequest::default().with_creations(creations)).await?;
    Ok(answer.results.iter().map(|result| result.error_code).collect())
}

async fn delete_all(here: &Secured) -> Result<i16> {
    let request = DeleteAclsRequest::default().with_filters(vec![Filter::default().deletion()]);
    Ok(ask(here, "admin", request).await?.filter_results[0].error_code)
}

async fn await_page(here: &Secured, node: i32, path: &str, status: u16, words: &str) -> Result<()> {
    eventually(path, LIMIT, || async {
        let page = http::get(&here.cluster.metrics_address(node), path).await?;
        ensure!(page.status == status && page.body.contains(words), "{}", page.body);
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn case_30_case_31_case_32_the_default_rule_and_deny() -> Result<()> {
    let (_slots, mut here) = start(small_cluster()).await?;
    here.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    assert!(!may_read(&here, "alice").await? && may_read(&here, "admin").await?);
    await_line(&here, 1, "Principal = User:alice is Denied operation = READ from host = 127.").await?;

    let both = [Acl::allow("User:alice", All, ORDERS), Acl::deny("User:alice", Read, ORDERS)];
    acls::set(&here, &both).await?;
    assert!(!may_read(&here, "alice").await?);
    assert_eq!(here.client(SASL, "alice")?.topic("orders").await?.partitions.len(), 1);

    here.cluster.stop(1)?;
    here.cluster.set_properties(1, &[("allow.everyone.if.no.acl.found", "true")])?;
    here.cluster.start_node(1)?;
    let first_answer =
        eventually("the broker answers", LIMIT, || async { may_read(&here, "alice").await.map(Some) });
    assert!(!first_answer.await?, "a broker must not answer before it has the ACLs");
    acls::set(&here, &[]).await?;
    assert!(may_read(&here, "alice").await?);
    acls::set(&here, &[Acl::allow("User:bob", Write, ORDERS)]).await?;
    assert!(!may_read(&here, "alice").await?);
    Ok(())
}

#[tokio::test]
async fn case_37_bad_items_are_refused_and_good_items_exist() -> Result<()> {
    let (_slots, here) = start(small_cluster()).await?;
    let good = Acl::allow("User:alice", Read, ORDERS);
    let mut items = vec![
        good.creation().with_resource_type(4),
        good.creation().with_resource_name(text("")),
        good.creation().with_resource_name(text(&"a".repeat(1_025))),
        good.creation().with_resource_pattern_type(2),
        good.creation().with_principal(text("alice")),
    ];
    items.extend(
        ["", "10.0.0.0/33", "a/8", "::ffff:10.0.0.0/104"].map(|host| good.creation().with_host(text(host))),
    );
    for code in [-1, 0, 1, 99] {
        items.extend([
            good.creation().with_resource_type(code),
            good.creation().with_resource_pattern_type(code),
        ]);
        items.extend([good.creation().with_operation(code), good.creation().with_permission_type(code)]);
    }
    let expected = [vec![42; items.len()], vec![0, 0]].concat();
    items.extend([good.creation(), good.creation()]);
    assert_eq!(create(&here, items).await?, expected);
    let unknown =
        DeleteAclsRequest::default().with_filters(vec![Filter::default().deletion().with_operation(0)]);
    assert_eq!(ask(&here, "admin", unknown).await?.filter_results[0].error_code, 42);
    assert_eq!(
        ask(&here, "admin", Filter::default().listing().with_pattern_type_filter(9)).await?.error_code,
        42
    );
    acls::await_exactly(&here, &[good]).await
}

#[tokio::test]
async fn case_38_without_an_authorizer_the_answer_is_security_disabled() -> Result<()> {
    let (_slots, here) = start(SecuredSpec::new(1, 1)).await?;
    assert_eq!(create(&here, vec![Acl::allow("User:alice", Read, ORDERS).creation()]).await?, [54]);
    assert_eq!(delete_all(&here).await?, 54);
    let listed = here.kagami("admin", &["acl", "list"]).await?;
    assert!(listed.code == 1 && listed.errors.contains("SECURITY_DISABLED"), "{listed:?}");
    Ok(())
}

#[tokio::test]
async fn threat_a_flood_of_acls_meets_two_limits() -> Result<()> {
    let (_slots, here) = start(small_cluster().with("max.acls", "10001")).await?;
    let many = |numbers: std::ops::Range<u32>| {
        numbers.map(|number| Acl::allow(&format!("User:{number}"), Read, ORDERS).creation()).collect()
    };
    assert_eq!(create(&here, many(0..10_001)).await?, vec![44; 10_001]);
    assert_eq!(create(&here, many(0..10_000)).await?, vec![0; 10_000]);
    assert_eq!(create(&here, many(9_999..10_002)).await?, [0, 0, 44]);
    assert_eq!(delete_all(&here).await?, 44);
    await_page(&here, here.cluster.controllers()[0], "/metrics", 200, "kagami_acls 10001").await
}

#[tokio::test]
async fn case_46_a_cluster_without_acls_starts_and_serves_super_users_first() -> Result<()> {
    let (_slots, mut here) = format(SecuredSpec::new(3, 3).with_authorizer()).await?;
    async fn await_code(here: &Secured, controller: i32, user: &str, code: i16) -> Result<()> {
        eventually("the controller's answer", LIMIT, || async {
            let mut connection =
                here.dialer(SASL, user)?.connect(&here.cluster.controller_address(controller)).await?;
            let answer = connection.ask(Filter::default().listing()).await?;
            ensure!(answer.error_code == code, "{answer:?}");
            Ok(Some(()))
        })
        .await
    }
    let controllers = here.cluster.controllers();
    here.cluster.start_node(controllers[0])?;
    await_code(&here, controllers[0], "admin", 0).await?;
    await_code(&here, controllers[0], "alice", 41).await?;
    for id in [&controllers[1..], &here.cluster.brokers()[..]].concat() {
        here.cluster.start_node(id)?;
    }
    for id in here.cluster.brokers() {
        await_page(&here, id, "/readyz", 200, "").await?;
    }
    for id in controllers {
        await_code(&here, id, "alice", 31).await?;
    }
    assert!(!may_read(&here, "alice").await?);
    Ok(())
}

#[tokio::test]
async fn a_broker_without_rights_says_so_and_is_not_ready() -> Result<()> {
    for (protocol, principal) in
        [(SASL, "User:broker"), (Protocol::Ssl, "User:broker"), (Protocol::Plaintext, "User:ANONYMOUS")]
    {
        let (_slots, here) =
            start(small_cluster().with("super.users", "User:admin").between_brokers(protocol)).await?;
        let cure = format!("add {principal} to super.users");
        await_page(&here, 1, "/readyz", 503, &cure).await?;
        await_line(&here, 1, &cure).await?;
        let right = Acl::allow(principal, ClusterAction, Resource::Cluster);
        acls::set(&here, &[Acl { host: Host::new("127.0.0.0/8"), ..right }]).await?;
        await_page(&here, 1, "/readyz", 200, "").await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_command_adds_lists_and_shows_what_it_removes() -> Result<()> {
    let (_slots, here) = start(small_cluster()).await?;
    kagami(&here, "acl add --principal User:alice --operation read --topic *").await?;
    kagami(&here, "acl add --principal User:bob --operation alter,describe-configs --mirror dr").await?;
    let on_mirror = |operation| Acl::allow("User:bob", operation, Resource::Mirror("dr"));
    let all =
        [Acl::allow("User:alice", Read, Resource::Topic("*")), on_mirror(Alter), on_mirror(DescribeConfigs)];
    acls::await_exactly(&here, &all).await?;
    assert_eq!(kagami(&here, "acl list --topic orders --json").await?.trim(), "[]");
    let effective = kagami(&here, "acl list --topic orders --effective").await?;
    assert!(effective.contains("User:alice") && effective.contains("operator"), "{effective}");
    let shown = kagami(&here, "acl remove --mirror dr --dry-run").await?;
    assert_eq!(shown.matches("User:").count(), 2, "{shown}");
    for (user, line, code, words) in [
        ("admin", "acl remove", 2, "--all"),
        ("admin", "acl remove --topic absent", 1, "no ACL matches"),
        ("admin", "acl add --principal alice --operation read --topic t", 2, "User:NAME"),
        ("admin", "acl add --principal User:a --operation write --group g", 2, "GROUP has only"),
        ("admin", "acl add --principal User:a --operation read --topic t --host laptop", 2, "not resolved"),
        ("alice", "acl list", 1, "CLUSTER_AUTHORIZATION_FAILED"),
        (
            "alice",
            "acl add --principal User:alice --operation all --cluster",
            1,
            "CLUSTER_AUTHORIZATION_FAILED",
        ),
    ] {
        let outcome = here.kagami(user, &line.split(' ').collect::<Vec<_>>()).await?;
        assert!(outcome.code == code && outcome.errors.contains(words), "{line}: {outcome:?}");
    }
    let end = r#"based on rule DefaultDeny event="security.refused" sent_on_by_broker=1"#;
    await_line(&here, here.cluster.controllers()[0], end).await?;
    let shown = kagami(&here, "acl remove --mirror dr --operation DescribeConfigs").await?;
    assert!(shown.contains("DESCRIBE_CONFIGS"), "{shown}");
    acls::await_exactly(&here, &all[..2]).await
}
