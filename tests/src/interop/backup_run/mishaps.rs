//! Mishaps of the store, the directory and Kafka's disk. The next run ends each of them, without an operator.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};

use super::cases::{DATA, begin, ensure_restored};
use super::{LIMIT, PLAIN, large, stop, values};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::interop::restore::{Case, run_cases};
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::s3::{Call, Fault, Rule};

pub async fn run() -> Result<()> {
    let kafka =
        RealKafka::start_as("4.4.0", &ClusterSpec::new(0, 1).with("broker.session.timeout.ms", "9000"))
            .await?;
    let side = Side::new(&kafka.bootstrap());
    let cases: [Case<'_>; 8] = [
        ("damage", Box::pin(the_next_run_uploads_a_lost_or_damaged_object_again(&side))),
        ("lost-compacted", Box::pin(the_next_run_uploads_a_lost_compacted_topic_again(&side))),
        (
            "lost-for-good",
            Box::pin(a_lost_object_that_kafka_lacks_fails_the_check_until_it_is_accepted(&side)),
        ),
        ("damaged-for-good", Box::pin(no_point_with_a_damaged_object_is_advised_as_whole(&side))),
        ("no-copy", Box::pin(a_topic_that_is_no_copy_any_more_is_copied_anew(&side))),
        ("full", Box::pin(a_store_that_takes_no_writes_shrinks(&side))),
        ("snapshot", Box::pin(a_directory_from_a_snapshot_does_not_stop_the_sweep(&side))),
        ("lost-tail", Box::pin(a_log_that_has_lost_its_end_is_copied_anew(&kafka, &side))),
    ];
    run_cases(cases).await
}

/// Each mishap meets a pack of two small partitions, and the object of a large one.
async fn the_next_run_uploads_a_lost_or_damaged_object_again(kafka: &Side) -> Result<()> {
    const TOPICS: [&str; 3] = ["holed", "holed-too", "holed-large"];
    let (mut machine, mut written) = (begin(kafka, "holed").await?, [values(&[("old", 5)]), vec![], vec![]]);
    machine.arguments += &format!(" {PLAIN}");
    for topic in &TOPICS[1..] {
        kafka.client().create_topic(topic, 1, 1, &[]).await?;
    }
    for (damage, check) in [("deleted", ""), ("emptied", ""), ("cut", ""), ("flipped", "--read-data")] {
        for word in [damage, "new"] {
            for (topic, written) in TOPICS.into_iter().zip(&mut written) {
                let word = if topic == "holed-large" { large(word) } else { word.to_owned() };
                kafka.write(topic, 0, &word, 1).await?;
                written.extend(values(&[(&word, 1)]));
            }
            machine.once(DATA, "", 0).await?;
        }
        let (value, keys) = (format!("{damage}-0"), machine.keys_with(&format!("{damage}-0")));
        let packs = keys.iter().filter(|key| key.contains("/packs/")).count();
        ensure!(packs > 0 && keys.len() == packs + 1, "{keys:?}");
        for key in keys {
            let bytes = machine.s3.object(&key).context("no object")?;
            let position =
                bytes.windows(value.len()).position(|it| it == value.as_bytes()).context("gone")?;
            match damage {
                "deleted" => drop(machine.s3.delete(&key)?),
                "emptied" => machine.s3.put(&key, Vec::new()),
                "cut" => machine.s3.put(&key, bytes.slice(..position)),
                _ => machine.s3.flip_bit(&key, position)?,
            }
        }
        let told = machine.check(check, 1).await.context(damage)?;
        let losses = BTreeSet::from_iter(TOPICS.iter().filter(|topic| told.contains(&format!("{topic}-0"))));
        ensure!(losses.len() >= if damage == "flipped" { 2 } else { 3 }, "{damage}: {told}");
        if damage == "cut" {
            machine.lose(DATA)?;
        }
        machine.once(DATA, "", 0).await.context(damage)?;
        machine.check("--read-data", 0).await.context(damage)?;
    }
    for (topic, written) in TOPICS.into_iter().zip(written) {
        ensure_restored(&machine, kafka, topic, &written).await?;
    }
    Ok(())
}

async fn the_next_run_uploads_a_lost_compacted_topic_again(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "keyed").await?;
    kafka.client().create_topic("keyed-table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    kafka.write_keys("keyed-table", 0, &[("ada", Some("London"))]).await?;
    machine.once(DATA, "", 0).await?;
    machine.s3.keys("/logs/").iter().try_for_each(|key| machine.s3.delete(key).map(drop))?;
    machine.check("", 1).await?;
    machine.once(DATA, "", 0).await?;
    machine.check("--read-data", 0).await?;
    ensure_restored(&machine, kafka, "keyed-table", &["London".to_owned()]).await
}

async fn a_lost_object_that_kafka_lacks_fails_the_check_until_it_is_accepted(kafka: &Side) -> Result<()> {
    let mut machine = begin(kafka, "unique").await?;
    machine.arguments += &format!(" --keep 90d {PLAIN}");
    machine.once(DATA, "", 0).await?;
    kafka.write("unique", 0, "new", 2).await?;
    kafka.delete_records("unique", 0, 5).await?;
    machine.once(DATA, "", 0).await?;
    machine.keys_with("old-4").iter().try_for_each(|key| machine.s3.delete(key).map(drop))?;
    machine.lose(DATA)?;
    machine.once(DATA, "", 1).await?;
    let told = machine.check("", 1).await?;
    let accept =
        told.lines().find_map(|line| line.strip_prefix("  kagami backup accept ")).context("no advice")?;
    machine.sites.kagami(&format!("backup accept {accept} --yes")).await?;
    machine.once(DATA, "", 0).await?;
    machine.check("--read-data", 0).await?;
    ensure_restored(&machine, kafka, "unique", &values(&[("new", 2)])).await
}

async fn no_point_with_a_damaged_object_is_advised_as_whole(kafka: &Side) -> Result<()> {
    let mut machine = begin(kafka, "rotten").await?;
    machine.arguments += &format!(" --keep 90d {PLAIN}");
    machine.once(DATA, "", 0).await?;
    kafka.write("rotten", 0, "new", 2).await?;
    kafka.delete_records("rotten", 0, 5).await?;
    machine.once(DATA, "", 0).await?;
    for key in machine.keys_with("old-4") {
        let bytes = machine.s3.object(&key).context("no object")?;
        machine.s3.flip_bit(&key, bytes.windows(5).position(|it| it == b"old-4").context("gone")?)?;
    }
    machine.lose(DATA)?;
    machine.once(DATA, "--read-data", 1).await?;
    let told = machine.check("", 1).await?;
    ensure!(told.contains("Missing: rotten-0") && !told.contains("--point"), "{told}");
    Ok(())
}

async fn a_topic_that_is_no_copy_any_more_is_copied_anew(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "detached").await?;
    let mut running = machine.start(DATA, "--exclude '.*-restored'").await?;
    // The command may find that the backup has replaced the topic already.
    let failover =
        format!("mirror failover --topic detached --yes --command-config {DATA}/client.properties");
    let _failover = machine.sites.spawn(&failover)?;
    running.await_text("The topic detached was no longer a copy").await?;
    kafka.write("detached", 0, "new", 2).await?;
    machine.await_offsets("detached", 7).await?;
    stop(running, "TERM").await?;
    machine.check("", 0).await.map(drop)
}

async fn a_store_that_takes_no_writes_shrinks(kafka: &Side) -> Result<()> {
    let mut machine = begin(kafka, "full").await?;
    machine.arguments += &format!(" {PLAIN}");
    kafka.client().create_topic("full-logs", 1, 1, &[]).await?;
    kafka.write("full-logs", 0, &large("bulk"), 3).await?;
    machine.once(DATA, "", 0).await?;
    machine.s3.inject(Rule::of(Fault::Fail(507, "InsufficientStorage")).call(Call::Put));
    machine.is_refused(DATA, "", "--delete-older-records").await?;
    ensure!(machine.stores("bulk-2"), "it has deleted records without consent");
    machine.once(DATA, "--exclude full-logs --delete-older-records", 1).await?;
    ensure!(machine.stores("old-4") && !machine.stores("bulk-2"), "the store has {:?}", machine.s3.keys(""));
    machine.s3.heal();
    machine.once(DATA, "--exclude full-logs", 0).await?;
    machine.check("--read-data", 0).await.map(drop)
}

async fn a_directory_from_a_snapshot_does_not_stop_the_sweep(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "snapshot").await?;
    machine.once(DATA, "", 0).await?;
    machine.copy_folder(DATA, "saved")?;
    kafka.write("snapshot", 0, "new", 2).await?;
    machine.nights(&[0, 0]).await?;
    let points = machine.s3.keys("/points/");
    machine.copy_folder("saved", DATA)?;
    machine.nights(&[10, 20, 30]).await?;
    ensure!(points.iter().all(|key| machine.s3.object(key).is_none()), "{:?}", machine.s3.keys("/points/"));
    machine.check("--read-data", 0).await?;
    ensure_restored(&machine, kafka, "snapshot", &values(&[("old", 5), ("new", 2)])).await
}

/// A power failure takes the last batch of a log with one replica.
async fn a_log_that_has_lost_its_end_is_copied_anew(servers: &RealKafka, kafka: &Side) -> Result<()> {
    let mut machine = begin(kafka, "torn").await?;
    machine.arguments += " --exclude torn-restored";
    let segment = servers.data_directory(1).join("torn-0/00000000000000000000.log");
    let length = fs::metadata(&segment)?.len();
    kafka.write("torn", 0, "lost", 2).await?;
    machine.once(DATA, "", 0).await?;
    servers.kill()?;
    fs::File::options().write(true).open(&segment)?.set_len(length)?;
    servers.start_again().await?;
    eventually("the shorter log", LIMIT, || async { Ok((kafka.end("torn", 0).await? == 5).then_some(())) })
        .await?;
    kafka.write("torn", 0, "new", 1).await?;
    let said = machine.once(DATA, "", 0).await?;
    ensure!(
        said.contains("The topic torn has lost records at Kafka") && !said.contains("failover"),
        "{said}"
    );
    machine.check("", 0).await?;
    let found = machine.follow(kafka.client(), &said).await?;
    ensure!(found == values(&[("old", 5), ("lost", 2)]), "{found:?}");
    ensure_restored(&machine, kafka, "torn", &values(&[("old", 5), ("new", 1)])).await
}
