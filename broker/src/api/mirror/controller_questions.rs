//! Answers the DescribeMirrors that the active controller asks for its clients (ADR 61).

use std::sync::Arc;
use std::time::Duration;

use common::security::acl::Resource;
use common::service::forwarding;
use protocol::messages::DescribeLogDirsRequest;
use protocol::mirror::DescribeMirrorsResponse;
use protocol::mirror::cluster_report::{BrokerReport, ClusterReport, DiskReport};
use protocol::proto::controller::ReportMirrorRequest;
use protocol::proto::controller::report_mirror_request::Answer;
use protocol::proto::controller::report_mirror_response::Question;
use protocol::{ApiKey, Request, encode_response};
use tokio::time::{Instant, sleep_until, timeout};

use super::describe_mirrors;
use crate::api::{BrokerContext, describe_log_dirs};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// A controller that is older, or that does not know this broker yet, answers without waiting.
const SHORTEST_ROUND: Duration = Duration::from_millis(500);
const METADATA_PATIENCE: Duration = Duration::from_secs(1);

/// Never ends.
pub async fn keep_answering(broker: Arc<BrokerContext>) {
    let mut answer = None;
    loop {
        let began = Instant::now();
        let request =
            ReportMirrorRequest { awaits_question: true, answer: answer.take(), ..Default::default() };
        let response = broker.controller.report_mirror(request, CALL_TIMEOUT).await;
        match response.ok().and_then(|response| response.question) {
            Some(question) => answer = Some(answer_to(&broker, question).await),
            None => sleep_until(began + SHORTEST_ROUND).await,
        }
    }
}

async fn answer_to(broker: &BrokerContext, question: Question) -> Answer {
    let id = question.id;
    let own = report(broker, question).await;
    let own = own.unwrap_or_else(|why| BrokerReport { trouble: Some(why.into()), ..Default::default() });
    let cluster = Some(ClusterReport { brokers: vec![own], ..Default::default() });
    let response = DescribeMirrorsResponse { cluster, ..Default::default() };
    // The controller counts an empty body as no answer.
    Answer { id, body: encode_response(&response.into(), ApiKey::DescribeMirrors, 0).unwrap_or_default() }
}

async fn report(broker: &BrokerContext, question: Question) -> Result<BrokerReport, String> {
    let (mut images, offset) = (broker.metadata.watch(), question.metadata_offset);
    let caught_up = async { images.wait_for(|image| image.offset.0 >= offset).await.is_ok() };
    if timeout(METADATA_PATIENCE, caught_up).await != Ok(true) {
        return Err("its metadata is behind".to_owned());
    }
    let envelope = question.call.unwrap_or_default();
    // The client has come to the controller, so the controller's super users count.
    let call =
        forwarding::relayed_call(&envelope, broker.metadata.image(), None).map_err(|why| why.to_string())?;
    let Ok(Request::DescribeMirrors(request)) = call.decode(envelope.body) else {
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
        login_trouble: described.login_trouble,
        holds: described.holds,
        disks,
        ..Default::default()
    })
}
