//! Applications that production admits in another way than by a SCRAM user with copied ACLs.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Need::{Asynchronous, KafkaSource};
use super::{Mishap, harmful, harmless};
use crate::acls::SASL;
use crate::chaos::mishaps::judge::Rule;
use crate::chaos::mishaps::load::ORDERS;
use crate::chaos::mishaps::scene::{LIMIT, SHOP_TOPICS, Scene, restart};
use crate::client::{Client, error_name};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::secured::mirror::SCRAM_512;
use crate::secured::{Access, Protocol, dialer_of, password};
use crate::sites::{BERLIN, PARIS};

/// No mapping rule of the set-up fits a common name with a comma, so the principal is the whole subject.
const TILL: &str = "till,shop";
/// No ACL of the set-up covers a group of this name.
const CONNECT: &str = "connect-offsets";
const CLIENT_AUTH: &str = "listener.name.ssl.ssl.client.auth";
const MAPPING_RULES: &str = "listener.name.ssl.ssl.principal.mapping.rules";
const CREATE: &str = "acl add --principal User:shop --cluster --operation create";

pub const MISHAPS: &[Mishap] = &[
    harmful(
        "certificates-not-asked-for",
        step!(|scene| {
            add_till(scene).await?;
            set_at_standby(scene, CLIENT_AUTH, "none").await
        }),
        step!(|scene| set_at_standby(scene, CLIENT_AUTH, "required").await),
    )
    .noticed_within(20),
    harmful(
        "other-mapping-rules",
        step!(|scene| {
            add_till(scene).await?;
            set_at_standby(scene, MAPPING_RULES, "RULE:^CN=([a-z]+).*$/$1/").await
        }),
        step!(|scene| set_at_standby(scene, MAPPING_RULES, "-").await),
    )
    .noticed_within(20),
    harmful(
        "plain-user-missing",
        step!(|scene| {
            scene.grant("bob", &format!("{SHOP_TOPICS} --operation read")).await?;
            scene.further_clients.push(step!(|scene| read(scene.berlin.client(SASL, "bob")?).await));
            edit_standby(scene, "user_bob=", "user_eve=").await
        }),
        step!(|scene| edit_standby(scene, "user_eve=", "user_bob=").await),
    )
    .noticed_within(20),
    harmful(
        "application-is-super-user",
        step!(|scene| {
            scene.users.insert("root", password("root"));
            scene.set_password(PARIS, "create", "root", &password("root")).await?;
            scene.set_password(BERLIN, "create", "root", &password("root")).await?;
            scene.further_clients.push(step!(|scene| commit_as_root(&scene.berlin).await));
            scene.kagami(BERLIN, "mirror alter --mirror dr --config mirror.users.exclude=").await
        }),
        // The printed command has done all.
        step!(|scene| commit_as_root(&scene.berlin).await),
    )
    .noticed_within(20),
    harmful(
        "protocol-not-offered",
        step!(|scene| {
            scene
                .further_clients
                .push(step!(|scene| read(scene.berlin.client(Protocol::SaslSsl, "admin")?).await));
            edit_standby(scene, "SASL_SSL:SASL_SSL", "SASL_SSL:SASL_PLAINTEXT").await
        }),
        step!(|scene| edit_standby(scene, "SASL_SSL:SASL_PLAINTEXT", "SASL_SSL:SASL_SSL").await),
    )
    .noticed_within(20),
    harmful(
        "create-on-cluster",
        step!(|scene| {
            scene.further_clients.push(step!(|scene| create_topic_as_shop(scene).await));
            scene.kagami(PARIS, CREATE).await
        }),
        step!(|scene| scene.kagami(BERLIN, CREATE).await),
    )
    .noticed_within(20),
    harmful(
        "acl-rules-narrowed",
        step!(|scene| {
            scene.kagami(BERLIN, "mirror alter --mirror dr --config mirror.acl.include=TOPIC").await?;
            scene.set_password(BERLIN, "create", "web", &password("web")).await?;
            scene.add_application("web").await
        }),
        step!(|scene| scene.kagami(BERLIN, "mirror alter --mirror dr --config mirror.acl.include=").await),
    )
    .noticed_within(20),
    harmless("user-created-away-from-kafka", step!(|scene| return_with_new_user(scene).await))
        .needs(&[KafkaSource, Asynchronous]),
];

async fn read(client: Client) -> Result<()> {
    eventually("an application's read", LIMIT / 4, || async {
        client.another().end_offset(ORDERS, 0, false).await.map(Some)
    })
    .await
    .map(drop)
}

fn with_scram(cluster: &Access, user: &str) -> Result<Client> {
    let dialer = dialer_of(&cluster.scram_settings(SASL, SCRAM_512, user)?)?;
    Ok(Client::with_dialer(&cluster.bootstrap(SASL), dialer))
}

async fn add_till(scene: &mut Scene) -> Result<()> {
    scene.further_clients.push(step!(|scene| read(scene.berlin.client(Protocol::Ssl, TILL)?).await));
    scene.grant(r"'CN=till\,shop'", &format!("{SHOP_TOPICS} --operation read")).await
}

/// `root` is a super user only at production.
async fn commit_as_root(cluster: &Access) -> Result<()> {
    GroupOffset { group: CONNECT, topic: ORDERS }.commit(cluster.client(Protocol::Ssl, "root")?, 1, -1).await
}

async fn create_topic_as_shop(scene: &Scene) -> Result<()> {
    let (code, why) = with_scram(&scene.berlin, "shop")?.try_create_topic("shop-made", 1, 1, &[]).await?;
    ensure!(code == 0, "shop cannot create a topic: {} {why:?}", error_name(code));
    Ok(())
}

async fn set_at_standby(scene: &mut Scene, key: &str, value: &str) -> Result<()> {
    let cluster = &mut scene.berlin.cluster;
    for id in cluster.brokers() {
        cluster.set_properties(id, &[(key, value)])?;
        restart(cluster, id).await?;
    }
    Ok(())
}

async fn edit_standby(scene: &mut Scene, old: &str, new: &str) -> Result<()> {
    let cluster = &mut scene.berlin.cluster;
    for id in cluster.brokers() {
        let text = fs::read_to_string(cluster.properties(id))?;
        fs::write(cluster.properties(id), text.replace(old, new))?;
        restart(cluster, id).await?;
    }
    Ok(())
}

/// A cluster learns of a new permission, or of the end of the last operation, a moment later.
async fn when_accepted(scene: &Scene, line: &str) -> Result<String> {
    eventually(line, LIMIT, || async { scene.operator.succeed(line).await.map(Some) }).await
}

/// Production gets a new application while it runs at the standby. Before it goes back, the operator creates the users
/// that the dry run asks for. The application must then work at Kafka.
async fn return_with_new_user(scene: &Scene) -> Result<()> {
    const HOME: &str = "kagami mirror switchover --cluster paris --from berlin --carry-deletions-and-acls";
    scene.grant("mirror", &format!("{SHOP_TOPICS} --operation write,create")).await?;
    scene.grant("mirror", "--group '*' --operation read").await?;
    scene.grant("mirror", "--cluster --operation alter").await?;
    when_accepted(scene, "kagami mirror switchover --cluster berlin --from paris --yes").await?;
    scene.set_password(BERLIN, "create", "late", &password("late")).await?;
    scene.kagami(BERLIN, &format!("acl add --principal User:late --topic {ORDERS} --operation read")).await?;
    when_accepted(scene, "kagami mirror failback --cluster paris --from berlin --yes").await?;

    let told: Value =
        serde_json::from_str(&when_accepted(scene, &format!("{HOME} --dry-run -o json")).await?)?;
    let notes = told["preview"]["notes"].as_array().with_context(|| format!("no notes in {told}"))?;
    for note in notes.iter().filter(|note| note["text"].as_str().is_some_and(|it| it.contains("User:late"))) {
        if let Some(command) = note["command"].as_str().and_then(|line| line.strip_suffix(" NAME")) {
            scene
                .operator
                .succeed(&format!("{command} late --password-stdin <<<{}", password("late")))
                .await?;
        }
    }
    when_accepted(scene, &format!("{HOME} --yes")).await?;
    let outcome = read(with_scram(scene.paris.access(), "late")?).await;
    outcome.with_context(|| format!("at Kafka, after the notes {notes:?}")).context(Rule::HealthyIsTrue)
}
