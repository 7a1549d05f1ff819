//! The routes that show the history: who has changed a mirror, when, and with what result.

use axum::Json;
use axum::extract::{Extension, Path};
use kagami_report::json::HistoryEntry;
use protocol::ApiKey;
use protocol::mirror::DescribeMirrorHistoryRequest;

use super::Client;
use super::error::ApiError;

async fn read(client: &Client, mirror: Option<String>) -> Result<Json<Vec<HistoryEntry>>, ApiError> {
    let is_of_all = mirror.is_none();
    let request = DescribeMirrorHistoryRequest {
        mirror_name: mirror.map(Into::into),
        include_reports: true,
        ..Default::default()
    };
    let entries = client.ask(request).await?.entries;
    if is_of_all && entries.is_empty() {
        client.require_right_to_empty_list(ApiKey::DescribeMirrorHistory)?;
    }
    Ok(Json(entries.iter().map(HistoryEntry::of).collect()))
}

/// Shows who has changed the mirrors that the client may describe, also deleted ones.
#[utoipa::path(
    get, path = "/v1/history",
    responses(
        (status = 200, description = "Oldest first", body = Vec<HistoryEntry>),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_history(
    Extension(client): Extension<Client>,
) -> Result<Json<Vec<HistoryEntry>>, ApiError> {
    read(&client, None).await
}

/// Shows who has changed one mirror, which may be deleted.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/history", params(("name" = String, Path)),
    responses(
        (status = 200, description = "Oldest first", body = Vec<HistoryEntry>),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_mirror_history(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
) -> Result<Json<Vec<HistoryEntry>>, ApiError> {
    read(&client, Some(name)).await
}
