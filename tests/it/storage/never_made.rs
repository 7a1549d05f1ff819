//! A log that its broker has never made is new, and one that it has made is lost.

use std::fs;

use anyhow::Result;
use kagami_tests::client::topic_name;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::segments;
use protocol::messages::CreatePartitionsRequest;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;

use super::every_file::await_status;
use crate::support::{Side, batch};

#[tokio::test]
async fn a_log_counts_as_lost_after_a_crash_only_if_the_broker_has_made_it() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    side.write("orders", 0, batch(&["first"])).await?;

    // The controller gives new partitions to a broker that will never hear of them.
    side.pause(1)?;
    let controller = side.cluster.bootstrap_controller();
    side.kagami(&[
        "topic",
        "create",
        "--topic",
        "new",
        "--partitions",
        "1",
        "--bootstrap-controller",
        &controller,
    ])
    .await?;
    let grown =
        CreatePartitionsTopic::default().with_name(topic_name("orders")).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![grown]).with_timeout_ms(10_000);
    side.client.call_at(&controller, request.into(), 3).await?;
    side.kill(1)?;
    side.restart(1)?;
    side.heed(1);
    side.write("new", 0, batch(&["first"])).await?;
    side.write("orders", 1, batch(&["first"])).await?;
    await_status(&side, 0, &[]).await?;

    // No checkpoint knows this log yet.
    side.client.create_topic("late", 1, 1, &[]).await?;
    side.write("late", 0, batch(&["first"])).await?;
    side.kill(1)?;
    for topic in ["late", "new"] {
        fs::remove_dir_all(segments::partition_directory(&side.cluster.data_directory(1), topic, 0))?;
    }
    side.restart(1)?;
    await_status(&side, 1, &["late-0 at broker 1 has lost", "new-0 at broker 1 has lost"]).await
}
