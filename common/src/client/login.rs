//! The SASL conversation of a client: at the start of a connection, and again before the session ends (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::{ApiKey, ApiRequest, ErrorCode, StrBytes};
use thiserror::Error;
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::error::ClientError;
use super::security::Account;
use crate::security::sasl::{ClientLogin, ClientLoginError, ClientStep, Mechanism, fresh_nonce};

/// A request that is sent before this share of a session has passed has time to arrive.
const USED_PERCENT: u32 = 85;
/// A server takes at most one login a second on a connection.
const SHORTEST_SESSION: Duration = Duration::from_secs(1);

/// No text of the server appears here, because the server may be hostile.
#[derive(Debug, Error)]
pub enum LoginFailure {
    #[error(
        "the listener does not offer {wanted} (of the mechanisms that Kagami knows, it offers: {offered})"
    )]
    Mechanism { wanted: Mechanism, offered: String },
    #[error("the listener expects no login now; check security.protocol")]
    NotExpected,
    #[error("the server answered {}", .0.name())]
    Code(ErrorCode),
    #[error(transparent)]
    Conversation(#[from] ClientLoginError),
    #[error("this machine gives no random numbers")]
    NoNonce,
}

/// The next login of a connection whose session has an end.
pub(super) struct Renewal {
    pub due: Instant,
    pub account: Arc<Account>,
}

impl Connection {
    /// Each step may take `patience`. The future is boxed, so that the future of an ordinary call stays small.
    pub(super) fn log_in(
        &mut self,
        account: Arc<Account>,
        patience: Duration,
    ) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let lifetime_ms = self.converse(&account, patience).await.inspect_err(|_| self.give_up())?;
            let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
            let used = lifetime.map(|lifetime| SHORTEST_SESSION.max(lifetime / 100 * USED_PERCENT));
            self.renewal =
                used.and_then(|used| Instant::now().checked_add(used)).map(|due| Renewal { due, account });
            Ok(())
        })
    }

    /// Gives the lifetime of the session in milliseconds. 0 means that the session has no end.
    async fn converse(&mut self, account: &Account, patience: Duration) -> Result<i64, ClientError> {
        let wanted = account.config.mechanism;
        let request =
            SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(wanted.name()));
        let answer = self.login_step(request, patience).await?;
        if answer.error_code == ErrorCode::UnsupportedSaslMechanism.code() {
            let is_offered = |name: &&str| answer.mechanisms.iter().any(|offered| offered.as_str() == *name);
            let names: Vec<&str> =
                Mechanism::ALL.into_iter().map(Mechanism::name).filter(is_offered).collect();
            let offered = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(self.login_failed(LoginFailure::Mechanism { wanted, offered }));
        }
        self.check_login_code(answer.error_code)?;
        let nonce = fresh_nonce().ok_or_else(|| self.login_failed(LoginFailure::NoNonce))?;
        let begun = ClientLogin::begin(wanted, &account.config.credentials, &nonce);
        let (mut login, mut token) = begun.map_err(|error| self.login_failed(error))?;
        loop {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
            let answer = self.login_step(request, patience).await?;
            self.check_login_code(answer.error_code)?;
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
