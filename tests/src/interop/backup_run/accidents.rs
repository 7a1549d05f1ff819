//! Accidents at Kafka, and what a backup holds of them. A clock that the test sets stands for the days between runs.

use anyhow::{Context, Result, ensure};

use super::cases::{DATA, begin, create_again, ensure_restored};
use super::{ADMIN, LIMIT, Machine, PLAIN, STORE, said, stop, values};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::restore::{Case, run_cases};
use crate::interop::round_trip::Side;
use crate::json_schema;
use crate::kafka::RealKafka;
use crate::s3::{Fault, Rule};

/// Otherwise the retention would explain a loss on a later day.
const FOR_EVER: [(&str, Option<&str>); 1] = [("retention.ms", Some("-1"))];

pub async fn run() -> Result<()> {
    let spec = ClusterSpec::new(0, 1).with("broker.session.timeout.ms", "30000");
    let kafka = RealKafka::start_as("4.4.0", &spec.with("log.cleaner.backoff.ms", "200")).await?;
    let side = Side::new(&kafka.bootstrap());
    let cases: [Case<'_>; 9] = [
        ("held", Box::pin(a_wipe_and_a_recreation_are_held_until_they_are_accepted(&side))),
        ("intended", Box::pin(intended_until_quiets_a_held_topic_for_one_window(&side))),
        ("always", Box::pin(always_accepts_later_incidents_too(&side))),
        ("cleaned", Box::pin(keys_that_vanish_with_their_tombstones_are_an_incident(&side))),
        ("window", Box::pin(the_store_remembers_the_window(&side))),
        ("clock", Box::pin(a_clock_that_is_a_year_ahead_deletes_nothing(&side))),
        ("at-once", Box::pin(a_deletion_and_a_signal_are_followed_by_a_point(&side))),
        ("purge", Box::pin(a_purged_record_is_in_one_of_two_topics(&side))),
        ("unmatched", Box::pin(a_name_that_has_never_matched_fails_the_run_and_the_check(&side))),
    ];
    run_cases(cases).await
}

async fn begin_for_ever(kafka: &Side, topic: &str) -> Result<Machine> {
    let mut machine = begin(kafka, topic).await?;
    machine.arguments += &format!(" --exclude '.*-restored' {PLAIN}");
    kafka.set_configs(topic, &FOR_EVER).await.map(|()| machine)
}

async fn a_wipe_and_a_recreation_are_held_until_they_are_accepted(kafka: &Side) -> Result<()> {
    let machine = begin_for_ever(kafka, "held").await?;
    kafka.client().create_topic("held-schemas", 1, 1, &[("max.message.bytes", "77777")]).await?;
    kafka.write("held-schemas", 0, "schema", 3).await?;
    GroupOffset { group: "registry", topic: "held-schemas" }.commit(kafka.client(), 2, -1).await?;
    machine.once(DATA, "", 0).await?;
    kafka.delete_records("held", 0, 5).await?;
    create_again(kafka, "held-schemas").await?;
    machine.nights(&[0, 10, 20, 30]).await?;
    machine.lose(DATA)?;
    machine.nights(&[40]).await?;

    let (_, listed) = machine.sites.json(&format!("backup list {STORE}")).await?;
    json_schema::check("backup-list", &listed);
    let told = machine.check("", 1).await?;
    let commands = Vec::from_iter(told.lines().filter(|line| line.starts_with("  kagami restore ")));
    ensure!(commands.len() == 2, "{told}");
    for command in commands {
        let (found, is_schemas) =
            (machine.follow(kafka.client(), command).await?, command.contains("schemas"));
        ensure!(
            found == values(&[if is_schemas { ("schema", 3) } else { ("old", 5) }]),
            "{command}: {found:?}"
        );
    }
    let configs = kafka.configs("held-schemas-restored").await?;
    ensure!(configs.get("max.message.bytes").is_some_and(|it| it == "77777"), "{configs:?}");
    GroupOffset { group: "registry", topic: "held-schemas-restored" }.becomes(kafka.client(), 2).await?;

    let accept =
        told.lines().find_map(|line| line.strip_prefix("  kagami backup accept ")).context("no advice")?;
    said(machine.sites.run(&format!("backup accept {accept}")).await?, 2)?;
    said(machine.sites.run(&format!("backup accept {STORE} --topic hold --yes")).await?, 1)?;
    let shown = machine.sites.kagami(&format!("backup accept {accept} --dry-run")).await?;
    ensure!(shown.contains("held was wiped") && machine.s3.keys("accepted/").is_empty(), "{shown}");
    let (code, accepted) = machine.sites.json(&format!("backup accept {accept} --yes")).await?;
    json_schema::check("backup-accept", &accepted);
    ensure!(code == 0 && machine.stores("old-4") && machine.stores("schema-2"), "{accepted}");
    machine.check("", 0).await?;
    machine.nights(&[50, 60, 70]).await?;
    ensure!(!machine.stores("old-4") && !machine.stores("schema-2"), "the accepted records have stayed");
    ensure!(machine.s3.keys("accepted/").is_empty(), "the acceptance has stayed");
    machine.check("--read-data", 0).await.map(drop)
}

async fn intended_until_quiets_a_held_topic_for_one_window(kafka: &Side) -> Result<()> {
    const INTENDED: &str = "--intended-until 2100-01-01T00:00:00Z";
    let machine = begin_for_ever(kafka, "erased").await?;
    machine.once(DATA, "", 0).await?;
    kafka.delete_records("erased", 0, 5).await?;
    machine.nights(&[6]).await?;
    machine.check(INTENDED, 0).await?;
    machine.nights(&[14]).await?;
    let told = machine.check(INTENDED, 1).await?;
    ensure!(told.contains("kagami backup accept"), "{told}");
    Ok(())
}

async fn always_accepts_later_incidents_too(kafka: &Side) -> Result<()> {
    let machine = begin_for_ever(kafka, "daily").await?;
    kafka.client().create_topic("daily-scratch", 1, 1, &[]).await?;
    kafka.write("daily-scratch", 0, "scratch", 3).await?;
    machine.once(DATA, "", 0).await?;
    machine.sites.kagami(&format!("backup accept {STORE} --topic 'daily-.*' --always --yes")).await?;
    kafka.delete_topic("daily-scratch").await?;
    machine.nights(&[10]).await?;
    machine.check("", 0).await?;
    kafka.delete_records("daily", 0, 5).await?;
    machine.nights(&[20, 30, 40]).await?;
    let told = machine.check("", 1).await?;
    ensure!(told.contains("daily was wiped") && !told.contains("daily-scratch"), "{told}");
    ensure!(machine.stores("old-4") && !machine.stores("scratch-2"), "it holds the wrong topic");
    Ok(())
}

async fn keys_that_vanish_with_their_tombstones_are_an_incident(kafka: &Side) -> Result<()> {
    const TABLE: &str = "cleaned-table";
    let (machine, keys) = (begin_for_ever(kafka, "cleaned").await?, values(&[("key", 200)]));
    let eager = [("delete.retention.ms", "0"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    kafka
        .client()
        .create_topic(TABLE, 1, 1, &[&eager[..], &[("cleanup.policy", "compact")]].concat())
        .await?;
    for value in [Some("first"), Some("second")] {
        kafka.write_keys(TABLE, 0, &Vec::from_iter(keys.iter().map(|key| (key.as_str(), value)))).await?;
        machine.once(DATA, "", 0).await?;
    }
    machine.check("", 0).await?;
    kafka.write_keys(TABLE, 0, &Vec::from_iter(keys.iter().map(|key| (key.as_str(), None)))).await?;
    eventually("the cleaner has removed the tombstones", LIMIT, || async {
        kafka.write_keys(TABLE, 0, &[("other", Some("value"))]).await?;
        Ok(kafka
            .records(TABLE, 0, 0)
            .await?
            .iter()
            .all(|it| it.key.as_deref() == Some("other"))
            .then_some(()))
    })
    .await?;
    machine.once(DATA, "", 0).await?;
    machine.follow(kafka.client(), &machine.check("", 1).await?).await?;
    let table = kafka.table(&format!("{TABLE}-restored"), 0).await?;
    ensure!(table.len() == keys.len() && table.values().all(|it| it == "second"), "{table:?}");
    Ok(())
}

async fn the_store_remembers_the_window(kafka: &Side) -> Result<()> {
    let machine = begin_for_ever(kafka, "window").await?;
    let mut running = machine.sites.spawn(&machine.line(DATA, "--every 2s"))?;
    running.await_text("The window shortens to 5 hours, to fit a restore point every 2 s").await?;
    stop(running, "TERM").await?;
    machine.once(DATA, "--window 400d", 0).await?;
    let points = machine.s3.keys("/points/");
    machine.lose(DATA)?;
    let said = machine.nights(&[30, 60, 90]).await?;
    ensure!(said.contains("Restore points stay for 400 days"), "{said}");
    ensure!(points.iter().all(|key| machine.s3.object(key).is_some()), "a point has left early");
    let (_, listed) = machine.sites.json(&format!("backup list {STORE}")).await?;
    ensure!(listed["window_ms"] == 400 * super::DAY_MS, "{listed}");
    machine.is_refused(DATA, "--window 7d", "--delete-older-records").await?;
    machine.once(DATA, "--window 7d --delete-older-records", 0).await?;
    ensure!(points.iter().all(|key| machine.s3.object(key).is_none()), "one run has left old points");
    Ok(())
}

async fn a_clock_that_is_a_year_ahead_deletes_nothing(kafka: &Side) -> Result<()> {
    let mut machine = begin(kafka, "ahead").await?;
    let refusal = machine.once(DATA, "--keep 6m", 2).await?;
    ensure!(refusal.contains("not months"), "{refusal}");
    machine.arguments += " --keep 90d";
    let said = machine.once(DATA, "", 0).await?;
    ensure!(said.contains("Records stay for at least 90 days"), "{said}");
    kafka.write("ahead", 0, "new", 2).await?;
    kafka.delete_records("ahead", 0, 5).await?;
    machine.nights(&[0, 366, 1, 2]).await?;
    machine.check("--read-data", 0).await?;
    ensure_restored(&machine, kafka, "ahead", &values(&[("old", 5), ("new", 2)])).await?;

    // Kafka's own retention has not begun, so it still serves the last two records.
    machine.nights(&[102, 202, 302, 402]).await?;
    let found = machine.restored(kafka.client(), "ahead").await?;
    ensure!(found.ends_with(&values(&[("new", 2)])), "{found:?}");
    Ok(())
}

async fn a_deletion_and_a_signal_are_followed_by_a_point(kafka: &Side) -> Result<()> {
    let machine = begin_for_ever(kafka, "sudden").await?;
    kafka.client().create_topic("sudden-gone", 1, 1, &[]).await?;
    kafka.write("sudden-gone", 0, "old", 5).await?;
    let mut running = machine.sites.spawn(&machine.line(DATA, "--every 1h"))?;
    running.await_text(super::CAUGHT_UP).await?;
    kafka.write("sudden-gone", 0, "new", 2).await?;
    machine.await_copy("sudden-gone", 7).await?;
    kafka.delete_topic("sudden-gone").await?;
    running.await_text("sudden-gone was deleted at Kafka").await?;
    ensure_restored(&machine, kafka, "sudden-gone", &values(&[("old", 5), ("new", 2)])).await?;

    kafka.write("sudden", 0, "last", 1).await?;
    machine.await_copy("sudden", 6).await?;
    stop(running, "TERM").await?;
    ensure_restored(&machine, kafka, "sudden", &values(&[("old", 5), ("last", 1)])).await
}

/// Kafka Streams moves a record from its repartition topic to `moment` while a point waits for its uploads.
async fn a_purged_record_is_in_one_of_two_topics(kafka: &Side) -> Result<()> {
    const INPUT: &str = "moment-app-repartition";
    let machine = begin_for_ever(kafka, "moment").await?;
    kafka.client().create_topic(INPUT, 1, 1, &[]).await?;
    let running = machine.start(DATA, "").await?;
    machine.s3.inject(Rule::of(Fault::Hold).keys_with("/logs/"));
    kafka.write(INPUT, 0, "moved", 1).await?;
    eventually("a held upload", LIMIT, || async { Ok(machine.s3.held().pop()) }).await?;
    kafka.write("moment", 0, "moved", 1).await?;
    kafka.delete_records(INPUT, 0, 1).await?;
    kafka.write(INPUT, 0, "next", 1).await?;
    machine.await_copy(INPUT, 2).await?;
    let before = machine.s3.keys("/points/").len();
    machine.s3.heal();
    machine.s3.release();
    machine.await_offsets("moment", 6).await?;
    stop(running, "TERM").await?;

    let (_, listed) = machine.sites.json(&format!("remote points --config {STORE} --topic moment")).await?;
    let point = &listed["points"][before];
    let line =
        format!("restore --from {STORE} --to {ADMIN} --point {} --topic {INPUT} --as input", point["point"]);
    if point["topic"]["offsets"] != 6 {
        let found = machine.restore(kafka.client(), &line).await?;
        ensure!(found.contains(&"moved-0".to_owned()), "{point} has the record in neither topic: {found:?}");
    }
    Ok(())
}

async fn a_name_that_has_never_matched_fails_the_run_and_the_check(kafka: &Side) -> Result<()> {
    let mut machine = begin_for_ever(kafka, "typed").await?;
    let said = machine.once(DATA, "--topic 'none-.*'", 0).await?;
    ensure!(said.contains("warning: --topic 'none-.*' matches no topic"), "{said}");
    machine.arguments += " --topic odrers";
    for said in [machine.once(DATA, "", 1).await?, machine.check("", 1).await?] {
        ensure!(said.contains("--topic 'odrers' matches no topic"), "{said}");
    }
    kafka.client().create_topic("odrers", 1, 1, &[]).await?;
    machine.once(DATA, "", 0).await?;
    machine.check("", 0).await.map(drop)
}
