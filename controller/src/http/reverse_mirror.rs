//! The route that tells a script on which mirror of this cluster to start a failback or a switchover: the *reverse
//! mirror*, which copies in the opposite direction to a given mirror of the other cluster (ADR 122).

use axum::Json;
use axum::extract::Extension;
use protocol::ApiKey;
use protocol::mirror::ListMirrorsRequest;
use protocol::mirror::list_mirrors::PeerMirror;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Client;
use super::body::or_default;
use super::error::ApiError;

/// A mirror of the other cluster, as `GET /v1/mirrors/{name}` shows it there.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OtherMirror {
    name: String,
    /// Of the other cluster.
    cluster_id: String,
    topics: Vec<String>,
    /// Of the other cluster. Only these addresses find a prepared mirror that has not connected yet.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    bootstrap_servers: String,
    /// The names of that cluster's other mirrors. The choice leaves these names to their own reverse mirrors.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    other_mirrors: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct ReverseMirror {
    name: String,
    /// False: create it with a PUT that has `way_back`.
    exists: bool,
}

/// Tells on which mirror of this cluster to start a failback or a switchover. It changes nothing.
#[utoipa::path(
    post, path = "/v1/reverse-mirror", request_body = OtherMirror,
    responses(
        (status = 200, description = "The reverse mirror", body = ReverseMirror),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn choose_reverse_mirror(
    Extension(client): Extension<Client>,
    Json(other): Json<OtherMirror>,
) -> Result<Json<ReverseMirror>, ApiError> {
    if other.cluster_id.is_empty() {
        return Err(ApiError::invalid("set cluster_id to the id of the other cluster"));
    }
    let reverse_of = Some(PeerMirror {
        name: other.name.into(),
        cluster_id: other.cluster_id.into(),
        bootstrap_servers: other.bootstrap_servers.into(),
        topics: other.topics.into_iter().map(Into::into).collect(),
        other_mirrors: other.other_mirrors.into_iter().map(Into::into).collect(),
        ..Default::default()
    });
    let listed = client.ask(ListMirrorsRequest { reverse_of }).await?;
    if listed.mirrors.is_empty() {
        client.require_right_to_empty_list(ApiKey::ListMirrors)?;
    }
    let name = listed
        .reverse_mirror
        .ok_or_else(|| ApiError::invalid("the active controller has named no reverse mirror"))?;
    let exists = listed.mirrors.iter().any(|mirror| mirror.mirror_name == name);
    Ok(Json(ReverseMirror { name: name.to_string(), exists }))
}
