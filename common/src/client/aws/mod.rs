//! Gets and renews the AWS keys for IAM authentication at Amazon MSK and for the object store: those of this machine's
//! identity, or of an assumed role. The library reqsign finds them, with our code for files, HTTP and hashes.

mod files;
mod source;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use hyper::{Request, Response};
use parking_lot::Mutex;
use reqsign_aws_v4::{AssumeRoleCredentialProvider, Credential, RequestSigner, StaticCredentialProvider};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, Env, Error, ErrorKind, HttpSend, OsEnv, ProvideCredential, Signer, StaticEnv};
use ring::{digest, hmac};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use self::files::Files;
pub use self::files::s3_settings;
use self::source::Source;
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
const NO_OTHER_SOURCE: &str =
    "no AWS keys in the environment, a profile, a web identity or the container's role";
const LONGEST_QUOTE: usize = 300;

pub(super) struct IamAccount {
    pub config: IamConfig,
    pub keys: Keyring,
}

impl IamAccount {
    pub fn new(config: IamConfig) -> IamAccount {
        IamAccount { config, keys: Keyring::new() }
    }

    pub async fn first_message(&self, host: &str, reach: Option<&Reach>) -> Result<Vec<u8>, IssuerError> {
        let of_machine =
            || ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(|name| std::env::var(name).ok());
        let region = iam::region_of(host).map(str::to_owned).or_else(of_machine).ok_or_else(|| {
            IssuerError::Refused(format!("{host} names no AWS region; set the variable AWS_REGION"))
        })?;
        // The way to the machine's own identity is the machine's affair, and often leads to a link-local address.
        let reach = reach.filter(|_| !self.config.needs_identity_of_machine());
        let keys = self.keys.get(self.config.clone(), reach.cloned()).await.map_err(|error| match error {
            // Whoever repairs the machine's identity changes nothing in Kagami, so a login waits and tries again.
            IssuerError::Refused(why) if self.config.role.is_none() => IssuerError::Away(why),
            other => other,
        })?;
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
pub struct MachineIdentity(Keyring);

pub struct NoKeys {
    pub why: String,
    /// Another try may work although nobody acts.
    pub is_passing: bool,
}

impl Default for MachineIdentity {
    fn default() -> MachineIdentity {
        MachineIdentity(Keyring::new())
    }
}

impl MachineIdentity {
    pub fn keys(&self) -> BoxFuture<'_, Result<AwsKeys, NoKeys>> {
        let config = IamConfig { as_bearer: false, profile: None, role: None };
        let no_keys =
            |error| NoKeys { why: words_of(&error), is_passing: matches!(error, IssuerError::Away(_)) };
        Box::pin(self.0.get(config, None).map_err(no_keys))
    }

    /// Such as "the container's role". `None`: no source has given keys yet.
    pub fn name(&self) -> Option<Arc<str>> {
        self.0.identity()
    }

    /// A server has refused the keys.
    pub fn doubt(&self) {
        self.0.doubt();
    }
}

/// The keys of one identity. They stay in use while their renewal fails, until they end.
pub(super) struct Keyring {
    lease: Lease<AwsKeys>,
    newest: Arc<Mutex<Option<Found>>>,
}

#[derive(Clone)]
struct Found {
    identity: Arc<str>,
    credential: Credential,
}

impl Keyring {
    fn new() -> Keyring {
        Keyring { lease: Lease::new(), newest: Arc::default() }
    }

    pub fn identity(&self) -> Option<Arc<str>> {
        self.newest.lock().as_ref().map(|found| found.identity.clone())
    }

    pub fn doubt(&self) {
        self.lease.doubt();
    }

    async fn get(&self, config: IamConfig, reach: Option<Reach>) -> Result<AwsKeys, IssuerError> {
        let newest = self.newest.clone();
        let renewal = async move {
            let answer = Box::pin(find(&config, reach)).await;
            let credential = renewed(&mut newest.lock(), answer)?;
            let lifetime = credential.expires_in.map_or(ASSUMED_LIFETIME, |end| {
                SHORTEST_LIFETIME
                    .max(end.as_system_time().duration_since(SystemTime::now()).unwrap_or_default())
            });
            Ok((keys_of(credential), lifetime))
        };
        self.lease.get(renewal).await
    }
}

fn renewed(
    newest: &mut Option<Found>,
    answer: Result<Found, IssuerError>,
) -> Result<Credential, IssuerError> {
    match answer {
        Ok(found) => {
            if newest.as_ref().is_none_or(|old| old.identity != found.identity) {
                info!(identity = %found.identity, "authenticating at AWS with this identity");
            }
            Ok(newest.insert(found).credential.clone())
        }
        Err(error) => {
            let Some(old) = newest else { return Err(error) };
            warn!(why = %words_of(&error), "cannot renew the AWS keys, so the old ones stay in use until they end");
            // The lease keeps keys until their end, but would drop the others at the end that we have assumed.
            if old.credential.expires_in.is_none() { Ok(old.credential.clone()) } else { Err(error) }
        }
    }
}

fn words_of(error: &IssuerError) -> String {
    match error {
        IssuerError::Away(why) | IssuerError::Refused(why) => why.clone(),
        IssuerError::Forbidden { address, reason } => format!("{address}: {reason}"),
    }
}

fn keys_of(found: Credential) -> AwsKeys {
    AwsKeys {
        id: found.access_key_id,
        secret: found.secret_access_key.into(),
        session_token: found.session_token.map(Secret::from),
    }
}

async fn find(config: &IamConfig, reach: Option<Reach>) -> Result<Found, IssuerError> {
    let http = Http { reach, failure: Arc::default() };
    let context = Context::new()
        .with_env(environment(config.profile.as_deref()))
        .with_file_read(Files::default())
        .with_crypto(Hashes)
        .with_http_send(http.clone());
    let search = Search { context, http, deadline: Instant::now() + PATIENCE };
    let Some(role) = &config.role else { return search.of_machine(config).await };
    let (identity, first) = match &role.keys {
        Some(keys) => (format!("the role {}", role.arn), keys.clone()),
        None => {
            let found = search.of_machine(config).await;
            let Found { identity, credential } =
                found.map_err(|error| IssuerError::Away(words_of(&error)))?;
            (format!("the role {} of {identity}", role.arn), keys_of(credential))
        }
    };
    let assumed = async {
        let found = assuming(&search.context, role, &first).provide_credential(&search.context).await?;
        found.ok_or_else(|| Error::unexpected("the answer of STS has none"))
    };
    let credential = search.ask(&format!("{identity} gives no keys"), Box::pin(assumed)).await?;
    Ok(Found { identity: identity.into(), credential })
}

/// Only through the variable does a profile also apply to the endpoint of a web identity.
fn environment(profile: Option<&str>) -> StaticEnv {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let mut envs = HashMap::<String, String>::from_iter(variables.filter(|(_, value)| !value.is_empty()));
    let first_of = |names: [&str; 2]| names.into_iter().find_map(|name| envs.get(name).cloned());
    let profile = profile.map(str::to_owned).or_else(|| first_of(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]));
    if let Some(region) = first_of(["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        envs.insert("AWS_REGION".to_owned(), region);
        // As in AWS's tools. China has no global endpoint.
        envs.entry("AWS_STS_REGIONAL_ENDPOINTS".to_owned()).or_insert_with(|| "regional".to_owned());
    }
    envs.insert("AWS_PROFILE".to_owned(), profile.unwrap_or_else(|| "default".to_owned()));
    StaticEnv { home_dir: OsEnv.home_dir(), envs }
}

struct Search {
    context: Context,
    http: Http,
    deadline: Instant,
}

impl Search {
    async fn of_machine(&self, config: &IamConfig) -> Result<Found, IssuerError> {
        let first = Source::first_present(&self.context, config.profile.is_some());
        let source = self.ask("the AWS profiles are unreadable", Box::pin(first)).await?;
        let failure = match source {
            Source::Instance => format!("{NO_OTHER_SOURCE}, and {source} gives none"),
            _ => format!("{source} gives no keys"),
        };
        let credential = self.ask(&failure, Box::pin(source.keys(&self.context))).await?;
        Ok(Found { identity: source.to_string().into(), credential })
    }

    /// An error begins with `failure`.
    async fn ask<T>(
        &self,
        failure: &str,
        question: BoxFuture<'_, reqsign_core::Result<T>>,
    ) -> Result<T, IssuerError> {
        let error = match timeout_at(self.deadline, question).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(_) => return Err(IssuerError::Away(format!("{failure}: no answer in time"))),
        };
        let is_passing =
            error.is_retryable() || matches!(error.kind(), ErrorKind::Unexpected | ErrorKind::RateLimited);
        let told =
            String::from_iter(error.to_string().replace(char::is_control, " ").chars().take(LONGEST_QUOTE));
        let unanswered = self.http.failure.lock().take();
        Err(match unanswered {
            Some(IssuerError::Away(why)) => IssuerError::Away(format!("{failure}: {why}")),
            Some(IssuerError::Refused(why)) => IssuerError::Refused(format!("{failure}: {why}")),
            Some(forbidden) => forbidden,
            None if is_passing => IssuerError::Away(format!("{failure}: {told}")),
            None => IssuerError::Refused(format!("{failure}: {told}")),
        })
    }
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
