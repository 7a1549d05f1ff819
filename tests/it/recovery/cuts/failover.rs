use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::process::Outcome;
use kagami_tests::transactional::{commit_behind_an_open_transaction, read_to_end};
use serde_json::{Value, json};

use super::{FullDisk, action, ensure_refused, saved};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Wanted, keyed, values, values_of};

/// The copy gets 1 plain record, and 31 records of a transaction without its marker.
async fn leave_open(stage: &mut Stage, topic: &'static str) -> Result<()> {
    stage.paris.write(topic, 0, keyed(&[("key", Some("plain"))])).await?;
    commit_behind_an_open_transaction(&stage.paris.bootstrap(), topic, &values("open", 31)).await?;
    stage.berlin.await_end(topic, 0, 32).await
}

async fn ensure_aborted(stage: &mut Stage, topic: &str) -> Result<()> {
    stage.berlin.await_end(topic, 0, 33).await?;
    assert_eq!(read_to_end(&mut stage.berlin.client, topic, 0).await?, [(0, "plain".to_owned())]);
    Ok(())
}

fn numbers(value: &Value) -> [Value; 6] {
    ["records", "size_bytes", "oldest", "newest", "open_transactions", "aborted_records"]
        .map(|field| value["cut"][field].clone())
}

#[tokio::test]
async fn cases_09_10_11_15_a_failover_cuts_what_it_has_shown_and_only_what_it_has_saved() -> Result<()> {
    let patient = ClusterSpec::new(1, 1).with("mirror.salvage.timeout.ms", "60000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), patient).await?;
    stage.mirror(&[("orders", 2), ("full", 1), ("typed", 1)]).await?;
    leave_open(&mut stage, "orders").await?;
    leave_open(&mut stage, "full").await?;
    let copy = stage.berlin.replica(1, "orders", 0)?;
    let history = stage.sites.kagami("mirror history --cluster berlin").await?;

    let line = "failover --cluster berlin --topic orders";
    // The cluster may write metadata for its own reasons. Then the dry run is repeated.
    let seen = eventually("a dry run that leaves the metadata offset", LIMIT, || async {
        let before = stage.berlin.metadata_at(101).await?;
        let seen = action(&stage, &format!("{line} --dry-run"), 0).await?;
        Ok((stage.berlin.metadata_at(101).await? == before).then_some(seen))
    })
    .await?;
    assert_eq!(
        (&seen["missing"]["cut_records"], &seen["missing"]["open_transactions"]),
        (&json!(31), &json!(1))
    );
    for keys in ["paris\n", "\n", "\x04"] {
        let mut asking = stage.sites.spawn_on_terminal(&format!("mirror {line}"))?;
        let page = asking.await_text("Type the mirror's name").await?;
        ensure!(page.contains("31 records of 1 unfinished transaction"), "{page}");
        asking.type_keys(keys).await?;
        assert_eq!(asking.finish().await?.code, 1, "{keys:?}");
    }
    let wrong = [
        ("", 2, "--topic"),
        ("--all --topic orders", 2, "--all"),
        ("--topic '('", 2, "--topic"),
        ("--all --no-salvage", 2, "--undo"),
        ("--undo", 2, "--yes"),
        ("--topic absent --dry-run", 1, "no topic"),
        ("--all --mirror absent", 1, "no mirror"),
    ];
    for (flags, code, words) in wrong {
        ensure_refused(&stage, &format!("failover --cluster berlin {flags}"), code, words).await?;
    }
    assert_eq!(stage.sites.kagami("mirror history --cluster berlin").await?, history);
    ensure_refused(&stage, "failover --cluster berlin --topic absent", 1, "no topic").await?;
    stage
        .sites
        .run_until("mirror history --cluster berlin", |told| told.output.contains("changed nothing"))
        .await?;
    ensure!(stage.berlin.partitions(DR).await?.iter().all(|partition| partition.state == "MIRRORING"));
    ensure!(
        stage.berlin.replica(1, "orders", 0)? == copy && saved(&stage.berlin, 1, "orders", 0)?.is_empty()
    );

    stage.paris.kill(1)?;
    let done = action(&stage, line, 0).await?;
    assert_eq!((numbers(&done), &done["writable"]), (numbers(&seen), &json!(2)));
    let file = saved(&stage.berlin, 1, "orders", 0)?;
    assert_eq!(
        (values_of(&file)?, json!(file.len())),
        (values("open", 31), seen["cut"]["size_bytes"].clone())
    );
    assert_eq!([stage.berlin.replica(1, "orders", 0)?, file].concat(), copy);
    let again = stage.sites.kagami(&format!("mirror {line}")).await?;
    ensure!(again.contains("The failover was done at"), "{again}");

    // The time-out lies below the patience of the broker: nothing waits for a full disk.
    // The benchmark `commands` measures the exact time.
    let _disk = FullDisk::under(&stage.berlin, "full")?;
    let began = Instant::now();
    let page = stage.sites.kagami("mirror failover --cluster berlin --topic full --timeout 40").await?;
    ensure!(began.elapsed() < Duration::from_secs(20), "the failover took {:?}", began.elapsed());
    let names_it =
        |line: &str| ["not saved", "31 records", "of full-0"].iter().all(|words| line.contains(words));
    ensure!(page.lines().any(names_it), "{page}");
    ensure_aborted(&mut stage, "full").await?;

    let mut asking = stage.sites.spawn_on_terminal("mirror failover --cluster berlin --all")?;
    asking.await_text("Type the mirror's name").await?;
    asking.type_keys("dr\n").await?;
    let outcome = asking.finish().await?;
    ensure!(outcome.code == 0 && outcome.output.contains("4 of 4 partitions writable"), "{outcome:?}");
    Ok(())
}

#[tokio::test]
async fn cases_12_13_a_failover_outlasts_a_disk_that_hangs_and_ctrl_c() -> Result<()> {
    let hasty = ClusterSpec::new(1, 1).with("mirror.salvage.timeout.ms", "500");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), hasty).await?;
    stage.mirror(&[("orders", 1), ("payments", 1)]).await?;
    leave_open(&mut stage, "orders").await?;
    let faults = stage.berlin.faults(1);
    faults.hold("mirror.salvage.write")?;
    let began = Instant::now();
    let done = action(&stage, "failover --cluster berlin --topic orders", 0).await?;
    let took_ms = done["took_ms"].as_u64().unwrap_or(0);
    ensure!((500..=began.elapsed().as_millis()).contains(&took_ms.into()), "{done:#}");
    ensure!(done["cut"]["partitions"][0]["not_saved"].to_string().contains("500 ms"), "{done:#}");
    faults.release("mirror.salvage.write")?;
    ensure_aborted(&mut stage, "orders").await?;

    faults.hold("mirror.release.send")?;
    let mut running = stage.sites.spawn("mirror failover --cluster berlin --all")?;
    running.await_text("cannot stop clients").await?;
    running.signal("INT")?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 130 && outcome.errors.contains("The failover goes on"), "{outcome:?}");
    let names_the_rest = |output: &str| output.contains("timed out: payments-0 STOP");
    let line = "mirror failover --cluster berlin --all --timeout 1";
    stage.sites.run_until(line, |outcome| outcome.code == 3 && names_the_rest(&outcome.errors)).await?;
    let mut again = stage.sites.spawn("mirror failover --cluster berlin --all")?;
    again.await_text("cannot stop clients").await?;
    ensure!(!again.has_ended());
    faults.release("mirror.release.send")?;
    assert_eq!(again.finish().await?.code, 0);
    stage.berlin.await_partitions(DR, "payments", 1, Wanted::Writable).await?;
    a_failback_counts_and_saves_what_the_failover_has_aborted(&mut stage).await
}

/// Paris has committed the 31 records that berlin has aborted. The failback cuts only their marker.
async fn a_failback_counts_and_saves_what_the_failover_has_aborted(stage: &mut Stage) -> Result<()> {
    stage.paris.await_end("orders", 0, 34).await?;
    stage.sites.kagami("mirror create --cluster paris --mirror back --source berlin").await?;
    let failback = "failback --cluster paris --from berlin --mirror back --topic orders";
    for line in ["add --cluster paris --topic orders --delete-local-records", failback] {
        let tells =
            |told: &Outcome| told.code == 0 && told.output.contains("reopened        31 committed records");
        stage.sites.run_until(&format!("mirror {line} --dry-run"), tells).await?;
    }
    let done = action(stage, &format!("{failback} --yes"), 0).await?;
    assert_eq!(json!([done["cut"]["records"], done["cut"]["reopened_records"]]), json!([1, 31]));
    let file = values_of(&saved(&stage.paris, 1, "orders", 0)?)?;
    // The last record of the file is the marker.
    ensure!(
        file.len() == 33 && file.starts_with(&[values("open", 31), values("behind", 1)].concat()),
        "{file:?}"
    );
    Ok(())
}
