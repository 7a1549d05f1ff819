//! Two sites with bootstrap listeners, and their witness.

use std::fs;

use anyhow::Result;
use kagami_tests::bootstrap_listeners;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::s3::S3;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::witness::{WitnessLinks, await_armed};
use serde_json::Value;
use tokio::sync::OwnedSemaphorePermit;

use crate::recovery::Stage;
use crate::support::{Side, slots};

pub const ORDERS: &str = "orders";
/// The shortest timeout that `on` allows.
pub const TIMEOUT_MS: u32 = 2_000;
/// With this timeout, neither site acts by itself during a test.
pub const LONG_TIMEOUT_MS: u32 = 120_000;
/// If a spec sets this key, the listeners for applications require SASL.
pub const MECHANISMS: &str = "sasl.enabled.mechanisms";

pub struct Witness {
    pub store: S3,
    pub links: WitnessLinks,
}

/// One controller and one broker at each site. The mirror `dr` copies one partition of `ORDERS`.
pub async fn armed() -> Result<(Stage, Witness)> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", TIMEOUT_MS)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    Ok((stage, witness))
}

/// The command that makes the mirror strict, with this `mirror.automatic.failover`.
pub fn alter_line(mode: &str, timeout_ms: u32) -> String {
    format!(
        "mirror alter --cluster berlin --mirror dr --config mirror.sync.mode=strict \
         --config mirror.sync.timeout.ms={timeout_ms} --config mirror.automatic.failover={mode}"
    )
}

/// Whether the status has the finding `not_armed` with these words.
pub fn is_unarmed_with(status: &Value, words: &str) -> bool {
    let mut findings = status["findings"].as_array().into_iter().flatten();
    findings.any(|found| found["code"] == "not_armed" && found.to_string().contains(words))
}

/// No topic and no mirror exists. A site whose spec sets `witness.store.url` keeps its own witness.
pub async fn start(paris: ClusterSpec, berlin: ClusterSpec) -> Result<(Stage, Witness)> {
    let room = slots::take(&[&paris, &berlin]).await?;
    start_in(room, paris, berlin).await
}

/// For a test that has taken room for further clusters too.
pub async fn start_in(
    room: OwnedSemaphorePermit,
    paris: ClusterSpec,
    berlin: ClusterSpec,
) -> Result<(Stage, Witness)> {
    let mut witness = Witness { store: S3::start()?, links: WitnessLinks::default() };
    let mut sites = Sites::without_clusters()?;
    let mut paris = sites.format(PARIS, BERLIN, paris).await?;
    let mut berlin = sites.format(BERLIN, PARIS, berlin).await?;
    for (site, cluster) in [(PARIS, &paris), (BERLIN, &berlin)] {
        bootstrap_listeners::add(cluster, Some(&paris))?;
        if cluster.spec().properties.contains_key(MECHANISMS) {
            require_sasl(cluster)?;
        }
        if !cluster.spec().properties.contains_key("witness.store.url") {
            witness.links.add(site, cluster, &witness.store.properties()).await?;
        }
    }
    Box::pin(Sites::launch(&mut [&mut paris, &mut berlin])).await?;
    let (paris, mut berlin) = (Side::of(paris), Side::of(berlin));
    berlin.hold(room);
    Ok((Stage { sites, paris, berlin }, witness))
}

fn require_sasl(cluster: &Cluster) -> Result<()> {
    for id in cluster.brokers() {
        let text = fs::read_to_string(cluster.properties(id))?
            .replace("APPS:PLAINTEXT,BOOT:PLAINTEXT", "APPS:SASL_PLAINTEXT,BOOT:SASL_PLAINTEXT");
        fs::write(cluster.properties(id), text)?;
    }
    Ok(())
}
