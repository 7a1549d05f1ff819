//! A restore point is one moment, and names the partitions that have missed it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use common::words::rfc3339;
use kagami_tests::client::EARLIEST_PENDING_UPLOAD;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::transactional::{Producer, Version};
use protocol::record_batch::BatchBuilder;
use serde_json::{Value, json};

use super::rebuilding::rebuild;
use super::restoring::{await_point, kagami, start};
use super::{TOPIC, committed_from, fill, spec};
use crate::http_api::{self, Api};
use crate::recovery::Stage;
use crate::support::{LIMIT, Side, batch, now_ms, values};

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const SCHEMAS: &str = "schemas";

fn is_complete(point: &Value) -> bool {
    point["moment"]["complete"] == true
}

fn end_of(point: &Value) -> i64 {
    point["topic"]["partitions"][0]["end"].as_i64().unwrap_or(0)
}

/// What `read_committed` shows of partition 0 of the new topic, and the report.
async fn restore(side: &mut Side, topic: &str, point: &Value, name: &str) -> Result<(Vec<String>, Value)> {
    let line = format!("topic restore --topic {topic} --as {name} --point {}", point["point"]);
    let (code, told) = kagami(side, &line).await?;
    ensure!(code == 0, "{told}");
    Ok((committed_from(side, name, 0).await?, told["restore"].clone()))
}

#[tokio::test]
async fn a_point_uploads_up_to_its_moment_ends_there_and_names_a_longer_deadline() -> Result<()> {
    const NOTED: &str = "tier.point.noted";
    let s3 = S3::start()?;
    // No deadline passes, and only the broker's start brings a second point.
    let keys = ["log.remote.upload.deadline.ms", "remote.log.restore.interval.ms"];
    let mut side =
        Side::start(keys.iter().fold(s3.tiering(http_api::spec(1)), |spec, key| spec.with(key, "600000")))
            .await?;
    side.client.create_topic(TOPIC, 3, 1, &[TIERED]).await?;
    await_point(&side, TOPIC, |_| true).await?;
    side.client.create_topic("rare", 1, 1, &[TIERED, ("remote.upload.deadline.ms", "600001")]).await?;
    let early = fill(&mut side, TOPIC, "early", 1).await?;
    side.write(TOPIC, 1, batch(&values("quiet", 5))).await?;
    side.write("rare", 0, batch(&["waits"])).await?;

    side.stop(1)?;
    side.faults(1).hold(NOTED)?;
    start(&mut side, &[1]).await?;
    side.faults(1).reached(NOTED).await?;
    // These fill an object.
    fill(&mut side, TOPIC, "later", 7).await?;
    side.client.await_offset(TOPIC, 0, EARLIEST_PENDING_UPLOAD, 20, LIMIT).await?;
    side.faults(1).release(NOTED)?;

    let point = await_point(&side, TOPIC, |point| end_of(point) > 0).await?;
    ensure!(end_of(&point) == 10 && point["topic"]["offsets"] == 15, "{point}");
    let rare = json!({"topic": "rare", "partition": 0, "late": true, "lacks_results": false, "complete_until": null});
    assert_eq!(
        point["moment"],
        json!({"complete": false, "late": 1, "lack_results": 0, "partitions": [rare]})
    );
    assert_eq!(s3.keys("/logs/").len(), 2, "one object for each partition of orders that has records");
    let over_http = Api::of(&side.cluster, 101).get("/v1/remote/points?topic=orders").await?;
    ensure!(over_http["points"].as_array().is_some_and(|points| points.contains(&point)), "{over_http}");
    let table = side.kagami(&["remote", "points", "--bootstrap-server", &side.bootstrap()]).await?;
    ensure!(table.contains("late: rare-0"), "{table}");
    ensure!(restore(&mut side, TOPIC, &point, "back").await?.0 == early);
    Ok(())
}

#[tokio::test]
async fn a_restore_and_a_rebuild_commit_the_transaction_whose_marker_lies_behind_an_open_one() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, &[TIERED]).await?;
    let (here, plain, committed) = (side.bootstrap(), values("plain", 1), values("committed", 2));
    side.write(TOPIC, 0, batch(&plain)).await?;
    GroupOffset { group: "billing", topic: TOPIC }.commit(&here, 1, -1).await?;
    let calm = await_point(&side, TOPIC, |point| is_complete(point) && end_of(point) == 1).await?;
    ensure!(calm["moment"]["partitions"] == json!([]), "{calm}");

    let producer = |name: &'static str| Producer::start(&here, name, Version::Two, 600_000);
    let (mut committing, mut aborting, mut open) =
        (producer("a").await?, producer("b").await?, producer("c").await?);
    committing.send(TOPIC, 0, &committed).await?;
    aborting.send(TOPIC, 0, &values("aborted", 2)).await?;
    open.send(TOPIC, 0, &values("open", 1)).await?;
    let opened = rfc3339(now_ms() + 1);
    committing.end(true).await?;
    aborting.end(false).await?;
    side.client.await_offset(TOPIC, 0, EARLIEST_PENDING_UPLOAD, 5, LIMIT).await?;
    let seen = [plain, committed].concat();

    // After its restart the leader knows the open transactions only from its log.
    for name in ["first", "second"] {
        let now = rfc3339(now_ms());
        let point = await_point(&side, TOPIC, |point| point["time"].as_str() > Some(now.as_str())).await?;
        let named = &point["moment"]["partitions"][0];
        ensure!(end_of(&point) == 5 && named["topic"] == TOPIC && named["late"] == true, "{point}");
        let (shown, report) = restore(&mut side, TOPIC, &point, name).await?;
        ensure!(shown == seen && report["open_transactions"] == 1, "{name} has {shown:?}: {report}");
        if name == "first" {
            let is_dated = named["complete_until"].as_str().is_some_and(|until| until <= opened.as_str());
            ensure!(is_dated && named["lacks_results"] == true, "open since {opened}: {point}");
            side.stop(1)?;
            start(&mut side, &[1]).await?;
            side.end(TOPIC, 0).await?;
        }
    }

    side.kill(1)?;
    side.kill(101)?;
    let mut rebuilt = rebuild(spec(&s3, 1), &[]).await?;
    assert_eq!(committed_from(&mut rebuilt, TOPIC, 0).await?, seen);
    Ok(())
}

#[tokio::test]
async fn an_idle_copy_is_complete_only_while_its_source_answers() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage =
        Stage::start(ClusterSpec::new(1, 1), spec(&s3, 1).with("log.remote.storage.enable", "true")).await?;
    stage.mirror(&[(TOPIC, 2)]).await?;
    stage.paris.write(TOPIC, 0, batch(&["copied"])).await?;
    await_point(&stage.berlin, TOPIC, |point| is_complete(point) && end_of(point) == 1).await?;

    stage.sites.set_link(Link::Refused);
    let [soon, long_after] = [1_000, 2_000].map(|after_ms| rfc3339(now_ms() + after_ms));
    let point =
        await_point(&stage.berlin, TOPIC, |point| point["time"].as_str() > Some(long_after.as_str())).await?;
    let until = point["moment"]["partitions"][0]["complete_until"].as_str();
    ensure!(
        point["moment"]["late"] == 2 && until.is_some_and(|until| until < soon.as_str()),
        "{soon}: {point}"
    );
    Ok(())
}

/// The record at each offset of `TOPIC` needs the key at the same offset of `SCHEMAS`, and follows it after 2 s.
#[derive(Default)]
struct Application {
    keys: i64,
    unused: VecDeque<(Instant, String)>,
}

impl Application {
    async fn write(&mut self, side: &mut Side) -> Result<()> {
        let name = format!("schema-{}", self.keys);
        let key = BatchBuilder::new().record(now_ms(), Some(name.as_bytes()), Some(name.as_bytes()));
        side.write(SCHEMAS, 0, key.build()).await?;
        self.keys += 1;
        self.unused.push_back((Instant::now() + Duration::from_secs(2), name));
        let due = self.unused.iter().take_while(|(at, _)| *at <= Instant::now()).count();
        for (_, name) in Vec::from_iter(self.unused.drain(..due)) {
            side.write(TOPIC, 0, batch(&[name])).await?;
        }
        Ok(())
    }

    /// Checks all points meanwhile. `is_wanted` gets a point with the end of its records, and the end of its keys.
    async fn write_until(
        &mut self,
        side: &mut Side,
        is_wanted: impl Fn(&Value, i64) -> bool,
    ) -> Result<Value> {
        let deadline = Instant::now() + LIMIT;
        loop {
            self.write(side).await?;
            let (records, keys) = (points(side, TOPIC).await?, points(side, SCHEMAS).await?);
            for (point, of_keys) in records.iter().zip(&keys) {
                ensure!(
                    !is_complete(point) || end_of(point) <= end_of(of_keys),
                    "{point} lacks keys: {of_keys}"
                );
                if is_wanted(point, end_of(of_keys)) {
                    return Ok(point.clone());
                }
            }
            ensure!(
                Instant::now() < deadline,
                "no such point: {} {}",
                json!(records.last()),
                json!(keys.last())
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn points(side: &Side, topic: &str) -> Result<Vec<Value>> {
    let (_, told) = kagami(side, &format!("remote points --topic {topic}")).await?;
    told["points"].as_array().cloned().with_context(|| told.to_string())
}

#[tokio::test]
async fn no_complete_point_has_a_record_without_the_key_that_it_needs() -> Result<()> {
    let s3 = S3::start()?;
    // A point waits for half of this time.
    let spec = spec(&s3, 2).with("remote.log.restore.interval.ms", "2000");
    let mut side = Side::start(spec.with("remote.log.backup.compacted.enable", "true")).await?;
    side.client.create_topic(SCHEMAS, 1, 2, &[("cleanup.policy", "compact")]).await?;
    side.client.create_topic(TOPIC, 2, 2, &[TIERED]).await?;
    let mut application = Application::default();
    application.write(&mut side).await?;
    await_point(&side, SCHEMAS, |point| is_complete(point) && end_of(point) == 1).await?;

    let object = s3.keys("/logs/").pop().context("the chain has no object")?;
    let (chain, _) = object.rsplit_once('/').context("no folder")?;
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).call(Call::Put).keys_with(chain));
    let torn = application.write_until(&mut side, |point, keys| end_of(point) > keys).await?;
    let mut named = torn["moment"]["partitions"].as_array().into_iter().flatten();
    ensure!(named.any(|it| it["topic"] == SCHEMAS && it["late"] == true), "{torn}");
    let line = format!("topic restore --topic {SCHEMAS} --as torn --dry-run --point {}", torn["point"]);
    let (_, told) = kagami(&side, &line).await?;
    ensure!(told["restore"]["warnings"].to_string().contains("were late for the point"), "{told}");

    s3.heal();
    let whole =
        application.write_until(&mut side, |point, _| is_complete(point) && end_of(point) > 1).await?;
    let (records, _) = restore(&mut side, TOPIC, &whole, "records").await?;
    let (keys, _) = restore(&mut side, SCHEMAS, &whole, "keys").await?;
    ensure!(records.len() > 1 && keys.starts_with(&records), "{records:?} need more than {keys:?}");
    Ok(())
}
