//! Three clusters in a row: rome copies from berlin, and berlin copies from paris.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use protocol::ErrorCode;

use super::DR;
use crate::failover::t02_documented::words;
use crate::support::{Partition, Side, Wanted, batch, slots};

/// `orders` comes from paris, and `local` takes writes at berlin.
#[tokio::test]
async fn a_drill_refuses_the_topics_that_its_source_only_copies() -> Result<()> {
    let spec = || ClusterSpec::new(1, 1);
    let _room = slots::take(&[&spec(), &spec(), &spec()]).await?;
    let (mut paris, mut berlin, mut rome) =
        (Side::launch(spec())?, Side::launch(spec())?, Side::launch(spec())?);
    for side in [&mut paris, &mut berlin, &mut rome] {
        side.await_start().await?;
    }
    for (side, topic) in [(&mut paris, "orders"), (&mut berlin, "local")] {
        side.client.create_topic(topic, 1, 1, &[]).await?;
        side.write(topic, 0, batch(&["first"])).await?;
    }
    berlin.create_mirror(DR, &paris.bootstrap()).await?;
    berlin.add(DR, "orders").await?;
    berlin.await_partitions(DR, "orders", 1, Wanted::State("MIRRORING")).await?;
    rome.create_mirror(DR, &berlin.bootstrap()).await?;
    for topic in ["orders", "local"] {
        rome.add(DR, topic).await?;
    }
    let has_copied = |one: &Partition| one.state == "MIRRORING" && one.destination_offset == 1;
    rome.await_described(DR, "both copies", |all| all.len() == 2 && all.iter().all(has_copied)).await?;

    let address = rome.bootstrap();
    let drill = ["mirror", "drill", "--bootstrap-server", address.as_str(), "--for", "1s"];
    for consent in ["--dry-run", "--yes"] {
        let (code, _, errors) = rome.run_kagami(&[&drill[..], &[consent]].concat()).await?;
        let said = words(&errors);
        let names_it = said.contains("orders: the topic is not writable at the source");
        ensure!(code == 1 && names_it && said.contains("with --topic"), "{consent}: {code} {said}");
        ensure!(!said.contains("local,"), "{said}");
    }
    assert_eq!(rome.refusal("orders", 0, batch(&["test"])).await?, ErrorCode::ReadOnlyTopic);
    rome.kagami(&[&drill[..], &["--topic", "local", "--dry-run"]].concat()).await?;
    Ok(())
}
