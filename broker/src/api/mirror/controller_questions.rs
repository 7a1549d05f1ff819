//! Long-polls the active controller for work that needs a broker, and returns the results: this broker's part of the
//! status (ADR 61), requests of the controller's clients (ADR 87), and operators' claims at the witness (ADR 149).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::process::task::spawn_on;
use common::security::acl::Resource;
use common::service::{Call, forwarding, gate, repeats};
use kagami_mirror::synchronous::witness::manual::{ClaimOrder, answer_of};
use protocol::messages::DescribeLogDirsRequest;
use protocol::mirror::DescribeMirrorsResponse;
use protocol::mirror::cluster_report::{BrokerReport, ClusterReport, DiskReport};
use protocol::proto::controller::ReportMirrorRequest;
use protocol::proto::controller::report_mirror_request::Answer;
use protocol::proto::controller::report_mirror_response::Question;
use protocol::{ApiKey, Request, encode_response};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::describe_mirrors;
use crate::api::{BrokerContext, describe_log_dirs, handler};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A controller that does not know this broker yet answers without waiting.
const SHORTEST_ROUND: Duration = Duration::from_millis(500);
const METADATA_PATIENCE: Duration = Duration::from_secs(1);
/// As many as a controller has HTTP connections. The asker of a further request gets no answer.
const MOST_REQUESTS: usize = 256;
/// They delete no record. Only the restores and the adoption change anything, and they may arrive twice (ADR 109).
const PASSED_ON: &[ApiKey] = &[
    ApiKey::AdoptOwner,
    ApiKey::CheckMirrorSource,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeDrill,
    ApiKey::DescribeGroups,
    ApiKey::DescribeMirrors,
    ApiKey::DescribeRestorePoints,
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::ListGroups,
    ApiKey::ListOffsets,
    ApiKey::ListSourceTopics,
    ApiKey::Metadata,
    ApiKey::OffsetFetch,
    ApiKey::RestoreGroups,
    ApiKey::RestoreTopic,
    ApiKey::ShareGroupDescribe,
    ApiKey::VerifyMirror,
];

/// Never ends.
pub async fn keep_answering(broker: Arc<BrokerContext>) {
    let mut answer = None;
    let mut serving: Vec<AbortOnDropHandle<()>> = Vec::new();
    loop {
        let began = Instant::now();
        let request = ReportMirrorRequest {
            awaits_question: true,
            // A controller of 0.7.0 passes on no request without this.
            takes_requests: true,
            answer: answer.take(),
            ..Default::default()
        };
        let response = broker.controller.report_mirror(request, CALL_TIMEOUT).await;
        serving.retain(|task| !task.is_finished());
        let Some(question) = response.ok().and_then(|response| response.question) else {
            sleep_until(began + SHORTEST_ROUND).await;
            continue;
        };
        match question.call.as_ref().and_then(|call| call.to_broker) {
            None => answer = Some(answer_to(&broker, question).await),
            Some(_) if serving.len() >= MOST_REQUESTS => {}
            Some(to) => {
                let work = serve(broker.clone(), question, Duration::from_millis(to.patience_ms));
                serving.push(AbortOnDropHandle::new(spawn_on(
                    &Handle::current(),
                    "controller-request",
                    work,
                )));
            }
        }
    }
}

/// A request can wait for the source, so it runs beside the other questions.
async fn serve(broker: Arc<BrokerContext>, question: Question, patience: Duration) {
    let id = question.id;
    let answer = match timeout(patience, respond(&broker, question)).await {
        Ok(Ok(body)) => Answer { id, body, trouble: None },
        Ok(Err(why)) => Answer { id, trouble: Some(why), ..Default::default() },
        Err(_) => return,
    };
    let request = ReportMirrorRequest { answer: Some(answer), ..Default::default() };
    // If the answer is lost, the client is told that none came in time.
    let _ = broker.controller.report_mirror(request, CALL_TIMEOUT).await;
}

async fn respond(broker: &BrokerContext, mut question: Question) -> Result<Bytes, String> {
    if let Some(claim) = &question.claim {
        let order = ClaimOrder::of_wire(claim).ok_or("it cannot read the claim")?;
        let winner = Box::pin(broker.mirroring.witness.claim(&order.agreement, order.side)).await;
        return Ok(answer_of(winner.ok_or("the claim has no result")?));
    }
    if let Some(probe) = &question.probe {
        let client = broker.mirroring.manager.source(&probe.mirror, &broker.metadata.image());
        let topics = Vec::from_iter(probe.topics.iter().map(|topic| Arc::from(topic.as_str())));
        let have_answered = Box::pin(client.ok_or("it knows no such mirror")?.leaders_answer(&topics)).await;
        return Ok(vec![u8::from(have_answered)].into());
    }
    // Metadata names only the brokers that have the client's listener, and no broker has that of a controller.
    if let Some(envelope) = &mut question.call {
        envelope.listener = broker.config.current().inter_broker_listener_name.clone();
    }
    let (call, mut request) = unpack(broker, question).await?;
    let not_served = || format!("a controller may not pass {} on", call.spec.name);
    if !PASSED_ON.contains(&call.spec.key) {
        return Err(not_served());
    }
    repeats::remove(&mut request);
    let response = match gate::admit(&call, &mut request) {
        Ok(admitted) => {
            let response = handler(&admitted.call, broker, request).await;
            response.map(|response| admitted.complete(response))
        }
        Err(denied) => denied.refuse(&call, &request),
    };
    encode_response(&response.ok_or_else(not_served)?, call.spec.key, call.version())
        .map_err(|why| why.to_string())
}

async fn answer_to(broker: &BrokerContext, question: Question) -> Answer {
    let id = question.id;
    let own = report(broker, question).await;
    let own = own.unwrap_or_else(|why| BrokerReport { trouble: Some(why.into()), ..Default::default() });
    let cluster = Some(ClusterReport { brokers: vec![own], ..Default::default() });
    let response = DescribeMirrorsResponse { cluster, ..Default::default() };
    // The controller counts an empty body as no answer.
    let body = encode_response(&response.into(), ApiKey::DescribeMirrors, 0).unwrap_or_default();
    Answer { id, body, trouble: None }
}

/// Waits until this broker knows what the controller knew.
async fn unpack(broker: &BrokerContext, question: Question) -> Result<(Call, Request), String> {
    let (mut images, offset) = (broker.metadata.watch(), question.metadata_offset);
    let caught_up = async { images.wait_for(|image| image.offset.0 >= offset).await.is_ok() };
    if timeout(METADATA_PATIENCE, caught_up).await != Ok(true) {
        return Err("its metadata is behind".to_owned());
    }
    let envelope = question.call.unwrap_or_default();
    // The client has come to the controller, so the controller's super users count. But a controller without an
    // authorizer must not open this broker to the requests of its clients.
    let is_unchecked = envelope.to_broker.is_some() && envelope.policy.is_none();
    let own = broker.node.authorizer.clone().filter(|_| is_unchecked);
    let call =
        forwarding::relayed_call(&envelope, broker.metadata.image(), own).map_err(|why| why.to_string())?;
    let request = call.decode(envelope.body).map_err(|why| why.to_string())?;
    Ok((call, request))
}

async fn report(broker: &BrokerContext, question: Question) -> Result<BrokerReport, String> {
    let (call, Request::DescribeMirrors(request)) = unpack(broker, question).await? else {
        return Err("it cannot read the question".to_owned());
    };
    let described = describe_mirrors::handle(&call, broker, request).await;
    let mut disks = Vec::new();
    if call.sees(Resource::Cluster) {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let directories = describe_log_dirs::handle(&call, broker, request).await.results;
        disks.extend(directories.into_iter().map(|directory| DiskReport {
            path: directory.log_dir,
            is_online: directory.error_code == 0,
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
        }));
    }
    Ok(BrokerReport {
        version: Some(env!("CARGO_PKG_VERSION").into()),
        mirrors: described.mirrors,
        failing_coordinator_partitions: described.failing_coordinator_partitions,
        log_damage: described.log_damage,
        evidence: described.evidence,
        login_trouble: described.login_trouble,
        holds: described.holds,
        site: described.site,
        tier: described.tier,
        not_tiered: described.not_tiered,
        certificate_ends_ms: described.certificate_ends_ms,
        refused_commits: described.refused_commits,
        disks,
        ..Default::default()
    })
}
