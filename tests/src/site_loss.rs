//! A site loses all its disks, and is rebuilt from its bucket with the same properties files.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::eventually::eventually;
use crate::sites::Sites;

const LIMIT: Duration = Duration::from_secs(90);

pub struct Point {
    pub id: i64,
    pub owner: String,
}

impl Point {
    pub fn flags(&self) -> String {
        format!("--owner={} --point {}", self.owner, self.id)
    }
}

/// Waits for a point that the site has begun after this call.
pub async fn next_point(sites: &Sites, site: &str) -> Result<Point> {
    let present = point_after(sites, site, -1).await?;
    let begun = point_after(sites, site, present.id).await?;
    point_after(sites, site, begun.id).await
}

async fn point_after(sites: &Sites, site: &str, earlier: i64) -> Result<Point> {
    eventually(&format!("a new restore point of {site}"), LIMIT, || async {
        let (_, told) = sites.json(&format!("remote points --cluster {site}")).await?;
        let present = told["owners"].as_array().into_iter().flatten().find(|owner| owner["present"] == true);
        let owner =
            present.and_then(|it| it["owner"].as_str()).with_context(|| format!("no owner in {told}"))?;
        let own = told["points"].as_array().into_iter().flatten().filter(|point| point["owner"] == owner);
        let id = own.filter_map(|point| point["point"].as_i64()).max().unwrap_or(-1);
        ensure!(id > earlier, "{told}");
        Ok(Some(Point { id, owner: owner.to_owned() }))
    })
    .await
}

/// No node of `cluster` may run. `flags` choose the point. Returns when all brokers serve, and all controllers vote.
pub async fn rebuild(sites: &Sites, cluster: &mut Cluster, flags: &str) -> Result<()> {
    let (controllers, brokers) = (cluster.controllers(), cluster.brokers());
    let (&kept, others) = controllers.split_first().context("no controller")?;
    others.iter().chain(&brokers).try_for_each(|id| cluster.wipe(*id))?;
    fs::remove_dir_all(cluster.data_directory(kept))?;
    let [config, store] = [kept, brokers[0]].map(|id| cluster.properties(id).display().to_string());
    sites
        .kagami(&format!("storage format --config {config} --keep {kept} --rebuild-from {store} {flags}"))
        .await?;
    [kept].iter().chain(&brokers).try_for_each(|id| cluster.start_node(*id))?;
    let servers = cluster.bootstrap();
    let started = Client::new(&servers).await_brokers(brokers.len(), LIMIT).await;
    started.with_context(|| format!("{}{}", cluster.log(kept), cluster.log(brokers[0])))?;
    for &id in others {
        cluster.start_node(id)?;
        let line = format!("quorum add --bootstrap-server {servers} --node-id {id}");
        sites.run_until(&line, |told| told.code == 0).await?;
    }
    Ok(())
}
