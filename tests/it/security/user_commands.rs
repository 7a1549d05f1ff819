//! `kagami user` and `kagami quota`, and the two ways in which users move without their passwords.

use anyhow::{Result, ensure};
use common::security::acl::{Acl, Operation, Resource};
use common::security::sasl::{Credentials, ScramHash, Stretch};
use kagami_tests::acls::{self, kagami, small_cluster};
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::remedy::{await_command, await_repair, paste};
use kagami_tests::secured::{Access, Protocol, Secured, dialer_of, jaas};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use crate::support::{LIMIT, slots};

const SHA_512: &str = "SCRAM-SHA-512";

/// The exit code, and the output of `user VERB` or `quota VERB`, which fits its schema.
async fn run(cluster: &Access, user: &str, line: &str) -> Result<(i32, Value)> {
    let words: Vec<&str> = line.split(' ').chain(["--json"]).collect();
    let told = cluster.kagami(user, &words).await?;
    let value = serde_json::from_str(&told.output)?;
    json_schema::check(&words[..2].join(" "), &value);
    Ok((told.code, value))
}

async fn await_listed(cluster: &Access, line: &str, wanted: Value) -> Result<()> {
    eventually(line, LIMIT, || async {
        let (_, listed) = run(cluster, "admin", line).await?;
        ensure!(listed == wanted, "{listed}");
        Ok(Some(()))
    })
    .await
}

pub async fn await_login(cluster: &Access, user: &str, password: &str) -> Result<()> {
    let mut settings = cluster.scram_settings(Protocol::SaslSsl, SHA_512, user)?;
    settings.insert("sasl.jaas.config".to_owned(), jaas(SHA_512, user, password));
    let (dialer, address) = (dialer_of(&settings)?, cluster.address(Protocol::SaslSsl, 1));
    eventually(&format!("{user} with {password}"), LIMIT, || async {
        dialer.connect(&address).await?;
        Ok(Some(()))
    })
    .await
}

/// `verb` is create or alter.
async fn set_password(cluster: &Access, verb: &str, user: &str, password: &str) -> Result<()> {
    let file = cluster.write(&format!("{password}.txt"), &format!("{password}\n"))?;
    let line = format!("user {verb} --user {user} --password-file {}", file.display());
    let (code, told) = run(cluster, "admin", &line).await?;
    ensure!(code == 0, "{told}");
    await_login(cluster, user, password).await
}

#[tokio::test]
async fn an_editor_changes_no_password_in_silence() -> Result<()> {
    let (_slots, here) = super::start(small_cluster()).await?;
    let file = here.write("notepad.txt", "\u{feff}secret\r\n")?;
    let (code, told) =
        run(&here, "admin", &format!("user create --user shop --password-file {}", file.display())).await?;
    ensure!(code == 0, "{told}");
    await_login(&here, "shop", "secret").await?;
    for (text, password, warns) in [("second\r", "second", false), ("third \r\n", "third ", true)] {
        let file = here.write("notepad.txt", text)?.display().to_string();
        let told =
            here.kagami("admin", &["user", "alter", "--user", "shop", "--password-file", &file]).await?;
        ensure!(told.code == 0 && told.errors.contains("ends with a space") == warns, "{told:?}");
        await_login(&here, "shop", password).await?;
    }
    Ok(())
}

/// Kafka's UserScramCredentialRecord, with 8,192 iterations.
pub fn kafka_record(user: &str, password: &str) -> Vec<u8> {
    let stretch = Stretch { hash: ScramHash::Sha512, salt: b"salt".to_vec(), iterations: 8192 };
    let keys = stretch.run(&Credentials::new(user, password)).keys(stretch.hash);
    let compact = |bytes: &[u8]| [&[bytes.len() as u8 + 1][..], bytes].concat();
    let (stored, server) = keys.expose().split_at(64);
    let fields = [compact(user.as_bytes()), vec![2], compact(b"salt"), compact(stored), compact(server)];
    [vec![1, 11, 0], fields.concat(), vec![0, 0, 32, 0, 0]].concat()
}

#[tokio::test]
async fn the_command_manages_users_and_quotas_and_imported_users_keep_their_passwords() -> Result<()> {
    let (_slots, here) = super::start(small_cluster()).await?;
    set_password(&here, "create", "shop", "first").await?;
    set_password(&here, "alter", "shop", "second").await?;
    assert_eq!(run(&here, "admin", "user create --user shop --dry-run").await?.0, 1);
    assert_eq!(run(&here, "admin", "user alter --user shop --password-stdin").await?.0, 2, "empty input");

    set_password(&here, "create", "late", "third").await?;
    let file = here.write("added.txt", "third\n")?.display().to_string();
    let add = ["user", "alter", "--user", "late", "--mechanism", "SCRAM-SHA-256", "--password-file", &file];
    let told = here.kagami("admin", &add).await?;
    ensure!(
        told.output.contains("Added SCRAM-SHA-256 to user late") && !told.errors.contains("old password"),
        "{told:?}"
    );
    let late = |mechanism: &str| json!({ "user": "late", "mechanism": mechanism, "iterations": 4096, "mirror": null });
    let late = json!([late("SCRAM-SHA-256"), late(SHA_512)]);
    await_listed(&here, "user describe --user late", late.clone()).await?;

    let records = ["admin", "billing", "shop"].map(|user| kafka_record(user, "at-kafka"));
    let batch =
        records.iter().fold(BatchBuilder::new(), |batch, value| batch.record(1, None, Some(&value[..])));
    let directory = tempfile::tempdir()?;
    let partition = directory.path().join("__cluster_metadata-0");
    std::fs::create_dir(&partition)?;
    std::fs::write(partition.join("00000000000000000000.log"), batch.build())?;
    let import = format!("user import --kafka-metadata {}", directory.path().display());
    let (code, told) = run(&here, "alice", &import).await?;
    ensure!(code == 1 && told.to_string().contains("CLUSTER_AUTHORIZATION_FAILED"), "{told}");
    let (code, told) = run(&here, "admin", &format!("{import} --exclude-user shpo")).await?;
    ensure!(
        code == 2 && told.to_string().contains("--exclude-user: Kafka's metadata has no user shpo"),
        "{told}"
    );
    for (flags, wanted) in [
        ("--dry-run --exclude-user shop", ["privileged", "added", ""]),
        ("--dry-run", ["privileged", "added", "exists"]),
        ("--yes", ["privileged", "added", "exists"]),
        ("--allow-user shop", ["privileged", "unchanged", "replaced"]),
    ] {
        let (code, told) = run(&here, "admin", &format!("{import} {flags}")).await?;
        let outcomes =
            [0, 1, 2].map(|place: usize| told["credentials"][place]["outcome"].as_str().unwrap_or_default());
        assert_eq!((code, outcomes), (0, wanted), "{flags}");
        assert_eq!(told["only_in_this_cluster"], late, "{flags}");
    }
    assert_eq!(run(&here, "admin", "user delete --user late").await?.0, 0);
    await_login(&here, "shop", "at-kafka").await?;
    assert_eq!(run(&here, "admin", "user delete --user shop").await?.0, 0);
    let billing = json!([{ "user": "billing", "mechanism": SHA_512, "iterations": 8192, "mirror": null }]);
    await_listed(&here, "user list", billing).await?;

    for clients in ["--user shop --default-client-id", "--default-user"] {
        let line = format!("quota set {clients} --config request_percentage=2.5");
        assert_eq!(run(&here, "admin", &line).await?.0, 0);
    }
    let quota = |entity: Value| json!([{ "entity": entity, "key": "request_percentage", "value": 2.5 }]);
    await_listed(&here, "quota describe --default-user", quota(json!({ "user": null }))).await?;
    assert_eq!(run(&here, "admin", "quota delete --user shop").await?.0, 1, "not exactly these clients");
    assert_eq!(run(&here, "admin", "quota delete --default-user").await?.0, 0);
    await_listed(&here, "quota list", quota(json!({ "user": "shop", "client-id": null }))).await
}

#[tokio::test]
async fn a_mirror_copies_credentials_only_with_tls_and_the_permissions_of_both_clusters() -> Result<()> {
    let (source, here) = (small_cluster().with("allow.everyone.if.no.acl.found", "true"), small_cluster());
    let _slots = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    source.client(Protocol::SaslSsl, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    set_password(&source, "create", "shop", "first").await?;
    set_password(&source, "create", "admin", "root").await?;
    let mut settings = source.settings(Protocol::SaslSsl, "alice")?;
    settings.insert("mirror.acl.include".to_owned(), "NONE".to_owned());
    acls::mirror(&here, "admin", source.bootstrap(Protocol::SaslSsl), settings, "orders").await?;

    kagami(&here, "acl add --principal User:bob --mirror dr --operation all").await?;
    let turn_on = "mirror alter --mirror dr --config mirror.users.include=.*";
    let without_tls = "mirror create --force --mirror clear --config mirror.users.include=.* --source";
    for (user, line, why) in [
        ("bob", turn_on.to_owned(), "creates users in this cluster"),
        ("admin", format!("{without_tls} {}", source.cluster.broker_address(1)), "needs SSL or SASL_SSL"),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        eventually(why, LIMIT, || async {
            let told = here.kagami(user, &words).await?;
            ensure!(told.code != 0 && format!("{told:?}").contains(why), "{told:?}");
            Ok(Some(()))
        })
        .await?;
    }
    kagami(&here, turn_on).await?;
    eventually("the lacking permission", LIMIT, || async {
        let told = here.kagami("admin", &["status", "-o", "json"]).await?.output;
        ensure!(
            told.contains("passwords_not_copied") && told.contains("lacks READ on these users"),
            "{told}"
        );
        Ok(Some(()))
    })
    .await?;

    kagami(&source, "acl add --principal User:alice --user-principal * --operation read").await?;
    await_login(&here, "shop", "first").await?;
    let shop = json!([{ "user": "shop", "mechanism": SHA_512, "iterations": 4096, "mirror": "dr" }]);
    await_listed(&here, "user list", shop).await?;
    set_password(&source, "alter", "shop", "second").await?;
    await_login(&here, "shop", "second").await?;
    kagami(&source, "user delete --user shop").await?;
    await_listed(&here, "user list", json!([])).await
}

#[tokio::test]
async fn the_printed_commands_copy_or_create_a_missing_user() -> Result<()> {
    let _slots = slots::take(&[&small_cluster().cluster; 2]).await?;
    let (source, here) = tokio::try_join!(Secured::start(small_cluster()), Secured::start(small_cluster()))?;
    source.client(acls::SASL, "admin")?.create_topic("orders", 1, 1, &[]).await?;
    let reader = |user| Acl::allow(user, Operation::Read, Resource::Topic("orders"));
    acls::set(&source, &["User:shop", "User:till"].map(reader)).await?;
    set_password(&source, "create", "shop", "first").await?;
    let settings = source.settings(Protocol::SaslSsl, "admin")?;
    acls::mirror(&here, "admin", source.bootstrap(Protocol::SaslSsl), settings, "orders").await?;
    paste(&await_command(&here, "users_missing", "mirror alter").await?).await?;
    await_login(&here, "shop", "first").await?;
    await_repair(&here, "users_missing").await?;

    kagami(&here, "mirror alter --mirror dr --config mirror.users.include=shop").await?;
    set_password(&source, "create", "till", "second").await?;
    let create = await_command(&here, "users_missing", "user create").await?.replace(" NAME", " till");
    paste(&format!("echo second | {create} --password-stdin")).await?;
    await_login(&here, "till", "second").await?;
    await_repair(&here, "users_missing").await?;

    // The mirror would not notice a new password of the user that it does not copy.
    await_applications(&here, "unknown", "unavailable").await?;
    kagami(&here, "mirror alter --mirror dr --config mirror.users.exclude=till").await?;
    await_applications(&here, "yes", "password_sync").await
}

async fn await_applications(cluster: &Access, outcome: &str, words: &str) -> Result<()> {
    eventually(outcome, LIMIT, || async {
        let status: Value =
            serde_json::from_str(&cluster.kagami("admin", &["status", "--json"]).await?.output)?;
        let answer = &status["answers"][3];
        ensure!(answer["answer"] == outcome && answer.to_string().contains(words), "{answer}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_switchover_moves_the_newest_password() -> Result<()> {
    // Only a round that the switchover asks for can bring the second password.
    let spec = || {
        small_cluster()
            .with("mirror.metadata.refresh.interval.ms", "3600000")
            .with("broker.session.timeout.ms", "9000")
    };
    let _slots = slots::take(&[&spec().cluster; 2]).await?;
    let (source, here) = tokio::try_join!(Secured::start(spec()), Secured::start(spec()))?;
    let mut client = source.client(acls::SASL, "admin")?;
    client.create_topic("orders", 1, 1, &[]).await?;
    client.await_leaders("orders", 1).await?;
    set_password(&source, "create", "shop", "first").await?;
    let mut settings = source.settings(Protocol::SaslSsl, "admin")?;
    settings.insert("mirror.acl.include".to_owned(), "NONE".to_owned());
    settings.insert("mirror.users.include".to_owned(), "shop".to_owned());
    acls::mirror(&here, "admin", source.bootstrap(Protocol::SaslSsl), settings, "orders").await?;
    await_login(&here, "shop", "first").await?;

    kagami(&here, "acl add --principal User:shop --topic orders --operation read").await?;
    let (from, login) = (source.bootstrap(acls::SASL), source.command_config(acls::SASL, "admin")?);
    let line = format!("mirror switchover --from {from} --from-config {} --max-pause 80s", login.display());
    let dry_run = format!("{line} --dry-run");
    eventually("a healthy copy", LIMIT, || async { kagami(&here, &dry_run).await.map(Some) }).await?;
    set_password(&source, "alter", "shop", "second").await?;
    kagami(&here, &line).await?;
    await_login(&here, "shop", "second").await
}

/// Waits until the status advises `verb` with `first_flag`, and returns that command without its connection flags.
async fn await_advice(cluster: &Access, verb: &str, first_flag: &str) -> Result<String> {
    eventually(verb, LIMIT, || async {
        let told = cluster.kagami("admin", &["status", "-o", "json"]).await?.output;
        let mut commands = told.split('"').filter(|text| text.starts_with(&format!("kagami {verb} ")));
        let flags = commands.find_map(|line| line.find(first_flag).map(|start| line[start..].to_owned()));
        ensure!(flags.is_some(), "{told}");
        Ok(flags.map(|flags| format!("{verb} {}", flags.replace('\'', "").replace(" --dry-run", ""))))
    })
    .await
}

/// Both mirrors copy all access, and `pay` then fails over. `first` is the mirror that gets the users and the quota.
async fn revoke_after_one_team_has_moved(first: &str, second: &str) -> Result<()> {
    let _slots = slots::take(&[&small_cluster().cluster; 2]).await?;
    let (source, here) = tokio::try_join!(Secured::start(small_cluster()), Secured::start(small_cluster()))?;
    let all = [
        Acl::allow("User:till", Operation::Read, Resource::Topic("pay")),
        Acl::allow("User:till", Operation::Read, Resource::Group("tills")),
        Acl::allow("User:till", Operation::Read, Resource::Topic("shop")),
        Acl::allow("User:web", Operation::Write, Resource::Topic("shop")),
        Acl::deny("User:web", Operation::Read, Resource::Topic("shop")),
        Acl::allow("User:web", Operation::Write, Resource::TransactionalId("carts")),
    ];
    acls::set(&source, &all).await?;
    set_password(&source, "create", "web", "first").await?;
    set_password(&source, "create", "till", "first").await?;
    kagami(&source, "quota set --user till --config request_percentage=2.5").await?;
    let quota = json!([{ "entity": { "user": "till" }, "key": "request_percentage", "value": 2.5 }]);
    let mut settings = source.settings(Protocol::SaslSsl, "admin")?;
    settings.insert("mirror.users.include".to_owned(), ".*".to_owned());
    settings.insert("mirror.quotas.include".to_owned(), "*".to_owned());
    settings.insert("mirror.acl.sync.delete.delay.ms".to_owned(), "0".to_owned());
    let file = here.write_settings("mirror.properties", &settings)?.display().to_string();
    let from = source.bootstrap(Protocol::SaslSsl);
    for name in [first, second] {
        let mut client = source.client(acls::SASL, "admin")?;
        client.create_topic(name, 1, 1, &[]).await?;
        client.await_leaders(name, 1).await?;
        let create = format!(
            "mirror create --force --mirror {name} --source {from} --mirror-config {file} --topic {name}"
        );
        kagami(&here, &create).await?;
        eventually("the mirror has copied the ACLs", LIMIT, || async {
            let told = kagami(&here, &format!("mirror describe --mirror {name} --json")).await?;
            ensure!(told.replace(' ', "").contains("\"copied\":6"), "{told}");
            Ok(Some(()))
        })
        .await?;
        await_login(&here, "web", "first").await?;
        await_listed(&here, "quota list", quota.clone()).await?;
    }
    kagami(&here, "mirror failover --mirror pay --all --yes").await?;

    set_password(&source, "alter", "till", "second").await?;
    set_password(&source, "alter", "web", "second").await?;
    await_login(&here, "web", "second").await?;
    let alter = await_advice(&here, "user alter", "--user till").await?;
    let password = here.write("new.txt", "second\n")?;
    kagami(&here, &format!("{alter} --password-file {} --dry-run", password.display())).await?;

    acls::set(&source, &[]).await?;
    for line in ["user delete --user till", "user delete --user web", "quota delete --user till"] {
        kagami(&source, line).await?;
    }
    let advice = [
        await_advice(&here, "acl remove", "--group=tills").await?,
        await_advice(&here, "user delete", "--user till").await?,
        await_advice(&here, "quota delete", "--user till").await?,
    ];
    let till = json!([{ "user": "till", "mechanism": SHA_512, "iterations": 4096, "mirror": first }]);
    await_listed(&here, "user list", till).await?;
    acls::await_exactly(&here, &all[..2]).await?;
    await_listed(&here, "quota list", quota).await?;
    await_login(&here, "till", "first").await?;

    for line in advice {
        kagami(&here, &line).await?;
    }
    acls::await_exactly(&here, &all[..1]).await?;
    await_listed(&here, "user list", json!([])).await?;
    await_listed(&here, "quota list", json!([])).await
}

#[tokio::test]
async fn access_that_a_stopped_mirror_has_copied_is_revoked_or_named() -> Result<()> {
    revoke_after_one_team_has_moved("pay", "shop").await
}

#[tokio::test]
async fn a_cleanup_at_the_old_site_does_not_lock_the_moved_team_out() -> Result<()> {
    revoke_after_one_team_has_moved("shop", "pay").await
}
