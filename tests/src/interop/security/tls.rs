//! TLS with stock clients, with the stores of Java and openssl, and beside Kafka.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common::security::authority::{Authority, Holder};
use common::security::tls::{Certificate, MappingRules, StoreError, read_keystore, read_truststore};
use protocol::record_batch::BatchBuilder;
use tokio::process::Command;

use super::stock::{Job, Stock};
use crate::foreign::{java, kafka_tool};
use crate::interop::mirroring::caught_up;
use crate::interop::{note, note_time};
use crate::process;
use crate::secured::mirror::{SecuredMirror, admin};
use crate::secured::storm::{silence, storm};
use crate::secured::tls::{self, KEYSTORE, LIMIT, showing};
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec};
use crate::transactional::batch_of;

const TOPIC: &str = "tls";
const RULES: [&str; 4] = [
    "RULE:^CN=(.*?),.*$/$1x/L,DEFAULT",
    r"RULE:(\w+)=(\w*)(.*)/$2\/$12$4/U , DEFAULT",
    "RULE:(.*)/<$1>/,DEFAULT",
    r"RULE:CN=(.*?)/$1/,RULE:(?<all>.*\<.*)/\$${all}/,DEFAULT",
];
/// More listeners beside SSL, which has the PEM stores.
const JKS: u16 = 9751;
const PKCS12: u16 = 9752;
const MISNAMED: u16 = 9753;

pub async fn run() -> Result<()> {
    let mut secured = Secured::format(spec())?;
    let usual = [Protocol::Plaintext, Protocol::Ssl].map(|kind| (kind.name(), secured.address(kind, 1)));
    let more = [("JKS", JKS), ("PKCS12", PKCS12), ("MISNAMED", MISNAMED)]
        .map(|(name, port)| (name, format!("{}:{port}", secured.host())));
    let listeners: Vec<_> =
        usual.iter().chain(&more).map(|(name, address)| format!("{name}://{address}")).collect();
    secured.cluster.set_properties(1, &[("listeners", &listeners.join(","))])?;
    secured.write("ca.key", &secured.authority.key())?;
    secured.issue("misnamed.pem", &Holder::server("broker", &["elsewhere.example"]))?;
    let directory = secured.path("").display().to_string();
    case_08_names_equal_javas(&java("Tls", &[&["prepare", &directory][..], &RULES[..]].concat()).await?)?;
    stores_open_or_name_their_fault(&secured).await?;
    secured.launch().await?;
    secured.client(Protocol::Ssl, "admin")?.create_topic(TOPIC, 1, 1, &[]).await?;
    let ours = async {
        cases_01_04_06_07_stock_clients(&secured).await?;
        ensure!(
            secured.cluster.log(1).contains("X.509 version 1. Issue"),
            "the log names no cure for version 1"
        );
        mirrors_take_the_stores_of_java(&secured).await?;
        case_10_kafka_configs(&secured).await
    };
    tokio::try_join!(ours, kafka_answers_the_same()).map(drop)
}

fn spec() -> SecuredSpec {
    let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,JKS:SSL,PKCS12:SSL,MISNAMED:SSL";
    let mut spec = SecuredSpec::new(1, 1)
        .between_brokers(Protocol::Ssl)
        .with("listener.security.protocol.map", protocols)
        .with("ssl.client.auth", "required")
        .with("group.initial.rebalance.delay.ms", "0")
        .with("listener.name.jks.ssl.key.password", "key-secret")
        .with("listener.name.jks.ssl.enabled.protocols", "TLSv1.2")
        .with("listener.name.misnamed.ssl.keystore.location", "@KEYS@/misnamed.pem");
    for format in ["jks", "pkcs12"] {
        for (store, file) in [("keystore", "server"), ("truststore", "ca")] {
            let key = |name: &str| format!("listener.name.{format}.ssl.{store}.{name}");
            spec = spec.with(&key("type"), "JKS").with(&key("password"), "store-secret");
            spec = spec.with(&key("location"), &format!("@KEYS@/{file}.{format}"));
        }
    }
    spec
}

fn case_08_names_equal_javas(printed: &str) -> Result<()> {
    ensure!(printed.lines().count() == 200, "{printed}");
    let rules: Result<Vec<_>, _> = RULES.into_iter().map(MappingRules::parse).collect();
    let rules = rules.map_err(anyhow::Error::msg)?;
    for line in printed.lines() {
        let fields = line.split(',').map(|field| STANDARD.decode(field)).collect::<Result<Vec<_>, _>>()?;
        let javas: Vec<_> = fields[1..].iter().map(|name| String::from_utf8_lossy(name)).collect();
        let subject = Certificate::parse(&fields[0]).with_context(|| format!("{javas:?}"))?.subject;
        let mut ours = vec![subject.clone()];
        ours.extend(rules.iter().filter_map(|rules| rules.apply(&subject)));
        ensure!(ours == javas, "ours {ours:?}, Java's {javas:?}");
    }
    Ok(())
}

async fn stores_open_or_name_their_fault(access: &Access) -> Result<()> {
    const MAKE: &str = "
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=a -addext subjectAltName=DNS:a -keyout rsa -out crt
        openssl req -x509 -newkey rsa:1024 -nodes -subj /CN=a -addext subjectAltName=DNS:a -keyout - > weak
        openssl rsa -in rsa -traditional | cat - crt > pkcs1
        openssl rsa -in rsa -traditional -aes128 -passout pass:key-secret | cat - crt > old-cipher
        openssl pkcs8 -in rsa -topk8 -v2 aes256 -passout pass:key-secret | cat crt - > encrypted
        openssl pkcs8 -in rsa -topk8 -scrypt -passout pass:key-secret | cat crt - > scrypt
        (openssl ec -in server.pem; openssl x509 -in server.pem) > sec1
        openssl pkcs12 -export -inkey rsa -in crt -passout pass:store-secret -out p12
        openssl pkcs12 -export -inkey rsa -in crt -passout pass:store-secret -out old-p12 \
            -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1
        openssl pkcs12 -export -nokeys -in crt -passout pass: -out trust-p12";
    let mut command = Command::new("sh");
    command.args(["-ec", MAKE]).current_dir(access.path(""));
    process::run("openssl", command, LIMIT).await?.success("openssl")?;
    let (store, key, wrong) = (Some("store-secret"), Some("key-secret"), Some("wrong"));
    for (file, password, key_password, expected) in [
        ("pkcs1", None, None, None),
        ("sec1", None, None, None),
        ("encrypted", None, key, None),
        ("p12", store, None, None),
        ("old-p12", store, None, None),
        ("encrypted", None, wrong, Some(StoreError::KeyPassword)),
        ("old-cipher", None, key, Some(StoreError::Encryption)),
        ("scrypt", None, key, Some(StoreError::Encryption)),
        ("weak", None, None, Some(StoreError::KeyKind)),
        ("old.pem", None, None, Some(StoreError::Version1)),
        ("server.pkcs12", wrong, None, Some(StoreError::Password)),
        ("server.jks", wrong, key, Some(StoreError::Password)),
        ("server.jks", store, None, Some(StoreError::KeyPassword)),
        ("ca.jks", store, None, Some(StoreError::Keys(0))),
    ] {
        let error = read_keystore(&std::fs::read(access.path(file))?, password, key_password).err();
        ensure!(error == expected, "{file}: {error:?} instead of {expected:?}");
    }
    for file in ["trust-p12", "ca.jks"] {
        read_truststore(&std::fs::read(access.path(file))?, None).context(file)?;
    }
    Ok(())
}

async fn cases_01_04_06_07_stock_clients(access: &Access) -> Result<()> {
    const REFUSED: &str = "SslAuthenticationException";
    let (pem, alice) = (access.address(Protocol::Ssl, 1), access.settings(Protocol::Ssl, "alice")?);
    let at = |name, port: u16| Job::new(name, &format!("{}:{port}", access.host()), TOPIC, alice.clone());
    let stores = vec![Job::new("PEM", &pem, TOPIC, alice.clone()), at("JKS", JKS), at("PKCS12", PKCS12)];
    let host_names = |error| {
        let unchecked = at("unchecked name", MISNAMED).with("ssl.endpoint.identification.algorithm", "");
        vec![at("wrong name", MISNAMED).fails_with(error), unchecked]
    };
    let refused =
        |name, issued| anyhow::Ok(Job::new(name, &pem, TOPIC, showing(access, issued)?).fails_with(REFUSED));
    let expired =
        Holder { not_after: SystemTime::now() - Duration::from_secs(60), ..Holder::client("alice") };
    let strangers = vec![
        refused("no certificate", None)?,
        refused("expired", Some(access.authority.issue(&expired)?))?,
        refused("foreign", Some(Authority::create("tests", 1)?.issue(&Holder::client("alice"))?))?,
        refused("version 1", None)?
            .with("ssl.keystore.type", "PEM")
            .with("ssl.keystore.location", &access.path("old.pem").display().to_string()),
    ];
    Stock::Java.check(access, &[stores.clone(), host_names(REFUSED), strangers].concat()).await?;
    Stock::Librdkafka.check(access, &[stores.clone(), host_names("verify failed")].concat()).await?;
    Stock::FranzGo.check(access, &stores).await?;
    Stock::Kafkajs.check(access, &stores).await
}

/// The file of `--mirror-config` names the stores. The source requires a certificate.
async fn mirrors_take_the_stores_of_java(source: &Access) -> Result<()> {
    let here = Secured::start(SecuredSpec::new(1, 1)).await?;
    let (address, mut writer) = (source.bootstrap(Protocol::Ssl), source.client(Protocol::Ssl, "admin")?);
    for (name, key_password) in [("jks", "key-secret"), ("pkcs12", "store-secret")] {
        let mut lines = format!("security.protocol=SSL\nssl.key.password={key_password}\n");
        for (store, file) in [("keystore", "server"), ("truststore", "ca")] {
            let path = source.path(&format!("{file}.{name}")).display().to_string();
            lines += &format!("ssl.{store}.location={path}\nssl.{store}.password=store-secret\n");
            lines += &format!("ssl.{store}.type={}\n", name.to_uppercase());
        }
        let file = here.write(name, &lines)?.display().to_string();
        writer.create_topic(name, 1, 1, &[]).await?;
        writer.produce(name, 0, batch_of(BatchBuilder::new(), &[name.to_owned()])).await?;
        let mirror = SecuredMirror { source, here: &here, name };
        mirror.command(&["mirror", "create", "--source", &address, "--mirror-config", &file]).await?;
        mirror.add().await?;
        let ends = caught_up(&mut writer, &mut admin(&here)?, name, 1, LIMIT).await?;
        ensure!(ends == [1], "the mirror with {name} stores ends at {ends:?}");
    }
    note("mirrors copy with stores in JKS and PKCS12");
    Ok(())
}

async fn case_10_kafka_configs(access: &Access) -> Result<()> {
    let address = access.address(Protocol::Ssl, 1);
    let settings = access.command_config(Protocol::Ssl, "admin")?.display().to_string();
    access.issue("renewed.pem", &Holder::server("broker", &[access.host()]))?;
    let change = format!("{KEYSTORE}={}", access.path("renewed.pem").display());
    let target = ["configs", "--bootstrap-server", &address, "--command-config", &settings, "--broker", "1"];
    kafka_tool(&[&target[..], &["--alter", "--add-config", &change]].concat())
        .await?
        .success("kafka-configs")?;
    tls::await_served(access, "renewed.pem").await?;
    Ok(())
}

async fn kafka_answers_the_same() -> Result<()> {
    let kafka = SecuredKafka::start(tls::spec()).await?;
    tls::await_served(&kafka, "server.pem").await?;
    tls::case_02_tls_1_1_gets_the_alert_protocol_version(&kafka).await.context("Kafka, case 2")?;
    tls::case_05_and_case_09_certificates_give_names(&kafka).await.context("Kafka, cases 5 and 9")?;
    tls::case_10_and_case_11_a_certificate_changes(&kafka).await.context("Kafka, cases 10 and 11")
}

/// Needs `ulimit -Hn` above 13,000.
pub async fn case_60_ten_thousand_clients_reconnect() -> Result<()> {
    common::process::descriptors::raise_limit();
    let figures = storm(&mut Secured::start(SecuredSpec::new(1, 1)).await?, 10_000, 2_000).await?;
    note(&format!("{figures:?}"));
    note_time("until 10,000 TLS clients are back", figures.all_back, Duration::from_secs(30));
    note_time("p99 of a producer while they connect", figures.produce_p99, Duration::from_millis(50));
    ensure!(figures.broker_grew_kib < 10_000 * 48, "a connection costs more than 48 KiB");
    Ok(())
}

/// Needs the same as case 60. New clients wait behind the strangers, so their time has no target.
pub async fn threat_ten_thousand_silent_connections() -> Result<()> {
    common::process::descriptors::raise_limit();
    let figures = silence(&mut Secured::start(SecuredSpec::new(1, 1)).await?, 100, 10_000).await?;
    note(&format!("{figures:?}"));
    note_time("p99 of a producer alone", figures.quiet_p99, Duration::from_millis(50));
    note_time(
        "p99 of a producer beside 10,000 silent connections",
        figures.produce_p99,
        Duration::from_millis(50),
    );
    Ok(())
}
