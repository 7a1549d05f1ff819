//! `kagami standby init` and `connect`. A Kagami cluster stands for Kafka, and the scenario `standby-page` has a real one.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use kagami_tests::acls::{self, small_cluster};
use kagami_tests::eventually::eventually;
use kagami_tests::secured::{Access, Protocol, Secured, SecuredSpec, dialer_of, password};
use kagami_tests::{json_schema, process, remedy};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::OwnedSemaphorePermit;

use super::user_commands::{await_login, kafka_record};
use crate::support::{LIMIT, batch, now_ms, slots};

const INIT: &str = "standby init berlin.toml --source admin.properties --source-name paris --one-machine b1";
const CONNECT: &str = "standby connect berlin.toml --yes";
const MIRROR_FILE: &str = "clusters/paris.properties";
const SHA_512: &str = "SCRAM-SHA-512";

struct Workstation(TempDir);

impl Workstation {
    fn for_source(paris: &Access) -> Result<Workstation> {
        let desk = Workstation(tempfile::tempdir()?);
        fs::create_dir(desk.0.path().join("clusters"))?;
        desk.client_file("admin.properties", paris, Protocol::SaslSsl, "admin")?;
        Ok(desk)
    }

    fn read(&self, name: &str) -> Result<String> {
        Ok(fs::read_to_string(self.0.path().join(name))?)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.0.path().join(name), text)?)
    }

    fn edit(&self, old: &str, new: &str) -> Result<()> {
        let text = self.read("berlin.toml")?;
        ensure!(text.contains(old), "no {old} in {text}");
        self.write("berlin.toml", &text.replace(old, new))
    }

    fn client_file(&self, name: &str, cluster: &Access, protocol: Protocol, user: &str) -> Result<()> {
        let settings = fs::read_to_string(cluster.command_config(protocol, user)?)?;
        self.write(name, &format!("{settings}bootstrap.servers={}\n", cluster.bootstrap(protocol)))
    }

    async fn run(&self, line: &str, code: i32) -> Result<Value> {
        let mut shell = remedy::shell(&format!("kagami {line} --json"))?;
        shell.current_dir(&self.0).env("KAGAMI_CLUSTERS", "clusters");
        let told = process::run(line, shell, 3 * LIMIT).await?;
        ensure!(told.code == code, "{line}: {told:?}");
        let value: Value = serde_json::from_str(&told.output)?;
        if let Some(verb) = value["command"].as_str() {
            json_schema::check(verb, &value);
        }
        Ok(value)
    }

    /// Both outputs of a command that succeeds, as a person sees them.
    async fn screen(&self, line: &str) -> Result<String> {
        let mut shell = remedy::shell(&format!("kagami {line}"))?;
        shell.current_dir(&self.0).env("KAGAMI_CLUSTERS", "clusters");
        let told = process::run(line, shell, 3 * LIMIT).await?;
        ensure!(told.code == 0, "{line}: {told:?}");
        Ok(format!("{}\n{}", told.output, told.errors))
    }

    fn copy_metadata(&self, password: &str) -> Result<()> {
        let records = ["kagami-berlin", "shop"].map(|user| kafka_record(user, password));
        let batch =
            records.iter().fold(BatchBuilder::new(), |batch, value| batch.record(1, None, Some(&value[..])));
        let partition = self.0.path().join("__cluster_metadata-0");
        fs::create_dir_all(&partition)?;
        Ok(fs::write(partition.join("00000000000000000000.log"), batch.build())?)
    }

    /// Gives the action of each step.
    async fn connect(&self) -> Result<Vec<Value>> {
        let told = self.run(CONNECT, 0).await?;
        Ok(told["steps"].as_array().into_iter().flatten().map(|step| step["action"].clone()).collect())
    }

    async fn refuses(&self, words: &str) -> Result<()> {
        let told = self.run(CONNECT, 1).await?;
        ensure!(told["error"].to_string().contains(words), "{told}");
        Ok(())
    }

    async fn await_ready(&self) -> Result<()> {
        self.run("status --cluster berlin --wait", 0).await.map(drop)
    }
}

/// The source has the topics `orders-1` and `secret`.
async fn start(source: SecuredSpec) -> Result<(OwnedSemaphorePermit, Secured, Secured, Workstation)> {
    let standby = small_cluster();
    let slots = slots::take(&[&source.cluster, &standby.cluster]).await?;
    let (paris, berlin) = tokio::try_join!(Secured::start(source), Secured::start(standby))?;
    for topic in ["orders-1", "secret"] {
        paris.client(acls::SASL, "admin")?.create_topic(topic, 1, 1, &[]).await?;
    }
    let desk = Workstation::for_source(&paris)?;
    desk.client_file("clusters/berlin.properties", &berlin, Protocol::SaslSsl, "admin")?;
    Ok((slots, paris, berlin, desk))
}

fn mirror_file(paris: &Access) -> Result<String> {
    let mut settings = paris.scram_settings(Protocol::SaslSsl, SHA_512, "kagami-berlin")?;
    settings.insert("bootstrap.servers".to_owned(), paris.bootstrap(Protocol::SaslSsl));
    Ok(fs::read_to_string(paris.write_settings("mirror.properties", &settings)?)?)
}

async fn may(paris: &Access, operation: Operation, topic: &str) -> Result<bool> {
    let all = acls::list(paris).await?;
    Ok(all.iter().any(|acl| {
        &*acl.principal == "User:kagami-berlin" && acl.operation == operation && acl.fits_name(topic)
    }))
}

#[tokio::test]
async fn init_measures_the_topics_and_never_shows_an_unknown_size_as_zero() -> Result<()> {
    let (_slots, paris) = super::start(small_cluster().with_scram_user(SHA_512, "shop")).await?;
    acls::kagami(&paris, "quota set --default-user --config consumer_byte_rate=1000000").await?;
    let mut client = paris.client(acls::SASL, "admin")?;
    client.create_topic("orders", 2, 1, &[]).await?;
    let batches = [BatchBuilder::new().record(now_ms() - 7_200_000, None, None).build(), batch(&["a", "b"])];
    for batch in &batches {
        assert_eq!(client.produce("orders", 0, batch.clone()).await?.error_code, 0);
    }
    let desk = Workstation::for_source(&paris)?;
    let told = desk.run(INIT, 0).await?;
    assert_eq!(told["topics"][0]["size_bytes"], batches.concat().len());
    assert_eq!(told["topics"][0]["last_hour_records"], 2);
    assert_eq!(told["users"], json!(["shop"]));
    let codes = Vec::from_iter(told["limits"].as_array().into_iter().flatten().map(|limit| &limit["code"]));
    assert_eq!(codes[..4], ["protocol_missing", "certificates", "mechanism_missing", "default_quota"]);
    ensure!(told["limits"][1].to_string().contains("X.509 version 1"), "{told}");
    desk.run(&format!("{INIT} --topic other"), 1).await?;
    assert_eq!(told["content"], desk.read("berlin.toml")?);

    acls::set(&paris, &[Acl::allow("User:alice", Operation::Read, Resource::Topic("orders"))]).await?;
    desk.client_file("admin.properties", &paris, Protocol::SaslSsl, "alice")?;
    let told = desk.run(&format!("{INIT} --dry-run"), 0).await?;
    assert_eq!(
        (&told["topics"][0]["name"], &told["limits"][0]["code"]),
        (&json!("orders"), &json!("not_checked"))
    );
    assert_eq!(
        [&told["topics"][0]["size_bytes"], &told["shapes"][0]["disk_bytes"], &told["users"]],
        [&Value::Null; 3]
    );
    Ok(())
}

#[tokio::test]
async fn connect_follows_the_file_and_takes_nothing_back_after_a_failover() -> Result<()> {
    let (_slots, mut paris, berlin, desk) = start(small_cluster().with_scram_user(SHA_512, "shop")).await?;
    let of_shop = [Acl::allow("User:shop", Operation::Read, Resource::Topic("orders-1"))];
    acls::set(&paris, &of_shop).await?;
    acls::kagami(&paris, "quota set --user shop --config producer_byte_rate=123456").await?;
    desk.run(&format!("{INIT} --topic 'orders-[0-9]+' --allow copy,fence"), 0).await?;
    desk.run("standby connect berlin.toml", 2).await?;
    let plan = desk.run(&format!("{CONNECT} --dry-run"), 0).await?;
    ensure!(plan["notes"].to_string().contains("lacks these users of paris: shop"), "{plan}");
    ensure!(desk.read(MIRROR_FILE).is_err() && acls::list(&paris).await? == of_shop);

    desk.write("users", &format!("{SHA_512}=[name=shop,password={}]\n", password("shop")))?;
    let with_users = format!("{CONNECT} --add-scram-file users");
    desk.run(&with_users, 0).await?;
    desk.await_ready().await?;
    let shop = dialer_of(&berlin.scram_settings(Protocol::SaslSsl, SHA_512, "shop")?)?;
    shop.connect(&berlin.address(Protocol::SaslSsl, 1)).await?;
    eventually("the quota", LIMIT, || async {
        Ok(acls::kagami(&berlin, "quota list").await?.find("123456"))
    })
    .await?;
    ensure!(
        !desk.read(MIRROR_FILE)?.contains(&password("admin"))
            && !may(&paris, Operation::Read, "secret").await?
    );
    assert_eq!(fs::metadata(desk.0.path().join(MIRROR_FILE))?.permissions().mode() & 0o077, 0);
    assert_eq!(desk.run(&with_users, 0).await?["changed"], 0);

    // No ACL can say "digits", so the standby must ask for attention.
    paris.client(acls::SASL, "admin")?.create_topic("orders-2", 1, 1, &[]).await?;
    eventually("the finding", LIMIT, || async {
        Ok(desk.run("status --cluster berlin", 1).await?.to_string().find("orders-2"))
    })
    .await?;
    assert_eq!(desk.connect().await?, ["grant", "grant"]);
    desk.await_ready().await?;

    let (with_fence, without_fence) = (r#"["copy", "fence"]"#, r#"["copy"]"#);
    desk.edit(with_fence, without_fence)?;
    desk.edit("orders-[0-9]+", "orders-1")?;
    desk.connect().await?;
    ensure!(!may(&paris, Operation::AlterConfigs, "orders-1").await?);
    ensure!(may(&paris, Operation::Read, "orders-2").await?, "the mirror still copies this topic");

    desk.run("mirror failover --cluster berlin --all --yes", 0).await?;
    acls::kagami(&berlin, "user delete --user shop").await?;
    desk.edit(r#"include" = "*""#, r#"include" = "NONE""#)?;
    let told = desk.run(&with_users, 0).await?;
    assert_eq!((&told["changed"], &told["left_alone"]), (&json!(0), &json!(["dr"])));
    desk.edit(without_fence, with_fence)?;
    assert_eq!(desk.connect().await?, ["grant"; 3]);
    desk.edit(with_fence, without_fence)?;
    ensure!(desk.connect().await?.is_empty() && may(&paris, Operation::AlterConfigs, "orders-1").await?);

    acls::kagami(&paris, "user delete --user kagami-berlin").await?;
    let repair = format!("mirror alter --cluster berlin --mirror dr --mirror-config {MIRROR_FILE}");
    eventually("the refusal", LIMIT, || async { desk.refuses(&repair).await.map(Some) }).await?;
    desk.write("password", &password("kagami-berlin"))?;
    desk.run(
        "user create --command-config admin.properties --user kagami-berlin --password-file password",
        0,
    )
    .await?;
    desk.write(MIRROR_FILE, &mirror_file(&paris)?)?;
    desk.run(&repair, 0).await?;
    eventually("the new password", LIMIT, || async { desk.connect().await.map(Some) }).await?;
    paris.cluster.kill(1)?;
    assert_eq!(desk.run(&format!("{CONNECT} --timeout 4"), 0).await?["changed"], 0);
    Ok(())
}

#[tokio::test]
async fn connect_resets_no_password_and_uses_nobody_elses_credentials() -> Result<()> {
    let (_slots, paris, _berlin, desk) =
        start(small_cluster().with_scram_user(SHA_512, "kagami-berlin")).await?;
    desk.run(INIT, 0).await?;
    desk.refuses("has a user kagami-berlin already").await?;
    desk.client_file(MIRROR_FILE, &paris, Protocol::SaslSsl, "admin")?;
    desk.refuses("credentials of Kafka's administrator").await?;
    desk.client_file(MIRROR_FILE, &paris, Protocol::SaslSsl, "alice")?;
    desk.refuses("credentials of alice").await?;
    desk.write(MIRROR_FILE, &mirror_file(&paris)?.replace(&password("kagami-berlin"), "another"))?;
    desk.refuses("does not work").await?;
    let settings = paris.scram_settings(Protocol::SaslSsl, SHA_512, "kagami-berlin")?;
    dialer_of(&settings)?.connect(&paris.address(Protocol::SaslSsl, 1)).await?;
    ensure!(acls::list(&paris).await?.is_empty());

    // This is also the state after a run that was killed between the file and the user.
    desk.run("user delete --command-config admin.properties --user kagami-berlin", 0).await?;
    eventually("the user's creation", LIMIT, || async { desk.connect().await.map(Some) }).await?;
    desk.await_ready().await?;
    ensure!(desk.connect().await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_backup_ignores_missing_users_and_shares_a_workstation_with_a_standby() -> Result<()> {
    const BACKUP: &str = "standby connect vault.toml --yes";
    let specs = [small_cluster().with_scram_user(SHA_512, "shop"), small_cluster(), small_cluster()];
    let _slots = slots::take(&Vec::from_iter(specs.iter().map(|spec| &spec.cluster))).await?;
    let [paris, berlin, vault] = specs.map(Secured::start);
    let (paris, berlin, vault) = tokio::try_join!(paris, berlin, vault)?;
    paris.client(acls::SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    acls::set(&paris, &[Acl::allow("User:shop", Operation::Read, Resource::Topic("orders"))]).await?;
    let desk = Workstation::for_source(&paris)?;
    desk.client_file("clusters/berlin.properties", &berlin, Protocol::SaslSsl, "admin")?;
    desk.client_file("clusters/vault.properties", &vault, Protocol::SaslSsl, "admin")?;
    desk.run(INIT, 0).await?;
    desk.run(&format!("{} --bucket s3://backups/paris", INIT.replace("berlin", "vault")), 0).await?;
    ensure!(!desk.read("berlin.toml")?.contains("mirror.purpose"));

    // The backup lends its credentials to the source's cluster file, until the standby needs that.
    let told = desk.run(BACKUP, 0).await?;
    ensure!(
        !told["notes"].to_string().contains("shop") && desk.read(MIRROR_FILE)?.contains("kagami-vault"),
        "{told}"
    );
    desk.connect().await?;
    let of_standby = desk.read(MIRROR_FILE)?;
    ensure!(of_standby.contains("kagami-berlin"));
    assert_eq!(desk.run(BACKUP, 0).await?["changed"], 0);
    desk.run(&format!("{BACKUP} --new-password"), 0).await?;
    ensure!(desk.connect().await?.is_empty() && desk.read(MIRROR_FILE)? == of_standby);

    eventually("the standby's finding", LIMIT, || async {
        Ok(desk.run("status --cluster berlin", 1).await?.to_string().find("users_missing"))
    })
    .await?;
    let status = desk.run("status --cluster vault --wait", 0).await?;
    ensure!(
        !["users_missing", "cannot_fence"].iter().any(|code| status.to_string().contains(code)),
        "{status:#}"
    );
    Ok(())
}

fn rest_of_line<'a>(screen: &'a str, words: &str) -> Result<&'a str> {
    let rest = screen.split_once(words).and_then(|(_, rest)| rest.lines().next());
    rest.with_context(|| format!("no {words} in {screen}"))
}

#[tokio::test]
async fn a_changed_password_follows_until_a_topic_has_failed_over() -> Result<()> {
    let (_slots, _paris, berlin, desk) = start(small_cluster().with_scram_user(SHA_512, "shop")).await?;
    desk.run(INIT, 0).await?;
    let connect = format!("{CONNECT} --kafka-metadata __cluster_metadata-0");
    for (password, action) in [("first", "import"), ("second", "replace")] {
        desk.copy_metadata(password)?;
        let told = desk.run(&connect, 0).await?;
        ensure!(told["steps"].to_string().contains(action), "{told}");
        await_login(&berlin, "shop", password).await?;
    }
    desk.await_ready().await?;
    assert_eq!(desk.run(&connect, 0).await?["changed"], 0);

    desk.run("mirror failover --cluster berlin --topic secret --yes", 0).await?;
    desk.copy_metadata("third")?;
    let screen = desk.screen(&connect).await?;
    ensure!(!screen.contains("Nothing to change"), "{screen}");
    await_login(&berlin, "shop", "second").await?;
    let import = rest_of_line(&screen, "To take Kafka's, run: kagami ")?;
    let preview = desk.screen(&format!("{import} --dry-run")).await?;
    let flags = rest_of_line(&preview, "To leave them out, add: ")?;
    assert_eq!(flags, "--exclude-user kagami-berlin");
    desk.run(&format!("{import} {flags} --yes"), 0).await?;
    await_login(&berlin, "shop", "third").await
}

#[tokio::test]
async fn wrong_topics_are_refused_in_the_plan_and_a_failover_names_the_second_mirror() -> Result<()> {
    let (_slots, paris, _berlin, desk) = start(small_cluster()).await?;
    desk.run(&format!("{INIT} --topic orders-1"), 0).await?;
    let file = desk.read("berlin.toml")?;
    let add_mirror = |topic: &str| {
        desk.write("berlin.toml", &format!("{file}\n[mirrors.crm]\nsource = 'paris'\ntopics = ['{topic}']\n"))
    };
    for (topic, why) in [("secrte", "no topic secrte"), ("ord.*", "both crm and dr would copy orders-1")] {
        add_mirror(topic)?;
        desk.refuses(why).await?;
        ensure!(desk.screen(&format!("{CONNECT} --dry-run --force")).await?.contains(why));
    }
    ensure!(desk.read(MIRROR_FILE).is_err() && acls::list(&paris).await?.is_empty());
    add_mirror("secret")?;
    desk.connect().await?;
    desk.await_ready().await?;

    let first = desk.screen("mirror failover --cluster berlin --mirror dr --all --yes").await?;
    let advice = rest_of_line(&first, "If its clients move too, run: kagami ")?;
    ensure!(advice.contains("--mirror crm"), "{first}");
    let second = desk.screen(advice).await?;
    ensure!(!second.contains("still has read-only"), "{second}");
    Ok(())
}

#[tokio::test]
async fn a_trial_is_granted_only_the_copying_and_revokes_nothing() -> Result<()> {
    let (_slots, paris, berlin, desk) = start(small_cluster()).await?;
    desk.client_file("clusters/berlin-trial.properties", &berlin, Protocol::SaslSsl, "admin")?;
    acls::set(&paris, &[Acl::allow("User:kagami-berlin", Operation::Read, Resource::Topic("secret"))])
        .await?;
    desk.run(&format!("{INIT} --topic orders-1 --allow copy,fence"), 0).await?;
    desk.run(&format!("{CONNECT} --trial"), 0).await?;
    ensure!(
        may(&paris, Operation::Read, "secret").await?
            && !may(&paris, Operation::AlterConfigs, "orders-1").await?
    );
    desk.await_ready().await
}

#[tokio::test]
async fn without_scram_the_operator_brings_the_mirrors_certificate() -> Result<()> {
    let (_slots, paris, _berlin, desk) = start(small_cluster()).await?;
    desk.client_file("admin.properties", &paris, Protocol::Ssl, "admin")?;
    desk.run(INIT, 0).await?;
    desk.refuses(&format!("write its client file to {MIRROR_FILE}, and set `user`")).await?;
    desk.client_file(MIRROR_FILE, &paris, Protocol::Ssl, "alice")?;
    desk.edit("[source]", "[source]\nuser = 'alice'")?;
    let other_use = [Acl::allow("User:alice", Operation::AlterConfigs, Resource::Topic("secret"))];
    acls::set(&paris, &other_use).await?;
    desk.connect().await?;
    ensure!(acls::list(&paris).await?.contains(&other_use[0]));
    desk.await_ready().await
}

#[tokio::test]
async fn connect_locks_nobody_out_of_a_source_that_allows_everyone() -> Result<()> {
    let (_slots, paris, _berlin, desk) =
        start(small_cluster().with("allow.everyone.if.no.acl.found", "true")).await?;
    acls::set(&paris, &[Acl::allow("User:bob", Operation::Read, Resource::Topic("secret"))]).await?;
    desk.run(INIT, 0).await?;
    desk.connect().await?;
    ensure!(acls::list(&paris).await?.iter().all(|acl| &*acl.name == "secret"));
    assert_eq!(paris.client(acls::SASL, "alice")?.produce("orders-1", 0, batch(&["a"])).await?.error_code, 0);
    ensure!(desk.connect().await?.is_empty());

    // Apache Kafka hides the setting, so the mirror keeps what the command has found out.
    const KEY: &str = "mirror.acl.source.allows.everyone";
    desk.run(&format!("mirror alter --cluster berlin --mirror dr --config {KEY}=false"), 0).await?;
    eventually("the step that corrects the key", LIMIT, || async {
        let told = desk.run(CONNECT, 0).await?;
        ensure!(told["steps"].to_string().contains(&format!("{KEY}=true")), "{told}");
        Ok(Some(()))
    })
    .await?;

    // The standby would refuse all clients of the open topic.
    eventually("the finding", LIMIT, || async {
        Ok(desk.run("status --cluster berlin", 0).await?.to_string().find("source_allows_everyone"))
    })
    .await?;
    desk.await_ready().await?;
    Ok(())
}

#[tokio::test]
async fn a_source_without_security_gets_no_user_and_no_acl() -> Result<()> {
    let (_slots, paris, _berlin, desk) = start(SecuredSpec::new(1, 1)).await?;
    desk.write("admin.properties", "")?;
    desk.run(INIT, 2).await?;
    desk.run(&format!("{INIT} --bootstrap-server {}", paris.bootstrap(Protocol::Plaintext)), 0).await?;
    assert_eq!(desk.connect().await?, ["write", "create", "set", "set"]);
    desk.await_ready().await?;
    ensure!(desk.connect().await?.is_empty());
    Ok(())
}
