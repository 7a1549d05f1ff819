//! The reports of what failovers have lost: the route for one mirror, and the report in an operation's answer.

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Path};
use kagami_mirror::status::failover_report::shown::{Keeping, entry_of, reports_in};
use kagami_report::json::FailoverReport;
use protocol::mirror::{DescribeMirrorHistoryRequest, DescribeMirrorHistoryResponse};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;
use uuid::Uuid;

use super::Client;
use super::error::ApiError;

/// A report usually follows its failover within milliseconds. A script that waits for `done` must not wait for long.
const REPORT_PATIENCE_MS: i32 = 1_000;
const HISTORY_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Serialize, ToSchema)]
pub struct Reports {
    /// Always true.
    are_kept: bool,
    /// A failover has not ended, or its report is not stored yet.
    is_pending: bool,
    reports: Vec<FailoverReport>,
}

async fn history(client: &Client, mirror: &str) -> Result<DescribeMirrorHistoryResponse, ApiError> {
    let request = DescribeMirrorHistoryRequest {
        mirror_name: Some(mirror.to_owned().into()),
        include_reports: true,
        max_wait_ms: REPORT_PATIENCE_MS,
        ..Default::default()
    };
    client.ask(request).await
}

/// Cannot fail: a failover that is done must be told as done.
pub(super) async fn of_failover(
    client: &Client,
    (mirror, id): (&str, Uuid),
    topics: &[String],
    began_ms: i64,
) -> (Keeping, Option<FailoverReport>) {
    let Ok(Ok(history)) = timeout(HISTORY_PATIENCE, history(client, mirror)).await else {
        return (Keeping::Pending, None);
    };
    let entry = entry_of(&history.entries, id, topics, began_ms);
    (Keeping::of(entry), entry.and_then(|entry| entry.failover_report.as_ref()).map(FailoverReport::of))
}

/// Shows what the failovers of one mirror have lost. The mirror may be deleted.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/reports", params(("name" = String, Path)),
    responses(
        (status = 200, description = "The reports that the cluster keeps, oldest first", body = Reports),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_reports(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
) -> Result<Json<Reports>, ApiError> {
    let history = history(&client, &name).await?;
    Ok(Json(Reports {
        are_kept: history.keeps_reports,
        is_pending: history.entries.iter().any(|entry| entry.awaits_report),
        reports: reports_in(history.entries.iter()).map(FailoverReport::of).collect(),
    }))
}
