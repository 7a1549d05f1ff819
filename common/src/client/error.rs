//! Why a call to another Kafka node failed, in words that say what to do about it.

use std::io;
use std::time::Duration;

use protocol::ApiKey;
use thiserror::Error;

use super::identity::NodeIdentity;
use super::login::LoginFailure;
use crate::security::reach::Forbidden;
use crate::security::sasl::ClientLoginError;
use crate::security::tls;

#[derive(Debug, Error)]
pub enum ClientError {
    #[error("cannot resolve {address}: {source}; check the host name and the name servers")]
    Resolve { address: String, source: io::Error },

    #[error("cannot connect to {address}: {source}; check that a broker listens there")]
    Connect { address: String, source: io::Error },

    #[error("no connection to {address} within {} ms; check the address and what lies between", .timeout.as_millis())]
    ConnectTimeout { address: String, timeout: Duration },

    #[error("{address}: {reason}")]
    Forbidden { address: String, reason: Forbidden },

    #[error("TLS with {address} failed: {reason}")]
    Tls { address: String, reason: String, is_server_trusted: bool },

    #[error("authentication at {address} failed: {reason}")]
    Login { address: String, reason: LoginFailure },

    /// Unlike after a refusal, a later try may work.
    #[error("authentication at {address} waits for the issuer of its credentials: {reason}")]
    IssuerAway { address: String, reason: String },

    #[error("{address} did not answer {api} within {} ms; the connection is given up, connect again", .timeout.as_millis())]
    Timeout { address: String, api: &'static str, timeout: Duration },

    #[error(
        "{address} closed the connection before it answered {api}; if that repeats, check security.protocol"
    )]
    Closed { address: String, api: &'static str },

    #[error("connection to {address} failed during {api}: {source}; connect again")]
    Io { address: String, api: &'static str, source: io::Error },

    #[error(
        "{address} claims an answer of {claimed} bytes to {api}, allowed are {allowed}; it may not be a Kafka broker, \
         or it may expect TLS"
    )]
    ResponseSize { address: String, api: &'static str, claimed: i64, allowed: usize },

    #[error(
        "{address} answered correlation id {received} where {expected} was asked; it may not be a Kafka broker"
    )]
    Correlation { address: String, expected: i32, received: i32 },

    #[error("answer of {address} to {api} version {version} cannot be read: {reason}")]
    Decode { address: String, api: &'static str, version: i16, reason: String },

    #[error("request {api} version {version} cannot be written: {reason}")]
    Encode { api: &'static str, version: i16, reason: String },

    /// `theirs`: the lowest and the highest version there.
    #[error("{address} {}", unsupported(*.api, *.theirs))]
    UnsupportedApi { address: String, api: ApiKey, theirs: Option<(i16, i16)> },

    #[error("{address} refused the version negotiation with error code {error_code}")]
    Negotiation { address: String, error_code: i16 },

    #[error(
        "{address} belongs to another node, not to {node}; check advertised.listeners of that node, and whether its address was given away"
    )]
    OtherNode { address: String, node: NodeIdentity },

    #[error("{address} does not prove that it is {node}; upgrade it, or correct the address")]
    Unproved { address: String, node: NodeIdentity },

    #[error("{address} answered {api} with something else")]
    UnexpectedResponse { address: String, api: &'static str },

    #[error("the connection to {address} is unusable after an earlier failure; connect again")]
    Broken { address: String },
}

fn unsupported(key: ApiKey, theirs: Option<(i16, i16)>) -> String {
    let api = key.name();
    // No upgrade of Apache Kafka brings Kagami's own APIs, which begin with CreateMirror.
    if theirs.is_none() && key >= ApiKey::CreateMirror {
        return format!("does not serve {api}: that node does not run Kagami, or it runs an older version");
    }
    let theirs = theirs.map_or("none".to_owned(), |(min, max)| format!("{min} to {max}"));
    format!("and this program have no version of {api} in common (there: {theirs}); upgrade the older one")
}

impl ClientError {
    /// `None`: the network has failed, and TLS has not.
    pub(super) fn of_tls(address: &str, error: &io::Error) -> Option<ClientError> {
        let (reason, is_server_trusted) = (tls::refusal(error)?, tls::is_server_trusted(error));
        Some(ClientError::Tls { address: address.to_owned(), reason, is_server_trusted })
    }

    /// Whether the node that is meant has answered, as far as the connection can tell. Anybody can answer at an
    /// address, for example an ingress without a backend, so a peer that fails to prove who it is does not count.
    pub fn is_sign_of_life(&self) -> bool {
        match self {
            ClientError::Tls { is_server_trusted, .. } => *is_server_trusted,
            ClientError::Login { reason, .. } => {
                !matches!(reason, LoginFailure::Conversation(ClientLoginError::Signature))
            }
            _ => false,
        }
    }

    /// One side does not trust the other side. Another try with the same settings would end in the same way.
    pub fn is_distrust(&self) -> bool {
        matches!(self, ClientError::Tls { .. } | ClientError::Login { .. })
    }

    /// Whether the connection can carry further calls.
    pub fn connection_is_usable(&self) -> bool {
        matches!(self, ClientError::Encode { .. } | ClientError::UnsupportedApi { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_without_an_api_of_kagami_may_be_another_program() {
        let rows = [
            (ApiKey::AlterFence, None, "does not run Kagami"),
            (ApiKey::AlterFence, Some((1, 2)), "(there: 1 to 2); upgrade"),
            (ApiKey::Fetch, None, "(there: none); upgrade"),
        ];
        for (api, theirs, words) in rows {
            let said = ClientError::UnsupportedApi { address: "a:1".into(), api, theirs }.to_string();
            assert!(said.contains(words), "{said}");
        }
    }
}
