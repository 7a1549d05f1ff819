//! The route that reports how a mirror's newest *drill* went, which is a test failover that an undo takes back.

use axum::Json;
use axum::extract::{Extension, Path};
use common::client::QUICK;
use common::metadata::MetadataImage;
use common::metadata::commands::Effect;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_report::drill::DrillDetails;
use kagami_report::refusals;
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill};
use protocol::mirror::operations::{Kind, StartMirrorOperationRequest, State, Step};
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::{DescribeDrillRequest, DescribeMirrorsRequest};
use serde::Serialize;
use utoipa::ToSchema;
use uuid::Uuid;

use super::error::ApiError;
use super::status::{ask_brokers, of_mirror};
use super::verdict::MirrorStatus;
use super::{Client, no_broker};

#[derive(Serialize, ToSchema)]
pub struct NewestDrill {
    /// Null: no broker remembers a drill of this mirror.
    drill: Option<DrillDetails>,
    /// `running`, `undone`, `test_client_failed`, `became_failover` or `unknown`. Null if `drill` is.
    result: Option<&'static str>,
}

fn result(image: &MetadataImage, mirror: &str, drill: &DescribedDrill) -> &'static str {
    let undos = image.operations.iter().filter(|undo| {
        undo.note.ends_drill == drill.id && !undo.validate_only && undo.progress.step == Step::Preparing
    });
    let undo = undos.max_by_key(|undo| undo.revision).map(|undo| undo.progress.state);
    // This controller's metadata can be older than that of the brokers.
    let open = image.mirrors.get(mirror).and_then(|known| known.mode.drill.as_ref());
    let is_running = open.is_some_and(|open| open.id == drill.id) || undo == Some(State::Running);
    match (has_become_failover(image, mirror, drill.id), drill.client_result) {
        _ if is_running || drill.is_open || drill.is_undoing => "running",
        (Some(true), _) => "became_failover",
        (_, ClientResult::Running) => "running",
        (_, ClientResult::Failed) => "test_client_failed",
        (Some(false), _) if undo == Some(State::Done) => "undone",
        _ => "unknown",
    }
}

/// `None`: the history does not tell.
fn has_become_failover(image: &MetadataImage, mirror: &str, drill: Uuid) -> Option<bool> {
    let mut entries = image.commands.iter().filter(|entry| entry.mirror == mirror);
    entries.find(|entry| entry.id == drill)?;
    let mut until_next = entries.take_while(|entry| entry.verb != "drill");
    Some(until_next.any(|entry| entry.effect == Effect::MakesDrillFinal))
}

async fn describe(
    client: &Client,
    mirror: &str,
    undo_topics: Option<&[String]>,
) -> Result<Option<Box<DescribedDrill>>, ApiError> {
    let request = DescribeDrillRequest {
        mirror_name: mirror.to_owned().into(),
        undo_topics: undo_topics.map(|names| names.iter().map(|name| name.clone().into()).collect()),
        ..Default::default()
    };
    let broker = client.brokers()?.pop().ok_or_else(no_broker)?;
    Ok(client.ask_broker(broker, request, 3 * QUICK).await?.drill)
}

/// `None` unless the request begins a drill. A repeated request comes too late for the status before it.
pub(super) async fn status_before(
    client: &Client,
    request: &StartMirrorOperationRequest,
) -> Option<MirrorStatus> {
    if request.kind != Kind::Drill
        || request.validate_only
        || client.context.image().operations.get(request.id).is_some()
    {
        return None;
    }
    let question = DescribeMirrorsRequest {
        mirror_names: Some(vec![request.mirror_name.clone()]),
        ..Default::default()
    };
    let brokers = ask_brokers(client, question).await.ok()?.brokers;
    of_mirror(&request.mirror_name, brokers, &[], &[]).ok()
}

/// The open drill, for the dry run of an undo of these topics.
pub(super) async fn before_undo(client: &Client, mirror: &str, topics: &[String]) -> Option<DrillDetails> {
    client.context.image().mirrors.get(mirror)?.mode.drill.as_ref()?;
    let drill = describe(client, mirror, Some(topics)).await.ok()??;
    drill.is_open.then(|| DrillDetails::from(&*drill))
}

/// The drill that this undo has taken back, with warnings for a failed test client and for refused clients.
pub(super) async fn after_undo(
    client: &Client,
    mirror: &str,
    undo: Uuid,
) -> Option<(DrillDetails, Vec<DescribedReason>)> {
    let id = client.context.image().operations.get(undo)?.note.ends_drill;
    if id.is_nil() {
        return None;
    }
    let drill = describe(client, mirror, None).await.ok()?.filter(|drill| drill.id == id)?;
    let failed = (drill.client_result == ClientResult::Failed)
        .then(|| Reason::new(ReasonCode::TestClientFailed, drill.client_detail.to_string()).described());
    let refused = drill.refused_clients.as_deref().and_then(refusals::total);
    let refused = refused.map(|total| Reason::new(ReasonCode::ClientsRefused, total).described());
    Some((DrillDetails::from(&*drill), failed.into_iter().chain(refused).collect()))
}

/// Shows what the brokers have observed in the newest drill: its test client, its applications and their groups.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/drill", params(("name" = String, Path)),
    responses(
        (status = 200, description = "The newest drill, open or not", body = NewestDrill),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_drill(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
) -> Result<Json<NewestDrill>, ApiError> {
    let drill = describe(&client, &name, None).await?;
    let result = drill.as_deref().map(|drill| result(&client.context.image(), &name, drill));
    Ok(Json(NewestDrill { drill: drill.as_deref().map(DrillDetails::from), result }))
}
