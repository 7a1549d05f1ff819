//! A topic is copied from A to B, and somebody adds it at A from B: it would be read-only on both sides.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use protocol::ErrorCode;
use uuid::Uuid;

use crate::support::{MIRROR, Pair, Wanted, batch};

const BACK: &str = "back";

/// Mirror case 47.
#[tokio::test]
async fn a_topic_that_the_other_side_copies_from_here_is_not_added_the_other_way() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic("orders", 1, 1, &[]).await?;
    pair.source.write("orders", 0, batch(&["a"])).await?;
    pair.mirror("orders", 1).await?;
    pair.caught_up("orders", 0).await?;
    let here = pair.here.bootstrap();
    pair.source.create_mirror(BACK, &here).await?;
    let everything = (true, true);
    let (code, message) = pair.source.try_add_allowing(BACK, "orders", Uuid::nil(), everything).await?;
    assert_eq!(code, ErrorCode::InvalidRequest);
    ensure!(message.contains(MIRROR) && message.contains("kagami mirror switchover"), "{message}");
    // Nor through a controller, which can compare nothing.
    let controllers = pair.source.cluster.bootstrap_controller();
    let target = ["mirror", "add", "--bootstrap-controller", &controllers, "--mirror", BACK];
    let add = [&target[..], &["--topic", "orders", "--delete-local-records"]].concat();
    let (code, _, errors) = pair.source.run_kagami(&add).await?;
    ensure!(code == 1 && errors.contains("--bootstrap-server"), "{code}: {errors}");
    // Nothing changed: one side writes, the other copies.
    pair.source.write("orders", 0, batch(&["b"])).await?;
    pair.caught_up("orders", 0).await?;

    // When the other side has stopped copying, the direction can change.
    pair.here.remove(MIRROR, "orders").await?;
    pair.here.await_partitions(MIRROR, "orders", 1, Wanted::Writable).await?;
    let nothing = (false, false);
    let (code, message) = pair.source.try_add_allowing(BACK, "orders", Uuid::nil(), nothing).await?;
    ensure!(code == ErrorCode::None, "add: {} {message}", code.name());
    pair.source.await_partitions(BACK, "orders", 1, Wanted::State("MIRRORING")).await?;
    assert_eq!(pair.source.end("orders", 0).await?, 2, "both had the same, so nothing was cut");
    Ok(())
}
