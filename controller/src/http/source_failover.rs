//! The route that starts an ordinary failover for each mirror of one source (ADR 162).

use axum::Json;
use axum::extract::Extension;
use axum::http::StatusCode;
use common::process::concurrent::join_all;
use kagami_mirror::sides::sources::mirrors_from;
use kagami_report::json::BlockedTopics;
use kagami_report::status::blocked::Blocked;
use protocol::mirror::{ListMirrorsRequest, operations as wire};
use protocol::{ApiKey, ErrorCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::body::or_default;
use super::error::ApiError;
use super::loss::Consent;
use super::operations::{Operation, State, await_end, start_and_wait};
use super::{Client, blocked, ids};

/// All fields but `source` mean the same as in an operation of the kind `failover`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSourceFailover {
    /// The cluster id of the source, or an address in the `bootstrap.servers` of one of its mirrors.
    source: String,
    /// A UUID. A repetition with the same id shows the same operations, and fails no mirror over a second time.
    #[schema(value_type = Option<String>, format = "uuid")]
    id: Option<Uuid>,
    #[serde(default)]
    dry_run: bool,
    fence_source: Option<bool>,
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    consent: Consent,
}

#[derive(Serialize, ToSchema)]
pub struct SourceFailover {
    /// That of the request. `GET /v1/operations/{id}` takes it.
    #[schema(value_type = Option<String>)]
    id: Option<Uuid>,
    /// `done` only if each mirror is done. `failed` if one was refused, has failed or was cancelled.
    state: State,
    /// Each mirror of the source that has a topic, as far as the client may see it.
    per_mirror: Vec<MirrorFailover>,
    /// The `blocked` of all operations, each cause once.
    blocked: Vec<BlockedTopics>,
}

#[derive(Serialize, ToSchema)]
struct MirrorFailover {
    mirror: String,
    /// Null if `error` is set.
    operation: Option<Operation>,
    /// What the route of this mirror's operations would have answered instead of the operation.
    error: Option<ApiError>,
}

impl MirrorFailover {
    async fn of(
        mirror: String,
        outcome: impl Future<Output = Result<Operation, ApiError>>,
    ) -> MirrorFailover {
        match Box::pin(outcome).await {
            Ok(operation) => MirrorFailover { mirror, operation: Some(operation), error: None },
            Err(error) => MirrorFailover { mirror, operation: None, error: Some(error) },
        }
    }
}

impl SourceFailover {
    fn of(id: Option<Uuid>, per_mirror: Vec<MirrorFailover>) -> SourceFailover {
        let are_all = |states: &[State]| {
            per_mirror.iter().all(|one| one.operation.as_ref().is_some_and(|it| states.contains(&it.state)))
        };
        let state = match (are_all(&[State::Done]), are_all(&[State::Done, State::Running])) {
            (true, _) => State::Done,
            (false, true) => State::Running,
            (false, false) => State::Failed,
        };
        let operations = per_mirror.iter().filter_map(|one| one.operation.as_ref());
        let blocked = blocked::as_json(&Blocked::merged(operations.flat_map(|it| it.blocked_causes.clone())));
        SourceFailover { id, state, per_mirror, blocked }
    }
}

/// The failovers that a request with this id has started. A mirror of their source that has refused has none, and is
/// listed with that error.
pub(super) async fn find(
    client: &Client,
    id: Uuid,
    wait_ms: i32,
) -> Result<Option<SourceFailover>, ApiError> {
    let (listed, mut asked) = (client.ask(ListMirrorsRequest::default()).await?.mirrors, Vec::new());
    for mirror in &listed {
        let own = ids::of_change(Some(id), &["failover", mirror.mirror_name.as_str()])?;
        asked.push(MirrorFailover::of(mirror.mirror_name.to_string(), await_end(client, own, wait_ms)));
    }
    let all = Vec::from_iter(listed.iter().zip(join_all(asked).await));
    let has_started =
        |one: &MirrorFailover| one.error.as_ref().is_none_or(|it| !it.is(ErrorCode::ResourceNotFound));
    let Some(source) = all.iter().find(|(_, one)| has_started(one)).map(|(it, _)| &it.source_cluster_id)
    else {
        return Ok(None);
    };
    let of_source = all.into_iter().filter(|(mirror, one)| {
        has_started(one) || (mirror.topic_count > 0 && mirror.source_cluster_id == *source)
    });
    Ok(Some(SourceFailover::of(Some(id), of_source.map(|(_, one)| one).collect())))
}

/// Fails over all mirrors of one source, and waits up to 10 seconds for them. With an `id`, the request may be repeated.
#[utoipa::path(
    post, path = "/v1/failover", request_body = NewSourceFailover,
    responses(
        (status = 200, description = "All are done, or one is not: see the state", body = SourceFailover),
        (status = 202, description = "None has failed, and at least one runs", body = SourceFailover),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn fail_over_source(
    Extension(client): Extension<Client>,
    Json(new): Json<NewSourceFailover>,
) -> Result<(StatusCode, Json<SourceFailover>), ApiError> {
    let listed = client.ask(ListMirrorsRequest::default()).await?.mirrors;
    if listed.is_empty() {
        client.require_right_to_empty_list(ApiKey::ListMirrors)?;
    }
    let mut request = wire::StartMirrorOperationRequest {
        kind: wire::Kind::Failover,
        validate_only: new.dry_run,
        consent: new.consent.into(),
        ..Default::default()
    };
    request.options.choose_fence(new.fence_source);
    let mut started = Vec::new();
    for mirror in mirrors_from(&listed, &new.source) {
        if mirror.topic_count > 0 {
            request.id = ids::of_change(new.id, &["failover", mirror.mirror_name.as_str()])?;
            request.mirror_name = mirror.mirror_name.clone();
            started.push(MirrorFailover::of(
                mirror.mirror_name.to_string(),
                start_and_wait(&client, request.clone()),
            ));
        }
    }
    if started.is_empty() {
        let why = "no mirror of that source has a topic. GET /v1/mirrors shows the source of each mirror";
        return Err(ApiError::new(ErrorCode::UnknownMirror, why));
    }
    let failover = SourceFailover::of(new.id, join_all(started).await);
    Ok((if failover.state == State::Running { StatusCode::ACCEPTED } else { StatusCode::OK }, Json(failover)))
}
