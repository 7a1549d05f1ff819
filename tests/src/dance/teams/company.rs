//! Two sites with one mirror for each team, and what must hold for each team after each change of sides.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use serde_json::Value;

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::dance::LIMIT;
use crate::dance::floor::{NAMES, nodes};
use crate::dance::late_topics::probe;
use crate::dance::operator::ask;
use crate::eventually::eventually;
use crate::sites::Sites;
use crate::{bootstrap_listeners, ports};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    None,
    /// Each site that produces names itself in `mirror.bootstrap.first.cluster.id`.
    ByName,
    WithFirstCluster,
}

#[derive(Clone, Copy, Debug)]
pub struct Team {
    /// Its topics begin with this name.
    pub name: &'static str,
    /// The first mirror, at the other site.
    pub mirror: &'static str,
    /// Where it first produces: 0 is paris, and 1 is berlin.
    pub home: usize,
    pub is_strict: bool,
    pub listener: Listener,
}

pub struct Company {
    pub sites: Sites,
    pub clusters: [Cluster; 2],
    pub teams: Vec<Team>,
    /// For each team.
    pub production: Vec<usize>,
    /// Each team has so many topics.
    topics: usize,
}

impl Company {
    pub async fn start(teams: &[Team]) -> Result<Company> {
        let mut company = Company::format(teams).await?;
        company.configure_listeners()?;
        Sites::launch(&mut company.clusters.each_mut()).await?;
        company.create_mirrors().await?;
        Ok(company)
    }

    async fn format(teams: &[Team]) -> Result<Company> {
        let spec = || {
            let host = ports::cluster_host();
            ClusterSpec::new(1, 1).at(&host).with("admin.listener", &format!("{host}:8{{id}}"))
        };
        let mut sites = Sites::without_clusters()?;
        let clusters = [
            sites.format(NAMES[0], NAMES[1], spec()).await?,
            sites.format(NAMES[1], NAMES[0], spec()).await?,
        ];
        // A switchover gives the reverse mirror the addresses of the cluster file, which must lead over the link too.
        NAMES
            .into_iter()
            .try_for_each(|site| sites.write_cluster_file(site, site, &sites.far_address(site)))?;
        let production = teams.iter().map(|team| team.home).collect();
        Ok(Company { sites, clusters, teams: teams.to_vec(), production, topics: 0 })
    }

    fn configure_listeners(&self) -> Result<()> {
        for (site, cluster) in self.clusters.iter().enumerate() {
            let (file, mut entries) = (std::fs::read_to_string(cluster.properties(1))?, Vec::new());
            for (place, team) in (0..).zip(&self.teams) {
                let first = match team.listener {
                    Listener::None => continue,
                    Listener::ByName => String::new(),
                    Listener::WithFirstCluster => format!(":{}", self.clusters[team.home].cluster_id()),
                };
                if !file.contains(&format!("BOOT{place}://")) {
                    bootstrap_listeners::bind(cluster, &place.to_string(), place)?;
                }
                entries.push(format!("BOOT{place}:APPS{place}:{}{first}", team.mirror));
            }
            let produces =
                self.teams.iter().any(|team| team.home == site && team.listener == Listener::ByName);
            bootstrap_listeners::configure(cluster, &entries.join(","), produces.then_some(cluster))?;
        }
        Ok(())
    }

    /// With the listeners that the teams have now.
    pub async fn restart(&mut self) -> Result<()> {
        self.configure_listeners()?;
        for cluster in &mut self.clusters {
            nodes(cluster).into_iter().rev().try_for_each(|id| cluster.stop(id))?;
        }
        Sites::launch(&mut self.clusters.each_mut()).await
    }

    async fn create_mirrors(&mut self) -> Result<()> {
        self.add_topics().await?;
        for Team { name, mirror, home, is_strict, .. } in &self.teams {
            let (source, copy) = (NAMES[*home], NAMES[1 - home]);
            let mode = if *is_strict { " --config mirror.sync.mode=strict" } else { "" };
            let create = format!(
                "mirror create {mirror} --cluster {copy} --source {source} --topic '{name}-.*'{mode}"
            );
            self.sites.kagami(&create).await?;
        }
        for team in 0..self.teams.len() {
            self.await_copy(team, &format!("{}-0", self.teams[team].name)).await?;
        }
        Ok(())
    }

    async fn add_topics(&mut self) -> Result<()> {
        for (team, site) in self.teams.iter().zip(&self.production) {
            self.client(*site).create_topic(&format!("{}-{}", team.name, self.topics), 1, 1, &[]).await?;
        }
        self.topics += 1;
        Ok(())
    }

    pub fn client(&self, site: usize) -> Client {
        Client::new(&self.clusters[site].bootstrap())
    }

    /// A request to the HTTP API that must succeed.
    pub async fn call(&self, site: usize, line: &str, body: Value) -> Result<Value> {
        let apis = self.clusters.each_ref().map(|cluster| vec![format!("{}:8101", cluster.host())]);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (code, answer) = ask(&apis, site, line, &body).await?;
        ensure!(code < 300, "{line} {body} at {}: {code} {answer}", NAMES[site]);
        Ok(answer)
    }

    /// The mirror that has the team's first topic, as the HTTP API shows it.
    pub async fn mirror_at(&self, site: usize, team: usize) -> Result<Value> {
        let topic = Value::from(format!("{}-0", self.teams[team].name));
        for listed in list(&self.call(site, "GET /v1/mirrors", Value::Null).await?["mirrors"]) {
            let mirror =
                self.call(site, &format!("GET /v1/mirrors/{}", name_of(listed)?), Value::Null).await?;
            if list(&mirror["topics"]).contains(&topic) {
                return Ok(mirror);
            }
        }
        anyhow::bail!("no mirror at {} has {topic}", NAMES[site])
    }

    pub async fn await_status(
        &self,
        site: usize,
        what: &str,
        fits: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        eventually(&format!("{} {what}", NAMES[site]), LIMIT, || async {
            let status = self.call(site, "GET /v1/status", Value::Null).await?;
            ensure!(fits(&status), "{} {}", status["roles"], status["findings"]);
            Ok(Some(status))
        })
        .await
    }

    /// Gives each team a new topic, which only its patterns can bring to the standby.
    pub async fn check(&mut self) -> Result<()> {
        self.add_topics().await?;
        for (place, team) in self.teams.iter().enumerate() {
            Box::pin(self.check_team(place)).await.with_context(|| format!("team {}", team.name))?;
        }
        for site in [0, 1] {
            // The first cluster presumes that it is production for each listener, until a new mirror disproves that.
            let is_settled = |status: &Value| {
                let most = list(&status["mirrors"]).len().max(list(&status["roles"]).len());
                status["ready"] == true && most <= self.teams.len()
            };
            let what = "is ready, with at most one mirror and one role for each team";
            let status = self.await_status(site, what, is_settled).await?;
            let roles = list(&status["roles"]);
            let standbys = self.production.iter().filter(|production| **production != site).count();
            ensure!(roles.iter().filter(|role| role["role"] == "standby").count() == standbys, "{roles:?}");
        }
        Ok(())
    }

    async fn check_team(&self, place: usize) -> Result<()> {
        let (team, standby) = (self.teams[place], 1 - self.production[place]);
        let topics = BTreeSet::from_iter((0..self.topics).map(|number| format!("{}-{number}", team.name)));
        let mirror = self.mirror_at(standby, place).await?;
        let configs = &mirror["configs"];
        ensure!(configs["mirror.topics.include"] == format!("{}-.*", team.name), "{configs}");
        ensure!((configs["mirror.sync.mode"] == "strict") == team.is_strict, "{configs}");
        ensure!(
            standby == team.home || mirror["name"] == team.mirror,
            "the first mirror is {}",
            mirror["name"]
        );
        for topic in &topics {
            self.await_copy(place, topic).await?;
        }
        eventually("the mirror has the team's topics, and keeps its promise", LIMIT, || async {
            let mirror = self.mirror_at(standby, place).await?;
            let copied = list(&mirror["topics"]).iter().filter_map(Value::as_str).map(str::to_owned);
            ensure!(BTreeSet::from_iter(copied) == topics, "{}", mirror["topics"]);
            ensure!((mirror["sync"]["state"] == "in_sync") == team.is_strict, "{}", mirror["sync"]);
            Ok(Some(()))
        })
        .await?;
        self.await_listener(place).await
    }

    /// Production takes a write. The standby gets it, and refuses one.
    async fn await_copy(&self, team: usize, topic: &str) -> Result<()> {
        let (production, standby) = (self.production[team], 1 - self.production[team]);
        let offset =
            eventually(&format!("{} takes a write to {topic}", NAMES[production]), LIMIT, || async {
                let produced = probe(&mut self.client(production), topic).await?;
                ensure!(produced.error_code == 0, "{produced:?}");
                Ok(Some(produced.base_offset))
            })
            .await?;
        eventually(&format!("{} copies {topic}", NAMES[standby]), LIMIT, || async {
            Ok((self.client(standby).end_offset(topic, 0, false).await? > offset).then_some(()))
        })
        .await?;
        let refused = self.write(standby, topic).await?;
        ensure!(
            refused == ErrorCode::ReadOnlyTopic.code(),
            "the standby answers a write to {topic} with {refused}"
        );
        Ok(())
    }

    /// Returns the error code of one write with `acks=all`.
    pub async fn write(&self, site: usize, topic: &str) -> Result<i16> {
        Ok(probe(&mut self.client(site), topic).await?.error_code)
    }

    pub async fn await_listener(&self, team: usize) -> Result<()> {
        if self.teams[team].listener == Listener::None {
            return Ok(());
        }
        eventually(
            &format!("only production has an open listener for {}", self.teams[team].name),
            LIMIT,
            || async {
                for (site, cluster) in self.clusters.iter().enumerate() {
                    let is_open = bootstrap_listeners::is_open_at(cluster, team as i32).await;
                    ensure!(is_open == (site == self.production[team]), "open at {}: {is_open}", NAMES[site]);
                }
                Ok(Some(()))
            },
        )
        .await
    }
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn name_of(mirror: &Value) -> Result<String> {
    Ok(mirror["name"].as_str().context("a mirror has no name")?.to_owned())
}
