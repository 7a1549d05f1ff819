//! Records that only the bucket still has, after a restore of the metadata or after disks went back to a snapshot.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::copy_directory;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::restoring::{are_there, await_fresh_point, await_gone, await_point, await_window, kagami, start};
use super::{EVICTING, TOPIC, committed_from, fill, fill_and_evict};
use crate::http_api::{self, Api};
use crate::support::{LIMIT, Side, slots};

const INTERVAL: &str = "remote.log.restore.interval.ms";
const WINDOW: &str = "remote.log.restore.window.ms";
const SHORT_WINDOW: [(&str, &str); 2] = [(WINDOW, "3000"), (INTERVAL, "300")];
const HOUR: Duration = Duration::from_secs(3_700);
const FOOTER_BYTES: usize = 12;
const LOST: &str = "offsets 100 to 199 of orders-0";

struct Site {
    s3: S3,
    side: Side,
    files: TempDir,
    /// The first one.
    owner: String,
    written: Vec<String>,
}

impl Site {
    /// With the offsets 0 to 99, which only the bucket has.
    async fn start(keys: &[(&str, &str)]) -> Result<Site> {
        let s3 = S3::start()?;
        let spec = s3.tiering(http_api::spec(1)).with("log.retention.check.interval.ms", "200");
        let mut side =
            Side::start(keys.iter().fold(spec, |spec, (key, value)| spec.with(key, value))).await?;
        side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
        let written = fill_and_evict(&mut side, TOPIC, "known", 10).await?;
        let point = await_point(&side, TOPIC, |_| true).await?;
        let owner = point["owner"].as_str().context("no owner")?.to_owned();
        Ok(Site { s3, side, files: tempfile::tempdir()?, owner, written })
    }

    fn backup(&self) -> String {
        self.files.path().join("backup").display().to_string()
    }

    async fn back_up(&self) -> Result<()> {
        let line = ["quorum", "backup", "--bootstrap-server", &self.side.bootstrap(), "--to", &self.backup()];
        self.side.kagami(&line).await.map(drop)
    }

    /// Writes the offsets 100 to 199, and gives their objects.
    async fn write_more(&mut self) -> Result<Vec<String>> {
        let known = self.s3.keys("/logs/");
        self.written.extend(fill_and_evict(&mut self.side, TOPIC, "forgotten", 10).await?);
        Ok(self.s3.keys("/logs/").into_iter().filter(|key| !known.contains(key)).collect())
    }

    async fn await_saved(&self) -> Result<()> {
        await_point(&self.side, TOPIC, |point| point["topic"]["offsets"] == 200).await?;
        await_fresh_point(&self.s3, "/points/").await.map(drop)
    }

    fn kill(&mut self) -> Result<()> {
        [1, 101].into_iter().try_for_each(|node| self.side.kill(node))
    }

    /// The steps of docs/cluster/tiering.md.
    async fn lose_all_disks_and_restore(&mut self, keys: &[(&str, &str)]) -> Result<()> {
        self.kill()?;
        self.side.cluster.wipe(1)?;
        self.side.cluster.set_properties(1, keys)?;
        restore(&self.side, &self.backup(), "--lost-broker 1").await?;
        start(&mut self.side, &[101, 1]).await?;
        let data = self.side.cluster.data_directory(1);
        let status = await_status(&self.side, "lost-records").await?;
        ensure!(!status.to_string().contains("0 to 0"), "{status}");
        Ok(fs::remove_file(data.join("orders-0/lost-records"))?)
    }

    fn stop_and_copy_disks(&mut self) -> Result<()> {
        for node in [1, 101] {
            self.side.stop(node)?;
            copy_directory(
                &self.side.cluster.data_directory(node),
                &self.files.path().join(node.to_string()),
            )?;
        }
        Ok(())
    }

    /// Stops only the broker, so the controller stays in its term.
    fn copy_disks_within_term(&mut self) -> Result<()> {
        self.side.stop(1)?;
        self.side.cluster.pause(101)?;
        for node in [1, 101] {
            let copy = self.files.path().join(node.to_string());
            fs::remove_dir_all(&copy)?;
            copy_directory(&self.side.cluster.data_directory(node), &copy)?;
        }
        self.side.cluster.resume(101)
    }

    fn put_disks_back(&mut self) -> Result<()> {
        self.kill()?;
        for node in [1, 101] {
            let data = self.side.cluster.data_directory(node);
            fs::remove_dir_all(&data)?;
            copy_directory(&self.files.path().join(node.to_string()), &data)?;
        }
        Ok(())
    }

    fn first_points(&self) -> String {
        format!("/{}/points/", self.owner)
    }

    fn adopt(&self, flags: &str) -> String {
        format!("remote adopt --owner {} {flags}", self.owner)
    }

    /// Until a sweep has judged only by points of the present owner from after this call.
    async fn await_window(&self) -> Result<()> {
        let newest = await_point(&self.side, TOPIC, |point| point["owner"] != *self.owner).await?;
        await_window(&self.s3, &format!("/{}/points/", newest["owner"].as_str().context("no owner")?)).await
    }
}

/// Version 0.4.0 writes its points without these bytes.
fn remove_footer(s3: &S3, point: &str) -> Result<()> {
    let bytes = s3.object(point).context("the point is gone")?;
    s3.put(point, bytes.slice(..bytes.len() - FOOTER_BYTES));
    Ok(())
}

pub(super) async fn restore(side: &Side, backup: &str, brokers: &str) -> Result<()> {
    fs::remove_dir_all(side.cluster.data_directory(101))?;
    let config = side.cluster.properties(101).display();
    let line = format!("storage format --config {config} --keep 101 --restore {backup} {brokers}");
    side.kagami(&Vec::from_iter(line.split(' '))).await.map(drop)
}

async fn status(side: &Side) -> Result<Value> {
    let (_, output, errors) =
        side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "--json"]).await?;
    serde_json::from_str(&output).with_context(|| format!("{output}{errors}"))
}

pub(super) async fn await_status(side: &Side, words: &str) -> Result<Value> {
    eventually(words, LIMIT, || async {
        let status = status(side).await?;
        ensure!(status["findings"].to_string().contains(words), "{}", status["findings"]);
        Ok(Some(status))
    })
    .await
}

pub(super) async fn await_no_finding(side: &Side) -> Result<()> {
    await_no_finding_but(side, &[]).await
}

pub(super) async fn await_no_finding_but(side: &Side, codes: &[&str]) -> Result<()> {
    eventually("a status without findings", LIMIT, || async {
        let status = status(side).await?;
        // The disk of the machine that runs the test may be nearly full.
        let is_expected = |found: &Value| {
            found["code"] == "disk_filling" || codes.iter().any(|code| found["code"] == *code)
        };
        let mut findings = status["findings"].as_array().context("no findings")?.iter();
        ensure!(findings.all(is_expected), "{}", status["findings"]);
        Ok(Some(()))
    })
    .await
}

/// Runs the advised command that has this word. After a dry run, it repeats the command with `--yes`.
pub(super) async fn follow_advice(side: &Side, status: &Value, word: &str) -> Result<()> {
    let findings = status["findings"].as_array().into_iter().flatten();
    let mut commands = findings.flat_map(|found| found["remedy"].as_array().into_iter().flatten());
    let advised = commands.find_map(|it| it["arguments"].as_array().filter(|all| all.contains(&json!(word))));
    let advised = advised.with_context(|| format!("no advice with {word}: {status}"))?;
    let mut words = Vec::from_iter(advised.iter().filter_map(Value::as_str).filter(|word| *word != "kagami"));
    side.kagami(&words).await?;
    if let Some(word) = words.iter_mut().find(|word| **word == "--dry-run") {
        *word = "--yes";
        side.kagami(&words).await?;
    }
    Ok(())
}

/// Waits until the command passes, or until it is refused with these words.
async fn await_answer(side: &Side, line: &str, refusal: Option<&str>) -> Result<Value> {
    eventually(line, LIMIT, || async {
        let (code, told) = kagami(side, line).await?;
        ensure!(
            refusal.map_or(code == 0, |words| code == 1 && told["error"].to_string().contains(words)),
            "{told}"
        );
        Ok(Some(told))
    })
    .await
}

#[tokio::test]
async fn records_from_after_the_backup_are_named_and_restored_and_then_outlive_the_adoption() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    site.back_up().await?;
    site.write_more().await?;
    let billing = GroupOffset { group: "billing", topic: TOPIC };
    billing.commit(&site.side.bootstrap(), 150, -1).await?;
    site.await_saved().await?;
    site.lose_all_disks_and_restore(&SHORT_WINDOW).await?;

    let status = await_status(&site.side, LOST).await?;
    ensure!(!status.to_string().contains("No record is lost"), "{status}");
    ensure!(status.to_string().contains("records_forgotten"), "{status}");
    site.s3.age(&site.first_points(), HOUR);
    await_answer(&site.side, &site.adopt("--yes"), Some(LOST)).await?;
    let api = Api::of(&site.side.cluster, 101);
    api.expect(409, &format!("POST /v1/remote/owners/{}/adopt", site.owner), json!({})).await?;
    site.await_window().await?;

    let point = await_point(&site.side, TOPIC, |point| point["topic"]["suggested"] == true).await?;
    ensure!(point["listed"] == false && point["topic"]["deleted_afterwards"] == 100, "{point}");
    follow_advice(&site.side, &status, "restore").await?;
    let asked = json!({"point": point["point"], "topic": TOPIC, "as": "orders-restored"});
    assert_eq!(api.expect(200, "POST /v1/groups/restore", asked).await?["restored"], 1);
    assert_eq!(
        GroupOffset { topic: "orders-restored", ..billing }.read(&site.side.bootstrap()).await?.0,
        150
    );

    let points = site.s3.keys(&site.first_points());
    await_answer(&site.side, &site.adopt("--yes"), None).await?;
    await_gone(&site.s3, &points).await?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == site.written);
    await_no_finding(&site.side).await
}

#[tokio::test]
async fn records_are_named_although_the_backup_is_older_than_their_owner() -> Result<()> {
    let (s3, files) = (S3::start()?, tempfile::tempdir()?);
    let side = Side::start(super::spec(&s3, 1)).await?;
    let mut site = Site { s3, side, files, owner: String::new(), written: Vec::new() };
    site.back_up().await?;
    site.side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = fill_and_evict(&mut site.side, TOPIC, "forgotten", 20).await?;
    site.await_saved().await?;
    site.kill()?;
    site.s3.age("/", HOUR);
    site.side.cluster.wipe(1)?;
    restore(&site.side, &site.backup(), "--lost-broker 1").await?;
    start(&mut site.side, &[101, 1]).await?;

    let status = await_status(&site.side, "offsets 0 to 199 of orders-0").await?;
    follow_advice(&site.side, &status, "restore").await?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == written);
    await_no_finding(&site.side).await?;

    // The advice for a rehearsal ends the finding too.
    site.side.delete_topic("orders-restored").await?;
    let told = await_status(&site.side, "adopt it with --accept-loss").await?.to_string();
    let owner = told.split("If owner ").nth(1).and_then(|rest| rest.split(' ').next()).context("no owner")?;
    await_answer(&site.side, &format!("remote adopt --owner={owner} --accept-loss --yes"), None).await?;
    await_no_finding(&site.side).await
}

#[tokio::test]
async fn an_adoption_waits_for_a_long_interval_and_deletes_records_in_no_point_only_with_its_flag()
-> Result<()> {
    let mut site = Site::start(&[(INTERVAL, "7200000")]).await?;
    site.back_up().await?;
    let objects = site.write_more().await?;
    site.lose_all_disks_and_restore(&SHORT_WINDOW).await?;
    // Other records take the same offsets.
    let others = fill_and_evict(&mut site.side, TOPIC, "other", 10).await?;

    site.s3.age(&site.first_points(), 2 * HOUR);
    await_answer(&site.side, &site.adopt("--yes --accept-loss"), Some("may still run")).await?;
    site.s3.age(&site.first_points(), 6 * HOUR);
    await_answer(&site.side, &site.adopt("--yes"), Some(&format!("{LOST} (in no restore point"))).await?;
    await_status(&site.side, "read them with `kagami topic dump`").await?;
    let (file, mut dumped) = (site.files.path().join("object"), String::new());
    for key in &objects {
        fs::write(&file, site.s3.object(key).context("the object is gone")?)?;
        dumped += &site.side.kagami(&["topic", "dump", &file.to_string_lossy()]).await?;
    }
    ensure!(site.written[100..].iter().all(|value| dumped.contains(value.as_str())));
    let preview = await_answer(&site.side, &site.adopt("--dry-run --accept-loss"), None).await?;
    let named = &preview["adoption"]["loss"]["forgotten"];
    ensure!(named[0]["start"] == 100 && named[0]["end"] == 200 && named[1].is_null(), "{preview}");
    let adopt = format!("POST /v1/remote/owners/{}/adopt", site.owner);
    Api::of(&site.side.cluster, 101).expect(200, &adopt, json!({"accept_loss": true})).await?;
    await_gone(&site.s3, &objects).await?;
    ensure!(committed_from(&mut site.side, TOPIC, 0).await? == [&site.written[..100], &others[..]].concat());
    Ok(())
}

#[tokio::test]
async fn an_adoption_that_was_never_checked_deletes_nothing_and_its_points_can_be_restored() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    site.back_up().await?;
    let objects = site.write_more().await?;
    site.await_saved().await?;
    site.lose_all_disks_and_restore(&SHORT_WINDOW).await?;
    site.s3.keys(&site.first_points()).iter().try_for_each(|point| remove_footer(&site.s3, point))?;
    site.s3.age(&site.first_points(), HOUR);
    // Version 0.4.0 leaves the same metadata and the same object `owner`, but no note.
    site.s3.inject(Rule::of(Fault::Deny).call(Call::Delete).keys_with(&site.owner));
    await_answer(&site.side, &site.adopt("--yes --accept-loss"), None).await?;
    site.s3.delete(site.s3.keys("/adoption").first().context("no note")?)?;
    site.s3.heal();

    site.await_window().await?;
    ensure!(are_there(&site.s3, &objects), "the sweep has deleted the only copy");
    let status = await_status(&site.side, "does not count").await?;
    ensure!(status["findings"].to_string().contains("sweep_stopped"), "{status}");
    follow_advice(&site.side, &status, "restore").await?;
    let points = site.s3.keys(&site.first_points());
    follow_advice(&site.side, &status, "adopt").await?;
    await_gone(&site.s3, &points).await?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == site.written);
    Ok(())
}

#[tokio::test]
async fn records_that_the_disks_still_had_do_not_hold_up_an_adoption() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    super::configure(&mut site.side, TOPIC, "local.retention.bytes", "-1").await?;
    site.back_up().await?;
    let known = site.s3.keys("/logs/");
    site.written.extend(fill(&mut site.side, TOPIC, "uploaded twice", 10).await?);
    site.await_saved().await?;
    let objects = Vec::from_iter(site.s3.keys("/logs/").into_iter().filter(|key| !known.contains(key)));
    site.side.stop(1)?;
    site.side.kill(101)?;
    fs::copy(site.backup(), site.side.cluster.data_directory(1).join("metadata.snapshot"))?;
    site.side.cluster.set_properties(1, &SHORT_WINDOW)?;
    restore(&site.side, &site.backup(), &format!("--broker 1={}", site.backup())).await?;
    start(&mut site.side, &[101, 1]).await?;

    site.s3.age(&site.first_points(), HOUR);
    await_answer(&site.side, &site.adopt("--yes"), None).await?;
    await_gone(&site.s3, &objects).await?;
    ensure!(committed_from(&mut site.side, TOPIC, 0).await? == site.written);
    Ok(())
}

#[tokio::test]
async fn a_cluster_that_only_seemed_to_have_stopped_ends_the_adoption_of_its_folder() -> Result<()> {
    let s3 = S3::start()?;
    let spec = super::spec(&s3, 1);
    let room = slots::take(&[&spec, &spec]).await?;
    let mut living = Side::launch(spec)?;
    living.hold(room);
    living.await_start().await?;
    living.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill_and_evict(&mut living, TOPIC, "living", 8).await?;
    let point = await_point(&living, TOPIC, |point| point["topic"]["offsets"] == 80).await?;
    let (objects, owner) = (s3.keys("/logs/"), point["owner"].as_str().context("no owner")?);
    [1, 101].into_iter().try_for_each(|node| living.stop(node))?;

    let mut rehearsal = Side::of(living.cluster.copy()?);
    let snapshot = rehearsal.cluster.data_directory(1).join("metadata.snapshot").display().to_string();
    restore(&rehearsal, &snapshot, &format!("--broker 1={snapshot}")).await?;
    // A copy has each text replaced that begins like the original's address.
    rehearsal.cluster.set_properties(1, &[("remote.log.store.endpoint", s3.endpoint.as_str())])?;
    start(&mut rehearsal, &[101, 1]).await?;
    s3.age(&format!("/{owner}/points/"), HOUR);
    await_answer(&rehearsal, &format!("remote adopt --owner {owner} --yes"), None).await?;

    start(&mut living, &[101, 1]).await?;
    await_status(&living, "has adopted this cluster's folder").await?;
    rehearsal.delete_records(TOPIC, 0, 80).await?;
    fill_and_evict(&mut rehearsal, TOPIC, "own", 1).await?;
    rehearsal.stop(1)?;
    rehearsal.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut rehearsal, &[1]).await?;
    let newest = await_point(&rehearsal, TOPIC, |point| point["owner"] != owner).await?;
    await_window(&s3, &format!("/{}/points/", newest["owner"].as_str().context("no owner")?)).await?;
    ensure!(are_there(&s3, &objects), "the rehearsal has deleted the living cluster's records");
    await_status(&rehearsal, "does not count").await?;
    // The rehearsal's own sweep could delete the objects of its points.
    eventually("the refusal of the rehearsal's point", LIMIT, || async {
        let point = await_point(&rehearsal, TOPIC, |point| point["owner"] != owner).await?;
        let line = format!("topic restore --topic orders --as of-rehearsal --point {}", point["point"]);
        let (_, told) = kagami(&living, &line).await?;
        ensure!(told["error"].to_string().contains("may still run"), "{told}");
        Ok(Some(()))
    })
    .await?;

    // A lost object `owner` does not undo the adoption.
    s3.delete(&format!("{}/{owner}/owner", living.cluster.cluster_id()))?;
    await_answer(&living, &format!("remote adopt --owner {owner} --yes"), Some("has adopted")).await.map(drop)
}

#[tokio::test]
async fn the_points_of_a_rehearsal_pass_neither_for_a_deletion_nor_for_forgotten_records() -> Result<()> {
    let s3 = S3::start()?;
    let spec = super::spec(&s3, 1);
    let room = slots::take(&[&spec, &spec]).await?;
    let mut living = Side::launch(spec)?;
    living.hold(room);
    living.await_start().await?;
    living.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill_and_evict(&mut living, TOPIC, "early", 8).await?;
    let point = await_point(&living, TOPIC, |point| point["topic"]["offsets"] == 80).await?;
    let owner = point["owner"].as_str().context("no owner")?;
    [1, 101].into_iter().try_for_each(|node| living.stop(node))?;

    let mut rehearsal = Side::of(living.cluster.copy()?);
    let snapshot = rehearsal.cluster.data_directory(1).join("metadata.snapshot").display().to_string();
    restore(&rehearsal, &snapshot, &format!("--broker 1={snapshot}")).await?;
    // A copy has each text replaced that begins like the original's address.
    rehearsal.cluster.set_properties(1, &[("remote.log.store.endpoint", s3.endpoint.as_str())])?;
    start(&mut rehearsal, &[101, 1]).await?;
    fill_and_evict(&mut rehearsal, TOPIC, "rehearsed", 1).await?;
    await_point(&rehearsal, TOPIC, |point| point["topic"]["offsets"] == 90).await?;
    [1, 101].into_iter().try_for_each(|node| rehearsal.kill(node))?;

    start(&mut living, &[101, 1]).await?;
    fill_and_evict(&mut living, TOPIC, "late", 8).await?;
    await_point(&living, TOPIC, |point| point["topic"]["offsets"] == 160).await?;
    living.delete_records(TOPIC, 0, 10).await?;
    await_point(&living, TOPIC, |point| point["topic"]["offsets"] == 150).await?;
    await_point(&living, TOPIC, |point| point["owner"] != owner).await?;
    let suggested = await_point(&living, TOPIC, |point| point["topic"]["suggested"] == true).await?;
    ensure!(
        suggested["topic"]["offsets"] == 160 && suggested["topic"]["deleted_afterwards"] == 10,
        "{suggested}"
    );
    let newest = await_point(&living, TOPIC, |_| true).await?;
    ensure!(newest["listed"] == true, "{newest}");
    await_no_finding(&living).await?;

    // The rehearsal's last point still has this topic when the cluster gets a new owner.
    living.delete_topic(TOPIC).await?;
    await_fresh_point(&s3, &format!("/{owner}/points/")).await?;
    [1, 101].into_iter().try_for_each(|node| living.stop(node))?;
    let snapshot = living.cluster.data_directory(1).join("metadata.snapshot").display().to_string();
    restore(&living, &snapshot, &format!("--broker 1={snapshot}")).await?;
    let audits = || s3.requests(Call::List, &format!("/{owner}/logs/"));
    let enough = audits() + 4;
    start(&mut living, &[101, 1]).await?;
    eventually("looks for forgotten records", LIMIT, || async { Ok((audits() >= enough).then_some(())) })
        .await?;
    let status = status(&living).await?;
    ensure!(!status.to_string().contains("records_forgotten"), "{status}");
    Ok(())
}

#[tokio::test]
async fn a_point_from_before_the_disks_went_back_is_restored() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    site.stop_and_copy_disks()?;
    start(&mut site.side, &[101, 1]).await?;
    site.write_more().await?;
    site.await_saved().await?;
    site.put_disks_back()?;
    site.side.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut site.side, &[101, 1]).await?;
    let status = await_status(&site.side, LOST).await?;
    follow_advice(&site.side, &status, "restore").await?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == site.written);
    site.side.delete_topic("orders-restored").await?;

    // The status also advises a new owner, whose adoption must not cost these records.
    site.back_up().await?;
    site.side.stop(1)?;
    site.side.kill(101)?;
    let snapshot = site.side.cluster.data_directory(1).join("metadata.snapshot");
    restore(&site.side, &site.backup(), &format!("--broker 1={}", snapshot.display())).await?;
    start(&mut site.side, &[101, 1]).await?;
    site.s3.age(&site.first_points(), HOUR);
    await_answer(&site.side, &site.adopt("--yes"), Some(LOST)).await?;

    follow_advice(&site.side, &status, "restore").await?;
    let points = site.s3.keys(&site.first_points());
    await_answer(&site.side, &site.adopt("--yes"), None).await?;
    await_gone(&site.s3, &points).await?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == site.written);
    Ok(())
}

#[tokio::test]
async fn a_restore_from_an_unlisted_point_outlasts_the_listed_points_of_its_start() -> Result<()> {
    const ANCHORED: &str = "tier.restore.anchored";
    let mut site = Site::start(&[]).await?;
    site.stop_and_copy_disks()?;
    start(&mut site.side, &[101, 1]).await?;
    site.write_more().await?;
    site.await_saved().await?;
    site.put_disks_back()?;
    site.side.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut site.side, &[101, 1]).await?;
    let status = await_status(&site.side, LOST).await?;

    site.side.faults(1).hold(ANCHORED)?;
    let outlast = async {
        site.side.faults(1).reached(ANCHORED).await?;
        let newest = await_point(&site.side, TOPIC, |point| point["listed"] == true).await?;
        eventually("the point leaves the list", LIMIT, || async {
            let (_, told) = kagami(&site.side, "remote points").await?;
            let mut listed =
                told["points"].as_array().context("no points")?.iter().filter(|it| it["listed"] == true);
            Ok(listed.all(|point| point["point"] != newest["point"]).then_some(()))
        })
        .await?;
        site.side.faults(1).release(ANCHORED)
    };
    tokio::try_join!(follow_advice(&site.side, &status, "restore"), outlast)?;
    ensure!(committed_from(&mut site.side, "orders-restored", 0).await? == site.written);
    Ok(())
}

#[tokio::test]
async fn the_sweep_spares_uploads_that_the_disks_have_forgotten_although_no_point_shows_them() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    site.stop_and_copy_disks()?;
    site.s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/points/"));
    start(&mut site.side, &[101, 1]).await?;
    let objects = site.write_more().await?;
    site.put_disks_back()?;
    site.s3.heal();
    site.side.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut site.side, &[101, 1]).await?;
    // The numbers of the present runs pass those of the forgotten ones.
    for _ in 0..2 {
        await_window(&site.s3, "/points/").await?;
        site.side.stop(1)?;
        start(&mut site.side, &[1]).await?;
        fill_and_evict(&mut site.side, TOPIC, "other", 1).await?;
    }
    await_window(&site.s3, "/points/").await?;
    ensure!(are_there(&site.s3, &objects), "the sweep has deleted the only copy");

    let status = await_status(&site.side, "offsets 100 to 199").await?;
    await_answer(&site.side, &site.adopt("--yes"), Some("offsets 100 to 199")).await?;
    follow_advice(&site.side, &status, "--accept-loss").await?;
    await_gone(&site.s3, &objects).await?;
    await_no_finding(&site.side).await
}

#[tokio::test]
async fn the_sweep_spares_the_uploads_that_were_forgotten_before_and_after_one_point() -> Result<()> {
    let no_points = || Rule::of(Fault::Deny).call(Call::Put).keys_with("/points/");
    let mut site = Site::start(&[]).await?;
    site.stop_and_copy_disks()?;
    site.s3.inject(no_points());
    start(&mut site.side, &[101, 1]).await?;
    let earlier = site.write_more().await?;
    site.put_disks_back()?;

    // This term gets a single point.
    site.side.cluster.set_properties(1, &[(INTERVAL, "7200000")])?;
    start(&mut site.side, &[101, 1]).await?;
    let newest = await_point(&site.side, TOPIC, |_| true).await?["point"].as_i64();
    site.s3.heal();
    await_point(&site.side, TOPIC, |point| point["point"].as_i64() > newest).await?;
    site.s3.inject(no_points());
    // As a point of 0.4.0, it does not make the sweep wait for three of these intervals.
    remove_footer(&site.s3, &site.s3.keys("/points/").pop().context("no point")?)?;
    site.copy_disks_within_term()?;
    start(&mut site.side, &[1]).await?;
    let later = site.write_more().await?;
    site.put_disks_back()?;
    site.s3.heal();

    site.side.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut site.side, &[101, 1]).await?;
    fill_and_evict(&mut site.side, TOPIC, "other", 1).await?;
    await_window(&site.s3, "/points/").await?;
    ensure!(are_there(&site.s3, &earlier), "the sweep has deleted the earlier uploads");
    ensure!(are_there(&site.s3, &later), "the sweep has deleted the later uploads");
    Ok(())
}

#[tokio::test]
async fn a_lost_or_damaged_owner_object_is_written_again_only_into_the_clusters_bucket() -> Result<()> {
    let mut site = Site::start(&[]).await?;
    let key = site.s3.keys("/owner").remove(0);
    site.s3.delete(&key)?;
    let status = await_status(&site.side, "has no object").await?;
    let line = site.adopt(&format!("--dry-run --bootstrap-server {}", site.side.bootstrap()));
    let preview = site.side.kagami(&Vec::from_iter(line.split(' '))).await?;
    ensure!(preview.contains("would be written again") && !preview.contains("adopted"), "{preview}");
    follow_advice(&site.side, &status, "adopt").await?;
    site.write_more().await?;

    site.s3.flip_bit(&key, 30)?;
    await_status(&site.side, "is damaged").await?;
    site.s3.keys("/points/").iter().try_for_each(|point| site.s3.delete(point).map(drop))?;
    let (api, adopt) =
        (Api::of(&site.side.cluster, 101), format!("POST /v1/remote/owners/{}/adopt", site.owner));
    await_answer(&site.side, &site.adopt("--yes"), Some("may be another bucket")).await?;
    assert_eq!(api.expect(200, &adopt, json!({"accept_loss": true})).await?["writes_owner_object"], true);
    site.write_more().await?;
    ensure!(committed_from(&mut site.side, TOPIC, 0).await? == site.written);
    Ok(())
}

#[tokio::test]
async fn a_window_that_needs_more_points_than_the_cluster_can_list_is_a_finding() -> Result<()> {
    let mut site = Site::start(&[(WINDOW, "10000000")]).await?;
    let status = await_status(&site.side, "restore_window_too_long").await?;
    ensure!(status.to_string().contains("at least 1001 ms"), "{status}");
    site.side.stop(1)?;
    site.side.cluster.set_properties(1, &[(INTERVAL, "1001")])?;
    start(&mut site.side, &[1]).await?;
    await_no_finding(&site.side).await
}
