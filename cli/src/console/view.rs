//! The clusters as one user sees them. The console has a view with the users of the cluster files, and each visitor who
//! signs in gets another one. So only the clusters decide who sees what (ADR 144).

use std::collections::BTreeMap;

use cli_support::admin::observe::Observer;
use cli_support::failure::Failure;
use cli_support::site::Site;
use common::process::concurrent::join_all;
use protocol::mirror::describe_mirrors::DescribedMirror;
use tokio::sync::{Mutex, watch};

use super::background;
use super::pages::failover::Run;
use super::watching::{Watched, ask_controllers, keep_looking};
use crate::status::known_source;

pub struct View {
    /// Who has signed in. `None`: the view has the users of the cluster files.
    pub user: Option<String>,
    pub clusters: Vec<Watched>,
    /// The newest failover of each cluster and mirror.
    pub failovers: Mutex<BTreeMap<(String, String), watch::Receiver<Run>>>,
}

impl View {
    /// Takes the first looks. Each cluster's observer is for `follow`.
    pub async fn open(sites: Vec<Site>, user: Option<String>) -> Result<(View, Vec<Observer>), Failure> {
        let begun = join_all(sites.into_iter().map(Watched::begin));
        let (clusters, observers) = begun.await.into_iter().collect::<Result<(Vec<_>, Vec<_>), _>>()?;
        Ok((View { user, clusters, failovers: Mutex::default() }, observers))
    }

    /// Keeps one cluster current. Never ends.
    pub async fn follow(&self, watched: &Watched, observer: Observer) {
        tokio::join!(
            Box::pin(keep_looking(self, watched, observer)),
            Box::pin(ask_controllers(self, watched)),
            Box::pin(background::follow_operations(watched)),
        );
    }

    pub fn cluster(&self, name: &str) -> Option<&Watched> {
        self.clusters.iter().find(|watched| watched.site.name() == name)
    }

    /// A watched cluster, or else the cluster whose file names the source. The latter has the file's credentials.
    pub fn source_of(&self, mirror: &DescribedMirror) -> Option<Site> {
        let id = mirror.source_cluster_id.as_deref();
        let is_source = |other: &&Watched| id.is_some() && other.seen().cluster_id.as_deref() == id;
        self.clusters.iter().find(is_source).map(|other| other.site.clone()).or_else(|| known_source(mirror))
    }
}
