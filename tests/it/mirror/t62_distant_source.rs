//! A distant source with several partitions behind: the fetcher keeps two requests under way, and the link is cut.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::cluster::{ClusterSpec, LinkKind};
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::{Link, Proxy};
use protocol::ErrorCode;

use super::relay::Relay;
use crate::support::{LIMIT, MIRROR, Pair, Partition, Side, batch, slots};

const DISTANT: Link = Link::Distant { delay: Duration::from_millis(15) };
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

async fn write_backlog(pair: &mut Pair) -> Result<()> {
    pair.source.client.create_topic("orders", PARTITIONS, 1, &[]).await?;
    for partition in 0..PARTITIONS {
        for number in 0..BATCHES {
            let value = format!("{partition}-{number:02}").repeat(VALUE_BYTES / 4);
            pair.source.write("orders", partition, batch(&[value])).await?;
        }
    }
    Ok(())
}

async fn create_mirror(pair: &mut Pair, mirror: &str, source: &str) -> Result<()> {
    // An answer has one batch of each partition, so the copy takes many round trips.
    let configs = [
        ("bootstrap.servers", source),
        ("mirror.fetch.backoff.ms", "100"),
        ("mirror.fetch.max.bytes", "40000"),
    ];
    let (code, message) = pair.here.try_create_mirror(Some(mirror), &configs).await?;
    ensure!(code == ErrorCode::None, "create mirror: {} {message:?}", code.name());
    Ok(())
}

/// The fetcher's own tests have a fake connection. Here a real connection must find out that the source is distant.
#[tokio::test]
async fn a_request_reaches_a_distant_source_before_the_earlier_answer_has_left() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    let relay = Relay::start(pair.source.cluster.host(), pair.source.bootstrap()).await?;
    relay.script().pause_before_answer = Duration::from_millis(30);
    write_backlog(&mut pair).await?;
    create_mirror(&mut pair, "relayed", &relay.address.to_string()).await?;
    pair.here.add("relayed", "orders").await?;
    let has_asked_ahead =
        || std::future::ready(anyhow::Ok((relay.script().requests_ahead > 0).then_some(())));
    eventually("two requests under way on one connection", LIMIT, has_asked_ahead).await
}

#[tokio::test]
async fn a_backlog_crosses_a_long_link_that_is_cut_on_the_way() -> Result<()> {
    let (mut pair, proxies) = linked_pair().await?;
    let (_, link) = proxies.iter().find(|(kind, _)| *kind == LinkKind::Clients).context("no link")?;
    write_backlog(&mut pair).await?;

    link.set(DISTANT);
    let source = pair.source.bootstrap();
    create_mirror(&mut pair, MIRROR, &source).await?;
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
