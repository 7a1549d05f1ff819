//! Kafka 3.9 with TLS, SCRAM and ACLs. The backup's user begins without a permission, and gets what the command asks for.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Permission, Resource};
use common::security::authority::{Authority, Holder};
use protocol::record_batch::BatchBuilder;

use super::{ADMIN, LIMIT, Machine, STORE, stop, values};
use crate::acls::{self, kagami};
use crate::eventually::eventually;
use crate::foreign;
use crate::group_offset::GroupOffset;
use crate::idle_groups::await_leader;
use crate::interop::note;
use crate::interop::restore::committed;
use crate::s3::{Call, Fault, Rule};
use crate::secured::mirror::{SCRAM_512, admin};
use crate::secured::{Access, Protocol, SecuredKafka, SecuredSpec, password};
use crate::transactional::batch_of;

const ORDERS: &str = "orders";
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: ORDERS };
const QUOTA: &str = "123000000";
const DATA: &str = "data";

async fn start_kafka() -> Result<SecuredKafka> {
    let spec = SecuredSpec::new(0, 1).with_authorizer().with("broker.session.timeout.ms", "30000");
    let spec = spec.with_scram_user(SCRAM_512, "admin").with_scram_user(SCRAM_512, "alice");
    SecuredKafka::start_version("3.9.1", spec.with_scram_user(SCRAM_512, "bob")).await
}

fn client_file(kafka: &Access, user: &str) -> Result<String> {
    let mut settings = kafka.scram_settings(Protocol::SaslSsl, SCRAM_512, user)?;
    settings.insert("bootstrap.servers".to_owned(), kafka.bootstrap(Protocol::SaslSsl));
    Ok(fs::read_to_string(kafka.write_settings(&format!("of-{user}.properties"), &settings)?)?)
}

pub async fn run() -> Result<()> {
    let kafka = start_kafka().await?;
    let of_application = Acl::allow("User:shop", Operation::Read, Resource::Topic(ORDERS));
    acls::set(&kafka, std::slice::from_ref(&of_application)).await?;
    kagami(&kafka, &format!("quota set --user shop --config producer_byte_rate={QUOTA}")).await?;
    kagami(&kafka, &format!("quota set --user former --config producer_byte_rate={QUOTA}")).await?;
    let mut client = admin(&kafka)?;
    client.create_topic(ORDERS, 1, 1, &[]).await?;
    await_leader(&client, ORDERS, 0).await?;
    client.produce(ORDERS, 0, batch_of(BatchBuilder::new(), &values(&[("order", 5)]))).await?;
    BILLING.commit(client, 4, -1).await?;

    let machine = Machine::new(&client_file(&kafka, "admin")?, "--from kafka.properties".to_owned())?;
    let file = machine.sites.directory().join("kafka.properties");
    fs::write(&file, client_file(&kafka, "alice")?)?;
    machine.s3.inject(Rule::of(Fault::Deny).call(Call::Delete));
    machine.is_refused(DATA, "", "s3:DeleteObject").await?;
    machine.s3.heal();
    Box::pin(grant_what_it_asks_for(&machine)).await?;
    let running = machine.start(DATA, "").await?;
    Box::pin(ensure_private(&machine)).await?;
    let said = stop(running, "TERM").await?;
    note(&said);
    ensure!(!said.contains("warning"), "{said}");

    // The next start takes other credentials from the file, and needs no earlier key.
    let mut all = acls::list(&kafka).await?;
    let of_alice = all.iter().filter(|acl| &*acl.principal == "User:alice");
    all = of_alice.map(|acl| Acl { principal: "User:bob".into(), ..acl.clone() }).collect();
    all.push(of_application.clone());
    acls::set(&kafka, &all).await?;
    kagami(&kafka, "quota delete --user former").await?;
    fs::write(&file, client_file(&kafka, "bob")?)?;
    fs::remove_file(machine.sites.directory().join(DATA).join("kagami-nodes/master.keys"))?;
    machine.once(DATA, "", 0).await?;
    Box::pin(what_kafka_hides_fails_the_run_and_the_check(&machine, &kafka, &all)).await?;
    machine.lose(DATA)?;
    machine.once(DATA, "", 0).await?;
    drop(kafka);

    let kafka = start_kafka().await?;
    fs::write(machine.sites.directory().join(ADMIN), client_file(&kafka, "admin")?)?;
    machine.sites.kagami(&format!("restore --from {STORE} --to {ADMIN} --directory restoring --yes")).await?;
    let found =
        Vec::from_iter(committed(admin(&kafka)?, ORDERS, 0, 0).await?.into_iter().map(|(_, value)| value));
    ensure!(found == values(&[("order", 5)]), "{found:?}");
    BILLING.becomes(admin(&kafka)?, 4).await?;
    // Kafka had deleted the ACLs of alice and the quota of former before the last point.
    acls::await_exactly(&kafka, &all).await?;
    eventually("only the quota of shop", LIMIT, || async {
        let quotas = kagami(&kafka, "quota list").await?;
        ensure!(quotas.contains(QUOTA) && !quotas.contains("former"), "{quotas}");
        Ok(Some(()))
    })
    .await
}

async fn what_kafka_hides_fails_the_run_and_the_check(
    machine: &Machine,
    kafka: &SecuredKafka,
    all: &[Acl],
) -> Result<()> {
    let (check, quick) = (format!("backup check {STORE}"), super::window(3_600, "--every 2s"));
    admin(kafka)?.create_topic("hidden", 1, 1, &[]).await?;
    for (resource, words) in [(Resource::Topic("hidden"), "hidden"), (Resource::Group("billing"), "billing")]
    {
        let denial = Acl { permission: Permission::Deny, ..Acl::allow("User:bob", Operation::All, resource) };
        acls::set(kafka, &[all, &[denial]].concat()).await?;
        let said = machine.once(DATA, &quick, 1).await?;
        let checked = super::said(machine.sites.run(&check).await?, 1)?;
        ensure!(said.contains(words) && checked.contains("Not copied: "), "{said}\n{checked}");
        let plan = machine.sites.run(&format!("restore --from {STORE} --to {ADMIN} --dry-run")).await?;
        ensure!(plan.output.contains("when the point was written"), "{plan:?}");
    }
    acls::set(kafka, all).await?;
    let admin = machine.sites.directory().join(ADMIN).display().to_string();
    let (servers, principal) = (kafka.bootstrap(Protocol::SaslSsl), format!("User:{}", "x".repeat(5_000)));
    for (change, code) in [("--add", 1), ("--remove", 0)] {
        let tool =
            ["kafka-acls", "--bootstrap-server", &servers, "--command-config", &admin, "--force", change];
        let acl = ["--allow-principal", &principal, "--operation", "Read", "--topic", ORDERS];
        foreign::kafka_tool(&[&tool[..], &acl].concat()).await?.success(change)?;
        machine.once(DATA, &quick, code).await?;
        let told = machine.check("", code).await?;
        if told.contains("the flag --no-acls") {
            machine.once(DATA, "--no-acls", 0).await?;
            machine.check("", 0).await?;
        }
    }
    machine.sites.kagami(&check).await.map(drop)
}

/// Runs the printed commands with Kafka's own tool.
async fn grant_what_it_asks_for(machine: &Machine) -> Result<()> {
    let said = machine.once(DATA, "", 1).await?;
    note(&said);
    let commands = Vec::from_iter(said.lines().filter_map(|line| line.strip_prefix("  kafka-acls.sh ")));
    ensure!(said.contains("the backup has not begun") && !commands.is_empty(), "{said}");
    let admin = machine.sites.directory().join(ADMIN).display().to_string();
    for command in commands {
        let words = command
            .split(' ')
            .map(|word| if word == "admin.properties" { admin.as_str() } else { word.trim_matches('\'') });
        foreign::kafka_tool(&Vec::from_iter(["kafka-acls"].into_iter().chain(words)))
            .await?
            .success(command)?;
    }
    Ok(())
}

/// A client without the directory's certificate gets into no port, and no file or object has the password.
async fn ensure_private(machine: &Machine) -> Result<()> {
    let directory = machine.sites.directory().join(DATA);
    for name in ["client.properties", "kagami-nodes"] {
        ensure!(
            fs::metadata(directory.join(name))?.permissions().mode() & 0o077 == 0,
            "{name} is not private"
        );
    }
    let own = fs::read_to_string(directory.join("client.properties"))?;
    let address =
        own.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).context("no address")?;
    let port: u16 = address.rsplit(':').next().context("no port")?.parse()?;
    let stranger = machine.sites.directory().join("stranger.pem");
    fs::write(
        &stranger,
        Authority::create("stranger", 1)?.issue(&Holder::client("kagami-backup-run"))?.keystore(),
    )?;
    let without_key = String::from_iter(
        own.lines().filter(|it| !it.starts_with("ssl.keystore")).map(|it| format!("{it}\n")),
    );
    let other_key = format!("{own}ssl.keystore.location={}\n", stranger.display());
    for (text, code_is_zero) in
        [(own.as_str(), true), ("", false), (without_key.as_str(), false), (other_key.as_str(), false)]
    {
        fs::write(machine.sites.directory().join("try.properties"), text)?;
        for at in [
            format!("--bootstrap-server {address}"),
            format!("--bootstrap-controller 127.0.0.1:{}", port + 1),
        ] {
            let patience = if code_is_zero { 30 } else { 3 };
            let told = machine
                .sites
                .run(&format!("quorum describe {at} --command-config try.properties --timeout {patience}"))
                .await?;
            ensure!((told.code == 0) == code_is_zero, "{at} with {text:?}: {told:?}");
        }
    }
    let secret = password("alice");
    let found = std::process::Command::new("grep").args(["-rqF", &secret]).arg(&directory).status()?;
    ensure!(found.code() == Some(1), "the directory has the password");
    // A rebuild without the master key names the secrets that it cannot decrypt.
    let controller = "node.id=101\ncontroller.quorum.voters=101@127.0.0.1:9094\nquorum.listener=127.0.0.1:9094\n\
                      listeners=CONTROLLER://127.0.0.1:9093\nlog.dirs=unused\n";
    fs::write(machine.sites.directory().join("controller.properties"), controller)?;
    let line =
        format!("storage format --config controller.properties --keep 101 --rebuild-from {STORE} --dry-run");
    let told = machine.sites.run(&line).await?.errors;
    ensure!(told.contains("no master key") && told.contains("sasl.jaas.config of mirror"), "{told}");
    Ok(())
}
