//! A mirror of one topic between two secured clusters, driven by the operator's command. The source is ours in the
//! tests and Kafka in a scenario, and both must pass the same steps.

use std::time::Duration;

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Filter, Operation, Resource};
use common::security::sasl::{Credentials, Mechanism, Stretch};
use protocol::Request;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::{AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest};
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use super::{Access, ClientSettings, Protocol, jaas};
use crate::client::{Client, text};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::mirroring::caught_up;
use crate::transactional::batch_of;

pub const SCRAM_512: &str = "SCRAM-SHA-512";
/// A source with this key notices a changed password on connections that are open already.
pub const SESSION_KEY: &str = "listener.name.sasl_ssl.scram-sha-512.connections.max.reauth.ms";
const USER: &str = "alice";
const PRINCIPAL: &str = "User:alice";
const LIMIT: Duration = Duration::from_secs(60);

pub type Right<'a> = (Operation, Resource<'a>);

/// What docs/standby/set-up.md lists, for a topic and a group of this name.
pub fn rights(name: &str) -> [Right<'_>; 6] {
    [
        (Operation::DescribeConfigs, Resource::Topic(name)),
        (Operation::Read, Resource::Topic(name)),
        (Operation::Describe, Resource::Cluster),
        (Operation::Describe, Resource::Topic("__consumer_offsets")),
        (Operation::Describe, Resource::Group(name)),
        (Operation::DescribeConfigs, Resource::Cluster),
    ]
}

pub fn admin(cluster: &Access) -> Result<Client> {
    cluster.client(Protocol::SaslSsl, "admin")
}

/// The mirror, its topic and a group have the same name. The mirror's user is alice.
#[derive(Clone, Copy)]
pub struct SecuredMirror<'a> {
    pub source: &'a Access,
    pub here: &'a Access,
    pub name: &'a str,
}

impl SecuredMirror<'_> {
    /// Runs the command until it succeeds: brokers hear of a new right or a new mirror a little later.
    pub async fn command(self, arguments: &[&str]) -> Result<String> {
        let arguments = [arguments, &["--mirror", self.name]].concat();
        eventually(&arguments.join(" "), LIMIT, || async {
            self.here.kagami("admin", &arguments).await?.success("kagami").map(Some)
        })
        .await
    }

    pub fn file(self, settings: &ClientSettings) -> Result<String> {
        Ok(self.here.write_settings(&format!("{}.properties", self.name), settings)?.display().to_string())
    }

    /// Also where a check fails: some tests need such a mirror.
    pub async fn create(self, protocol: Protocol, mechanism: &str) -> Result<()> {
        self.create_at(&self.source.bootstrap(protocol), protocol, mechanism).await
    }

    /// With the login of the source, and another address.
    pub async fn create_at(self, source: &str, protocol: Protocol, mechanism: &str) -> Result<()> {
        let file = self.file(&self.source.scram_settings(protocol, mechanism, USER)?)?;
        let often = "mirror.groups.sync.interval.ms=100";
        self.command(&[
            "mirror",
            "create",
            "--force",
            "--source",
            source,
            "--mirror-config",
            &file,
            "--config",
            often,
        ])
        .await?;
        Ok(())
    }

    pub async fn alter(self, settings: &ClientSettings) -> Result<()> {
        self.command(&["mirror", "alter", "--mirror-config", &self.file(settings)?]).await.map(drop)
    }

    pub async fn add(self) -> Result<()> {
        self.command(&["mirror", "add", "--topic", self.name]).await.map(drop)
    }

    /// Waits until `mirror describe` prints all these words.
    pub async fn shows(self, words: &[&str]) -> Result<String> {
        eventually(&format!("{words:?} in the description of {}", self.name), LIMIT, || async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let described = self.command(&["mirror", "describe"]).await?;
            ensure!(words.iter().all(|word| described.contains(word)), "{described}");
            Ok(Some(described))
        })
        .await
    }

    pub async fn write_at_source(self, records: usize) -> Result<()> {
        let values: Vec<String> = (0..records).map(|number| format!("{number:01000}")).collect();
        let batch = batch_of(BatchBuilder::new(), &values);
        eventually("a write at the source", LIMIT, || async {
            let produced = admin(self.source)?.produce(self.name, 0, batch.clone()).await?;
            ensure!(produced.error_code == 0, "{produced:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Writes at the source and waits for the copy. Gives the end of both logs.
    pub async fn copies(self) -> Result<i64> {
        self.write_at_source(200).await?;
        Ok(caught_up(&mut admin(self.source)?, &mut admin(self.here)?, self.name, 1, LIMIT).await?[0])
    }

    async fn change_source(self, request: Request) -> Result<()> {
        eventually(request.key().name(), LIMIT, || async {
            let answer = admin(self.source)?.call_any(request.clone(), i16::MAX).await?;
            ensure!(first_error(&answer).is_none(), "{answer:?}");
            Ok(Some(()))
        })
        .await
    }

    pub async fn grant(self, rights: &[Right<'_>]) -> Result<()> {
        let acls = rights
            .iter()
            .map(|(operation, resource)| Acl::allow(PRINCIPAL, *operation, *resource).creation());
        self.change_source(CreateAclsRequest::default().with_creations(acls.collect()).into()).await
    }

    /// Repeats `create --dry-run` until the check of rights has this result, and its detail has these words.
    pub async fn await_check(self, result: &str, words: &str) -> Result<Value> {
        let file = self.file(&self.source.scram_settings(Protocol::SaslSsl, "PLAIN", USER)?)?;
        let (name, source) = (self.name, self.source.bootstrap(Protocol::SaslSsl));
        let line =
            format!("mirror create --mirror {name} --source {source} --topic {name} --dry-run -o json");
        let arguments: Vec<&str> = line.split(' ').chain(["--mirror-config", &file]).collect();
        eventually(&format!("the check of rights says {result}"), LIMIT, || async {
            let outcome = self.here.kagami("admin", &arguments).await?;
            let page: Value = serde_json::from_str(&outcome.output)?;
            let mut rights =
                page["checks"].as_array().into_iter().flatten().filter(|row| row["check"] == "rights");
            ensure!(
                rights.any(|row| row["result"] == result && row["detail"].to_string().contains(words)),
                "{page}"
            );
            ensure!(outcome.code == i32::from(result == "failed"), "{page}");
            Ok(Some(page))
        })
        .await
    }

    /// Makes the topic, and gives all rights except DESCRIBE_CONFIGS. Returns the command that the check advises.
    pub async fn remedy_for_one_missing_right(self) -> Result<String> {
        admin(self.source)?.create_topic(self.name, 1, 1, &[]).await?;
        self.grant(&rights(self.name)[1..]).await?;
        let lacks = format!("{PRINCIPAL} may not DESCRIBE_CONFIGS on {}", self.name);
        Ok(self.await_check("failed", &lacks).await?["next"][0].as_str().unwrap_or_default().to_owned())
    }

    /// Changes the mirror's user to one without permissions. Returns the commands that `mirror alter` advises.
    pub async fn remedies_for_another_user(self, user: &str) -> Result<Vec<String>> {
        let file = self.file(&self.source.scram_settings(Protocol::SaslSsl, "PLAIN", user)?)?;
        let alter = ["mirror", "alter", "--mirror", self.name, "--mirror-config", &file];
        let told = self.here.kagami("admin", &alter).await?;
        let commands = told.errors.lines().filter_map(|line| line.split_once("as its administrator: "));
        let commands = Vec::from_iter(commands.map(|(_, command)| command.to_owned()));
        ensure!(told.code == 0 && !commands.is_empty(), "{told:?}");
        Ok(commands)
    }

    /// Waits for a finding of this mirror with this code, and returns its first command.
    pub async fn await_remedy(self, code: &str) -> Result<String> {
        eventually(code, LIMIT, || async {
            let told = self.here.kagami("admin", &["status", "-o", "json"]).await?;
            let status: Value = serde_json::from_str(&told.output)?;
            let mut findings = status["findings"].as_array().into_iter().flatten();
            let found = findings.find(|one| one["code"] == code && one["mirror"] == self.name);
            ensure!(found.is_some(), "{}", status["findings"]);
            Ok(found.and_then(|one| one["remedy"][0]["command"].as_str()).map(str::to_owned))
        })
        .await
    }

    /// The user begins without rights and gets the rights one by one. The mirror names each missing right, and works
    /// with all of them.
    pub async fn needs_exactly_the_documented_rights(self) -> Result<()> {
        admin(self.source)?.create_topic(self.name, 1, 1, &[]).await?;
        self.write_at_source(10).await?;
        let group = GroupOffset { group: self.name, topic: self.name };
        group.commit(admin(self.source)?, 7, 0).await?;
        self.grant(&[(Operation::Describe, Resource::Topic(self.name))]).await?;
        self.add().await?;
        let complaints = [
            "the permission DESCRIBE_CONFIGS",
            "TOPIC_AUTHORIZATION_FAILED",
            "lacks DESCRIBE on the cluster",
            "lacks DESCRIBE on topic __consumer_offsets",
            "GROUP_AUTHORIZATION_FAILED",
        ];
        // The copy works without the last right, which is for quotas.
        for (right, complaint) in rights(self.name).into_iter().zip(complaints) {
            self.shows(&[complaint, "no sync has been complete"]).await?;
            self.grant(&[right]).await?;
        }
        self.copies().await?;
        group.becomes(admin(self.here)?, 7).await?;
        self.shows(&["MIRRORING", "the last complete sync"]).await.map(drop)
    }

    /// The source hides the topic for a while. The copy is neither released nor cut, and its lag is not shown as 0.
    pub async fn outlasts_a_hidden_topic(self) -> Result<()> {
        let end = self.copies().await?;
        let denial = Acl::deny(PRINCIPAL, Operation::All, Resource::Topic(self.name));
        self.change_source(CreateAclsRequest::default().with_creations(vec![denial.creation()]).into())
            .await?;
        self.shows(&["TOPIC_AUTHORIZATION_FAILED", &format!("lacks DESCRIBE on topic {}", self.name)])
            .await?;
        // Each new topic proves another listing. A deleted topic counts as gone after two listings.
        for witness in ["witness-1", "witness-2", "witness-3"] {
            self.grant(&rights(witness)).await?;
            admin(self.source)?.create_topic(witness, 1, 1, &[]).await?;
            self.command(&["mirror", "add", "--topic", witness]).await?;
            admin(self.here)?.await_leaders(witness, 1).await?;
        }
        eventually("a read-only copy with an unknown lag", LIMIT, || async {
            let rows = self.command(&["mirror", "describe", "--json", "--topic", self.name]).await?;
            let rows: Value = serde_json::from_str(&rows)?;
            ensure!(
                rows[0]["state"] == "MIRRORING" && rows[0]["writable"] == false && rows[0]["lag"] == -1,
                "{rows}"
            );
            Ok(Some(()))
        })
        .await?;
        ensure!(admin(self.here)?.end_offset(self.name, 0, false).await? == end, "the copy was cut");
        let verified = self
            .here
            .kagami("admin", &["mirror", "verify", "--mirror", self.name, "--topic", self.name])
            .await?;
        ensure!(
            verified.code != 0 && format!("{verified:?}").contains("TOPIC_AUTHORIZATION_FAILED"),
            "{verified:?}"
        );
        let filters = vec![Filter::exactly(&denial).deletion()];
        self.change_source(DeleteAclsRequest::default().with_filters(filters).into()).await?;
        self.copies().await.map(drop)
    }

    /// The password changes at the source, and later here.
    pub async fn follows_a_changed_password(self) -> Result<()> {
        let hash = Mechanism::ScramSha512.scram_hash().expect("a mechanism of SCRAM");
        let stretch = Stretch { hash, salt: b"another salt".to_vec(), iterations: 4096 };
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text(USER))
            .with_mechanism(hash.wire_code())
            .with_iterations(4096)
            .with_salted_password(stretch.run(&Credentials::new(USER, "changed")).expose().to_vec().into())
            .with_salt(stretch.salt.into());
        self.change_source(
            AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]).into(),
        )
        .await?;
        self.shows(&[" FAILED ", "authentication failed", "refused the user name or the password"]).await?;
        self.alter(&[("sasl.jaas.config".to_owned(), jaas(SCRAM_512, USER, "changed"))].into()).await?;
        self.copies().await?;
        self.shows(&["MIRRORING"]).await.map(drop)
    }
}
