//! The sources of a machine's AWS identity, in their documented order. The first one that is present decides.
//!
//! reqsign's own chain goes on after an error, so one throttled request would turn the broker into another identity.

use std::fmt;

use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, EnvCredentialProvider, IMDSv2CredentialProvider, Profile,
};
use reqsign_core::{Context, Error, ProvideCredential, Result};

use super::environment;
use super::files::Files;

const KEY_VARIABLES: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
const CONTAINER_VARIABLES: [&str; 2] =
    ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"];
/// A profile without any of these has only settings, such as a region.
const KEYS_OF_AN_IDENTITY: [&str; 14] = [
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
    "credential_process",
    "credential_source",
    "login_session",
    "role_arn",
    "source_profile",
    "sso_account_id",
    "sso_region",
    "sso_role_name",
    "sso_session",
    "sso_start_url",
    "web_identity_token_file",
];
/// A profile without any of these either counts as missing.
const SETTINGS: [&str; 6] = ["ca_bundle", "endpoint_url", "output", "region", "s3", "services"];
const NO_KEYS_IN_PROFILE: &str = "it needs aws_access_key_id and aws_secret_access_key, a role or SSO. Kagami runs no \
    credential_process and no `aws login`. For these, first run: eval \"$(aws configure export-credentials --format env)\"";

pub(super) enum Source {
    Environment,
    /// Without `files` if none of them has the profile.
    Profile {
        name: String,
        files: Option<Files>,
    },
    WebIdentity {
        role: Option<String>,
    },
    Container,
    Instance,
}

/// reqsign takes them for a part of the key, and the server would only say that the key is wrong.
fn has_quotes(keys: &Credential) -> bool {
    [&keys.access_key_id, &keys.secret_access_key]
        .into_iter()
        .chain(&keys.session_token)
        .any(|value| ['"', '\''].into_iter().any(|quote| value.starts_with(quote) && value.ends_with(quote)))
}

impl Source {
    /// Asks no server. The error says why nobody can tell whether the profile is present.
    pub async fn first_present(context: &Context, prefers_profile: bool) -> Result<Source> {
        let is_any_set = |names: &[&str]| names.iter().any(|name| context.env_var(name).is_some());
        if !prefers_profile && is_any_set(&KEY_VARIABLES) {
            return Ok(Source::Environment);
        }
        let of_thread = context.clone();
        let read = tokio::task::spawn_blocking(move || Files::read(&of_thread)).await;
        let files =
            read.map_err(|error| Error::unexpected(error.to_string()))?.map_err(Error::config_invalid)?;
        let (profiles, name) = (files.profiles(context), context.env_var("AWS_PROFILE").unwrap_or_default());
        let having = |keys: &[&str]| profiles.iter().find(|it| keys.iter().any(|key| it.get(key).is_some()));
        Ok(if let Some(name) = having(&KEYS_OF_AN_IDENTITY).map(Profile::name) {
            Source::Profile { name: name.to_owned(), files: Some(files) }
        } else if name != "default" && having(&SETTINGS).is_none() {
            // Whoever names a profile wants no other identity if the name is misspelt, or its file is not mounted.
            Source::Profile { name, files: None }
        } else if is_any_set(&["AWS_WEB_IDENTITY_TOKEN_FILE"]) {
            Source::WebIdentity { role: context.env_var("AWS_ROLE_ARN") }
        } else if is_any_set(&CONTAINER_VARIABLES) {
            Source::Container
        } else {
            Source::Instance
        })
    }

    pub async fn keys(&self, context: &Context) -> Result<Credential> {
        let (found, lack) = match self {
            Source::Environment => (
                EnvCredentialProvider::new().provide_credential(context).await?,
                "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither",
            ),
            Source::Profile { files: None, .. } => {
                (None, "neither the credentials file nor the config file has this profile")
            }
            Source::Profile { name, files: Some(files) } => {
                let only_profile = DefaultCredentialProvider::builder().no_env().no_process();
                let only_profile = only_profile.no_web_identity().no_ecs().no_imds().build();
                let context = context.clone().with_env(environment(Some(name))).with_file_read(files.clone());
                let found = only_profile.provide_credential(&context).await?;
                if found.as_ref().is_some_and(has_quotes) {
                    return Err(Error::config_invalid("a key is in quotes. Write only the key after the ="));
                }
                (found, NO_KEYS_IN_PROFILE)
            }
            Source::WebIdentity { .. } => (
                AssumeRoleWithWebIdentityCredentialProvider::new().provide_credential(context).await?,
                "AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not",
            ),
            Source::Container => {
                (ECSCredentialProvider::new().provide_credential(context).await?, "it has no endpoint")
            }
            Source::Instance => (
                IMDSv2CredentialProvider::new().provide_credential(context).await?,
                "AWS_EC2_METADATA_DISABLED is set",
            ),
        };
        found
            .filter(|keys| !keys.access_key_id.is_empty() && !keys.secret_access_key.is_empty())
            .ok_or_else(|| Error::config_invalid(lack))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Environment => formatter.write_str("the AWS identity in the environment variables"),
            Source::Profile { name, .. } => write!(formatter, "the AWS profile {name}"),
            Source::WebIdentity { role: Some(role) } => {
                write!(formatter, "the web identity with the role {role}")
            }
            Source::WebIdentity { role: None } => formatter.write_str("the web identity"),
            Source::Container => formatter.write_str("the container's role"),
            Source::Instance => formatter.write_str("the instance's role"),
        }
    }
}
