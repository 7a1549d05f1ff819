//! A pair that a release has left armed for an automatic failover. Its source has won one earlier term.

use anyhow::{Context, Result, ensure};
use kagami_tests::bootstrap_listeners;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::witness::{WitnessLinks, is_armed};

use super::bucket;
use super::fixture::{Hosts, Interface, commits, file, kagami, lock_addresses, nodes, start, unpack, values};
use crate::support::{LIMIT, Side, batch, slots};

#[tokio::test]
async fn an_armed_pair_of_a_release_is_upgraded_and_then_fails_over_by_itself() -> Result<()> {
    let mut pairs = 0;
    for commit in commits() {
        if let Some(hosts) = Interface::of(commit)?.armed {
            Box::pin(upgrade_and_lose_the_source(commit, &hosts)).await.context(commit)?;
            pairs += 1;
        }
    }
    ensure!(pairs > 0);
    Ok(())
}

async fn upgrade_and_lose_the_source(commit: &str, hosts: &Hosts) -> Result<()> {
    let _addresses = lock_addresses(&hosts.paris).await?;
    let [paris, berlin] = [&hosts.paris, &hosts.berlin].map(|host| ClusterSpec::new(1, 1).at(host));
    let _room = slots::take(&[&paris, &berlin]).await?;
    let (mut paris, mut berlin) =
        (unpack(commit, "armed/paris", paris)?, unpack(commit, "armed/berlin", berlin)?);
    let (store, mut links) =
        (bucket::unpack_file(&file(commit, "armed/bucket.tar.gz"))?, WitnessLinks::default());
    for (site, side) in [(PARIS, &paris), (BERLIN, &berlin)] {
        side.cluster.set_properties(1, &[("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT")])?;
        bootstrap_listeners::add(&side.cluster, None)?;
        side.cluster.set_properties(1, &[("mirror.bootstrap.first.cluster.id", &hosts.first_cluster_id)])?;
        links.add(site, &side.cluster, &store.properties()).await?;
    }
    let anchors = store.keys("/anchor");
    // On a busy machine, paris would win a term before berlin has started, or just before its own end.
    links.set(PARIS, Link::Refused);
    start(&mut paris).await?;
    start(&mut berlin).await?;
    links.set(PARIS, Link::Open);
    await_armed(&berlin).await?;
    for side in [&berlin, &paris] {
        kagami(side, "quorum upgrade").await?;
    }
    paris.write("orders", 0, batch(&["upgraded"])).await?;
    links.set(PARIS, Link::Refused);
    await_armed(&berlin).await?;

    nodes(&paris).into_iter().try_for_each(|node| paris.kill(node))?;
    bootstrap_listeners::await_open_at(&berlin.cluster, None).await?;
    berlin.write("orders", 0, batch(&["after"])).await?;
    assert_eq!(values(&mut berlin, "orders").await?, ["a", "b", "alone", "armed", "upgraded", "after"]);
    assert_eq!(store.keys("/anchor"), anchors, "the pair has left the folder of the release");
    // Paris can win further terms while berlin starts.
    let winners = store.keys("/claims/").into_iter().filter_map(|key| store.object(&key));
    assert_eq!(winners.filter(|winner| winner.starts_with(b"standby")).count(), 1);
    Ok(())
}

async fn await_armed(berlin: &Side) -> Result<()> {
    eventually("the standby is armed", LIMIT * 3, || async {
        let line = ["status", "--json", "--bootstrap-server", &berlin.bootstrap()];
        let status = serde_json::from_str(&berlin.run_kagami(&line).await?.1)?;
        ensure!(is_armed(&status), "{status}");
        Ok(Some(()))
    })
    .await
}
