//! The checks of `mirror create` at a source that asks for a login and for rights.

use anyhow::{Result, ensure};
use common::security::acl::{Operation, Resource};
use kagami_tests::eventually::eventually;
use kagami_tests::secured::mirror::{SecuredMirror, admin, rights};
use kagami_tests::secured::{Protocol, Secured, SecuredSpec, jaas};
use kagami_tests::sites::Sites;
use kagami_tests::{acls, json_schema};
use serde_json::Value;

use crate::support::{LIMIT, slots};

#[tokio::test]
async fn case_02_a_missing_right_is_named_and_a_repeated_create_compares_the_password() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1));
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    let remedy = mirror.remedy_for_one_missing_right().await?;
    assert!(
        remedy.ends_with("--allow-principal User:alice --operation DescribeConfigs --topic orders"),
        "{remedy}"
    );
    mirror.grant(&[(Operation::DescribeConfigs, Resource::Topic("orders"))]).await?;
    mirror.await_check("ok", "User:alice").await?;
    SecuredMirror { name: "hidden", ..mirror }.await_check("failed", "may not READ on hidden").await?;

    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.command(&["mirror", "describe"]).await?;
    let address = source.bootstrap(Protocol::SaslSsl);
    let login = |user| source.scram_settings(Protocol::SaslSsl, "PLAIN", user);
    let mut wrong = login("alice")?;
    wrong.insert("sasl.jaas.config".to_owned(), jaas("PLAIN", "alice", "a-guess"));
    for (settings, code, says) in [
        (login("alice")?, 0, "exists already"),
        (login("bob")?, 1, "use mirror alter"),
        (wrong, 1, "the password"),
    ] {
        let file = mirror.file(&settings)?;
        let create =
            ["mirror", "create", "--mirror", "orders", "--source", &address, "--mirror-config", &file];
        let outcome = here.kagami("admin", &create).await?;
        let said = format!("{outcome:?}");
        ensure!(outcome.code == code && said.contains(says) && !said.contains("a-guess"), "{said}");
    }

    let acl = "--principal User:alice --cluster --operation describe";
    for (verb, end) in
        [("acl list", ""), ("acl remove", " --dry-run"), ("acl add", " --dry-run"), ("acl add", "")]
    {
        let printed = acls::kagami(&source, &format!("{verb} {acl} -o json{end}")).await?;
        assert!(printed.contains("kafka-cluster"), "{printed}");
        json_schema::check(verb, &serde_json::from_str(&printed)?);
    }
    let by_alice = format!("acl add {acl} --dry-run");
    let refused = source.kagami("alice", &by_alice.split(' ').collect::<Vec<_>>()).await?;
    ensure!(refused.errors.contains("lacks the permission ALTER"), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn alter_asks_a_person_before_it_stores_a_password_that_the_source_rejects() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1), SecuredSpec::new(1, 1));
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    let good = source.scram_settings(Protocol::SaslSsl, "PLAIN", "alice")?;
    let mut mistyped = good.clone();
    mistyped.insert("sasl.jaas.config".to_owned(), jaas("PLAIN", "alice", "a-typo"));
    let sites = Sites::without_clusters()?;
    let alter = format!(
        "mirror alter --mirror orders --bootstrap-server {} --command-config {} --mirror-config {}",
        here.bootstrap(Protocol::SaslSsl),
        here.command_config(Protocol::SaslSsl, "admin")?.display(),
        mirror.file(&mistyped)?
    );
    let mut asking = sites.spawn_on_terminal(&alter)?;
    asking.await_text("Type the mirror's name").await?;
    asking.type_keys("no\n").await?;
    assert_eq!(asking.finish().await?.code, 1);

    // The first script still finds the old password, and the second one finds the typo.
    for words in
        ["accepts the present credentials. With this change, copying will stop", "present ones either"]
    {
        let told = sites.run(&alter).await?;
        ensure!(told.code == 0 && told.errors.contains(words) && !told.errors.contains("a-typo"), "{told:?}");
    }
    mirror.file(&good)?;
    let told = sites.run(&alter).await?;
    ensure!(told.code == 0 && !told.errors.contains("warning"), "{told:?}");

    mistyped.retain(|key, _| key == "sasl.jaas.config");
    mirror.file(&mistyped)?;
    let told = sites.run(&alter).await?;
    ensure!(told.code == 0 && told.errors.contains("give the whole client file"), "{told:?}");
    Ok(())
}

#[tokio::test]
async fn alter_asks_a_person_before_it_stores_a_user_who_may_not_read_the_topics() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1));
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    admin(&source)?.create_topic("orders", 1, 1, &[]).await?;
    mirror.grant(&rights("orders")).await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;
    let login = |user| source.scram_settings(Protocol::SaslSsl, "PLAIN", user);
    let sites = Sites::without_clusters()?;
    let alter = format!(
        "mirror alter --mirror orders --bootstrap-server {} --command-config {} --mirror-config {}",
        here.bootstrap(Protocol::SaslSsl),
        here.command_config(Protocol::SaslSsl, "admin")?.display(),
        mirror.file(&login("bob")?)?
    );
    let mut asking = sites.spawn_on_terminal(&alter)?;
    asking.await_text("Type the mirror's name").await?;
    asking.type_keys("no\n").await?;
    assert_eq!(asking.finish().await?.code, 1);
    let told = sites.run(&alter).await?;
    ensure!(told.code == 0 && told.errors.contains("may not READ on orders"), "{told:?}");

    mirror.file(&login("alice")?)?;
    let told = sites.run(&alter).await?;
    ensure!(told.code == 0 && !told.errors.contains("warning"), "{told:?}");
    Ok(())
}

/// Waits until the status ends with 0, and `cannot_fence` has so many commands. Gives them from `--principal` on.
async fn await_grants(here: &Secured, wanted: usize) -> Result<Vec<String>> {
    eventually("the commands that permit a fence", LIMIT, || async {
        let status: Value = serde_json::from_str(&acls::kagami(here, "status -o json").await?)?;
        let found =
            status["findings"].as_array().into_iter().flatten().find(|one| one["code"] == "cannot_fence");
        let commands = found.and_then(|one| one["remedy"].as_array()).into_iter().flatten();
        let grants = Vec::from_iter(commands.map(|command| {
            let words = command["arguments"].as_array().into_iter().flatten().filter_map(Value::as_str);
            Vec::from_iter(words.skip_while(|word| *word != "--principal")).join(" ")
        }));
        ensure!(grants.len() == wanted && found.is_some() == (wanted > 0), "{status}");
        ensure!(found.is_none_or(|one| one.to_string().contains("source's administrator")), "{status}");
        Ok(Some(grants))
    })
    .await
}

#[tokio::test]
async fn status_and_drill_warn_until_a_kagami_source_permits_the_fence() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1).with_authorizer());
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    admin(&source)?.create_topic("orders", 1, 1, &[]).await?;
    mirror.grant(&rights("orders")).await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;
    await_grants(&here, 2).await?;
    let drill = acls::kagami(&here, "mirror drill --for 1s --yes").await?;
    ensure!(drill.contains("cannot_fence"), "{drill}");

    for grant in await_grants(&here, 2).await? {
        let grant = grant.replace("MIRROR_USER", "User:alice").replace("TOPIC", "orders");
        acls::kagami(&source, &format!("acl add {grant}")).await?;
    }
    await_grants(&here, 0).await.map(drop)
}

#[tokio::test]
async fn a_source_that_denies_reading_is_not_called_unreachable_and_the_printed_grant_helps() -> Result<()> {
    let (source, here) = (SecuredSpec::new(1, 1).with_authorizer(), SecuredSpec::new(1, 1).with_authorizer());
    let _room = slots::take(&[&source.cluster, &here.cluster]).await?;
    let (source, here) = tokio::try_join!(Secured::start(source), Secured::start(here))?;
    let mirror = SecuredMirror { source: &source, here: &here, name: "orders" };
    admin(&source)?.create_topic("orders", 1, 1, &[]).await?;
    mirror.grant(&rights("orders")).await?;
    mirror.create(Protocol::SaslSsl, "PLAIN").await?;
    mirror.add().await?;
    mirror.copies().await?;
    acls::kagami(&source, "acl remove --principal User:alice --topic orders --operation read").await?;
    // A silent source counts as unreachable after 5 s.
    eventually("a denial of 7 s", LIMIT, || async {
        let rows: Value = serde_json::from_str(&mirror.command(&["mirror", "describe", "--json"]).await?)?;
        Ok((rows[0]["source_answered_ms_ago"].as_i64() > Some(7_000)).then_some(()))
    })
    .await?;

    let preview = mirror.command(&["mirror", "failover", "--all", "--dry-run"]).await?;
    ensure!(!preview.contains("unreachable") && preview.contains("denies the mirror"), "{preview}");
    let page = here.kagami("admin", &["status"]).await?.output;
    ensure!(page.contains("ACCESS DENIED") && !page.to_lowercase().contains("unreachable"), "{page}");
    let status: Value = serde_json::from_str(&here.kagami("admin", &["status", "-o", "json"]).await?.output)?;
    let findings = status["findings"].as_array().into_iter().flatten();
    let denied = findings.filter(|one| one["code"] == "source_denies");
    let words = denied.filter_map(|one| one["remedy"][0]["arguments"].as_array()).flatten();
    let grant = Vec::from_iter(words.filter_map(Value::as_str).skip_while(|word| *word != "--principal"));
    acls::kagami(&source, &format!("acl add {}", grant.join(" ").replace("MIRROR_USER", "User:alice")))
        .await?;
    mirror.copies().await?;
    eventually("a healthy status", LIMIT, || async { acls::kagami(&here, "status").await.map(Some) })
        .await
        .map(drop)
}
