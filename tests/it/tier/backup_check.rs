//! `kagami backup list` and `check`, and the status of a backup. Paris stands for Kafka, and berlin backs it up.

use std::fs;

use anyhow::{Context, Result, ensure};
use common::words::rfc3339;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::s3::{self, Call, Fault, Rule, S3};
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::{STATUS, await_status, time_ms};
use kagami_tests::transactional::{Producer, Version};
use kagami_tests::{json_schema, process, remedy};
use serde_json::{Value, json};

use super::restoring::await_fresh_point;
use super::{TOPIC, committed_from};
use crate::http_api::{self, Api};
use crate::recovery::Stage;
use crate::support::{LIMIT, batch, keyed, now_ms, values};

const STORE: &str = "store.properties";
const CHECK: &str = "backup check store.properties";
const LIST: &str = "backup list store.properties";
/// The first byte of a batch's records.
const IN_A_RECORD: usize = 70;

/// Berlin backs up `orders`, whose 100 records it returns, and the compacted topic `prices`.
async fn backup(s3: &S3, paris: ClusterSpec) -> Result<(Stage, Vec<String>)> {
    let berlin = s3
        .tiering(http_api::spec(1))
        .with("log.remote.storage.enable", "true")
        .with("remote.log.backup.compacted.enable", "true")
        .with("remote.log.restore.interval.ms", "500")
        .with("log.retention.check.interval.ms", "200")
        .with("mirror.metadata.refresh.interval.ms", "200");
    let mut stage = Stage::start(paris, berlin).await?;
    let (directory, source) = (stage.sites.directory(), stage.sites.far_address(PARIS));
    let store = String::from_iter(s3.properties().iter().map(|(key, value)| format!("{key}={value}\n")));
    fs::write(directory.join(STORE), store)?;
    fs::write(
        directory.join("kafka-admin.properties"),
        format!("bootstrap.servers={}\n", stage.paris.bootstrap()),
    )?;
    stage.paris.client.create_topic(TOPIC, 1, 1, &[]).await?;
    stage.paris.client.create_topic("prices", 1, 1, &[("cleanup.policy", "compact")]).await?;
    let written = values("order", 100);
    stage.paris.write(TOPIC, 0, batch(&written)).await?;
    stage.paris.write("prices", 0, keyed(&[("tea", Some("three coins"))])).await?;
    let create = format!("mirror create --cluster berlin --mirror dr --source {source} --topic '.*'");
    stage.sites.kagami(&format!("{create} --config mirror.purpose=backup")).await?;
    await_offsets(&stage.sites, TOPIC, 100).await?;
    await_offsets(&stage.sites, "prices", 1).await?;
    until(&stage.sites, CHECK, 0, |_| true).await?;
    Ok((stage, written))
}

async fn run(sites: &Sites, line: &str) -> Result<(i32, Value)> {
    let (code, told) = sites.json(line).await?;
    json_schema::check(told["command"].as_str().context("no verb")?, &told);
    Ok((code, told))
}

async fn expect(sites: &Sites, line: &str, code: i32) -> Result<Value> {
    let (ended, told) = run(sites, line).await?;
    ensure!(ended == code, "{line} has ended with {ended}: {told:#}");
    Ok(told)
}

async fn until(sites: &Sites, line: &str, code: i32, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually(line, LIMIT, || async {
        let told = expect(sites, line, code).await?;
        ensure!(is_wanted(&told), "{told:#}");
        Ok(Some(told))
    })
    .await
}

fn all<'a>(list: &'a Value, field: &str) -> Vec<&'a Value> {
    list.as_array().into_iter().flatten().map(|item| &item[field]).collect()
}

fn of_topic<'a>(list: &'a Value, topic: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|item| item["topic"] == topic).unwrap_or(&Value::Null)
}

/// Until the newest point has so many offsets of the topic.
async fn await_offsets(sites: &Sites, topic: &str, offsets: i64) -> Result<Value> {
    until(sites, LIST, 0, |told| of_topic(&told["topics"], topic)["offsets"] == offsets).await
}

/// Runs a printed restore, with what a script must add.
async fn follow(sites: &Sites, command: &Value) -> Result<()> {
    let line = command.as_str().and_then(|line| line.strip_prefix("kagami ")).context("no command")?;
    sites.kagami(&format!("{line} --yes --directory progress")).await.map(drop)
}

/// Runs a command that names the store by its URL, where AWS's variables lead to the store of the test.
async fn paste(sites: &Sites, store: &S3, line: &str) -> Result<String> {
    let mut shell = remedy::shell(line)?;
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
        shell.env_remove(name);
    }
    shell.current_dir(sites.directory()).envs([
        ("AWS_ENDPOINT_URL", store.endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", s3::KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", s3::SECRET),
        ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
        ("AWS_CONFIG_FILE", "/dev/null"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
    ]);
    process::run(line, shell, LIMIT).await?.success(line)
}

fn object_with(s3: &S3, value: &str) -> Result<String> {
    let has_value = |key: &String| {
        s3.object(key).is_some_and(|bytes| bytes.windows(value.len()).any(|part| part == value.as_bytes()))
    };
    s3.keys("/logs/").into_iter().find(has_value).with_context(|| format!("no object has {value}"))
}

#[tokio::test]
async fn list_summarises_many_points_and_check_passes_with_permission_only_to_read() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, written) = backup(&s3, ClusterSpec::new(1, 1)).await?;
    eventually("many points", LIMIT, || async { Ok((s3.keys("/points/").len() > 30).then_some(())) }).await?;
    until(&stage.sites, CHECK, 0, |_| true).await?;
    stage.berlin.kill(1)?;
    for call in [Call::Put, Call::Delete] {
        s3.inject(Rule::of(Fault::Deny).call(call));
    }

    let (listed, text) = (expect(&stage.sites, LIST, 0).await?, stage.sites.kagami(LIST).await?);
    let (points, orders) = (all(&listed["points"], "point"), of_topic(&listed["topics"], TOPIC));
    ensure!(points.len() > 30 && points.last() == Some(&&listed["point"]), "{listed:#}");
    ensure!(orders["bytes"].as_u64() > Some(written.concat().len() as u64), "{listed:#}");
    ensure!(text.lines().count() < 36 && text.contains("more points") && text.contains("prices"), "{text}");
    let older = expect(&stage.sites, &format!("{LIST} --point {}", points[points.len() - 5]), 0).await?;
    assert_eq!(of_topic(&older["topics"], TOPIC)["offsets"], 100);
    expect(&stage.sites, &format!("{LIST} --point 1"), 1).await?;

    let checked = expect(&stage.sites, &format!("{CHECK} --read-data"), 0).await?;
    assert_eq!([&checked["point"], &checked["topics"]], [&listed["point"], &json!(2)]);
    for wrong in ["--max-age 15", "--max-age 0s", "--intended-until yesterday", "--throttle 1MB"] {
        expect(&stage.sites, &format!("{CHECK} {wrong}"), 2).await?;
    }
    for topic in [TOPIC, "prices"] {
        stage.paris.delete_topic(topic).await?;
    }
    follow(&stage.sites, &listed["next"][0]).await?;
    assert_eq!(committed_from(&mut stage.paris, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn check_finds_the_same_losses_as_a_restore() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, written) = backup(&s3, ClusterSpec::new(1, 1)).await?;
    for (value, offsets) in [("in the middle", 101), ("at the end", 102)] {
        stage.paris.write(TOPIC, 0, batch(&[value])).await?;
        await_offsets(&stage.sites, TOPIC, offsets).await?;
    }
    until(&stage.sites, CHECK, 0, |_| true).await?;
    stage.berlin.kill(1)?;
    let (sites, read_data) = (&stage.sites, format!("{CHECK} --read-data"));
    let restore = |name: &str| {
        format!(
            "restore --from {STORE} --to kafka-admin.properties --topic orders --as {name} --yes --directory {name}"
        )
    };
    let loss = json!([{"kind": "records", "name": "orders-0", "cause": "the bucket has lost the offsets 100 to 100"}]);

    // Only a read finds a wrong bit.
    let middle = object_with(&s3, "in the middle")?;
    s3.flip_bit(&middle, IN_A_RECORD)?;
    expect(sites, CHECK, 0).await?;
    assert_eq!(expect(sites, &read_data, 1).await?["problems"], loss);
    let restored = expect(sites, &format!("{} --accept-loss", restore("damaged")), 0).await?;
    ensure!(all(&restored["account"], "cause").contains(&&loss[0]["cause"]), "{restored:#}");
    s3.flip_bit(&middle, IN_A_RECORD)?;
    expect(sites, &read_data, 0).await?;
    let restored = expect(sites, &restore("whole"), 0).await?;
    ensure!(all(&restored["account"], "state").iter().all(|state| *state == "restored"), "{restored:#}");

    let chain = object_with(&s3, "three coins")?;
    let bytes = s3.delete(&chain)?;
    assert_eq!(all(&expect(sites, CHECK, 1).await?["problems"], "name"), ["prices-0"]);
    s3.put(&chain, bytes);
    let newest = s3.keys("/points/").pop().context("no point")?;
    s3.flip_bit(&newest, 10)?;
    ensure!(all(&expect(sites, CHECK, 1).await?["problems"], "kind").contains(&&json!("point")));
    s3.flip_bit(&newest, 10)?;

    s3.delete(&middle)?;
    let told = expect(sites, CHECK, 1).await?;
    assert_eq!(told["problems"], loss);
    expect(sites, &restore("refused"), 1).await?;
    for topic in [TOPIC, "prices", "whole", "damaged"] {
        stage.paris.delete_topic(topic).await?;
    }
    follow(&stage.sites, &told["next"][0]).await?;
    assert_eq!(committed_from(&mut stage.paris, TOPIC, 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_backup_that_cannot_reach_kafka_fails_and_a_short_transaction_does_not() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, _) = backup(&s3, ClusterSpec::new(1, 1)).await?;
    let mut producer = Producer::start(stage.paris.client.another(), "job", Version::Two, 600_000).await?;
    producer.send(TOPIC, 0, &values("open", 1)).await?;
    let is_late = |told: &Value| all(&told["points"], "complete").last() == Some(&&json!(false));
    until(&stage.sites, LIST, 0, is_late).await?;
    expect(&stage.sites, CHECK, 0).await?;
    producer.end(true).await?;
    await_offsets(&stage.sites, TOPIC, 102).await?;

    stage.sites.set_link(Link::Refused);
    let cut_ms = now_ms();
    // The points are new, and their records are not.
    let are_points_newer = |told: &Value| time_ms(&told["time"]).is_ok_and(|at_ms| at_ms > cut_ms + 4_000);
    let told = until(&stage.sites, &format!("{CHECK} --max-age 3s"), 1, are_points_newer).await?;
    assert_eq!(all(&told["problems"], "kind"), ["too_old"; 2]);
    let (_, before) =
        await_status(&stage.sites, BERLIN, |it| it["mirrors"][0]["condition"] == "source_silent").await?;

    // The writer of the points forgets its times, and the bucket still has them.
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    await_fresh_point(&s3, "/points/").await?;
    let complete_ms = time_ms(&expect(&stage.sites, CHECK, 0).await?["complete_until"])?;
    ensure!(complete_ms.abs_diff(time_ms(&told["complete_until"])?) < 1_000, "{complete_ms} {told:#}");
    let point = &before["mirrors"][0]["newest_complete_point"];
    ensure!(time_ms(point)? < cut_ms + 2_000, "{before:#}");
    await_status(&stage.sites, BERLIN, |it| it["mirrors"][0]["newest_complete_point"] == *point).await?;
    let page = stage.sites.run_until(STATUS, |told| told.output.contains("SOURCE UNREACHABLE")).await?.output;
    ensure!(page.contains("kagami restore --from s3://") && !page.contains("mirror failover"), "{page}");
    Ok(())
}

#[tokio::test]
async fn a_wipe_fails_the_check_until_it_is_called_intended_and_its_command_restores() -> Result<()> {
    let s3 = S3::start()?;
    let (mut stage, written) = backup(&s3, ClusterSpec::new(1, 1)).await?;
    let before = format!("{CHECK} --intended-until {}", rfc3339(now_ms()));
    stage.paris.delete_records(TOPIC, 0, 100).await?;
    let told = until(&stage.sites, &before, 1, |told| told["incidents"][0]["kind"] == "wiped").await?;
    let listed = stage.sites.kagami(LIST).await?;
    ensure!(listed.contains("orders was wiped") && listed.contains("still has orders"), "{listed}");

    // The status advises the same restore, with the URL of the store.
    let (_, status) =
        await_status(&stage.sites, BERLIN, |it| it.to_string().contains("records_wiped")).await?;
    let advice = remedy::command_of(&status, "records_wiped")?.replace("--as orders", "--as again");
    ensure!(advice.starts_with("kagami restore --from s3://"), "{advice}");
    paste(&stage.sites, &s3, &format!("{advice} --yes --directory progress")).await?;
    assert_eq!(committed_from(&mut stage.paris, "again-restored", 0).await?, written);
    follow(&stage.sites, &told["next"][0]).await?;
    assert_eq!(committed_from(&mut stage.paris, "orders-restored", 0).await?, written);

    let excused =
        format!("{CHECK} --intended-until {}", rfc3339(time_ms(&told["incidents"][0]["seen"])? + 1_000));
    await_offsets(&stage.sites, "orders-restored", 100).await?;
    until(&stage.sites, &excused, 0, |told| told["incidents"][0]["intended"] == true).await?;
    stage.paris.delete_records("orders-restored", 0, 100).await?;
    until(&stage.sites, &excused, 1, |told| all(&told["incidents"], "intended") == [true, false]).await?;
    let text = stage.sites.run(CHECK).await?.output;
    let accept =
        text.lines().find_map(|line| line.strip_prefix("  kagami ").filter(|it| it.contains("accept")));
    stage.sites.kagami(&format!("{} --yes", accept.with_context(|| text.clone())?)).await?;
    expect(&stage.sites, CHECK, 0).await.map(drop)
}

#[tokio::test]
async fn a_deleted_topic_fails_the_check_also_when_its_copy_is_gone_and_its_name_is_used_again() -> Result<()>
{
    let s3 = S3::start()?;
    let (mut stage, written) = backup(&s3, ClusterSpec::new(1, 1)).await?;
    // Kafka never had a topic that the backup has made for itself.
    stage.berlin.client.create_topic("own", 1, 1, &[]).await?;
    stage.berlin.write("own", 0, batch(&["own"])).await?;
    await_offsets(&stage.sites, "own", 1).await?;
    stage.berlin.delete_topic("own").await?;
    until(&stage.sites, CHECK, 0, |told| told["topics"] == 2).await?;

    let before = format!("{CHECK} --intended-until {}", rfc3339(now_ms()));
    stage.paris.delete_topic(TOPIC).await?;
    let told = until(&stage.sites, &before, 1, |told| told["incidents"][0]["kind"] == "deleted").await?;
    // It is compressed, so its name tells which one it is.
    let of_orders = s3.keys("/logs/").into_iter().find(|key| key.contains("-00000000000000000100-"));
    let (seen, object) =
        (told["incidents"][0]["seen"].as_str().context("no time")?, of_orders.context("no object")?);
    let excused = format!("{CHECK} --intended-until {seen}");
    until(&stage.sites, &excused, 0, |_| true).await?;
    // The point still has the topic, so its objects count.
    let bytes = s3.delete(&object)?;
    assert_eq!(all(&expect(&stage.sites, &excused, 1).await?["problems"], "name"), ["orders-0"]);
    s3.put(&object, bytes);

    follow(&stage.sites, &told["next"][0]).await?;
    assert_eq!(committed_from(&mut stage.paris, TOPIC, 0).await?, written);
    // Nothing copies the new topic yet, and no flag excuses that.
    let is_uncopied = |told: &Value| {
        all(&told["problems"], "name") == ["orders-0"] && told["incidents"][0]["kind"] == "recreated"
    };
    until(&stage.sites, &format!("{excused} --max-age 5s"), 1, is_uncopied).await?;

    stage.sites.kagami("topic delete --cluster berlin --topic orders --yes").await?;
    stage.paris.write(TOPIC, 0, batch(&["new"])).await?;
    stage.sites.run("mirror add --cluster berlin --mirror dr --topic orders").await?;
    await_offsets(&stage.sites, TOPIC, 101).await?;
    until(&stage.sites, &excused, 0, |_| true).await?;
    let told = expect(&stage.sites, CHECK, 1).await?;
    assert_eq!([&told["incidents"][0]["kind"], &told["incidents"][0]["seen"]], ["recreated", seen]);
    follow(&stage.sites, &told["next"][0]).await?;
    assert_eq!(committed_from(&mut stage.paris, "orders-restored", 0).await?, written);
    Ok(())
}

#[tokio::test]
async fn a_narrower_limit_fails_a_standby_and_a_failover_but_no_backup() -> Result<()> {
    let s3 = S3::start()?;
    let (stage, _) =
        backup(&s3, ClusterSpec::new(1, 1).with("transaction.max.timeout.ms", "3600000")).await?;
    let (sites, api) = (&stage.sites, Api::of(&stage.berlin.cluster, 101));
    let is_narrower = |status: &Value| all(&status["findings"], "code").contains(&&json!("limit_narrower"));
    sites.kagami("mirror alter --cluster berlin --config mirror.purpose=standby").await?;
    assert_eq!(await_status(sites, BERLIN, is_narrower).await?.0, 1);
    stage.berlin.await_gauge(1, "mirror_ready", 0.0..=0.0).await?;
    assert_eq!(sites.run("mirror alter --cluster berlin --config mirror.purpose=archive").await?.code, 1);

    sites.kagami("mirror alter --cluster berlin --config mirror.purpose=backup").await?;
    let page = sites.kagami(&format!("{STATUS} --wait")).await?;
    ensure!(page.starts_with("backup ") && !page.contains("mirror failover"), "{page}");
    let (_, check) = page.split_once("To check the bucket, run: ").with_context(|| page.clone())?;
    paste(sites, &s3, check.lines().next().unwrap_or_default()).await?;
    let (_, status) =
        await_status(sites, BERLIN, |it| it["mirrors"][0]["newest_complete_point"].is_string()).await?;
    json_schema::check("status", &status);
    ensure!(status["mirrors"][0]["purpose"] == "backup" && !is_narrower(&status), "{status:#}");
    api.get_until("/v1/status", |it| it["healthy"] == true && it["mirrors"][0]["purpose"] == "backup")
        .await?;
    stage.berlin.await_gauge(1, "mirror_ready", 1.0..=1.0).await?;

    let preview = sites.run("mirror failover --cluster berlin --all --dry-run").await?.output;
    ensure!(preview.contains("transaction.max.timeout.ms"), "{preview}");
    sites.kagami("mirror failover --cluster berlin --all --yes").await?;
    await_status(sites, BERLIN, |it| it["mirrors"][0]["purpose"] == "standby").await.map(drop)
}
