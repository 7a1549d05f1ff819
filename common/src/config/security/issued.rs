//! Reads a client's settings for SASL with credentials that expire: OAuth tokens, AWS IAM keys and Kerberos tickets.

use std::path::PathBuf;

use crate::config::ConfigError;
use crate::security::endpoint::{Endpoint, Url};
use crate::security::sasl::Jaas;
use crate::security::sasl::bearer::{ClientCredentials, Extensions};
use crate::security::sasl::iam::{AwsKeys, is_region};
use crate::security::{Secret, Settings};

pub const OAUTHBEARER: &str = "OAUTHBEARER";
pub const AWS_MSK_IAM: &str = "AWS_MSK_IAM";
pub const GSSAPI: &str = "GSSAPI";

pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
pub const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
pub const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
pub const SCOPE: &str = "sasl.oauthbearer.scope";
pub const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
pub const SERVICE_NAME: &str = "sasl.kerberos.service.name";
pub const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";
pub const CLIENT_HANDLER: &str = "sasl.client.callback.handler.class";
pub const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const JAAS: &str = "sasl.jaas.config";

/// This class turns OAUTHBEARER into an IAM login.
pub const IAM_AS_BEARER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
pub const LOGIN_HANDLERS: &[&str] = &[
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
    IAM_AS_BEARER,
];
pub const CLIENT_HANDLERS: &[&str] =
    &["software.amazon.msk.auth.iam.IAMClientCallbackHandler", IAM_AS_BEARER];
pub const RETRIEVERS: &[&str] = &[
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
    "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
];

/// Whether Kagami has the work of this class built in.
pub(super) fn is_built_in(key: &str, class: &str) -> bool {
    [(LOGIN_HANDLER, LOGIN_HANDLERS), (CLIENT_HANDLER, CLIENT_HANDLERS), (RETRIEVER, RETRIEVERS)]
        .iter()
        .any(|(end, classes)| key.ends_with(end) && classes.contains(&class))
}

/// `None`: the file has no login module.
fn jaas(settings: &Settings<'_>, module: &str) -> Result<Option<Jaas>, ConfigError> {
    let Some(text) = settings.text(JAAS) else { return Ok(None) };
    let jaas = Jaas::parse(text).map_err(|allowed| settings.invalid_secret(JAAS, allowed))?;
    if jaas.module() != module {
        return Err(settings.invalid_secret(JAAS, format!("this sasl.mechanism needs the module {module}")));
    }
    Ok(Some(jaas))
}

fn needed_jaas(settings: &Settings<'_>, module: &str) -> Result<Jaas, ConfigError> {
    jaas(settings, module)?.ok_or_else(|| settings.missing(JAAS, format!("write `{module} required;`")))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenConfig {
    pub endpoint: Endpoint,
    pub client: ClientCredentials,
    pub extensions: Extensions,
}

impl TokenConfig {
    pub(super) fn read(settings: &Settings<'_>) -> Result<TokenConfig, ConfigError> {
        let jaas = jaas(settings, Jaas::OAUTH)?;
        let url = settings.text(TOKEN_URL).ok_or_else(|| settings.missing(TOKEN_URL, Url::ALLOWED))?;
        let url = Url::parse(url).ok_or_else(|| settings.invalid_secret(TOKEN_URL, Url::ALLOWED))?;
        // The key wins over the option, as in Kafka.
        let value = |key: &str, option: &str| {
            settings.text(key).or_else(|| jaas.as_ref()?.text(option)).map(str::to_owned)
        };
        let needed = |key: &str, option: &str| {
            let allowed = format!("set this key, or the option {option} in {JAAS}");
            value(key, option).ok_or_else(|| settings.missing(key, allowed))
        };
        let client = ClientCredentials {
            id: needed(CLIENT_ID, "clientId")?,
            secret: needed(CLIENT_SECRET, "clientSecret")?.into(),
            scope: value(SCOPE, "scope"),
            audience: jaas.as_ref().and_then(|jaas| jaas.text("audience")).map(str::to_owned),
            encodes_header: settings.boolean(URLENCODE)?.unwrap_or(false),
        };
        let extensions = Extensions::new(jaas.iter().flat_map(|jaas| jaas.behind("extension_")));
        let extensions = extensions.map_err(|allowed| settings.invalid_secret(JAAS, allowed))?;
        Ok(TokenConfig { endpoint: Endpoint::new(url, jaas.as_ref())?, client, extensions })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IamConfig {
    /// The signature travels as a token of OAUTHBEARER.
    pub as_bearer: bool,
    pub profile: Option<String>,
    pub role: Option<AwsRole>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsRole {
    pub arn: String,
    pub session_name: String,
    pub external_id: Option<Secret>,
    pub sts_region: Option<String>,
    /// The keys that assume the role. `None`: the identity of this machine does.
    pub keys: Option<AwsKeys>,
}

impl IamConfig {
    pub(super) fn read(settings: &Settings<'_>, as_bearer: bool) -> Result<IamConfig, ConfigError> {
        let jaas = needed_jaas(settings, if as_bearer { Jaas::OAUTH } else { Jaas::IAM })?;
        let text = |option: &str| jaas.text(option).map(str::to_owned);
        let sts_region = text("awsStsRegion").filter(|region| region != "aws-global");
        if sts_region.as_deref().is_some_and(|region| !is_region(region)) {
            return Err(
                settings.invalid_secret(JAAS, "allowed as awsStsRegion is a region such as eu-central-1")
            );
        }
        let keys =
            text("awsRoleAccessKeyId").zip(text("awsRoleSecretAccessKey")).map(|(id, secret)| AwsKeys {
                id,
                secret: secret.into(),
                session_token: text("awsRoleSessionToken").map(Secret::from),
            });
        let role = text("awsRoleArn").map(|arn| AwsRole {
            arn,
            session_name: text("awsRoleSessionName").unwrap_or_else(|| "kagami".to_owned()),
            external_id: text("awsRoleExternalId").map(Secret::from),
            sts_region,
            keys,
        });
        Ok(IamConfig { as_bearer, profile: text("awsProfileName"), role })
    }

    pub fn needs_identity_of_machine(&self) -> bool {
        self.role.as_ref().is_none_or(|role| role.keys.is_none())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    /// The first part of the brokers' principals.
    pub service: String,
    /// `None`: the first principal of the keytab, or the owner of the tickets.
    pub principal: Option<String>,
    /// `None`: the command takes the tickets of `kinit`. A mirror always takes its broker's keytab.
    pub keytab: Option<PathBuf>,
    pub ticket_cache: Option<PathBuf>,
}

impl KerberosConfig {
    pub(super) fn read(settings: &Settings<'_>) -> Result<KerberosConfig, ConfigError> {
        let jaas = needed_jaas(settings, Jaas::KERBEROS)?;
        let allowed = "allowed is the first part of the brokers' principals, such as kafka";
        let service = jaas.text("serviceName").or(settings.text(SERVICE_NAME));
        let service = service.ok_or_else(|| settings.missing(SERVICE_NAME, allowed))?;
        // With `@` or `/` the name would choose another host than the checked host.
        if !service.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
            return Err(settings.invalid(SERVICE_NAME, allowed));
        }
        if settings.text(SERVICE_NAME).is_some_and(|other| other != service) {
            return Err(settings.invalid(SERVICE_NAME, format!("serviceName in {JAAS} says otherwise")));
        }
        let path =
            |option| jaas.text(option).map(|path| PathBuf::from(path.strip_prefix("file:").unwrap_or(path)));
        Ok(KerberosConfig {
            service: service.to_owned(),
            principal: jaas.text("principal").map(str::to_owned),
            keytab: path("keyTab"),
            ticket_cache: path("ticketCache"),
        })
    }
}
