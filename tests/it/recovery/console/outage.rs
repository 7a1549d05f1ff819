//! The console while nodes of the standby are away.

use kagami_tests::cluster::ClusterSpec;

use super::*;

#[tokio::test]
async fn the_console_keeps_the_mirror_and_fails_over_with_a_fence_through_the_controllers() -> Result<()> {
    let mut stage = steady_stage().await?;
    stage.mirror(&[("orders", 2)]).await?;
    let visitor = Visitor::of(&stage, "").await?;
    visitor.await_page("/clusters", "active controller").await?;
    visitor.await_page("/", "Copying from paris").await?;

    stage.berlin.pause(1)?;
    stage.berlin.pause(101)?;
    let alone = visitor.await_page("/", "A broker or the controllers must answer first").await?;
    stage.berlin.resume(101)?;
    let with_controllers = visitor.await_page("/", "The controllers answer").await?;
    for page in [alone, with_controllers] {
        assert!(page.contains("Last known") && page.contains("Fail over …"), "{page}");
        assert!(!page.contains("marked good") && !page.contains("Readiness check"), "{page}");
    }
    visitor.await_page(PREVIEW, "comes from the controllers").await?;
    visitor.fail_over("fence_source=true").await?;
    visitor.await_page("/history", "failover dr").await?;

    stage.berlin.resume(1)?;
    visitor.await_page(PROGRESS, "The cluster tries to fence paris").await?;
    let page = visitor.await_page("/", "Writable in this cluster").await?;
    assert!(!page.contains("Last known"), "{page}");
    stage
        .sites
        .run_until("mirror history --cluster paris", |told| told.output.contains("fence"))
        .await
        .map(drop)
}

#[tokio::test]
async fn the_console_frees_a_waiting_failover_with_fewer_replicas() -> Result<()> {
    let three = ClusterSpec::new(1, 3).with("broker.session.timeout.ms", "30000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), three).await?;
    stage.mirror(&[("orders", 1)]).await?;
    for topic in ["orders", "__mirror_state"] {
        stage.berlin.client.await_isr(topic, 3, LIMIT).await?;
    }
    stage.berlin.stop(2)?;
    stage.berlin.stop(3)?;
    let visitor = Visitor::of(&stage, "").await?;
    visitor.await_page(PREVIEW, "The failover WAITS").await?;
    visitor.fail_over("").await?;
    visitor.await_page(PROGRESS, "Accept fewer replicas …").await?;
    visitor.fail_over("accept_fewer_replicas=true").await?;
    let page = visitor.await_page(PROGRESS, "Done after").await?;
    assert!(page.contains("Fence paris …"), "{page}");
    visitor.await_page("/history", "accepts fewer replicas").await.map(drop)
}
