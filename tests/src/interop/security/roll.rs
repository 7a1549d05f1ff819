//! Six nodes go from plaintext to mutual TLS and to an authorizer, one restart at a time, while Java producers write.
//! These are the steps of docs/cluster/security.md.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Operation, Resource};
use protocol::Response;
use protocol::messages::CreateAclsRequest;
use tempfile::TempDir;
use tokio::process::Command;

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::http;
use crate::interop::note;
use crate::process::{Conversation, last_lines};
use crate::secured::dialer_of;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 3;
const SSL_PORT: i32 = 9690;
const LIMIT: Duration = Duration::from_secs(60);
const MODE: &str = "quorum.ssl.mode";
const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";

struct Roll {
    cluster: Cluster,
    keys: TempDir,
    admin: Client,
    producers: Conversation,
}

pub async fn case_47_six_nodes_are_secured_under_load() -> Result<()> {
    let mut roll = Roll::start().await?;
    let plaintext = roll.cluster.bootstrap();
    roll.ask(&format!("start anonymous {plaintext} /dev/null")).await?;

    roll.give_certificates()?;
    roll.restart_all(&[(MODE, "accept")]).await?;
    ensure!(roll.plaintext_connections().await? > 0, "the metric shows no plaintext connection");
    let admin = roll.client_settings("admin")?;
    let admin = pairs(&admin).into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    roll.admin = Client::with_dialer(&roll.ssl_bootstrap(), dialer_of(&admin)?);
    roll.start_producer("alice").await?;

    for id in roll.cluster.brokers() {
        roll.cluster.set_properties(id, &[("inter.broker.listener.name", "SSL")])?;
    }
    roll.restart_all(&[(MODE, "dial")]).await?;
    let none_left = || async { Ok((roll.plaintext_connections().await? == 0).then_some(())) };
    eventually("no plaintext connection is left", LIMIT, none_left).await?;

    roll.restart_all(&[
        (MODE, "required"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:CN=admin;User:CN=broker-1;User:CN=broker-2;User:CN=broker-3"),
        (OPEN_WITHOUT_ACL, "true"),
    ])
    .await?;

    roll.ask("stop anonymous").await?;
    roll.allow_alice().await?;
    for id in roll.cluster.brokers() {
        roll.cluster.set_properties(id, &[("listeners", &format!("SSL://{}", roll.ssl_address(id)))])?;
    }
    roll.restart_all(&[(OPEN_WITHOUT_ACL, "false")]).await?;

    roll.ask("stop alice").await?;
    let records = roll.ask("verify alice").await?;
    note(&format!("{records} records were acknowledged, and each is there once; no producer saw an error"));
    let refused = roll.start_producer("bob").await.err().context("bob writes without an ACL")?;
    ensure!(refused.to_string().contains("AuthorizationException"), "{refused}");
    Ok(())
}

fn pairs(properties: &str) -> Vec<(&str, &str)> {
    properties.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('=')).collect()
}

impl Roll {
    async fn start() -> Result<Roll> {
        let cluster = Cluster::start(ClusterSpec::new(3, 3))?;
        let mut command = Command::new(script("interop/java.sh"));
        command.args(["SteadyProducers", TOPIC, &PARTITIONS.to_string()]);
        let producers = Conversation::start("SteadyProducers.java", command)?;
        let mut admin = Client::new(&cluster.bootstrap());
        admin.await_brokers(3, LIMIT).await?;
        admin.create_topic(TOPIC, PARTITIONS, 3, &[]).await?;
        Ok(Roll { cluster, keys: TempDir::new()?, admin, producers })
    }

    async fn ask(&mut self, line: &str) -> Result<String> {
        self.producers.ask(line, 2 * LIMIT).await
    }

    fn ssl_address(&self, broker: i32) -> String {
        format!("{}:{}", self.cluster.host(), SSL_PORT + broker)
    }

    fn ssl_bootstrap(&self) -> String {
        self.cluster.brokers().into_iter().map(|id| self.ssl_address(id)).collect::<Vec<_>>().join(",")
    }

    fn certificate(&self, arguments: &[&str]) -> Result<String> {
        let directory = self.keys.path().display().to_string();
        let (code, said, errors) =
            self.cluster.kagami(&[&["certificate"], arguments, &["--dir", &directory]].concat())?;
        ensure!(code == 0, "kagami certificate {arguments:?}: {errors}");
        Ok(said)
    }

    fn client_settings(&self, user: &str) -> Result<String> {
        Ok(self.certificate(&["client", user])? + "security.protocol=SSL\n")
    }

    /// Each broker also gets an SSL listener, with the same keystore.
    fn give_certificates(&self) -> Result<()> {
        self.certificate(&["ca"])?;
        let cluster = &self.cluster;
        let node = |name: String| {
            self.certificate(&["node", &name, "--cluster-id", cluster.cluster_id(), "--host", cluster.host()])
        };
        for id in cluster.controllers() {
            cluster.set_properties(id, &pairs(&node(format!("controller-{id}"))?))?;
        }
        for id in cluster.brokers() {
            let lines = node(format!("broker-{id}"))?;
            let listeners =
                format!("PLAINTEXT://{},SSL://{}", cluster.broker_address(id), self.ssl_address(id));
            cluster.set_properties(id, &pairs(&lines))?;
            cluster.set_properties(id, &pairs(&lines.replace("quorum.ssl.", "ssl.")))?;
            cluster.set_properties(id, &[("listeners", &listeners), ("ssl.client.auth", "required")])?;
        }
        Ok(())
    }

    async fn start_producer(&mut self, user: &str) -> Result<String> {
        let file = self.keys.path().join(format!("{user}.properties"));
        fs::write(&file, self.client_settings(user)?)?;
        self.ask(&format!("start {user} {} {}", self.ssl_bootstrap(), file.display())).await
    }

    async fn allow_alice(&mut self) -> Result<()> {
        let acl = Acl::allow("User:CN=alice", Operation::All, Resource::Topic(TOPIC));
        let request = CreateAclsRequest::default().with_creations(vec![acl.creation()]);
        let deadline = tokio::time::Instant::now() + LIMIT;
        loop {
            match self.admin.call_any(request.clone().into(), 3).await {
                Ok(Response::CreateAcls(answer)) if answer.results.iter().any(|r| r.error_code == 0) => {
                    return Ok(());
                }
                other if tokio::time::Instant::now() > deadline => bail!("CreateAcls: {other:?}"),
                _ => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Brokers and controllers take turns. So each kind of node meets the other kind one step ahead and behind.
    async fn restart_all(&mut self, changes: &[(&str, &str)]) -> Result<()> {
        for id in [1, 101, 2, 102, 103, 3] {
            let restarted = self.restart(id, changes).await;
            restarted.with_context(|| {
                format!("node {id} with {changes:?}: {}", last_lines(&self.cluster.log(id)))
            })?;
        }
        note(&format!("six nodes run with {}={}", changes[0].0, changes[0].1));
        Ok(())
    }

    async fn restart(&mut self, id: i32, changes: &[(&str, &str)]) -> Result<()> {
        self.cluster.set_properties(id, changes)?;
        self.cluster.stop(id)?;
        self.cluster.start_node(id)?;
        let address = &self.cluster.metrics_address(id);
        let is_ready = || async { Ok(http::get(address, "/readyz").await?.is_ok().then_some(())) };
        eventually("the node is ready", LIMIT, is_ready).await?;
        self.admin.await_isr(TOPIC, 3, LIMIT).await?;
        self.ask("progress").await.map(drop)
    }

    async fn plaintext_connections(&self) -> Result<i64> {
        let mut sum = 0;
        for id in self.cluster.controllers() {
            let metrics = http::get(&self.cluster.metrics_address(id), "/metrics").await?.body;
            let value =
                metrics.lines().find_map(|line| line.strip_prefix("kagami_quorum_plaintext_connections "));
            sum += value.context("no metric of plaintext connections")?.parse::<i64>()?;
        }
        Ok(sum)
    }
}
