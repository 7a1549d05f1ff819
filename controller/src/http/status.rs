//! The route that tells how the cluster stands.

use axum::Json;
use axum::extract::Extension;
use common::mirror::synchronous::status::join_holds;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{DescribeQuorumRequest, TopicName};
use protocol::mirror::alter_fence::ListedFence;
use protocol::mirror::cluster_report::{BrokerReport, ClusterReport};
use protocol::mirror::{DescribeMirrorsRequest, ListMirrorsRequest};
use serde::Serialize;
use utoipa::ToSchema;

use super::error::ApiError;
use super::synchronous::Hold;
use super::verdict::{MirrorStatus, Verdict, missing_parts, not_known, of_fence};
use super::{Client, incomplete, known};
use crate::api::admin::describe_quorum::CLUSTER_METADATA_TOPIC;

/// Many heartbeats of the quorum.
const SILENT_AFTER_MS: i64 = 3_000;

/// `ready` also needs each mirror to be ready. `reasons` has only what belongs to no mirror.
#[derive(Serialize, ToSchema)]
pub struct Status {
    #[serde(flatten)]
    verdict: Verdict,
    cluster_id: String,
    active_controller: i32,
    /// The voters that the active controller has not heard for 3 seconds. Null: not known.
    silent_controllers: Option<Vec<i32>>,
    metadata_level: Option<i16>,
    brokers: Vec<Broker>,
    /// This count and the next two are of the topics that the client may see.
    partitions: i32,
    partitions_without_leader: usize,
    partitions_with_small_isr: usize,
    mirrors: Vec<MirrorStatus>,
    /// Null: no broker has answered.
    holds: Option<Vec<Hold>>,
}

#[derive(Serialize, ToSchema)]
struct Broker {
    id: i32,
    address: String,
    fenced: bool,
    /// Why the broker has told nothing.
    trouble: Option<String>,
    version: Option<String>,
}

impl From<BrokerReport> for Broker {
    fn from(broker: BrokerReport) -> Broker {
        Broker {
            id: broker.broker_id,
            address: broker.address.to_string(),
            fenced: broker.is_fenced,
            trouble: broker.trouble.map(|why| why.to_string()),
            version: broker.version.map(|version| version.to_string()),
        }
    }
}

impl Status {
    fn of(report: ClusterReport, fences: &[ListedFence], silent_controllers: Option<Vec<i32>>) -> Status {
        let mut reasons = missing_parts(&report.brokers, |broker| broker.trouble.is_none());
        let answered = report.brokers.iter().filter(|broker| broker.trouble.is_none());
        let parts = Vec::from_iter(answered.map(|broker| broker.holds.as_slice()));
        let holds = (!parts.is_empty()).then(|| join_holds(&parts, reasons.is_empty()));
        reasons.extend(holds.iter().flatten().filter_map(|hold| hold.reason.clone()));
        reasons.extend(fences.iter().filter_map(of_fence));
        for broker in &report.brokers {
            reasons.extend(broker.log_damage.iter().cloned());
            let trouble = broker.login_trouble.iter();
            reasons.extend(trouble.map(|why| not_known(format!("broker {}: {why}", broker.broker_id))));
            let failing = broker.failing_coordinator_partitions.iter().flatten();
            reasons
                .extend(failing.map(|partition| not_known(format!("a coordinator cannot load {partition}"))));
        }
        if report.hidden_mirrors > 0 {
            reasons.push(not_known("the client lacks DESCRIBE on a mirror"));
        }
        let mirrors = Vec::from_iter(
            report
                .mirror_names
                .iter()
                .map(|name| MirrorStatus::of(name, &report.brokers).behind(fences, &[])),
        );
        let mut verdict = Verdict::of(reasons);
        verdict.ready &= mirrors.iter().all(|mirror| mirror.verdict.ready);
        Status {
            verdict,
            cluster_id: report.cluster_id.to_string(),
            active_controller: report.controller_id,
            silent_controllers,
            metadata_level: known(report.metadata_level),
            brokers: report.brokers.into_iter().map(Into::into).collect(),
            partitions: report.partitions,
            partitions_without_leader: report.without_leader.len(),
            partitions_with_small_isr: report.small_isr.len(),
            mirrors,
            holds: holds.map(|holds| holds.into_iter().map(Into::into).collect()),
        }
    }
}

pub(super) async fn ask_brokers(
    client: &Client,
    request: DescribeMirrorsRequest,
) -> Result<ClusterReport, ApiError> {
    client.ask(DescribeMirrorsRequest { ask_brokers: true, ..request }).await?.cluster.ok_or_else(incomplete)
}

async fn silent_controllers(client: &Client) -> Option<Vec<i32>> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(CLUSTER_METADATA_TOPIC.into()))
        .with_partitions(vec![PartitionData::default()]);
    let response = client.ask(DescribeQuorumRequest::default().with_topics(vec![topic])).await.ok()?;
    let voters = &response.topics.first()?.partitions.first()?.current_voters;
    // All times are of the leader's clock, and the leader's own time is the present.
    let now_ms = voters.iter().map(|voter| voter.last_fetch_timestamp).max()?;
    let silent = voters.iter().filter(|voter| now_ms - voter.last_fetch_timestamp > SILENT_AFTER_MS);
    Some(silent.map(|voter| voter.replica_id.0).collect())
}

/// Asks all brokers whether production could move here now.
#[utoipa::path(
    get, path = "/v1/status",
    responses(
        (status = 200, description = "The status, ready or not", body = Status),
        (status = "default", description = "A refusal", body = ApiError),
    )
)]
pub(super) async fn get_status(Extension(client): Extension<Client>) -> Result<Json<Status>, ApiError> {
    let report = ask_brokers(&client, DescribeMirrorsRequest::default()).await?;
    let fences = client.ask(ListMirrorsRequest::default()).await?.fences;
    Ok(Json(Status::of(report, &fences, Box::pin(silent_controllers(&client)).await)))
}
