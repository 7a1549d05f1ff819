//! Four companies set up a standby for their Kafka, and follow only the advice of its status. After a failover their
//! applications must run with the same credentials and the same `security.protocol`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock, SystemClock};
use common::security::acl::{Acl, Operation, Resource};
use protocol::ErrorCode;
use protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use super::note;
use super::standby_settings::{kagami, run, start_trial};
use crate::client::{Client, LATEST, error_name};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::secured::mirror::SCRAM_512;
use crate::secured::{ClientSettings, Protocol, SecuredKafka, SecuredSpec, dialer_of, password};
use crate::{ports, process, remedy};

const LIMIT: Duration = Duration::from_secs(90);
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "orders" };
const USER: &str = "alice";
const STATUS: &str = "status --cluster berlin-trial --json";
/// They follow from the trial: it shares one machine, may not fence, and reaches Kafka as the company's clients do.
const OF_THE_TRIAL: [&str; 4] = ["cannot_fence", "disk_filling", "fewer_replicas", "unsafe_connection"];

struct Company {
    name: &'static str,
    protocol: Protocol,
    /// Of the application, if its protocol has SASL.
    mechanism: &'static str,
    /// Kafka's `sasl.enabled.mechanisms`.
    mechanisms: &'static str,
    /// `None`: Kafka has no authorizer.
    super_users: Option<&'static str>,
    allows_everyone: bool,
    /// The operator runs `standby init` on a terminal.
    is_asked: bool,
    /// The trial's port for this protocol.
    port: u16,
}

const SECURED: Company = Company {
    name: "a super user",
    protocol: Protocol::SaslSsl,
    mechanism: SCRAM_512,
    mechanisms: SCRAM_512,
    super_users: Some("User:ANONYMOUS;User:admin;User:alice"),
    allows_everyone: false,
    is_asked: false,
    port: 19100,
};
const COMPANIES: [Company; 4] = [
    Company {
        name: "Bitnami's defaults",
        protocol: Protocol::SaslPlaintext,
        mechanism: "PLAIN",
        mechanisms: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        super_users: None,
        port: 19900,
        ..SECURED
    },
    Company {
        name: "MSK's defaults",
        super_users: Some("User:ANONYMOUS;User:admin"),
        allows_everyone: true,
        ..SECURED
    },
    Company { name: "no security", protocol: Protocol::Plaintext, super_users: None, port: 19901, ..SECURED },
    Company { is_asked: true, ..SECURED },
];

pub async fn each_follows_the_advice_and_fails_over() -> Result<()> {
    for company in &COMPANIES {
        let followed = Box::pin(company.fail_over()).await.context(company.name)?;
        note(&format!("{}: followed the advice of {followed:?}", company.name));
    }
    Ok(())
}

impl Company {
    /// The script that starts Kafka needs a listener without security, which only the brokers use.
    fn kafka(&self) -> SecuredSpec {
        let name = self.protocol.name();
        let own = match self.protocol {
            Protocol::Plaintext => "PLAINTEXT://@HOST@:@PORT@".to_owned(),
            secured => format!("INTERNAL://@HOST@:@PORT@,{name}://@HOST@:97{}1", secured.id()),
        };
        let listeners = format!("{own},CONTROLLER://@HOST@:@CONTROLLER_PORT@");
        let spec = SecuredSpec::new(0, 1)
            .with("listeners", &listeners)
            .with("advertised.listeners", &listeners)
            .with(
                "listener.security.protocol.map",
                &format!("CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,{name}:{name}"),
            )
            .with("inter.broker.listener.name", own.split(':').next().unwrap_or_default());
        if self.protocol == Protocol::Plaintext {
            return spec.with("sasl.enabled.mechanisms", "-");
        }
        let spec = spec
            .with("sasl.enabled.mechanisms", self.mechanisms)
            .with_scram_user(SCRAM_512, "admin")
            .with_scram_user(SCRAM_512, USER);
        let Some(super_users) = self.super_users else { return spec };
        spec.with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", super_users)
            .with("allow.everyone.if.no.acl.found", &self.allows_everyone.to_string())
    }

    /// Returns the codes of the findings on which the operator has acted.
    async fn fail_over(&self) -> Result<BTreeSet<String>> {
        let kafka = SecuredKafka::start(self.kafka()).await?;
        let mut settings = kafka.scram_settings(self.protocol, self.mechanism, USER)?;
        Client::new(&kafka.kafka.bootstrap()).create_topic("orders", 1, 1, &[]).await?;
        run_application(&kafka.bootstrap(self.protocol), &settings, 0).await?;

        let directory = TempDir::with_prefix("company-")?;
        let (desk, host) = (directory.path(), ports::cluster_host());
        let mut admin = kafka.scram_settings(self.protocol, SCRAM_512, "admin")?;
        admin.insert("bootstrap.servers".to_owned(), kafka.bootstrap(self.protocol));
        fs::copy(kafka.write_settings("admin.properties", &admin)?, desk.join("kafka.properties"))?;
        let init = format!("standby init berlin.toml --source kafka.properties --one-machine {host}");
        match self.super_users.filter(|_| self.is_asked) {
            // The command asks again after the first answer.
            Some(users) => {
                let on_terminal =
                    format!("SHELL=/bin/sh script --quiet --return -c \"$KAGAMI {init}\" /dev/null");
                paste(desk, &format!("printf '%s\\n' alice '{users}' | {on_terminal}")).await?;
            }
            None => drop(run(desk, &init).await?),
        }
        let mut trial = start_trial(desk).await?;
        let metadata = format!(" --kafka-metadata {}", kafka.kafka.data_directory(1).display());
        let import = if self.protocol.uses_sasl() { metadata.as_str() } else { "" };
        run(desk, &format!("standby connect berlin.toml --trial --yes{import}")).await?;
        let at_standby = Client::with_dialer(&format!("{host}:19100"), administrator(desk)?);
        at_standby.await_offset("orders", 0, LATEST, 1, LIMIT).await?;

        let mut followed = BTreeSet::new();
        while let Some(finding) = next_warning(desk, &followed).await? {
            followed.insert(finding["code"].as_str().unwrap_or_default().to_owned());
            let file = fs::read_to_string(desk.join("berlin.toml"))?;
            let edited = self.follow(desk, &finding, &file).await?;
            if edited != file {
                Command::new("kill")
                    .arg(trial.id().context("the trial has ended")?.to_string())
                    .status()
                    .await?;
                trial.wait().await?;
                fs::write(desk.join("berlin.toml"), edited)?;
                trial = start_trial(desk).await?;
                run(desk, "standby connect berlin.toml --trial --yes").await?;
            }
        }
        ensure!(!followed.is_empty(), "the first status had no warning");
        let is_hidden = self.super_users.is_some() && !self.is_asked;
        ensure!(followed.contains("source_rules_hidden") == is_hidden, "{followed:?}");

        kafka.kafka.kill()?;
        run(desk, "mirror failover --cluster berlin-trial --all --yes").await?;
        if let Some(trusted) = settings.get_mut("ssl.truststore.certificates") {
            *trusted = fs::read_to_string(desk.join("berlin-trial/ca.pem"))?;
        }
        let address = format!("{host}:{}", self.port);
        run_application(&address, &settings, 1).await?;
        use_new_names(Client::with_dialer(&address, dialer_of(&settings)?)).await?;
        Ok(followed)
    }

    /// Returns the standby's file. The operator knows the application's principal and password, and Kafka's configs.
    async fn follow(&self, desk: &Path, finding: &Value, file: &str) -> Result<String> {
        let says = |words: &str| finding.to_string().contains(words);
        let turned_on = |table: &str, key: &str| {
            file.replace(&format!("# [{table}]\n# {key}"), &format!("[{table}]\n{key}"))
        };
        Ok(match finding["code"].as_str().unwrap_or_default() {
            "protocol_missing" if says("[listeners]") => {
                turned_on("listeners", &self.protocol.name().to_lowercase())
            }
            "mechanism_missing" if says("PLAIN") => {
                let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
                fs::write(
                    desk.join("plain-users.jaas"),
                    format!("{module} required user_{USER}=\"{}\";", password(USER)),
                )?;
                turned_on("authentication.plain", "users")
            }
            "source_rules_hidden" if says("PRINCIPAL;PRINCIPAL") => {
                let users = self.super_users.unwrap_or_default();
                file.replace(
                    "config = { ",
                    &format!("config = {{ \"mirror.acl.source.super.users\" = \"{users}\", "),
                )
            }
            "source_allows_everyone" => {
                paste(desk, remedy::command_of(&json!({ "findings": [finding] }), "source_allows_everyone")?)
                    .await?;
                let table = "[broker]\n\"allow.everyone.if.no.acl.found\" = true\n";
                if file.contains("[broker]\n") {
                    file.replace("[broker]\n", table)
                } else {
                    format!("{file}\n{table}")
                }
            }
            // Only Kafka's brokers are anonymous.
            "clients_in_doubt" if says("without credentials as User:ANONYMOUS") => {
                file.replace("\"mirror.users.exclude\" = \"", "\"mirror.users.exclude\" = \"ANONYMOUS,")
            }
            "used_without_acl" => {
                for remedy in finding["remedy"].as_array().into_iter().flatten() {
                    paste(desk, remedy["command"].as_str().unwrap_or_default()).await?;
                }
                file.to_owned()
            }
            _ => bail!("the operator cannot follow {finding}"),
        })
    }
}

/// Waits for a warning that the operator has not followed yet. `None`: the status is healthy, and has no warning left.
async fn next_warning(desk: &Path, followed: &BTreeSet<String>) -> Result<Option<Value>> {
    // The others must end by themselves once these are fixed.
    const WITH_STEPS: [&str; 6] = [
        "source_rules_hidden",
        "source_allows_everyone",
        "protocol_missing",
        "mechanism_missing",
        "clients_in_doubt",
        "used_without_acl",
    ];
    eventually("advice, or a status without warnings", LIMIT, || async {
        let status: Value = process::run(STATUS, kagami(desk, STATUS)?, LIMIT).await?.output.parse()?;
        let all = status["findings"].as_array().with_context(|| status.to_string())?;
        let is_warning =
            |it: &&Value| it["severity"] != "note" && OF_THE_TRIAL.iter().all(|code| it["code"] != *code);
        let warnings = Vec::from_iter(all.iter().filter(is_warning));
        // Until then, the status may lack a part of its advice.
        let is_complete = warnings.iter().all(|it| it["severity"] == "warning");
        let mut new = WITH_STEPS.into_iter().filter(|code| is_complete && !followed.contains(*code));
        let next = new.find_map(|code| warnings.iter().find(|it| it["code"] == code));
        ensure!(next.is_some() || (warnings.is_empty() && status["healthy"] == true), "{warnings:?}");
        Ok(Some(next.map(|found| (*found).clone())))
    })
    .await
}

async fn paste(desk: &Path, line: &str) -> Result<()> {
    let mut shell = remedy::shell(line)?;
    shell.current_dir(desk).env("KAGAMI_CLUSTERS", desk.join("clusters"));
    process::run(line, shell, LIMIT).await?.success(line).map(drop)
}

/// The application may use what it never used at Kafka, and may not change the cluster.
async fn use_new_names(mut client: Client) -> Result<()> {
    GroupOffset { group: "new", topic: "orders" }.commit(client.another(), 1, -1).await?;
    let of_transaction = FindCoordinatorRequest::default().with_key_type(1).with_key("new".into());
    let found = FindCoordinatorResponse::try_from(client.call_any(of_transaction.into(), 3).await?).ok();
    let refused = ErrorCode::TransactionalIdAuthorizationFailed.code();
    ensure!(found.as_ref().is_some_and(|it| it.error_code != refused), "{found:?}");
    let acl = Acl::allow("User:eve", Operation::All, Resource::Cluster).creation();
    let told = client.call_any(CreateAclsRequest::default().with_creations(vec![acl]).into(), 2).await?;
    let code = CreateAclsResponse::try_from(told).ok().and_then(|it| Some(it.results.first()?.error_code));
    ensure!(code == Some(ErrorCode::ClusterAuthorizationFailed.code()), "CreateAcls: {code:?}");
    Ok(())
}

fn administrator(desk: &Path) -> Result<common::client::Dialer> {
    let file =
        common::config::Properties::parse(&fs::read_to_string(desk.join("berlin-trial/admin.properties"))?)?;
    dialer_of(&file.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Writes the record with this offset. Its group must have consumed the earlier one, and commits this one.
async fn run_application(address: &str, settings: &ClientSettings, offset: i64) -> Result<()> {
    let client = Client::with_dialer(address, dialer_of(settings)?);
    let mut batch = BatchBuilder::new();
    batch.push(SystemClock::new().now_ms(), None, Some(b"order".as_slice()), &[]);
    let batch = batch.build();
    let written = eventually("the application's write", LIMIT, || async {
        let produced = client.another().produce("orders", 0, batch.clone()).await?;
        ensure!(produced.error_code == 0, "{}", error_name(produced.error_code));
        Ok(Some(produced.base_offset))
    })
    .await?;
    let (committed, _) = BILLING.read(client.another()).await?;
    ensure!(
        written == offset && committed.max(0) == offset,
        "wrote {written}, and the group is at {committed}"
    );
    BILLING.commit(client.another(), offset + 1, -1).await
}
