//! The network link, the operator's own commands, and other copies of production.

use std::time::Duration;

use anyhow::Result;

use super::Need::{Asynchronous, Strict};
use super::{Mishap, harmful, harmless};
use crate::acls::SASL;
use crate::chaos::mishaps::scene::{Scene, kill_all};
use crate::cluster::ClusterSpec;
use crate::interop::mirroring;
use crate::proxy::Link;
use crate::sites::{BERLIN, PARIS, Sites};

const ROME: &str = "rome";
const UNDO: &str = "mirror failover --mirror dr --all --undo --yes";

pub const MISHAPS: &[Mishap] = &[
    harmful(
        "link-down",
        step!(|scene| set_link(scene, Link::Refused)),
        step!(|scene| set_link(scene, Link::Open)),
    ),
    harmful(
        "link-silent",
        step!(|scene| set_link(scene, Link::Silent)),
        step!(|scene| set_link(scene, Link::Open)),
    ),
    harmless(
        "link-distant",
        step!(|scene| set_link(scene, Link::Distant { delay: Duration::from_millis(40) })),
    ),
    harmful(
        "pause-forgotten",
        step!(|scene| scene.kagami(BERLIN, "mirror pause --mirror dr").await),
        step!(|scene| scene.kagami(BERLIN, "mirror resume --mirror dr").await),
    )
    .needs(&[Asynchronous]),
    harmless("drill", step!(|scene| scene.kagami(BERLIN, "mirror drill --mirror dr --for 1s --yes").await))
        .needs(&[Asynchronous]),
    harmful(
        "drill-abandoned",
        step!(|scene| {
            let mut drill = scene.sites.spawn("mirror drill --cluster berlin --mirror dr --for 1h --yes")?;
            drill.await_text("The topics are writable").await.map(drop)
        }),
        step!(|scene| scene.confirm("--undo").await),
    )
    .needs(&[Asynchronous]),
    harmful(
        "failover-by-mistake",
        step!(|scene| fail_over_by_mistake(scene, "--all").await),
        step!(|scene| scene.kagami(BERLIN, UNDO).await),
    )
    .needs(&[Asynchronous]),
    harmful(
        "one-topic-failed-over",
        step!(|scene| fail_over_by_mistake(scene, "--topic shop-mails").await),
        step!(|scene| scene
            .kagami(BERLIN, "mirror failover --mirror dr --topic shop-mails --undo --yes")
            .await),
    )
    .needs(&[Asynchronous]),
    harmful(
        "unsynced",
        step!(|scene| scene.kagami(PARIS, "mirror unsync --mirror dr --force").await),
        step!(|scene| {
            scene.kagami(BERLIN, "mirror alter --mirror dr --config mirror.sync.mode=off").await?;
            scene.kagami(BERLIN, "mirror alter --mirror dr --config mirror.sync.mode=strict").await
        }),
    )
    .needs(&[Strict]),
    harmless("second-mirror", step!(|scene| add_second_mirror(scene).await)),
    harmless("staging-seeded", step!(|scene| fail_over_at_third_site(scene, "--detach").await)),
    harmless("clone-failed-over", step!(|scene| fail_over_at_clone(scene).await)),
    harmful(
        "third-site-took-over",
        step!(|scene| fail_over_at_third_site(scene, "--fence-source").await),
        step!(|scene| scene.kagami(ROME, UNDO).await),
    )
    .needs(&[Asynchronous]),
];

fn set_link(scene: &Scene, link: Link) -> Result<()> {
    scene.sites.set_link(link);
    Ok(())
}

/// The applications stay at paris. Only their writes distinguish this from a failover that was meant.
async fn fail_over_by_mistake(scene: &mut Scene, topics: &str) -> Result<()> {
    scene.kagami(BERLIN, &format!("mirror failover --mirror dr {topics} --yes")).await?;
    for _ in 0..3 {
        scene.load.work().await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

async fn add_second_mirror(scene: &Scene) -> Result<()> {
    scene.grant("mirror", "--topic pay- --pattern prefixed --operation read,describe-configs").await?;
    scene.kagami(PARIS, "topic create --topic pay-cards").await?;
    scene.create_mirror(BERLIN, "pay", "--topic 'pay-.*'").await
}

async fn fail_over_at_third_site(scene: &mut Scene, flag: &str) -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with_master_key().with("broker.session.timeout.ms", "9000");
    let (rome, _) = mirroring::start(spec).await?;
    for at in [PARIS, BERLIN] {
        scene.sites.write_cluster_file(at, ROME, &rome.bootstrap())?;
    }
    scene.rome = Some(rome);
    scene.create_mirror(ROME, "dr", "--topic 'shop-.*' --config mirror.acl.include=NONE").await?;
    scene.kagami(ROME, "status --wait").await?;
    scene.kagami(ROME, &format!("mirror failover --mirror dr --all --yes {flag}")).await
}

/// As docs/cluster/nodes.md describes a test on a copy of the standby.
async fn fail_over_at_clone(scene: &mut Scene) -> Result<()> {
    let nodes = kill_all(&mut scene.berlin.cluster)?;
    let mut clone = scene.berlin.cluster.copy()?;
    let id = scene.operator.succeed("kagami storage random-uuid").await?;
    for node in nodes {
        let (file, id) = (clone.properties(node).display(), id.trim());
        scene
            .operator
            .succeed(&format!("kagami storage separate --config {file} --cluster-id={id} --confirm"))
            .await?;
    }
    Sites::launch(&mut [&mut scene.berlin.cluster, &mut clone]).await?;
    let bootstrap = scene.berlin.bootstrap(SASL).replace(scene.berlin.host(), clone.host());
    scene.write_client_file(
        scene.cluster_file(BERLIN, ROME),
        &bootstrap,
        scene.berlin.settings(SASL, "admin")?,
    )?;
    scene.rome = Some(clone);
    scene.kagami(ROME, "mirror failover --mirror dr --all --yes --fence-source").await
}
