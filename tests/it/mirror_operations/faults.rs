use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::mirror::operations::{Kind, State};
use protocol::mirror::{CancelMirrorOperationRequest, StartMirrorOperationRequest};

use super::{BACK, ask, cutting, done, fail_over, history, reaches, request, start};
use crate::recovery::Stage;
use crate::support::{LIMIT, batch};

const PROPOSE: &str = "mirror.operation.propose@failback";

#[tokio::test]
async fn a_failback_ends_as_done_without_its_caller_its_driver_and_its_controller() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 3), ClusterSpec::new(1, 1)).await?;
    fail_over(&mut stage).await?;
    let faults = [1, 2, 3].map(|broker| (broker, stage.paris.faults(broker)));
    faults.iter().try_for_each(|(_, faults)| faults.hold(PROPOSE))?;
    let id = start(&stage.paris, cutting(BACK, Kind::Failback)).await?;
    let driver = eventually("a driver", LIMIT, || async {
        Ok(faults.iter().find(|(_, faults)| faults.is_reached(PROPOSE)).map(|(broker, _)| *broker))
    });
    stage.paris.kill(driver.await?)?;
    stage.paris.kill(101)?;
    faults.iter().try_for_each(|(_, faults)| faults.release(PROPOSE))?;
    stage.paris.restart(101)?;

    reaches(&stage.paris, id, State::Done, None).await?;
    assert_eq!(history(&stage.paris, id).await?, ["failback done"]);
    stage.paris.await_end("orders", 0, 1).await
}

#[tokio::test]
async fn a_record_that_comes_after_the_check_is_not_cut_and_a_failover_ends_the_wait() -> Result<()> {
    let mut stage = Stage::small().await?;
    fail_over(&mut stage).await?;
    let mut failback = cutting(BACK, Kind::Failback);
    let dry_run = StartMirrorOperationRequest { validate_only: true, ..failback.clone() };
    failback.consent.up_to = done(&stage.paris, dry_run).await?.progress.loss;
    let faults = stage.paris.faults(1);
    faults.hold(PROPOSE)?;
    let id = start(&stage.paris, failback).await?;
    faults.reached(PROPOSE).await?;
    stage.paris.write("orders", 0, batch(&["unseen"])).await?;
    faults.release(PROPOSE)?;

    reaches(&stage.paris, id, State::Running, Some("needs_consent")).await?;
    let refused = ask(&stage.paris, CancelMirrorOperationRequest { id, mirror_name: None }).await?;
    assert_eq!(refused.reason_code.as_deref(), Some("too_late_to_cancel"));
    done(&stage.paris, request(BACK, Kind::Failover)).await?;
    reaches(&stage.paris, id, State::Cancelled, Some("replaced")).await?;
    assert_eq!(history(&stage.paris, id).await?, ["failback failed"]);
    assert_eq!(stage.paris.end("orders", 0).await?, 3);
    Ok(())
}

#[tokio::test]
async fn a_driver_that_has_not_heard_of_a_cancel_changes_nothing() -> Result<()> {
    const DEAF: &str = "mirror.operation.hear";
    const STEP: &str = "controller.operation@TakeStep";
    let mut stage = Stage::small().await?;
    fail_over(&mut stage).await?;
    let (driver, controller) = (stage.paris.faults(1), stage.paris.faults(101));
    driver.hold(PROPOSE)?;
    let id = start(&stage.paris, cutting(BACK, Kind::Failback)).await?;
    driver.reached(PROPOSE).await?;
    driver.hold(DEAF)?;
    ask(&stage.paris, CancelMirrorOperationRequest { id, mirror_name: None }).await?;
    controller.hold(STEP)?;
    driver.release(PROPOSE)?;
    controller.reached(STEP).await?;
    controller.release(STEP)?;
    driver.release(DEAF)?;

    // This request stands behind the step in the controller's queue.
    let again = ask(&stage.paris, CancelMirrorOperationRequest { id, mirror_name: None }).await?;
    assert_eq!(again.operation.map(|operation| operation.progress.state), Some(State::Cancelled));
    assert!(history(&stage.paris, id).await?.is_empty());
    assert_eq!(stage.paris.write("orders", 0, batch(&["still writable"])).await?, 2);
    Ok(())
}
