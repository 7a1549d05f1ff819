//! The route that reports on a drill.

use axum::Json;
use axum::extract::{Extension, Path};
use common::client::QUICK;
use kagami_report::drill::DrillDetails;
use protocol::mirror::describe_drill::DescribedDrill;
use protocol::mirror::operations::{Kind, StartMirrorOperationRequest};
use protocol::mirror::{DescribeDrillRequest, DescribeMirrorsRequest};
use serde::Serialize;
use utoipa::ToSchema;

use super::error::ApiError;
use super::status::{ask_brokers, of_mirror};
use super::verdict::MirrorStatus;
use super::{Client, no_broker};

#[derive(Serialize, ToSchema)]
pub struct NewestDrill {
    /// Null: no broker remembers a drill of this mirror.
    drill: Option<DrillDetails>,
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
    Ok(Json(NewestDrill { drill: drill.as_deref().map(DrillDetails::from) }))
}
