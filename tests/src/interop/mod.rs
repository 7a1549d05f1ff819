//! Scenarios against real Apache Kafka and stock clients. Each stands alone, starts what it needs and leaves
//! nothing behind.

mod backup_points;
mod backup_run;
mod bad_input;
mod broker_defaults;
mod chain;
mod companies;
mod compare;
mod console;
mod cut_off_kafka;
mod dump_tool;
mod frameworks;
mod idle_groups;
mod logins;
mod manual;
mod matrix;
mod mirror_kafka;
mod mirror_kagami;
pub(crate) mod mirroring;
mod monitoring;
mod nearest_replica;
mod old_format;
mod old_sites;
mod real_stores;
mod released_verbs;
mod restore;
pub(crate) mod round_trip;
mod security;
mod standby_settings;
mod streams;
mod streams_lost_site;
mod switchover;
pub(crate) mod tiered;
mod tiered_copy;
mod tools;
mod tools_quorum;
mod tools_remedies;
mod tools_replication;
mod transactions;
mod undo;
mod upgrade;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
pub use upgrade::old_programs;

type Run = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

tokio::task_local! {
    static RUNNING: &'static str;
}

/// Whether other scenarios may run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    Shared,
    /// The scenario checks a time, or keeps all processors busy.
    Whole,
}

pub struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    /// A scenario that takes longer alone has failed.
    pub limit: Duration,
    pub machine: Machine,
    run: fn() -> Run,
}

impl Scenario {
    pub fn run(&self) -> Run {
        Box::pin(RUNNING.scope(self.name, (self.run)()))
    }
}

/// Each scenario has one occasion, and a script runs each occasion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Occasion {
    /// In .ci/rotation.txt, one by one.
    Change,
    /// In .ci/release.
    Release,
    /// In .ci/release.
    RoundTrips,
    /// In scripts/upgrade.sh, which .ci/release calls.
    Upgrade,
    /// In .ci/slow.
    Slow,
}

impl Occasion {
    pub fn scenarios(self) -> Vec<Scenario> {
        match self {
            Occasion::Change => change_scenarios(),
            Occasion::Release => release_scenarios(),
            Occasion::RoundTrips => round_trip_scenarios(),
            Occasion::Upgrade => upgrade_scenarios(),
            Occasion::Slow => slow_scenarios(),
        }
    }
}

macro_rules! scenarios {
    ($($name:literal, $seconds:literal, $machine:ident, $run:path, $about:literal;)*) => {
        vec![$(Scenario {
            name: $name,
            about: $about,
            limit: Duration::from_secs($seconds),
            machine: Machine::$machine,
            run: || Box::pin($run()),
        },)*]
    };
}

/// The scenarios that take turns in .ci/run. Each guards records or group offsets.
fn change_scenarios() -> Vec<Scenario> {
    scenarios! {
        "mirror-kafka-4.4", 420, Whole, mirror_kafka::kafka_4_4, "a topic of Kafka 4.4 mirrored, through kills, to a failover";
        "mirror-kafka-3.6.2", 240, Shared, mirror_kafka::kafka_3_6, "the same in small with a source that answers no CurrentLeader";
        "mirror-kafka-2.8.2", 180, Shared, mirror_kafka::kafka_2_8, "the same in small with a source whose Fetch knows no topic ids";
        "old-site-2.1", 300, Shared, old_sites::kafka_2_1, "Kafka 2.1 with SASL and ACLs: each verb, and topics that are made anew without ids";
        "old-site-3.9", 300, Shared, old_sites::kafka_3_9_gains_ids, "the same with Kafka 3.9, ZooKeeper and protocol 2.7; then the source gains ids";
        "broker-defaults", 180, Shared, broker_defaults::a_failover_keeps_every_record_and_takes_every_write, "Kafka's brokers have 30 days of retention, compaction, 10 MB batches and long transactions: with the printed line, a stock copy loses and refuses nothing";
        "old-format", 180, Shared, old_format::a_copy_starts_behind_old_records_or_at_a_time, "a log of Kafka 2.8 that begins in message formats 0 and 1, and start points there";
        "tiered-source", 300, Shared, tiered::run, "a topic in the remote storage of a distant Kafka 4.4 is counted and copied; a store that is too slow gives a reason";
        "tiered-copy", 360, Shared, tiered_copy::run, "a tiered topic of Kafka 4.4 passes through a disk of a tenth of its size; after a failover, Java and ListOffsets get what Kafka gave";
        "minio", 180, Shared, real_stores::minio, "a topic goes to MinIO, is read, restored and deleted, and leaves the bucket";
        "idle-groups-4.4", 180, Shared, idle_groups::kafka_4_4, "the mirror follows __consumer_offsets of Kafka 4.4: plain and transactional commits of idle groups arrive";
        "idle-groups-2.8.2", 180, Shared, idle_groups::kafka_2_8, "plain commits with the old coordinator, which tells one group at a time";
        "tutorial", 300, Shared, manual::tutorial::run, "the commands and outputs of docs/start/tutorial.md: a failover and back";
        "two-sites-page", 300, Shared, manual::two_sites::run, "the commands and outputs of docs/two-sites/by-hand.md: curl drives two sites of six nodes";
        "cut-off-leader", 420, Shared, cut_off_kafka::run, "the standby reaches only a deposed leader of Kafka 4.4: the status says so, and the failover claims no later time";
        "mirror-kagami", 120, Shared, mirror_kagami::run, "Kagami as the source";
        "transactions", 120, Shared, transactions::run, "open transactions of Kafka 4.4 while it is mirrored, and at a failover";
        "clients-failover", 420, Whole, matrix::failover, "running consumers and producers of Java, librdkafka and franz-go follow a failover from a killed Kafka 4.4; restarted, they follow two more";
        "clients-switchover", 300, Whole, matrix::switchover, "the same clients follow a switchover and the way back by the bootstrap listeners";
        "switchover", 300, Whole, switchover::cases_22_23_java_producers_move_without_a_restart, "Java producers follow a switchover and the way back by one DNS name";
        "switchover-kafka", 300, Shared, switchover::from_kafka, "a switchover from Kafka 4.4, whose writers are stopped";
        "round-trip", 240, Shared, round_trip::readme::run, "the tutorial's last example: over from Kafka 4.4, and home again";
        "round-trip-guards", 600, Shared, round_trip::guards, "the cases of the round trip that guard records at Kafka";
        "restore-topics", 600, Shared, restore::topics, "`kagami restore` into a live Kafka 4.4: old and new names, the same offsets, kills, a foreign write, busy groups, a point of 0.5.0";
        "restore-account", 600, Shared, restore::account, "`kagami restore` ends with 0 only if Kafka has everything: lost objects, a disaster, a hosted Kafka, a small disk";
        "restore-plain", 900, Shared, restore::plain, "`kagami restore` with its defaults, from `backup run`: closed topics, costly gaps, open transactions, share groups, a quota, --at";
        "backup-run", 900, Shared, backup_run::run, "`kagami backup run` at Kafka 4.4: a restore, kills, a lost directory, two processes, nightly runs with a wipe, a recreated topic, --keep";
        "backup-accidents", 900, Shared, backup_run::accidents, "a backup holds what a wipe or a deletion took until it is accepted, also with a wrong clock";
        "backup-mishaps", 900, Shared, backup_run::mishaps, "the next run of a backup ends a damaged or full store, an old directory, and a log that has lost its end";
        "backup-encrypted", 900, Shared, backup_run::encrypted, "a backup with --key-file in each store: all commands, a wrong key, damage, and a script that decrypts the objects";
        "revert", 900, Shared, backup_run::revert::run, "`kagami revert` takes back keys, a group's offsets and ACLs at Kafka 4.4, and `backup dump` equals kcat";
        "chain", 180, Shared, chain::run, "Kafka to Kagami to Kagami, transactions carried along";
        "streams", 360, Shared, streams::run, "Kafka Streams counts words exactly once through a kill; Kafka's tools read our internal topics";
        "streams-lost-site", 300, Shared, streams_lost_site::run, "Kafka Streams dies with the source of a strict mirror, and counts exactly once at the copy";
        "kill-loop", 400, Shared, kill_loop, "kill -9 of every process in turn under acks=all load";
        "bad-input", 180, Whole, bad_input::run, "what no client should send";
    }
}

/// The scenarios that guard no data: tools, client suites, security and monitoring. They run before a release.
fn release_scenarios() -> Vec<Scenario> {
    scenarios! {
        "suite-clients", 420, Whole, tools::clients, "five stock clients: codecs, groups, transactions";
        "suite-franz-go", 600, Whole, tools::franz_go, "the tests of the Go client";
        "suite-java", 720, Whole, tools::case_30_java_clients_work_as_on_kafka, "Kafka's own tools";
        "tools-replication", 600, Shared, tools_replication::replication, "Kafka's tools move replicas, elect leaders, change configurations";
        "tools-remedies", 300, Shared, tools_remedies::run, "the status advises Kafka's tools for too few replicas, stale offsets and a short retention at the source";
        "tools-quorum", 300, Shared, tools_quorum::run, "Kafka's tools for controllers, features and brokers";
        "nearest-replica", 180, Shared, nearest_replica::run_all, "kcat and Kafka's consumer read from the follower in their rack";
        "spring-failover", 420, Shared, frameworks::spring::failover, "a running transactional listener of Spring Kafka follows a failover to a standby that no client has used; Maven fetches it";
        "spring-switchover", 420, Shared, frameworks::spring::switchover, "the same in a switchover";
        "old-site-returns", 420, Shared, matrix::old_site::kagami, "after a failover the old site returns with its disks, from a snapshot and formatted anew: no producer of Java or librdkafka gets in";
        "old-kafka-returns", 420, Shared, matrix::old_site::kafka, "Kafka 4.4 returns after a plain failover: its writes stop, and the failback saves the stray records";
        "dump-tool", 180, Shared, dump_tool::run, "Kafka's dump tool reads our files";
        "compare", 300, Shared, compare::run, "the same requests to Kafka 4.4 and to Kagami: every difference is explained in docs/reference/differences.md";
        "security-tls", 400, Shared, security::tls::run, "stock clients over TLS, the stores of Java and openssl, names equal to Java's, a change of certificates";
        "security-key-updates", 400, Shared, security::measured::case_13_a_connection_outlives_a_thousand_key_updates, "Java sends a gigabyte over one connection, with a new key for each MiB";
        "security-roll", 420, Shared, security::roll::case_47_six_nodes_are_secured_under_load, "six nodes go from plaintext to mutual TLS and to an authorizer while Java producers write";
        "security-mirror", 400, Shared, security::mirror::case_51_and_case_52_mirrors_of_a_secured_kafka, "mirrors of a secured Kafka 4.4: SCRAM, mutual TLS, rights, a restart, a changed password";
        "security-rights", 400, Shared, security::rights::run, "every API with no, wrong and exact rights at Kafka 4.4 and at Kagami: the denials are equal";
        "security-acls", 300, Shared, security::acls::run, "ACLs with Kafka's tools, as on Kafka 4.4; a mirror copies Kafka's ACLs";
        "security-users", 480, Shared, security::users::applications_keep_their_passwords_and_quotas, "SCRAM users and quotas of Kafka 4.4 and 3.9: the check fails until the import; after a failover Java clients have their passwords and quotas";
        "security-warnings", 300, Shared, security::early_warnings::status_drill_and_preview_warn_and_the_advice_works, "warnings while Kafka 4.4 still runs: no permission for a fence, a pattern that is too wide, other SCRAM iterations";
        "security-page", 300, Shared, security::page::run, "the commands of docs/cluster/security.md: an open cluster is secured, and stolen keys are replaced";
        "standby-page", 600, Whole, manual::standby::from_one_file, "the commands of docs/standby/set-up.md: from one file, six nodes copy a secured Kafka 4.4 to MinIO, take over, and hand back";
        "standby-settings", 420, Shared, standby_settings::a_tuned_kafka_and_its_standby_do_not_differ, "Kafka 4.4 has another value for each key that `standby init` carries over, and the status finds no difference";
        "companies", 900, Shared, companies::each_follows_the_advice_and_fails_over, "four kinds of Kafka 4.4 get a standby whose operator follows only the status, and their applications run after a failover";
        "automation-page", 600, Shared, manual::standby::over_http, "the commands of docs/reference/http-api.md: curl copies a secured Kafka 4.4, fails over, and goes home";
        "mirrormaker-page", 600, Shared, manual::mirrormaker::run, "the commands of docs/standby/change-and-upgrade.md: MirrorMaker 2 copies no fence, and outlasts a switchover and a failback";
        "security-sasl", 480, Shared, security::sasl::run, "five stock clients and Kafka's tools log in with each mechanism";
        "security-sasl-kafka", 300, Shared, security::sasl::beside_kafka, "Kafka 4.4 and Kagami answer the same scripted logins";
        "security-strict", 500, Shared, security::beside_kafka::strict, "Java and openssl at Kafka 4.4 and at Kagami, with an authorizer and no ACL";
        "security-lenient", 400, Shared, security::beside_kafka::lenient, "Java at both without an authorizer; a new subject; a mirror's changed password";
        "security-quorum", 300, Shared, security::measured::quorum, "six secured nodes: the controller judges each client, and cuts off an unregistered broker";
        "logins-tokens", 300, Shared, logins::tokens::run, "client credentials at Kafka 4.4: tokens end, the token server is away, the secret stays sealed";
        "logins-kerberos", 300, Shared, logins::kerberos::run, "a keytab at Kafka 4.4 and Debian's KDC: tickets end, the KDC is away";
        "logins-iam", 300, Shared, logins::iam::run, "MSK's IAM login against mocks: Amazon's signatures, keys end, roles, only listed hosts";
        "logins-key-server", 180, Shared, logins::key_server::run, "a listener follows the keys at a JWKS URL through a rotation and an outage";
        "monitoring", 240, Whole, monitoring::case_37_prometheus_takes_alerts_and_dashboard, "Prometheus scrapes two clusters: alerts fire and end, a short stall fires none, and the dashboard has data";
        "console", 420, Shared, console::cases_32_33_35_in_a_browser, "the console in Chromium with axe-core; screenshots in target/console-screenshots";
        "console-mirrors", 420, Shared, console::two_mirrors_in_a_browser, "in Chromium, two mirrors fit on one screen, and fail over together";
        "console-outage", 420, Shared, console::a_visitor_fails_over_while_the_brokers_hang, "in Chromium, a visitor signs in, sees the last known state, and fails over with a fence through the controllers";
        "console-pause", 420, Shared, console::a_paused_mirror_and_many_partitions_in_a_browser, "in Chromium: a restart, a link in a wiki, 400 partitions, and a paused mirror whose source dies";
        "console-secured-kafka", 480, Shared, console::a_visitor_fails_over_from_a_secured_kafka_and_fences_it_later, "in Chromium with TLS and --sign-in, also at a phone's width: a failover from Kafka 4.4, and a later fence";
        "console-kafka", 240, Shared, console::groups_and_commands_fit_a_source_that_runs_kafka, "Kafka 4.4 as the source: its groups, and the commands that the console offers";
        "backup-rebuild", 1200, Whole, frameworks::backup::run, "a small machine backs up a secured Kafka 4.4 to MinIO, and both are lost: Streams and Connect go on at three rebuilt brokers, and then at a new Kafka; Maven fetches them";
        "restore-cluster", 600, Whole, restore::whole_cluster, "`kagami restore` fills three secured brokers of Kafka 3.6 with records, groups, ACLs and quotas, while one of them dies";
        "backup-run-secured", 600, Shared, backup_run::secured, "`kagami backup run` at Kafka 3.9 with TLS, SCRAM and ACLs: it names the missing permissions, keeps its ports closed, and all comes back in a new Kafka";
        "backup-month", 1800, Whole, backup_run::month, "a seeded month of nightly backups of three Kafka brokers, with accidents, and mishaps of the store, the directory and the clock";
        "revert-live", 900, Whole, backup_run::revert::live, "`kagami revert` loses no good write at three brokers of Kafka 3.9 and 4.4, with transactions, compaction and kills";
        "revert-applications", 900, Whole, backup_run::revert::applications, "a deleted connector returns, and Streams goes on from a reverted changelog; Maven fetches them";
        "backup-run-stores", 600, Shared, backup_run::stores, "the four commands of a backup, with kills and a lost directory, with S3, a directory and Azurite";
        "backup-run-small-disk", 300, Shared, backup_run::small_disk, "`kagami backup run` copies a topic of three times its disk, and refuses a compacted one of that size";
        "backup-points", 600, Whole, backup_points::run, "each point of a standby of Kafka 4.4 in MinIO is one moment; a rebuild skips a damaged point and resumes; an outdated rebuild and `dev --from` change nothing";
        "backup-page", 600, Whole, manual::backup::run, "the commands of docs/backup/backup.md: back up Kafka 4.4, check and list the backup, look into it, and restore it to a new Kafka";
        "minio-standby", 300, Shared, real_stores::minio_standby, "a copy in MinIO: the store is killed, then the secret is wrong, and a failover loses nothing";
        "minio-locked", 180, Shared, real_stores::locked_minio, "a topic goes to a bucket of MinIO with Object Lock, checksums and a KMS key";
        "garage", 180, Shared, real_stores::garage, "a topic goes to Garage, is read, restored and deleted, and leaves the bucket";
        "garage-standby", 300, Shared, real_stores::garage_standby, "a copy in Garage: the store is killed, then the secret is wrong, and a failover loses nothing";
        "seaweedfs", 180, Shared, real_stores::seaweedfs, "a topic goes to SeaweedFS, is read, restored and deleted, and leaves the bucket";
        "seaweedfs-standby", 300, Shared, real_stores::seaweedfs_standby, "a copy in SeaweedFS: the store is killed, then the secret is wrong, and a failover loses nothing";
        "demo", 120, Shared, case_31_the_json_of_the_demo_fits, "`kagami demo -o json` fits its schema";
    }
}

fn round_trip_scenarios() -> Vec<Scenario> {
    scenarios! {
        "round-trip-4.4", 3600, Shared, round_trip::kafka_4_4, "the fence at Kafka 4.4, the push and the way home, through kills, tails and strays";
        "round-trip-3.6.2", 3600, Shared, round_trip::kafka_3_6, "the same with Kafka 3.6";
    }
}

fn upgrade_scenarios() -> Vec<Scenario> {
    scenarios! {
        "rolling-upgrade", 900, Whole, upgrade::case_39_two_clusters_are_upgraded_under_load, "two clusters that mirror each other leave the previous version";
        "released-verbs", 600, Shared, released_verbs::each_verb_of_the_last_release_works, "each verb at the previous version's metadata level, and beside a site of that version";
    }
}

/// The long suites of other projects, and the scenarios whose times the benchmarks read.
fn slow_scenarios() -> Vec<Scenario> {
    scenarios! {
        "frameworks", 1200, Whole, frameworks::run, "Flink, Kafka Streams and distributed Connect go on at the copy of a killed Kafka 4.4; Maven fetches them";
        "restore-high-start", 5400, Whole, restore::high_start, "`kagami restore --same-offsets` for a log that starts above 2^31";
        "clients-times", 400, Whole, matrix::times, "how soon every client works after a failover and a switchover";
        "clients-defaults", 400, Whole, matrix::times_with_default_settings, "the same with the clients' default settings";
        "status-times", 400, Whole, console::times_of_commands, "how fast and how exact a pattern, a drill, a failover, a fence and `kagami status` are";
        "tls-storm", 400, Whole, security::tls::case_60_ten_thousand_clients_reconnect, "10,000 TLS clients connect at once, beside 2,000 silent connections";
        "tls-silence", 400, Whole, security::tls::threat_ten_thousand_silent_connections, "10,000 connections send nothing or a byte each second, beside a producer and 100 new clients";
        "suite-trogdor", 600, Whole, tools::trogdor, "Kafka's own workloads: every acknowledged record comes back";
        "suite-librdkafka", 6600, Whole, tools::librdkafka, "the tests of librdkafka, built from its sources";
    }
}

async fn case_31_the_json_of_the_demo_fits() -> Result<()> {
    let mut demo = tokio::process::Command::new(crate::cluster::binary("kagami")?);
    demo.args(["demo", "--records", "5000", "-o", "json"]);
    let told = crate::process::run("the demo", demo, Duration::from_secs(90)).await?.success("the demo")?;
    crate::json_schema::check("demo", &serde_json::from_str::<serde_json::Value>(&told)?);
    Ok(())
}

async fn kill_loop() -> Result<()> {
    let summary = crate::chaos::kill_loop(30, 10).await?;
    note(&summary.line());
    Ok(())
}

/// Where a scenario is, on standard error: a line for a person who waits.
#[allow(clippy::print_stderr)]
pub fn note(line: &str) {
    match RUNNING.try_with(|name| *name) {
        Ok(scenario) => eprintln!("   {scenario}: {line}"),
        Err(_) => eprintln!("   {line}"),
    }
}

/// A busy machine can miss any goal, so no scenario fails for it. `scripts/bench/scripted.py` reads these lines.
fn note_time(what: &str, took: Duration, goal: Duration) {
    note(&format!("time: {what}: {:.1} ms, goal {} ms", took.as_secs_f64() * 1e3, goal.as_millis()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::foreign::script;

    #[test]
    fn a_script_runs_each_occasion() {
        let scripts = ["../.ci/release", "../.ci/slow", "upgrade.sh"];
        let text = scripts.map(|name| std::fs::read_to_string(script(name)).unwrap()).concat();
        for occasion in Occasion::value_variants().iter().filter(|occasion| **occasion != Occasion::Change) {
            let name = occasion.to_possible_value().unwrap().get_name().to_owned();
            let call =
                regex::Regex::new(&format!(r#"(?m)(interop" --for|scenarios "[^"]+") {name}'?$"#)).unwrap();
            assert!(call.is_match(&text), "no script runs the occasion {name}");
        }
    }

    #[test]
    fn the_rotation_has_each_scenario_for_a_change() {
        let table = std::fs::read_to_string(script("../.ci/rotation.txt")).unwrap();
        for Scenario { name, .. } in Occasion::Change.scenarios() {
            assert!(table.contains(&format!("/interop '^{name}$'\n")), ".ci/rotation.txt lacks {name}");
        }
    }
}
