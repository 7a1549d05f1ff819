//! An issuer of bearer tokens, with its public key in a file.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::secured::SecuredSpec;

const CLASSES: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearer";

pub struct Issuer {
    key: EcdsaKeyPair,
    directory: TempDir,
}

impl Issuer {
    pub fn new() -> Result<Issuer> {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &random).ok().context("no new key")?;
        let key = EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref(), &random).ok().context("unreadable key")?;
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let public =
            json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let issuer = Issuer { key, directory: TempDir::with_prefix("issuer-")? };
        std::fs::write(issuer.key_set(), json!({"keys": [public]}).to_string())?;
        Ok(issuer)
    }

    pub fn key_set(&self) -> PathBuf {
        self.directory.path().join("keys.json")
    }

    /// Adds OAUTHBEARER to the SASL_PLAINTEXT listener.
    pub fn trusted_by(&self, spec: SecuredSpec) -> SecuredSpec {
        let url = format!("file:{}", self.key_set().display());
        let key = |rest: &str| format!("listener.name.sasl_plaintext.{rest}");
        spec.with(&key("sasl.enabled.mechanisms"), "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER")
            .with(&key("oauthbearer.sasl.jaas.config"), &format!("{CLASSES}LoginModule required;"))
            .with(
                &key("oauthbearer.sasl.server.callback.handler.class"),
                &format!("{CLASSES}ValidatorCallbackHandler"),
            )
            .with("sasl.oauthbearer.jwks.endpoint.url", &url)
            .with("sasl.oauthbearer.expected.issuer", "tests")
            .with("sasl.oauthbearer.expected.audience", "brokers")
            .with_environment(
                "KAFKA_JVM_OPTS",
                &format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"),
            )
    }

    pub fn token(&self, claims: &Value) -> Result<String> {
        self.token_with_header(&json!({"alg": "ES256", "kid": "k"}), claims)
    }

    pub fn token_with_header(&self, header: &Value, claims: &Value) -> Result<String> {
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature =
            self.key.sign(&SystemRandom::new(), signed.as_bytes()).ok().context("no signature")?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }
}

/// Valid for an hour.
pub fn claims(user: &str) -> Value {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    json!({"sub": user, "iss": "tests", "aud": ["other", "brokers"], "iat": now, "exp": now + 3600, "scope": "all"})
}

/// The client's first message. `acts_as` is empty or `a=NAME`.
pub fn bearer_message(acts_as: &str, token: &str) -> Vec<u8> {
    format!("n,{acts_as},\x01auth=Bearer {token}\x01\x01").into_bytes()
}
