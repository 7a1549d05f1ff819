//! A distant source with several partitions behind, and a link that is cut.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::cluster::{ClusterSpec, LinkKind};
use kagami_tests::proxy::{Link, Proxy};
use protocol::ErrorCode;

use crate::support::{MIRROR, Pair, Partition, Side, batch, slots};

/// Each 64 KiB are delayed, so the cut meets answers that are on their way.
const DISTANT: Link = Link::Slow { delay: Duration::from_millis(15), bytes_per_second: u32::MAX };
const PARTITIONS: i32 = 4;
const BATCHES: i64 = 40;
const VALUE_BYTES: usize = 32 << 10;

/// Two clusters without a mirror, and the links of the source.
async fn linked_pair() -> Result<(Pair, Vec<(LinkKind, Proxy)>)> {
    let (source, here) = (ClusterSpec { linked: true, ..ClusterSpec::new(1, 1) }, ClusterSpec::new(1, 1));
    let room = slots::take(&[&source, &here]).await?;
    let mut source = Side::launch(source)?;
    let mut proxies = Vec::new();
    for link in source.cluster.links() {
        proxies.push((link.kind, Proxy::start(&link.front, &link.back).await?));
    }
    let mut here = Side::launch(here)?;
    here.hold(room);
    source.await_start().await?;
    here.await_start().await?;
    Ok((Pair { source, here }, proxies))
}

#[tokio::test]
async fn a_backlog_crosses_a_long_link_that_is_cut_on_the_way() -> Result<()> {
    let (mut pair, proxies) = linked_pair().await?;
    let (_, link) = proxies.iter().find(|(kind, _)| *kind == LinkKind::Clients).context("no link")?;
    pair.source.client.create_topic("orders", PARTITIONS, 1, &[]).await?;
    for partition in 0..PARTITIONS {
        for number in 0..BATCHES {
            let value = format!("{partition}-{number:02}").repeat(VALUE_BYTES / 4);
            pair.source.write("orders", partition, batch(&[value])).await?;
        }
    }

    link.set(DISTANT);
    let source = pair.source.bootstrap();
    // An answer has one batch of each partition, so the copy takes many answers.
    let configs = [
        ("bootstrap.servers", source.as_str()),
        ("mirror.fetch.backoff.ms", "100"),
        ("mirror.fetch.max.bytes", "40000"),
    ];
    let (code, message) = pair.here.try_create_mirror(Some(MIRROR), &configs).await?;
    ensure!(code == ErrorCode::None, "create mirror: {} {message:?}", code.name());
    pair.mirror("orders", PARTITIONS as usize).await?;
    pair.caught_up_at_least("orders", 0, BATCHES / 4).await?;

    link.set(Link::Refused);
    let is_cut = |all: &[Partition]| {
        all.iter().any(|one| one.reason.as_deref().unwrap_or_default().contains("could not ask the source"))
    };
    pair.here.await_described(MIRROR, "the cut is noticed", is_cut).await?;
    link.set(DISTANT);
    for partition in 0..PARTITIONS {
        pair.here.await_end("orders", partition, BATCHES).await?;
    }

    // The cut has also ended the connections of the test's client.
    pair.source.client = Client::new(&source);
    for partition in 0..PARTITIONS {
        pair.equal_to_source("orders", partition).await?;
    }
    Ok(())
}
