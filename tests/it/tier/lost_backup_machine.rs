//! A backup machine loses its disk, and is set up again with the same bucket.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::rebuild::{command, machines, report};
use kagami_tests::s3::S3;
use serde_json::json;

use super::forgotten::{await_status, follow_advice};
use super::restoring::{are_there, await_fresh_point, await_gone, await_point, await_window, kagami, start};
use super::{TOPIC, committed_from, fill};
use crate::http_api::{self, Api};
use crate::support::{LIMIT, Pair, Side};

const HOUR: Duration = Duration::from_secs(3_700);
const OLDER: &str = "offsets 0 to 99 of orders-0";
const SHORT_WINDOW: [(&str, &str); 2] =
    [("remote.log.restore.window.ms", "1500"), ("remote.log.restore.interval.ms", "300")];

fn spec(s3: &S3) -> ClusterSpec {
    s3.tiering(http_api::spec(1)).with("log.remote.storage.enable", "true")
}

struct Backup {
    pair: Pair,
    /// The first one.
    owner: String,
    written: Vec<String>,
}

impl Backup {
    /// The bucket has 110 records.
    async fn start(s3: &S3) -> Result<Backup> {
        let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(s3)).await?;
        pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
        let written = fill(&mut pair.source, TOPIC, "old", 11).await?;
        pair.mirror(TOPIC, 1).await?;
        let point = await_point(&pair.here, TOPIC, |point| point["topic"]["offsets"] == 110).await?;
        Ok(Backup { pair, owner: point["owner"].as_str().context("no owner")?.to_owned(), written })
    }

    /// The source's log begins at `log_start` when the new machine copies it. Gives the new owner.
    async fn set_up_again(&mut self, s3: &S3, log_start: i64) -> Result<String> {
        let Pair { source, here } = &mut self.pair;
        for node in [1, 101] {
            here.kill(node)?;
            here.cluster.wipe(node)?;
        }
        s3.age("/", HOUR);
        source.delete_records(TOPIC, 0, log_start).await?;
        here.cluster.set_properties(1, &SHORT_WINDOW)?;
        start(here, &[101, 1]).await?;
        here.create_mirror("m1", &source.bootstrap()).await?;
        self.pair.mirror(TOPIC, 1).await?;
        let is_new = |point: &serde_json::Value| {
            point["listed"] == true && point["topic"]["offsets"] == 110 - log_start
        };
        let point = await_point(&self.pair.here, TOPIC, is_new).await?;
        Ok(point["owner"].as_str().context("no owner")?.to_owned())
    }

    async fn await_refused_adoption(&self, words: &str) -> Result<()> {
        eventually("the refusal", LIMIT, || async {
            let (code, told) =
                kagami(&self.pair.here, &format!("remote adopt --owner={} --yes", self.owner)).await?;
            assert_ne!(code, 0, "the adoption needs no consent: {told}");
            ensure!(told["error"].to_string().contains(words), "{told}");
            Ok(Some(()))
        })
        .await
    }
}

async fn await_advice(side: &Side, words: &str, verb: &str) -> Result<()> {
    eventually(words, LIMIT, || async {
        follow_advice(side, &await_status(side, words).await?, verb).await.map(Some)
    })
    .await
}

#[tokio::test]
async fn the_earlier_backup_is_named_and_outlives_each_advice() -> Result<()> {
    let s3 = S3::start()?;
    let mut backup = Backup::start(&s3).await?;
    let objects = s3.keys("/logs/");
    let new_owner = backup.set_up_again(&s3, 100).await?;

    backup.await_refused_adoption(OLDER).await?;
    let adopt = format!("POST /v1/remote/owners/{}/adopt", backup.owner);
    Api::of(&backup.pair.here.cluster, 101).expect(409, &adopt, json!({})).await?;
    let status = await_status(&backup.pair.here, OLDER).await?.to_string();
    ensure!(status.contains("earlier_backup"), "{status}");
    await_window(&s3, &format!("/{new_owner}/points/")).await?;
    ensure!(are_there(&s3, &objects), "the sweep has deleted the only copy");

    let cluster = machines(spec(&s3))?;
    let (code, output, errors) = command(&cluster, &["--dry-run"])?;
    ensure!(
        code == 1 && errors.contains(" 110 offsets") && errors.contains(" 10 offsets"),
        "{output}{errors}"
    );

    let here = &mut backup.pair.here;
    let points = s3.keys(&format!("/{}/points/", backup.owner));
    await_advice(here, OLDER, "restore").await?;
    await_advice(here, "has all records of the earlier backup", "adopt").await?;
    await_gone(&s3, &points).await?;
    ensure!(committed_from(here, "orders-restored", 0).await? == backup.written);
    ensure!(status.contains("kagami runbook backup-lost"), "the status names no runbook");
    Ok(())
}

#[tokio::test]
async fn an_earlier_backup_without_older_records_is_adopted_without_consent() -> Result<()> {
    let s3 = S3::start()?;
    let mut backup = Backup::start(&s3).await?;
    let new_owner = backup.set_up_again(&s3, 0).await?;
    await_advice(&backup.pair.here, "has all records of the earlier backup", "adopt").await?;
    backup.pair.here.kill(1)?;
    assert_eq!(report(&machines(spec(&s3))?, &["--dry-run"])?["rebuilt"]["owner"], new_owner);
    Ok(())
}

#[tokio::test]
async fn a_rebuilt_copy_that_jumps_over_records_of_a_newer_point_has_not_deleted_them() -> Result<()> {
    let s3 = S3::start()?;
    let mut backup = Backup::start(&s3).await?;
    let Pair { source, here } = &mut backup.pair;
    let point =
        await_point(here, TOPIC, |point| point["topic"]["offsets"] == 110).await?["point"].to_string();
    fill(source, TOPIC, "newer", 1).await?;
    await_point(here, TOPIC, |point| point["topic"]["offsets"] == 120).await?;
    await_fresh_point(&s3, "/points/").await?;
    [1, 101].into_iter().try_for_each(|node| here.kill(node))?;
    s3.age("/", HOUR);
    source.delete_records(TOPIC, 0, 120).await?;
    fill(source, TOPIC, "newest", 1).await?;

    std::fs::remove_dir_all(here.cluster.data_directory(101))?;
    report(&here.cluster, &["--point", &point])?;
    here.cluster.wipe(1)?;
    start(here, &[101, 1]).await?;
    super::rebuilding::await_rebuilt(here).await?;
    let resume = ["mirror", "resume", "--mirror", "m1", "--delete-older-records", "--bootstrap-server"];
    here.kagami(&[&resume[..], &[&here.bootstrap()]].concat()).await?;
    await_point(here, TOPIC, |point| point["listed"] == true && point["topic"]["offsets"] == 10).await?;
    backup.await_refused_adoption("offsets 110 to 119 of orders-0").await
}
