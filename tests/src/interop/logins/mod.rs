//! Logins with credentials that an issuer gives for a while. Each issuer runs on loopback, and no scenario asks a cloud
//! or a metadata address.

pub mod iam;
mod kdc;
pub mod kerberos;
pub mod key_server;
mod msk;
pub mod tokens;

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::binary;
use crate::eventually::eventually;
use crate::process::{self, Outcome};
use crate::secured::mirror::{SecuredMirror, admin};
use crate::secured::{Protocol, Secured, SecuredSpec};

const LIMIT: Duration = Duration::from_secs(60);
const WAITS: &str = "waits for the issuer";

type Variables = Vec<(&'static str, String)>;

/// A person with a client file for the source, at the cluster that mirrors.
#[derive(Clone, Copy)]
struct Operator<'a> {
    mirror: SecuredMirror<'a>,
    /// The source's address for this login.
    address: &'a str,
    file: &'a str,
    variables: &'a Variables,
}

impl Operator<'_> {
    /// Gives the file as the last argument.
    async fn kagami(self, line: &str) -> Result<Outcome> {
        let file = self.mirror.here.write(&format!("{}-client.properties", self.mirror.name), self.file)?;
        let mut command = tokio::process::Command::new(binary("kagami")?);
        command.args(line.split(' ')).arg(file).envs(self.variables.iter().cloned());
        process::run(line, command, LIMIT).await
    }

    async fn create(self) -> Result<Outcome> {
        let (name, here) = (self.mirror.name, self.mirror.here.bootstrap(Protocol::Plaintext));
        let source = self.address;
        self.kagami(&format!(
            "mirror create --bootstrap-server {here} --mirror {name} --source {source} --mirror-config"
        ))
        .await
    }

    async fn is_refused(self, words: &[&str]) -> Result<()> {
        let outcome = self.create().await?;
        let said = format!("{} {}", outcome.output, outcome.errors);
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(outcome.code != 0 && words.iter().all(|word| said.contains(word)), "not {words:?}: {said}");
        Ok(())
    }

    /// The same file serves the command at the source, and a new mirror.
    async fn lists_and_mirrors(self) -> Result<()> {
        let name = self.mirror.name;
        admin(self.mirror.source)?.create_topic(name, 1, 1, &[]).await?;
        let listed =
            self.kagami(&format!("topic list --bootstrap-server {} --command-config", self.address)).await?;
        ensure!(listed.success("topic list")?.contains(name), "the command does not list {name}");
        self.create().await?.success("mirror create")?;
        self.mirror.add().await?;
        self.mirror.copies().await.map(drop)
    }
}

fn mirroring_cluster(variables: &Variables) -> SecuredSpec {
    let spec = SecuredSpec::new(1, 1).with("mirror.failed.retry.max.backoff.ms", "1000");
    variables.iter().fold(spec, |spec, (name, value)| spec.with_environment(name, value))
}

async fn restart_with(here: &mut Secured, lines: &[(&str, &str)]) -> Result<()> {
    let broker = here.cluster.brokers()[0];
    here.cluster.stop(broker)?;
    here.cluster.set_properties(broker, lines)?;
    here.cluster.start_node(broker)?;
    eventually("the broker serves", LIMIT, || async { admin(here)?.await_brokers(1, LIMIT).await.map(Some) })
        .await
}

/// The mirror copies while the issuer gives new credentials twice.
async fn outlives_its_credentials(mirror: SecuredMirror<'_>, issued: impl Fn() -> usize) -> Result<()> {
    let before = issued();
    eventually("new credentials, twice", LIMIT, || async {
        mirror.copies().await?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        Ok((issued() >= before + 2).then_some(()))
    })
    .await?;
    mirror.copies().await.map(drop)
}

/// An outage of the issuer is no failure of the partitions.
async fn waits_for_its_issuer(mirror: SecuredMirror<'_>) -> Result<()> {
    let described = mirror.shows(&[WAITS]).await?;
    ensure!(!described.contains("FAILED"), "{described}");
    Ok(())
}
