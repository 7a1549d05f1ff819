//! Gets the token for OAUTHBEARER from an OAuth token server, with the client's id and secret (client credentials).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};

use super::issuer::{IssuerError, ask};
use super::lease::Lease;
use super::reach::Reach;
use crate::config::ConfigError;
use crate::config::security::issued::TokenConfig;
use crate::security::Secret;
use crate::security::sasl::bearer::{NoToken, read_token};
use crate::security::tls::TlsContext;

pub(super) struct TokenAccount {
    server: Arc<TokenServer>,
    pub token: Lease<Secret>,
}

struct TokenServer {
    config: TokenConfig,
    tls: Option<TlsContext>,
}

impl TokenAccount {
    /// Reads the files that the options name, or the system's root certificates.
    pub fn new(config: TokenConfig) -> Result<TokenAccount, ConfigError> {
        let tls = config.endpoint.tls.clone().map(TlsContext::client).transpose()?;
        Ok(TokenAccount { server: Arc::new(TokenServer { config, tls }), token: Lease::new() })
    }

    pub async fn first_message(&self, reach: Option<&Reach>) -> Result<Vec<u8>, IssuerError> {
        let token = self.token.get(self.server.clone().new_token(reach.cloned())).await?;
        Ok(self.server.config.extensions.with_token(&token))
    }
}

impl TokenServer {
    async fn new_token(self: Arc<Self>, reach: Option<Reach>) -> Result<(Secret, Duration), IssuerError> {
        let (url, client) = (&self.config.endpoint.url, &self.config.client);
        let request = Request::post("/")
            .header(AUTHORIZATION, client.authorization().expose())
            .header(ACCEPT, "application/json")
            .header(CACHE_CONTROL, "no-cache")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Bytes::from(client.form()))
            .map_err(|error| IssuerError::Refused(error.to_string()))?;
        let answer = ask(url, self.tls.as_ref(), reach.as_ref(), request).await?;
        let status = answer.status().as_u16();
        read_token(status, answer.body()).map_err(|error| match error {
            NoToken::Refused(code) => IssuerError::Refused(format!(
                "the token server {} refused the client with status {status}{}; check the token URL, and the \
                 client's id, secret, scope and audience",
                url.address(),
                code.map(|code| format!(" ({code})")).unwrap_or_default()
            )),
            NoToken::Unusable => IssuerError::no_answer(
                url,
                reach.as_ref(),
                &format!("an answer of status {status} has no token"),
            ),
        })
    }
}
