//! PURE: signed tokens (JWT, RFC 7519) and the public keys of their issuer (JWKS, RFC 7517).
//!
//! A token can only choose among the keys of the set. Its `kid` is compared and never opened, and a key or a URL in
//! its header has no effect.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::Identity;

/// For the node's log. A text never quotes the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token is no signed JWT")]
    Malformed,
    #[error("no key of sasl.oauthbearer.jwks.endpoint.url has signed the token")]
    Signature,
    #[error("the token has no valid claim for {0}")]
    Claim(&'static str),
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    Early,
    #[error("the token's issuer is not sasl.oauthbearer.expected.issuer")]
    Issuer,
    #[error("the token's audience is not in sasl.oauthbearer.expected.audience")]
    Audience,
    #[error("the token's user is in authorizer.reserved.principals")]
    Reserved,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the file is no JSON object with a list \"keys\"")]
pub struct KeySetError;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// `Some`: the key signs with this algorithm only.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum PublicKey {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Leaves out keys of unknown kinds and keys for encryption: issuers publish such keys in the same set.
    pub fn parse(json: &[u8]) -> Result<KeySet, KeySetError> {
        let set: Value = serde_json::from_slice(json).map_err(|_| KeySetError)?;
        Ok(KeySet(set["keys"].as_array().ok_or(KeySetError)?.iter().filter_map(Key::parse).collect()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the token is well formed, and only another set could hold its key.
    pub fn lacks_key_of(&self, token: &str) -> bool {
        self.claims(token) == Err(TokenError::Signature)
    }

    /// The claims of a token that one of the keys has signed.
    fn claims(&self, token: &str) -> Result<Value, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        // `crit` names extensions that a reader must understand, and we understand none.
        let header = object(header).filter(|header| header["crit"].is_null()).ok_or(TokenError::Malformed)?;
        let algorithm = header["alg"].as_str().ok_or(TokenError::Malformed)?;
        let signature = decoded(signature).ok_or(TokenError::Malformed)?;
        let has_signed = |key: &Key| {
            header["kid"].as_str().is_none_or(|id| key.id.as_deref() == Some(id))
                && key.algorithm.as_deref().is_none_or(|only| only == algorithm)
                && key.public.has_signed(algorithm, signed.as_bytes(), &signature)
        };
        if !self.0.iter().any(has_signed) {
            return Err(TokenError::Signature);
        }
        object(claims).ok_or(TokenError::Malformed)
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Key> {
        let bytes = |name: &str| decoded(key[name].as_str()?);
        // Some issuers write a zero byte before a number, and ring refuses that byte.
        let number =
            |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        // 4 marks a point with both coordinates (SEC 1).
        let point = || Some([vec![4], bytes("x")?, bytes("y")?].concat());
        if key["use"].as_str().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let public = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => PublicKey::Rsa { n: number("n")?, e: number("e")? },
            ("EC", Some("P-256")) => PublicKey::P256(point()?),
            ("EC", Some("P-384")) => PublicKey::P384(point()?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        let text = |name: &str| key[name].as_str().map(str::to_owned);
        Some(Key { id: text("kid"), algorithm: text("alg"), public })
    }
}

impl PublicKey {
    /// `none` and the algorithms with a shared secret fit no key.
    fn has_signed(&self, algorithm: &str, text: &[u8], signed: &[u8]) -> bool {
        let (check, key): (&'static dyn VerificationAlgorithm, _) = match (self, algorithm) {
            (PublicKey::P256(key), "ES256") => (&signature::ECDSA_P256_SHA256_FIXED, key),
            (PublicKey::P384(key), "ES384") => (&signature::ECDSA_P384_SHA384_FIXED, key),
            (PublicKey::Ed25519(key), "EdDSA") => (&signature::ED25519, key),
            (PublicKey::Rsa { n, e }, _) => {
                let padding = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                return RsaPublicKeyComponents { n, e }.verify(padding, text, signed).is_ok();
            }
            _ => return false,
        };
        UnparsedPublicKey::new(check, key).verify(text, signed).is_ok()
    }
}

/// What a listener demands of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// `None`: any issuer.
    pub issuer: Option<String>,
    /// The token must name one of these. Empty: any audience.
    pub audiences: Vec<String>,
    pub clock_skew_ms: i64,
    /// The claim that holds the user's name.
    pub subject_claim: String,
}

impl TokenRules {
    pub fn check(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<Identity, TokenError> {
        let claims = keys.claims(token)?;
        let time_ms = |name: &'static str| {
            claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64).ok_or(TokenError::Claim(name))
        };
        let expires_ms = time_ms("exp")?;
        time_ms("iat")?;
        if expires_ms <= now_ms.saturating_sub(self.clock_skew_ms) {
            return Err(TokenError::Expired);
        }
        if !claims["nbf"].is_null() && time_ms("nbf")? > now_ms.saturating_add(self.clock_skew_ms) {
            return Err(TokenError::Early);
        }
        if self.issuer.as_deref().is_some_and(|issuer| claims["iss"].as_str() != Some(issuer)) {
            return Err(TokenError::Issuer);
        }
        let named = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        let is_named = |ours: &String| named.iter().any(|audience| audience.as_str() == Some(ours.as_str()));
        if !self.audiences.is_empty() && !self.audiences.iter().any(is_named) {
            return Err(TokenError::Audience);
        }
        let user = claims[self.subject_claim.as_str()].as_str().filter(|user| !user.trim().is_empty());
        Ok(Identity {
            user: user.ok_or(TokenError::Claim("the user"))?.to_owned(),
            expires_ms: Some(expires_ms),
        })
    }
}

fn decoded(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

pub(super) fn object(text: &str) -> Option<Value> {
    serde_json::from_slice(&decoded(text)?).ok().filter(Value::is_object)
}
