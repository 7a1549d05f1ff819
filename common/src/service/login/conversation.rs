//! PURE: the login of one connection, frame by frame (KIP-43, KIP-152), and its renewal (KIP-368).

use std::time::Duration;

use bytes::Bytes;
use protocol::api::ApiKey;
use protocol::frame::decode_request_header;
use protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use protocol::outcome::refuse;
use protocol::{
    ErrorCode, Request, RequestHeader, Response, StrBytes, decode_request, encode_response_frame,
};

use crate::config::security::sasl::Enabled;
use crate::security::sasl::{Accounts, Identity, Mechanism, Refusal, ServerLogin, ServerStep};

/// Kafka's limit, against a client that renews without a pause.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// Only a token may be longer. The refusal of a request with a long list would take many times the request's memory.
const MAX_OTHER_REQUEST_BYTES: usize = 4096;

/// What the shell hands in with a frame.
pub struct Surroundings<'a> {
    pub mechanisms: &'a [Enabled],
    pub accounts: &'a dyn Accounts,
    pub nonce: String,
    /// The age of the connection.
    pub age: Duration,
    /// The wall clock, for the end of a token.
    pub now_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// To the node's handlers.
    Serve,
    /// To `Conversation::receive`.
    Login,
    /// The session has ended: the connection closes without an answer.
    Expired,
}

#[derive(Debug, Default)]
pub struct Step {
    /// Without the length in front.
    pub answer: Option<Bytes>,
    pub verdict: Option<Result<(), Failure>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Refused(Refusal),
    #[error("the client's mechanism is not in sasl.enabled.mechanisms")]
    NotEnabled,
    #[error("a connection cannot change its mechanism")]
    OtherMechanism,
    #[error("the client sent {} before authentication was complete; check its security.protocol", .0.name())]
    OutOfOrder(ApiKey),
    #[error("the client sent bytes that are not a SASL authentication request")]
    Malformed,
}

#[derive(Default)]
pub struct Conversation {
    state: State,
    /// Of the first handshake.
    mechanism: Option<Mechanism>,
    /// Of the first login.
    user: Option<String>,
    last_renewal: Option<Duration>,
    /// From the handshake. A bare token has no header, and must never be read as one.
    client_id: Option<String>,
    claimed_user: Option<String>,
}

#[derive(Default)]
enum State {
    #[default]
    New,
    /// Only SaslHandshake may come.
    Handshake,
    /// After version 0 of the handshake, tokens travel `bare`: without a header.
    Tokens {
        login: ServerLogin,
        enabled: Enabled,
        bare: bool,
    },
    /// `ends` is an age of the connection.
    Open {
        ends: Option<Duration>,
    },
    Closed,
}

impl Conversation {
    /// Whether the client may send ordinary requests.
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// Whether the connection ends after the last answer.
    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub fn client_id(&self) -> Option<&str> {
        self.client_id.as_deref()
    }

    /// The name in a login that has failed. It may be a password that was typed into the wrong field.
    pub fn claimed_user(&self) -> Option<&str> {
        self.claimed_user.as_deref()
    }

    /// The mechanism that reads the next frame.
    pub fn awaits_token_of(&self) -> Option<Mechanism> {
        if let State::Tokens { enabled, .. } = &self.state { Some(enabled.mechanism) } else { None }
    }

    /// Every frame of the connection passes here, in order.
    pub fn route(&mut self, frame: &[u8], age: Duration) -> Route {
        let version_of = |key: ApiKey| {
            frame.strip_prefix(&key.code().to_be_bytes())?.first_chunk().copied().map(i16::from_be_bytes)
        };
        match self.state {
            State::Open { ends: None } => Route::Serve,
            State::Open { ends: Some(ends) } => {
                let has_paused = self.last_renewal.is_none_or(|last| age >= last + RENEWAL_PAUSE);
                if has_paused && version_of(ApiKey::SaslHandshake).is_some() {
                    (self.state, self.last_renewal) = (State::Handshake, Some(age));
                    Route::Login
                } else if age > ends {
                    self.state = State::Closed;
                    Route::Expired
                } else {
                    Route::Serve
                }
            }
            State::New => {
                let Some(version) = version_of(ApiKey::ApiVersions) else { return Route::Login };
                if ApiKey::ApiVersions.spec().supports(version) {
                    self.state = State::Handshake;
                }
                Route::Serve
            }
            State::Handshake | State::Tokens { .. } | State::Closed => Route::Login,
        }
    }

    /// A path that sets no new state leaves the conversation closed.
    pub fn receive(&mut self, frame: Bytes, around: Surroundings<'_>) -> Step {
        match std::mem::replace(&mut self.state, State::Closed) {
            State::New | State::Handshake => {
                let Some((header, request)) = decode(frame) else { return failed(Failure::Malformed, None) };
                self.client_id = header.client_id.as_deref().map(str::to_owned);
                match request {
                    Request::SaslHandshake(request) => self.handshake(&header, &request.mechanism, around),
                    other => failed(Failure::OutOfOrder(other.key()), None),
                }
            }
            State::Tokens { enabled, .. } if self.mechanism != Some(enabled.mechanism) => {
                failed(Failure::OtherMechanism, None)
            }
            State::Tokens { login, enabled, bare: true } => self.token(login, enabled, None, &frame, &around),
            State::Tokens { login, enabled, bare: false } => match decode(frame) {
                Some((header, Request::SaslAuthenticate(request))) => {
                    self.token(login, enabled, Some(&header), &request.auth_bytes, &around)
                }
                Some((header, other)) => {
                    let refusal = refuse(&other, header.api_version, ErrorCode::IllegalSaslState, None);
                    failed(
                        Failure::OutOfOrder(other.key()),
                        refusal.and_then(|refusal| encode(&header, refusal)),
                    )
                }
                None => failed(Failure::Malformed, None),
            },
            State::Open { .. } | State::Closed => Step::default(),
        }
    }

    fn handshake(&mut self, header: &RequestHeader, wanted: &str, around: Surroundings<'_>) -> Step {
        let names =
            around.mechanisms.iter().map(|enabled| StrBytes::from_static_str(enabled.mechanism.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let Some(&enabled) = around.mechanisms.iter().find(|enabled| enabled.mechanism.name() == wanted)
        else {
            let refusal = response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code());
            return failed(Failure::NotEnabled, encode(header, refusal.into()));
        };
        self.mechanism.get_or_insert(enabled.mechanism);
        let login = ServerLogin::new(enabled.mechanism, around.nonce);
        self.state = State::Tokens { login, enabled, bare: header.api_version == 0 };
        Step { answer: encode(header, response.into()), verdict: None }
    }

    fn token(
        &mut self,
        login: ServerLogin,
        enabled: Enabled,
        header: Option<&RequestHeader>,
        token: &[u8],
        around: &Surroundings<'_>,
    ) -> Step {
        let has_verdict = login.refusal().is_some();
        self.claimed_user = login.claimed_user(token).map(str::to_owned);
        let (token, lifetime, verdict) = match login.receive(token, around.accounts) {
            Ok(ServerStep::Challenge(login, token)) => {
                let verdict = login.refusal().map(|refusal| Err(Failure::Refused(refusal)));
                self.state = State::Tokens { login, enabled, bare: header.is_none() };
                (token, None, verdict)
            }
            Ok(ServerStep::Done(identity, token)) => {
                if self.user().is_some_and(|user| user != identity.user) {
                    return refused(Refusal::OtherUser, header);
                }
                let lifetime = lifetime(enabled, &identity, around.now_ms);
                self.state =
                    State::Open { ends: lifetime.map(|lifetime| around.age.saturating_add(lifetime)) };
                (self.user, self.claimed_user) = (Some(identity.user), None);
                (token, lifetime, Some(Ok(())))
            }
            Err(refusal) if has_verdict => return Step { verdict: None, ..refused(refusal, header) },
            Err(refusal) => return refused(refusal, header),
        };
        let Some(header) = header else { return Step { answer: Some(token.into()), verdict } };
        let lifetime_ms =
            lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        let response = SaslAuthenticateResponse::default()
            .with_auth_bytes(token.into())
            .with_session_lifetime_ms(lifetime_ms);
        Step { answer: encode(header, response.into()), verdict }
    }
}

fn lifetime(enabled: Enabled, identity: &Identity, now_ms: i64) -> Option<Duration> {
    // A token within the clock skew has no time left, but 0 would tell the client that the session never ends.
    let left_ms = identity.expires_ms.map(|end_ms| end_ms.saturating_sub(now_ms).max(1).unsigned_abs());
    left_ms.map(Duration::from_millis).into_iter().chain(enabled.max_session).min()
}

/// A bare token has no place for an error.
fn refused(refusal: Refusal, header: Option<&RequestHeader>) -> Step {
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
        .with_error_message(Some(StrBytes::from_string(refusal.for_client())));
    failed(Failure::Refused(refusal), header.and_then(|header| encode(header, response.into())))
}

fn failed(failure: Failure, answer: Option<Bytes>) -> Step {
    Step { answer, verdict: Some(Err(failure)) }
}

fn decode(mut frame: Bytes) -> Option<(RequestHeader, Request)> {
    let header = decode_request_header(&mut frame).ok()?;
    let key = header.spec()?.key;
    if key != ApiKey::SaslAuthenticate && frame.len() > MAX_OTHER_REQUEST_BYTES {
        return None;
    }
    let request = decode_request(key, header.api_version, frame).ok()?;
    Some((header, request))
}

fn encode(header: &RequestHeader, response: Response) -> Option<Bytes> {
    encode_response_frame(&response, header.api_version, header.correlation_id).ok()
}

#[cfg(test)]
mod tests {
    use protocol::messages::{MetadataRequest, SaslHandshakeRequest};

    use super::*;
    use crate::security::sasl::tests::OneUser;

    const PASSWORD: &[u8] = b"\0user\0pencil";

    fn frame(request: impl Into<Request>) -> Vec<u8> {
        protocol::encode_request(&request.into(), 0, 1, None).unwrap()[4..].to_vec()
    }

    fn handshake(mechanism: Mechanism) -> Vec<u8> {
        frame(SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism.name())))
    }

    /// A login lasts 5 s. The connection began with the year 1970.
    fn routes(frames: &[(u16, &[u8])]) -> Vec<Route> {
        let mechanisms =
            Mechanism::ALL.map(|mechanism| Enabled { mechanism, max_session: Some(Duration::from_secs(5)) });
        let (mut conversation, mut routes) = (Conversation::default(), Vec::new());
        for &(ms, frame) in frames {
            let (age, now_ms) = (Duration::from_millis(ms.into()), ms.into());
            routes.push(conversation.route(frame, age));
            if routes.last() == Some(&Route::Login) {
                let around = Surroundings {
                    mechanisms: &mechanisms,
                    accounts: &OneUser,
                    nonce: "n".into(),
                    age,
                    now_ms,
                };
                conversation.receive(Bytes::copy_from_slice(frame), around);
            }
        }
        routes
    }

    #[test]
    fn case_23_a_renewal_moves_the_end_at_most_once_a_second() {
        let (hello, request) = (&handshake(Mechanism::Plain)[..], &frame(MetadataRequest::default())[..]);
        let renewed = [(0, hello), (0, PASSWORD), (4000, hello), (4000, PASSWORD)];
        let later = [
            (4999, hello),
            (9000, request),
            (9001, request),
            (9002, hello),
            (9002, PASSWORD),
            (9002, request),
        ];
        use Route::{Expired, Login, Serve};
        assert_eq!(
            routes(&[&renewed[..], &later[..]].concat())[4..],
            [Serve, Serve, Expired, Login, Login, Login]
        );
    }

    #[test]
    fn a_login_ends_with_its_token() {
        let (hello, request) =
            (&handshake(Mechanism::OAuthBearer)[..], &frame(MetadataRequest::default())[..]);
        let token = &b"n,,\x01auth=Bearer t\x01\x01"[..];
        assert_eq!(
            routes(&[(0, hello), (0, token), (2000, request), (2001, request)])[2..],
            [Route::Serve, Route::Expired]
        );
        assert_eq!(routes(&[(3000, hello), (3000, token), (3002, request)])[2], Route::Expired);
    }
}
