//! A restore that ends with 0 has brought everything back. A Kafka with ACLs is backed up and destroyed. Each case then
//! restores a copy of the bucket into an emptied second Kafka, which has a small disk, applies its retention twice a
//! second, and can have the rules of a hosted service. `KAGAMI_CASES=REGEX` chooses cases by name.

mod choice;
mod drawn;
mod losses;
mod source;
mod target;

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use common::process::clock::{Clock as _, SystemClock};
use protocol::record_batch::BatchBuilder;
use serde_json::Value;
use tokio::process::Command;

use self::source::{Saved, TOPICS};
use super::relay::{Relay, Server, State};
use super::{Case, LIMIT, committed, report, run_cases, write_store_file};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::process;
use crate::s3::S3;
use crate::sites::{BERLIN, PARIS, Sites};
use crate::small_disk::SmallDisk;

const DAY_MS: i64 = 86_400_000;
const DISK_BYTES: usize = 200 << 20;
const RESTORE: &str = "restore --from store.properties --to relay --directory state --yes";
/// While this file exists, the target has the rules of a hosted service.
const HOSTED: &str = "hosted";

type Values = Vec<(i64, String)>;

struct Scene {
    sites: Sites,
    saved: Saved,
    lyon: Side,
    /// The restore reaches Kafka through it.
    relay: Relay,
    /// `None`: this user may not mount one.
    disk: Option<SmallDisk>,
}

fn with_acls(spec: ClusterSpec) -> ClusterSpec {
    spec.with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS")
        .with("auto.create.topics.enable", "false")
}

async fn start_target(sites: &Sites, disk: Option<&SmallDisk>) -> Result<RealKafka> {
    let compile = Command::new(script("interop/policies.sh"));
    let classes = process::run("policies.sh", compile, LIMIT).await?.success("policies.sh")?;
    let mut spec = with_acls(ClusterSpec::new(0, 1))
        .with_environment("KAFKA_PLUGINS", classes.trim())
        .with("create.topic.policy.class.name", "HostedPolicy")
        .with("alter.config.policy.class.name", "HostedPolicy")
        .with("hosted.while.file", &sites.directory().join(HOSTED).display().to_string())
        .with("broker.session.timeout.ms", "20000")
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "500")
        .with("log.cleaner.backoff.ms", "500")
        .with("log.segment.delete.delay.ms", "0");
    if let Some(disk) = disk {
        spec = spec.with("log.dirs", &disk.path.join("data").display().to_string());
    }
    RealKafka::start_as("4.4.0", &spec).await
}

pub async fn run() -> Result<()> {
    let mut sites = Sites::without_clusters()?;
    let saved = Box::pin(source::back_up(&mut sites)).await.context("the backup")?;
    let disk = SmallDisk::mount(sites.directory().join("disk"), DISK_BYTES)?;
    let kafka = Box::pin(start_target(&sites, disk.as_ref())).await?;
    let relay = Relay::start(&kafka.bootstrap(), Server::Kafka).await?;
    for site in [PARIS, BERLIN] {
        sites.write_cluster_file(site, "lyon", &kafka.bootstrap())?;
        sites.write_cluster_file(site, "relay", &relay.address)?;
    }
    let scene = Scene { sites, saved, lyon: Side::new(&kafka.bootstrap()), relay, disk };
    let cases: [Case<'_>; 23] = [
        ("whole", Box::pin(scene.everything_returns_with_the_sources_effective_configs())),
        ("lost-object", Box::pin(scene.a_lost_object_needs_an_earlier_point_or_consent())),
        ("wrong-bit", Box::pin(scene.a_wrong_bit_withholds_only_what_depends_on_it())),
        ("swept", Box::pin(scene.records_that_only_kafka_still_has_are_kept())),
        ("damaged-point", Box::pin(scene.a_damaged_newest_point_is_not_passed_over_in_silence())),
        ("flaky-store", Box::pin(scene.the_plan_survives_errors_of_the_store())),
        ("disaster", Box::pin(scene.deleted_topics_that_the_point_has_whole_need_no_flag())),
        ("urgent-first", Box::pin(scene.the_urgent_topic_can_come_first())),
        (
            "receipts",
            Box::pin(scene.a_receipt_hides_no_shifted_offsets_and_a_repetition_keeps_changed_access()),
        ),
        ("exclude", Box::pin(scene.a_topic_of_the_platform_is_left_out_only_by_name())),
        ("since", Box::pin(scene.older_records_can_stay_in_the_bucket())),
        ("overdue-later", Box::pin(scene.records_that_expire_during_the_restore_stay())),
        ("small-disk", Box::pin(scene.no_disk_of_the_target_fills())),
        ("hosted", Box::pin(scene.a_hosted_kafka_takes_all_but_what_its_rules_refuse())),
        (
            "fixed-policy",
            Box::pin(scene.a_compacted_topic_keeps_its_log_start_where_its_policy_cannot_change()),
        ),
        ("operator", Box::pin(scene.a_changed_config_is_named_as_the_cause())),
        ("early-commit", Box::pin(scene.an_offset_from_the_empty_topic_is_replaced())),
        ("exclude-later", Box::pin(scene.a_repetition_can_leave_out_a_failed_topic())),
        ("merged", Box::pin(scene.small_batches_arrive_merged())),
        ("no-keys", Box::pin(scene.a_compacted_topic_returns_with_its_records_without_keys())),
        ("warpstream", Box::pin(scene.a_target_without_a_later_request_is_refused_before_the_first_write())),
        ("drawn", Box::pin(scene.the_advice_leads_to_all_that_the_applications_need(0..5))),
        ("drawn-more", Box::pin(scene.the_advice_leads_to_all_that_the_applications_need(5..12))),
    ];
    run_cases(cases).await
}

/// The state of an entry of the account.
fn state_of<'a>(told: &'a Value, kind: &str, name: &str) -> &'a str {
    entry_of(told, kind, name)["state"].as_str().unwrap_or("not in the account")
}

fn entry_of<'a>(told: &'a Value, kind: &str, name: &str) -> &'a Value {
    let mut entries = told["account"].as_array().into_iter().flatten();
    entries.find(|entry| entry["kind"] == kind && entry["name"] == name).unwrap_or(&Value::Null)
}

impl Scene {
    /// Empties the target, and gives the command a bucket of its own, with all that was backed up.
    async fn begin(&self) -> Result<S3> {
        self.begin_with(&self.saved.objects).await
    }

    async fn begin_with(&self, objects: &source::Objects) -> Result<S3> {
        let s3 = S3::start()?;
        objects.iter().for_each(|(key, bytes)| s3.put(key, bytes.clone()));
        write_store_file(&self.sites, "store.properties", &s3)?;
        self.set_hosted(false)?;
        *self.relay.state() = State::default();
        if self.sites.directory().join("state").exists() {
            fs::remove_dir_all(self.sites.directory().join("state"))?;
        }
        // These two fail if there is nothing to remove.
        self.sites.run("acl remove --cluster lyon --all").await?;
        self.sites.run("quota delete --cluster lyon --user shop").await?;
        for topic in TOPICS.into_iter().chain([source::NEW_TOPIC, "canary", "stray"]) {
            self.delete_topic(topic).await?;
        }
        eventually("a target without access", LIMIT, || async {
            Ok(self.access().await?.is_empty().then_some(()))
        })
        .await?;
        Ok(s3)
    }

    fn set_hosted(&self, is_hosted: bool) -> Result<()> {
        let file = self.sites.directory().join(HOSTED);
        fs::write(&file, "")?;
        if !is_hosted {
            fs::remove_file(&file)?;
        }
        Ok(())
    }

    async fn delete_topic(&self, topic: &str) -> Result<()> {
        if self.lyon.client().topic(topic).await.is_ok_and(|it| it.error_code == 0) {
            self.lyon.delete_topic(topic).await?;
        }
        let is_gone = || async { Ok(self.lyon.configs(topic).await.is_err().then_some(())) };
        eventually("the deletion", LIMIT, is_gone).await
    }

    /// The lines of the target's ACLs and quotas.
    async fn access(&self) -> Result<Vec<String>> {
        let lists = self.sites.kagami("acl list --cluster lyon").await?
            + &self.sites.kagami("quota list --cluster lyon").await?;
        Ok(lists.lines().filter(|line| line.contains("shop")).map(str::to_owned).collect())
    }

    async fn restore(&self, flags: &str, code: i32) -> Result<Value> {
        report(&self.sites, &format!("{RESTORE} {flags}"), code).await
    }

    /// Gives the whole output of a command that ends with 1.
    async fn refused(&self, flags: &str, words: &str) -> Result<Value> {
        let told = self.restore(flags, 1).await?;
        ensure!(
            told["error"].as_str().is_some_and(|error| error.contains(words)),
            "no {words:?} in {told:#}"
        );
        Ok(told)
    }

    async fn kill_at(&self, place: &str, flags: &str) -> Result<()> {
        self.sites.faults().crash(place)?;
        let outcome = self.sites.run(&format!("{RESTORE} {flags}")).await?;
        ensure!(outcome.code == -1, "the command was not killed at {place}: {outcome:?}");
        Ok(())
    }

    /// Runs a restore that waits at this place while something else happens. Gives its exit code and its JSON.
    async fn disturbed(
        &self,
        place: &str,
        flags: &str,
        meanwhile: impl Future<Output = Result<()>>,
    ) -> Result<(i32, Value)> {
        let faults = self.sites.faults();
        faults.hold(place)?;
        let running = self.sites.spawn(&format!("{RESTORE} {flags} -o json"))?;
        faults.reached(place).await.with_context(|| running.output() + &running.errors())?;
        let happened = Box::pin(meanwhile).await;
        faults.release(place)?;
        let outcome = running.finish().await?;
        happened?;
        Ok((outcome.code, serde_json::from_str(&outcome.output).with_context(|| format!("{outcome:?}"))?))
    }

    async fn run_printed_commands(&self, told: &Value, verbs: &[&str]) -> Result<()> {
        let commands = told["next"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|it| it.as_str()?.strip_prefix("kagami "));
        for command in
            Vec::from_iter(commands.filter(|command| verbs.iter().any(|verb| command.starts_with(verb))))
        {
            self.sites.kagami(command).await?;
        }
        Ok(())
    }

    async fn start_of(&self, topic: &str, partition: i32) -> Result<i64> {
        Ok(self.lyon.client().list_offset(topic, partition, -2, 10_000).await?.offset)
    }

    /// Two overdue records go one after the other, so Kafka has checked all topics in between.
    async fn await_retention_check(&self) -> Result<()> {
        if self.lyon.configs("canary").await.is_err() {
            self.lyon.client().create_topic("canary", 1, 1, &[("retention.ms", "1")]).await?;
        }
        for _ in 0..2 {
            let batch = BatchBuilder::new().record(SystemClock::new().now_ms() - DAY_MS, None, None).build();
            let offset = self.lyon.write_batch("canary", 0, batch).await?;
            let is_gone = || async { Ok((self.start_of("canary", 0).await? > offset).then_some(())) };
            eventually("the retention check", LIMIT, is_gone).await?;
        }
        Ok(())
    }

    async fn values(&self, topic: &str, partition: i32) -> Result<Values> {
        committed(self.lyon.client(), topic, partition, self.start_of(topic, partition).await?).await
    }

    /// The partition has these values in this order, at whichever offsets.
    async fn ensure_has(&self, topic: &str, partition: i32, wanted: &[(i64, String)]) -> Result<()> {
        let found = self.values(topic, partition).await?;
        let is_same = found.iter().map(|(_, value)| value).eq(wanted.iter().map(|(_, value)| value));
        let last = |values: &[(i64, String)]| values.last().map(|(_, value)| format!("{value:.20}"));
        ensure!(
            is_same,
            "{topic}-{partition} has {} records up to {:?}, and not {} up to {:?}",
            found.len(),
            last(&found),
            wanted.len(),
            last(wanted)
        );
        Ok(())
    }

    async fn ensure_whole(&self, topic: &str) -> Result<()> {
        for ((_, partition), wanted) in self.saved.records.iter().filter(|((name, _), _)| *name == topic) {
            self.ensure_has(topic, *partition, wanted).await?;
        }
        Ok(())
    }

    async fn await_access(&self, lines: usize) -> Result<()> {
        eventually("the ACLs and the quota", LIMIT / 6, || async {
            let found = self.access().await?;
            ensure!(found.len() == lines, "{found:?}");
            Ok(Some(()))
        })
        .await
    }

    async fn ensure_everything(&self) -> Result<()> {
        self.await_retention_check().await?;
        for topic in TOPICS {
            self.ensure_whole(topic).await?;
        }
        source::BILLING.becomes(&self.lyon, source::BILLING_OFFSET).await?;
        self.await_access(source::ACCESS.len()).await
    }

    async fn everything_returns_with_the_sources_effective_configs(&self) -> Result<()> {
        let _s3 = self.begin().await?;
        let told = self.restore("", 0).await?;
        let entries = told["account"].as_array().context("no account")?;
        ensure!(
            entries.iter().all(|entry| entry["state"] == "restored") && told["compared"] == true,
            "{told:#}"
        );
        self.ensure_everything().await?;
        // The source and the backup machine had this size as their default.
        let wanted = [("flush.messages", "1000"), ("max.message.bytes", source::LARGEST_BATCH)];
        let wanted = BTreeMap::from(wanted.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let found = self.lyon.configs(source::ORDERS).await?;
        ensure!(found == wanted, "{found:?}");
        Ok(())
    }
}
