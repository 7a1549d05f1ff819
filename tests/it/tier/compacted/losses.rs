//! A chain loses objects, the metadata forgets it, or its standby is lost.

use kagami_tests::rebuild::{machines, report};
use kagami_tests::site_loss::{self, next_point};
use kagami_tests::sites::BERLIN;

use super::*;
use crate::tier::forgotten::{self, await_no_finding, await_no_finding_but, await_status, follow_advice};
use crate::tier::{TOPIC, committed_from, fill};

pub(super) const LOAD: &str = "tier.chain.load";
const PUT: &str = "tier.chain.put";

/// Neither the first nor the last object of the newest chain.
pub(super) fn inner_object(s3: &S3) -> Result<String> {
    let newest = s3.keys("/logs/").pop().context("no object")?;
    let (folder, _) = newest.rsplit_once('/').context("no folder")?;
    let keys = s3.keys(&format!("{folder}/"));
    ensure!(keys.len() > 2, "{keys:?}");
    Ok(keys[1].clone())
}

/// Waits until the status names partition 0 as unreadable, and returns the offset of its advice.
pub(super) async fn advised_offset(side: &Side, topic: &str) -> Result<i64> {
    const ADVICE: &str = "delete its records below offset ";
    let status = await_status(side, ADVICE).await?;
    let findings = status["findings"].to_string();
    ensure!(status["healthy"] == false && findings.contains(&format!("{topic}-0 cannot lead")), "{status}");
    let early = side.client.another().fetch(topic, 0, 0, true).await;
    ensure!(!early.is_ok_and(|fetched| fetched.error_code == 0), "a consumer has got a part of the keys");
    let offset = findings.split_once(ADVICE).and_then(|(_, rest)| rest.split(' ').next());
    Ok(offset.context("no offset")?.parse()?)
}

/// The flipped bit is right while the restore checks it, so only the leader finds it, as in a large chain.
async fn restore_and_damage(side: &Side, s3: &S3, point: i64, damaged: &str) -> Result<String> {
    side.faults(1).hold(LOAD)?;
    s3.flip_bit(damaged, 100)?;
    let restored = restore(side, point).await?;
    s3.flip_bit(damaged, 100)?;
    side.faults(1).release(LOAD)?;
    Ok(restored)
}

#[tokio::test]
async fn an_unreadable_chain_is_no_backup_until_its_leader_has_replaced_it_and_the_advice_works() -> Result<()>
{
    let s3 = S3::start()?;
    let spec = backing_up(s3.tiering(http_api::spec(1))).with(SCRUB_INTERVAL, "500");
    let (mut side, mut journal) = (Side::start(spec).await?, Journal::default());
    side.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    journal.fill(&mut side, 30).await?;
    let (table, damaged_point) = (journal.below(i64::MAX), await_saved(&mut side).await?);
    let damaged = inner_object(&s3)?;
    let sound = s3.object(&damaged).context("no object")?;

    for is_archived in [false, true] {
        let key = inner_object(&s3)?;
        side.faults(1).hold(PUT)?;
        if is_archived {
            s3.inject(Rule::of(Fault::Fail(403, "InvalidObjectState")).call(Call::Get).keys_with(&key));
        } else {
            s3.flip_bit(&key, 100)?;
        }
        await_backup(&side, "no", &[]).await?;
        let status = await_status(&side, &key).await?;
        ensure!(status["healthy"] == false, "{status}");
        assert_eq!(Api::of(&side.cluster, 101).get("/v1/status").await?["ready"], true);
        side.faults(1).release(PUT)?;
        await_backup(&side, "yes", &[]).await?;
    }
    let sound_point = await_saved(&mut side).await?;

    let line = format!("topic restore --topic table --as refused --point {damaged_point}");
    let (code, told) = kagami(&side, &line).await?;
    ensure!(code == 1 && told.to_string().contains(&damaged), "{told}");
    let flags = ["--point", &damaged_point.to_string(), "--dry-run"];
    let preview = report(&machines(backing_up(super::spec(&s3, 1)))?, &flags)?["rebuilt"].take();
    ensure!(
        json!([preview["short_topics"], preview["empty_topics"]]).to_string().contains(TABLE),
        "{preview}"
    );

    let restored = restore_and_damage(&side, &s3, damaged_point, &damaged).await?;
    let end = advised_offset(&side, &restored).await?;
    side.delete_records(&restored, 0, end).await?;
    assert_eq!(side.write(&restored, 0, keyed(&[("first", Some("new"))])).await?, 30);
    side.delete_topic(&restored).await?;
    assert_eq!(table_of(&side, &restore(&side, sound_point).await?).await?, table);
    // A restore point may have seen the deletion of these records, and the warning outlives the topic.
    await_no_finding_but(&side, &["records_wiped"]).await?;

    let restored = restore_and_damage(&side, &s3, damaged_point, &damaged).await?;
    await_status(&side, "Put the object back").await?;
    s3.delete(&damaged)?;
    let (code, told) = kagami(&side, &line).await?;
    ensure!(code == 1 && told.to_string().contains("Put the objects back"), "{told}");
    s3.put(&damaged, sound);
    let (code, told) = kagami(&side, &line).await?;
    ensure!(code == 0, "{told}");
    for topic in [restored.as_str(), "refused"] {
        assert_eq!(table_of(&side, topic).await?, table);
    }
    await_no_finding_but(&side, &["records_wiped"]).await
}

#[tokio::test]
async fn a_turn_of_the_test_reads_grows_with_the_chain() -> Result<()> {
    const OBJECTS: usize = 100;
    let s3 = S3::start()?;
    let unswept = backing_up(spec(&s3, 1)).with("remote.log.sweep.interval.ms", "3600000");
    let mut side = Side::start(unswept.with(SCRUB_INTERVAL, "500")).await?;
    side.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    for key in values("key", OBJECTS) {
        side.write(TABLE, 0, keyed(&[(&key, Some(&"v".repeat(1_024)))])).await?;
    }
    await_saved(&mut side).await?;
    let (watched, listings) = (inner_object(&s3)?, s3.requests(Call::List, "/logs/"));
    // Each pass gets the object's trailer and its block, and each turn lists the chain.
    let wanted = s3.requests(Call::Get, &watched) + 6;
    let has_passed = || async { Ok((s3.requests(Call::Get, &watched) >= wanted).then_some(())) };
    eventually("three passes", LIMIT, has_passed).await?;
    let turns = s3.requests(Call::List, "/logs/") - listings;
    ensure!(turns < 24, "three passes have taken {turns} turns, as with 8 blocks in each");
    Ok(())
}

#[tokio::test]
async fn a_chain_that_restored_metadata_lacks_is_named_until_it_is_restored() -> Result<()> {
    let (s3, files) = (S3::start()?, tempfile::tempdir()?);
    let (mut side, mut journal) = (Side::start(backing_up(spec(&s3, 1))).await?, Journal::default());
    let backup = files.path().join("backup").display().to_string();
    side.kagami(&["quorum", "backup", "--bootstrap-server", &side.bootstrap(), "--to", &backup]).await?;
    side.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    journal.fill(&mut side, 10).await?;
    journal.write(&mut side, "key-0", None).await?;
    await_saved(&mut side).await?;
    [1, 101].into_iter().try_for_each(|node| side.kill(node))?;
    s3.age("/", Duration::from_secs(3_700));
    side.cluster.wipe(1)?;
    forgotten::restore(&side, &backup, "--lost-broker 1").await?;
    start(&mut side, &[101, 1]).await?;

    let status = await_status(&side, "offsets 0 to 10 of table-0").await?;
    follow_advice(&side, &status, "restore").await?;
    assert_eq!(table_of(&side, "table-restored").await?, journal.below(i64::MAX));
    await_no_finding(&side).await
}

#[tokio::test]
async fn a_rebuilt_standby_keeps_its_longer_history_and_no_key_that_its_source_has_deleted() -> Result<()> {
    const EARLIEST: i64 = -2;
    let s3 = S3::start()?;
    let source = ClusterSpec::new(1, 1)
        .with("log.cleaner.backoff.ms", "50")
        .with("log.retention.check.interval.ms", "200");
    let standby = backing_up(spec(&s3, 1))
        .with("log.remote.storage.enable", "true")
        .with("remote.log.restore.interval.ms", "500");
    let (mut stage, mut journal) = (Stage::start(source, standby).await?, Journal::default());
    stage.mirror(&[(TOPIC, 1)]).await?;
    let alter = format!("mirror alter --cluster berlin --yes --config mirror.own.retention.topics={TOPIC}");
    stage.sites.kagami(&alter).await?;
    stage.paris.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    journal.fill(&mut stage.paris, 30).await?;
    stage.berlin.add(DR, TABLE).await?;
    let history = fill(&mut stage.paris, TOPIC, "old", 1).await?;
    stage.caught_up(TOPIC, 0).await?;
    stage.caught_up(TABLE, 0).await?;
    configure(&mut stage.paris, TOPIC, "retention.ms", "1").await?;
    stage.paris.client.await_offset(TOPIC, 0, EARLIEST, 10, LIMIT).await?;

    let Stage { sites, paris, berlin } = &mut stage;
    for misses_tombstone in [false, true] {
        for (key, value) in EAGERLY_CLEANED.iter().filter(|_| misses_tombstone) {
            configure(paris, TABLE, key, value).await?;
            await_config(berlin, TOPIC_RESOURCE, TABLE, key, value).await?;
        }
        await_saved(berlin).await?;
        let point = next_point(sites, BERLIN).await?;
        [1, 101].into_iter().try_for_each(|node| berlin.cluster.kill(node))?;
        let saved = journal.below(i64::MAX);
        if misses_tombstone {
            journal.erase(paris, "key-1").await?;
        } else {
            journal.write(paris, "key-0", None).await?;
        }
        site_loss::rebuild(sites, &mut berlin.cluster, &point.flags()).await?;
        berlin.client = berlin.client.another();
        assert_eq!(table_of(berlin, TABLE).await?, saved);
        berlin.await_end(TOPIC, 0, 10).await?;
        sites.run_until("mirror resume --cluster berlin --yes", |told| told.code == 0).await?;
        eventually("the keys of the source", LIMIT, || async {
            let table = table_of(berlin, TABLE).await?;
            ensure!(table == journal.below(i64::MAX), "{:?}\n{}", table.keys(), berlin.cluster.log(1));
            Ok(Some(()))
        })
        .await?;
        if !misses_tombstone {
            // The 30 batches from the bucket have about 4 kB.
            berlin.await_gauge(1, "mirror_fetched_bytes_total", 1.0..1_000.0).await?;
        }
        sites.run_until("mirror verify --cluster berlin", |told| told.code == 0).await?;
        await_status(berlin, "older_records_kept").await?;
        ensure!(committed_from(berlin, TOPIC, 0).await? == history);
    }
    let end = paris.end(TABLE, 0).await?;
    let is_whole = |point: &Value| end_in(point) == Some(end) && point["moment"]["complete"] == true;
    let point = await_point(berlin, TABLE, is_whole).await?["point"].as_i64().context("no id")?;
    assert_eq!(table_of(berlin, &restore(berlin, point).await?).await?, journal.below(i64::MAX));
    Ok(())
}
