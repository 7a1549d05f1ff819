//! Two sites with bootstrap listeners, and their witness.

use anyhow::Result;
use kagami_tests::bootstrap_listeners;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::s3::S3;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::witness::{WitnessLinks, await_armed};

use crate::recovery::Stage;
use crate::support::{Side, slots};

pub const ORDERS: &str = "orders";
/// The shortest timeout that `on` allows.
pub const TIMEOUT_MS: u32 = 2_000;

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

/// No topic and no mirror exists. A site whose spec sets `witness.store.url` keeps its own witness.
pub async fn start(paris: ClusterSpec, berlin: ClusterSpec) -> Result<(Stage, Witness)> {
    let room = slots::take(&[&paris, &berlin]).await?;
    let mut witness = Witness { store: S3::start()?, links: WitnessLinks::default() };
    let mut sites = Sites::without_clusters()?;
    let mut paris = sites.format(PARIS, BERLIN, paris).await?;
    let mut berlin = sites.format(BERLIN, PARIS, berlin).await?;
    for (site, cluster) in [(PARIS, &paris), (BERLIN, &berlin)] {
        bootstrap_listeners::add(cluster, Some(&paris))?;
        if !cluster.spec().properties.contains_key("witness.store.url") {
            witness.links.add(site, cluster, &witness.store.properties()).await?;
        }
    }
    Box::pin(Sites::launch(&mut [&mut paris, &mut berlin])).await?;
    let (paris, mut berlin) = (Side::of(paris), Side::of(berlin));
    berlin.hold(room);
    Ok((Stage { sites, paris, berlin }, witness))
}
