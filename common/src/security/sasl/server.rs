//! PURE: a server's side of all mechanisms, from one token to the next.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::scram::{is_nonce, unescape_name};
use super::{Mechanism, PlainUsers, ScramHash, ScramKeys, Stretch, TokenError};

/// The server keeps the first SCRAM message until the proof comes.
const MAX_SCRAM_BYTES: usize = 8 << 10;

/// What a server knows about its users at this moment.
pub trait Accounts {
    fn plain_users(&self) -> &PlainUsers;

    /// Has an answer for every name, so that a client cannot learn which users exist.
    fn scram_stretch(&self, hash: ScramHash, user: &str) -> Stretch;

    fn scram_keys(&self, hash: ScramHash, user: &str) -> Option<ScramKeys>;

    fn bearer(&self, token: &str) -> Result<Identity, TokenError>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub user: String,
    /// The end of the credential, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// The client hears these texts, except for the reason of a `Token`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("the message does not follow the SASL mechanism")]
    Malformed,
    #[error("invalid username or password")]
    Credentials,
    #[error("the authorization id must be empty or equal to the user name")]
    ActsAsOther,
    #[error("Kagami has no delegation tokens")]
    DelegationToken,
    #[error("a connection cannot change its user")]
    OtherUser,
    #[error("{0}")]
    Token(TokenError),
}

/// The answer to a bad bearer token (RFC 7628).
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

impl Refusal {
    pub fn for_client(self) -> String {
        match self {
            Refusal::Token(_) => INVALID_TOKEN.to_owned(),
            other => format!("Authentication failed: {other}"),
        }
    }
}

/// Each step has the token for the client.
pub enum ServerStep {
    Challenge(ServerLogin, Vec<u8>),
    Done(Identity, Vec<u8>),
}

pub struct ServerLogin(State);

enum State {
    First {
        mechanism: Mechanism,
        nonce: String,
    },
    Proof(Challenged),
    /// The client must confirm the error before the server ends the conversation.
    Refused(Refusal),
}

struct Challenged {
    hash: ScramHash,
    user: String,
    /// The client's part, then the server's part.
    nonce: String,
    exchange: String,
}

impl ServerLogin {
    /// The nonce must be new. Else a recorded conversation could be played again.
    pub fn new(mechanism: Mechanism, nonce: String) -> ServerLogin {
        ServerLogin(State::First { mechanism, nonce })
    }

    /// `Some`: the last challenge has told the client of this refusal.
    pub fn refusal(&self) -> Option<Refusal> {
        if let State::Refused(refusal) = &self.0 { Some(*refusal) } else { None }
    }

    /// The user whose password `receive` will check with this token.
    pub fn claimed_user<'a>(&'a self, token: &'a [u8]) -> Option<&'a str> {
        match &self.0 {
            State::First { mechanism: Mechanism::Plain, .. } => {
                std::str::from_utf8(token).ok()?.split('\0').nth(1)
            }
            State::Proof(challenged) => Some(challenged.user.as_str()),
            State::First { .. } | State::Refused(_) => None,
        }
    }

    pub fn receive(self, token: &[u8], accounts: &dyn Accounts) -> Result<ServerStep, Refusal> {
        let text = std::str::from_utf8(token).map_err(|_| Refusal::Malformed);
        match self.0 {
            State::Refused(refusal) => Err(refusal),
            State::Proof(challenged) => challenged.check(text?, accounts),
            State::First { mechanism, nonce } => match mechanism {
                Mechanism::Plain => Ok(ServerStep::Done(accounts.plain_users().check(text?)?, Vec::new())),
                Mechanism::ScramSha256 => challenge(ScramHash::Sha256, text?, &nonce, accounts),
                Mechanism::ScramSha512 => challenge(ScramHash::Sha512, text?, &nonce, accounts),
                Mechanism::OAuthBearer => bearer(text?, accounts),
            },
        }
    }
}

/// The authorization id in the GS2 header, and the text after the header. Kafka has no channel binding.
fn header(text: &str) -> Option<(Option<String>, &str)> {
    match text.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some((None, rest)),
        (acts_as, rest) => Some((Some(unescape_name(acts_as.strip_prefix("a=")?)?), rest)),
    }
}

fn challenge(
    hash: ScramHash,
    text: &str,
    own_nonce: &str,
    accounts: &dyn Accounts,
) -> Result<ServerStep, Refusal> {
    let (acts_as, first) =
        header(text).filter(|_| text.len() <= MAX_SCRAM_BYTES).ok_or(Refusal::Malformed)?;
    let mut parts = first.split(',');
    let user =
        parts.next().and_then(|part| unescape_name(part.strip_prefix("n=")?)).ok_or(Refusal::Malformed)?;
    let nonce = parts.next().and_then(|part| part.strip_prefix("r=")).filter(|nonce| is_nonce(nonce));
    let nonce = format!("{}{own_nonce}", nonce.ok_or(Refusal::Malformed)?);
    if parts.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
        return Err(Refusal::DelegationToken);
    }
    if acts_as.is_some_and(|other| other != user) {
        return Err(Refusal::ActsAsOther);
    }
    let Stretch { salt, iterations, .. } = accounts.scram_stretch(hash, &user);
    let answer = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
    let challenged = Challenged { hash, user, nonce, exchange: format!("{first},{answer}") };
    Ok(ServerStep::Challenge(ServerLogin(State::Proof(challenged)), answer.into_bytes()))
}

impl Challenged {
    fn check(self, text: &str, accounts: &dyn Accounts) -> Result<ServerStep, Refusal> {
        let (last, proof) = text.rsplit_once(",p=").ok_or(Refusal::Malformed)?;
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| Refusal::Malformed)?;
        let nonce = last.strip_prefix("c=").and_then(|rest| rest.split(',').nth(1)?.strip_prefix("r="));
        // librdkafka before 2.6.1 sends its own part twice. The end holds the server's new part in any case.
        if !nonce.ok_or(Refusal::Malformed)?.ends_with(&self.nonce) {
            return Err(Refusal::Credentials);
        }
        let exchange = format!("{},{last}", self.exchange);
        let keys = accounts.scram_keys(self.hash, &self.user).filter(|keys| keys.accepts(&proof, &exchange));
        let signature = keys.ok_or(Refusal::Credentials)?.server_signature(&exchange);
        let answer = format!("v={}", BASE64_STANDARD.encode(signature));
        Ok(ServerStep::Done(Identity { user: self.user, expires_ms: None }, answer.into_bytes()))
    }
}

/// OAUTHBEARER (RFC 7628). Extensions beside `auth` have no effect.
fn bearer(text: &str, accounts: &dyn Accounts) -> Result<ServerStep, Refusal> {
    let (acts_as, rest) = header(text).ok_or(Refusal::Malformed)?;
    let pairs =
        rest.strip_prefix('\x01').and_then(|rest| rest.strip_suffix("\x01\x01")).ok_or(Refusal::Malformed)?;
    let auth = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth=")?.split_once(' '));
    let (_, token) =
        auth.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).ok_or(Refusal::Malformed)?;
    match accounts.bearer(token.trim_start()) {
        Ok(identity) if acts_as.as_ref().is_some_and(|other| *other != identity.user) => {
            Err(Refusal::ActsAsOther)
        }
        Ok(identity) => Ok(ServerStep::Done(identity, Vec::new())),
        Err(reason) => Ok(ServerStep::Challenge(
            ServerLogin(State::Refused(Refusal::Token(reason))),
            INVALID_TOKEN.into(),
        )),
    }
}
