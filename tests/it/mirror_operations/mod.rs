//! Operations that the cluster stores and finishes. Each request goes to a controller, and no command runs.

#[cfg(debug_assertions)]
mod faults;
mod kinds;
#[cfg(debug_assertions)]
mod switchover;

use anyhow::{Context, Result, anyhow, ensure};
use common::client::{Cluster, Dialer, NodeKind};
use kagami_tests::client::text;
use protocol::ApiRequest;
use protocol::mirror::operations::{DescribedOperation, Kind, OperationConsent, State};
use protocol::mirror::{
    DescribeMirrorHistoryRequest, DescribeMirrorOperationsRequest, StartMirrorOperationRequest,
};
use tokio::time::Instant;
use uuid::Uuid;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, batch};

/// The mirror at paris that copies from berlin.
const BACK: &str = "back";

async fn ask<R: ApiRequest>(side: &Side, request: R) -> Result<R::Response> {
    let addresses = side.cluster.bootstrap_controller().split(',').map(str::to_owned).collect();
    let mut controllers =
        Cluster::new(Dialer::new("tests"), NodeKind::Controller, addresses, Instant::now() + LIMIT);
    Box::pin(controllers.call(request)).await.map_err(|error| anyhow!("{error:?}"))
}

fn request(mirror: &str, kind: Kind) -> StartMirrorOperationRequest {
    StartMirrorOperationRequest { id: Uuid::new_v4(), mirror_name: text(mirror), kind, ..Default::default() }
}

fn cutting(mirror: &str, kind: Kind) -> StartMirrorOperationRequest {
    let consent = OperationConsent { delete_local_records: true, ..Default::default() };
    StartMirrorOperationRequest { consent, ..request(mirror, kind) }
}

async fn start(side: &Side, request: StartMirrorOperationRequest) -> Result<Uuid> {
    let response = ask(side, request).await?;
    response.operation.as_ref().map(|operation| operation.id).with_context(|| format!("{response:?}"))
}

/// Waits until the operation has this state, and a reason with this code.
async fn reaches(side: &Side, id: Uuid, state: State, code: Option<&str>) -> Result<DescribedOperation> {
    let (deadline, mut seen_revision) = (Instant::now() + LIMIT, -1);
    loop {
        let request =
            DescribeMirrorOperationsRequest { id, max_wait_ms: 2_000, seen_revision, ..Default::default() };
        let found = ask(side, request).await?.operations.pop().context("the operation is not known")?;
        let progress = &found.progress;
        if progress.state == state && progress.reason.as_ref().map(|reason| reason.code.as_str()) == code {
            return Ok(found);
        }
        ensure!(
            progress.state == State::Running && Instant::now() < deadline,
            "not {state:?} {code:?}: {found:?}"
        );
        seen_revision = found.revision;
    }
}

async fn done(side: &Side, request: StartMirrorOperationRequest) -> Result<DescribedOperation> {
    reaches(side, start(side, request).await?, State::Done, None).await
}

async fn fails(side: &Side, request: StartMirrorOperationRequest, code: &str) -> Result<DescribedOperation> {
    reaches(side, start(side, request).await?, State::Failed, Some(code)).await
}

/// The verb and the result of each entry that the operation has made.
async fn history(side: &Side, id: Uuid) -> Result<Vec<String>> {
    let entries = ask(side, DescribeMirrorHistoryRequest::default()).await?.entries;
    let own = entries.iter().filter(|entry| entry.command_id == id);
    Ok(own.map(|entry| format!("{} {}", entry.verb.as_str(), entry.result.as_str())).collect())
}

/// Berlin has taken `orders` over at offset 1. Paris has one more record, and the mirror for its way back.
async fn fail_over(stage: &mut Stage) -> Result<()> {
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["shared"])).await?;
    stage.caught_up("orders", 0).await?;
    done(&stage.berlin, request(DR, Kind::Failover)).await?;
    stage.paris.write("orders", 0, batch(&["late"])).await?;
    stage.paris.create_mirror(BACK, &stage.berlin.bootstrap()).await
}
