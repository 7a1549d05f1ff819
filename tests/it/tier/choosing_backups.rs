//! Which backup a rebuild takes from a bucket that has several.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::rebuild::{command, machines, report};
use kagami_tests::s3::S3;
use serde_json::{Value, json};

use super::rebuilding::rebuild;
use super::restoring::{await_fresh_point, await_point};
use super::{EVICTING, TOPIC, fill, spec};
use crate::support::{Pair, Side, batch, keyed};

fn preview(s3: &S3, flags: &[&str]) -> Result<Value> {
    Ok(report(&machines(spec(s3, 1))?, &[flags, &["--dry-run"]].concat())?["rebuilt"].take())
}

async fn await_offsets(side: &Side, topic: &str, offsets: i64) -> Result<Value> {
    await_point(side, topic, |point| point["listed"] == true && point["topic"]["offsets"] == offsets).await
}

fn owner_of(point: &Value) -> Result<&str> {
    point["owner"].as_str().context("no owner")
}

#[tokio::test]
async fn a_copy_of_the_bucket_gives_the_backup_and_not_its_rehearsal() -> Result<()> {
    let s3 = S3::start()?;
    let usual = || spec(&s3, 1).with("log.remote.storage.enable", "true");
    let mut pair = Pair::start(ClusterSpec::new(1, 1), usual()).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    fill(&mut pair.source, TOPIC, "early", 10).await?;
    pair.mirror(TOPIC, 1).await?;
    let original = await_offsets(&pair.here, TOPIC, 100).await?;
    let original = owner_of(&original)?;

    let mut rehearsal = rebuild(usual(), &[]).await?;
    let own =
        await_point(&rehearsal, TOPIC, |point| point["listed"] == true && point["owner"] != original).await?;
    let own = owner_of(&own)?;
    fill(&mut pair.source, TOPIC, "late", 5).await?;
    await_offsets(&pair.here, TOPIC, 150).await?;
    pair.here.kill(1)?;
    // A tool has copied the folders in one order, or in the other.
    for copied_first in [original, own] {
        s3.age("/", Duration::ZERO);
        s3.age(&format!("/{copied_first}/"), Duration::from_secs(60));
        assert_eq!(preview(&s3, &[])?["owner"], original);
    }

    let detach = ["mirror", "failover", "--mirror", "m1", "--all", "--detach", "--yes", "--bootstrap-server"];
    rehearsal.kagami(&[&detach[..], &[&rehearsal.bootstrap()]].concat()).await?;
    rehearsal.write(TOPIC, 0, batch(&["of a test"])).await?;
    await_offsets(&rehearsal, TOPIC, 101).await?;
    let cluster = machines(usual())?;
    let (code, output, errors) = command(&cluster, &["--dry-run"])?;
    let is_marked = output.contains(&format!("{own} (a rehearsal)"));
    ensure!(code == 0 && output.contains("150 offsets") && is_marked, "{output}{errors}");
    let (_, _, errors) = command(&cluster, &["--owner", "nobody"])?;
    let line = errors.lines().find(|line| line.contains(own)).context("no list of owners")?;
    ensure!(line.ends_with(&format!(", a rehearsal of {original}")), "{errors}");
    Ok(())
}

#[tokio::test]
async fn the_preview_names_the_newest_point_whose_objects_were_all_copied() -> Result<()> {
    let s3 = S3::start()?;
    let keys = spec(&s3, 1).with("remote.log.backup.compacted.enable", "true");
    let mut side = Side::start(keys.with("remote.log.restore.interval.ms", "300")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    side.client.create_topic("table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    fill(&mut side, TOPIC, "early", 1).await?;
    side.write("table", 0, keyed(&[("key", Some("early"))])).await?;
    await_offsets(&side, TOPIC, 10).await?;
    await_offsets(&side, "table", 1).await?;
    await_fresh_point(&s3, "/points/").await?;
    // The tool has listed these objects, and comes to the points later.
    let copied = s3.keys("/logs/");
    side.write("table", 0, keyed(&[("key", Some("late"))])).await?;
    await_offsets(&side, "table", 2).await?;
    let whole = await_offsets(&side, "table", 1).await?["point"].clone();
    fill(&mut side, TOPIC, "late", 1).await?;
    await_offsets(&side, TOPIC, 20).await?;
    await_fresh_point(&s3, "/points/").await?;
    side.kill(1)?;
    s3.keys("/logs/")
        .iter()
        .filter(|key| !copied.contains(key))
        .try_for_each(|key| s3.delete(key).map(drop))?;

    let (_, output, errors) = command(&machines(spec(&s3, 1))?, &["--dry-run"])?;
    ensure!(output.contains(&format!("add --point {whole}.")), "{output}{errors}");
    let told = preview(&s3, &[])?;
    assert_eq!(json!([told["whole_point"], told["empty_topics"]]), json!([whole, ["table"]]));
    let told = preview(&s3, &["--point", &whole.to_string()])?;
    // A write between two points can make a partition late, which is no loss.
    ensure!(told["whole_point"].is_null() && !told.to_string().contains("has lost"), "{told}");
    assert_eq!(told["empty_topics"], json!([]));
    Ok(())
}
