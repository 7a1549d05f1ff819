//! The routes that start, show and cancel an operation.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::{Extension, Path, Query};
use axum::http::StatusCode;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::sides::direction::Force;
use kagami_mirror::status::failover_report::claim::{Moment, SyncFacts, conclude, with_settling};
use kagami_mirror::status::past_retention;
use kagami_report::drill::DrillDetails;
use kagami_report::json::{BlockedTopics, FailoverReport, PastRetention, Plan, Reason};
use kagami_report::status::blocked::Blocked;
use kagami_report::status::command::Access;
use protocol::ErrorCode;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::cluster_report::BrokerReport;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations as wire;
use protocol::mirror::reason::DescribedReason;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::body::{ConfigValue, not_null, or_default, whole};
use super::error::ApiError;
use super::ids::not_nil;
use super::kafka::KafkaPreview;
use super::loss::{Consent, PartitionLoss};
use super::source_failover::{self, SourceFailover};
use super::status::ask_brokers;
use super::synchronous::Transactions;
use super::verdict::{MirrorStatus, reason_of_operation};
use super::{Client, blocked, incomplete, known, reports};

pub const LONGEST_WAIT_MS: i32 = 10_000;
const MAKES_DRILL_FINAL: &str = "the whole drill becomes a real failover. What its tests wrote stays, unless an `undo` \
    ends the drill first. Groups skip what the tests have read. The topics of the drill lack all that the source has \
    accepted since the drill began";

/// An enum of the protocol as JSON. If the protocol gains a value, this file no longer compiles.
macro_rules! json_enum {
    ($name:ident: $($value:ident)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum $name { $($value,)* }

        impl From<wire::$name> for $name {
            fn from(value: wire::$name) -> Self {
                match value { $(wire::$name::$value => Self::$value,)* }
            }
        }

        impl From<$name> for wire::$name {
            fn from(value: $name) -> Self {
                match value { $($name::$value => Self::$value,)* }
            }
        }
    };
}

json_enum!(Kind: Add Failover Drill Undo Failback Resume Alter SwitchoverSource SwitchoverCopy Unfence
    SwitchoverFromKafka FailbackToKafka SwitchoverToKafka CancelPush ChangeSource);
json_enum!(ChangeKind: CreateTopic AddPartitions SetConfig RestoreConfig Records Pads Repairs Tombstones GroupOffsets
    DeleteRecords DeleteGroup AddAcl RemoveAcl);
json_enum!(State: Running Done Failed Cancelled);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewOperation {
    kind: Kind,
    /// A UUID. The same id means the same operation, so a client may repeat the request. Absent: a new id.
    #[schema(value_type = Option<String>, format = "uuid")]
    id: Option<Uuid>,
    /// Absent: all. An `add` then also takes later topics, by `mirror.topics.include=.*` unless that key is set.
    /// Null is refused, so that an empty variable does not choose all topics.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false)]
    topics: Option<Vec<String>>,
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    consent: Consent,
    /// The operation ends after its checks, and changes no mirror and no topic. Null is refused.
    #[serde(default)]
    dry_run: bool,
    /// `failback`, `change_source` and `unfence`: go on although the direction is in doubt. `switchover_from_kafka`:
    /// fence running writers. `failback_to_kafka`: push records that are so old that Kafka can append them twice.
    /// `switchover_to_kafka`: go on although consumers still read here.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    force: bool,
    /// `failback_to_kafka`: no pad fills a hole, so offsets fall at Kafka.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    no_padding: bool,
    /// `failover`: release synchronous topics without their journal. That can abort transactions that the source has
    /// committed, and applications can repeat work.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    no_settle: bool,
    /// `failover`: fence these topics at the old source as soon as it answers, until an undo or a failback. The
    /// failover does not wait for that. The mirror's `reasons` tell whether the fence stands. Absent: fence, unless the
    /// source's leaders of all partitions answer. False is for rehearsals, and withdraws a fence that is still pending.
    fence_source: Option<bool>,
    /// `failover`: make all topics of the mirror writable without claiming production, as for a staging cluster. The
    /// source is not notified, and no bootstrap listener opens.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    detach: bool,
    /// `drill`: its planned length. A switchover: its longest pause.
    #[serde(default, deserialize_with = "whole")]
    #[schema(value_type = Option<u64>, maximum = 4294967295_u32)]
    duration_ms: Option<u32>,
    /// A switchover: the old source sends its clients back to their bootstrap address.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    move_clients: bool,
    /// A switchover: go on although the copy differs from its source.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    accept_differences: bool,
    /// A switchover: what messages call the other cluster.
    peer_name: Option<String>,
    /// `change_source`: the id of the new source. The configs of the mirror must lead to that cluster already.
    source_cluster_id: Option<String>,
    /// `alter`: the keys to set. Null sets a key back to its default.
    #[serde(default, deserialize_with = "or_default")]
    #[schema(nullable)]
    configs: BTreeMap<String, ConfigValue>,
}

#[derive(Serialize, ToSchema)]
pub struct Operation {
    #[schema(value_type = String)]
    pub id: Uuid,
    pub state: State,
    kind: Kind,
    mirror: String,
    dry_run: bool,
    /// After the end: the last step.
    step: String,
    /// What a running operation waits for, or why an operation has failed or was cancelled. A `drill` that is done
    /// names a topic here that it has left out, because the source has deleted it. `replaced` in an operation that is
    /// done: its topics are read-only again.
    pub reason: Option<Reason>,
    /// As far as the client may see them.
    topics: Vec<String>,
    /// The partitions that lose records here. Null: nobody has counted. For a failover, see `copy`.
    loss: Option<Vec<PartitionLoss>>,
    /// What the checks have counted for each topic, with all obstacles and warnings. It is the field `plan` of the
    /// command. Null: nothing was counted, or the metadata level is below 4.
    plan: Option<Plan>,
    /// The dry run of a `failover` or a `drill`: how the whole mirror stands now, and what its copy lacks.
    /// The response that starts a `drill` has it too, from just before the drill.
    copy: Option<MirrorStatus>,
    /// The dry run of a `failover` or a `drill`. To keep these records, raise the retention of their topics first.
    past_retention: Option<PastRetention>,
    /// The dry run of an `undo` during a drill: that drill, with the groups that the undo would remove.
    /// An `undo` that is done has its drill too, and a warning if the test client has failed by then.
    drill: Option<DrillDetails>,
    /// An operation with Apache Kafka: what it writes or changes there.
    at_kafka: Option<KafkaPreview>,
    /// A `failover`: the old source is fenced, or will be as soon as it answers. False: it can still accept writes.
    fence_source: bool,
    /// A `failover`: the copy has each record of `sync_topics` that the source has acknowledged. False: not proven.
    nothing_lost: bool,
    /// `nothing_lost` also holds for topics that match the mirror's patterns, and that the copy has never seen.
    covers_patterns: bool,
    /// The synchronous topics that `nothing_lost` speaks of.
    sync_topics: Vec<String>,
    /// A `failover` of synchronous topics. Null: not known.
    transactions: Option<Transactions>,
    /// A `failback` or a `switchover_source`: the configs that the mirror gets from the mirror of the other direction,
    /// together with its topics. Null stands for the default.
    inherited: BTreeMap<String, Option<String>>,
    /// What does not stop the operation: the configs that the mirror does not get, the warnings of `plan`, and a drill
    /// that the dry run of a `failover` would make final.
    warnings: Vec<Reason>,
    /// A `failover` whose partitions are writable: the topics that take no writes because of the old source. If one
    /// entry `fails`, the state is `failed`. A dry run lists them too, and stays `done`.
    blocked: Vec<BlockedTopics>,
    #[serde(skip)]
    pub(super) blocked_causes: Vec<Blocked>,
    /// Of a `failover` whose partitions are writable: `stored`, `pending` (ask again) or `not_kept`.
    report_state: Option<String>,
    #[schema(required = true)]
    report: Option<FailoverReport>,
    principal: String,
    started_ms: i64,
    ended_ms: Option<i64>,
}

impl From<wire::DescribedOperation> for Operation {
    fn from(operation: wire::DescribedOperation) -> Operation {
        let moment =
            if operation.progress.state == wire::State::Done { Moment::Done } else { Moment::Unfinished };
        let sync = SyncFacts { told: operation.progress.sync, moment, ..SyncFacts::default() };
        let claim = conclude(&sync, &[]).claim.unwrap_or_default();
        let access = Access { flags: "--bootstrap-server HOST:PORT".to_owned(), ..Access::default() };
        let plan = operation.progress.plan.as_ref();
        let planned = plan.iter().flat_map(|plan| &plan.reasons).filter(|one| !one.reason.fails);
        let planned = Vec::from_iter(planned.map(|one| reason_of_operation(one.reason.clone())));
        let plan = plan.map(|plan| Plan::of(operation.kind, &operation.mirror_name, plan, &access));
        let wire::Inheritance { configs, mut warnings } = operation.progress.inheritance.unwrap_or_default();
        for command in warnings.iter_mut().filter_map(|reason| reason.command.as_mut()) {
            *command = access.fill(command).into();
        }
        let config = |one: MirrorConfig| (one.name.to_string(), one.value.map(|value| value.to_string()));
        Operation {
            plan,
            id: operation.id,
            state: operation.progress.state.into(),
            kind: operation.kind.into(),
            mirror: operation.mirror_name.to_string(),
            dry_run: operation.validate_only,
            step: operation.progress.step.name().to_owned(),
            reason: operation.progress.reason.map(reason_of_operation),
            topics: operation.topics.iter().map(|topic| topic.name.to_string()).collect(),
            loss: operation.progress.loss.map(|losses| losses.into_iter().map(Into::into).collect()),
            copy: None,
            past_retention: None,
            drill: None,
            at_kafka: operation.progress.preview.map(Into::into),
            fence_source: operation.fences_source,
            nothing_lost: claim.nothing_lost,
            covers_patterns: claim.covers_patterns,
            blocked: Vec::new(),
            blocked_causes: Vec::new(),
            report_state: None,
            report: None,
            sync_topics: claim.sync_topics.iter().map(ToString::to_string).collect(),
            transactions: claim.transactions.as_ref().map(Into::into),
            inherited: configs.into_iter().map(config).collect(),
            warnings: warnings.iter().map(Reason::of).chain(planned).collect(),
            principal: operation.principal.to_string(),
            started_ms: operation.started_ms,
            ended_ms: known(operation.ended_ms),
        }
    }
}

impl Operation {
    pub fn status(&self) -> StatusCode {
        if self.state == State::Running { StatusCode::ACCEPTED } else { StatusCode::OK }
    }

    /// "Done" means that writes are acknowledged (ADR 169).
    fn add_blocked(&mut self, causes: Vec<Blocked>) {
        if let Some(Blocked { finding, liftable }) = causes.iter().find(|one| one.fails()) {
            let lift = liftable
                .as_ref()
                .map(|(mirror, _)| format!(" For that, send POST /v1/holds/{mirror}/unsync."));
            let text = format!("{}. Fix: {}{}", finding.sentence(), finding.advice, lift.unwrap_or_default());
            let code = finding.code.clone().into();
            let reason = DescribedReason { code, text: text.into(), fails: true, ..Default::default() };
            (self.state, self.reason) = (State::Failed, Some(Reason::of(&reason)));
        }
        (self.blocked, self.blocked_causes) = (blocked::as_json(&causes), causes);
    }
}

pub fn wire_configs(configs: BTreeMap<String, ConfigValue>) -> Vec<MirrorConfig> {
    configs
        .into_iter()
        .map(|(name, value)| MirrorConfig { name: name.into(), value: value.0.map(Into::into) })
        .collect()
}

impl NewOperation {
    /// A failover with a `duration_ms` was meant as a drill.
    fn field_of_another_kind(&self) -> Option<&'static str> {
        use Kind::*;
        let is_half = matches!(self.kind, SwitchoverSource | SwitchoverCopy);
        let is_switchover = is_half || matches!(self.kind, SwitchoverFromKafka | SwitchoverToKafka);
        let fields = [
            (
                "force",
                self.force,
                matches!(
                    self.kind,
                    Failback
                        | ChangeSource
                        | Unfence
                        | SwitchoverFromKafka
                        | FailbackToKafka
                        | SwitchoverToKafka
                ),
            ),
            ("no_padding", self.no_padding, self.kind == FailbackToKafka),
            ("no_settle", self.no_settle, self.kind == Failover),
            ("fence_source", self.fence_source == Some(true), self.kind == Failover),
            ("detach", self.detach, self.kind == Failover),
            ("duration_ms", self.duration_ms.is_some(), is_switchover || self.kind == Kind::Drill),
            ("move_clients", self.move_clients, is_half),
            ("accept_differences", self.accept_differences, is_switchover),
            ("peer_name", self.peer_name.is_some(), is_switchover),
        ];
        fields.into_iter().find_map(|(name, is_given, fits)| (is_given && !fits).then_some(name))
    }

    fn into_request(self, mirror: String) -> Result<wire::StartMirrorOperationRequest, ApiError> {
        if let Some(field) = self.field_of_another_kind() {
            return Err(ApiError::invalid(format!("this kind of operation takes no {field}")));
        }
        let topic = |name: String| wire::OperationTopic { name: name.into(), ..Default::default() };
        let mut request = wire::StartMirrorOperationRequest {
            // Chosen here, because the relay may send the request twice.
            id: not_nil(self.id.unwrap_or_else(Uuid::new_v4))?,
            mirror_name: mirror.into(),
            kind: self.kind.into(),
            topics: self.topics.map(|names| names.into_iter().map(topic).collect()),
            validate_only: self.dry_run,
            consent: self.consent.into(),
            options: wire::OperationOptions {
                force: if self.force { Force::Always } else { Force::No }.code(),
                fail_fast: false,
                duration_ms: self.duration_ms.map_or(0, i64::from),
                move_clients: self.move_clients,
                accept_differences: self.accept_differences,
                peer_name: self.peer_name.unwrap_or_default().into(),
                no_padding: self.no_padding,
                no_settle: self.no_settle,
                detach: self.detach,
                source_cluster_id: self.source_cluster_id.unwrap_or_default().into(),
                ..Default::default()
            },
            configs: wire_configs(self.configs),
            ..Default::default()
        };
        if self.kind == Kind::Failover {
            request.options.choose_fence(self.fence_source);
        }
        Ok(request)
    }
}

/// Adds what only the brokers know. An operation whose leaders do not confirm its end is an error here.
async fn completed(client: &Client, told: Option<wire::DescribedOperation>) -> Result<Operation, ApiError> {
    let told = told.ok_or_else(incomplete)?;
    if let Some(reason) =
        told.progress.reason.as_ref().filter(|it| *it.code == *ReasonCode::Unconfirmed.name())
    {
        let why = format!("operation {}: {}", told.id, reason.text.as_str());
        return Err(ApiError::new(ErrorCode::RequestTimedOut, why).with_reason(&reason.code));
    }
    let (claim, revision) = (told.progress.sync.clone(), told.revision);
    let topic_ids = BTreeSet::from_iter(told.topics.iter().map(|topic| topic.topic_id));
    let mut operation = Operation::from(told);
    if operation.kind == Kind::Failover && operation.state == State::Done && !operation.dry_run {
        let named = (operation.mirror.as_str(), operation.id);
        let (keeping, report) =
            reports::of_failover(client, named, &operation.topics, operation.started_ms).await;
        (operation.report_state, operation.report) = (Some(keeping.name().to_owned()), report);
        let causes =
            Box::pin(blocked::after_failover(client, &operation.mirror, &operation.topics, revision)).await;
        operation.add_blocked(causes);
    }
    if operation.dry_run && operation.kind == Kind::Undo && operation.state != State::Running {
        operation.drill = super::drills::before_undo(client, &operation.mirror, &operation.topics).await;
    }
    if operation.kind == Kind::Undo
        && operation.state == State::Done
        && !operation.dry_run
        && let Some((drill, warnings)) =
            super::drills::after_undo(client, &operation.mirror, operation.id).await
    {
        operation.drill = Some(drill);
        operation.warnings.extend(warnings.iter().map(Reason::of));
    }
    let is_preview = operation.dry_run && matches!(operation.kind, Kind::Failover | Kind::Drill);
    if operation.state != State::Done || !is_preview {
        return Ok(operation);
    }
    if operation.kind == Kind::Failover {
        let causes =
            Box::pin(blocked::after_failover(client, &operation.mirror, &operation.topics, revision)).await;
        (operation.blocked, operation.blocked_causes) = (blocked::as_json(&causes), causes);
    }
    let mirror_names = Some(vec![operation.mirror.clone().into()]);
    let include_settling = !operation.sync_topics.is_empty() && operation.transactions.is_none();
    let question = DescribeMirrorsRequest {
        mirror_names,
        include_settling,
        include_past_retention: true,
        ..Default::default()
    };
    let brokers = match ask_brokers(client, question).await {
        Err(error) if error.is(ErrorCode::UnknownMirror) => return Ok(operation),
        report => report?.brokers,
    };
    let takes_drill = brokers
        .iter()
        .flat_map(|broker| &broker.mirrors)
        .filter_map(|mirror| mirror.drill.as_ref())
        .any(|drill| drill.topics.iter().any(|id| topic_ids.contains(id)));
    if takes_drill && operation.kind == Kind::Failover {
        let (code, text) = (ReasonCode::Drill.name().into(), MAKES_DRILL_FINAL.into());
        operation.warnings.push(Reason::of(&DescribedReason { code, text, ..Default::default() }));
    }
    if include_settling {
        let mirrors = brokers.iter().flat_map(|broker| &broker.mirrors);
        let parts = mirrors.filter_map(|mirror| mirror.sync.as_ref()?.failover.as_ref());
        let told = claim.map(|claim| with_settling(claim, parts));
        let sync = SyncFacts { told, moment: Moment::Preview, ..SyncFacts::default() };
        let claim = conclude(&sync, &[]).claim.unwrap_or_default();
        (operation.nothing_lost, operation.covers_patterns) = (claim.nothing_lost, claim.covers_patterns);
        operation.transactions = claim.transactions.as_ref().map(Into::into);
    }
    operation.past_retention = Some(past_retention_of(&operation.topics, &brokers));
    operation.copy = Some(super::status::of_mirror(&operation.mirror, brokers, &[], &[])?);
    Ok(operation)
}

/// A fenced broker leads nothing.
fn past_retention_of(topics: &[String], brokers: &[BrokerReport]) -> PastRetention {
    let mut estimate = past_retention::PastRetention::default();
    estimate.is_partial = brokers.iter().all(|broker| broker.is_fenced);
    for broker in brokers.iter().filter(|broker| !broker.is_fenced) {
        estimate.add_answer(broker.mirrors.first().and_then(|mirror| mirror.past_retention.as_deref()));
    }
    let topics = BTreeSet::from_iter(topics.iter().map(String::as_str));
    estimate.retain(|topic| topics.contains(topic));
    PastRetention::of(&estimate)
}

pub(super) async fn start(
    client: &Client,
    request: wire::StartMirrorOperationRequest,
) -> Result<Operation, ApiError> {
    let mut told = client.ask(request).await?.operation;
    // Whoever repeats a request takes `done` to mean that the topics are writable.
    if let Some(progress) = told.as_mut().map(|told| &mut told.progress)
        && progress.reason.as_ref().is_some_and(|it| *it.code == *ReasonCode::Replaced.name())
    {
        progress.state = wire::State::Cancelled;
    }
    Box::pin(completed(client, told)).await
}

pub(super) async fn await_end(client: &Client, id: Uuid, max_wait_ms: i32) -> Result<Operation, ApiError> {
    let request =
        wire::DescribeMirrorOperationsRequest { id: not_nil(id)?, max_wait_ms, ..Default::default() };
    let told = client.ask(request).await?.operations.pop();
    Box::pin(completed(client, told)).await
}

/// The operation may still run after `LONGEST_WAIT_MS`.
pub(super) async fn start_and_wait(
    client: &Client,
    request: wire::StartMirrorOperationRequest,
) -> Result<Operation, ApiError> {
    match start(client, request).await? {
        started if started.state == State::Running => await_end(client, started.id, LONGEST_WAIT_MS).await,
        ended => Ok(ended),
    }
}

/// Starts an operation, which the cluster finishes by itself.
#[utoipa::path(
    post, path = "/v1/mirrors/{name}/operations", params(("name" = String, Path)), request_body = NewOperation,
    responses(
        (status = 200, description = "The operation has ended: see its state", body = Operation),
        (status = 202, description = "The operation runs", body = Operation),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn start_operation(
    Extension(client): Extension<Client>,
    Path(name): Path<String>,
    Json(new): Json<NewOperation>,
) -> Result<(StatusCode, Json<Operation>), ApiError> {
    let request = new.into_request(name)?;
    let before_drill = Box::pin(super::drills::status_before(&client, &request)).await;
    let mut operation = start(&client, request).await?;
    operation.copy = operation.copy.or(before_drill);
    Ok((operation.status(), Json(operation)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wait {
    #[serde(default)]
    wait_ms: i32,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum Found {
    One(Box<Operation>),
    OfSource(SourceFailover),
}

/// Shows an operation. For the id of `POST /v1/failover`, it answers as that route does.
#[utoipa::path(
    get, path = "/v1/operations/{id}",
    params(
        ("id" = String, Path),
        ("wait_ms" = Option<i32>, Query, description = "Wait so long for the end, but at most 10 seconds"),
    ),
    responses(
        (status = 200, description = "The operation", body = Found),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_operation(
    Extension(client): Extension<Client>,
    Path(id): Path<Uuid>,
    Query(wait): Query<Wait>,
) -> Result<Json<Found>, ApiError> {
    let wait_ms = wait.wait_ms.clamp(0, LONGEST_WAIT_MS);
    match await_end(&client, id, wait_ms).await {
        Err(unknown) if unknown.is(ErrorCode::ResourceNotFound) => {
            Box::pin(source_failover::find(&client, id, wait_ms)).await?.map(Found::OfSource).ok_or(unknown)
        }
        found => found.map(|operation| Found::One(Box::new(operation))),
    }
    .map(Json)
}

/// Cancels an operation that can still go back.
#[utoipa::path(
    delete, path = "/v1/operations/{id}", params(("id" = String, Path)),
    responses(
        (status = 200, description = "The operation has ended: see its state", body = Operation),
        (status = 202, description = "The operation takes its steps back", body = Operation),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn cancel_operation(
    Extension(client): Extension<Client>,
    Path(id): Path<Uuid>,
) -> Result<(StatusCode, Json<Operation>), ApiError> {
    let response =
        client.ask(wire::CancelMirrorOperationRequest { id: not_nil(id)?, mirror_name: None }).await?;
    let operation = Box::pin(completed(&client, response.operation)).await?;
    Ok((operation.status(), Json(operation)))
}
