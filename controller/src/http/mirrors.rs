//! The routes that list, show, create, change and delete mirrors.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Extension, Path, Query};
use axum::http::{HeaderMap, StatusCode, header};
use common::config::ConfigSource;
use common::metadata::record::ConfigResourceType;
use common::network::http::text_of;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::operations::{DescribeMirrorOperationsRequest, Kind, StartMirrorOperationRequest};
use protocol::mirror::{
    ControlMirrorRequest, CreateMirrorRequest, DeleteMirrorRequest, DescribeMirrorsRequest,
    ListMirrorsRequest,
};
use protocol::{ApiKey, ErrorCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::body::{ConfigValue, or_default};
use super::checks::{SourceCheck, after_put};
use super::error::ApiError;
use super::operations::{self, Operation, State};
use super::verdict::MirrorStatus;
use super::{Client, status};

#[derive(Serialize, ToSchema)]
pub struct MirrorList {
    mirrors: Vec<ListedMirror>,
}

#[derive(Serialize, ToSchema)]
struct ListedMirror {
    name: String,
    source_bootstrap: String,
    /// Null before the first contact.
    source_cluster_id: Option<String>,
    topic_count: i32,
}

/// Lists the mirrors that the client may describe.
#[utoipa::path(
    get, path = "/v1/mirrors",
    responses(
        (status = 200, description = "The mirrors", body = MirrorList),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn list_mirrors(Extension(client): Extension<Client>) -> Result<Json<MirrorList>, ApiError> {
    let listed = client.ask(ListMirrorsRequest::default()).await?.mirrors;
    if listed.is_empty() {
        client.require_right_to_empty_list(ApiKey::ListMirrors)?;
    }
    let mirrors = listed.into_iter().map(|mirror| ListedMirror {
        name: mirror.mirror_name.to_string(),
        source_bootstrap: mirror.source_bootstrap.to_string(),
        source_cluster_id: mirror.source_cluster_id.map(|id| id.to_string()),
        topic_count: mirror.topic_count,
    });
    Ok(Json(MirrorList { mirrors: mirrors.collect() }))
}

#[derive(Serialize, ToSchema)]
pub struct Mirror {
    #[serde(flatten)]
    status: MirrorStatus,
    /// As far as the client may see them.
    topics: Vec<String>,
    /// The keys that are set, without the secrets. Null: the client lacks DESCRIBE_CONFIGS on the mirror.
    configs: Option<BTreeMap<String, String>>,
    /// The names of the secret keys that are set.
    secrets: Option<Vec<String>>,
    /// The operations that run.
    operations: Vec<Operation>,
}

/// Shows a mirror, with its verdict on readiness.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}", params(("name" = String, Path)),
    responses(
        (status = 200, description = "The mirror", body = Mirror),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_mirror(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
) -> Result<Json<Mirror>, ApiError> {
    let request =
        DescribeMirrorsRequest { mirror_names: Some(vec![name.clone().into()]), ..Default::default() };
    let described = client.ask(request.clone()).await?.mirrors;
    let report = status::ask_brokers(&client, request).await?;
    let (configs, secrets) = match configs_and_secrets(&client, &name).await {
        Err(error) if error.status == StatusCode::FORBIDDEN => (None, None),
        other => Some(other?).unzip(),
    };
    let request = DescribeMirrorOperationsRequest {
        mirror_name: Some(name.clone().into()),
        knows_change_of_source: true,
        ..Default::default()
    };
    let operations = client.ask(request).await?.operations.into_iter().map(Operation::from);
    let topics = described.iter().flat_map(|mirror| &mirror.topics);
    let topics = Vec::from_iter(topics.map(|topic| topic.topic_name.to_string()));
    let fences = client.ask(ListMirrorsRequest::default()).await?.fences;
    Ok(Json(Mirror {
        status: status::of_mirror(&name, report.brokers, &fences, &topics)?,
        topics,
        configs,
        secrets,
        operations: operations.filter(|operation| operation.state == State::Running).collect(),
    }))
}

pub(super) async fn configs_and_secrets(
    client: &Client,
    name: &str,
) -> Result<(BTreeMap<String, String>, Vec<String>), ApiError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigResourceType::Mirror.code())
        .with_resource_name(name.to_owned().into())
        .with_configuration_keys(None);
    let results = client.ask(DescribeConfigsRequest::default().with_resources(vec![resource])).await?.results;
    let entries = results.into_iter().flat_map(|result| result.configs);
    let (mut configs, mut secrets) = (BTreeMap::new(), Vec::new());
    for entry in entries.filter(|entry| entry.config_source != ConfigSource::Default.code()) {
        if let Some(value) = entry.value {
            configs.insert(entry.name.to_string(), value.to_string());
        } else {
            secrets.push(entry.name.to_string());
        }
    }
    Ok((configs, secrets))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MirrorSettings {
    /// A new mirror needs `bootstrap.servers`. Null sets a key back to its default. Keys that are left out stay.
    configs: BTreeMap<String, ConfigValue>,
    /// The new mirror is for a failback or a switchover, which will bring its topics.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    way_back: bool,
}

#[derive(Serialize, ToSchema)]
pub struct SavedMirror {
    name: String,
    /// The `alter` of a mirror that existed.
    operation: Option<Operation>,
    /// What the brokers found when they tried the source after the change. Null: the change still waits.
    source: Option<SourceCheck>,
}

/// Creates a mirror, or sets keys of the mirror that exists.
#[utoipa::path(
    put, path = "/v1/mirrors/{name}", request_body = MirrorSettings,
    params(
        ("name" = String, Path),
        ("If-None-Match" = Option<String>, Header, description = "`*`: only create the mirror, and change none"),
    ),
    responses(
        (status = 200, description = "The keys are set", body = SavedMirror),
        (status = 201, description = "The mirror is new", body = SavedMirror),
        (status = 202, description = "The cluster still checks what the change would delete", body = SavedMirror),
        (status = 412, description = "The mirror exists, and If-None-Match is `*`", body = ApiError),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn put_mirror(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    headers: HeaderMap,
    Json(settings): Json<MirrorSettings>,
) -> Result<(StatusCode, Json<SavedMirror>), ApiError> {
    let configs = operations::wire_configs(settings.configs);
    let given = Vec::from_iter(configs.iter().filter(|config| config.value.is_some()).cloned());
    let create = CreateMirrorRequest {
        mirror_name: Some(name.clone().into()),
        config: given.clone(),
        way_back: settings.way_back,
    };
    let Err(refusal) = client.ask(create).await else {
        let source = Some(after_put(&client, &name, Some(given)).await);
        return Ok((StatusCode::CREATED, Json(SavedMirror { name, operation: None, source })));
    };
    if text_of(&headers, header::IF_NONE_MATCH) == Some("*") {
        let exists = refusal.is(ErrorCode::MirrorAlreadyExists);
        return Err(if exists { refusal.with_status(StatusCode::PRECONDITION_FAILED) } else { refusal });
    }
    // A client may have the right to change a mirror, but not to create one.
    let is_denied = refusal.status == StatusCode::FORBIDDEN;
    if !refusal.is(ErrorCode::MirrorAlreadyExists) && !is_denied {
        return Err(refusal);
    }
    let (id, mirror_name) = (Uuid::new_v4(), name.clone().into());
    let alter =
        StartMirrorOperationRequest { id, mirror_name, kind: Kind::Alter, configs, ..Default::default() };
    let operation = match operations::start_and_wait(&client, alter).await {
        Err(error) if is_denied && [StatusCode::FORBIDDEN, StatusCode::NOT_FOUND].contains(&error.status) => {
            return Err(refusal);
        }
        other => other?,
    };
    match (operation.state, &operation.reason) {
        (State::Running, _) => {
            Ok((StatusCode::ACCEPTED, Json(SavedMirror { name, operation: Some(operation), source: None })))
        }
        (State::Done, _) => {
            let source = Some(after_put(&client, &name, None).await);
            Ok((StatusCode::OK, Json(SavedMirror { name, operation: Some(operation), source })))
        }
        (_, Some(reason)) => {
            Err(ApiError::invalid(format!("operation {id}: {}", reason.text)).with_reason(&reason.code))
        }
        (_, None) => {
            Err(ApiError::invalid(format!("operation {id} was cancelled")).with_status(StatusCode::CONFLICT))
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deletion {
    #[serde(default)]
    dry_run: bool,
}

/// Deletes a mirror that copies no topic. The topics stay.
#[utoipa::path(
    delete, path = "/v1/mirrors/{name}",
    params(
        ("name" = String, Path),
        ("dry_run" = Option<bool>, Query, description = "Give the same answer, and delete nothing"),
    ),
    responses(
        (status = 204, description = "The mirror is deleted"),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn delete_mirror(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Query(deletion): Query<Deletion>,
) -> Result<StatusCode, ApiError> {
    let mirror_name = name.into();
    let answer = if deletion.dry_run {
        let check = ControlMirrorRequest { mirror_name, action: action::CHECK_DELETE, ..Default::default() };
        client.ask(check).await.map(drop)
    } else {
        client.ask(DeleteMirrorRequest { mirror_name, ..Default::default() }).await.map(drop)
    };
    match answer {
        // The request has only a name, so the state of the mirror is the cause.
        Err(error) if error.is(ErrorCode::InvalidRequest) => {
            let why = "the mirror still copies topics, is in a drill, or has a running switchover: GET shows which. \
                       A `failover` ends the copying, and then both clusters take writes";
            Err(ApiError::invalid(why).with_status(StatusCode::CONFLICT))
        }
        other => other.map(|()| StatusCode::NO_CONTENT),
    }
}
