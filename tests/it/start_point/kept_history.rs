//! Records that only the old source has outlive the retention, the deletions and the gaps of the new source.

use kagami_tests::group_offset::GroupOffset;

use super::sides::started_at_the_end;
use super::*;
use crate::recovery::remedies::run_remedies;
use crate::support::{TOPIC_RESOURCE, batch};

const SWITCHOVER: &str = "mirror switchover --cluster berlin --from paris --yes";

#[tokio::test]
async fn a_separate_retention_stays_at_its_site_and_a_deletion_reaches_the_copy() -> Result<()> {
    let spec = || with_quick_retention(ClusterSpec::new(1, 1));
    let (mut stage, history) = (Stage::start(spec(), spec()).await?, History::new());
    history.write(&mut stage.paris, TOPIC, &[]).await?;
    let configs = "--config mirror.start.offset=latest --config mirror.topic.properties.exclude=retention.ms";
    stage.sites.kagami(&format!("{CREATE} --topic '.*' {configs}")).await?;
    holds(&stage.berlin, TOPIC, 0, 12..12).await?;
    for topic in ["expiring", "purged"] {
        history.write(&mut stage.paris, topic, &[]).await?;
    }
    for topic in ["expiring", "purged"] {
        holds(&stage.berlin, topic, 0, 0..12).await?;
    }
    is_ready(&stage, "berlin", ReasonCode::StartPoint, Some("offsets 0 to 11")).await?;
    stage.sites.kagami(SWITCHOVER).await?;

    stage.berlin.set_config(TOPIC_RESOURCE, "expiring", "retention.ms", &HOUR_MS.to_string()).await?;
    holds(&stage.berlin, "expiring", 0, 12..12).await?;
    stage.berlin.write("expiring", 0, batch(&["a", "b"])).await?;
    holds(&stage.paris, "expiring", 0, 0..14).await?;
    stage.berlin.client.create_topic("new", 1, 1, &[]).await?;
    stage.berlin.write("new", 0, history.batch(0..4)).await?;
    holds(&stage.paris, "new", 0, 0..4).await?;
    stage.berlin.delete_records("new", 0, 1).await?;
    holds(&stage.paris, "new", 0, 1..4).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, "new", "retention.ms", &HOUR_MS.to_string()).await?;
    holds(&stage.berlin, "new", 0, 4..4).await?;
    stage.berlin.write("new", 0, batch(&["a"])).await?;
    holds(&stage.paris, "new", 0, 1..5).await?;
    stage.berlin.delete_records("purged", 0, 5).await?;
    holds(&stage.paris, "purged", 0, 5..12).await?;

    // Both causes outlive the brokers, and a longer retention does not make the expiry look like a deletion.
    stage.paris.kill(1)?;
    stage.berlin.delete_records("purged", 0, 9).await?;
    stage.berlin.delete_records("expiring", 0, 13).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, "expiring", "retention.ms", "-1").await?;
    stage.berlin.kill(1)?;
    stage.berlin.restart(1)?;
    stage.paris.restart(1)?;
    stage.berlin.write("expiring", 0, batch(&["c"])).await?;
    holds(&stage.paris, "purged", 0, 9..12).await?;
    holds(&stage.paris, "expiring", 0, 0..15).await
}

#[tokio::test]
async fn a_topic_that_was_empty_at_the_switchover_keeps_its_separate_retention_too() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.paris.client.create_topic(TOPIC, 1, 1, &[("retention.ms", "-1")]).await?;
    let excluded = "--config mirror.topic.properties.exclude=retention.ms";
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} {excluded}")).await?;
    is_ready(&stage, "berlin", ReasonCode::StartPoint, None).await?;
    stage.sites.kagami(SWITCHOVER).await?;

    stage.berlin.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", &HOUR_MS.to_string()).await?;
    // The comparison that brings the second key has seen the retention too.
    stage.berlin.set_config(TOPIC_RESOURCE, TOPIC, "max.message.bytes", "2000000").await?;
    let deadline = std::time::Instant::now() + LIMIT;
    loop {
        let configs = stage.paris.configs(TOPIC_RESOURCE, TOPIC, None).await?;
        ensure!(configs["retention.ms"].as_deref() == Some("-1"), "{configs:?}");
        if configs["max.message.bytes"].as_deref() == Some("2000000") {
            return Ok(());
        }
        ensure!(std::time::Instant::now() < deadline, "no config arrives");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_copy_that_has_fallen_behind_the_log_start_keeps_its_history_until_an_operator_agrees() -> Result<()>
{
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.paris.client.create_topic("other", 1, 1, &[]).await?;
    stage.paris.write("other", 0, batch(&["a"])).await?;
    stage.sites.kagami("mirror add --cluster berlin --topic other --wait").await?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    stage.sites.kagami(SWITCHOVER).await?;
    stage.paris.kill(1)?;
    stage.berlin.write(TOPIC, 0, batch(&["a", "b"])).await?;
    stage.berlin.write(TOPIC, 0, batch(&["c"])).await?;
    stage.berlin.delete_records(TOPIC, 0, 14).await?;
    stage.paris.restart(1)?;
    let names_the_gap = |told: &Outcome| {
        let status: Value = serde_json::from_str(&told.output).unwrap_or_default();
        told.code == 1
            && reasons(&status, ReasonCode::GapBeforeSource).any(|reason| reason["fails"] == true)
            && ["would delete offsets 0 to 11", "--delete-older-records"]
                .iter()
                .all(|it| told.output.contains(it))
            && !told.output.contains("source-lost")
    };
    stage.sites.run_until("status --cluster paris -o json", names_the_gap).await?;
    let billing = GroupOffset { group: "billing", topic: "other" };
    billing.commit(&stage.berlin.bootstrap(), 1, -1).await?;
    billing.becomes(&stage.paris.bootstrap(), 1).await?;
    holds(&stage.paris, TOPIC, 0, 0..12).await?;

    let first_step = format!("--topic {TOPIC} --dry-run");
    stage.sites.run_until("status --cluster paris", |told| told.output.contains(&first_step)).await?;
    run_remedies(&stage.sites, "paris", "gap_before_source").await?;
    let page = stage.sites.kagami(&format!("mirror failover --cluster paris --topic {TOPIC} --yes")).await?;
    ensure!(
        page.contains(&format!("--topic {TOPIC} --undo")) && !page.contains("Point the clients"),
        "{page}"
    );
    let undo = format!("mirror failover --cluster paris --topic {TOPIC} --undo --yes");
    let refused = stage.sites.run(&undo).await?;
    ensure!(refused.code == 1 && refused.errors.contains("--delete-older-records"), "{refused:?}");
    let done = stage.sites.kagami(&format!("{undo} --delete-older-records")).await?;
    ensure!(done.contains("12 older records in"), "{done}");
    holds(&stage.paris, TOPIC, 0, 14..15).await
}

/// Waits for the reason, and does at paris what its command says.
async fn delete_as_advised(stage: &mut Stage, code: ReasonCode, words: &str) -> Result<()> {
    is_ready(stage, "paris", code, Some(words)).await?;
    let (_, status) = stage.sites.json("status --cluster paris").await?;
    let command = reasons(&status, code).find_map(|reason| reason["command"].as_str());
    let command = command.with_context(|| format!("no command: {status}"))?;
    let (input, tool) = command.split_once(" | ").context("no pipe")?;
    let at_paris = format!("kafka-delete-records.sh --bootstrap-server {} ", stage.paris.bootstrap());
    ensure!(tool.starts_with(&at_paris) && tool.ends_with(" --offset-json-file /dev/stdin"), "{tool}");
    let input: Value = serde_json::from_str(input.trim_start_matches("echo ").trim_matches('\''))?;
    let wanted = &input["partitions"][0];
    ensure!(wanted["topic"] == TOPIC && wanted["partition"] == 0, "{input}");
    delete_at_copy(&mut stage.paris, wanted["offset"].as_i64().context("no offset")?).await
}

#[tokio::test]
async fn a_deletion_behind_the_history_is_named_and_stops_a_switchover_until_it_is_repeated() -> Result<()> {
    const BACK: &str = "mirror switchover --cluster paris --from berlin --yes";
    let mut stage = started_at_the_end(ClusterSpec::new(1, 1), "").await?;
    stage.sites.kagami(SWITCHOVER).await?;
    stage.berlin.write(TOPIC, 0, batch(&["a", "b", "c"])).await?;
    holds(&stage.paris, TOPIC, 0, 0..15).await?;
    stage.berlin.delete_records(TOPIC, 0, 13).await?;
    is_ready(&stage, "paris", ReasonCode::DeletedRecordsKept, Some("offsets 12 to 12")).await?;
    stage.berlin.delete_records(TOPIC, 0, 14).await?;
    let words = "offsets 12 to 13 of partition 0 (deleting them in this cluster also deletes 0 to 11";
    is_ready(&stage, "paris", ReasonCode::DeletedRecordsKept, Some(words)).await?;

    let refused = stage.sites.run(BACK).await?;
    ensure!(refused.code == 1 && refused.errors.contains("has deleted at the source"), "{refused:?}");
    holds(&stage.paris, TOPIC, 0, 0..15).await?;
    delete_as_advised(&mut stage, ReasonCode::DeletedRecordsKept, words).await?;
    stage.sites.kagami(BACK).await?;
    stage.paris.write(TOPIC, 0, batch(&["d"])).await?;
    holds(&stage.paris, TOPIC, 0, 14..16).await?;
    holds(&stage.berlin, TOPIC, 0, 14..16).await
}

#[tokio::test]
async fn no_site_advises_against_the_retention_that_the_small_site_has_chosen() -> Result<()> {
    const EXCLUDE: &str = "--config mirror.topic.properties.exclude";
    let small = ClusterSpec::new(1, 1).with("log.retention.ms", &(48 * HOUR_MS).to_string());
    let mut stage = Stage::start(ClusterSpec::new(1, 1), small).await?;
    History::new().write(&mut stage.paris, TOPIC, &[("retention.ms", "-1")]).await?;
    stage.sites.kagami(&format!("{CREATE} --topic {TOPIC} {EXCLUDE}=retention.ms")).await?;
    is_ready(&stage, "berlin", ReasonCode::ConfigDiffers, Some("its own retention")).await?;
    let at_berlin = stage.sites.run("status --cluster berlin").await?.output;
    stage.sites.kagami(SWITCHOVER).await?;

    // As a reverse mirror that has inherited no key. The other config shows that it has compared again.
    stage.sites.kagami(&format!("mirror alter --cluster paris {EXCLUDE}=segment.ms")).await?;
    stage.berlin.set_config(TOPIC_RESOURCE, TOPIC, "segment.ms", "7654321").await?;
    is_ready(&stage, "paris", ReasonCode::ConfigDiffers, Some("7654321")).await?;
    for page in [at_berlin, stage.sites.run("status --cluster paris").await?.output] {
        ensure!(!page.contains("retention.ms=-1"), "{page}");
    }
    Ok(())
}
