//! A mirror copies ACLs: from a source that fails, from a hostile source, and between two clusters in both directions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use common::security::acl::Operation::*;
use common::security::acl::{Acl, Resource, wire};
use kagami_tests::acls::{
    self, SASL, await_exactly, await_obstacle, await_report, kagami, listing, small_cluster,
};
use kagami_tests::eventually::eventually;
use kagami_tests::raw;
use kagami_tests::secured::{ClientSettings, Secured, SecuredSpec};
use protocol::frame::peek_request_header;
use protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{AlterConfigsRequest, DescribeAclsResponse};
use protocol::{ApiKey, Request, decode_request, encode_response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use crate::support::{LIMIT, MIRROR_RESOURCE, batch, slots, values};

const ORDERS: Resource<'static> = Resource::Topic("orders");

#[derive(Clone)]
enum Reply {
    Whole(DescribeAclsResponse),
    /// The answer ends after the number of resources.
    Cut,
    Silence,
}

/// Stands in front of a source, and answers the DescribeAcls of the ACL sync itself.
struct Script {
    /// The last reply is repeated.
    replies: Mutex<Vec<Reply>>,
    asked: AtomicUsize,
}

async fn read_frame(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let mut body = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut body).await?;
    Ok(body)
}

impl Script {
    async fn serve(self: Arc<Self>, mut client: TcpStream, source: String) -> Result<()> {
        let mut source = TcpStream::connect(source).await?;
        loop {
            let request = read_frame(&mut client).await?;
            let (header, header_bytes) = peek_request_header(&request)?;
            // The survey of the clients lists the ACLs too, but does not name its cluster.
            let is_of_sync = header.api_key == ApiKey::DescribeAcls.code() && {
                let body = request[header_bytes..].to_vec().into();
                let listing = decode_request(ApiKey::DescribeAcls, header.api_version, body)?;
                matches!(listing, Request::DescribeAcls(asked) if wire::asker(&asked).is_some())
            };
            if !is_of_sync {
                source.write_all(&raw::frame(&request)).await?;
                client.write_all(&raw::frame(&read_frame(&mut source).await?)).await?;
                continue;
            }
            let mut replies = self.replies.lock().await;
            self.asked.fetch_add(1, Ordering::SeqCst);
            let reply = if replies.len() > 1 { replies.remove(0) } else { replies[0].clone() };
            let body = match reply {
                Reply::Whole(answer) => {
                    encode_response(&answer.into(), ApiKey::DescribeAcls, header.api_version)?.to_vec()
                }
                Reply::Cut => vec![0, 0, 0, 0, 0, 0, 0, 2],
                Reply::Silence => continue,
            };
            client
                .write_all(&raw::frame(&[&header.correlation_id.to_be_bytes()[..], &[0], &body].concat()))
                .await?;
        }
    }

    /// Ends when the mirror has asked for the last reply. The mirror has then dealt with all earlier replies.
    async fn play(&self, replies: Vec<Reply>) -> Result<()> {
        let mut current = self.replies.lock().await;
        let goal = self.asked.load(Ordering::SeqCst) + replies.len();
        *current = replies;
        drop(current);
        eventually("listings", LIMIT, || async {
            Ok((self.asked.load(Ordering::SeqCst) >= goal).then_some(()))
        })
        .await
    }
}

struct Stage {
    source: Secured,
    here: Secured,
    script: Arc<Script>,
    address: String,
    _slots: OwnedSemaphorePermit,
}

impl Stage {
    async fn start(here: SecuredSpec, at_source: &[Acl]) -> Result<Stage> {
        let source = SecuredSpec::new(1, 1);
        let _slots = slots::take(&[&source.cluster, &here.cluster]).await?;
        let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
        source.client(SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
        let listener = TcpListener::bind((source.host(), 0)).await?;
        let address = listener.local_addr()?.to_string();
        let script =
            Arc::new(Script { replies: Mutex::new(vec![Reply::Whole(listing(at_source))]), asked: 0.into() });
        let (serving, behind) = (script.clone(), source.cluster.broker_address(1));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(client, behind.clone()));
            }
        });
        Ok(Stage { source, here, script, address, _slots })
    }

    async fn mirror(&self, user: &str) -> Result<()> {
        acls::mirror(&self.here, user, self.address.clone(), ClientSettings::new(), "orders").await
    }
}

/// Mirror case 35.
#[tokio::test]
async fn case_58_only_two_whole_listings_and_the_delay_delete_a_copy() -> Result<()> {
    let all = [Acl::allow("User:alice", Read, ORDERS), Acl::allow("User:bob", Read, ORDERS)];
    let stage = Stage::start(small_cluster(), &all).await?;
    let Stage { here, script, .. } = &stage;
    acls::set(here, &all[1..]).await?;
    stage.mirror("admin").await?;
    await_exactly(here, &all).await?;
    kagami(here, "mirror alter --mirror dr --config request.timeout.ms=1000").await?;

    // After one empty listing, any failure that counted as a second listing would delete the copy.
    let (empty, error) =
        (Reply::Whole(listing(&[])), |code| Reply::Whole(listing(&[]).with_error_code(code)));
    script.play(vec![empty.clone(), Reply::Cut, Reply::Silence, Reply::Cut, error(54), error(31)]).await?;
    await_obstacle(here, "needs DESCRIBE on the cluster").await?;
    eventually("the command that grants the permission", LIMIT, || async {
        let told = here.kagami("admin", &["status", "-o", "json"]).await?.output;
        ensure!(told.contains("source_cluster_hidden") && told.contains("kafka-acls.sh"), "{told}");
        Ok(Some(()))
    })
    .await?;
    assert_eq!(acls::list(here).await?, all);

    kagami(here, "mirror alter --mirror dr --config mirror.acl.include=NONE --config request.timeout.ms=")
        .await?;
    await_obstacle(here, "NONE").await?;
    kagami(
        here,
        "mirror alter --mirror dr --config mirror.acl.sync.delete.delay.ms= --config mirror.acl.include=*",
    )
    .await?;
    script.play(vec![empty; 3]).await?;
    // The operator's own ACL stays.
    await_report(here, |told| told["round"]["to_delete"] == 1 && told["round"]["only_here"] == 1).await?;
    assert!(kagami(here, "mirror describe").await?.contains(&all[0].to_string()));
    assert_eq!(acls::list(here).await?, all);
    kagami(here, "mirror alter --mirror dr --config mirror.acl.sync.delete.delay.ms=200").await?;
    await_exactly(here, &all[1..]).await
}

#[tokio::test]
async fn a_source_that_cannot_list_its_acls_gets_the_advice_to_manage_them_at_the_standby() -> Result<()> {
    let stage = Stage::start(small_cluster(), &[]).await?;
    *stage.script.replies.lock().await = vec![Reply::Whole(listing(&[]).with_error_code(-1))];
    stage.mirror("admin").await?;
    await_obstacle(&stage.here, "Ranger, set mirror.acl.include=NONE").await?;
    kagami(&stage.here, "mirror alter --mirror dr --config mirror.acl.include=NONE").await?;
    acls::set(&stage.here, &[Acl::allow("User:alice", All, ORDERS)]).await?;
    eventually("a healthy status", LIMIT, || async { kagami(&stage.here, "status").await.map(Some) })
        .await
        .map(drop)
}

#[tokio::test]
async fn an_acl_of_an_unknown_kind_ends_no_round_and_opens_nothing_unseen() -> Result<()> {
    let known = Acl::allow("User:alice", Read, Resource::Group("billing"));
    let stage = Stage::start(small_cluster().with("allow.everyone.if.no.acl.found", "true"), &[]).await?;
    let (on_orders, denial) = (Acl::allow("User:bob", Read, ORDERS), Acl::deny("User:eve", Read, ORDERS));
    let mut told = listing(&[on_orders.clone(), on_orders.clone(), known.clone()]);
    told.resources[0].acls[0].operation = 99;
    told.resources[1].resource_type = 99;
    *stage.script.replies.lock().await = vec![Reply::Whole(told)];
    stage.mirror("admin").await?;
    await_exactly(&stage.here, &[known.clone(), on_orders.placeholder()]).await?;
    await_report(&stage.here, |told| told["round"]["skipped"] == 2).await?;
    let await_status = async |words: &str, is_open: bool| {
        eventually(words, LIMIT, || async {
            let told = stage.here.kagami("admin", &["status", "-o", "json"]).await?.output;
            ensure!(told.contains(words) && told.contains("resource_open") == is_open, "{told}");
            Ok(Some(()))
        })
        .await
    };
    await_status("an ACL of an unknown kind for User:bob on orders", false).await?;

    // Nobody here can tell which names this denial covers.
    let mut told = listing(&[denial, known.clone()]);
    told.resources[0].pattern_type = 99;
    stage.script.play(vec![Reply::Whole(told)]).await?;
    await_status("an ACL of an unknown kind for User:eve on orders", true).await
}

/// Mirror case 35.
#[tokio::test]
async fn case_59_threat_a_hostile_source_gets_no_power_over_the_cluster() -> Result<()> {
    let sent = [
        Acl::deny("User:*", All, Resource::Topic("*")),
        Acl::allow("User:alice", All, Resource::Cluster),
        Acl::allow("User:alice", All, Resource::Mirror("*")),
        Acl::deny("User:broker", All, ORDERS),
        Acl::allow("User:a\nb", Read, ORDERS),
    ];
    let mut spec = small_cluster().with("default.replication.factor", "2").with("min.insync.replicas", "2");
    spec.cluster.brokers = 2;
    let stage = Stage::start(spec, &sent).await?;
    stage.mirror("admin").await?;
    await_report(&stage.here, |told| told["round"]["skipped"] == 4).await?;
    await_exactly(&stage.here, &sent[..1]).await?;
    stage.source.client(SASL, "admin")?.produce("orders", 0, batch(&values("v", 3))).await?;
    // With two replicas as the minimum, the end moves only when the follower has the records too.
    eventually("the copy", LIMIT, || async {
        Ok((stage.here.client(SASL, "admin")?.end_offset("orders", 0, false).await? == 3).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_topic_whose_only_acl_names_a_super_user_is_closed_at_the_copy_too() -> Result<()> {
    let only = [Acl::allow("User:admin", All, ORDERS)];
    let stage = Stage::start(small_cluster().with("allow.everyone.if.no.acl.found", "true"), &only).await?;
    stage.mirror("admin").await?;
    await_report(&stage.here, |told| told["round"]["skipped"] == 1).await?;
    let told = stage.here.client(SASL, "alice")?.metadata(Some("orders")).await?;
    assert_eq!(told.topics[0].error_code, protocol::ErrorCode::TopicAuthorizationFailed.code());
    stage.script.play(vec![Reply::Whole(listing(&[]))]).await?;
    await_exactly(&stage.here, &[]).await
}

#[tokio::test]
async fn an_acl_that_the_rules_leave_out_closes_the_copied_topic_and_no_other() -> Result<()> {
    let stage = Stage::start(small_cluster().with("allow.everyone.if.no.acl.found", "true"), &[]).await?;
    let Stage { here, script, .. } = &stage;
    here.client(SASL, "admin")?.create_topic("local", 1, 1, &[]).await?;
    stage.mirror("admin").await?;
    kagami(here, "mirror alter --mirror dr --config mirror.acl.include=GROUP").await?;
    let refuses = async |topic: &str| -> Result<bool> {
        let told = here.client(SASL, "alice")?.metadata(Some(topic)).await?;
        Ok(told.topics[0].error_code == protocol::ErrorCode::TopicAuthorizationFailed.code())
    };
    // The first listing lets a round under the old rules end.
    let for_all = listing(&[Acl::allow("User:bob", Read, Resource::Topic("*"))]);
    script.play(vec![Reply::Whole(listing(&[])), Reply::Whole(for_all)]).await?;
    eventually("a closed topic", LIMIT, || async { Ok(refuses("orders").await?.then_some(())) }).await?;
    assert!(!refuses("local").await?);
    script.play(vec![Reply::Whole(listing(&[]))]).await?;
    await_exactly(here, &[]).await
}

#[tokio::test]
async fn threat_the_creator_of_a_mirror_gets_no_rights_from_an_own_source() -> Result<()> {
    let all = [
        Acl::allow("User:alice", All, Resource::Mirror("*")),
        Acl::allow("User:alice", All, Resource::Topic("*")),
    ];
    let stage = Stage::start(small_cluster(), &all[1..]).await?;
    let here = &stage.here;
    let is_refused = async |line: &str| -> Result<bool> {
        let outcome = here.kagami("alice", &line.split(' ').collect::<Vec<_>>()).await?;
        assert!(
            outcome.code == 0 || outcome.errors.contains("get ALTER on the cluster"),
            "{line}: {outcome:?}"
        );
        Ok(outcome.code != 0)
    };
    acls::set(here, &all[..1]).await?;
    assert!(
        is_refused("mirror create --mirror dr --source 127.0.0.1:1 --force --config mirror.acl.include=*")
            .await?
    );
    stage.mirror("alice").await?;
    await_obstacle(here, "mirror.acl.include is NONE").await?;
    assert!(is_refused("mirror alter --mirror dr --config mirror.acl.include=TOPIC").await?);
    // AlterConfigs removes the keys that it does not name, and the default of mirror.acl.include is *.
    let only = AlterableConfig::default()
        .with_name("bootstrap.servers".into())
        .with_value(Some(stage.address.clone().into()));
    let resource =
        AlterConfigsResource::default().with_resource_type(MIRROR_RESOURCE).with_resource_name("dr".into());
    let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![only])]);
    assert_eq!(acls::ask(here, "alice", request).await?.responses[0].error_code, 31);
    assert_eq!(stage.script.asked.load(Ordering::SeqCst), 0);

    kagami(here, "mirror alter --mirror dr --config mirror.acl.include=TOPIC").await?;
    await_exactly(here, &all).await?;
    assert!(is_refused("mirror alter --mirror dr --config bootstrap.servers=a:1").await?);
    assert!(!is_refused("mirror alter --mirror dr --config mirror.fetch.min.bytes=2").await?);

    // A mirror that is hidden must not pass for patterns that run.
    kagami(here, "mirror alter --mirror dr --config mirror.topics.include=new-.*").await?;
    let hiding = [Acl::deny("User:alice", Describe, Resource::Mirror("dr"))];
    acls::set(here, &[&all[..], &hiding[..]].concat()).await?;
    let source = stage.source.cluster.broker_address(1);
    let line = format!("mirror create --mirror dr --source {source} --dry-run");
    eventually("the refusal", LIMIT, || async {
        let told = here.kagami("alice", &line.split(' ').collect::<Vec<_>>()).await?;
        ensure!(told.code == 1 && told.errors.contains("mirror dr: MIRROR_AUTHORIZATION_FAILED"), "{told:?}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn no_acl_is_copied_while_the_brokers_are_no_super_users() -> Result<()> {
    let sent = [Acl::allow("User:alice", Read, ORDERS)];
    let stage = Stage::start(small_cluster().with("super.users", "User:admin"), &sent).await?;
    acls::set(&stage.here, &[Acl::allow("User:broker", ClusterAction, Resource::Cluster)]).await?;
    stage.mirror("admin").await?;
    await_obstacle(&stage.here, "super.users").await?;
    stage.script.play(vec![Reply::Whole(listing(&sent)); 2]).await?;
    assert!(!acls::list(&stage.here).await?.contains(&sent[0]));
    eventually("the reason", LIMIT, || async {
        let told = stage.here.kagami("admin", &["status", "-o", "json"]).await?;
        ensure!(told.output.contains("acls_not_copied"), "{told:?}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn two_clusters_that_mirror_each_other_bring_no_deleted_acl_back() -> Result<()> {
    let _slots = slots::take(&[&small_cluster().cluster; 2]).await?;
    let (east, west) = tokio::try_join!(Secured::start(small_cluster()), Secured::start(small_cluster()))?;
    let all = ["east", "west"].map(|topic| Acl::allow("User:alice", Read, Resource::Topic(topic)));
    tokio::try_join!(acls::set(&east, &all[..1]), acls::set(&west, &all[1..]))?;
    for (source, here, topic) in [(&east, &west, "east"), (&west, &east, "west")] {
        source.client(SASL, "admin")?.create_topic(topic, 1, 1, &[]).await?;
        acls::mirror(here, "admin", source.bootstrap(SASL), source.settings(SASL, "admin")?, topic).await?;
    }
    for here in [&east, &west] {
        await_report(here, |told| told["round"]["came_from_here"] == 1 && told["round"]["copied"] == 1)
            .await?;
    }
    kagami(&east, "acl remove --topic east").await?;
    await_exactly(&west, &all[1..]).await?;
    await_exactly(&east, &all[1..]).await
}

#[tokio::test]
async fn an_acl_that_production_has_revoked_does_not_return_through_another_mirror() -> Result<()> {
    let _slots = slots::take(&[&small_cluster().cluster; 2]).await?;
    let (source, here) = tokio::try_join!(Secured::start(small_cluster()), Secured::start(small_cluster()))?;
    let (from, login) = (source.bootstrap(SASL), source.command_config(SASL, "admin")?);
    let all = ["pay", "shop"].map(|topic| Acl::allow("User:alice", Read, Resource::Topic(topic)));
    acls::set(&source, &all[..1]).await?;
    for team in ["pay", "shop"] {
        source.client(SASL, "admin")?.create_topic(team, 1, 1, &[]).await?;
        kagami(
            &here,
            &format!(
                "mirror create {team} --source {from} --mirror-config {} --topic {team}",
                login.display()
            ),
        )
        .await?;
    }
    kagami(&here, "status --wait").await?;
    await_exactly(&here, &all[..1]).await?;
    kagami(&here, "mirror failover --mirror pay --all --yes").await?;
    kagami(&here, "acl remove --topic pay").await?;
    acls::set(&source, &all).await?;
    await_exactly(&here, &all[1..]).await
}

#[tokio::test]
async fn a_switchover_moves_the_newest_acls_and_revocations() -> Result<()> {
    // Only a round that the command asks for can bring an ACL. With a short session, step 1 refuses on a busy machine.
    let spec = || {
        small_cluster()
            .with("mirror.metadata.refresh.interval.ms", "3600000")
            .with("broker.session.timeout.ms", "9000")
    };
    let _slots = slots::take(&[&spec().cluster; 2]).await?;
    let (source, here) = tokio::try_join!(Secured::start(spec()), Secured::start(spec()))?;
    let mut client = source.client(SASL, "admin")?;
    client.create_topic("orders", 1, 1, &[]).await?;
    client.await_leaders("orders", 1).await?;
    acls::mirror(&here, "admin", source.bootstrap(SASL), source.settings(SASL, "admin")?, "orders").await?;
    let (from, login) = (source.bootstrap(SASL), source.command_config(SASL, "admin")?);
    let line = format!("mirror switchover --from {from} --from-config {} --max-pause 80s", login.display());
    let dry_run = format!("{line} --dry-run");
    let is_healthy = || async { kagami(&here, &dry_run).await.map(Some) };
    eventually("a healthy copy", LIMIT, is_healthy).await?;
    kagami(&here, "mirror alter --mirror dr --config mirror.acl.sync.delete.delay.ms=3600000").await?;
    eventually("a healthy copy with the new settings", LIMIT, is_healthy).await?;

    let all = ["User:alice", "User:bob"].map(|user| Acl::allow(user, Read, ORDERS));
    acls::set(&source, &all[..1]).await?;
    kagami(&here, &dry_run).await?;
    await_exactly(&here, &all[..1]).await?;
    acls::set(&source, &all[1..]).await?;
    kagami(&here, &line).await?;
    await_exactly(&here, &all[1..]).await
}

/// The standby has the ACLs of four readers, and the source has revoked the first `revoked` of them.
async fn with_revocations(revoked: usize) -> Result<(Stage, [Acl; 4])> {
    let all = ["User:a", "User:b", "User:c", "User:d"].map(|user| Acl::allow(user, Read, ORDERS));
    let stage = Stage::start(small_cluster(), &all).await?;
    stage.mirror("admin").await?;
    await_exactly(&stage.here, &all).await?;
    kagami(&stage.here, "mirror alter --mirror dr --config mirror.acl.sync.delete.delay.ms=3600000").await?;
    stage.script.play(vec![Reply::Whole(listing(&all[revoked..])); 4]).await?;
    Ok((stage, all))
}

#[tokio::test]
async fn an_operators_failover_applies_the_revocations_and_a_drill_or_a_detachment_does_not() -> Result<()> {
    let (stage, all) = with_revocations(1).await?;
    let here = &stage.here;
    let drill = ["mirror", "drill", "--mirror", "dr", "--yes", "--for", "1s"];
    eventually("a drill", LIMIT, || async { here.kagami("admin", &drill).await?.success("drill").map(Some) })
        .await?;
    assert_eq!(acls::list(here).await?, all);
    kagami(here, "mirror failover --mirror dr --all --yes").await?;
    await_exactly(here, &all[1..]).await?;
    ensure!(kagami(here, "mirror history").await?.contains("removes 1 ACL"));
    drop(stage);

    let (stage, all) = with_revocations(1).await?;
    kagami(&stage.here, "mirror failover --mirror dr --all --yes --detach").await?;
    assert_eq!(acls::list(&stage.here).await?, all);
    Ok(())
}

#[tokio::test]
async fn most_of_the_acls_stop_a_switchover_and_outlast_a_failover() -> Result<()> {
    let (stage, all) = with_revocations(3).await?;
    let (here, source) = (&stage.here, &stage.source);
    let (from, login) = (source.bootstrap(SASL), source.command_config(SASL, "admin")?);
    let line =
        format!("mirror switchover --from {from} --from-config {} --accept-differences", login.display());
    let refused = here.kagami("admin", &line.split(' ').collect::<Vec<_>>()).await?;
    ensure!(refused.code == 1 && refused.errors.contains("--no-carry-deletions-and-acls"), "{refused:?}");
    kagami(here, "mirror failover --mirror dr --all --yes").await?;
    assert_eq!(acls::list(here).await?, all);
    let status = here.kagami("admin", &["status"]).await?.output;
    ensure!(status.contains(&all[0].to_string()) && status.contains("kagami acl remove"), "{status}");
    Ok(())
}

#[tokio::test]
async fn a_denial_stays_while_its_replacement_finds_no_room() -> Result<()> {
    let old = [Acl::allow("User:*", Read, ORDERS), Acl::deny("User:bob", Read, ORDERS)];
    let stage = Stage::start(small_cluster().with("max.acls", "2"), &old).await?;
    stage.mirror("admin").await?;
    await_exactly(&stage.here, &old).await?;
    let new = [old[0].clone(), Acl::deny("User:alice", All, ORDERS), Acl::deny("User:bob", All, ORDERS)];
    stage.script.play(vec![Reply::Whole(listing(&new)); 4]).await?;
    await_obstacle(&stage.here, "max.acls").await?;
    await_exactly(&stage.here, &old).await
}

#[test]
fn the_list_of_a_cluster_that_is_full_of_acls_can_be_read() -> Result<()> {
    let mut full = listing(&[Acl::allow("User:alice", Read, ORDERS)]);
    full.resources = vec![full.resources[0].clone(); 200_000];
    let frame = protocol::encode_response_frame(&full.into(), 3, 0)?;
    protocol::decode_response(ApiKey::DescribeAcls, 3, frame)?;
    Ok(())
}
