//! Java's clients and openssl take the same steps at Kafka and at Kagami, and both clusters must pass.

use anyhow::{Context, Result, ensure};
use common::security::authority::Holder;
use protocol::messages::{DeleteTopicsRequest, MetadataRequest, TopicName};
use uuid::Uuid;

use super::attempts::{CLUSTER_DENIED, DONE, Java, TOPIC_DENIED};
use super::openssl;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::message;
use crate::rights::requests::name;
use crate::secured::mirror::{SCRAM_512, SESSION_KEY, SecuredMirror, admin};
use crate::secured::tls::{self, KEYSTORE, LIMIT};
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec, jaas};

const TOPIC: &str = "orders";
const RENAMED: &str = "renamed.pem";

/// The clusters have an authorizer and no ACL. `bob` is no super user.
pub async fn strict() -> Result<()> {
    // Only a request may load a changed keystore.
    let spec = tls::spec().with("ssl.reload.interval.ms", "3600000");
    let (kafka, ours) = tokio::try_join!(SecuredKafka::start(spec.clone()), Secured::start(spec))?;
    let java = &mut Java::start()?;
    for (cluster, access) in [("Kagami", &ours.access), ("Kafka", &kafka.access)] {
        strict_cases(java, access).await.context(cluster)?;
        note(&format!("{cluster} passes cases 2, 3, 5, 9, 10, 11, 27, 30 and 41"));
    }
    Ok(())
}

async fn strict_cases(java: &mut Java, access: &Access) -> Result<()> {
    tls::await_served(access, "server.pem").await?;
    let topic_id = admin(access)?.create_topic(TOPIC, 1, 1, &[]).await?;
    case_05_and_case_09_certificates_give_names(java, access).await?;
    case_27_bad_changes_of_users(java, access).await?;
    case_30_without_acls_only_super_users_pass(java, access).await?;
    case_41_absent_and_forbidden_topics(access, topic_id).await?;
    openssl::cases(access).await?;
    case_11_another_subject(java, access, "InvalidRequestException", openssl::RENEWED).await
}

/// The clusters have no authorizer, and take a certificate with another subject.
pub async fn lenient() -> Result<()> {
    let spec = SecuredSpec::new(1, 1)
        .with_scram_user(SCRAM_512, "alice")
        .with(SESSION_KEY, "3000")
        .with("ssl.allow.dn.changes", "true");
    let (kafka, ours) = tokio::try_join!(SecuredKafka::start(spec.clone()), Secured::start(spec))?;
    let java = &mut Java::start()?;
    for (cluster, access) in [("Kagami", &ours.access), ("Kafka", &kafka.access)] {
        case_38_acls_need_an_authorizer(java, access).await.context(cluster)?;
        case_11_another_subject(java, access, DONE, RENAMED).await.context(cluster)?;
        note(&format!("{cluster} passes cases 11 and 38"));
    }
    case_52_a_password_changes(java, &kafka, &ours).await
}

async fn case_05_and_case_09_certificates_give_names(java: &mut Java, access: &Access) -> Result<()> {
    for (user, issued, code) in tls::named_clients(access)? {
        let found = java.attempt(access, Protocol::Ssl, &tls::showing(access, issued)?, "count-acls").await?;
        let expected = if code == 0 { "0" } else { CLUSTER_DENIED };
        ensure!(found == expected, "User:{user}: {found} instead of {expected}");
    }
    Ok(())
}

async fn case_11_another_subject(java: &mut Java, access: &Access, answer: &str, served: &str) -> Result<()> {
    access.issue(RENAMED, &Holder::server("another", &[access.host()]))?;
    java.expect(access, "admin", &format!("set {KEYSTORE} {}", access.path(RENAMED).display()), answer)
        .await?;
    tls::await_served(access, served).await
}

async fn case_27_bad_changes_of_users(java: &mut Java, access: &Access) -> Result<()> {
    let expected = "UnacceptableCredentialException UnacceptableCredentialException \
                    UnsupportedSaslMechanismException DuplicateResourceException ResourceNotFoundException done";
    java.expect(access, "admin", "bad-users", expected).await
}

async fn case_30_without_acls_only_super_users_pass(java: &mut Java, access: &Access) -> Result<()> {
    java.expect(access, "admin", &format!("write {TOPIC} first"), DONE).await?;
    java.expect(access, "admin", &format!("read {TOPIC} 0"), "first").await?;
    java.expect(access, "bob", &format!("read {TOPIC} 0"), TOPIC_DENIED).await
}

async fn case_38_acls_need_an_authorizer(java: &mut Java, access: &Access) -> Result<()> {
    for verb in ["count-acls", "create-acl", "delete-acls"] {
        java.expect(access, "admin", verb, "SecurityDisabledException").await?;
    }
    Ok(())
}

async fn case_41_absent_and_forbidden_topics(access: &Access, forbidden: Uuid) -> Result<()> {
    let mut bob = access.connect(Protocol::SaslPlaintext, "bob", 1).await?;
    let mut by_name = Vec::new();
    for (topic, id, code) in [
        (Some("absent"), Uuid::nil(), 29),
        (Some(TOPIC), Uuid::nil(), 29),
        (None, Uuid::from_u128(99), 100),
        (None, forbidden, 29),
    ] {
        let found = message!(MetadataRequest { topics: Some[name: topic.map(name), topic_id: id] });
        let found = bob.ask(found).await?.topics;
        let deleted = message!(DeleteTopicsRequest {
            timeout_ms: 30_000, topics: [name: topic.map(name), topic_id: id]
        });
        let deleted = bob.ask(deleted).await?.responses;
        let told = format!("{found:?} {deleted:?}");
        let answers = found.into_iter().map(|one| (one.error_code, one.name, one.topic_id));
        let answers = answers.chain(deleted.into_iter().map(|one| (one.error_code, one.name, one.topic_id)));
        let expected: Vec<(i16, Option<TopicName>, Uuid)> = vec![(code, topic.map(name), id); 2];
        ensure!(answers.eq(expected), "case 41, {topic:?} {id}: {told}");
        by_name.extend(topic.map(|topic| told.replace(topic, "NAME")));
    }
    ensure!(by_name[0] == by_name[1], "case 41: {by_name:?}");
    Ok(())
}

/// Java's admin client knows no mirrors, so `kagami` gives the new password to the mirror.
async fn case_52_a_password_changes(java: &mut Java, source: &Access, here: &Access) -> Result<()> {
    let mirror = SecuredMirror { source, here, name: TOPIC };
    admin(source)?.create_topic(TOPIC, 1, 1, &[]).await?;
    mirror.create(Protocol::SaslSsl, SCRAM_512).await?;
    mirror.add().await?;
    let end = mirror.copies().await?;
    java.expect(source, "admin", "password alice changed", DONE).await?;
    mirror.shows(&[" FAILED ", "refused the user name or the password"]).await?;
    java.expect(source, "admin", &format!("write {TOPIC} meanwhile"), DONE).await?;
    mirror.alter(&[("sasl.jaas.config".to_owned(), jaas(SCRAM_512, "alice", "changed"))].into()).await?;
    mirror.shows(&["MIRRORING"]).await?;
    caught_up(&mut admin(source)?, &mut admin(here)?, TOPIC, 1, LIMIT).await?;
    java.expect(here, "admin", &format!("read {TOPIC} {end}"), "meanwhile").await
}
