//! The cases with Kafka 4.4. `KAGAMI_CASES=REGEX` chooses them by name.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::record_batch::BatchBuilder;
use tokio::time::sleep;
use uuid::Uuid;

use super::{ADMIN, CAUGHT_UP, LIMIT, Machine, STORE, said, stop, values, window};
use crate::client::Client;
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::restore::{Case, run_cases, write_store_file};
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::s3::{Call, Fault, Rule, S3};
use crate::small_disk::SmallDisk;
use crate::transactional::batch_of;
use crate::{http, json_schema, ports};

pub(super) const DATA: &str = "data";

pub(super) async fn start_kafka() -> Result<RealKafka> {
    RealKafka::start_as("4.4.0", &ClusterSpec::new(0, 1).with("broker.session.timeout.ms", "30000")).await
}

pub async fn run() -> Result<()> {
    let kafka = start_kafka().await?;
    let side = Side::new(&kafka.bootstrap());
    let cases: [Case<'_>; 13] = [
        (
            "all-recreated",
            Box::pin(a_restore_after_a_recreation_prints_the_command_for_the_old_records(&side)),
        ),
        ("ordinary", Box::pin(a_running_backup_can_be_restored(&side))),
        ("kills", Box::pin(a_kill_loses_nothing(&side))),
        ("trickle", Box::pin(a_trickle_in_many_partitions_needs_few_objects_and_requests(&side))),
        ("lost-directory", Box::pin(a_lost_directory_is_continued_from_the_store(&side))),
        ("refusals", Box::pin(a_second_process_and_another_store_are_refused(&side))),
        ("nightly-wipe", Box::pin(the_run_that_copies_a_wipe_keeps_the_point_before_it(&side))),
        ("missed", Box::pin(once_fails_if_kafka_has_deleted_what_the_backup_never_got(&side))),
        ("recreated", Box::pin(a_recreated_topic_is_copied_anew(&side))),
        ("keep", Box::pin(keep_outlasts_kafkas_deletions_and_a_gap(&side))),
        ("narrower", Box::pin(a_narrower_choice_needs_consent(&side))),
        ("no-record", Box::pin(a_restore_from_before_the_first_upload_is_refused(&side))),
        ("outage", Box::pin(a_failing_store_is_reported_and_outlasted(&side))),
    ];
    run_cases(cases).await
}

/// Creates the topic with five records, and a machine that backs up all topics whose names begin so.
pub(super) async fn begin(kafka: &Side, topic: &str) -> Result<Machine> {
    let bootstrap = kafka.client().bootstrap();
    kafka.client().create_topic(topic, 1, 1, &[]).await?;
    kafka.write(topic, 0, "old", 5).await?;
    Machine::new(
        &format!("bootstrap.servers={bootstrap}\n"),
        format!("--from {bootstrap} --topic '{topic}.*'"),
    )
}

pub(super) async fn ensure_restored(
    machine: &Machine,
    kafka: &Side,
    topic: &str,
    expected: &[String],
) -> Result<()> {
    let found = machine.restored(kafka.client(), topic).await?;
    ensure!(found == expected, "the restore of {topic} has {found:?}");
    Ok(())
}

async fn a_restore_from_before_the_first_upload_is_refused(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "unsaved").await?;
    machine.s3.inject(Rule::of(Fault::Fail(507, "InsufficientStorage")).call(Call::Put).keys_with("/logs/"));
    let running = machine.sites.spawn(&machine.line(DATA, &window(3_600, "--every 2s")))?;
    let restore = format!("restore --from {STORE} --to {ADMIN} --topic unsaved --as unfilled --dry-run");
    let told = machine.sites.run_until(&restore, |told| told.output.contains("The restore writes")).await?;
    let told = said(told, 1)?;
    ensure!(told.contains("has not uploaded the records"), "{told}");
    stop(running, "KILL").await.map(drop)
}

async fn a_running_backup_can_be_restored(kafka: &Side) -> Result<()> {
    const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: "shop" };
    let (machine, metrics) = (begin(kafka, "shop").await?, format!("{}:9400", ports::cluster_host()));
    kafka.client().create_topic("shop-table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    kafka.write_keys("shop-table", 0, &[("ada", Some("London"))]).await?;
    kafka.client().create_topic("shop-scratch", 1, 1, &[]).await?;
    BILLING.commit(kafka.client(), 3, -1).await?;
    let running = machine.start(DATA, &format!("--exclude shop-scratch --metrics {metrics}")).await?;
    ensure!(running.output().contains("has 6 offsets in 2 topics"), "{}", running.output());
    ensure!(running.output().contains("Compacted topics stay whole"), "{}", running.output());

    ensure!(http::get(&metrics, "/readyz").await?.is_ok(), "the process is not ready");
    ensure!(
        http::get(&metrics, "/metrics").await?.body.contains("kagami_mirror_"),
        "the metrics lack the mirror"
    );
    let topics =
        machine.sites.kagami(&format!("topic list --command-config {DATA}/client.properties")).await?;
    ensure!(topics.contains("shop-table") && !topics.contains("shop-scratch"), "{topics}");

    kafka.write("shop", 0, "new", 2).await?;
    kafka.client().create_topic("shop-later", 1, 1, &[]).await?;
    kafka.write("shop-later", 0, "later", 1).await?;
    machine.await_offsets("shop-later", 1).await?;
    machine.await_offsets("shop", 7).await?;
    let said = stop(running, "TERM").await?;
    ensure!(!said.contains("warning"), "{said}");
    ensure!(said.contains("A last restore point has what"), "{said}");
    let check = said.lines().find_map(|line| line.split_once("To check the backup: kagami "));
    machine.sites.kagami(check.context("no advice")?.1).await?;
    let listed = machine.sites.kagami(&format!("backup list {STORE}")).await?;
    ensure!(listed.contains("shop-later"), "{listed}");

    for topic in ["shop", "shop-table", "shop-later"] {
        kafka.delete_topic(topic).await?;
    }
    let restore = format!("restore --from {STORE} --to {ADMIN} --directory restoring");
    machine.sites.run_until(&format!("{restore} --dry-run"), |told| told.code == 0).await?;
    machine.sites.kagami(&format!("{restore} --yes")).await?;
    let records = Vec::from_iter(kafka.records("shop", 0, 0).await?.into_iter().filter_map(|it| it.value));
    ensure!(records == values(&[("old", 5), ("new", 2)]), "{records:?}");
    ensure!(
        kafka.table("shop-table", 0).await?.get("ada").is_some_and(|it| it == "London"),
        "the table is lost"
    );
    BILLING.becomes(kafka.client(), 3).await
}

async fn a_kill_loses_nothing(kafka: &Side) -> Result<()> {
    let (machine, mut written) = (begin(kafka, "killed").await?, vec![("old", 5)]);
    // Each process dies while the store holds its PUT of such a key, which takes effect afterwards.
    for key in ["running", "/owner", "/logs/", "/points/"] {
        machine.s3.inject(Rule::of(Fault::Hold).keys_with(key));
        let running = machine.sites.spawn(&machine.line(DATA, &window(3_600, "--every 1s")))?;
        let held = eventually("a held PUT", LIMIT, || async { Ok(machine.s3.held().pop()) }).await;
        held.with_context(|| format!("{key}: {}{}", running.output(), running.errors()))?;
        stop(running, "KILL").await?;
        machine.s3.release();
        machine.s3.heal();
        kafka.write("killed", 0, key, 2).await?;
        written.push((key, 2));
    }
    machine.once(DATA, "", 0).await?;
    machine.sites.kagami(&format!("backup check {STORE} --read-data")).await?;
    ensure_restored(&machine, kafka, "killed", &values(&written)).await
}

async fn a_trickle_in_many_partitions_needs_few_objects_and_requests(kafka: &Side) -> Result<()> {
    const PARTITIONS: i32 = 60;
    const ROUNDS: usize = 10;
    const BEFORE_DELETION: &str = "tier.repack.delete";
    let (machine, words) =
        (begin(kafka, "trickle").await?, Vec::from_iter((0..ROUNDS).map(|it| format!("round{it}"))));
    kafka.client().create_topic("trickle-wide", PARTITIONS, 1, &[]).await?;
    kafka.client().create_topic("trickle-table", 1, 1, &[("cleanup.policy", "compact")]).await?;
    machine.sites.faults().hold(BEFORE_DELETION)?;
    let running = machine.start(DATA, "--override remote.log.sweep.interval.ms=1000").await?;
    for (round, word) in (1..).zip(&words) {
        kafka.write_keys("trickle-table", 0, &[(word, Some(word))]).await?;
        for partition in 0..PARTITIONS {
            kafka.write("trickle-wide", partition, word, 1).await?;
        }
        machine.await_offsets("trickle-wide", round * i64::from(PARTITIONS)).await?;
    }
    machine.sites.faults().reached(BEFORE_DELETION).await?;
    stop(running, "KILL").await?;
    machine.sites.faults().release(BEFORE_DELETION)?;
    let (puts, of_runs) = (machine.s3.requests(Call::Put, "/logs/"), machine.s3.keys("/logs/0"));
    ensure!(puts <= 6 * ROUNDS && of_runs.is_empty(), "{puts} PUTs, and {of_runs:?}");

    machine.once(DATA, "", 0).await?;
    ensure!(machine.s3.keys("/logs/").len() <= 2, "{:?}", machine.s3.keys("/logs/"));
    let requests = || [Call::List, Call::Get].map(|call| machine.s3.requests(call, "/logs/"));
    let before = requests();
    machine.check("", 0).await?;
    let [listings, reads] = [0, 1].map(|call| requests()[call] - before[call]);
    ensure!(listings <= 4 && reads <= 25, "the check has made {listings} LISTs and {reads} GETs");
    let (_, listed) = machine.sites.json(&format!("backup list {STORE}")).await?;
    let sizes = Vec::from_iter(
        machine.s3.keys("/").into_iter().filter_map(|key| Some(machine.s3.object(&key)?.len())),
    );
    let (store, bytes) = (&listed["store"], sizes.iter().sum::<usize>());
    ensure!(
        store["objects"] == sizes.len() && store["bytes"] == bytes && store["bytes_of_last_day"] == bytes,
        "{store}"
    );

    // Two days later each partition has its own object, which a new directory continues.
    let packs = machine.s3.keys("/packs/");
    machine.lose(DATA)?;
    machine.nights(&[2]).await?;
    let objects = machine.s3.keys("/logs/");
    ensure!(
        objects.len() > PARTITIONS as usize && !packs.iter().any(|it| objects.contains(it)),
        "{objects:?}"
    );
    machine.check("--read-data", 0).await?;
    ensure_restored(&machine, kafka, "trickle-table", &words).await?;
    let written = Vec::from_iter(words.iter().map(|word| format!("{word}-0")));
    ensure_restored(&machine, kafka, "trickle-wide", &written).await
}

async fn a_lost_directory_is_continued_from_the_store(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "lost").await?;
    stop(machine.start(DATA, "").await?, "KILL").await?;
    machine.lose(DATA)?;
    kafka.write("lost", 0, "new", 2).await?;
    kafka.delete_records("lost", 0, 2).await?;
    let uploads = machine.s3.keys("/logs/");
    let running = machine.start(DATA, "").await?;
    ensure!(running.output().contains("The directory was empty"), "{}", running.output());
    ensure!(machine.s3.keys("/logs/").len() == uploads.len() + 1, "it has uploaded the old records again");
    machine.await_offsets("lost", 5).await?;

    let said = stop(running, "TERM").await?;
    ensure!(!said.contains("warning"), "{said}");

    machine.lose(&format!("{DATA}/kagami-nodes/controller"))?;
    let said = machine.once(DATA, "", 0).await?;
    ensure!(said.contains("from its restore point") && !said.contains("Waiting up to"), "{said}");
    machine.sites.kagami(&format!("backup check {STORE} --read-data")).await?;
    ensure_restored(&machine, kafka, "lost", &values(&[("old", 5), ("new", 2)])[2..]).await
}

async fn a_second_process_and_another_store_are_refused(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "two").await?;
    let first = machine.start(DATA, "").await?;
    machine.is_refused(DATA, "", "another process uses the directory").await?;
    let probes = machine.s3.requests(Call::Put, "check/");
    machine.is_refused("second", "", "another process is writing").await?;
    ensure!(
        machine.s3.requests(Call::Put, "check/") == probes && machine.s3.keys("/owner").len() == 1,
        "it has written"
    );

    // A frozen process seems to have stopped, and must give way when it wakes.
    first.signal("STOP")?;
    machine.once("second", "", 0).await?;
    first.signal("CONT")?;
    let told = said(first.finish().await?, 1)?;
    ensure!(told.contains("another process has continued"), "{told}");
    machine.is_refused(DATA, "", "another process has continued").await?;
    ensure_restored(&machine, kafka, "two", &values(&[("old", 5)])).await?;

    let port = common::network::ports::unused_ports(3)?;
    let mut other_cluster = machine.sites.spawn(&format!("dev --port {port} --directory other"))?;
    let printed = other_cluster.await_text("Ctrl-C ends it").await?;
    let address = printed.lines().find_map(|line| line.strip_prefix("broker ")).context("no address")?.trim();
    for directory in ["second", "third"] {
        let line = format!("backup run --from {address} --to {STORE} --directory {directory} --once");
        let told = said(machine.sites.run(&line).await?, 1)?;
        ensure!(told.contains("has the backup of the Kafka cluster"), "{told}");
    }

    let (file, other) = (machine.sites.directory().join(STORE), S3::start()?);
    fs::write(&file, fs::read_to_string(&file)? + "remote.log.store.url=s3://tier/elsewhere\n")?;
    machine.is_refused("second", "", "and not to s3://tier/elsewhere").await?;
    write_store_file(&machine.sites, STORE, &other)?;
    machine.is_refused("second", "", "the store does not have that backup").await?;
    ensure!(other.keys("").is_empty(), "it has written to the other store");
    Ok(())
}

/// The nights are longer than the window.
async fn the_run_that_copies_a_wipe_keeps_the_point_before_it(kafka: &Side) -> Result<()> {
    let (mut machine, short) = (begin(kafka, "night").await?, window(6, "--every 2s"));
    machine.arguments += " --exclude night-restored";
    let (code, told) = machine.sites.json(&machine.line(DATA, &format!("--once {short}"))).await?;
    json_schema::check("backup-run", &told);
    ensure!(code == 0 && told["point"].is_i64(), "{told}");
    machine.once(DATA, &short, 0).await?;
    let wiped = machine.s3.keys("/logs/");
    kafka.delete_records("night", 0, 5).await?;
    // This window is longer than two runs, and shorter than the time since the previous point.
    let seconds = 25;
    sleep(Duration::from_secs(u64::from(seconds) + 1)).await;
    // The run must wait for the commit of the new log start, which takes seconds on a busy machine.
    let (faults, commit) = (machine.sites.faults(), "tier.start.commit");
    faults.hold(commit)?;
    let delay = async {
        faults.reached(commit).await?;
        sleep(Duration::from_secs(4)).await;
        faults.release(commit)
    };
    let long = window(seconds, "--every 2s");
    let (said, ()) = tokio::try_join!(machine.once(DATA, &long, 0), delay)?;
    ensure!(said.contains("night has lost most of its records"), "{said}");
    let again = machine.once(DATA, &long, 0).await?;
    ensure!(!again.contains("warning"), "{again}");
    let found = machine.follow(kafka.client(), &said).await?;
    ensure!(found == values(&[("old", 5)]), "{found:?}");

    machine.sites.kagami(&format!("backup accept {STORE} --topic night --yes")).await?;
    eventually("the sweep of a later run", LIMIT, || async {
        machine.once(DATA, &short, 0).await?;
        Ok(wiped.iter().all(|key| machine.s3.object(key).is_none()).then_some(()))
    })
    .await
}

async fn once_fails_if_kafka_has_deleted_what_the_backup_never_got(kafka: &Side) -> Result<()> {
    const PURGED: &str = "missed-app-repartition";
    let machine = begin(kafka, "missed").await?;
    kafka.client().create_topic(PURGED, 1, 1, &[]).await?;
    machine.once(DATA, "", 0).await?;
    for topic in ["missed", PURGED] {
        let end = kafka.write(topic, 0, "gone", 3).await.and(kafka.end(topic, 0).await)?;
        kafka.write(topic, 0, "new", 2).await?;
        kafka.delete_records(topic, 0, end).await?;
    }
    let said = machine.once(DATA, "", 1).await?;
    ensure!(
        said.contains(CAUGHT_UP) && said.contains("3 offsets of missed (5 to 7 in partition 0)"),
        "{said}"
    );
    ensure!(!said.contains(PURGED), "{said}");
    machine.once(DATA, "", 0).await?;
    machine.sites.kagami(&format!("backup accept {STORE} --topic missed --yes")).await?;
    ensure_restored(&machine, kafka, "missed", &values(&[("new", 2)])).await
}

pub(super) async fn create_again(kafka: &Side, topic: &str) -> Result<()> {
    kafka.delete_topic(topic).await?;
    eventually("the new topic", LIMIT, || async {
        kafka.client().create_topic(topic, 1, 1, &[]).await.map(Some)
    })
    .await?;
    kafka.write(topic, 0, "new", 2).await.map(drop)
}

async fn a_recreated_topic_is_copied_anew(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "again").await?;
    let mut running = machine.start(DATA, "--exclude again-restored").await?;
    create_again(kafka, "again").await?;
    running.await_text("The topic again was deleted and created again at Kafka").await?;
    machine.await_offsets("again", 2).await?;
    // A warning on standard error may be from the moment in which the name was free.
    let printed = running.output();
    stop(running, "TERM").await?;
    let found = machine.follow(kafka.client(), &printed).await?;
    ensure!(found == values(&[("old", 5)]), "{found:?}");
    machine.sites.kagami(&format!("backup accept {STORE} --topic again --yes")).await?;
    ensure_restored(&machine, kafka, "again", &values(&[("new", 2)])).await
}

async fn a_restore_after_a_recreation_prints_the_command_for_the_old_records(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "anew").await?;
    machine.once(DATA, "", 0).await?;
    create_again(kafka, "anew").await?;
    machine.once(DATA, "", 0).await?;
    machine.lose(DATA)?;
    machine.once(DATA, "", 0).await?;
    kafka.delete_topic("anew").await?;
    let restore = format!("restore --from {STORE} --to {ADMIN} --directory restoring --yes");
    let refusal =
        machine.sites.run_until(&restore, |told| !told.errors.contains("deleted the topic")).await?;
    ensure!(refusal.code == 1 && refusal.output.contains("was deleted and created again"), "{refusal:?}");
    machine.sites.follow_advice(&restore, 1).await?;
    let records = Vec::from_iter(kafka.records("anew", 0, 0).await?.into_iter().filter_map(|it| it.value));
    ensure!(records == values(&[("old", 5)]), "{records:?}");
    Ok(())
}

async fn keep_outlasts_kafkas_deletions_and_a_gap(kafka: &Side) -> Result<()> {
    const KEEP: &str = "--keep 90d --exclude '.*-restored'";
    let machine = begin(kafka, "kept").await?;
    machine.once(DATA, "", 0).await?;
    machine.once(DATA, KEEP, 0).await?;
    kafka.delete_records("kept", 0, 5).await?;
    kafka.set_configs("kept", &[("retention.ms", Some("3600000"))]).await?;
    machine.lose(DATA)?;
    for shorter in ["", "--keep 89d"] {
        machine.is_refused(DATA, shorter, "Give --keep 90d again").await?;
    }
    let running = machine.start(DATA, KEEP).await?;
    let described = machine
        .sites
        .kagami(&format!("topic describe --command-config {DATA}/client.properties --topic kept"))
        .await?;
    ensure!(described.contains("retention.ms=7776000000"), "{described}");
    stop(running, "TERM").await?;
    machine.await_offsets("kept", 5).await?;

    kafka.write("kept", 0, "gone", 3).await?;
    kafka.write("kept", 0, "new", 2).await?;
    kafka.delete_records("kept", 0, 8).await?;
    let said = machine.once(DATA, KEEP, 1).await?;
    ensure!(said.contains("The topic kept has a gap") && said.contains("3 offsets of kept"), "{said}");
    let found = machine.follow(kafka.client(), &said).await?;
    ensure!(found == values(&[("old", 5)]), "{found:?}");
    ensure_restored(&machine, kafka, "kept", &values(&[("new", 2)])).await?;

    kafka.delete_records("kept", 0, 9).await?;
    let said = machine.once(DATA, "--exclude '.*-restored' --delete-older-records", 0).await?;
    ensure!(said.contains("has 1 offset in 1 topic"), "{said}");
    Ok(())
}

async fn a_narrower_choice_needs_consent(kafka: &Side) -> Result<()> {
    let machine = begin(kafka, "wide").await?;
    kafka.client().create_topic("wide-logs", 1, 1, &[]).await?;
    kafka.write("wide-logs", 0, "log", 3).await?;
    machine.once(DATA, "", 0).await?;
    machine.is_refused(DATA, "--exclude wide-logs", "no longer choose: wide-logs").await?;
    let said = machine.once(DATA, "--exclude wide-logs --delete-older-records", 0).await?;
    ensure!(said.contains("has 5 offsets in 1 topic"), "{said}");
    let said = machine.once(DATA, "", 0).await?;
    ensure!(said.contains("has 8 offsets in 2 topics"), "{said}");
    Ok(())
}

async fn a_failing_store_is_reported_and_outlasted(kafka: &Side) -> Result<()> {
    const PROBLEM: &str = "no restore point can be written";
    let machine = begin(kafka, "outage").await?;
    let mut running = machine.start(DATA, "").await?;
    machine.s3.inject(Rule::of(Fault::Fail(503, "SlowDown")));
    kafka.write("outage", 0, "new", 2).await?;
    running.await_text(&format!("warning: {PROBLEM}")).await?;
    machine.s3.heal();
    running.await_text(&format!("No longer a problem: {PROBLEM}")).await?;
    machine.await_offsets("outage", 7).await?;
    stop(running, "INT").await?;

    machine.s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/points/"));
    let said = machine.once(DATA, &window(3_600, "--every 2s"), 1).await?;
    ensure!(said.contains(PROBLEM) && said.contains("no restore point is complete"), "{said}");
    Ok(())
}

/// A first copy of three times the disk works, and a compacted topic of that size is refused at the start.
pub async fn small_disk() -> Result<()> {
    const DISK_BYTES: usize = 48 << 20;
    const RECORD_BYTES: usize = 10_000;
    const BATCH_RECORDS: usize = 20;
    const BATCHES: usize = (3 * DISK_BYTES).div_ceil(BATCH_RECORDS * RECORD_BYTES);
    let kafka = start_kafka().await?;
    let side = Side::new(&kafka.bootstrap());
    let machine = begin(&side, "large").await?;
    let directory = machine.sites.directory().join(DATA);
    fs::create_dir(&directory)?;
    let Some(_disk) = SmallDisk::mount(directory, DISK_BYTES)? else { return Ok(()) };
    side.grow("large", 3).await?;
    // Compression must not spare the store its work.
    let value =
        |_| String::from_iter((0..RECORD_BYTES.div_ceil(32)).map(|_| Uuid::new_v4().simple().to_string()));
    let batch = |_| batch_of(BatchBuilder::new(), &Vec::from_iter((0..BATCH_RECORDS).map(value)));
    let batches = Vec::from_iter((0..16).map(batch));
    for number in 0..BATCHES {
        side.write_batch("large", (number % 3) as i32, batches[number % batches.len()].clone()).await?;
    }
    side.set_configs(
        "large",
        &[("cleanup.policy", Some("compact")), ("min.compaction.lag.ms", Some("86400000"))],
    )
    .await?;
    machine.is_refused(DATA, "", "Compacted topics stay whole in the directory").await?;
    side.set_configs("large", &[("cleanup.policy", None)]).await?;

    // The store is slower than Kafka, so the disk fills up.
    machine.s3.set_rate(Some(4 << 20));
    let said = machine.once(DATA, "", 0).await?;
    ensure!(said.contains("Copied ") && said.contains(" offsets remain"), "{said}");
    machine.s3.set_rate(None);
    machine
        .sites
        .kagami(&format!(
            "restore --from {STORE} --to {ADMIN} --topic large --as copy --directory restoring --yes"
        ))
        .await?;
    let ends = Client::new(&kafka.bootstrap()).end_offsets("copy", 3, true).await?;
    ensure!(ends == side.client().end_offsets("large", 3, true).await?, "{ends:?}");
    Ok(())
}
