//! The keys with which a mirror authenticates at its source by OAuth tokens, AWS IAM or Kerberos, and their checks.
//! None has a default, so a mirror with a password has none of them.

use crate::config::security::issued::*;
use crate::config::{ConfigDef, ConfigError, ValueType};
use crate::security::endpoint::Url;
use crate::security::sasl::{Credentials, Jaas};

pub(super) const MECHANISMS: &[&str] =
    &["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", OAUTHBEARER, AWS_MSK_IAM, GSSAPI];

const fn key(name: &'static str, value_type: ValueType, documentation: &'static str) -> ConfigDef {
    ConfigDef::new(name, value_type, None, documentation)
}

pub(super) const CLIENT_HANDLER_KEY: ConfigDef =
    key(CLIENT_HANDLER, ValueType::OneOf(CLIENT_HANDLERS), "Has no effect.");
pub(super) const SERVICE_NAME_KEY: ConfigDef = key(
    SERVICE_NAME,
    ValueType::String,
    "The first part of the Kerberos principals of the source's brokers.",
);
pub(super) const LOGIN_HANDLER_KEY: ConfigDef = key(
    LOGIN_HANDLER,
    ValueType::OneOf(LOGIN_HANDLERS),
    "Amazon's class turns OAUTHBEARER into an IAM login.",
);
pub(super) const CLIENT_ID_KEY: ConfigDef = key(
    CLIENT_ID,
    ValueType::String,
    "The mirror's name at the token server. Wins over the option clientId.",
);
pub(super) const CLIENT_SECRET_KEY: ConfigDef =
    key(CLIENT_SECRET, ValueType::Password, "Its secret there. Wins over the option clientSecret.");
pub(super) const URLENCODE_KEY: ConfigDef =
    key(URLENCODE, ValueType::Boolean, "Whether id, secret and scope are URL-encoded. Absent means not.");
pub(super) const RETRIEVER_KEY: ConfigDef = key(RETRIEVER, ValueType::OneOf(RETRIEVERS), "Has no effect.");
pub(super) const SCOPE_KEY: ConfigDef =
    key(SCOPE, ValueType::String, "The scope that the mirror asks for. Wins over the option scope.");
pub(super) const TOKEN_URL_KEY: ConfigDef =
    key(TOKEN_URL, ValueType::String, "The http or https URL of the token server.");

/// `None`: the key takes no URL. Scopes and client ids often look like URLs, and nothing opens them.
pub(super) fn check_url(key: &str, value: &str) -> Option<Result<(), ConfigError>> {
    match key {
        // A refused URL may hold a password.
        TOKEN_URL if Url::parse(value).is_none() => {
            Some(Err(ConfigError::invalid(key, "[hidden]", Url::ALLOWED)))
        }
        TOKEN_URL | SCOPE | CLIENT_ID => Some(Ok(())),
        _ => None,
    }
}

pub(super) fn check_jaas(value: &str) -> Result<(), &'static str> {
    let jaas = Jaas::parse(value)?;
    if jaas.has_password() {
        return Credentials::of_jaas(value).map(drop);
    }
    if jaas.options().any(|(name, _)| Jaas::names_a_file(name)) {
        return Err("a mirror names no file of a broker. Leave out keyTab and ticketCache: the broker key \
                    mirror.source.kerberos.keytab names the keytab. Give certificates inline, in PEM");
    }
    Ok(())
}
