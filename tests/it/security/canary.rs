//! Secrets enter a cluster in every way that exists. Then the test searches everything that the cluster has written.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use common::metadata::{MetadataImage, snapshot};
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::security::sasl::{Credentials, ScramHash, Stretch};
use kagami_tests::client::text;
use kagami_tests::cluster::binary;
use kagami_tests::eventually::eventually;
use kagami_tests::rights::requests::set_config;
use kagami_tests::secured::{
    ClientSettings, Protocol, Secured, SecuredSpec, USERS, dialer_of, jaas, password,
};
use kagami_tests::{acls, http, process};
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeConfigsRequest, DescribeUserScramCredentialsRequest,
    IncrementalAlterConfigsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use crate::support::{LIMIT, MIRROR_RESOURCE, now_ms, slots};

const SCRAM: &str = "SCRAM-SHA-256";
const BROKER_RESOURCE: i8 = 4;
const NODES: [i32; 2] = [1, 101];
/// Part of each password that this test makes up.
const CANARY: &str = "Canary-7f3a";

/// Byte strings to search for.
#[derive(Default)]
struct Needles(Vec<Vec<u8>>);

impl Needles {
    /// Adds the forms in which a program may print the secret.
    fn add(&mut self, secret: impl AsRef<[u8]>) {
        let secret = secret.as_ref();
        // `grep` searches line by line.
        self.0.extend(secret.split(|byte| *byte == b'\n').max_by_key(|part| part.len()).map(<[u8]>::to_vec));
        let (numbers, escaped) = (format!("{secret:?}"), format!("{:?}", Bytes::copy_from_slice(secret)));
        let hex = secret.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        self.0.extend([&numbers[1..numbers.len() - 1], &escaped[2..escaped.len() - 1], &hex].map(Vec::from));
        // Base64 depends on where the secret begins inside a longer text.
        for part in [secret, &secret[1..], &secret[2..]] {
            self.0.push(BASE64_STANDARD.encode(&part[..part.len() / 3 * 3]).into_bytes());
        }
    }

    /// In PKCS#8, bytes 36 to 68 are the secret number of a P-256 key.
    fn add_private_key(&mut self, pem: &str) -> Result<()> {
        let lines = pem.lines().skip_while(|line| !line.contains("PRIVATE KEY")).skip(1);
        let lines: Vec<&str> = lines.take_while(|line| !line.starts_with('-')).collect();
        self.add(&BASE64_STANDARD.decode(lines.concat())?[36..68]);
        self.add(&lines[1][..24]);
        Ok(())
    }

    /// The names of the files that hold a needle, each with what was found.
    fn found_in(&self, places: &[PathBuf]) -> Result<String> {
        let needles = tempfile::NamedTempFile::new()?;
        fs::write(&needles, self.0.join(&b'\n'))?;
        let mut grep = Command::new("grep");
        let output = grep
            .env("LC_ALL", "C")
            .args(["-raHoF", "-m3", "-f"])
            .arg(needles.path())
            .args(places)
            .output()?;
        ensure!(
            matches!(output.status.code(), Some(0 | 1)),
            "grep: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

struct Canary {
    source: Secured,
    here: Secured,
    issuer: Ed25519KeyPair,
    secrets: Needles,
    /// All answers, and all output of commands.
    said: String,
}

#[tokio::test]
async fn case_55_and_threat_a_reader_of_logs_and_a_thief_of_a_backup_find_no_secret() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with_environment("RUST_LOG", "trace").with_scram_user(SCRAM, "alice");
    let _room = slots::take(&[&spec.cluster, &spec.cluster]).await?;
    let mut canary = Canary::start(spec).await?;
    canary.create_mirrors().await?;
    canary.log_in_with_passwords().await?;
    canary.log_in_with_tokens().await?;
    canary.set_broker_secrets().await?;
    canary.describe().await?;
    canary.search().await
}

#[tokio::test]
#[ignore = "slow: a controller writes its first snapshot after 10,000 entries"]
async fn case_55_a_snapshot_of_a_controller_holds_no_secret() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with_scram_user(SCRAM, "alice");
    let _room = slots::take(&[&spec.cluster, &spec.cluster]).await?;
    let mut canary = Canary::start(spec).await?;
    canary.create_mirrors().await?;
    canary.log_in_with_passwords().await?;
    canary.set_broker_secrets().await?;
    let Canary { source, mut here, mut secrets, .. } = canary;
    here.cluster.stop(1)?;
    drop(source);
    let mut salts = Needles::default();
    let image = snapshot::read(&fs::read(here.cluster.data_directory(1).join("metadata.snapshot"))?)?;
    add_scram_users(&image, &mut secrets, &mut salts);

    let dialer = here.dialer(Protocol::SaslPlaintext, "admin")?;
    let mut controller = dialer.connect(&here.cluster.bootstrap_controller()).await?;
    for entry in 1..=10_000 {
        let change = set_config(BROKER_RESOURCE, "", "log.retention.ms", &entry.to_string());
        assert_eq!(controller.ask(change).await?.responses[0].error_code, 0);
    }
    let snapshots = [here.cluster.data_directory(101).join("quorum/snapshots")];
    let has_the_users = || async { Ok(salts.found_in(&snapshots)?.find(".snapshot:")) };
    eventually("a whole snapshot", LIMIT, has_the_users).await?;
    assert_eq!(secrets.found_in(&snapshots)?, "");
    Ok(())
}

impl Canary {
    async fn start(spec: SecuredSpec) -> Result<Canary> {
        // The lines of the consensus cost most of the time, and the other cluster shows them.
        let mut source = Secured::format(spec.clone().with_environment("RUST_LOG", "trace,openraft=off"))?;
        let spec = spec
            .with_authorizer()
            .with_quorum_tls()
            .with("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")
            .with("sasl.oauthbearer.jwks.endpoint.url", "file:@KEYS@/issuer.json")
            .with("sasl.oauthbearer.expected.issuer", "issuer")
            .with("sasl.oauthbearer.expected.audience", "here");
        let mut here = Secured::format(spec)?;
        let issuer = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).ok().context("the issuer's key")?;
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(issuer.public_key()) });
        here.write("issuer.json", &json!({ "keys": [key] }).to_string())?;
        tokio::try_join!(source.launch(), here.launch())?;

        let mut secrets = Needles::default();
        secrets.add(CANARY);
        USERS.iter().for_each(|user| secrets.add(password(user)));
        for side in [&source, &here] {
            secrets.add(BASE64_STANDARD.decode(fs::read_to_string(side.path("master.keys"))?.trim())?);
            for store in ["server.pem", "quorum-1.pem", "quorum-101.pem"] {
                secrets.add_private_key(&fs::read_to_string(side.path(store))?)?;
            }
        }
        Ok(Canary { source, here, issuer, secrets, said: String::new() })
    }

    /// The command logs at TRACE too.
    async fn kagami(&mut self, line: &str, mirror_config: Option<&Path>, code: i32) -> Result<()> {
        let mut command = tokio::process::Command::new(binary("kagami")?);
        command.env("RUST_LOG", "trace").args(line.split(' '));
        command.args(["--bootstrap-server", &self.here.bootstrap(Protocol::SaslSsl), "--command-config"]);
        command.arg(self.here.command_config(Protocol::SaslSsl, "admin")?);
        command.args(mirror_config.into_iter().flat_map(|file| [Path::new("--mirror-config"), file]));
        let outcome = process::run(line, command, 3 * LIMIT).await?;
        ensure!(outcome.code == code, "{line}: {} {}", outcome.code, outcome.errors);
        self.said.extend([outcome.output, outcome.errors]);
        Ok(())
    }

    async fn create(
        &mut self,
        name: &str,
        protocol: Protocol,
        settings: &ClientSettings,
        code: i32,
    ) -> Result<()> {
        let line =
            format!("mirror create --force --mirror {name} --source {}", self.source.bootstrap(protocol));
        let file = self.here.write_settings(name, settings)?;
        self.kagami(&line, Some(&file), code).await?;
        if code == 0 {
            let line = format!("mirror describe --mirror {name}");
            let described = || async { acls::kagami(&self.here, &line).await.map(Some) };
            eventually("the broker knows the mirror", LIMIT, described).await?;
        }
        Ok(())
    }

    async fn create_mirrors(&mut self) -> Result<()> {
        let mut by_password = self.source.scram_settings(Protocol::SaslSsl, SCRAM, "alice")?;
        let by_key = self.source.settings(Protocol::Ssl, "bob")?;
        self.secrets.add_private_key(&by_key["ssl.keystore.key"])?;
        let mirrors = [("by-password", Protocol::SaslSsl, &by_password), ("by-key", Protocol::Ssl, &by_key)];
        for (name, protocol, settings) in mirrors {
            self.source.client(Protocol::Plaintext, "admin")?.create_topic(name, 1, 1, &[]).await?;
            self.create(name, protocol, settings, 0).await?;
            self.kagami(&format!("mirror add --mirror {name} --topic {name} --wait"), None, 0).await?;
        }
        // Texts of errors are the likeliest place for a leak.
        let wrong = jaas(SCRAM, "alice", CANARY);
        for (name, login, code) in
            [("wrong", wrong.as_str(), 0), ("cut-off", wrong.trim_end_matches("\";"), 1)]
        {
            by_password.insert("sasl.jaas.config".to_owned(), login.to_owned());
            self.create(name, Protocol::SaslSsl, &by_password, code).await?;
        }
        self.kagami("mirror add --mirror wrong --topic other", None, 1).await
    }

    async fn log_in_with_passwords(&mut self) -> Result<()> {
        let stretch =
            Stretch { hash: ScramHash::Sha256, salt: b"the salt of bob".to_vec(), iterations: 4096 };
        let salted = stretch.run(&Credentials::new("bob", &password("bob")));
        let user = ScramCredentialUpsertion::default()
            .with_name(text("bob"))
            .with_mechanism(stretch.hash.wire_code())
            .with_iterations(4096)
            .with_salt(stretch.salt.into())
            .with_salted_password(Bytes::copy_from_slice(salted.expose()));
        let mut admin = self.here.connect(Protocol::SaslSsl, "admin", 1).await?;
        let answer =
            admin.ask(AlterUserScramCredentialsRequest::default().with_upsertions(vec![user])).await?;
        self.said += &format!("{answer:?}");
        let address = self.here.bootstrap(Protocol::SaslSsl);
        for mechanism in [SCRAM, "PLAIN"] {
            let mut settings = self.here.scram_settings(Protocol::SaslSsl, mechanism, "bob")?;
            let dialer = dialer_of(&settings)?;
            eventually("bob logs in", LIMIT, || async { Ok(Some(dialer.connect(&address).await?)) }).await?;
            settings.insert("sasl.jaas.config".to_owned(), jaas(mechanism, "bob", CANARY));
            let refusal =
                dialer_of(&settings)?.connect(&address).await.err().context("a wrong password works")?;
            self.said += &format!("{dialer:?} {refusal:?}");
        }
        Ok(())
    }

    async fn log_in_with_tokens(&mut self) -> Result<()> {
        for audience in ["here", "elsewhere"] {
            let now = now_ms() / 1000;
            let claims = json!({ "sub": "bob", "iss": "issuer", "aud": audience, "scope": "a", "iat": now, "exp": now + 900 });
            let parts = [json!({ "alg": "EdDSA" }), claims]
                .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
            let signed = parts.join(".");
            let signature = BASE64_URL_SAFE_NO_PAD.encode(self.issuer.sign(signed.as_bytes()));
            self.secrets.add(&signature);
            let dialer = self.here.dialer(Protocol::Plaintext, "bob")?;
            let mut connection = dialer.connect(&self.here.bootstrap(Protocol::SaslPlaintext)).await?;
            connection.ask(SaslHandshakeRequest::default().with_mechanism(text("OAUTHBEARER"))).await?;
            let token = |bytes: String| SaslAuthenticateRequest::default().with_auth_bytes(bytes.into());
            let mut answer =
                connection.ask(token(format!("n,,\x01auth=Bearer {signed}.{signature}\x01\x01"))).await?;
            self.said += &format!("{answer:?}");
            if !answer.auth_bytes.is_empty() {
                answer = connection.ask(token("\x01".to_owned())).await?;
                self.said += &format!("{answer:?}");
            }
            ensure!((answer.error_code == 0) == (audience == "here"), "a token for {audience}: {answer:?}");
        }
        Ok(())
    }

    async fn set_broker_secrets(&mut self) -> Result<()> {
        let mut admin = self.here.connect(Protocol::SaslSsl, "admin", 1).await?;
        for (key, is_taken) in [
            ("listener.name.ssl.ssl.key.password", true),
            ("listener.name.ssl.ssl.keystore.password", false),
            ("listener.name.ssl.ssl.keystore.key", false),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", false),
            ("ssl.key.pasword", false),
        ] {
            let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(CANARY)));
            let resource = AlterConfigsResource::default()
                .with_resource_type(BROKER_RESOURCE)
                .with_resource_name(text("1"))
                .with_configs(vec![config]);
            let answer =
                admin.ask(IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await?;
            ensure!((answer.responses[0].error_code == 0) == is_taken, "{key}: {answer:?}");
            self.said += &format!("{answer:?}");
        }
        Ok(())
    }

    async fn describe(&mut self) -> Result<()> {
        for line in ["mirror list", "mirror describe", "quorum describe"] {
            self.kagami(line, None, 0).await?;
            self.kagami(&format!("{line} --json"), None, 0).await?;
        }
        let dialer = self.here.dialer(Protocol::SaslPlaintext, "admin")?;
        let addresses =
            [self.here.bootstrap(Protocol::SaslPlaintext), self.here.cluster.bootstrap_controller()];
        for (node, address) in NODES.into_iter().zip(addresses) {
            let id = node.to_string();
            let resources =
                [(BROKER_RESOURCE, &*id), (MIRROR_RESOURCE, "by-password"), (MIRROR_RESOURCE, "by-key")];
            let resources = resources.map(|(kind, name)| {
                let resource = DescribeConfigsResource::default().with_configuration_keys(None);
                resource.with_resource_type(kind).with_resource_name(text(name))
            });
            let request = DescribeConfigsRequest::default()
                .with_resources(resources.into())
                .with_include_synonyms(true);
            let answer = dialer.connect(&address).await?.ask(request).await?;
            ensure!(answer.results.iter().all(|result| !result.configs.is_empty()), "{answer:?}");
            self.said += &format!("{answer:?}");
            for page in ["/metrics", "/readyz", "/metadata"] {
                self.said += &http::get(&self.here.cluster.metrics_address(node), page).await?.body;
            }
        }
        let mut admin = self.here.connect(Protocol::SaslSsl, "admin", 1).await?;
        self.said += &format!("{:?}", admin.ask(DescribeUserScramCredentialsRequest::default()).await?);
        ensure!(!self.said.contains("sealed:"), "an answer shows a sealed value");
        Ok(())
    }

    /// The broker must have stopped, so that no segment ends in a part of a batch.
    async fn dump_topics(&mut self) -> Result<()> {
        let mut command = tokio::process::Command::new(binary("kagami")?);
        command.env("RUST_LOG", "trace").args(["topic", "dump"]).arg(self.here.cluster.data_directory(1));
        let outcome = process::run("topic dump", command, LIMIT).await?;
        ensure!(outcome.code == 0, "topic dump: {}", outcome.errors);
        ensure!(outcome.output.contains(MIRROR_STATE_TOPIC), "the dump lacks the states of the mirrors");
        self.said.extend([outcome.output, outcome.errors]);
        Ok(())
    }

    async fn search(mut self) -> Result<()> {
        let backup = self.here.path("backup.snapshot");
        self.kagami(&format!("quorum backup --to {}", backup.display()), None, 0).await?;
        let (mut logs, mut data, mut salts) = (Vec::new(), vec![backup], Needles::default());
        for side in [&mut self.here, &mut self.source] {
            for node in NODES {
                side.cluster.stop(node)?;
                ensure!(side.cluster.log(node).contains(" h2::"), "the libraries of node {node} do not log");
                logs.push(side.cluster.properties(node).with_file_name("server.log"));
                data.push(side.cluster.data_directory(node));
            }
            let image = snapshot::read(&fs::read(side.cluster.data_directory(1).join("metadata.snapshot"))?)?;
            add_scram_users(&image, &mut self.secrets, &mut salts);
            self.said += &format!("{image:?}");
        }
        self.dump_topics().await?;
        logs.push(self.here.write("said", &self.said)?);
        assert_eq!(self.secrets.found_in(&logs)?, "");
        assert_eq!(self.secrets.found_in(&data)?, "");
        assert_eq!(salts.found_in(&logs)?, "");

        // The same search finds what is there: salts in each store and in the backup, secrets in the operator's files.
        for place in data {
            assert_ne!(salts.found_in(&[place])?, "");
        }
        for file in ["by-password", "by-key", "wrong", "master.keys", "server.pem"] {
            assert_ne!(self.secrets.found_in(&[self.here.path(file)])?, "", "{file}");
        }
        Ok(())
    }
}

fn add_scram_users(image: &MetadataImage, secrets: &mut Needles, salts: &mut Needles) {
    for (hash, user, credential) in image.scram.iter() {
        let salted = image.scram.stretch(hash, user).run(&Credentials::new(user, &password(user)));
        secrets.add(salted.expose());
        salted.keys(hash).expose().chunks(hash.output_bytes()).for_each(|key| secrets.add(key));
        salts.add(&credential.salt);
    }
}
