//! Stock clients log in at Kagami, and both Kafka and Kagami hold the conversations of `login::as_kafka`.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use common::security::sasl::Mechanism;
use tokio::process::Command;

use super::stock::{Job, Stock};
use crate::eventually::eventually;
use crate::foreign::kafka_tool;
use crate::interop::note;
use crate::login::{Issuer, PATIENCE, REFUSED, Talk, as_kafka, claims, counted};
use crate::process;
use crate::secured::{Access, Protocol, Secured, SecuredKafka, SecuredSpec, jaas, password};

const TOPIC: &str = "trips";
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
/// Each client has its own mechanism, so that the broker's metric tells the clients apart.
const RENEWING: [Stock; 3] = [Stock::Java, Stock::Librdkafka, Stock::FranzGo];

pub async fn run() -> Result<()> {
    let issuer = Issuer::new()?;
    let spec = SecuredSpec::new(1, 2).with_authorizer().with("allow.everyone.if.no.acl.found", "true");
    let here =
        start(issuer.trusted_by(spec).with("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")).await?;
    tokio::try_join!(case_23_renewals(), async {
        for client in RENEWING.into_iter().chain([Stock::KafkaPython, Stock::Kafkajs]) {
            note(&format!("{client:?} logs in"));
            client.check(&here, &case_14_jobs(client, &here, &issuer)?).await?;
        }
        case_21_old_librdkafka(&here).await
    })?;
    note("Kafka's tools");
    case_26_case_28_tools(&here).await
}

async fn start(spec: SecuredSpec) -> Result<Secured> {
    let replicas = spec.cluster.brokers.try_into()?;
    let secured = Secured::start(spec.with_scram_users()).await?;
    secured.client(Protocol::SaslPlaintext, "admin")?.create_topic(TOPIC, 1, replicas, &[]).await?;
    Ok(secured)
}

fn job(access: &Access, protocol: Protocol, mechanism: &str) -> Result<Job> {
    let settings = access.scram_settings(protocol, mechanism, "alice")?;
    Ok(Job::new(&format!("{mechanism} on {}", protocol.name()), &access.bootstrap(protocol), TOPIC, settings))
}

/// Also cases 15, 16, 19 and 20.
fn case_14_jobs(client: Stock, here: &Access, issuer: &Issuer) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    for mechanism in MECHANISMS {
        jobs.extend([
            job(here, Protocol::SaslPlaintext, mechanism)?,
            job(here, Protocol::SaslSsl, mechanism)?,
        ]);
    }
    let scram = job(here, Protocol::SaslPlaintext, "SCRAM-SHA-256")?;
    let wrong = scram.clone().with("sasl.jaas.config", &jaas("SCRAM-SHA-256", "alice", "wrong"));
    let bearer = |protocol, issuer: &Issuer| {
        anyhow::Ok(job(here, protocol, "OAUTHBEARER")?.with("job.token", &issuer.token(&claims("alice"))?))
    };
    let (signed, forged) =
        (bearer(Protocol::SaslPlaintext, issuer)?, bearer(Protocol::SaslPlaintext, &Issuer::new()?)?);
    jobs.extend(match client {
        Stock::Java => vec![
            signed,
            wrong.fails_with("SaslAuthenticationException"),
            bearer(Protocol::SaslSsl, issuer)?.fails_with("UnsupportedSaslMechanismException"),
        ],
        Stock::Librdkafka => {
            vec![signed, wrong.fails_with("invalid username"), forged.fails_with("invalid_token")]
        }
        Stock::FranzGo => vec![
            signed,
            wrong.fails_with("SASL_AUTHENTICATION_FAILED"),
            scram.with("job.authzid", "admin").fails_with("authorization id"),
        ],
        // Kafka 0.11 had only version 0 of the handshake.
        Stock::KafkaPython => vec![scram.with("job.api.version", "0.11")],
        Stock::Kafkajs => vec![signed, wrong.fails_with("invalid username")],
    });
    Ok(jobs)
}

/// kcat has the system's librdkafka. Before 2.6.1, that library repeats its part of the nonce.
async fn case_21_old_librdkafka(here: &Access) -> Result<()> {
    let mut command = Command::new("kcat");
    command.args(["-L", "-m", "60", "-b", &here.bootstrap(Protocol::SaslPlaintext)]);
    let password = format!("sasl.password={}", password("alice"));
    for setting in
        ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=alice", &password]
    {
        command.args(["-X", setting]);
    }
    let listed = process::run("kcat", command, Duration::from_secs(90)).await?.success("kcat")?;
    ensure!(listed.contains(TOPIC), "kcat said {listed}");
    Ok(())
}

/// A trip takes at least 100 ms.
async fn case_23_renewals() -> Result<()> {
    let spec = SecuredSpec::new(1, 1).with("listener.name.sasl_ssl.connections.max.reauth.ms", "5000");
    let here = &start(spec).await?;
    let mut clients = Vec::new();
    for (client, mechanism) in RENEWING.into_iter().zip(MECHANISMS) {
        let jobs = [job(here, Protocol::SaslSsl, mechanism)?.with("job.trips", "70")];
        let renewed = format!(r#""{mechanism}",result="renewed""#);
        clients.push(async move {
            // On a loaded machine a client may miss its moment, and then connects again without a renewal.
            for _ in 0..5 {
                client.check(here, &jobs).await?;
                let count = counted(&here.cluster, 1, &renewed).await?;
                if count > 0 {
                    return Ok(count);
                }
            }
            Err(anyhow!("{client:?} never renewed its login"))
        });
    }
    let counts = futures::future::try_join_all(clients).await?;
    let late = counted(&here.cluster, 1, "logins_expired_total").await?;
    let refused = counted(&here.cluster, 1, "renewal_refused").await?;
    note(&format!("{RENEWING:?} renewed {counts:?} logins; {late} requests came too late"));
    ensure!(refused == 0, "{refused} renewals were refused");
    Ok(())
}

async fn case_26_case_28_tools(here: &Access) -> Result<()> {
    let settings = here.scram_settings(Protocol::SaslSsl, "SCRAM-SHA-512", "admin")?;
    let file = &here.write_settings("tools.properties", &settings)?.display().to_string();
    let bootstrap = &here.bootstrap(Protocol::SaslSsl);
    let tool = |line: String| async move {
        let mut arguments: Vec<&str> = line.split(' ').collect();
        arguments.extend(["--bootstrap-server", bootstrap.as_str(), "--command-config", file.as_str()]);
        kafka_tool(&arguments).await?.success(&line)
    };
    let carol = "configs --entity-type users --entity-name carol";
    let credential = format!("SCRAM-SHA-256=[iterations=8192,password={}]", password("carol"));
    tool(format!("{carol} --alter --add-config {credential}")).await?;
    carol_hears(here, 0).await?;
    let described = tool(format!("{carol} --describe")).await?;
    ensure!(described.contains("SCRAM-SHA-256=iterations=8192"), "{described}");
    tool(format!("{carol} --alter --delete-config SCRAM-SHA-256")).await?;
    carol_hears(here, REFUSED).await?;
    tool("acls --add --allow-principal User:carol --operation Read --topic other".to_owned()).await.map(drop)
}

async fn carol_hears(here: &Access, code: i16) -> Result<()> {
    for broker in [1, 2] {
        eventually("the broker knows the change", PATIENCE, || async move {
            let mut talk = Talk::open(&here.address(Protocol::SaslPlaintext, broker)).await?;
            let answer = talk.log_in(Mechanism::ScramSha256, "carol", &password("carol")).await?;
            Ok((answer.error_code == code).then_some(()))
        })
        .await?;
    }
    Ok(())
}

pub async fn beside_kafka() -> Result<()> {
    let issuer = &Issuer::new()?;
    let spec = issuer.trusted_by(as_kafka::spec());
    let (kafka, ours) = tokio::try_join!(SecuredKafka::start(spec.clone()), Secured::start(spec))?;
    let found = [surprises("Kafka", &kafka, issuer).await, surprises("Kagami", &ours, issuer).await].concat();
    ensure!(found.is_empty(), "the answers differ from what the tests expect:{found}");
    Ok(())
}

/// One line for each conversation that fails.
async fn surprises(side: &str, access: &Access, issuer: &Issuer) -> String {
    let address = &access.address(Protocol::SaslPlaintext, 1);
    let conversations: [(&str, futures::future::BoxFuture<'_, Result<()>>); 12] = [
        ("case 15", Box::pin(as_kafka::case_15_wrong_password(address))),
        ("case 16", Box::pin(as_kafka::case_16_other_mechanism(address))),
        ("case 17", Box::pin(as_kafka::case_17_requests_out_of_order(address))),
        ("case 18", Box::pin(as_kafka::case_18_api_versions_once(address))),
        ("case 19", Box::pin(as_kafka::case_19_bare_tokens(address))),
        ("case 20", Box::pin(as_kafka::case_20_headers(address))),
        ("case 24", Box::pin(as_kafka::case_24_no_renewal(address))),
        ("case 25", Box::pin(as_kafka::case_25_renewals(address))),
        ("case 27", Box::pin(as_kafka::case_27_bad_changes(address))),
        ("replay", Box::pin(as_kafka::replayed_scram(address))),
        ("delegation tokens", Box::pin(as_kafka::no_delegation_tokens(access))),
        ("bearer tokens", Box::pin(as_kafka::bearer_tokens(address, issuer))),
    ];
    let mut surprises = String::new();
    for (name, conversation) in conversations {
        if let Err(error) = conversation.await {
            surprises += &format!("\n{side}, {name}: {error:#}");
        }
    }
    surprises
}
