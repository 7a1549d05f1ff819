//! One accident at a time. `KAGAMI_CASES=REGEX` chooses them by name.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use common::security::acl::{Acl, Filter, Operation, Resource, wire};
use protocol::Response;
use protocol::messages::DeleteAclsRequest;
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use super::{COMPACT, advice_in, dump, ensure_table, line, machine_for, moment, put, revert};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::backup_run::cases::{DATA, create_again};
use crate::interop::backup_run::{LIMIT, Machine, STORE, said, stop};
use crate::interop::restore::{Case, run_cases};
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::rights::requests::create_acls;

pub async fn run() -> Result<()> {
    let spec = ClusterSpec::new(0, 1)
        .with("broker.session.timeout.ms", "30000")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("log.cleaner.backoff.ms", "200")
        .with("super.users", "User:ANONYMOUS");
    let kafka = RealKafka::start_as("4.4.0", &spec).await?;
    let side = Side::new(&kafka.bootstrap());
    let cases: [Case<'_>; 11] = [
        ("keys", Box::pin(only_the_accident_is_taken_back_and_so_can_the_revert_be(&side))),
        ("created", Box::pin(created_keys_go_only_on_request_and_excepted_keys_stay(&side))),
        ("hidden", Box::pin(a_write_that_a_correction_hides_returns_also_after_a_kill(&side))),
        ("wiped", Box::pin(the_check_prints_the_revert_of_a_wiped_table(&side))),
        ("refusals", Box::pin(a_topic_whose_keys_cannot_be_followed_is_refused(&side))),
        ("event-times", Box::pin(a_time_that_the_timestamps_cannot_place_is_refused(&side))),
        ("erased", Box::pin(a_key_whose_tombstone_was_cleaned_returns_only_with_consent(&side))),
        ("registry", Box::pin(the_log_of_a_schema_registry_is_appended_whole(&side))),
        ("group", Box::pin(a_group_gets_its_earlier_offsets(&side))),
        ("acls", Box::pin(deleted_acls_return_and_a_later_revocation_stays(&side))),
        ("dump", Box::pin(dump::equals_kcat_and_names_damage(&side))),
    ];
    run_cases(cases).await
}

/// Creates a table, and takes it into a point.
async fn begin(kafka: &Side, topic: &str, partitions: i32, pairs: &str) -> Result<Machine> {
    let machine = machine_for(kafka, &format!("{topic}.*"))?;
    kafka.client().create_topic(topic, partitions, 1, &[COMPACT]).await?;
    put(kafka, topic, 0, pairs).await?;
    machine.once(DATA, "", 0).await.map(|_| machine)
}

/// Returns the flags for the window.
async fn accident(kafka: &Side, topic: &str, pairs: &str) -> Result<String> {
    let since = moment().await;
    put(kafka, topic, 0, pairs).await?;
    Ok(format!("--topic {topic} --since {since} --until {}", moment().await))
}

async fn only_the_accident_is_taken_back_and_so_can_the_revert_be(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "customers";
    let machine = begin(kafka, TOPIC, 2, "ada=1 bob=1 cy=1 dan=1 eve=1").await?;
    put(kafka, TOPIC, 0, "ada=2").await?;
    put(kafka, TOPIC, 1, "zoe=1").await?;
    let window = accident(kafka, TOPIC, "ada=bad bob cy=bad dan=bad new=bad").await?;
    put(kafka, TOPIC, 0, "cy=good").await?;
    let refusal = said(machine.sites.run(&line(&format!("{window} --yes"))).await?, 1)?;
    ensure!(refusal.contains("with --once"), "{refusal}");
    machine.once(DATA, "", 0).await?;
    put(kafka, TOPIC, 0, "dan").await?;

    let history = dump::lines(&machine, &format!("--topic {TOPIC} --key ada --all-points")).await?;
    ensure!(history.iter().map(|it| &it["value"]).eq(["1", "2", "bad"]), "{history:?}");
    let open = window.split(" --until").next().unwrap_or_default();
    said(machine.sites.run(&line(&format!("{open} --yes"))).await?, 2)?;
    let plan = revert(&machine, &format!("{window} --dry-run")).await?;
    let counts = ["returning", "returning_deleted", "kept", "created"].map(|it| &plan["revert"]["keys"][it]);
    ensure!(counts == [2, 1, 2, 1], "{plan}");
    let bad = "ada=bad cy=good eve=1 new=bad zoe=1";
    ensure_table(kafka, TOPIC, bad).await?;

    let preview = machine.sites.kagami(&line(&format!("{window} --dry-run"))).await?;
    let fixed = format!("{} --yes", advice_in(&preview)?);
    let result = machine.sites.kagami(&fixed).await?;
    ensure_table(kafka, TOPIC, "ada=2 bob=1 cy=good eve=1 new=bad zoe=1").await?;
    let end = kafka.end(TOPIC, 0).await?;
    machine.sites.kagami(&fixed).await?;
    revert(&machine, &format!("{window} --yes")).await?;
    ensure!(kafka.end(TOPIC, 0).await? == end, "a repetition has appended records");

    machine.once(DATA, "", 0).await?;
    machine.sites.kagami(&format!("{} --yes", advice_in(&result)?)).await?;
    ensure_table(kafka, TOPIC, bad).await
}

async fn created_keys_go_only_on_request_and_excepted_keys_stay(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "created";
    let machine = begin(kafka, TOPIC, 2, "ada=1 éva=1").await?;
    put(kafka, TOPIC, 1, "zoe=1").await?;
    // A wrong partitioner has written zoe.
    let window = accident(kafka, TOPIC, "ada éva new=bad zoe=bad").await?;
    machine.once(DATA, "", 0).await?;
    fs::write(machine.sites.directory().join("erased.txt"), "\u{feff}éva\r\n")?;
    let told = revert(&machine, &format!("{window} --except-keys erased.txt --delete-created --yes")).await?;
    let keys = Vec::from_iter(kafka.table(TOPIC, 0).await?.into_keys());
    ensure!(told["appended"] == 2 && keys == ["ada", "zoe"], "{keys:?} after {told}");
    fs::write(machine.sites.directory().join("erased.txt"), b"ada\n\xe9va\n")?;
    let refusal = machine.sites.run(&line(&format!("{window} --except-keys erased.txt --yes"))).await?;
    ensure!(said(refusal, 2)?.contains("line 2 is not UTF-8"), "a key in Latin-1 would have returned");
    Ok(())
}

async fn a_write_that_a_correction_hides_returns_also_after_a_kill(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "hidden";
    let machine = begin(kafka, TOPIC, 1, "ada=1 bob=1").await?;
    let faults = machine.sites.faults();
    for (good, is_killed) in [("ada=2", false), ("ada=3", true)] {
        let command = line(&format!("{} --yes", accident(kafka, TOPIC, "ada=bad bob=bad").await?));
        machine.once(DATA, "", 0).await?;
        faults.hold("revert.append")?;
        faults.hold("revert.appended")?;
        let running = machine.sites.spawn(&command)?;
        faults.reached("revert.append").await?;
        put(kafka, TOPIC, 0, good).await?;
        faults.release("revert.append")?;
        faults.reached("revert.appended").await?;
        if is_killed {
            stop(running, "KILL").await?;
            faults.release("revert.appended")?;
            ensure_table(kafka, TOPIC, "ada=2 bob=1").await?;
            machine.sites.kagami(&command).await?;
        } else {
            faults.release("revert.appended")?;
            said(running.finish().await?, 0)?;
        }
        ensure_table(kafka, TOPIC, &format!("{good} bob=1")).await?;
    }
    Ok(())
}

async fn the_check_prints_the_revert_of_a_wiped_table(kafka: &Side) -> Result<()> {
    let keys = |value: &str| Vec::from_iter((100..300).map(|key| format!("{key}{value}"))).join(" ");
    for (topic, policy) in [("wiped-keys", "compact"), ("wiped-log", "compact,delete")] {
        let machine = begin(kafka, topic, 1, &keys("=1")).await?;
        kafka.set_configs(topic, &[("cleanup.policy", Some(policy))]).await?;
        machine.once(DATA, "", 0).await?;
        match policy {
            "compact" => put(kafka, topic, 0, &keys("")).await?,
            _ => kafka.delete_records(topic, 0, 200).await?,
        }
        machine.once(DATA, "", 0).await?;
        put(kafka, topic, 0, "100=2").await?;
        let told = machine.check("", 1).await?;
        let command = told.lines().find(|it| it.contains("  kagami revert ")).context(told.clone())?;
        machine.sites.kagami(&format!("{} --yes", advice_in(command)?)).await?;
        ensure_table(kafka, topic, &keys("=1").replacen("100=1", "100=2", 1)).await?;
    }
    Ok(())
}

async fn a_topic_whose_keys_cannot_be_followed_is_refused(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "refused";
    let machine = begin(kafka, TOPIC, 1, "ada=1").await?;
    let command = line(&format!("{} --yes", accident(kafka, TOPIC, "ada=bad").await?));
    let is_refused = async |words: &str| {
        machine.once(DATA, "", 0).await?;
        let told = said(machine.sites.run(&command).await?, 1)?;
        ensure!(told.contains(words), "{told}");
        Ok(())
    };
    kafka.grow(TOPIC, 2).await?;
    is_refused("gained partitions").await?;
    ensure_table(kafka, TOPIC, "ada=bad").await?;
    create_again(kafka, TOPIC).await?;
    is_refused("is not compacted").await?;
    kafka.set_configs(TOPIC, &[(COMPACT.0, Some(COMPACT.1))]).await?;
    is_refused("created again").await
}

async fn a_time_that_the_timestamps_cannot_place_is_refused(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "replayed";
    let machine = begin(kafka, TOPIC, 1, "ada=1").await?;
    let since = moment().await;
    kafka
        .write_batch(TOPIC, 0, BatchBuilder::new().record(1_000, Some(b"ada"), Some(b"bad")).build())
        .await?;
    let command = line(&format!("--topic {TOPIC} --since {since} --until {} --yes", moment().await));
    machine.once(DATA, "", 0).await?;
    let told = said(machine.sites.run(&command).await?, 1)?;
    ensure!(told.contains("event times"), "{told}");
    machine
        .sites
        .kagami(&format!("{} --yes", advice_in(&told)?.replace("--since 0:2", "--since 0:1")))
        .await?;
    ensure_table(kafka, TOPIC, "ada=1").await
}

async fn a_key_whose_tombstone_was_cleaned_returns_only_with_consent(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "erased";
    let machine = begin(kafka, TOPIC, 1, "ada=1 eve=1").await?;
    let command = line(&format!("{} --yes", accident(kafka, TOPIC, "ada=bad").await?));
    put(kafka, TOPIC, 0, "eve").await?;
    let eager = [("delete.retention.ms", "0"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    kafka.set_configs(TOPIC, &eager.map(|(key, value)| (key, Some(value)))).await?;
    eventually("the cleaner has removed the tombstone", LIMIT, || async {
        put(kafka, TOPIC, 0, "other=1").await?;
        Ok(kafka.records(TOPIC, 0, 0).await?.iter().all(|it| it.key.as_deref() != Some("eve")).then_some(()))
    })
    .await?;
    machine.once(DATA, "", 0).await?;
    let told = said(machine.sites.run(&command).await?, 1)?;
    ensure!(told.contains("deleted later"), "{told}");
    fs::write(machine.sites.directory().join("erased.txt"), "eve")?;
    machine.sites.kagami(&format!("{command} --except-keys erased.txt")).await?;
    ensure_table(kafka, TOPIC, "ada=1 other=1").await
}

async fn the_log_of_a_schema_registry_is_appended_whole(kafka: &Side) -> Result<()> {
    const TOPIC: &str = "_schemas";
    let key = |kind: &str, subject: &str| json!({ "keytype": kind, "subject": subject });
    let schema = |subject: &str, id: i32| {
        format!("{}={}", key("SCHEMA", subject), json!({ "subject": subject, "id": id, "schema": subject }))
    };
    let machine = begin(kafka, TOPIC, 1, &format!("{} {}", schema("a", 1), schema("b", 2))).await?;
    let window =
        accident(kafka, TOPIC, &format!("{}={{}} {}", key("DELETE_SUBJECT", "a"), schema("c", 3))).await?;
    machine.once(DATA, "", 0).await?;
    for _ in 0..2 {
        revert(&machine, &format!("{window} --yes")).await?;
        let appended = kafka.records(TOPIC, 0, 4).await?.into_iter();
        let appended = Vec::from_iter(appended.filter_map(|it| Some(format!("{}={}", it.key?, it.value?))));
        ensure!(appended == [schema("a", 1), schema("b", 2), schema("c", 3)], "{appended:?}");
    }
    Ok(())
}

async fn a_group_gets_its_earlier_offsets(kafka: &Side) -> Result<()> {
    const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "orders" };
    let machine = machine_for(kafka, BILLING.topic)?;
    kafka.client().create_topic(BILLING.topic, 2, 1, &[]).await?;
    kafka.write(BILLING.topic, 0, "order", 10).await?;
    BILLING.commit(kafka.client(), 4, -1).await?;
    machine.once(DATA, "", 0).await?;
    let flags = format!("--group billing --since {}", moment().await);
    BILLING.commit(kafka.client(), 10, -1).await?;
    machine.once(DATA, "", 0).await?;
    let saved = dump::lines(&machine, "--groups").await?;
    ensure!(saved.iter().any(|it| it["group"] == "billing" && it["offset"] == 10), "{saved:?}");

    let told = revert(&machine, &format!("{flags} --yes")).await?;
    ensure!(told["revert"]["read_again"] == 6 && told["revert"]["skipped"] == 0, "{told}");
    BILLING.becomes(kafka.client(), 4).await?;
    machine
        .sites
        .kagami(&format!("group delete billing --bootstrap-server {} --yes", kafka.bootstrap))
        .await?;
    revert(&machine, &format!("{flags} --yes")).await?;
    BILLING.becomes(kafka.client(), 4).await?;

    // Its first offset in the second partition comes after the point.
    kafka.write(BILLING.topic, 1, "late", 3).await?;
    let mut consumer = tokio::process::Command::new("kcat");
    consumer.args([
        "-b",
        &kafka.bootstrap,
        "-q",
        "-f",
        "",
        "-X",
        "auto.offset.reset=earliest",
        "-G",
        "billing",
    ]);
    let mut reading = tokio::process::Command::new("kcat");
    reading.args(consumer.as_std().get_args()).args(["-e", BILLING.topic]);
    ensure!(reading.status().await?.success(), "kcat has failed");
    let told = revert(&machine, &format!("{flags} --yes")).await?;
    ensure!(told["revert"]["read_again"] == 9, "{told}");

    consumer.arg(BILLING.topic);
    let consumer = consumer.kill_on_drop(true).spawn()?;
    let dry_run = line(&format!("{flags} --dry-run"));
    machine.sites.run_until(&dry_run, |told| told.code == 1 && told.errors.contains("has members")).await?;
    drop(consumer);
    Ok(())
}

async fn deleted_acls_return_and_a_later_revocation_stays(kafka: &Side) -> Result<()> {
    let of = |users: &str| {
        let allow = |user| Acl::allow(&format!("User:{user}"), Operation::Read, Resource::Topic("salaries"));
        Vec::from_iter(users.chars().map(allow))
    };
    let becomes = async |users: &str| {
        eventually(&format!("the ACLs of {users}"), LIMIT, || async {
            let Response::DescribeAcls(told) =
                kafka.client().call_any(Filter::default().listing().into(), 3).await?
            else {
                bail!("the answer to another request")
            };
            let mut found = wire::listed(&told).map(|it| Ok(it?.acl)).collect::<Result<Vec<_>>>()?;
            found.sort();
            ensure!(found == of(users), "{found:?}");
            Ok(Some(()))
        })
        .await
    };
    let machine = machine_for(kafka, "salaries")?;
    let change = async |deleted: &str, added: &str, result: &str| {
        let filters = of(deleted).iter().map(|acl| Filter::exactly(acl).deletion()).collect();
        kafka.client().call_any(DeleteAclsRequest::default().with_filters(filters).into(), 3).await?;
        kafka.client().call_any(create_acls(&of(added)).into(), 3).await?;
        becomes(result).await?;
        machine.once(DATA, "", 0).await
    };
    kafka.client().create_topic("salaries", 1, 1, &[]).await?;
    change("", "abcd", "abcd").await?;
    let since = moment().await;
    // No point tells whether this deletion came before the window.
    change("a", "", "bcd").await?;
    change("b", "x", "cdx").await?;
    let flags = format!("--acls --since {since} --until {}", moment().await);
    machine.once(DATA, "", 0).await?;
    change("c", "", "dx").await?;
    ensure!(dump::lines(&machine, "--acls").await?.len() == 2, "the dump has other ACLs");

    let told = revert(&machine, &format!("{flags} --yes")).await?;
    let lengths =
        ["returning", "created", "unplaced"].map(|it| told["revert"]["acls"][it].as_array().map(Vec::len));
    ensure!(lengths == [Some(1); 3], "{told}");
    becomes("bdx").await?;
    let preview = machine.sites.kagami(&line(&format!("{flags} --dry-run"))).await?;
    machine.sites.kagami(&format!("{} --delete-created --yes", advice_in(&preview)?)).await?;
    becomes("abd").await?;

    machine.once(DATA, "", 0).await?;
    let point = machine.sites.json(&format!("backup check {STORE}")).await?.1["point"].clone();
    kafka.client().call_any(create_acls(&of("y")).into(), 3).await?;
    becomes("abdy").await?;
    let command = line(&format!("--acls --since {point} --delete-created --yes"));
    let refusal = said(machine.sites.run(&command).await?, 1)?;
    let until =
        refusal.split_once("--until ").and_then(|it| it.1.split(". ").next()).context(refusal.clone())?;
    machine.once(DATA, "", 0).await?;
    machine.sites.kagami(&format!("{command} --until {until}")).await?;
    becomes("abd").await?;
    let configs = machine.sites.kagami(&format!("backup dump {STORE} --configs")).await?;
    ensure!(serde_json::from_str::<Value>(&configs)?["topic"] == "salaries", "{configs}");
    Ok(())
}
