//! Requests that only the active controller can answer. Their bytes go there as they came, and the controller's answer
//! goes back as it is.

pub mod auto_create;
pub mod coordinator_topics;
mod stores;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::ids::MetadataOffset;
use common::network::Chunk;
use common::service::{Answer, Call, forwarding, gate};
use protocol::Request;
use protocol::frame::encode_response_header;
use protocol::message::decode_response_body;
use protocol::outcome::refuse;
use tracing::warn;

use super::error::ApiError;
use super::{BrokerContext, mirror};

/// Kafka's brokers give a forwarded request `request.timeout.ms`, 30 s.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an answer waits for this broker to see what was done. Not longer: it is done either way.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);

pub async fn handle(call: &Call, broker: &BrokerContext, body: Bytes) -> Answer {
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
        if let Some(refusal) = mirror::add_topics::refusal(call, broker, addition).await {
            return Answer::Response(refusal.into());
        }
    }
    let changed_listeners = match stores::check(call, broker, &request).await {
        Ok(listeners) => listeners,
        Err(error) => return refusal(&request, version, error),
    };
    let mut envelope = forwarding::envelope(call, call.spec.key, version, body);
    // A broker without an authorizer cannot tell a broker from a client.
    envelope.for_the_broker = call.checks_rights() && call.is_from_a_broker();
    match broker.controller.forward(envelope, FORWARD_TIMEOUT).await {
        Ok(response) => {
            // What a client has been told is done it finds at the broker that told it.
            broker.metadata.wait_for(MetadataOffset(response.metadata_offset), APPLY_TIMEOUT).await;
            stores::reload(broker, changed_listeners).await;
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

fn refusal(request: &Request, version: i16, ApiError { code, message }: ApiError) -> Answer {
    match refuse(request, version, code, message.as_deref()) {
        Some(response) => Answer::Response(response),
        None => Answer::Close(message.unwrap_or_else(|| format!("{code:?}"))),
    }
}
