//! The two sites of a dance: commands that meet trouble, and what the clusters show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock as _, SystemClock};
use protocol::mirror::describe_mirrors::DescribeMirrorsRequest;
use tokio::time::sleep;

use super::LIMIT;
use super::check::{Record, Remains, Site, records};
use super::defaults::Defaults;
use super::load::{PARTITIONS, TOPICS, TRANSACTIONAL};
use super::plan::{Disaster, Mode, Round, Trouble};
use super::readiness::{self, ARCHIVE};
use crate::client::{Client, text};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::interop::mirroring::active_controller;
use crate::interop::note;
use crate::process::{Outcome, last_lines};
use crate::proxy::Link;
use crate::sites::{BERLIN, PARIS, Running, Sites, salvage_directory};
use crate::status::{await_hold, await_sync};
use crate::transactional::read_to_end;
use crate::{salvage, segments};

pub const NAMES: [&str; 2] = [PARIS, BERLIN];
pub const STRICT: &str = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=1000";
const REPLICAS: i32 = 3;

pub struct Floor {
    sites: Sites,
    clusters: [Cluster; 2],
    pub source: Site,
    pub mode: Mode,
    /// What has happened to the source, until `repair`.
    disaster: Disaster,
    /// How long each verb took when it last met no trouble.
    took: BTreeMap<&'static str, Duration>,
    /// Commands that had to be given again.
    pub repeated: usize,
    /// Of the site that has made the topics.
    first_defaults: Defaults,
    /// How often a ready copy was compared with its source.
    pub checked_verdicts: usize,
}

impl Floor {
    /// Berlin copies from paris. Both sites call their mirror `dr`.
    pub async fn start(defaults: [Defaults; 2], mode: Mode) -> Result<Floor> {
        note(&format!("the brokers of {NAMES:?} have {defaults:?}"));
        let spec = ClusterSpec { linked_quorum: true, ..ClusterSpec::new(3, REPLICAS) }
            .with("transaction.abort.timed.out.transaction.cleanup.interval.ms", "200")
            // A frozen broker must lose its session.
            .with("broker.session.timeout.ms", "1500")
            // Twelve processes share one disk and perhaps two cores.
            .with("quorum.heartbeat.interval.ms", "150")
            .with("quorum.election.timeout.ms", "600")
            // Cuts must meet the borders of segments too.
            .with("log.roll.ms", "5000");
        let [paris, berlin] = defaults.map(|defaults| defaults.set_in(spec.clone()));
        let (sites, paris, berlin) = Sites::start(paris, berlin).await?;
        let mut client = Client::new(&paris.bootstrap());
        client.create_topic(ARCHIVE, 1, REPLICAS as i16, &[]).await?;
        for (topic, partitions) in TOPICS {
            // Their records have no keys.
            client.create_topic(topic, partitions, REPLICAS as i16, &[("cleanup.policy", "delete")]).await?;
        }
        let (clusters, disaster) = ([paris, berlin], Disaster::FalseAlarm);
        let mut floor = Floor {
            sites,
            clusters,
            source: 0,
            mode,
            disaster,
            took: BTreeMap::new(),
            repeated: 0,
            first_defaults: defaults[0],
            checked_verdicts: 0,
        };
        let source = format!(
            "--source {} --topic orders --topic payments --topic {ARCHIVE} {}",
            floor.sites.far_address(PARIS),
            if mode == Mode::Strict { STRICT } else { "" },
        );
        floor.command(1, "create", &source, None).await?;
        Ok(floor)
    }

    pub fn bootstraps(&self) -> [String; 2] {
        self.clusters.each_ref().map(Cluster::bootstrap)
    }

    fn client(&self, site: Site) -> Client {
        Client::new(&self.clusters[site].bootstrap())
    }

    fn nodes(&self, site: Site) -> Vec<i32> {
        [self.clusters[site].controllers(), self.clusters[site].brokers()].concat()
    }

    pub fn strike(&mut self, disaster: Disaster) -> Result<()> {
        self.disaster = disaster;
        self.restore_link();
        if disaster == Disaster::SiteLost {
            self.nodes(self.source).into_iter().try_for_each(|id| self.clusters[self.source].kill(id))?;
        }
        Ok(())
    }

    pub fn repair(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.disaster, Disaster::FalseAlarm) == Disaster::SiteLost {
            self.nodes(self.source)
                .into_iter()
                .try_for_each(|id| self.clusters[self.source].start_node(id))?;
        }
        self.restore_link();
        Ok(())
    }

    fn restore_link(&self) {
        self.sites.set_link(if let Disaster::LinkCut(link) = self.disaster { link } else { Link::Open });
    }

    /// Gives a command until it succeeds: every command promises to go on from what the clusters show. The trouble
    /// meets the first attempt.
    pub async fn command(
        &mut self,
        at: Site,
        verb: &'static str,
        flags: &str,
        trouble: Option<&Round>,
    ) -> Result<()> {
        let (began, mut trouble) = (Instant::now(), trouble);
        while !self.attempt(at, verb, flags, trouble.take()).await? {
            ensure!(began.elapsed() < LIMIT, "{verb} has kept failing for {LIMIT:?}");
            sleep(Duration::from_millis(200) + began.elapsed() / 10).await;
        }
        Ok(())
    }

    /// `false`: the command has to be given again.
    pub async fn attempt(
        &mut self,
        at: Site,
        verb: &'static str,
        flags: &str,
        round: Option<&Round>,
    ) -> Result<bool> {
        let line = format!("mirror {verb} --cluster {} --mirror dr {flags}", NAMES[at]);
        let trouble = match round.filter(|round| round.trouble != Trouble::Nothing) {
            Some(round) => Some((round, self.victim(round).await?)),
            None => None,
        };
        let (began, running) = (Instant::now(), self.sites.spawn(&line)?);
        if let Some((round, victim)) = trouble {
            let usual = self.took.get(verb).copied().unwrap_or(Duration::from_millis(200));
            sleep(usual * round.after_percent / 100).await;
            self.cause(round, victim, &running).await?;
        }
        let Outcome { code, output, errors } = running.finish().await?;
        if code == 0 {
            self.took.extend(trouble.is_none().then(|| (verb, began.elapsed())));
            return Ok(true);
        }
        let was_killed = code == -1 && round.is_some_and(|round| round.trouble == Trouble::KillCommand);
        ensure!(was_killed || matches!(code, 1 | 3), "kagami {line}: exit code {code}:\n{output}{errors}");
        let why = if was_killed {
            "the kill".to_owned()
        } else {
            format!("exit code {code}: {}", last_lines(&errors))
        };
        note(&format!("  {verb} is given again after {why}"));
        self.repeated += 1;
        Ok(false)
    }

    async fn victim(&self, round: &Round) -> Result<(Site, i32)> {
        let hits_source = round.hits_source && self.disaster != Disaster::SiteLost;
        let site = if hits_source { self.source } else { 1 - self.source };
        if !matches!(round.trouble, Trouble::KillActiveController | Trouble::KillStandbyController) {
            return Ok((site, round.broker));
        }
        let active =
            || async { Ok(Some(active_controller(&self.clusters[site]).await?).filter(|id| *id > 0)) };
        let active = eventually("an active controller", LIMIT, active).await?;
        if round.trouble == Trouble::KillActiveController {
            return Ok((site, active));
        }
        let mut standbys = self.clusters[site].controllers();
        standbys.retain(|id| *id != active);
        Ok((site, standbys[round.broker as usize % standbys.len()]))
    }

    async fn cause(&mut self, round: &Round, (site, node): (Site, i32), command: &Running) -> Result<()> {
        let cluster = &mut self.clusters[site];
        match round.trouble {
            Trouble::Nothing => {}
            Trouble::KillCommand => command.signal("KILL")?,
            Trouble::KillBroker | Trouble::KillActiveController | Trouble::KillStandbyController => {
                cluster.kill(node)?;
                sleep(round.lasts).await;
                cluster.start_node(node)?;
            }
            Trouble::FreezeBroker => {
                cluster.pause(node)?;
                // Sometimes longer than the broker's session.
                sleep(3 * round.lasts).await;
                cluster.resume(node)?;
            }
            Trouble::CutOffBroker => {
                self.sites.set_quorum_link(NAMES[site], Link::SilentFor { pid: cluster.pid(node)? });
                // The fence proves the cut. From then on the broker answers with old metadata.
                let mut witness = Client::new(&cluster.broker_address(node % REPLICAS + 1));
                let fenced = witness.await_brokers(REPLICAS as usize - 1, LIMIT).await;
                fenced.with_context(|| format!("the controller does not fence broker {node}"))?;
                sleep(round.lasts).await;
                self.sites.set_quorum_link(NAMES[site], Link::Open);
            }
            Trouble::CutLink(link) => {
                self.sites.set_link(link);
                sleep(round.lasts).await;
                self.restore_link();
            }
        }
        Ok(())
    }

    /// The high watermark or the last stable offset of each partition. Waits until none is below its `least` offset.
    pub async fn ends(&self, site: Site, stable: bool, least: &[i64]) -> Result<Vec<i64>> {
        eventually(&format!("{} reaches the offsets {least:?}", NAMES[site]), LIMIT, || async {
            let (mut client, mut ends) = (self.client(site), Vec::new());
            for (topic, index) in PARTITIONS {
                ends.push(client.end_offset(topic, index, stable).await?);
            }
            ensure!(ends.iter().zip(least).all(|(end, least)| end >= least), "{ends:?}");
            Ok(Some(ends))
        })
        .await
    }

    /// What a consumer reads at a site from these offsets on, open transactions included.
    pub async fn read(&self, site: Site, offsets: &[i64]) -> Result<Vec<Record>> {
        let ends = self.ends(site, false, offsets).await?;
        eventually("the newest records", LIMIT, || async {
            let mut found = Vec::new();
            for (partition, (topic, index)) in PARTITIONS.into_iter().enumerate() {
                let (from, end) = (offsets[partition], Some(ends[partition]));
                for fetched in self.client(site).fetch_all(topic, index, from, end, false).await? {
                    found.extend(records(partition, &fetched.records)?);
                }
            }
            Ok(Some(found))
        })
        .await
    }

    /// Those records of transactions that a `read_committed` consumer does not get at the source.
    pub async fn hidden(&self, mut records: Vec<Record>) -> Result<Vec<Record>> {
        let (topic, index) = PARTITIONS[TRANSACTIONAL];
        let shown = BTreeSet::from_iter(read_to_end(&mut self.client(self.source), topic, index).await?);
        records.retain(|record| !shown.contains(&(record.offset, record.number.to_string())));
        Ok(records)
    }

    /// As the leaders tell them after a failover.
    pub async fn last_mirrored_offsets(&self, site: Site) -> Result<Vec<i64>> {
        eventually("the last mirrored offsets", LIMIT, || async {
            let (mut client, mut offsets) = (self.client(site), Vec::new());
            for (topic, index) in PARTITIONS {
                let leader = client.leader(topic, index).await?;
                let request =
                    DescribeMirrorsRequest { mirror_names: Some(vec![text("dr")]), ..Default::default() };
                let mirrors = client.connection(&leader).await?.ask(request).await?.mirrors.into_iter();
                let topics =
                    mirrors.flat_map(|mirror| mirror.topics).filter(|it| it.topic_name.as_str() == topic);
                let found = topics.flat_map(|it| it.partitions).find(|it| it.partition_index == index);
                let found = found.context("the leader does not describe its partition")?;
                ensure!(found.writable && found.last_mirrored_offset >= 0, "{found:?}");
                offsets.push(found.last_mirrored_offset);
            }
            Ok(Some(offsets))
        })
        .await
    }

    /// Waits until consumers of the copy can read all that the source has now, and `status` finds both sites healthy.
    /// The copy must then be ready and complete.
    pub async fn settle(&mut self) -> Result<()> {
        let batch = || self.first_defaults.borderline_batch(SystemClock::new().now_ms());
        readiness::write_to_archive(&self.client(self.source), &self.client(1 - self.source), batch).await?;
        let ends = self.ends(self.source, false, &[]).await?;
        self.ends(1 - self.source, true, &ends).await?;
        for (site, name) in NAMES.into_iter().enumerate() {
            if let Some(id) = self.nodes(site).into_iter().find(|id| !self.clusters[site].is_running(*id)) {
                bail!(
                    "node {id} of {name} has ended by itself: {}",
                    last_lines(&self.clusters[site].log(id))
                );
            }
            self.sites.run_until(&format!("status --cluster {name}"), |outcome| outcome.code == 0).await?;
        }
        if self.mode == Mode::Strict {
            self.await_sync("in_sync").await?;
            await_hold(&self.sites, NAMES[self.source], "holding").await?;
        }
        eventually("the copy is ready", LIMIT, || async { self.ensure_ready().await.map(Some) }).await?;
        self.check_ready_copy().await
    }

    pub async fn await_sync(&self, state: &str) -> Result<()> {
        await_sync(&self.sites, NAMES[1 - self.source], state).await.map(drop)
    }

    pub async fn await_blocked(&self) -> Result<()> {
        await_hold(&self.sites, NAMES[self.source], "blocked").await.map(drop)
    }

    /// The preview of a failover must say that nothing is lost.
    pub async fn ensure_claim(&self) -> Result<()> {
        let line = format!(
            "mirror failover --cluster {} --mirror dr --all --dry-run -o json",
            NAMES[1 - self.source]
        );
        let is_answered = |output: &str| {
            serde_json::from_str::<serde_json::Value>(output)
                .is_ok_and(|told| !told["groups_in_use"].is_null())
        };
        let preview = self.sites.run_until(&line, |it| it.code == 0 && is_answered(&it.output)).await?.output;
        ensure!(serde_json::from_str::<serde_json::Value>(&preview)?["nothing_lost"] == true, "{preview}");
        Ok(())
    }

    pub async fn ensure_ready(&self) -> Result<()> {
        let (_, status) = self.sites.json(&format!("status --cluster {}", NAMES[1 - self.source])).await?;
        let verdict = &status["mirrors"][0]["readiness"];
        ensure!(verdict["ready"] == true, "{verdict}");
        Ok(())
    }

    pub async fn check_ready_copy(&mut self) -> Result<()> {
        self.checked_verdicts += 1;
        readiness::ensure_complete(&self.client(self.source), &self.client(1 - self.source)).await
    }

    /// Gives the followers time to fetch the last records. Also fails if a node has logged a panic.
    pub async fn remains(&self) -> Result<Vec<Remains>> {
        for (site, cluster) in self.clusters.iter().enumerate() {
            for id in self.nodes(site) {
                if let Some(line) = cluster.log(id).lines().find(|line| line.contains("panicked")) {
                    bail!("node {id} of {}: {line}", NAMES[site]);
                }
            }
        }
        let began = Instant::now();
        loop {
            let all: Vec<Remains> = PARTITIONS
                .iter()
                .map(|(topic, index)| self.remains_of(topic, *index))
                .collect::<Result<_>>()?;
            let are_equal = |remains: &Remains| remains.replicas.windows(2).all(|pair| pair[0] == pair[1]);
            if all.iter().all(are_equal) || began.elapsed() > LIMIT / 3 {
                return Ok(all);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    fn remains_of(&self, topic: &str, index: i32) -> Result<Remains> {
        let mut remains = Remains::default();
        for (site, cluster) in self.clusters.iter().enumerate() {
            for id in cluster.brokers() {
                let directory = segments::partition_directory(&cluster.data_directory(id), topic, index);
                remains.replicas.push(segments::read(&directory)?);
                remains.salvage[site].extend(salvage::batches(
                    &salvage_directory(cluster, id),
                    topic,
                    index,
                )?);
            }
        }
        Ok(remains)
    }

    /// What an operator would look at after a failure.
    pub async fn show(&self) {
        for (name, cluster) in NAMES.into_iter().zip(&self.clusters) {
            note(&format!("{name}, with broker 1 in {}:", cluster.data_directory(1).display()));
            for verb in ["status", "mirror describe --mirror dr"] {
                if let Ok(outcome) = self.sites.run(&format!("{verb} --cluster {name}")).await {
                    outcome.output.lines().chain(outcome.errors.lines()).for_each(note);
                }
            }
        }
    }
}
