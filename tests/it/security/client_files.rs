//! Files as operators bring them: those of clients in all their uses, and those of nodes.

use std::fs;

use anyhow::{Result, ensure};
use common::config::Properties;
use common::config::client_file::{ClientFile, Machine};
use common::config::mirror::list_items;
use common::security::authority::{Authority, Holder};
use kagami_tests::cluster::{Cluster, ClusterSpec, binary};
use kagami_tests::eventually::eventually;
use kagami_tests::process::{self, Outcome};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec, jaas, password};
use serde_json::Value;
use tokio::process::Command;
use tokio::sync::OwnedSemaphorePermit;

use crate::support::{LIMIT, slots};

const KAFKA: &str = "org.apache.kafka.common";

/// The command runs in the directory of the source's keys, which is also the directory of clusters.
struct Desk {
    source: Secured,
    here: Secured,
    _room: OwnedSemaphorePermit,
}

impl Desk {
    async fn start() -> Result<Desk> {
        let spec = SecuredSpec::new(1, 1);
        let _room = slots::take(&[&spec.cluster, &spec.cluster]).await?;
        let (source, here) = tokio::try_join!(Secured::start(spec.clone()), Secured::start(spec))?;
        source.client(Protocol::Plaintext, "admin")?.create_topic("orders", 1, 1, &[]).await?;
        let mut many = Authority::create("another", 2)?.certificate().to_owned();
        many = many.repeat(220_000 / many.len()) + source.authority.certificate();
        source.write("many-cas.pem", &many)?;
        source.write("too-many-cas.pem", &many.repeat(3))?;
        Ok(Desk { source, here, _room })
    }

    /// The file from which the other files differ in one way. Of two equal keys the last counts.
    fn plain(&self) -> String {
        format!(
            "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n",
            self.source.bootstrap(Protocol::SaslSsl),
            jaas("PLAIN", "alice", &password("alice"))
        )
    }

    fn write(&self, cluster: &str, content: impl AsRef<[u8]>) -> Result<()> {
        Ok(fs::write(self.source.path(&format!("{cluster}.properties")), content)?)
    }

    async fn run(&self, line: &str) -> Result<Outcome> {
        let mut command = Command::new(binary("kagami")?);
        command.current_dir(self.source.path("")).env("KAGAMI_CLUSTERS", ".").env("WORD", password("alice"));
        command.args(line.split(' '));
        process::run(line, command, 3 * LIMIT).await
    }

    async fn mirror(&self, line: &str) -> Result<Outcome> {
        self.run(&format!("mirror {line} --bootstrap-server {}", self.here.cluster.bootstrap())).await
    }

    /// As a cluster, with `--command-config`, with `--source NAME`, and with `--mirror-config`.
    async fn in_all_uses(&self, name: &str, source: &str) -> Result<[Outcome; 4]> {
        let of_file = format!("--source {source} --mirror-config {name}.properties");
        Ok([
            self.run(&format!("topic list --cluster {name}")).await?,
            self.run(&format!("topic list --command-config {name}.properties")).await?,
            self.mirror(&format!("create --mirror {name}-named --source {name}")).await?,
            self.mirror(&format!("create --mirror {name}-file {of_file}")).await?,
        ])
    }

    /// The broker logs in with what the cluster has stored.
    async fn await_login_of(&self, mirror: &str) -> Result<()> {
        let line = format!("add --mirror {mirror} --topic absent");
        eventually(&line, LIMIT, || async {
            let told = self.mirror(&line).await?;
            ensure!(told.errors.contains("no topic at the source"), "{told:?}");
            Ok(Some(()))
        })
        .await
    }
}

#[tokio::test]
async fn each_form_of_a_client_file_works_in_each_use() -> Result<()> {
    let desk = Desk::start().await?;
    let (plain, source) = (desk.plain(), &desk.source);
    let (sasl, ssl) = (source.bootstrap(Protocol::SaslSsl), source.bootstrap(Protocol::Ssl));
    let with = |lines: &str| format!("{plain}{lines}\n").into_bytes();
    let login = |word: &str| format!("sasl.jaas.config={}", jaas("PLAIN", "alice", word));
    let librdkafka = |lines: &str| {
        format!(
            "metadata.broker.list=sasl_ssl://{sasl}\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\n\
             sasl.username=alice\nsasl.password=${{env:WORD}}\n{lines}\n"
        )
        .into_bytes()
    };
    let mutual = |lines: &str| {
        format!("bootstrap.servers={ssl}\nsecurity.protocol=ssl\nssl.ca.location=ca.pem\n{lines}\n")
            .into_bytes()
    };
    let in_one_line = |pem: &str| pem.replace('\n', "\\n");
    let bob = source.authority.issue(&Holder::client("bob"))?;
    source.write("bob.key", &bob.key)?;
    source.write("bob.crt", &bob.certificate)?;
    source.write("secrets", &format!("word={}\nkey={}", password("alice"), in_one_line(&bob.key)))?;
    source.write("word", &password("alice"))?;
    fs::create_dir(source.path("cas"))?;
    source.write("cas/0a1b2c3d.0", source.authority.certificate())?;
    let utf16 = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let provider =
        format!("config.providers=v\nconfig.providers.v.class={KAFKA}.config.provider.FileConfigProvider");
    let (ca, certificate) = (in_one_line(source.authority.certificate()), in_one_line(&bob.certificate));
    // The name, the content, and what the note names.
    let forms: Vec<(&str, Vec<u8>, &str)> = vec![
        ("plain", with(""), ""),
        (
            "application",
            with("acks=all\nclient.id=${env:ABSENT}\nssl.client.auth=none"),
            "acks, client.id, ssl.client.auth",
        ),
        ("large-truststore", with("ssl.truststore.location=many-cas.pem"), ""),
        ("upper-case", with("ssl.endpoint.identification.algorithm=HTTPS"), ""),
        ("lower-case", with("security.protocol=sasl_ssl"), ""),
        (
            "old-tls",
            with("ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1"),
            "TLSv1.1 and TLSv1 of ssl.enabled.protocols",
        ),
        ("unused-type", with("ssl.keystore.type=JKS"), "ssl.keystore.type"),
        ("scheme", with(&format!("bootstrap.servers=SASL_SSL://{sasl}")), ""),
        ("byte-order-mark", format!("\u{feff}{plain}").into_bytes(), ""),
        ("latin-1", [b"# M\xfcnchen\n", plain.as_bytes()].concat(), ""),
        ("utf-16", utf16, ""),
        ("carriage-returns", plain.replace('\n', "\r").into_bytes(), ""),
        ("variable", with(&login("${file:secrets:word}")), ""),
        ("directory", with(&login("${directory:.:word}")), ""),
        ("provider", with(&format!("{provider}\n{}", login("${v:secrets:word}"))), ""),
        (
            "both-libraries",
            with("sasl.username=bob\nssl.ca.location=absent"),
            "sasl.username, ssl.ca.location",
        ),
        ("librdkafka", librdkafka("ssl.ca.location=ca.pem\nenable.ssl.certificate.verification=true"), ""),
        ("ca-directory", librdkafka("ssl.ca.location=cas\nssl.endpoint.identification.algorithm=none"), ""),
        ("ca-inline", librdkafka(&format!("ssl.ca.pem={ca}")), ""),
        ("tls-files", mutual("ssl.certificate.location=bob.crt\nssl.key.location=bob.key"), ""),
        ("tls-one-file", mutual("ssl.certificate.location=bob.pem\nssl.key.location=bob.pem"), ""),
        (
            "tls-inline",
            mutual(&format!("ssl.certificate.pem={certificate}\nssl.key.pem={}", in_one_line(&bob.key))),
            "",
        ),
        ("tls-variable", mutual("ssl.certificate.location=bob.crt\nssl.key.pem=${file:secrets:key}"), ""),
        (
            "tls-store",
            mutual("ssl.keystore.location=bob.pem\nsasl.kerberos.service.name=kafka"),
            "sasl.kerberos.service.name",
        ),
        (
            "service-name",
            with(&login(&password("alice")).replace("required", "required serviceName=\"kafka\"")),
            "",
        ),
    ];
    for (name, content, skipped) in forms {
        desk.write(name, content)?;
        let address = if name.starts_with("tls-") { ssl.clone() } else { format!("SASL_SSL://{sasl}") };
        for (told, done) in
            desk.in_all_uses(name, &address).await?.iter().zip(["orders", "orders", "Created", "Created"])
        {
            ensure!(told.code == 0 && told.output.contains(done), "{name}: {told:?}");
            let notes = told.errors.lines().filter_map(|line| Some(line.split_once("does not use ")?.1));
            assert_eq!(Vec::from_iter(notes).join("|"), skipped, "{name}");
        }
        desk.await_login_of(&format!("{name}-file")).await?;
    }
    desk.mirror("alter --mirror plain-file --mirror-config large-truststore.properties")
        .await?
        .success("alter")?;
    desk.mirror("add --mirror plain-file --topic orders --wait").await?.success("add").map(drop)
}

#[tokio::test]
async fn all_problems_of_a_client_file_are_named_at_once_and_no_secret_is() -> Result<()> {
    let desk = Desk::start().await?;
    let address = desk.source.bootstrap(Protocol::SaslSsl);
    let wrong = [
        ("ssl.truststore.location", "absent.pem"),
        ("ssl.key.pasword", "canary"),
        ("sssl.keystore.location", "bob.pem"),
        ("ssl.crl.location", "revoked.pem"),
        ("ssl.engine.factory.class", "com.example.Pinning"),
        ("ssl.enabled.protocols", "TLSv1"),
        ("enable.ssl.certificate.verification", "false"),
        ("sasl.jaas.config", "canary ${env:ABSENT}"),
    ];
    desk.write("bad", desk.plain() + &wrong.map(|(key, value)| format!("{key}={value}\n")).concat())?;
    for told in desk.in_all_uses("bad", &address).await? {
        ensure!(told.code == 2 && told.errors.contains("has 8 problems"), "{told:?}");
        ensure!(wrong.iter().all(|(key, _)| told.errors.contains(key)), "{told:?}");
        ensure!(told.errors.contains("${env:ABSENT}") && !told.errors.contains("canary"), "{told:?}");
    }
    // Only a mirror minds these lines.
    for (line, says) in [
        ("mirror.topics.includ=a", "did you mean mirror.topics.include"),
        ("miror.topics.include=a", "did you mean mirror.topics.include"),
        (
            "ssl.truststore.location=too-many-cas.pem",
            "ssl.truststore.location: a mirror holds at most 524288",
        ),
    ] {
        desk.write("slip", desk.plain() + line)?;
        for (told, code) in desk.in_all_uses("slip", &address).await?.iter().zip([0, 0, 1, 1]) {
            ensure!(told.code == code && (code == 0 || told.errors.contains(says)), "{line}: {told:?}");
        }
    }
    let told = desk
        .mirror(&format!("create --mirror m --source {address} --config mirror.groups.include=${{env:WORD}}"))
        .await?;
    ensure!(told.code == 1 && told.errors.contains("variables are not resolved"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn each_entry_that_fits_no_topic_gets_a_warning() -> Result<()> {
    let desk = Desk::start().await?;
    desk.write("paris", desk.plain())?;
    let apply = |topics: &str| {
        desk.source.write("m.toml", &format!("\u{feff}[dr]\nsource = 'paris'\ntopics = [{topics}]"))
    };
    let warnings = |told: &Outcome| told.output.lines().filter(|line| line.contains("complete ")).count();
    let told = desk
        .mirror("create --mirror dr --source paris --topic orders paymnets ord-* --dry-run -o json")
        .await?;
    let page: Value = serde_json::from_str(&told.output)?;
    let gaps = page["checks"].as_array().into_iter().flatten().filter(|row| row["check"] == "complete");
    ensure!(gaps.filter(|row| row["result"] == "warn").count() == 2, "{page:#}");
    apply("'orders', 'paymnets', 'ord-*'")?;
    let told = desk.mirror("apply -f m.toml").await?;
    ensure!(told.code == 0 && warnings(&told) == 2 && told.output.contains("paymnets"), "{told:?}");
    // Also for a mirror that exists.
    desk.await_login_of("dr").await?;
    apply("'orders', 'paymnets', 'ord-*', 'bils'")?;
    let told = desk.mirror("apply -f m.toml --dry-run").await?;
    ensure!(warnings(&told) == 3, "{told:?}");
    Ok(())
}

struct Bare;

impl Machine for Bare {
    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn text(&self, _: &str) -> Result<String, String> {
        Err("no such file".to_owned())
    }
}

#[test]
fn the_logins_of_librdkafka_become_modules_of_java() -> Result<()> {
    let oidc = "sasl.mechanisms=OAUTHBEARER\nsasl.oauthbearer.method=OIDC\nsasl.oauthbearer.client.id=me\n\
                sasl.oauthbearer.client.secret=s\nsasl.oauthbearer.scope=all\nsasl.oauthbearer.extensions=a=1,b=2";
    for (lines, mechanism, module) in [
        (
            "sasl.mechanisms=SCRAM-SHA-512\nsasl.username=me\nsasl.password=a\"b\\\\c${d}",
            "SCRAM-SHA-512",
            r#".ScramLoginModule required username="me" password="a\"b\\c${d}";"#,
        ),
        (
            oidc,
            "OAUTHBEARER",
            r#".OAuthBearerLoginModule required clientId="me" clientSecret="s" scope="all" extension_a="1" extension_b="2";"#,
        ),
        (
            "sasl.kerberos.keytab=/k\nsasl.kerberos.principal=me@R",
            "GSSAPI",
            r#".Krb5LoginModule required useKeyTab="true" keyTab="/k" principal="me@R" serviceName="kafka";"#,
        ),
    ] {
        let file = ClientFile::read(Properties::parse(lines)?, &Bare);
        let values = Vec::from_iter(file.values().iter());
        ensure!(file.problems().is_empty() && file.skipped().is_empty(), "{:?}", file.problems());
        ensure!(
            matches!(values[..], [("sasl.jaas.config", made), ("sasl.mechanism", chosen)]
                if made.ends_with(module) && chosen == mechanism),
            "{values:?}"
        );
    }
    Ok(())
}

#[test]
fn the_token_options_of_strimzi_become_those_of_kafka_or_are_refused() -> Result<()> {
    let read = |more: &str| {
        let lines = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n\
             sasl.jaas.config={KAFKA}.security.oauthbearer.OAuthBearerLoginModule required oauth.client.id=me \
             oauth.client.secret=s oauth.token.endpoint.uri=\"http://127.0.0.1:1/token\" {more};"
        );
        let mut file = ClientFile::read(Properties::parse(&lines)?, &Bare);
        file.refuse_other_security_keys();
        let values = file.check_as_mirror(true);
        anyhow::Ok((values, file.problems().len()))
    };
    let (values, problems) = read("oauth.audience=kafka oauth.read.timeout.seconds=5")?;
    assert_eq!(
        (values["sasl.oauthbearer.token.endpoint.url"].as_str(), problems),
        ("http://127.0.0.1:1/token", 0)
    );
    let options = r#"required "clientId"="me" "clientSecret"="s" "audience"="kafka";"#;
    ensure!(values["sasl.jaas.config"].ends_with(options), "{values:?}");
    assert_eq!(read("oauth.refresh.token=t")?.1, 1);
    Ok(())
}

#[test]
fn a_comma_stays_in_its_item_only_where_a_cut_would_break_the_list() {
    let (groups, acls) = ("mirror.groups.include", "mirror.acl.include");
    for (key, list, items) in [
        (groups, "a{1,3}, [,;], (b,c),d\\,e", &["a{1,3}", "[,;]", "(b,c)", "d\\,e"][..]),
        (groups, "a\\{1,3},[(],\\Q(,b\\\\,,c", &["a\\{1", "3}", "[(]", "\\Q(", "b\\\\", "c"]),
        (
            acls,
            "TOPIC;a{1,3};*;*;User:CN=a, OU=b,O=c,GROUP",
            &["TOPIC;a{1,3};*;*;User:CN=a, OU=b,O=c", "GROUP"],
        ),
        (acls, "*;*;*;*;User:a,TOPIC;b=c,TOPICS", &["*;*;*;*;User:a", "TOPIC;b=c", "TOPICS"]),
        ("cleanup.policy", "(a,b)", &["(a", "b)"]),
    ] {
        assert_eq!(list_items(key, list), items);
    }
}

#[tokio::test]
async fn a_check_passes_only_a_file_with_which_the_node_can_work() -> Result<()> {
    let cluster = Cluster::format(ClusterSpec::new(1, 1))?;
    let (broker, controller) = (("kagami-broker", 1), ("kagami-controller", 101));
    let (for_clients, of_broker) = (cluster.controller_address(101), cluster.broker_address(1));
    let file = tempfile::NamedTempFile::new()?;
    // The key to leave out, a further line, and the words of the refusal.
    for ((program, node), without, line, words) in [
        (broker, "-", "listener.security.protocol.map=PLAINTEXT:plaintext".to_owned(), &[][..]),
        (controller, "-", String::new(), &[]),
        (controller, "quorum.listener", String::new(), &["second HOST:PORT", "voters must name that port"]),
        (
            controller,
            "-",
            format!("quorum.listener={for_clients}"),
            &["quorum.listener: listeners has that port"],
        ),
        (
            controller,
            "-",
            format!("controller.quorum.voters=101@{for_clients}"),
            &["names the port of listeners"],
        ),
        (
            broker,
            "-",
            format!("metrics.listener={of_broker}"),
            &["listeners: metrics.listener has that port"],
        ),
        (broker, "-", format!("controller.quorum.voters=101@{of_broker}"), &["listens there itself"]),
        // An address for documents, which no machine has.
        (broker, "-", "metrics.listener=192.0.2.1:9404".to_owned(), &["cannot listen at that host"]),
        (
            broker,
            "node.id",
            "num.partitions=0\nlog.segment.bytes=x\nssl.key.pasword=a\nquorum.ssl.mode=on".to_owned(),
            &[
                "5 problems",
                "node.id",
                "num.partitions",
                "log.segment.bytes",
                "ssl.key.pasword",
                "quorum.ssl.mode",
            ],
        ),
    ] {
        let own = fs::read_to_string(cluster.properties(node))?;
        let kept = Vec::from_iter(own.lines().filter(|line| !line.starts_with(without))).join("\n");
        fs::write(&file, [b"\xef\xbb\xbf# M\xfcnchen\n", format!("{kept}\n{line}").as_bytes()].concat())?;
        let mut command = Command::new(binary(program)?);
        command.arg("--config").arg(file.path()).arg("--check");
        let told = process::run(program, command, LIMIT).await?;
        let last = told.errors.lines().last().unwrap_or_default();
        ensure!(told.code == if words.is_empty() { 0 } else { 2 }, "{line}: {}", told.errors);
        ensure!(words.iter().all(|word| last.contains(word)), "{line}: {last}");
    }
    Ok(())
}
