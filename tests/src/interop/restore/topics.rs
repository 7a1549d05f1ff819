//! Single topics come back into the live Kafka 4.4 that was backed up. The cases are independent, and go on after a
//! failure. `KAGAMI_CASES=REGEX` chooses cases by name.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use common::process::clock::{Clock as _, SystemClock};
use common::words::rfc3339;
use protocol::Response;
use protocol::consumer_offsets::classic_consumer::Subscription;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use protocol::record_batch::{BatchBuilder, Compression, HEADER_BYTES, set_compression};
use serde_json::Value;
use tokio::time::sleep;

use super::{Case, LIMIT, backing_up, committed, report, run_cases, write_store_file};
use crate::client::text;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::process::{Outcome, last_lines};
use crate::s3::{Call, S3};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::{Producer, Version};

const DAY_MS: i64 = 86_400_000;
const EARLIEST: i64 = -2;
const RECORDS_IN_A_BATCH: i64 = 100_000;
/// It has four batches of five records, and has lost the first seven records.
const ORDERS: &str = "orders";
/// It starts at a high offset, and has transactions.
const LEDGER: &str = "ledger";
const TABLE: &str = "table";
/// It keeps records for a day and up to one byte, and has one from 30 days ago and one from 20 days ago.
const ARCHIVE: &str = "archive";
/// It has lost its five records before the last point.
const WIPED: &str = "wiped";
/// A topic of the backup machine itself. It was deleted and created again between two points.
const RENEWED: &str = "renewed";
/// It never had a record.
const UNUSED: &str = "unused";
const BUCKET_OF_0_5_0: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/3d2456f6/bucket.tar.gz");

type Values = Vec<(i64, String)>;

struct Scene {
    sites: Sites,
    kafka: Side,
    /// The log start of the ledger, and its committed records in the backup.
    start: i64,
    ledger: Values,
    orders: Values,
}

pub async fn run() -> Result<()> {
    let (s3, paris) = (S3::start()?, start_kafka().await?);
    let (scene, mut berlin) = Box::pin(back_up(&s3, &paris, 1_000_123)).await.context("the backup")?;
    let cases: [Case<'_>; 24] = [
        ("old-name", Box::pin(scene.a_deleted_topic_returns_with_its_groups_and_configs())),
        ("new-name", Box::pin(scene.a_topic_that_has_records_needs_a_new_name())),
        ("same-offsets", Box::pin(scene.offsets_that_are_stored_outside_kafka_stay_valid())),
        ("compacted", Box::pin(scene.a_compacted_topic_returns_without_its_aborted_records())),
        ("empty-topic", Box::pin(scene.an_empty_topic_lends_its_configs())),
        ("overdue", Box::pin(scene.overdue_records_stay_for_three_more_days())),
        ("before", Box::pin(scene.a_topic_ends_before_a_time())),
        ("kills", Box::pin(scene.a_killed_command_continues_unless_its_directory_is_lost())),
        (
            "other-kills",
            Box::pin(scene.a_command_continues_after_kills_among_the_fillers_and_before_the_groups()),
        ),
        ("interrupted", Box::pin(scene.kafka_deletes_nothing_of_an_interrupted_restore())),
        ("owner-throttle", Box::pin(scene.a_named_owner_and_a_throttle_give_the_same_records())),
        ("shortened", Box::pin(scene.the_comparison_names_records_that_kafka_has_deleted())),
        ("foreign-write", Box::pin(scene.a_foreign_write_stops_the_restore())),
        ("late-write", Box::pin(scene.a_write_after_the_comparison_fails_the_topic())),
        ("replaced", Box::pin(scene.a_topic_that_is_created_again_gets_no_record())),
        ("refusal", Box::pin(scene.a_lasting_refusal_ends_the_command_with_its_cause())),
        ("hidden", Box::pin(scene.the_report_tells_if_fillers_hide_records_from_searches())),
        ("wiped", Box::pin(scene.the_plan_names_the_last_whole_point())),
        ("renewed", Box::pin(scene.a_restore_keeps_its_earlier_point_until_its_topic_is_deleted())),
        ("unused", Box::pin(scene.a_topic_without_records_returns_from_the_newest_point())),
        ("pattern", Box::pin(scene.a_group_that_subscribes_by_a_pattern_stands_in_the_way())),
        ("released", Box::pin(scene.a_point_of_the_last_release_restores())),
        ("members", Box::pin(scene.a_group_with_members_is_finished_by_a_repetition())),
        // This case must be the last, because it replaces the ledger, and the backup writes new points.
        ("resume", Box::pin(scene.the_advice_resumes_the_backup(&mut berlin))),
    ];
    run_cases(cases).await
}

/// Sequence numbers wrap at 2^31, and a segment cannot span more offsets.
pub async fn high_start() -> Result<()> {
    let (s3, paris) = (S3::start()?, start_kafka().await?);
    let (scene, _) = Box::pin(back_up(&s3, &paris, (1 << 31) + 250_123)).await.context("the backup")?;
    let mut running = scene.sites.spawn(&line(LEDGER, "high", "--same-offsets"))?;
    while !running.has_ended() {
        sleep(Duration::from_secs(1)).await;
    }
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0, "{outcome:?}");
    scene.ensure_has("high", scene.start, &scene.ledger).await
}

async fn start_kafka() -> Result<RealKafka> {
    let spec = ClusterSpec::new(0, 1)
        .with("broker.session.timeout.ms", "20000")
        // Otherwise Kafka's first retention check can delete the archive before the backup has it.
        .with("log.initial.task.delay.ms", "600000")
        .with("auto.create.topics.enable", "false")
        .with("group.initial.rebalance.delay.ms", "0");
    RealKafka::start_as("4.4.0", &spec).await
}

fn empty_records(count: i64) -> Result<Bytes> {
    let (mut builder, now_ms) = (BatchBuilder::new(), SystemClock::new().now_ms());
    (0..count).for_each(|_| builder.push(now_ms, None, None, &[]));
    let plain = builder.build();
    let mut packed = plain[..HEADER_BYTES].to_vec();
    packed.extend(zstd::bulk::compress(&plain[HEADER_BYTES..], 3)?);
    set_compression(&mut packed, Compression::Zstd);
    Ok(packed.into())
}

async fn advance(kafka: &Side, topic: &str, start: i64) -> Result<()> {
    let full = empty_records(RECORDS_IN_A_BATCH)?;
    for number in 0..start / RECORDS_IN_A_BATCH {
        let offset = kafka.write_batch(topic, 0, full.clone()).await?;
        if number % 1_000 == 999 {
            kafka.delete_records(topic, 0, offset).await?;
        }
    }
    kafka.write_batch(topic, 0, empty_records(start % RECORDS_IN_A_BATCH)?).await?;
    kafka.delete_records(topic, 0, start).await
}

async fn fill(kafka: &Side, start: i64) -> Result<()> {
    let mut client = kafka.client();
    client
        .create_topic(ORDERS, 2, 1, &[("retention.ms", "2592000123"), ("segment.bytes", "4194304")])
        .await?;
    client.create_topic(LEDGER, 1, 1, &[]).await?;
    client.create_topic(TABLE, 1, 1, &[("cleanup.policy", "compact")]).await?;
    client.create_topic(ARCHIVE, 1, 1, &[("retention.ms", "86400000"), ("retention.bytes", "1")]).await?;
    client.create_topic(WIPED, 1, 1, &[]).await?;
    client.create_topic(UNUSED, 1, 1, &[]).await?;
    kafka.write(WIPED, 0, "lost", 5).await?;
    for word in ["a", "b", "c", "d"] {
        kafka.write(ORDERS, 0, word, 5).await?;
    }
    kafka.delete_records(ORDERS, 0, 7).await?;
    advance(kafka, LEDGER, start).await?;
    let mut producer = Producer::start(kafka, "writer", Version::Two, 60_000).await?;
    producer.key = Some("key");
    for (word, commits) in
        [("first", true), ("aborted", false), ("second", true), ("third", true), ("late", false)]
    {
        let values = [format!("{word}-0"), format!("{word}-1")];
        producer.send(LEDGER, 0, &values).await?;
        producer.send(TABLE, 0, &values).await?;
        producer.end(commits).await?;
    }
    for days in [30, 20] {
        let time_ms = SystemClock::new().now_ms() - days * DAY_MS;
        let batch =
            BatchBuilder::new().record(time_ms, None, Some(format!("{days} days").as_bytes())).build();
        kafka.write_batch(ARCHIVE, 0, batch).await?;
    }
    Ok(())
}

/// Also returns the backup machine, whose broker is dead.
async fn back_up(s3: &S3, paris: &RealKafka, start: i64) -> Result<(Scene, Cluster)> {
    let (mut sites, kafka) = (Sites::without_clusters()?, Side::new(&paris.bootstrap()));
    for site in [PARIS, BERLIN] {
        sites.write_cluster_file(site, PARIS, &paris.bootstrap())?;
    }
    write_store_file(&sites, "store.properties", s3)?;
    let mut berlin = sites.format(BERLIN, PARIS, backing_up(ClusterSpec::new(1, 1), s3)).await?;
    Sites::launch(&mut [&mut berlin]).await?;
    Box::pin(fill(&kafka, start)).await?;
    // These reads also wait for the last markers.
    let ledger = committed(kafka.client(), LEDGER, 0, start).await?;
    committed(kafka.client(), TABLE, 0, 0).await?;
    let orders = committed(kafka.client(), ORDERS, 0, 7).await?;
    ensure!((ledger.len(), orders.len()) == (6, 13), "Kafka has {ledger:?} and {orders:?}");

    let copy = Side::new(&berlin.bootstrap());
    let groups = [("billing", ORDERS, 12), ("auditors", LEDGER, ledger[2].0), ("readers", ARCHIVE, 1)];
    let tiered = [("remote.storage.enable", "true")];
    let copying = async {
        let first_id = copy.client().create_topic(RENEWED, 1, 1, &tiered).await?;
        copy.write(RENEWED, 0, "earlier", 1).await?;
        for (group, topic, offset) in groups {
            GroupOffset { group, topic }.commit(&kafka, offset, -1).await?;
        }
        sites.kagami("mirror create dr --cluster berlin --source paris --topic '.*'").await?;
        for topic in [ORDERS, LEDGER, TABLE, ARCHIVE, WIPED] {
            caught_up(&mut kafka.client(), &mut copy.client(), topic, 1, LIMIT).await?;
        }
        for (group, topic, offset) in groups {
            GroupOffset { group, topic }.becomes(&copy, offset).await?;
        }
        sites.await_next_point().await?;
        copy.delete_topic(RENEWED).await?;
        eventually("the second topic of the name", LIMIT, || async {
            let id = copy.client().create_topic(RENEWED, 1, 1, &tiered).await?;
            Ok((id != first_id).then_some(()))
        })
        .await?;
        copy.write(RENEWED, 0, "later", 1).await?;
        kafka.delete_records(WIPED, 0, 5).await?;
        let advice = format!("--topic {WIPED} --as");
        sites.run_until("status --cluster berlin -o json", |told| told.output.contains(&advice)).await?;
        sites.await_next_point().await
    };
    let copied = Box::pin(copying).await;
    copied.with_context(|| last_lines(&berlin.log(1)))?;
    berlin.kill(1)?;
    Ok((Scene { sites, kafka, start, ledger, orders }, berlin))
}

fn line(topic: &str, new_name: &str, flags: &str) -> String {
    let sides = "--from store.properties --to paris";
    format!("restore {sides} --topic {topic} --as {new_name} --directory {new_name} --yes {flags}")
}

/// The same values, at the offsets from 0 on.
fn renumbered(values: &[(i64, String)]) -> Values {
    (0..).zip(values.iter().map(|(_, value)| value.clone())).collect()
}

impl Scene {
    async fn restore(&self, topic: &str, new_name: &str, flags: &str) -> Result<Value> {
        report(&self.sites, &line(topic, new_name, flags), 0).await
    }

    async fn ensure_refused(&self, line: &str, words: &str) -> Result<Value> {
        let told = report(&self.sites, line, 1).await?;
        ensure!(
            told["error"].as_str().is_some_and(|error| error.contains(words)),
            "no {words:?} in {told:#}"
        );
        Ok(told)
    }

    async fn kill_at(&self, place: &str, line: &str) -> Result<()> {
        self.sites.faults().crash(place)?;
        let outcome = self.sites.run(line).await?;
        ensure!(outcome.code == -1, "the command was not killed at {place}: {outcome:?}");
        Ok(())
    }

    async fn ensure_has(&self, topic: &str, from: i64, wanted: &[(i64, String)]) -> Result<()> {
        let found = committed(self.kafka.client(), topic, 0, from).await?;
        ensure!(found == wanted, "{topic} has {found:?}, and not {wanted:?}");
        Ok(())
    }

    /// As an application that keeps its next offset in a file. It reads at most so many records.
    async fn consume(&self, topic: &str, file: &Path, most: usize) -> Result<Values> {
        let from: i64 = fs::read_to_string(file)?.parse()?;
        let mut values = committed(self.kafka.client(), topic, 0, from).await?;
        values.truncate(most);
        fs::write(file, values.last().map_or(from, |(offset, _)| offset + 1).to_string())?;
        Ok(values)
    }

    async fn delete_topic(&self, topic: &str) -> Result<()> {
        self.kafka.delete_topic(topic).await?;
        let is_gone = || async { Ok(self.kafka.configs(topic).await.is_err().then_some(())) };
        eventually("the deletion", LIMIT, is_gone).await
    }

    /// Waits until the topic has this value, and none of the configs that only a restore sets.
    async fn await_config(
        &self,
        topic: &str,
        key: &str,
        is_right: impl Fn(&str) -> bool + Sync,
    ) -> Result<()> {
        eventually(&format!("{key} of {topic}"), LIMIT / 6, || async {
            let configs = self.kafka.configs(topic).await?;
            let is_borrowed = configs.get("max.message.bytes").is_some_and(|value| value == "104857600");
            let has_remote = configs.keys().any(|key| key.starts_with("remote."));
            ensure!(
                configs.get(key).is_some_and(|it| is_right(it)) && !is_borrowed && !has_remote,
                "{configs:?}"
            );
            Ok(Some(()))
        })
        .await
    }

    async fn a_deleted_topic_returns_with_its_groups_and_configs(&self) -> Result<()> {
        let billing = GroupOffset { group: "billing", topic: ORDERS };
        self.kafka.delete_topic(ORDERS).await?;
        billing.becomes(&self.kafka, -1).await?;
        let plan = self.sites.kagami(&line(ORDERS, ORDERS, "--dry-run")).await?;
        note(&plan);
        for words in [" ago)", "stay the same", "Free: ", "stop all producers"] {
            ensure!(plan.contains(words), "no {words:?} in {plan}");
        }
        ensure!(self.kafka.configs(ORDERS).await.is_err(), "the dry run has created the topic");

        let told = self.sites.kagami(&line(ORDERS, ORDERS, "")).await?;
        note(&told);
        ensure!(told.contains("To resume the backup") && told.contains("equal the backup"), "{told}");
        self.ensure_has(ORDERS, 7, &self.orders).await?;
        ensure!(self.kafka.end(ORDERS, 1).await? == 0, "the empty partition has records");
        billing.becomes(&self.kafka, 12).await?;
        self.await_config(ORDERS, "retention.ms", |value| value == "2592000123").await?;
        self.await_config(ORDERS, "segment.bytes", |value| value == "4194304").await?;
        ensure!(!self.sites.directory().join("orders/kagami-restore").exists(), "the state is left");
        Ok(())
    }

    async fn a_topic_that_has_records_needs_a_new_name(&self) -> Result<()> {
        self.ensure_refused(&line(LEDGER, LEDGER, ""), "--topic ledger --as ledger-restored").await?;
        self.restore(LEDGER, "ledger-restored", "").await?;
        self.ensure_refused(&line(LEDGER, "ledger-restored", ""), "--as ledger-restored-2.").await?;
        self.ensure_has("ledger-restored", 0, &renumbered(&self.ledger)).await?;
        GroupOffset { group: "auditors", topic: "ledger-restored" }.becomes(&self.kafka, 2).await
    }

    async fn offsets_that_are_stored_outside_kafka_stay_valid(&self) -> Result<()> {
        let (topic, end) = ("same", self.kafka.end(LEDGER, 0).await?);
        self.kafka.write(LEDGER, 0, "after-the-point", 3).await?;
        let [behind, ahead] = ["behind.offset", "ahead.offset"].map(|name| self.sites.directory().join(name));
        for (file, count) in [(&behind, 3), (&ahead, 9)] {
            fs::write(file, self.start.to_string())?;
            let read = self.consume(LEDGER, file, count).await?;
            ensure!(read.len() == count, "the consumer has read {read:?}");
        }
        let told = self.restore(LEDGER, topic, "--same-offsets").await?;
        self.ensure_has(topic, self.start, &self.ledger).await?;
        let read = self.consume(topic, &behind, usize::MAX).await?;
        ensure!(read == self.ledger[3..], "the consumer continues with {read:?}");
        GroupOffset { group: "auditors", topic }.becomes(&self.kafka, self.ledger[2].0).await?;
        for time in [EARLIEST, 0] {
            let found = self.kafka.client().list_offset(topic, 0, time, 10_000).await?.offset;
            ensure!(found == self.start, "the time {time} leads to offset {found}");
        }

        // A consumer that had read beyond the point lowers its offset, as the report says, and misses no new record.
        let listed = told["ends"][0]["end"].as_i64().filter(|listed| *listed == end);
        let listed = listed.with_context(|| format!("the end is not {end}: {told:#}"))?;
        let (stored, advice) = (fs::read_to_string(&ahead)?.parse::<i64>()?, told["advice"].to_string());
        ensure!(stored > listed && advice.contains("lower it to that end"), "offset {stored}: {told:#}");
        ensure!(!advice.contains("To resume") && !advice.contains("searches by time"), "{advice}");
        fs::write(&ahead, listed.to_string())?;
        self.kafka.write(topic, 0, "new", 1).await?;
        let read = self.consume(topic, &ahead, usize::MAX).await?;
        ensure!(read == [(end, "new-0".to_owned())], "the consumer continues with {read:?}");
        Ok(())
    }

    async fn a_compacted_topic_returns_without_its_aborted_records(&self) -> Result<()> {
        self.restore(TABLE, "table-restored", "--same-offsets").await?;
        let wanted = committed(self.kafka.client(), TABLE, 0, 0).await?;
        self.ensure_has("table-restored", 0, &wanted).await?;
        let all = self.kafka.records("table-restored", 0, 0).await?;
        ensure!(all.len() == 6, "a consumer of uncommitted records gets {all:?}");
        self.await_config("table-restored", "cleanup.policy", |value| value == "compact").await
    }

    async fn an_empty_topic_lends_its_configs(&self) -> Result<()> {
        let own = [("compression.type", "gzip"), ("cleanup.policy", "compact")];
        self.kafka.client().create_topic("prepared", 2, 1, &own).await?;
        let billing = GroupOffset { group: "billing", topic: "prepared" };
        // A Java consumer commits this offset on an empty partition.
        billing.commit(&self.kafka, 0, -1).await?;
        self.restore(ORDERS, "prepared", "--same-offsets").await?;
        billing.becomes(&self.kafka, 12).await?;
        self.ensure_has("prepared", 7, &self.orders).await?;
        self.await_config("prepared", "compression.type", |value| value == "gzip").await?;
        self.await_config("prepared", "cleanup.policy", |value| value == "delete").await?;

        let billing = GroupOffset { group: "billing", topic: "consumed" };
        self.kill_at("restore.configured@consumed", &line(ORDERS, "consumed", "")).await?;
        billing.commit(&self.kafka, 9, -1).await?;
        let told = self.sites.kagami(&line(ORDERS, "consumed", "")).await?;
        ensure!(told.contains("stays in consumed-0 at 9 instead of 5"), "{told}");
        billing.becomes(&self.kafka, 9).await
    }

    async fn overdue_records_stay_for_three_more_days(&self) -> Result<()> {
        let told = self.restore(ARCHIVE, "overdue", "").await?;
        ensure!(told["restore"]["topics"][0]["overdue_offsets"] == 2, "{told:#}");
        self.ensure_has("overdue", 0, &[(0, "30 days".to_owned()), (1, "20 days".to_owned())]).await?;
        let is_33_days = |value: &str| value.parse::<i64>().is_ok_and(|ms| ms / DAY_MS == 33);
        self.await_config("overdue", "retention.ms", is_33_days).await?;
        let configs = self.kafka.configs("overdue").await?;
        ensure!(!configs.contains_key("retention.bytes"), "the topic has a limit of size: {configs:?}");

        let command = told["next"][0].as_str().and_then(|line| line.strip_prefix("kagami "));
        self.sites.kagami(command.with_context(|| format!("no command in {told:#}"))?).await?;
        self.await_config("overdue", "retention.ms", |value| value == "86400000").await?;
        self.await_config("overdue", "retention.bytes", |value| value == "1").await
    }

    async fn a_topic_ends_before_a_time(&self) -> Result<()> {
        let time = rfc3339(SystemClock::new().now_ms() - 40 * DAY_MS);
        self.ensure_refused(
            &line(ARCHIVE, "early", &format!("--before {time}")),
            "no record within --before",
        )
        .await?;

        let time = rfc3339(SystemClock::new().now_ms() - 25 * DAY_MS);
        let compacted = line(TABLE, "early-table", &format!("--before {time}"));
        self.ensure_refused(&compacted, "table is compacted, so it cannot end at an earlier time").await?;
        ensure!(
            self.kafka.configs("early-table").await.is_err(),
            "the refused command has created the topic"
        );

        self.restore(ARCHIVE, "early", &format!("--before {time}")).await?;
        self.ensure_has("early", 0, &[(0, "30 days".to_owned())]).await
    }

    async fn a_killed_command_continues_unless_its_directory_is_lost(&self) -> Result<()> {
        // Each run dies when Kafka has taken a batch of which the stored state does not know.
        for topic in ["killed", "killed", "lost"] {
            self.kill_at(&format!("restore.sent@{topic}-0"), &line(LEDGER, topic, "--same-offsets")).await?;
        }
        self.ensure_refused(&line(LEDGER, "killed", ""), "other flags").await?;
        self.restore(LEDGER, "killed", "--same-offsets").await?;
        self.ensure_has("killed", self.start, &self.ledger).await?;

        fs::remove_dir_all(self.sites.directory().join("lost"))?;
        self.ensure_refused(&line(LEDGER, "lost", "--same-offsets"), "--as ledger-restored").await.map(drop)
    }

    async fn a_command_continues_after_kills_among_the_fillers_and_before_the_groups(&self) -> Result<()> {
        let (topic, line) = ("filled", line(LEDGER, "filled", "--same-offsets"));
        let mut earlier_end = 0;
        for _ in 0..2 {
            self.kill_at("restore.filled@filled-0", &line).await?;
            let end = self.kafka.end(topic, 0).await?;
            ensure!(earlier_end < end && end < self.start, "the fillers went from {earlier_end} to {end}");
            earlier_end = end;
        }
        // Kafka has the source's configs now, and the stored state does not know that.
        self.kill_at("restore.configured@filled", &line).await?;
        let auditors = GroupOffset { group: "auditors", topic };
        auditors.becomes(&self.kafka, -1).await?;
        let end = self.kafka.end(topic, 0).await?;

        let told = report(&self.sites, &line, 0).await?;
        ensure!(told["compared"] == true && told["ends"][0]["end"] == end, "the end was {end}: {told:#}");
        self.ensure_has(topic, self.start, &self.ledger).await?;
        let first = self.kafka.client().list_offset(topic, 0, EARLIEST, 10_000).await?.offset;
        ensure!(first == self.start, "the log starts at {first}");
        auditors.becomes(&self.kafka, self.ledger[2].0).await
    }

    async fn kafka_deletes_nothing_of_an_interrupted_restore(&self) -> Result<()> {
        let unlimited = ("retention.ms", "-1");
        let of_table =
            [unlimited, ("cleanup.policy", "compact"), ("min.compaction.lag.ms", "9223372036854775807")];
        for (topic, name, keeping) in
            [(TABLE, "halted-table", &of_table[..]), (ARCHIVE, "halted-archive", &[unlimited])]
        {
            self.kill_at(&format!("restore.ends@{name}"), &line(topic, name, "")).await?;
            let configs = self.kafka.configs(name).await?;
            ensure!(!configs.contains_key("retention.bytes"), "{name} has a limit of size: {configs:?}");
            for (key, value) in keeping {
                ensure!(configs.get(*key).is_some_and(|it| it == value), "{key} of {name}: {configs:?}");
            }
        }
        self.restore(TABLE, "halted-table", "").await?;
        self.await_config("halted-table", "cleanup.policy", |value| value == "compact").await
    }

    async fn a_named_owner_and_a_throttle_give_the_same_records(&self) -> Result<()> {
        self.ensure_refused(&line(ORDERS, "owned", "--owner nobody"), "that owner has no restore point")
            .await?;
        let plan = self.restore(ORDERS, "owned", "--dry-run").await?;
        let owner = plan["restore"]["owner"].as_str().with_context(|| format!("no owner in {plan:#}"))?;
        let told = self.restore(ORDERS, "owned", &format!("--owner {owner} --throttle 500kB")).await?;
        ensure!(told["restore"]["point"] == plan["restore"]["point"], "{told:#}\n{plan:#}");
        self.ensure_has("owned", 0, &renumbered(&self.orders)).await
    }

    async fn the_comparison_names_records_that_kafka_has_deleted(&self) -> Result<()> {
        let (faults, place, line) =
            (self.sites.faults(), "restore.compare@shortened-0", line(ORDERS, "shortened", ""));
        faults.hold(place)?;
        let running = self.sites.spawn(&line)?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        self.kafka.delete_records("shortened", 0, 4).await?;
        faults.release(place)?;
        let outcome = running.finish().await?;
        let words = "shortened-0: Kafka has deleted the records below offset 4. Delete the topic";
        ensure!(outcome.code == 1 && outcome.errors.contains(words), "{outcome:?}");

        self.delete_topic("shortened").await?;
        report(&self.sites, &line, 0).await?;
        self.ensure_has("shortened", 0, &renumbered(&self.orders)).await
    }

    async fn the_advice_resumes_the_backup(&self, berlin: &mut Cluster) -> Result<()> {
        self.delete_topic(LEDGER).await?;
        let told = self.restore(LEDGER, LEDGER, "--shift-offsets ledger").await?;
        let advice = "delete its old copy at the cluster that writes the backup";
        ensure!(told["advice"].to_string().contains(advice), "{told:#}");

        berlin.start_node(1)?;
        let copy = Side::new(&berlin.bootstrap());
        let copying = async {
            let status = "status --cluster berlin -o json";
            self.sites.run_until(status, |told| told.output.contains("source_replaced")).await?;
            let delete = format!("topic delete --cluster berlin --topic {LEDGER} --yes");
            self.sites.run_until(&delete, |told| told.code == 0).await?;
            caught_up(&mut self.kafka.client(), &mut copy.client(), LEDGER, 1, LIMIT).await?;
            committed(copy.client(), LEDGER, 0, 0).await
        };
        let copied = Box::pin(copying).await;
        let found = copied.with_context(|| last_lines(&berlin.log(1)))?;
        ensure!(found == renumbered(&self.ledger), "the backup machine has {found:?}");
        Box::pin(self.a_running_backup_takes_fillers_for_no_wipe(&copy)).await
    }

    async fn a_running_backup_takes_fillers_for_no_wipe(&self, copy: &Side) -> Result<()> {
        let (faults, place, topic) = (self.sites.faults(), "restore.filled@advanced-0", "advanced");
        // On a busy machine, the first point after the restart can lack the groups.
        let has_no_loss = |told: &Outcome| told.code == 0 && !told.output.contains("Missing");
        self.sites.run_until(&line(ORDERS, topic, "--dry-run"), has_no_loss).await?;
        faults.hold(place)?;
        let running = self.sites.spawn(&line(ORDERS, topic, "--same-offsets"))?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        caught_up(&mut self.kafka.client(), &mut copy.client(), topic, 1, LIMIT).await?;
        let has_fillers = |output: &str| {
            let told = serde_json::from_str::<Value>(output).unwrap_or_default();
            let mut points = told["points"].as_array().into_iter().flatten();
            points.any(|point| point["topic"]["offsets"].as_i64() > Some(0))
        };
        let points = format!("remote points --cluster berlin --topic {topic} -o json");
        self.sites.run_until(&points, |told| has_fillers(&told.output)).await?;
        faults.release(place)?;
        let outcome = running.finish().await?;
        ensure!(outcome.code == 0, "{outcome:?}");
        // The plan shows the topic without its fillers once a point has their deletion.
        let plan = line(topic, "again", "--dry-run -o json");
        let told = self.sites.run_until(&plan, |told| told.output.contains("\"offsets\": 13")).await?;
        ensure!(!told.output.contains("was wiped"), "{}", told.output);
        Ok(())
    }

    async fn a_foreign_write_stops_the_restore(&self) -> Result<()> {
        let (faults, place, line) =
            (self.sites.faults(), "restore.sent@disturbed-0", line(LEDGER, "disturbed", ""));
        faults.hold(place)?;
        let running = self.sites.spawn(&line)?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        self.kafka.write("disturbed", 0, "foreign", 1).await?;
        faults.release(place)?;
        let outcome = running.finish().await?;
        ensure!(outcome.code == 1 && outcome.errors.contains("a batch at offset 2 "), "{outcome:?}");
        let advice = outcome.errors.lines().find_map(|line| line.strip_prefix("  kagami "));
        let advice = advice.filter(|it| it.contains(" --point ")).with_context(|| outcome.errors.clone())?;

        self.delete_topic("disturbed").await?;
        report(&self.sites, advice, 0).await?;
        self.ensure_has("disturbed", 0, &renumbered(&self.ledger)).await
    }

    async fn a_write_after_the_comparison_fails_the_topic(&self) -> Result<()> {
        let (faults, sent, ends) = (self.sites.faults(), "restore.sent@late-0", "restore.ends@late");
        faults.hold(sent)?;
        faults.hold(ends)?;
        let running = self.sites.spawn(&line(ORDERS, "late", ""))?;
        faults.reached(sent).await.with_context(|| running.output() + &running.errors())?;
        // The command shows no progress in its first second.
        sleep(Duration::from_millis(1_100)).await;
        faults.release(sent)?;
        faults.reached(ends).await.with_context(|| running.output() + &running.errors())?;
        self.kafka.write("late", 0, "foreign", 1).await?;
        faults.release(ends)?;
        let outcome = running.finish().await?;
        let words = "late-0: another producer has written at Kafka, at offset 13";
        ensure!(outcome.code == 1 && outcome.errors.contains(words), "{outcome:?}");
        ensure!(outcome.errors.contains(" a second. About "), "no progress in {outcome:?}");
        Ok(())
    }

    async fn a_topic_that_is_created_again_gets_no_record(&self) -> Result<()> {
        let (faults, place) = (self.sites.faults(), "restore.sent@replaced-0");
        faults.hold(place)?;
        let running = self.sites.spawn(&line(LEDGER, "replaced", ""))?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        self.delete_topic("replaced").await?;
        self.kafka.client().create_topic("replaced", 1, 1, &[]).await?;
        ensure!(self.kafka.end("replaced", 0).await? == 0, "the old topic is still there");
        faults.release(place)?;
        let outcome = running.finish().await?;
        ensure!(outcome.code == 1 && outcome.errors.contains("has deleted the topic"), "{outcome:?}");
        let end = self.kafka.end("replaced", 0).await?;
        ensure!(end == 0, "the new topic has got {end} records");
        Ok(())
    }

    async fn a_lasting_refusal_ends_the_command_with_its_cause(&self) -> Result<()> {
        let (topic, key, line) = ("narrow", "max.message.bytes", line(LEDGER, "narrow", ""));
        self.kill_at("restore.sent@narrow-0", &line).await?;
        self.kafka.set_configs(topic, &[(key, Some("10"))]).await?;
        self.await_config(topic, key, |value| value == "10").await?;
        self.ensure_refused(&line, "narrow-0: Kafka refuses a write: MESSAGE_TOO_LARGE").await?;

        self.kafka.set_configs(topic, &[(key, Some("100000"))]).await?;
        self.await_config(topic, key, |value| value == "100000").await?;
        report(&self.sites, &line, 0).await?;
        self.ensure_has(topic, 0, &renumbered(&self.ledger)).await
    }

    async fn the_report_tells_if_fillers_hide_records_from_searches(&self) -> Result<()> {
        // Each batch gets a segment of its own.
        self.kafka.client().create_topic("hidden", 1, 1, &[("segment.ms", "1")]).await?;
        let told = self.restore(LEDGER, "hidden", "--same-offsets").await?;
        let found = self.kafka.client().list_offset("hidden", 0, 0, 10_000).await?.offset;
        let has_warned = told["advice"].to_string().contains("searches by time: hidden.");
        ensure!(found == -1 && has_warned, "the time 0 leads to offset {found}: {told:#}");
        Ok(())
    }

    async fn advised_point(&self, line: &str) -> Result<String> {
        let told = self.sites.run(line).await?;
        let point = told.errors.rsplit_once(" --point ").and_then(|(_, rest)| rest.split_whitespace().next());
        point.filter(|_| told.code == 1).map(str::to_owned).with_context(|| format!("no advice: {told:?}"))
    }

    async fn the_plan_names_the_last_whole_point(&self) -> Result<()> {
        let point = self.advised_point(&line(WIPED, "whole", "--dry-run")).await?;
        self.restore(WIPED, "whole", &format!("--point {point}")).await?;
        let wanted = Vec::from_iter((0..5_i64).map(|offset| (offset, format!("lost-{offset}"))));
        self.ensure_has("whole", 0, &wanted).await
    }

    async fn a_restore_keeps_its_earlier_point_until_its_topic_is_deleted(&self) -> Result<()> {
        let dry_run = line(RENEWED, RENEWED, "--dry-run");
        let point = self.advised_point(&dry_run).await?;
        self.kill_at("restore.ends@renewed", &line(RENEWED, RENEWED, &format!("--point {point}"))).await?;
        self.ensure_has(RENEWED, 0, &[(0, "earlier-0".to_owned())]).await?;
        let told = self.sites.kagami(&dry_run).await?;
        ensure!(told.contains(&format!("continues an unfinished restore from point {point},")), "{told}");

        self.delete_topic(RENEWED).await?;
        let told = self.sites.kagami(&line(RENEWED, RENEWED, "--accept-loss")).await?;
        ensure!(told.contains("begins anew") && !told.contains("This continues"), "{told}");
        self.ensure_has(RENEWED, 0, &[(0, "later-0".to_owned())]).await
    }

    async fn a_topic_without_records_returns_from_the_newest_point(&self) -> Result<()> {
        let newest = self.restore(LEDGER, "planned", "--dry-run").await?;
        self.delete_topic(UNUSED).await?;
        let told = self.restore(UNUSED, UNUSED, "--no-compare").await?;
        ensure!(told["restore"]["point"] == newest["restore"]["point"], "{told:#}\n{newest:#}");
        ensure!(told["ends"][0]["end"] == 0 && told["compared"] == false, "{told:#}");
        Ok(())
    }

    async fn a_group_that_subscribes_by_a_pattern_stands_in_the_way(&self) -> Result<()> {
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("patterns")))
            .with_member_id(text("first"))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(Vec::new()))
            .with_subscribed_topic_regex(Some(text("match-.*")))
            .with_topic_partitions(Some(Vec::new()));
        GroupOffset { group: "patterns", topic: "match-1" }.ask(&self.kafka, join).await?;
        self.ensure_refused(&line(ARCHIVE, "match-1", ""), "subscribe to match-1: patterns").await.map(drop)
    }

    async fn a_point_of_the_last_release_restores(&self) -> Result<()> {
        let (s3, folder) = (S3::start()?, tempfile::tempdir()?);
        let mut tar = std::process::Command::new("tar");
        let listed = tar.args(["-xzvf", BUCKET_OF_0_5_0, "-C"]).arg(folder.path()).output()?;
        ensure!(listed.status.success(), "{listed:?}");
        for key in String::from_utf8(listed.stdout)?.lines() {
            s3.put(key, fs::read(folder.path().join(key))?);
        }
        write_store_file(&self.sites, "released.properties", &s3)?;
        // The release has deleted the first topic before its last point. The second is a compacted copy.
        for topic in ["erased", "schemas"] {
            let line = format!(
                "restore --from released.properties --to paris --topic {topic} --directory {topic} --yes"
            );
            report(&self.sites, &line, 0).await?;
            self.ensure_has(topic, 0, &[(0, "a".to_owned()), (1, "b".to_owned())]).await?;
        }
        let writes = s3.requests(Call::Put, "") + s3.requests(Call::Delete, "");
        ensure!(writes == 0, "the restore has sent {writes} requests that change the bucket");
        GroupOffset { group: "audit", topic: "erased" }.becomes(&self.kafka, 1).await
    }

    async fn a_group_with_members_is_finished_by_a_repetition(&self) -> Result<()> {
        let (mut client, address, id) =
            (self.kafka.client(), &self.kafka.bootstrap, GroupId(text("readers")));
        // The group joins while the question is open.
        let mut asking = self.sites.spawn_on_terminal(&line(ARCHIVE, "awaited", "").replace("--yes", ""))?;
        asking.await_text("to go on").await?;
        let subscription = Subscription { topics: vec![text("awaited")], ..Default::default() }.encode()?;
        let join = JoinGroupRequest::default()
            .with_group_id(id.clone())
            .with_session_timeout_ms(120_000)
            .with_rebalance_timeout_ms(120_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(subscription),
            ]);
        let joined = match client.call_at(address, join.into(), 3).await? {
            Response::JoinGroup(joined) if joined.error_code == 0 => joined,
            other => bail!("{other:?}"),
        };
        let plan = self.sites.kagami(&line(LEDGER, "planned", "--dry-run")).await?;
        ensure!(plan.contains("not show the topics of readers."), "the rebalance is not in {plan}");
        let sync = SyncGroupRequest::default()
            .with_group_id(id.clone())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone());
        client.call_at(address, sync.into(), 2).await?;
        asking.type_keys("paris\n").await?;
        let outcome = asking.finish().await?;
        ensure!(outcome.code == 1 && outcome.output.contains("subscribe to awaited: readers"), "{outcome:?}");

        self.ensure_refused(&line(ARCHIVE, "awaited", ""), "subscribe to awaited: readers").await?;
        let told = self.ensure_refused(&line(ARCHIVE, "unread", ""), "group readers has members").await?;
        ensure!(told["refused_groups"][0] == "readers" && told["ends"][0]["end"] == 2, "{told:#}");

        let leave = LeaveGroupRequest::default().with_group_id(id).with_member_id(joined.member_id);
        client.call_at(address, leave.into(), 2).await?;
        self.kafka.write("unread", 0, "new", 1).await?;
        let told = self.restore(ARCHIVE, "unread", "").await?;
        ensure!(told["compared"] == true, "the first run's comparison is lost: {told:#}");
        GroupOffset { group: "readers", topic: "unread" }.becomes(&self.kafka, 1).await
    }
}
