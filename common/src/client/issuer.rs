//! What OAuth, AWS IAM and Kerberos authentication share: the errors of getting credentials, which tell whether a retry
//! may help, and one HTTP request to an issuer with a time limit.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use tokio::time::timeout;

use super::dialer::open;
use super::error::ClientError;
use super::login::LoginFailure;
use super::reach::Reach;
use crate::network::http_client::{HttpError, exchange};
use crate::security::endpoint::Url;
use crate::security::reach::Forbidden;
use crate::security::tls::TlsContext;

/// For one question to an issuer. The check of a source has 12 s, and must be able to tell why it has failed.
pub(super) const PATIENCE: Duration = Duration::from_secs(8);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum IssuerError {
    /// A later try may work.
    Away(String),
    /// Somebody has to act.
    Refused(String),
    Forbidden {
        address: String,
        reason: Forbidden,
    },
}

impl IssuerError {
    /// For the login at the broker with this address.
    pub fn at(self, address: &str) -> ClientError {
        let address = address.to_owned();
        match self {
            IssuerError::Away(reason) => ClientError::IssuerAway { address, reason },
            IssuerError::Refused(why) => ClientError::Login { address, reason: LoginFailure::Issuer(why) },
            IssuerError::Forbidden { address, reason } => ClientError::Forbidden { address, reason },
        }
    }

    /// The owner of a mirror reads this text. So with a `reach` a closed port, a silent port and another service get
    /// the same text, and only the broker's log tells them apart.
    pub fn no_answer(url: &Url, reach: Option<&Reach>, why: &str) -> IssuerError {
        let address = url.address();
        if reach.is_none() {
            return IssuerError::Away(format!("{address} gives no credentials: {why}"));
        }
        tracing::warn!(address, why, "the issuer of a mirror's credentials provides none");
        IssuerError::Away(format!("{address} gives no credentials; the broker's log says why"))
    }
}

pub(super) async fn ask(
    url: &Url,
    tls: Option<&TlsContext>,
    reach: Option<&Reach>,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, IssuerError> {
    let no_answer = |why: &str| IssuerError::no_answer(url, reach, why);
    let asking = async {
        let reach = reach.map(|reach| reach.for_issuer(&url.address()));
        let socket = open(&url.address(), reach.as_ref(), PATIENCE).await.map_err(|error| match error {
            ClientError::Forbidden { address, reason: Forbidden::Loopback } => {
                IssuerError::Forbidden { address, reason: Forbidden::IssuerOnLoopback }
            }
            ClientError::Forbidden { address, reason } => IssuerError::Forbidden { address, reason },
            ClientError::Connect { source, .. } => no_answer(&source.to_string()),
            other => no_answer(&other.to_string()),
        })?;
        exchange(socket, url, tls, request).await.map_err(|error| match error {
            HttpError::Tls(why) => IssuerError::Refused(format!("TLS with {} failed: {why}", url.address())),
            HttpError::Failed(why) => no_answer(&why),
        })
    };
    timeout(PATIENCE, asking).await.unwrap_or_else(|_| Err(no_answer("no answer in time")))
}
