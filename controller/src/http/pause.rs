//! The route that pauses a mirror. A `resume` is an operation, because the brokers first count what it deletes.

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Path};
use axum::http::StatusCode;
use common::words::rfc3339;
use kagami_mirror::topics::pause::{has_copy, protects_nothing, require_copying, unconfirmed_leader};
use protocol::ErrorCode;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::operations::{Kind, StartMirrorOperationRequest};
use protocol::mirror::{CommandNote, ControlMirrorRequest, DescribeMirrorHistoryRequest};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;
use uuid::Uuid;

use super::body::whole;
use super::error::ApiError;
use super::operations::{self, State};
use super::partitions::look;
use super::{Client, incomplete, known};

const LEADERS_PATIENCE: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPause {
    /// The mirror resumes by itself after this time: from 1 ms to 366 days. Absent: only a `resume` ends the pause.
    #[serde(default, deserialize_with = "whole")]
    duration_ms: Option<u64>,
    /// Make the same checks, and change nothing. Null is refused.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, ToSchema)]
pub struct Paused {
    mirror: String,
    dry_run: bool,
    /// False: the mirror had this pause already.
    changed: bool,
    /// When the pause began.
    since: String,
    /// Null: until a `resume`.
    until: Option<String>,
    warnings: Vec<String>,
}

fn conflict(why: impl Into<String>) -> ApiError {
    ApiError::invalid(why).with_status(StatusCode::CONFLICT)
}

/// A pause without an end may protect records. So it gets an end only if a resume would delete nothing now.
async fn require_harmless_end(client: &Client, pause: &ControlMirrorRequest) -> Result<(), ApiError> {
    let endless = ControlMirrorRequest { duration_ms: -1, validate_only: true, ..pause.clone() };
    if client.ask(endless).await?.changed {
        return Ok(());
    }
    let resume = StartMirrorOperationRequest {
        id: Uuid::new_v4(),
        mirror_name: pause.mirror_name.clone(),
        kind: Kind::Resume,
        validate_only: true,
        ..Default::default()
    };
    let resume = operations::start_and_wait(client, resume).await?;
    if resume.state == State::Done {
        return Ok(());
    }
    Err(conflict(format!(
        "the mirror stays paused as it is, because resuming it may delete records. To see which, GET \
         /v1/operations/{}",
        resume.id
    )))
}

/// A leader that is cut off from the controllers goes on copying. Gives a warning, if there is one.
async fn await_leaders(client: &Client, mirror: &str, has_end: bool) -> Result<Option<String>, ApiError> {
    let deadline = Instant::now() + LEADERS_PATIENCE;
    loop {
        let why = match Box::pin(look(client, mirror)).await {
            Ok(look) => match look.partitions.iter().find_map(unconfirmed_leader) {
                None => {
                    return Ok(look
                        .hidden
                        .map(|why| format!("{why}. Their leaders may not know of the pause")));
                }
                Some(_) if look.head.pause.is_none() => {
                    let ended = "the pause has ended before all leaders confirmed it";
                    return if has_end { Ok(Some(ended.to_owned())) } else { Err(conflict(ended)) };
                }
                Some(leader) => format!("broker {leader} has not confirmed it"),
            },
            Err(why) => why.message,
        };
        if Instant::now() >= deadline {
            let why = format!(
                "the pause is recorded, but {why}. A leader may still copy, and delete the records that the source \
                 deletes. To wait again, repeat the request"
            );
            return Err(ApiError::new(ErrorCode::RequestTimedOut, why));
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Stops copying for a while. The topics stay read-only.
#[utoipa::path(
    post, path = "/v1/mirrors/{name}/pause", params(("name" = String, Path)), request_body = NewPause,
    responses(
        (status = 200, description = "The leaders keep the pause", body = Paused),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn pause_mirror(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Json(asked): Json<NewPause>,
) -> Result<Json<Paused>, ApiError> {
    // A resume that comes after this request wins (ADR 43).
    let newest = DescribeMirrorHistoryRequest { number_only: true, ..Default::default() };
    let history_seen = client.ask(newest).await?.newest_number;
    let mut warnings = Vec::new();
    match Box::pin(look(&client, &name)).await {
        Ok(look) if look.hidden.is_none() => {
            require_copying(&name, &look.head, &look.partitions).map_err(conflict)?;
            warnings.extend((!has_copy(&look.partitions)).then(|| protects_nothing(&name)));
        }
        Ok(_) => {}
        // A pause may be urgent, and it deletes nothing.
        Err(why) => {
            warnings.push(format!("it is not known whether the mirror copies any topic: {}", why.message))
        }
    }
    let request = ControlMirrorRequest {
        mirror_name: name.clone().into(),
        action: action::PAUSE,
        validate_only: asked.dry_run,
        command: CommandNote { id: Uuid::new_v4(), verb: "pause".into(), history_seen, ..Default::default() },
        duration_ms: asked.duration_ms.map_or(-1, |ms| i64::try_from(ms).unwrap_or(i64::MAX)),
        ..Default::default()
    };
    if asked.duration_ms.is_some() {
        Box::pin(require_harmless_end(&client, &request)).await?;
    }
    let response = client.ask(request).await?;
    let pause = response.pause.ok_or_else(incomplete)?;
    if !asked.dry_run {
        warnings.extend(Box::pin(await_leaders(&client, &name, asked.duration_ms.is_some())).await?);
    }
    Ok(Json(Paused {
        mirror: name,
        dry_run: asked.dry_run,
        changed: response.changed,
        since: rfc3339(pause.since_ms),
        until: known(pause.until_ms).map(rfc3339),
        warnings,
    }))
}
