//! At most one site is production, and at least one: the roles that the sites show, and their bootstrap listeners.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::LIMIT;
use super::check::Site;
use super::features::Interface;
use super::floor::{Floor, NAMES};
use crate::bootstrap_listeners::await_open_at;
use crate::eventually::eventually;
use crate::status::roles;

impl Floor {
    /// Through the interface of the dance.
    pub async fn status(&self, site: Site) -> Result<Value> {
        match self.features.interface {
            Interface::Command => Ok(self.sites.json(&format!("status --cluster {}", NAMES[site])).await?.1),
            Interface::Http => self.operator.status(site).await,
        }
    }

    /// A dance over HTTP hands the quorum of berlin to its next voter before each round.
    pub async fn move_leadership(&self) -> Result<()> {
        if self.features.interface != Interface::Http {
            return Ok(());
        }
        let (berlin, voters) = (1, self.cluster(1)?.controllers());
        let leader = self.operator.call(berlin, "GET /v1/quorum", "").await?["leader"].clone();
        let next = voters.iter().skip_while(|id| leader != **id).nth(1).or(voters.first());
        let body = json!({"node_id": next}).to_string();
        eventually("the next voter leads", LIMIT, || async {
            self.operator.call(berlin, "POST /v1/quorum/transfer-leader", &body).await.map(|_| Some(()))
        })
        .await
    }

    /// While no failover waits for its failback or its undo.
    pub async fn await_roles(&self) -> Result<()> {
        tokio::try_join!(
            self.await_role(self.source, "production"),
            self.await_role(1 - self.source, "standby")
        )
        .map(drop)
    }

    pub async fn await_listeners(&self) -> Result<()> {
        self.await_listeners_at(self.source, true).await
    }

    /// After a failover, whether or not the old source is reachable.
    pub async fn await_take_over(&self) -> Result<()> {
        self.await_role(1 - self.source, "production").await?;
        self.await_listeners_at(1 - self.source, false).await
    }

    /// After a failover, when the sites can reach each other again.
    pub async fn await_superseded(&self) -> Result<()> {
        self.await_role(self.source, "superseded").await?;
        self.await_listeners_at(1 - self.source, true).await
    }

    async fn await_listeners_at(&self, production: Site, checks_other: bool) -> Result<()> {
        if !self.features.bootstrap_listeners {
            return Ok(());
        }
        let other = checks_other.then_some(self.cluster(1 - production)?);
        await_open_at(self.cluster(production)?, other).await
    }

    async fn await_role(&self, site: Site, role: &str) -> Result<()> {
        if self.clusters[site].is_none() {
            return Ok(());
        }
        eventually(&format!("{} has the role {role}", NAMES[site]), LIMIT, || async {
            let status = self.status(site).await?;
            // The first source knows of no mirror, unless a bootstrap listener names one.
            let is_first_source = site == 0 && role == "production" && status["roles"].is_array();
            let has_none = is_first_source && !self.features.bootstrap_listeners && roles(&status).is_empty();
            ensure!(has_none || roles(&status) == [role], "{status}");
            ensure!(role != "superseded" || status["healthy"] == false, "{status}");
            Ok(Some(()))
        })
        .await
    }
}
