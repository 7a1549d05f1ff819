//! The SASL conversation of a client: at the start of a connection, and again before the session ends (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use protocol::{ApiKey, ApiRequest, ErrorCode, StrBytes};
use thiserror::Error;
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::error::ClientError;
use super::kerberos::{KerberosLogin, Token};
use super::reach::{Reach, host_of};
use super::security::{Account, PasswordAccount};
use crate::config::security::issued::{AWS_MSK_IAM, GSSAPI, OAUTHBEARER};
use crate::security::sasl::{ClientLogin, ClientLoginError, ClientStep, Mechanism, fresh_nonce};

/// A request that is sent before this share of a session has passed has time to arrive.
const USED_PERCENT: u32 = 85;
/// Kerberos needs three.
const MAX_ROUNDS: usize = 8;
/// RFC 4422 allows no longer name.
const LONGEST_MECHANISM: usize = 20;
const MOST_MECHANISMS: usize = 16;
/// A server takes at most one login a second on a connection.
const SHORTEST_SESSION: Duration = Duration::from_secs(1);

/// No text of the server appears here, because the server may be hostile.
#[derive(Debug, Error)]
pub enum LoginFailure {
    #[error(
        "the listener does not offer {wanted} (of the mechanisms that Kagami knows, it offers: {offered})"
    )]
    Mechanism { wanted: &'static str, offered: String },
    #[error("the listener expects no SASL authentication now; check security.protocol")]
    NotExpected,
    #[error("the server answered {}", .0.name())]
    Code(ErrorCode),
    #[error(transparent)]
    Conversation(#[from] ClientLoginError),
    #[error("this machine gives no random numbers")]
    NoNonce,
    #[error("{0}")]
    Issuer(String),
    #[error("the server refused the {0}")]
    Refused(String),
}

/// Who logs in, and which endpoints that login may ask.
pub(super) struct Applicant {
    pub account: Arc<Account>,
    pub reach: Option<Reach>,
}

/// What a login has ready before its handshake, so that no server waits for an issuer.
enum Opening<'a> {
    Password(&'a PasswordAccount),
    Message(Vec<u8>),
    Ticket(KerberosLogin, Token),
}

/// The next login of a connection whose session has an end.
pub(super) struct Renewal {
    pub due: Instant,
    pub applicant: Arc<Applicant>,
}

impl Connection {
    /// Each step may take `patience`. The future is boxed, so that the future of an ordinary call stays small.
    pub(super) fn log_in(
        &mut self,
        applicant: Arc<Applicant>,
        patience: Duration,
    ) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let lifetime_ms = self.converse(&applicant, patience).await.inspect_err(|_| self.give_up())?;
            let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
            let used = lifetime.map(|lifetime| SHORTEST_SESSION.max(lifetime / 100 * USED_PERCENT));
            self.renewal =
                used.and_then(|used| Instant::now().checked_add(used)).map(|due| Renewal { due, applicant });
            Ok(())
        })
    }

    /// Gives the lifetime of the session in milliseconds. 0 means that the session has no end.
    async fn converse(&mut self, applicant: &Applicant, patience: Duration) -> Result<i64, ClientError> {
        let account = &*applicant.account;
        // If the caller drops the future here, nothing would renew the session.
        let was_broken = std::mem::replace(&mut self.broken, true);
        let (host, reach) = (host_of(self.address()), applicant.reach.as_ref());
        let opening = match account {
            Account::Password(account) => Ok(Opening::Password(account)),
            Account::Token(account) => account.first_message(reach).await.map(Opening::Message),
            Account::Iam(account) => account.first_message(host, reach).await.map(Opening::Message),
            Account::Kerberos(account) => {
                account.begin(host, reach).await.map(|(login, first)| Opening::Ticket(login, first))
            }
        };
        let opening = opening.map_err(|error| error.at(self.address()))?;
        self.broken = was_broken;
        self.shake_hands(account.mechanism(), patience).await?;
        let ended = match opening {
            Opening::Password(account) => self.prove_password(account, patience).await,
            Opening::Message(message) => self.send_message(account.mechanism(), message, patience).await,
            Opening::Ticket(login, first) => self.show_ticket(login, first, patience).await,
        };
        let Err(ClientError::Login { reason: LoginFailure::Conversation(ClientLoginError::Refused), .. }) =
            ended
        else {
            return ended;
        };
        let what = match account {
            Account::Password(_) => return ended,
            Account::Token(account) => {
                account.token.doubt();
                "token; check the token's issuer, audience and scope, and the extensions".to_owned()
            }
            Account::Iam(account) => {
                account.keys.doubt();
                let of =
                    account.keys.identity().map(|identity| format!(" of {identity}")).unwrap_or_default();
                format!(
                    "signature{of}; check the permission kafka-cluster:Connect, the region, and this machine's clock"
                )
            }
            Account::Kerberos(_) => "Kerberos ticket; check the service name, and the clocks".to_owned(),
        };
        Err(self.login_failed(LoginFailure::Refused(what)))
    }

    async fn shake_hands(&mut self, wanted: &'static str, patience: Duration) -> Result<(), ClientError> {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(wanted));
        let answer = self.login_step(request, patience).await?;
        if answer.error_code == ErrorCode::UnsupportedSaslMechanism.code() {
            let is_offered = |name: &&str| answer.mechanisms.iter().any(|offered| offered.as_str() == *name);
            let known = Mechanism::ALL.into_iter().map(Mechanism::name).chain([AWS_MSK_IAM, GSSAPI]);
            let names: Vec<&str> = known.filter(is_offered).collect();
            let offered = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(self.login_failed(LoginFailure::Mechanism { wanted, offered }));
        }
        let names = answer.mechanisms.iter().filter(|name| name.as_str().len() <= LONGEST_MECHANISM);
        self.sasl_mechanisms = names.take(MOST_MECHANISMS).map(|name| name.as_str().to_owned()).collect();
        self.check_login_code(answer.error_code)
    }

    async fn authenticate(
        &mut self,
        token: Vec<u8>,
        patience: Duration,
    ) -> Result<SaslAuthenticateResponse, ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let answer = self.login_step(request, patience).await?;
        self.check_login_code(answer.error_code).map(|()| answer)
    }

    async fn send_message(
        &mut self,
        mechanism: &str,
        message: Vec<u8>,
        patience: Duration,
    ) -> Result<i64, ClientError> {
        let answer = self.authenticate(message, patience).await?;
        if mechanism == OAUTHBEARER && !answer.auth_bytes.is_empty() {
            // The challenge is a refusal, and the client confirms it (RFC 7628).
            _ = self.authenticate(vec![1], patience).await;
            return Err(self.login_failed(ClientLoginError::Refused));
        }
        Ok(answer.session_lifetime_ms)
    }

    async fn show_ticket(
        &mut self,
        mut login: KerberosLogin,
        mut token: Token,
        patience: Duration,
    ) -> Result<i64, ClientError> {
        for _ in 0..MAX_ROUNDS {
            let answer = self.authenticate(token.bytes, patience).await?;
            if token.is_last {
                return Ok(answer.session_lifetime_ms);
            }
            self.broken = true;
            token = login.answer(&answer.auth_bytes).await.map_err(|error| error.at(self.address()))?;
            self.broken = false;
        }
        Err(self.login_failed(ClientLoginError::Malformed))
    }

    async fn prove_password(
        &mut self,
        account: &PasswordAccount,
        patience: Duration,
    ) -> Result<i64, ClientError> {
        let nonce = fresh_nonce().ok_or_else(|| self.login_failed(LoginFailure::NoNonce))?;
        let begun = ClientLogin::begin(account.config.mechanism, &account.config.credentials, &nonce);
        let (mut login, mut token) = begun.map_err(|error| self.login_failed(error))?;
        loop {
            let answer = self.authenticate(token, patience).await?;
            let stretch = match login.receive(&answer.auth_bytes).map_err(|error| self.login_failed(error))? {
                ClientStep::Done => return Ok(answer.session_lifetime_ms),
                ClientStep::Stretch(stretch) => stretch,
            };
            // If the caller drops the future here, the server still waits for the proof.
            self.broken = true;
            let Ok(Some(salted)) = timeout(patience, account.salted_password(stretch)).await else {
                let (address, api) = (self.address().to_owned(), ApiKey::SaslAuthenticate.name());
                return Err(ClientError::Timeout { address, api, timeout: patience });
            };
            self.broken = false;
            token = login.prove(&salted).map_err(|error| self.login_failed(error))?;
        }
    }

    async fn login_step<R: ApiRequest>(
        &mut self,
        request: R,
        patience: Duration,
    ) -> Result<R::Response, ClientError> {
        let version = self.common_version(R::KEY)?;
        let response = self.call_in_session(request.into(), version, patience).await;
        if matches!(response, Err(ClientError::Decode { .. } | ClientError::ResponseSize { .. })) {
            return Err(self.login_failed(ClientLoginError::Malformed));
        }
        self.in_own_type::<R>(response?)
    }

    fn check_login_code(&self, code: i16) -> Result<(), ClientError> {
        match ErrorCode::from_peer(code) {
            ErrorCode::None => Ok(()),
            ErrorCode::SaslAuthenticationFailed => Err(self.login_failed(ClientLoginError::Refused)),
            ErrorCode::IllegalSaslState => Err(self.login_failed(LoginFailure::NotExpected)),
            other => Err(self.login_failed(LoginFailure::Code(other))),
        }
    }

    fn login_failed(&self, reason: impl Into<LoginFailure>) -> ClientError {
        ClientError::Login { address: self.address().to_owned(), reason: reason.into() }
    }
}
