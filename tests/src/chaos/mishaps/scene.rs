//! Production at paris and its standby at berlin, with users, ACLs and a mirror as the manual sets them up.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;

use super::backup::process;
use super::case::Setup;
use super::catalogue::Step;
use super::load::{Load, MAILS, ORDERS};
use super::operator::Operator;
use super::source::{SUPER_USERS, Source};
use crate::acls::SASL;
use crate::bootstrap_listeners;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::eventually::eventually;
use crate::s3::S3;
use crate::secured::mirror::SCRAM_512;
use crate::secured::{ClientSettings, Protocol, Secured, SecuredKafka, SecuredSpec, password};
use crate::sites::{BERLIN, PARIS, Running, Sites};
use crate::small_disk::SmallDisk;
use crate::transactional::Producer;

pub const LIMIT: Duration = Duration::from_secs(60);
pub const SHOP_TOPICS: &str = "--topic shop- --pattern prefixed";
const DISK_BYTES: usize = 64 << 20;

pub struct Scene {
    pub setup: Setup,
    pub paris: Source,
    pub berlin: Secured,
    /// A further cluster that a mishap has started.
    pub rome: Option<Cluster>,
    /// It takes the place of the nodes of berlin, if the set-up says so.
    pub backup_run: Option<Running>,
    pub store: S3,
    /// Of the nodes of berlin, if the set-up has small disks.
    pub disks: BTreeMap<i32, SmallDisk>,
    pub sites: Sites,
    pub operator: Operator,
    pub load: Load,
    /// The users of the applications, with their passwords at production.
    pub users: BTreeMap<&'static str, String>,
    /// What the applications that have no entry in `users` do first after a failover.
    pub further_clients: Vec<Step>,
    /// What a versioned bucket would keep of the objects that a mishap has deleted or damaged.
    pub old_versions: Vec<(String, Bytes)>,
    pub open_transaction: Option<Producer>,
    /// The commands that the status has printed.
    pub advised: Vec<String>,
}

impl Scene {
    /// `properties` are for the nodes of berlin. `None`: the small disks cannot be mounted.
    pub async fn start(
        setup: Setup,
        kafka: Option<Rc<SecuredKafka>>,
        properties: &[(&str, &str)],
    ) -> Result<Option<Scene>> {
        let (sites, store) = (Sites::without_clusters()?, S3::start()?);
        let mut spec =
            properties.iter().fold(standby_spec(setup, &store), |it, (key, value)| it.with(key, value));
        let mut disks = BTreeMap::new();
        for id in (1..=spec.cluster.brokers).flat_map(|id| [id, 100 + id]).filter(|_| setup.small_disks) {
            let path = sites.directory().join(format!("disk-{id}"));
            let Some(disk) = SmallDisk::mount(path, DISK_BYTES)? else { return Ok(None) };
            spec.cluster.data.insert(id, disk.path.join("data"));
            spec.cluster.disk_fill = None;
            disks.insert(id, disk);
        }
        let paris = kafka.map_or_else(Source::format_kagami, |kafka| Ok(Source::Kafka(kafka)))?;
        let mut scene = Scene {
            setup,
            load: Load::new(paris.access().client(SASL, "admin")?),
            paris,
            berlin: Secured::format(spec)?,
            rome: None,
            backup_run: None,
            store,
            disks,
            operator: Operator::of(&sites),
            sites,
            users: BTreeMap::new(),
            further_clients: Vec::new(),
            old_versions: Vec::new(),
            open_transaction: None,
            advised: Vec::new(),
        };
        scene.connect_sites().await?;
        let standby = async { if setup.backup_run { Ok(()) } else { scene.berlin.launch().await } };
        tokio::try_join!(scene.paris.prepare(&scene.operator), standby)?;
        scene.begin_production().await?;
        scene.begin_mirroring().await?;
        Ok(Some(scene))
    }

    async fn connect_sites(&mut self) -> Result<()> {
        if self.setup.listeners {
            let first = self.paris.cluster().ok().map(|cluster| &*cluster);
            first.into_iter().chain([&self.berlin.cluster]).try_for_each(|it| add_listeners(it, first))?;
        }
        let (paris, link) = (self.paris.access(), self.paris.link_address());
        self.sites.add_link(PARIS, 1, &link, &paris.bootstrap(Protocol::SaslSsl)).await?;
        let with_tls = paris.settings(Protocol::SaslSsl, "admin")?;
        self.write_client_file(self.cluster_file(BERLIN, PARIS), &link, with_tls.clone())?;
        self.write_client_file(self.sites.directory().join("admin.properties"), &link, with_tls)?;
        let plain = paris.settings(SASL, "admin")?;
        self.write_client_file(self.cluster_file(PARIS, PARIS), &paris.bootstrap(SASL), plain.clone())?;
        for at in [PARIS, BERLIN] {
            self.write_client_file(
                self.cluster_file(at, BERLIN),
                &self.berlin.bootstrap(SASL),
                plain.clone(),
            )?;
        }
        let of_mirror = paris.scram_settings(Protocol::SaslSsl, SCRAM_512, "mirror")?;
        self.write_client_file(self.sites.directory().join("mirror.properties"), &link, of_mirror)
    }

    pub fn cluster_file(&self, at: &str, name: &str) -> PathBuf {
        self.sites.cluster_files(at).join(format!("{name}.properties"))
    }

    pub fn write_client_file(
        &self,
        path: PathBuf,
        bootstrap: &str,
        mut settings: ClientSettings,
    ) -> Result<()> {
        settings.insert("bootstrap.servers".to_owned(), bootstrap.to_owned());
        fs::create_dir_all(path.parent().context("a file without a folder")?)?;
        fs::copy(self.berlin.write_settings("client.properties", &settings)?, path)?;
        Ok(())
    }

    async fn begin_production(&mut self) -> Result<()> {
        self.set_password(PARIS, "create", "mirror", &password("mirror")).await?;
        self.grant("mirror", &format!("{SHOP_TOPICS} --operation read,describe-configs,alter-configs,alter"))
            .await?;
        self.grant("mirror", "--cluster --operation describe,describe-configs").await?;
        self.grant("mirror", "--group '*' --operation describe").await?;
        self.grant("mirror", "--topic __consumer_offsets --operation describe").await?;
        if !self.paris.is_kafka() {
            self.grant("mirror", "--mirror dr --operation alter").await?;
            self.grant("mirror", "--user-principal '*' --operation read").await?;
            self.grant("mirror", "--topic __mirror_commits- --pattern prefixed --operation read,alter")
                .await?;
        }
        self.add_application("shop").await?;
        self.create_topic(ORDERS, 2).await?;
        self.create_topic(MAILS, 1).await?;
        self.load.work().await
    }

    pub async fn begin_mirroring(&mut self) -> Result<()> {
        if self.setup.backup_run {
            return process::start(self, process::LONG_WINDOW_MS).await;
        }
        let mut flags = "--topic 'shop-.*' --config mirror.groups.sync.interval.ms=300".to_owned();
        if self.paris.is_kafka() {
            self.set_password(BERLIN, "create", "shop", &password("shop")).await?;
        } else {
            flags += " --config mirror.users.include=shop";
        }
        if self.setup.strict {
            flags += " --config mirror.sync.mode=strict --config mirror.sync.timeout.ms=2000";
        }
        self.create_mirror(BERLIN, "dr", &flags).await?;
        self.await_health().await
    }

    pub async fn create_mirror(&self, site: &str, name: &str, flags: &str) -> Result<()> {
        // No application uses the super user `root`.
        let decided = format!(
            "--config 'mirror.acl.source.super.users={SUPER_USERS}' --config mirror.users.exclude=root"
        );
        let line = format!(
            "mirror create --mirror {name} --source paris --mirror-config mirror.properties {decided} {flags}"
        );
        // The source's broker learns of a new permission a moment after its controller.
        eventually("a new mirror", LIMIT / 4, || async { self.kagami(site, &line).await.map(Some) }).await
    }

    pub async fn await_health(&self) -> Result<()> {
        self.operator.succeed("kagami status --cluster berlin --wait").await.map(drop)
    }

    /// The line is a verb, and then flags. The command must succeed.
    pub async fn kagami(&self, site: &str, line: &str) -> Result<()> {
        let (verb, flags) = line.split_at(line.find(" --").unwrap_or(line.len()));
        self.operator.succeed(&format!("kagami {verb} --cluster {site}{flags}")).await.map(drop)
    }

    /// The operator has read a dry run that the status printed, and now runs it for real.
    pub async fn confirm(&self, words: &str) -> Result<()> {
        let line = self.advised.iter().rfind(|line| line.contains(words));
        let line =
            line.with_context(|| format!("the status has not advised {words:?}, but {:?}", self.advised))?;
        self.operator.succeed(&line.replace(" --dry-run", " --yes")).await.map(drop)
    }

    /// Until the start or the end of the copy's first partition has reached the offset.
    pub async fn await_copy(&self, topic: &str, which: i64, offset: i64) -> Result<()> {
        match self.setup.backup_run {
            true => process::await_offset(self, topic, which, offset).await,
            false => self.client(BERLIN)?.await_offset(topic, 0, which, offset, LIMIT).await,
        }
    }

    pub fn client(&self, site: &str) -> Result<Client> {
        if site == PARIS { self.paris.access() } else { &self.berlin.access }.client(SASL, "admin")
    }

    /// At production.
    pub async fn grant(&self, user: &str, permission: &str) -> Result<()> {
        self.kagami(PARIS, &format!("acl add --principal User:{user} {permission}")).await
    }

    pub async fn set_password(&self, site: &str, verb: &str, user: &str, password: &str) -> Result<()> {
        self.kagami(site, &format!("user {verb} --user {user} --password-stdin <<<{password}")).await
    }

    pub async fn add_application(&mut self, user: &'static str) -> Result<()> {
        self.set_password(PARIS, "create", user, &password(user)).await?;
        self.users.insert(user, password(user));
        self.grant(user, &format!("{SHOP_TOPICS} --operation read,write")).await?;
        self.grant(user, "--group shop- --pattern prefixed --operation read").await?;
        self.grant(user, "--transactional-id shop- --pattern prefixed --operation write").await
    }

    /// At production, whose applications then write to it.
    pub async fn create_topic(&mut self, topic: &'static str, partitions: i32) -> Result<()> {
        self.client(PARIS)?.create_topic(topic, partitions, 1, &[]).await?;
        self.load.partitions.extend((0..partitions).map(|index| (topic, index)));
        Ok(())
    }
}

fn standby_spec(setup: Setup, store: &S3) -> SecuredSpec {
    let nodes = if setup.replicated { 3 } else { 1 };
    let mut spec = SecuredSpec::new(nodes, nodes)
        .with_authorizer()
        .with("broker.session.timeout.ms", "6000")
        .with("quorum.heartbeat.interval.ms", "200")
        .with("quorum.election.timeout.ms", "1500")
        .with("log.scrub.interval.ms", "3000")
        .with("mirror.bootstrap.wait.ms", "1000")
        .with("mirror.failed.retry.max.backoff.ms", "2000");
    if setup.tiered {
        spec.cluster = store
            .tiering(spec.cluster)
            .with("log.remote.storage.enable", "true")
            .with("remote.log.backup.compacted.enable", "true");
    }
    spec
}

/// Both listeners ask for SCRAM.
fn add_listeners(cluster: &Cluster, first: Option<&Cluster>) -> Result<()> {
    bootstrap_listeners::add(cluster, first)?;
    for id in cluster.brokers() {
        let mut text = fs::read_to_string(cluster.properties(id))?;
        for name in ["APPS", "BOOT"] {
            text = text.replace(&format!("{name}:PLAINTEXT"), &format!("{name}:SASL_PLAINTEXT"));
            text += &format!("listener.name.{}.sasl.enabled.mechanisms={SCRAM_512}\n", name.to_lowercase());
        }
        fs::write(cluster.properties(id), text)?;
    }
    Ok(())
}

/// Kills the nodes that run, and returns their ids.
pub fn kill_all(cluster: &mut Cluster) -> Result<Vec<i32>> {
    let mut nodes = [cluster.controllers(), cluster.brokers()].concat();
    nodes.retain(|id| cluster.is_running(*id));
    nodes.iter().try_for_each(|id| cluster.kill(*id))?;
    Ok(nodes)
}

/// Unlike `Cluster::stop`, it lets the other cases go on meanwhile.
pub async fn stop(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.signal(id, "TERM")?;
    cluster.await_exit(id).await
}

pub async fn restart(cluster: &mut Cluster, id: i32) -> Result<()> {
    stop(cluster, id).await?;
    cluster.start_node(id)
}
