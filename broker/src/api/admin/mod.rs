//! Requests that only the active controller can answer. Their bytes go there as they came, and the controller's answer
//! goes back as it is.

pub mod auto_create;
pub mod coordinator_topics;
mod reserved_names;
mod stores;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::ids::MetadataOffset;
use common::network::Chunk;
use common::service::{Answer, Call, forwarding, gate};
use protocol::frame::encode_response_header;
use protocol::message::{decode_response_body, encode_request_body};
use protocol::outcome::refuse;
use protocol::{ErrorCode, Request, Response};
use tracing::warn;

use super::error::ApiError;
use super::mirror::failback::Judged;
use super::{BrokerContext, mirror};
use broker_mirroring::driver::role::before_addition;

/// Kafka's brokers give a forwarded request `request.timeout.ms`, 30 s.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an answer waits for this broker to see what was done. Not longer: it is done either way.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// After this time the client should try another broker.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn handle(call: &Call, broker: &BrokerContext, mut body: Bytes) -> Answer {
    let version = call.version();
    let request = match call.decode(body.clone()) {
        Ok(request) => request,
        Err(error) => return error.into(),
    };
    // The controller checks the rights of forwarded requests. But here the broker asks the mirror's source first.
    if let Request::AddTopicsToMirror(addition) = &request {
        if let Err(denied) = gate::admit(call, &mut request.clone()) {
            return refusal(&request, version, denied.into());
        }
        if let Some(denied) = kagami_mirror::handlers::denied_addition(call, addition) {
            return Answer::Response(denied.into());
        }
        // The image decides which topics the broker compares. An old image can show a writable topic as a copy.
        if let Err(error) = Box::pin(catch_up(call, broker)).await {
            return refusal(&request, version, error);
        }
        match Box::pin(mirror::failback::judge(call, broker, addition)).await {
            Judged::AsItIs => {}
            Judged::Refused(refusal) => return Answer::Response(refusal.into()),
            Judged::WithConsent(failback) => {
                match encode_request_body(&Request::AddTopicsToMirror(*failback), version) {
                    Ok(encoded) => body = encoded,
                    Err(error) => return Answer::Close(error.to_string()),
                }
            }
        }
        if let Some(name) = addition.topics.first().and_then(|topic| topic.mirror_name.as_deref()) {
            let topics = Vec::from_iter(addition.topics.iter().map(|topic| topic.topic_name.as_str()));
            let is_failback = addition.command.verb.as_str() == "failback";
            Box::pin(before_addition(&broker.mirroring, &broker.controller, name, &topics, is_failback))
                .await;
        }
        // A silent source holds the request for seconds. An operator who gave up may have failed over since then.
        if call.session.closed.is_cancelled() {
            let error =
                ApiError::new(ErrorCode::RequestTimedOut, "the client has closed the connection".to_owned());
            return refusal(&request, version, error);
        }
    }
    if let Request::ControlMirror(control) = &request
        && control.needs_count()
    {
        let checked = async {
            catch_up(call, broker).await?;
            mirror::resume::check(call, broker, control).await
        };
        if let Err(error) = Box::pin(checked).await {
            return refusal(&request, version, error);
        }
    }
    if let Request::ImportScramCredentials(import) = &request {
        let mut import = import.clone();
        import
            .privileged_users
            .extend(broker_metadata::own_rights::privileged_users(&broker.config.current()));
        match encode_request_body(&import.into(), version) {
            Ok(encoded) => body = encoded,
            Err(error) => return Answer::Close(error.to_string()),
        }
    }
    let changed_listeners = match stores::check(call, broker, &request).await {
        Ok(listeners) => listeners,
        Err(error) => return refusal(&request, version, error),
    };
    let mut envelope = forwarding::envelope(call, call.spec.key, version, body);
    // A broker without an authorizer cannot tell a broker from a client.
    envelope.for_the_broker = matches!(request, Request::CreateTopics(_) | Request::DeleteTopics(_))
        && call.checks_rights()
        && call.is_from_a_broker();
    match broker.controller.forward(envelope, FORWARD_TIMEOUT).await {
        Ok(response) => {
            // What a client has been told is done it finds at the broker that told it.
            broker.metadata.wait_for(MetadataOffset(response.metadata_offset), APPLY_TIMEOUT).await;
            stores::reload(broker, changed_listeners).await;
            call.note_forwarded(&response.body);
            if let Request::AlterSiteRole(asked) = &request
                && let Ok(Response::AlterSiteRole(mut told)) =
                    decode_response_body(call.spec.key, version, response.body.clone())
            {
                broker.moving.complete(&broker.metadata.image(), asked, &mut told.answer);
                call.session.mute(told.throttle_time_ms);
                return Answer::Response(told.into());
            }
            // The controller counts mutations, but only this broker can mute the client.
            if !call.image.quotas.is_empty()
                && let Ok(decoded) = decode_response_body(call.spec.key, version, response.body.clone())
            {
                call.session.mute(decoded.throttle_time_ms());
                return Answer::Response(decoded);
            }
            let mut head = BytesMut::with_capacity(8);
            encode_response_header(&mut head, call.spec, version, call.header.correlation_id);
            Answer::Chunks(vec![Chunk::Bytes(head.freeze()), Chunk::Bytes(response.body)])
        }
        Err(error) => {
            warn!(api = call.spec.name, client = %call.session.caller.address, %error, "not forwarded");
            refusal(&request, version, ApiError::from(&error))
        }
    }
}

/// Ends when this broker's image holds all that the controller had committed before the call. The broker learns that
/// offset from the answer to a request that changes nothing and needs no right.
async fn catch_up(call: &Call, broker: &BrokerContext) -> Result<(), ApiError> {
    let (nothing, version) = (Request::IncrementalAlterConfigs(Default::default()), 1);
    let body = encode_request_body(&nothing, version)
        .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))?;
    let envelope = forwarding::envelope(call, nothing.key(), version, body);
    let answer = broker.controller.forward(envelope, FORWARD_TIMEOUT).await;
    let offset = MetadataOffset(answer.map_err(|error| ApiError::from(&error))?.metadata_offset);
    if broker.metadata.wait_for(offset, CATCH_UP_TIMEOUT).await {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::RequestTimedOut,
        "this broker is behind the controller. Nothing was changed",
    ))
}

fn refusal(request: &Request, version: i16, ApiError { code, message }: ApiError) -> Answer {
    match refuse(request, version, code, message.as_deref()) {
        Some(response) => Answer::Response(response),
        None => Answer::Close(message.unwrap_or_else(|| format!("{code:?}"))),
    }
}
