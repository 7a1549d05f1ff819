//! The routes with which an operator tests a mirror's connection and permissions at its source, and lists the source's
//! topics. The brokers contact the source, because controllers never do.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Extension, Path, Query};
use common::config::mirror::topics::{EXCLUDE, INCLUDE, expressions};
use common::process::concurrent::join_all;
use kagami_mirror::compatibility::source_check::{Facts, Grade, Row, leave_out, not_made};
use kagami_report::json::Check;
use protocol::ApiKey;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::list_source_topics::SourceTopic;
use protocol::mirror::{CheckMirrorSourceRequest, ListSourceTopicsRequest};
use protocol::rights::{Kind, Verb};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Client;
use super::body::ConfigValue;
use super::error::ApiError;
use super::mirrors::configs_and_secrets;
use super::operations::wire_configs;
use super::verify::TIME_OF_A_PATTERN;
use crate::api::relay;

/// A PUT has made its change by then, so a source that hangs may hold up its answer only for a moment.
const PATIENCE_OF_A_PUT: Duration = Duration::from_secs(4);
/// Longer than a broker waits for the source.
const PATIENCE: Duration = Duration::from_secs(22);

#[derive(Serialize, ToSchema)]
pub struct SourceCheck {
    /// True: no check has failed, and each has an answer. False: a check has failed. Null: not known.
    passed: Option<bool>,
    checks: Vec<Check>,
    /// Commands for the source's administrator, which give the mirror's user the permissions that it lacks.
    commands: Vec<String>,
}

impl SourceCheck {
    fn of(rows: &[Row], commands: Vec<String>) -> SourceCheck {
        let has = |grade: Grade| rows.iter().any(|row| row.grade == grade);
        let passed = if has(Grade::Failed) { Some(false) } else { (!has(Grade::Unknown)).then_some(true) };
        SourceCheck { passed, checks: rows.iter().map(Check::of).collect(), commands }
    }
}

/// Without `given` the brokers use the stored configs.
async fn check(
    client: &Client,
    mirror: &str,
    given: Option<Vec<MirrorConfig>>,
    patience: Duration,
) -> Result<SourceCheck, ApiError> {
    // A key that is not given keeps its stored value.
    let mut values = configs_and_secrets(client, mirror).await.unwrap_or_default().0;
    for config in given.iter().flatten() {
        values.insert(config.name.to_string(), config.value.as_deref().unwrap_or_default().to_owned());
    }
    let [included, excluded] = [INCLUDE, EXCLUDE].map(|key| values.remove(key).unwrap_or_default());
    let request = CheckMirrorSourceRequest {
        mirror_name: mirror.to_owned().into(),
        config: given,
        patterns: expressions(&included).map(|pattern| pattern.to_owned().into()).collect(),
        with_survey: false,
    };
    let (brokers, mut asked) = (client.brokers()?, Vec::new());
    for id in &brokers {
        let request = CheckMirrorSourceRequest { with_survey: asked.is_empty(), ..request.clone() };
        asked.push(client.ask_broker(*id, request, patience));
    }
    let told = join_all(asked).await;
    let mut answers = BTreeMap::new();
    for (id, answer) in brokers.into_iter().zip(told) {
        match answer {
            Err(refusal) if refusal.status.is_client_error() => return Err(refusal),
            answer => answers.insert(id, answer.map_err(|why| why.message)),
        };
    }
    let mut survey = answers.values_mut().flatten().find_map(|answer| answer.survey.take());
    if let Some(survey) = &mut survey {
        let until = Instant::now() + TIME_OF_A_PATTERN;
        let has_time = || Instant::now() < until;
        leave_out(survey, &excluded, &has_time)
            .map_err(|error| ApiError::invalid(format!("{EXCLUDE}: {error}")))?;
        if !excluded.is_empty() && !has_time() {
            return Err(ApiError::invalid(format!("{EXCLUDE}: the patterns need too much time")));
        }
    }
    let default = client.context.settings.default_replication_factor;
    let replicas = survey.as_ref().map(|survey| survey.replication_factor.max(default));
    let tiers_new_topics = client.context.settings.tier_new_topics;
    let facts =
        Facts { answers, survey, replicas, tiers_new_topics, has_patterns: !request.patterns.is_empty() };
    Ok(SourceCheck::of(&facts.rows(), facts.remedies()))
}

/// Cannot fail. A client that has created the mirror may lack the right to use the stored configs, so it gives them.
pub(super) async fn after_put(
    client: &Client,
    mirror: &str,
    given: Option<Vec<MirrorConfig>>,
) -> SourceCheck {
    let checked = Box::pin(check(client, mirror, given, PATIENCE_OF_A_PUT)).await;
    checked.unwrap_or_else(|why| SourceCheck::of(&not_made(why.message), Vec::new()))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    /// All configs of a mirror, which need not exist. Absent: the stored configs.
    configs: Option<BTreeMap<String, ConfigValue>>,
}

/// Has each broker try the source, and changes nothing.
#[utoipa::path(
    post, path = "/v1/mirrors/{name}/check", params(("name" = String, Path)), request_body = Trial,
    responses(
        (status = 200, description = "The checks, passed or not", body = SourceCheck),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn check_source(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Json(trial): Json<Trial>,
) -> Result<Json<SourceCheck>, ApiError> {
    let mut given = trial.configs.map(wire_configs);
    if let Some(configs) = &mut given {
        // Each broker checks this too, but only after the controller has made a copy of the configs for it.
        relay::call_of(&client.context, &client.caller, ApiKey::CheckMirrorSource)
            .require(Verb::Create, Kind::Mirror, &name)
            .map_err(|denied| ApiError::new(denied.code(), denied.to_string()))?;
        configs.retain(|config| config.value.is_some());
    }
    Box::pin(check(&client, &name, given, PATIENCE)).await.map(Json)
}

pub(super) async fn source_topics(
    client: &Client,
    broker: i32,
    mirror: &str,
    pattern: Option<&str>,
    patience: Duration,
) -> Result<Vec<SourceTopic>, ApiError> {
    let (mirror_name, patterns) = (mirror.to_owned().into(), vec![pattern.unwrap_or(".*").to_owned().into()]);
    let request = ListSourceTopicsRequest { mirror_name, patterns, groups: None };
    Ok(client.ask_broker(broker, request, patience).await?.topics)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pattern {
    topic: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct SourceTopicList {
    topics: Vec<TopicAtSource>,
}

#[derive(Serialize, ToSchema)]
struct TopicAtSource {
    name: String,
    partitions: i32,
}

/// Lists the topics that an `add` can name.
#[utoipa::path(
    get, path = "/v1/mirrors/{name}/source-topics",
    params(
        ("name" = String, Path),
        ("topic" = Option<String>, Query, description = "A topic, or a regular expression over whole names"),
    ),
    responses(
        (status = 200, description = "The topics", body = SourceTopicList),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn list_source_topics(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Query(pattern): Query<Pattern>,
) -> Result<Json<SourceTopicList>, ApiError> {
    let broker = client.brokers()?[0];
    let listed = source_topics(&client, broker, &name, pattern.topic.as_deref(), PATIENCE).await?;
    let topics =
        listed.iter().map(|one| TopicAtSource { name: one.name.to_string(), partitions: one.partitions });
    Ok(Json(SourceTopicList { topics: topics.collect() }))
}
