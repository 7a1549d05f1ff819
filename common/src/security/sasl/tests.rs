use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::*;

// The example of RFC 7677.
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SIGNATURE: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
/// Public keys, and a token for each algorithm. OpenSSL signed the tokens, which end 100 s after 1970.
const SIGNED: &str = include_str!("signed.json");

static SALTED: LazyLock<SaltedPassword> = LazyLock::new(|| {
    OneUser.scram_stretch(ScramHash::Sha256, "user").run(&Credentials::new("user", "pencil"))
});
static PLAIN: LazyLock<PlainUsers> = LazyLock::new(|| PlainUsers::new([("user", "pencil"), ("empty", "")]));

/// `user` with the password `pencil`. Every bearer token is good until 2 s after 1970.
pub(crate) struct OneUser;

impl Accounts for OneUser {
    fn plain_users(&self) -> &PlainUsers {
        &PLAIN
    }

    fn scram_stretch(&self, hash: ScramHash, _: &str) -> Stretch {
        Stretch { hash, salt: BASE64_STANDARD.decode(SALT).unwrap(), iterations: 4096 }
    }

    fn scram_keys(&self, hash: ScramHash, user: &str) -> Option<ScramKeys> {
        (user == "user").then(|| SALTED.keys(hash))
    }

    fn bearer(&self, _: &str) -> Result<Identity, TokenError> {
        Ok(Identity { user: "user".into(), expires_ms: Some(2_000) })
    }
}

fn client() -> (ClientLogin, Vec<u8>) {
    ClientLogin::begin(Mechanism::ScramSha256, &Credentials::new("user", "pencil"), CLIENT_NONCE).unwrap()
}

fn challenged() -> (ServerLogin, String) {
    let step = ServerLogin::new(Mechanism::ScramSha256, SERVER_NONCE.into()).receive(&client().1, &OneUser);
    let Ok(ServerStep::Challenge(server, challenge)) = step else { panic!("no challenge") };
    (server, String::from_utf8(challenge).unwrap())
}

fn client_after_proof() -> (ClientLogin, Vec<u8>) {
    let mut client = client().0;
    client.receive(challenged().1.as_bytes()).unwrap();
    let proof = client.prove(&SALTED).unwrap();
    (client, proof)
}

#[test]
fn both_sides_say_what_the_rfc_shows() {
    let (mut client, proof) = client_after_proof();
    assert_eq!(proof, format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p={PROOF}").as_bytes());
    let Ok(ServerStep::Done(identity, last)) = challenged().0.receive(&proof, &OneUser) else {
        panic!("refused")
    };
    assert_eq!((identity.user.as_str(), &last[..]), ("user", SIGNATURE.as_bytes()));
    assert_eq!(client.receive(&last), Ok(ClientStep::Done));
}

#[test]
fn case_21_the_last_nonce_must_end_with_the_nonce_of_the_challenge() {
    for (nonce, refusal) in [
        (format!("{CLIENT_NONCE}{CLIENT_NONCE}{SERVER_NONCE}"), None),
        (format!("{CLIENT_NONCE}{SERVER_NONCE}x"), Some(Refusal::Credentials)),
        (CLIENT_NONCE.to_owned(), Some(Refusal::Credentials)),
    ] {
        let (server, challenge) = challenged();
        let proof =
            SALTED.proof(ScramHash::Sha256, &format!("n=user,r={CLIENT_NONCE},{challenge},c=biws,r={nonce}"));
        let last = format!("c=biws,r={nonce},p={}", BASE64_STANDARD.encode(proof));
        assert_eq!(server.receive(last.as_bytes(), &OneUser).err(), refusal, "{nonce}");
    }
}

#[test]
fn case_54_threat_a_hostile_scram_server_is_refused_before_any_long_work() {
    use ClientLoginError::{Iterations, Malformed, Signature};
    for (challenge, error) in [
        (format!("r={CLIENT_NONCE}x,s={SALT},i=1"), Iterations),
        (format!("r={CLIENT_NONCE}x,s={SALT},i=2147483648"), Iterations),
        (format!("r={CLIENT_NONCE}x,s={},i=4096", "A".repeat(1 << 20)), Malformed),
        (format!("r={CLIENT_NONCE},s={SALT},i=4096"), Malformed),
        (format!("r=other,s={SALT},i=4096"), Malformed),
        (SIGNATURE.to_owned(), Malformed),
        (String::new(), Malformed),
    ] {
        assert_eq!(client().0.receive(challenge.as_bytes()), Err(error), "{challenge:.80}");
    }
    for last in ["", "v=", &format!("v={PROOF}")] {
        assert_eq!(client_after_proof().0.receive(last.as_bytes()), Err(Signature), "{last}");
    }
}

#[test]
fn bad_first_messages_are_refused() {
    let table: [(Mechanism, &[&str]); 3] = [
        (
            Mechanism::Plain,
            &["", "user\0pencil", "\0user\0pencil\0", "\0user\0penci", "\0empty\0", "\0x\0pencil"],
        ),
        (
            Mechanism::ScramSha512,
            &["", "n,,", "n,,n=,r=r", "n,,n=a=b,r=r", "n,,n=a,r=", "n,,m=x,n=a,r=r", "n,a,n=a,r=r"],
        ),
        (
            Mechanism::OAuthBearer,
            &["", "\x01", "n,,\x01\x01", "n,,\x01auth=Basic t\x01\x01", "n,,\x01auth=Bearer t"],
        ),
    ];
    for (mechanism, tokens) in table {
        for token in tokens {
            assert!(
                ServerLogin::new(mechanism, "n".into()).receive(token.as_bytes(), &OneUser).is_err(),
                "{token:?}"
            );
        }
    }
}

#[test]
fn tokens_of_every_algorithm_hold_until_their_end_and_the_clock_skew() {
    let keys = KeySet::parse(SIGNED.as_bytes()).unwrap();
    let rules = TokenRules {
        issuer: None,
        audiences: Vec::new(),
        clock_skew_ms: 30_000,
        subject_claim: "sub".into(),
    };
    let file: serde_json::Value = serde_json::from_str(SIGNED).unwrap();
    for token in file["tokens"].as_array().unwrap().iter().map(|token| token.as_str().unwrap()) {
        assert_eq!(
            rules.check(token, &keys, 129_999),
            Ok(Identity { user: "user".into(), expires_ms: Some(100_000) })
        );
        assert_eq!(rules.check(token, &keys, 130_000), Err(TokenError::Expired));
        assert_eq!(rules.check(&token.replacen('.', ".ICAg", 1), &keys, 0), Err(TokenError::Signature));
    }
}

#[test]
fn a_listener_reads_users_as_java_does() {
    let module = Jaas::module_of(Mechanism::Plain);
    let text =
        format!("{module} REQUIRED /* user_x=y */ user_a='1\\t\\101\\\\' // user_y=z\n \"user_b c\"=d;");
    assert_eq!(Jaas::parse(&text).unwrap().users().collect::<Vec<_>>(), [("a", "1\tA\\"), ("b c", "d")]);
}
