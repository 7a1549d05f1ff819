//! The routes that show the groups of this cluster beside those of a mirror's source.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Extension, Path, Query};
use axum::http::StatusCode;
use common::client::QUICK;
use futures::future::{BoxFuture, join};
use kagami_mirror::status::group_survey::client::{self as groups, Asked, Brokers, SURVEY_TIME};
use kagami_mirror::status::group_survey::{Side, Survey, released};
use kagami_report::json::{GroupRow, OneGroup};
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::mirror::ListSourceTopicsRequest;
use protocol::mirror::list_source_topics::WantedGroups;
use protocol::{ApiKey, ErrorCode, Request, Response};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;

use super::Client;
use super::error::ApiError;
use super::mirrors::configs_and_secrets;
use super::partitions::look;
use crate::api::relay;

const HERE: &str = "this cluster";
const SOURCE: &str = "the source";

impl Brokers for Client {
    fn version_at<'a>(
        &'a self,
        _: &'a MetadataResponseBroker,
        key: ApiKey,
    ) -> BoxFuture<'a, Asked<Option<i16>>> {
        Box::pin(async move { Ok(Some(key.spec().max_version)) })
    }

    fn call_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        request: Request,
    ) -> BoxFuture<'a, Asked<Response>> {
        Box::pin(async move {
            let answer =
                relay::ask_broker(&self.context, &self.caller, broker.node_id.0, request, QUICK).await;
            answer.map_err(|error| error.message)
        })
    }
}

async fn here(client: &Client, broker: i32, only: Option<&str>) -> Side {
    let deadline = Instant::now() + SURVEY_TIME;
    match client.ask_broker(broker, MetadataRequest::default().with_topics(None), QUICK).await {
        Ok(metadata) => {
            let side = groups::side(client, &metadata, only, deadline).await;
            Side { name: HERE.to_owned(), ..side }
        }
        Err(why) => Side::unknown(HERE, why.message),
    }
}

async fn source(client: &Client, broker: i32, mirror: &str, only: Option<&str>) -> Side {
    let groups = Some(WantedGroups { only: only.map(|id| id.to_owned().into()) });
    let request =
        ListSourceTopicsRequest { mirror_name: mirror.to_owned().into(), patterns: Vec::new(), groups };
    match client.ask_broker(broker, request, SURVEY_TIME + QUICK).await.map(|response| response.groups) {
        Ok(Some(told)) => Side::of_source(SOURCE, told),
        Ok(None) => Side::unknown(SOURCE, format!("broker {broker} did not report them")),
        Err(why) => Side::unknown(SOURCE, why.message),
    }
}

/// Asks both sides at once. `only`: one group in place of all.
async fn survey(client: &Client, mirror: &str, only: Option<&str>) -> Result<Survey, ApiError> {
    let look = Box::pin(look(client, mirror)).await?;
    let (mut here, source) =
        join(Box::pin(here(client, look.broker, only)), Box::pin(source(client, look.broker, mirror, only)))
            .await;
    here.troubles.extend(look.hidden);
    let (released, mut configs) = (released(&look.partitions), BTreeMap::new());
    if !released.is_empty() {
        configs = configs_and_secrets(client, mirror).await.unwrap_or_default().0;
    }
    Ok(Survey::of(here, Some(source), released, &configs))
}

fn warnings(survey: &Survey) -> Vec<String> {
    survey.sides().filter_map(Side::warning).collect()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Choice {
    #[serde(default)]
    not_arrived: bool,
}

#[derive(Serialize, ToSchema)]
pub struct GroupList {
    groups: Vec<GroupRow>,
    /// False: this cluster may have more groups.
    complete: bool,
    /// Why figures are not known.
    warnings: Vec<String>,
}

/// Shows the members, offset and lag of each group on both sides. After a failover: which groups have arrived.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/groups",
    params(
        ("name" = String, Path),
        ("not_arrived" = Option<bool>, Query, description = "Only the groups that are not known to have arrived"),
    ),
    responses(
        (status = 200, description = "The groups", body = GroupList),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn list_groups(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Query(choice): Query<Choice>,
) -> Result<Json<GroupList>, ApiError> {
    let survey = survey(&client, &name, None).await?;
    let Some(rows) = survey.listed(choice.not_arrived) else {
        let why = "not_arrived: no topic of the mirror has failed over to this cluster";
        return Err(ApiError::invalid(why).with_status(StatusCode::CONFLICT));
    };
    let groups = rows.into_iter().map(|(arrival, id)| GroupRow::of(&survey, *arrival, id)).collect();
    Ok(Json(GroupList { groups, complete: survey.here.is_whole, warnings: warnings(&survey) }))
}

#[derive(Serialize, ToSchema)]
pub struct DescribedGroup {
    group: OneGroup,
    /// Why figures are not known.
    warnings: Vec<String>,
}

/// Shows the members of one group, and its offset and lag in each partition, on both sides.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/groups/{group}", params(("name" = String, Path), ("group" = String, Path)),
    responses(
        (status = 200, description = "The group", body = DescribedGroup),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_group(
    Extension(client): Extension<Client>,
    Path((name, group)): Path<(String, String)>,
) -> Result<Json<DescribedGroup>, ApiError> {
    let survey = survey(&client, &name, Some(&group)).await?;
    let warnings = warnings(&survey);
    if !survey.rows.is_empty() {
        return Ok(Json(DescribedGroup { group: OneGroup::of(&survey, &group), warnings }));
    }
    let (code, why) = match survey.here.is_whole {
        true => (ErrorCode::GroupIdNotFound, "This cluster has no such group that the client may see."),
        false => (ErrorCode::CoordinatorNotAvailable, "It is not known whether this cluster has the group."),
    };
    Err(ApiError::new(code, [vec![why.to_owned()], warnings].concat().join(" ")))
}
