//! DescribeMirrors with `ask_brokers`: the active controller asks all brokers at once how their mirrors stand, with the
//! client's permissions. So one request gives the status of the whole cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use common::config::HostPort;
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::features::METADATA_FEATURE;
use common::metadata::record::{BrokerRegistration, Endpoint};
use common::process::concurrent::join_all;
use common::security::acl::Resource;
use common::service::gate::Denied;
use common::service::{Call, forwarding};
use protocol::message::{decode_response_body, encode_request_body};
use protocol::mirror::cluster_report::{BrokerReport, ClusterReport};
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use protocol::proto::controller::ForwardRequest;
use protocol::rights::{Kind, Verb};
use protocol::{ApiKey, ErrorCode, StrBytes};

use super::ApiContext;
use crate::control::ControlError;

pub(super) const OWN_PRINCIPAL: &str = "Kagami:controller";

/// Without names: all mirrors.
pub async fn describe(
    call: &Call,
    context: &ApiContext,
    request: DescribeMirrorsRequest,
) -> DescribeMirrorsResponse {
    let mut response = DescribeMirrorsResponse::default();
    match gather(call, context, request).await {
        Ok(report) => response.cluster = Some(report),
        Err(error) => {
            if error.code == ErrorCode::NotController {
                let active_address = active_address(call, context).await;
                response.cluster = Some(ClusterReport { active_address, ..Default::default() });
            }
            let (error_code, error_message) = (error.code.code(), Some(error.message.into()));
            response.mirrors.push(DescribedMirror { error_code, error_message, ..Default::default() });
        }
    }
    response
}

fn require_rights(call: &Call, names: &[StrBytes]) -> Result<(), Denied> {
    if names.is_empty() {
        return call.require(Verb::Describe, Kind::Cluster, "");
    }
    names.iter().try_for_each(|name| call.require(Verb::Describe, Kind::Mirror, name))
}

async fn gather(
    call: &Call,
    context: &ApiContext,
    request: DescribeMirrorsRequest,
) -> Result<ClusterReport, ControlError> {
    let names = request.mirror_names.unwrap_or_default();
    require_rights(call, &names).map_err(|denied| ControlError::new(denied.code(), denied.to_string()))?;
    if !context.is_still_active().await {
        return Err(ControlError::new(ErrorCode::NotController, "this controller is not active"));
    }
    let call = &Call { image: context.image(), ..call.clone() };
    if let Some(name) = names.iter().find(|name| !call.image.mirrors.contains_key(name.as_str())) {
        return Err(ControlError::new(ErrorCode::UnknownMirror, format!("there is no mirror '{name}'")));
    }
    let listed = match names.is_empty() {
        true => overview(call),
        false => ClusterReport { mirror_names: names.clone(), ..Default::default() },
    };
    let question = DescribeMirrorsRequest {
        include_refused_commits: names.is_empty(),
        include_tier: names.is_empty(),
        mirror_names: Some(names),
        include_led_elsewhere: true,
        summary_only: true,
        include_readiness: true,
        include_settling: request.include_settling,
        include_served: request.include_served,
        include_past_retention: request.include_past_retention,
        ..Default::default()
    };
    let question = encode_request_body(&question.into(), 0)
        .map_err(|error| ControlError::new(ErrorCode::InvalidRequest, error.to_string()))?;
    let asking: Vec<_> = call
        .image
        .brokers
        .iter()
        .map(|(id, broker)| ask(call, context, *id, broker, question.clone()))
        .collect();
    Ok(ClusterReport {
        cluster_id: context.node.cluster_id.to_string().into(),
        controller_id: context.node.id,
        metadata_level: call.image.metadata_level(),
        brokers: join_all(asking).await,
        ..listed
    })
}

/// The first of these brokers that may not know the image. A broker answers only when it has applied that image.
pub async fn first_behind(
    context: &ApiContext,
    image: &MetadataImage,
    brokers: BTreeSet<BrokerId>,
) -> Option<i32> {
    // No mirror has this name, so the answer costs the broker no look at its partitions.
    let question =
        DescribeMirrorsRequest { mirror_names: Some(vec![StrBytes::default()]), ..Default::default() };
    let envelope = own_envelope(question);
    let (mut asked, mut asking) = (Vec::new(), Vec::new());
    for (id, broker) in image.brokers.iter() {
        if brokers.contains(id) && !broker.fenced {
            asked.push(id.0);
            asking.push(context.questions.ask(*id, envelope.clone(), image.offset));
        }
    }
    let reports = join_all(asking).await.into_iter().map(|answer| answer.and_then(report_in));
    let has_confirmed = reports.map(|report| report.is_some_and(|report| report.trouble.is_none()));
    asked.into_iter().zip(has_confirmed).find(|(_, has_confirmed)| !has_confirmed).map(|(id, _)| id)
}

/// The question has no client, so the brokers hide nothing.
pub(super) fn own_envelope(question: DescribeMirrorsRequest) -> ForwardRequest {
    ForwardRequest {
        api_key: i32::from(ApiKey::DescribeMirrors.code()),
        principal: OWN_PRINCIPAL.to_owned(),
        client_address: "0.0.0.0:0".to_owned(),
        body: encode_request_body(&question.into(), 0).unwrap_or_default(),
        ..ForwardRequest::default()
    }
}

/// What the image alone tells.
fn overview(call: &Call) -> ClusterReport {
    let mut report = ClusterReport::default();
    for name in call.image.mirrors.keys() {
        match call.sees(Resource::Mirror(name)) {
            true => report.mirror_names.push(name.to_string().into()),
            false => report.hidden_mirrors += 1,
        }
    }
    for topic in call.image.topics.by_id.values().filter(|topic| call.sees(Resource::Topic(&topic.name))) {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let name = || StrBytes::from_string(format!("{}-{index}", topic.name));
            let registration = &partition.registration;
            let is_missing =
                |id: &BrokerId| !registration.isr.contains(id) && !registration.adding_replicas.contains(id);
            report.partitions += 1;
            if partition.registration.leader.is_none() {
                report.without_leader.push(name());
            } else if registration.replicas.iter().any(is_missing) {
                report.small_isr.push(name());
            }
        }
    }
    report
}

async fn ask(
    call: &Call,
    context: &ApiContext,
    id: BrokerId,
    broker: &BrokerRegistration,
    question: Bytes,
) -> BrokerReport {
    let told = if broker.fenced {
        Err("the controllers have fenced this broker")
    } else {
        let envelope = forwarding::envelope(call, ApiKey::DescribeMirrors, 0, question);
        let answer = context.questions.ask(id, envelope, call.image.offset).await;
        answer
            .and_then(report_in)
            .ok_or("it has not answered the active controller in time, or its program is older")
    };
    BrokerReport {
        broker_id: id.0,
        address: broker.endpoints.first().map(address).unwrap_or_default(),
        is_fenced: broker.fenced,
        highest_metadata_level: broker.features.get(METADATA_FEATURE).map_or(-1, |(_, highest)| *highest),
        ..told.unwrap_or_else(|why| BrokerReport { trouble: Some(why.into()), ..Default::default() })
    }
}

pub(super) fn report_in(answer: Bytes) -> Option<BrokerReport> {
    let response = decode_response_body(ApiKey::DescribeMirrors, 0, answer).ok()?;
    DescribeMirrorsResponse::try_from(response).ok()?.cluster?.brokers.pop()
}

async fn active_address(call: &Call, context: &ApiContext) -> Option<StrBytes> {
    let active = context.other_leader()?;
    let endpoints = context.controller_endpoints().await.remove(&active)?;
    endpoints.iter().find(|endpoint| endpoint.name == call.listener()).or(endpoints.first()).map(address)
}

fn address(endpoint: &Endpoint) -> StrBytes {
    HostPort::new(endpoint.host.clone(), endpoint.port).to_string().into()
}
