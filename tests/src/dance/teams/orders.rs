//! How a team changes sides, with the command or over HTTP. Nobody names a reverse mirror: the cluster chooses it.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use uuid::Uuid;

use super::Interface;
use super::company::{Company, list, name_of};
use crate::dance::LIMIT;
use crate::dance::floor::{NAMES, nodes};
use crate::eventually::eventually;
use crate::sites::Sites;

#[derive(Clone, Copy, Debug)]
pub enum Move {
    Switchover,
    /// A failover and its failback.
    Failback {
        fences: bool,
    },
    /// A failover and its undo.
    Undo {
        fences: bool,
    },
    /// The team's production site dies, so all teams that produce there fail over. They fail back when it returns.
    LoseSite {
        fences: bool,
    },
}

impl Company {
    pub async fn carry_out(&mut self, order: Move, team: usize, interface: Interface) -> Result<()> {
        let old = self.production[team];
        match order {
            Move::Switchover => self.switch_over(team, interface).await,
            Move::Failback { fences } => {
                self.fail_over(team, fences, interface).await?;
                self.await_superseded(&[team], fences).await?;
                self.fail_back(&[team], interface).await
            }
            Move::Undo { fences } => {
                self.fail_over(team, fences, interface).await?;
                self.await_superseded(&[team], fences).await?;
                self.production[team] = old;
                self.at_standby(team, interface, "failover --undo --all --yes", json!({"kind": "undo"})).await
            }
            Move::LoseSite { fences } => {
                let teams =
                    Vec::from_iter((0..self.teams.len()).filter(|team| self.production[*team] == old));
                nodes(&self.clusters[old]).into_iter().try_for_each(|id| self.clusters[old].kill(id))?;
                self.fail_over_source(old, fences, interface).await?;
                Sites::launch(&mut [&mut self.clusters[old]]).await?;
                self.await_superseded(&teams, fences).await?;
                self.fail_back(&teams, interface).await
            }
        }
    }

    pub async fn go_home(&mut self, interface: Interface) -> Result<()> {
        for team in 0..self.teams.len() {
            if self.production[team] != self.teams[team].home {
                self.switch_over(team, interface).await?;
            }
        }
        self.check().await
    }

    async fn at_standby(&self, team: usize, interface: Interface, verb: &str, body: Value) -> Result<()> {
        let site = 1 - self.production[team];
        let mirror = name_of(&self.mirror_at(site, team).await?)?;
        match interface {
            Interface::Command => self
                .sites
                .kagami(&format!("mirror {verb} --cluster {} --mirror {mirror}", NAMES[site]))
                .await
                .map(drop),
            Interface::Http => self.operate(&[(site, &mirror, body)]).await,
        }
    }

    pub async fn fail_over(&mut self, team: usize, fences: bool, interface: Interface) -> Result<()> {
        let verb = if fences {
            "failover --all --yes --fence-source"
        } else {
            "failover --all --yes --no-fence-source"
        };
        self.at_standby(team, interface, verb, json!({"kind": "failover", "fence_source": fences})).await?;
        self.production[team] = 1 - self.production[team];
        Ok(())
    }

    /// One order for all mirrors of the lost site, also for those whose teams have left it earlier.
    async fn fail_over_source(&mut self, lost: usize, fences: bool, interface: Interface) -> Result<()> {
        let site = 1 - lost;
        // The strict teams that produce at the other site have lost their standby, and wait until it returns.
        let waiting =
            self.teams.iter().zip(&self.production).filter(|(team, at)| team.is_strict && **at == site);
        let waiting = BTreeSet::from_iter(waiting.map(|(team, _)| team.name));
        let (told, is_done) = if interface == Interface::Command {
            let fence = if fences { " --fence-source" } else { " --no-fence-source" };
            let line = format!(
                "mirror failover --cluster {} --source {} --all --yes{fence}",
                NAMES[site], NAMES[lost]
            );
            let (code, told) = self.sites.json(&line).await?;
            (told, code == 0)
        } else {
            let source = self.clusters[lost].cluster_id();
            let body = json!({"source": source, "fence_source": fences, "id": Uuid::new_v4()});
            let told = eventually("the failovers end", LIMIT, || async {
                let told = self.call(site, "POST /v1/failover", body.clone()).await?;
                let runs = list(&told["per_mirror"]).iter().any(|one| one["operation"]["state"] == "running");
                Ok((!runs).then_some(told))
            })
            .await?;
            let is_done = told["state"] == "done";
            (told, is_done)
        };
        let blocked = list(&told["blocked"]);
        let teams = blocked.iter().filter_map(|one| one["topics"][0].as_str()?.split('-').next());
        ensure!(BTreeSet::from_iter(teams) == waiting, "the blocked teams are not {waiting:?}: {told}");
        ensure!(is_done == blocked.iter().all(|one| one["fails"] == false), "{told}");
        self.production.fill(site);
        Ok(())
    }

    /// The old site knows of these failovers, and of no other.
    pub async fn await_superseded(&self, teams: &[usize], are_fenced: bool) -> Result<()> {
        let count =
            |all: &Value, key: &str, value: &str| list(all).iter().filter(|one| one[key] == value).count();
        let knows = |status: &Value| {
            count(&status["roles"], "role", "superseded") == teams.len()
                && (!are_fenced || count(&status["reasons"], "code", "fenced_by_failover") > 0)
        };
        let old = 1 - self.production[teams[0]];
        self.await_status(old, "is superseded", knows).await?;
        for team in teams.iter().filter(|_| are_fenced) {
            let topic = format!("{}-0", self.teams[*team].name);
            let is_fenced = |status: &Value| {
                let mut fences =
                    list(&status["findings"]).iter().filter(|one| one["code"] == "fenced_by_failover");
                fences.any(|one| list(&one["topics"]).contains(&topic.as_str().into()))
            };
            self.await_status(old, &format!("has fenced {topic}"), is_fenced).await?;
        }
        for team in 0..self.teams.len() {
            self.await_listener(team).await?;
        }
        Ok(())
    }

    /// The command is that of the runbook, which names no mirror.
    pub async fn fail_back(&self, teams: &[usize], interface: Interface) -> Result<()> {
        let (new, old) = (self.production[teams[0]], 1 - self.production[teams[0]]);
        if interface == Interface::Command {
            let failback = format!("mirror failback --cluster {} --from {}", NAMES[old], NAMES[new]);
            self.sites.run_until(&format!("{failback} --dry-run"), |told| told.code == 0).await?;
            return self.sites.kagami(&format!("{failback} --yes")).await.map(drop);
        }
        for team in teams {
            let reverse = self.reverse_mirror(old, &self.mirror_at(new, *team).await?).await?;
            let failback = json!({"kind": "failback", "consent": {"delete_local_records": true}});
            self.operate(&[(old, &reverse, failback)]).await?;
        }
        Ok(())
    }

    async fn switch_over(&mut self, team: usize, interface: Interface) -> Result<()> {
        let (source, copy) = (self.production[team], 1 - self.production[team]);
        self.await_status(copy, "is ready", |status| status["ready"] == true).await?;
        let first = self.mirror_at(copy, team).await?;
        let mirror = name_of(&first)?;
        if interface == Interface::Command {
            let line = format!(
                "mirror switchover --cluster {} --from {} --mirror {mirror}",
                NAMES[copy], NAMES[source]
            );
            self.sites.run_until(&format!("{line} --dry-run"), |told| told.code == 0).await?;
            self.sites.kagami(&line).await?;
        } else {
            let reverse = self.reverse_mirror(source, &first).await?;
            // The source begins, so it has to wait until it can know which topics are meant.
            let halves = [
                (source, &*reverse, json!({"kind": "switchover_source"})),
                (copy, &*mirror, json!({"kind": "switchover_copy"})),
            ];
            self.operate(&halves).await?;
        }
        self.production[team] = copy;
        Ok(())
    }

    /// Creates it if it does not exist.
    async fn reverse_mirror(&self, site: usize, first: &Value) -> Result<String> {
        let other = json!({"name": first["name"], "topics": first["topics"], "cluster_id": self.clusters[1 - site].cluster_id()});
        let chosen = self.call(site, "POST /v1/reverse-mirror", other).await?;
        let name = name_of(&chosen)?;
        if chosen["exists"] == false {
            let configs = json!({"bootstrap.servers": self.sites.far_address(NAMES[1 - site])});
            self.call(
                site,
                &format!("PUT /v1/mirrors/{name}"),
                json!({"way_back": true, "configs": configs}),
            )
            .await?;
        }
        Ok(name)
    }

    /// Starts operations with one id, each at a site and on a mirror. All must end as done.
    pub async fn operate(&self, operations: &[(usize, &str, Value)]) -> Result<()> {
        let id = Uuid::new_v4().to_string();
        for (site, mirror, body) in operations {
            let mut body = body.clone();
            body["id"] = id.as_str().into();
            self.call(*site, &format!("POST /v1/mirrors/{mirror}/operations"), body).await?;
        }
        for (site, ..) in operations {
            self.await_done(*site, &id).await?;
        }
        Ok(())
    }

    async fn await_done(&self, site: usize, id: &str) -> Result<()> {
        let ended = eventually("the operation ends", LIMIT, || async {
            let told = self.call(site, &format!("GET /v1/operations/{id}?wait_ms=2000"), Value::Null).await?;
            ensure!(told["state"] != "running", "{told}");
            Ok(Some(told))
        })
        .await?;
        ensure!(ended["state"] == "done", "{} at {}: {}", ended["kind"], NAMES[site], ended["reason"]);
        Ok(())
    }

    /// Waits until the status prints a command with these words for merged pairs. Runs it, and then without `--dry-run`.
    pub async fn follow_remedy(&self, site: usize, words: &str) -> Result<()> {
        let line = self.remedy(site, words).await?;
        self.sites.kagami(&line).await?;
        self.sites.kagami(&line.replace("--dry-run", "--yes")).await.map(drop)
    }

    pub async fn remedy(&self, site: usize, words: &str) -> Result<String> {
        let remedy = |status: &Value| {
            let merged = list(&status["findings"]).iter().filter(|finding| finding["code"] == "pairs_merged");
            let mut commands =
                merged.flat_map(|finding| list(&finding["remedy"])).filter_map(|one| one["command"].as_str());
            commands.find(|command| command.contains(words))?.strip_prefix("kagami ").map(str::to_owned)
        };
        let (code, status) =
            crate::status::await_status(&self.sites, NAMES[site], |status| remedy(status).is_some()).await?;
        ensure!(code == 1, "{status}");
        remedy(&status).context("no remedy")
    }
}
