//! The keys for an IAM login and for the object store: this machine's AWS identity, or a role. reqsign finds them, with
//! our files, HTTP and hashes.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use hyper::{Request, Response};
use parking_lot::Mutex;
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, Credential, DefaultCredentialProvider, RequestSigner,
    StaticCredentialProvider,
};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, Error, ErrorKind, FileRead, HttpSend, OsEnv, ProvideCredential, Signer};
use ring::{digest, hmac};
use tokio::time::timeout;

use super::issuer::{IssuerError, PATIENCE, ask};
use super::lease::Lease;
use super::reach::Reach;
use crate::config::Properties;
use crate::config::security::issued::{AwsRole, IamConfig};
use crate::security::endpoint::Url;
use crate::security::sasl::bearer::Extensions;
use crate::security::sasl::iam::{self, AwsKeys};
use crate::security::tls::{TlsContext, TlsSettings};
use crate::security::{Secret, Settings};

/// Keys without an end are read again after this time, because a person may replace them.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(300);
/// AWS tells the end of keys by its own clock. MSK judges, so keys that seem to have ended are still tried.
const SHORTEST_LIFETIME: Duration = Duration::from_secs(2);
const NO_IDENTITY: &str =
    "no AWS keys in the environment, a profile, a web identity, the container's role or the instance's role";

pub(super) struct IamAccount {
    pub config: IamConfig,
    pub keys: Lease<AwsKeys>,
}

impl IamAccount {
    pub fn new(config: IamConfig) -> IamAccount {
        IamAccount { config, keys: Lease::new() }
    }

    pub async fn first_message(&self, host: &str, reach: Option<&Reach>) -> Result<Vec<u8>, IssuerError> {
        let of_machine =
            || ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(|name| std::env::var(name).ok());
        let region = iam::region_of(host).map(str::to_owned).or_else(of_machine).ok_or_else(|| {
            IssuerError::Refused(format!("{host} names no AWS region; set the variable AWS_REGION"))
        })?;
        // The way to the machine's own identity is the machine's affair, and often leads to a link-local address.
        let reach = reach.filter(|_| !self.config.needs_identity_of_machine());
        let keys = self.keys.get(new_keys(self.config.clone(), reach.cloned())).await?;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let message = match self.config.as_bearer {
            true => {
                iam::bearer_token(&keys, &region, now).map(|token| Extensions::default().with_token(&token))
            }
            false => iam::payload(&keys, host, &region, now),
        };
        message
            .ok_or_else(|| IssuerError::Refused(format!("no request for {host} in {region} can be signed")))
    }
}

/// The keys of this machine, renewed before they end. Only `keys` asks anybody.
pub struct MachineIdentity(Lease<AwsKeys>);

impl Default for MachineIdentity {
    fn default() -> MachineIdentity {
        MachineIdentity(Lease::new())
    }
}

impl MachineIdentity {
    pub fn keys(&self) -> BoxFuture<'_, Result<AwsKeys, String>> {
        let config = IamConfig { as_bearer: false, profile: None, role: None };
        Box::pin(self.0.get(new_keys(config, None)).map_err(|error| match error {
            IssuerError::Away(why) | IssuerError::Refused(why) => why,
            IssuerError::Forbidden { address, reason } => format!("{address}: {reason}"),
        }))
    }

    /// A server has refused the keys.
    pub fn doubt(&self) {
        self.0.doubt();
    }
}

async fn new_keys(config: IamConfig, reach: Option<Reach>) -> Result<(AwsKeys, Duration), IssuerError> {
    let http = Http { reach, failure: Arc::default() };
    let context =
        Context::new().with_env(OsEnv).with_file_read(Files).with_crypto(Hashes).with_http_send(http.clone());
    let found = match timeout(PATIENCE, Box::pin(find(&context, &config))).await {
        Ok(Ok(Some(found))) => found,
        Err(_) => return Err(IssuerError::Away("AWS gives no keys in time".to_owned())),
        Ok(Ok(None)) => {
            let last = match http.failure.lock().take() {
                Some(IssuerError::Away(why) | IssuerError::Refused(why)) => format!(" ({why})"),
                _ => String::new(),
            };
            return Err(IssuerError::Away(format!("{NO_IDENTITY}{last}")));
        }
        Ok(Err(error)) => {
            let why = format!("AWS gives no keys: {error}");
            let is_passing = error.is_retryable()
                || matches!(error.kind(), ErrorKind::Unexpected | ErrorKind::RateLimited);
            let told = if is_passing { IssuerError::Away(why) } else { IssuerError::Refused(why) };
            return Err(http.failure.lock().take().unwrap_or(told));
        }
    };
    let lifetime = found.expires_in.map_or(ASSUMED_LIFETIME, |end| {
        SHORTEST_LIFETIME.max(end.as_system_time().duration_since(SystemTime::now()).unwrap_or_default())
    });
    Ok((keys_of(found), lifetime))
}

fn keys_of(found: Credential) -> AwsKeys {
    AwsKeys {
        id: found.access_key_id,
        secret: found.secret_access_key.into(),
        session_token: found.session_token.map(Secret::from),
    }
}

async fn find(context: &Context, config: &IamConfig) -> reqsign_core::Result<Option<Credential>> {
    // A profile's `credential_process` would run a program.
    let mut chain = DefaultCredentialProvider::builder().no_process();
    if let Some(profile) = &config.profile {
        chain = chain.no_env().with_profile(profile.as_str());
    }
    let machine = chain.build();
    let Some(role) = &config.role else { return machine.provide_credential(context).await };
    let first = match &role.keys {
        Some(keys) => Some(keys.clone()),
        None => machine.provide_credential(context).await?.map(keys_of),
    };
    let Some(first) = first else { return Ok(None) };
    assuming(context, role, &first).provide_credential(context).await
}

fn assuming(context: &Context, role: &AwsRole, keys: &AwsKeys) -> AssumeRoleCredentialProvider {
    let mut first = StaticCredentialProvider::new(&keys.id, keys.secret.expose());
    if let Some(token) = &keys.session_token {
        first = first.with_session_token(token.expose());
    }
    // The global endpoint of STS lies in us-east-1.
    let signer = RequestSigner::new("sts", role.sts_region.as_deref().unwrap_or("us-east-1"));
    let mut provider =
        AssumeRoleCredentialProvider::new(role.arn.clone(), Signer::new(context.clone(), first, signer))
            .with_role_session_name(role.session_name.clone());
    if let Some(region) = &role.sts_region {
        provider = provider.with_region(region.clone()).with_regional_sts_endpoint();
    }
    if let Some(id) = &role.external_id {
        provider = provider.with_external_id(id.expose().to_owned());
    }
    provider
}

#[derive(Clone, Debug)]
struct Http {
    reach: Option<Reach>,
    /// Of the last request. reqsign hides why a request has failed.
    failure: Arc<Mutex<Option<IssuerError>>>,
}

impl HttpSend for Http {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        let url = Url::of(request.uri().clone()).ok_or_else(|| Error::config_invalid(Url::ALLOWED))?;
        let system_roots =
            || TlsSettings::read(&Settings::bare(&Properties::new())).and_then(TlsContext::client).ok();
        let tls = match url.uses_tls() {
            true => tokio::task::spawn_blocking(system_roots).await.ok().flatten(),
            false => None,
        };
        let answer = ask(&url, tls.as_ref(), self.reach.as_ref(), request).await;
        *self.failure.lock() = answer.as_ref().err().cloned();
        answer.map_err(|_| Error::unexpected(format!("{} does not answer", url.address())))
    }
}

#[derive(Debug)]
struct Files;

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        Ok(tokio::fs::read(path).await?)
    }
}

#[derive(Debug)]
struct Hashes;

fn fixed<const N: usize>(hash: impl AsRef<[u8]>) -> reqsign_core::Result<[u8; N]> {
    hash.as_ref().try_into().map_err(|_| Error::unexpected("a hash has the wrong length"))
}

impl CryptoProvider for Hashes {
    fn sha1(&self, input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        fixed(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        fixed(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        fixed(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        fixed(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}
