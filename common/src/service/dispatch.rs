//! From a frame to its answer.
//!
//! What cannot be answered closes the connection, as in Kafka: an API that this node does not serve, a version that it
//! does not know, bytes that are no request. Only ApiVersions has an answer to a version that the node does not know.

mod lowering;

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Buf;
use futures::future::Either;
use protocol::api::ApiKey;
use protocol::frame::{MAX_REQUEST_BYTES, peek_request_header};
use protocol::mirror::describe_drill::RefusalCause;
use protocol::outcome::{first_error, refuse};
use protocol::{ErrorCode, Request, Response, encode_response_frame};
use tokio::runtime::Handle;
use tracing::{error, info};

use super::login::Login;
use super::{Answer, Call, Role, Service, Session, api_versions, slow};
use crate::network::{ConnectionInfo, Frame, Handler, Reply};

/// Serves the requests of all listeners of a node.
pub struct Dispatcher<S>(pub Arc<S>);

/// What the dispatcher keeps for a connection.
pub struct Client(Entry);

enum Entry {
    /// The listener asks for no login.
    Free(Arc<Session>),
    Sasl(Arc<Login>),
}

impl Client {
    fn session(&self) -> &Arc<Session> {
        match &self.0 {
            Entry::Free(session) => session,
            Entry::Sasl(login) => login.session(),
        }
    }

    fn login(&self) -> Option<&Arc<Login>> {
        if let Entry::Sasl(login) = &self.0 { Some(login) } else { None }
    }
}

impl<S: Service> Handler for Dispatcher<S> {
    type Connection = Client;

    fn connected(&self, info: ConnectionInfo) -> Client {
        let (uses_sasl, has_user) = (info.protocol.uses_sasl(), info.user.is_some());
        let session = Arc::new(Session::of_connection(info).counted_in(self.0.refusals().cloned()));
        if let Some(refusals) = session.refusals().filter(|_| has_user) {
            refusals.note_login(&session.caller.principal);
        }
        let logins = &self.0.node().logins;
        Client(if uses_sasl { Entry::Sasl(Arc::new(logins.begin(session))) } else { Entry::Free(session) })
    }

    fn handshake_refused(&self, listener: &str, why: &str) {
        if let Some(refusals) = self.0.refusals().filter(|refusals| refusals.is_counting()) {
            refusals.note(
                RefusalCause::Authentication,
                None,
                None,
                format_args!("TLS at listener {listener}: {why}"),
            );
        }
    }

    fn longest_stall(&self, client: &Client) -> Option<Duration> {
        client.session().longest_stall()
    }

    fn hung_up(&self, client: &Arc<Client>) {
        client.session().closed.cancel();
    }

    fn disconnected(&self, client: &Arc<Client>) {
        client.session().closed.cancel();
    }

    /// A controller admits every address, so that an operator can always take a quota back.
    fn admits(&self, address: std::net::IpAddr) -> bool {
        let node = self.0.node();
        node.role == Role::Controller || node.quotas.admits(&self.0.image(), address)
    }

    fn muted_for(&self, client: &Client) -> Option<Duration> {
        client.session().muted_for()
    }

    fn login_frame_bytes(&self, client: &Client) -> Option<usize> {
        client.login()?.frame_bytes()
    }

    fn is_logged_in(&self, client: &Client) -> bool {
        client.login().is_none_or(|login| login.has_user())
    }

    fn moves_to(&self, client: &Client) -> Option<Handle> {
        client.session().runtime().cloned()
    }

    /// Kafka handles the requests of a connection one after the other, and clients rely on that. Produces keep their
    /// order by themselves, and then wait for the replicas together.
    fn overlaps(&self, api_key: i16) -> bool {
        api_key == ApiKey::Produce.code()
    }

    fn handle(&self, client: &Arc<Client>, frame: Frame) -> impl Future<Output = Reply> + Send + 'static {
        match client.login() {
            Some(login) if !login.lets_pass(&frame) => {
                Either::Left(login.clone().answer(frame, self.0.image()))
            }
            _ => Either::Right(dispatch(self.0.clone(), client.session().clone(), frame)),
        }
    }
}

/// Must not wait before it calls the service: else the produces of one connection could change their order.
async fn dispatch<S: Service>(service: Arc<S>, session: Arc<Session>, mut frame: Frame) -> Reply {
    let started = Instant::now();
    let client = session.caller.address;
    let node = service.node();
    let (mut header, header_bytes) = match peek_request_header(&frame.body) {
        Ok(peeked) => peeked,
        Err(reason) => {
            info!(%client, %reason, "not a request, connection closed");
            return Reply::Close;
        }
    };
    let Some(spec) = header.spec().filter(|spec| node.role.serves(spec)) else {
        info!(%client, api_key = header.api_key, "this API is not served here, connection closed");
        let api = header.spec().map_or("this request", |spec| spec.name);
        session.note_refusal(
            RefusalCause::Version,
            header.client_id.as_deref(),
            format_args!("{api} is not supported"),
        );
        return Reply::Close;
    };
    let removed = protocol::removed_versions::find(spec.key, header.api_version);
    if let Some(removed) = removed {
        header.api_version = removed.raised();
    }
    let (version, correlation_id) = (header.api_version, header.correlation_id);
    if !spec.supports(version) {
        if spec.key == ApiKey::ApiVersions {
            return encode(&api_versions::unsupported_version().into(), 0, correlation_id);
        }
        info!(%client, api = spec.name, version, "unsupported version, connection closed");
        session.note_refusal(
            RefusalCause::Version,
            header.client_id.as_deref(),
            format_args!("version {version} of {} is not supported", spec.name),
        );
        return Reply::Close;
    }
    frame.body.advance(header_bytes);
    // Decoded messages take more memory than their bytes; batches are not decoded.
    if spec.key != ApiKey::Produce && frame.body.len() > MAX_REQUEST_BYTES {
        info!(%client, api = spec.name, bytes = frame.body.len(), "request too large, connection closed");
        session.note_refusal(
            RefusalCause::Limit,
            header.client_id.as_deref(),
            format_args!("a {} request is too large", spec.name),
        );
        return Reply::Close;
    }
    if let Some(removed) = removed {
        match removed.raise_request(&frame.body) {
            Ok(body) => frame.body = body,
            Err(reason) => {
                info!(%client, api = spec.name, version = removed.version, %reason, "connection closed");
                return Reply::Close;
            }
        }
    }
    let call = Call { session, header, spec, image: service.image(), authorizer: node.authorizer.clone() };
    let answer = if matches!(spec.key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
    {
        match call.decode(frame.body.freeze()) {
            Ok(Request::ApiVersions(request)) => {
                let response = api_versions::answer(&call, node, &request);
                // On this error, Java 4.4 can lose an answer of the new site, and its consumer then waits for ever.
                if response.error_code == ErrorCode::RebootstrapRequired.code() && service.sends_away(&call) {
                    Answer::Close("the client has moved to another cluster".to_owned())
                } else {
                    Answer::Response(response.into())
                }
            }
            Ok(sasl) => refuse(
                &sasl,
                version,
                ErrorCode::IllegalSaslState,
                Some("the node expects no SASL authentication now"),
            )
            .map_or(Answer::Nothing, Answer::Response),
            Err(error) => error.into(),
        }
    } else {
        let handler = pin!(service.answer(&call, frame));
        let (answer, worked) = node.quotas.timed(&call, handler).await;
        slow::note(&call, started.elapsed(), worked);
        answer
    };
    let reply = match answer {
        Answer::Response(mut response) => {
            response.set_throttle_time(call.session.throttle_time_ms());
            if let Some((code, _)) = first_error(&response) {
                let name = ErrorCode::from_peer(code).name();
                node.metrics.observe_error(spec.name, name);
                // The handlers of these requests count their own refusals, because they often return no `Response`.
                if spec.key != ApiKey::Produce && !spec.forwarded {
                    call.note_error(code);
                }
            }
            encode(&response, version, correlation_id)
        }
        Answer::Chunks(chunks) => Reply::Send(chunks),
        Answer::Nothing => Reply::None,
        Answer::Close(reason) => {
            info!(%client, api = spec.name, version, %reason, "connection closed");
            Reply::Close
        }
    };
    node.metrics.observe(spec.name, started.elapsed());
    match removed {
        Some(removed) => lowering::lowered(removed, reply),
        None => reply,
    }
}

fn encode(response: &Response, version: i16, correlation_id: i32) -> Reply {
    match encode_response_frame(response, version, correlation_id) {
        Ok(frame) => Reply::from(frame),
        Err(reason) => {
            error!(api = response.key().name(), version, %reason, "response cannot be written, connection closed");
            Reply::Close
        }
    }
}

#[cfg(test)]
mod tests;
