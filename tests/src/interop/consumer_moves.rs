//! Stock consumers of each kind read at a real Kafka. That source is killed while they read, the mirror fails over, and
//! the same programs go on at the copy. Then they move to a second Kagami cluster, and back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock, SystemClock};
use protocol::mirror::describe_mirrors::DescribeMirrorsRequest;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;
use tokio::process::Command;

use super::mirroring::{kagami, start};
use super::note;
use crate::client::{Client, text};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::kafka::RealKafka;
use crate::process::Conversation;

const TOPIC: &str = "orders";
const FROM_KAFKA: &str = "from-kafka";
const PARTITIONS: i32 = 2;
const PROGRAMS: [(&str, &str); 2] = [("interop/java.sh", "Consumers"), ("interop/python.sh", "consumers.py")];
const GROUPS: usize = 7;
const LIMIT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(100);
/// Rounds follow each other within a second. The rest is room for a loaded machine.
const OLDEST_ROUND: Duration = Duration::from_secs(10);
/// The default of `mirror.groups.sync.interval.ms`.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// So many rounds must end within one sync interval after the round before them began.
const PUNCTUAL_ROUNDS: usize = 5;
/// The broker tells times in whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);
/// Each group commits so often in each cluster.
const COMMITS: usize = 5;

/// Mirror case 34.
pub async fn run() -> Result<()> {
    let kafka = RealKafka::start("4.4.0", 1).await?;
    Client::new(&kafka.bootstrap()).create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    let ((mut first, mut client), (mut second, _)) = (start(spec()).await?, start(spec()).await?);
    let (at_first, at_second) = (first.bootstrap(), second.bootstrap());

    let stay = Stay::begin(&kafka.bootstrap()).await?;
    let stay = stay.move_to(&at_first, FROM_KAFKA, || kafka.kill()).await?;
    let stay = stay.move_to(&at_second, "onward", || first.kill(1)).await?;
    first.start_node(1)?;
    client.await_brokers(1, LIMIT).await?;
    client.await_leaders(TOPIC, PARTITIONS).await?;
    stay.move_to(&at_first, "back", || second.kill(1)).await.map(drop)
}

/// A cluster that returns still knows the members of its groups. Short sessions let these members end soon.
fn spec() -> ClusterSpec {
    let kinds = ["group.consumer", "group.consumer.min", "group.share", "group.share.min"];
    kinds.iter().fold(ClusterSpec::new(1, 1), |spec, kind| {
        spec.with(&format!("{kind}.session.timeout.ms"), "6000")
            .with(&format!("{kind}.heartbeat.interval.ms"), "500")
    })
}

/// What one group did with one partition in one cluster.
#[derive(Debug, Default)]
struct Reading {
    read: BTreeSet<i64>,
    /// The group's offset, by the time at which this scenario heard of the commit.
    committed: BTreeMap<Instant, i64>,
}

/// The programs while they read in one cluster.
struct Stay {
    bootstrap: String,
    client: Client,
    programs: Vec<Conversation>,
    readings: BTreeMap<(String, usize), Reading>,
    /// A consumer may fail when its cluster is killed, and not before.
    failures: Vec<String>,
}

impl Stay {
    /// Ends when all groups read. A consumer without an offset begins at the end, and so skips the first new records.
    async fn begin(bootstrap: &str) -> Result<Stay> {
        let mut stay = Stay {
            bootstrap: bootstrap.to_owned(),
            client: Client::new(bootstrap),
            programs: Vec::new(),
            readings: BTreeMap::new(),
            failures: Vec::new(),
        };
        stay.go_on().await?;
        for (starter, program) in PROGRAMS {
            let mut command = Command::new(script(starter));
            command.args([program, bootstrap, TOPIC]);
            stay.programs.push(Conversation::start(program, command)?);
        }
        let deadline = Instant::now() + LIMIT;
        while stay.busy().len() < GROUPS * PARTITIONS as usize {
            ensure!(Instant::now() < deadline, "at {bootstrap} only these read: {:?}", stay.busy());
            stay.go_on().await?;
        }
        Ok(stay)
    }

    fn busy(&self) -> Vec<&(String, usize)> {
        self.readings
            .iter()
            .filter(|(_, reading)| reading.committed.len() >= COMMITS)
            .map(|(key, _)| key)
            .collect()
    }

    /// Writes a record to each partition, and listens to the programs.
    async fn go_on(&mut self) -> Result<()> {
        for partition in 0..PARTITIONS {
            let batch = BatchBuilder::new().record(SystemClock::new().now_ms(), None, Some(b"order")).build();
            // A leader that has just begun may refuse a record. The checks count only records that got an offset.
            self.client.produce(TOPIC, partition, batch).await?;
        }
        tokio::time::sleep(PAUSE).await;
        self.listen().await?;
        ensure!(self.failures.is_empty(), "at {}: {:?}", self.bootstrap, self.failures);
        Ok(())
    }

    async fn listen(&mut self) -> Result<()> {
        for program in &mut self.programs {
            let (news, now) = (program.ask("news", LIMIT).await?, Instant::now());
            for event in news.split_whitespace() {
                let fields: Vec<&str> = event.split(':').collect();
                let [what @ ("read" | "committed"), group, partition, offset] = fields[..] else {
                    self.failures.push(event.to_owned());
                    continue;
                };
                let reading = self.readings.entry((group.to_owned(), partition.parse()?)).or_default();
                let offset: i64 = offset.parse()?;
                reading.read.insert(offset);
                reading.committed.extend((what == "committed").then_some((now, offset + 1)));
            }
        }
        Ok(())
    }

    /// `check` shows that a group repeats only what it has committed since the last full round began. That time is
    /// longest just before the next round ends. Here it has to be at most one sync interval. Load can delay any round,
    /// so the scenario counts the rounds that were not delayed. A mirror that pauses for the interval has none.
    async fn await_punctual_rounds(&mut self, mirror: &Mirror<'_>) -> Result<Vec<Duration>> {
        let (deadline, mut client) = (Instant::now() + LIMIT, Client::new(mirror.server));
        let (mut punctual, mut late) = (Vec::new(), Vec::new());
        let mut newest: Option<(Instant, Instant)> = None;
        while punctual.len() < PUNCTUAL_ROUNDS {
            ensure!(
                Instant::now() < deadline,
                "a failover would repeat {late:?}, and only {punctual:?} in time"
            );
            self.go_on().await?;
            let Some((began, ended)) = mirror.full_round(&mut client).await? else { continue };
            newest = match newest {
                // Another answer about the same round can narrow its beginning.
                Some((known_begin, known_end)) if began <= known_end => Some((began.max(known_begin), ended)),
                Some((earlier_begin, _)) => {
                    let age = ended - earlier_begin;
                    let ages = if age <= SYNC_INTERVAL { &mut punctual } else { &mut late };
                    ages.push(age);
                    Some((began, ended))
                }
                None => Some((began, ended)),
            };
        }
        note(&format!("{} rounds were late: {late:.2?}", late.len()));
        Ok(punctual)
    }

    async fn move_to(mut self, copy: &str, mirror: &str, kill: impl FnOnce() -> Result<()>) -> Result<Stay> {
        let mirror = Mirror { server: copy, name: mirror };
        mirror
            .command(&["create", "--source", &self.bootstrap, "--config", "mirror.groups.idle.ms=0"])
            .await?;
        mirror.command(&["add", "--topic", TOPIC, "--delete-local-records", "--wait"]).await?;
        let deadline = Instant::now() + LIMIT;
        loop {
            let told = mirror.group_offsets().await?;
            for _ in 0..COMMITS {
                self.go_on().await?;
            }
            if told["groups_copied"] == GROUPS {
                break;
            }
            ensure!(Instant::now() < deadline, "not all groups are copied: {told}");
        }
        // All mirrors keep the same pace, so one measurement is enough.
        if mirror.name == FROM_KAFKA {
            let at_worst = self.await_punctual_rounds(&mirror).await?;
            note(&format!("a kill just before the end of a punctual round repeats at most {at_worst:.2?}"));
        }
        let killed = Instant::now();
        kill()?;
        let round_began = mirror.last_full_round().await?;
        let exposed = killed.saturating_duration_since(round_began);
        ensure!(exposed < OLDEST_ROUND, "the last full round began {exposed:?} before the kill");
        self.listen().await?;
        self.programs.clear();
        mirror.command(&["remove", "--all", "--wait"]).await?;
        let cuts = Client::new(copy).end_offsets(TOPIC, PARTITIONS, false).await?;

        let next = Stay::begin(copy).await?;
        let mut most_repeated = 0;
        for (key @ (group, partition), before) in &self.readings {
            let repeated = check(group, before, &next.readings[key], cuts[*partition], round_began);
            most_repeated = most_repeated.max(repeated.with_context(|| format!("{}: {key:?}", mirror.name))?);
        }
        note(&format!(
            "{}: {GROUPS} groups skipped nothing and repeated at most {most_repeated} records of a partition; the last \
             full round began at most {exposed:.1?} before the kill",
            mirror.name,
        ));
        Ok(next)
    }
}

/// Gives the number of records that the group has read twice.
fn check(group: &str, before: &Reading, after: &Reading, cut: i64, round_began: Instant) -> Result<i64> {
    let (Some(last_before), Some(first), Some(last)) =
        (before.read.last(), after.read.first(), after.read.last())
    else {
        bail!("the group has read nothing");
    };
    let unread = cut.min(last_before + 1);
    ensure!(*first <= unread, "the group goes on at {first}, and has not read {unread}");
    ensure!(after.read.len() as i64 == last - first + 1, "the group has left gaps: {:?}", after.read);
    // Kafka stores the start offset of a share group only with the next acknowledgement.
    let unstored = usize::from(group.ends_with("share"));
    let (_, copied) =
        before.committed.range(..round_began).nth_back(unstored).context("no commit before the round")?;
    ensure!(
        first >= copied,
        "the group goes on at {first}, and had committed {copied} before the last full round"
    );
    Ok(unread - first)
}

struct Mirror<'a> {
    server: &'a str,
    name: &'a str,
}

impl Mirror<'_> {
    async fn command(&self, arguments: &[&str]) -> Result<String> {
        kagami(
            &[&["mirror"], arguments, &["--bootstrap-server", self.server, "--mirror", self.name]].concat(),
        )
        .await
    }

    async fn group_offsets(&self) -> Result<Value> {
        let rows: Value = serde_json::from_str(&self.command(&["describe", "--json"]).await?)?;
        Ok(rows[0]["group_offsets"].clone())
    }

    /// The earliest beginning and the latest end of the last full round. The start of a command would blur these times.
    async fn full_round(&self, client: &mut Client) -> Result<Option<(Instant, Instant)>> {
        let request =
            DescribeMirrorsRequest { mirror_names: Some(vec![text(self.name)]), ..Default::default() };
        let asked = Instant::now();
        let mirrors = client.connection(self.server).await?.ask(request).await?.mirrors;
        let (earliest, latest) = (asked - ROUNDING, Instant::now() + ROUNDING);
        let ago = |ago_ms: i64| u64::try_from(ago_ms).ok().map(Duration::from_millis);
        Ok(mirrors.into_iter().find_map(|mirror| mirror.group_offsets).and_then(|told| {
            Some((earliest - ago(told.full_round_began_ms_ago)?, latest - ago(told.full_round_ended_ms_ago)?))
        }))
    }

    /// When the last full round began, at the earliest. Waits until the mirror has noticed that its source is gone.
    async fn last_full_round(&self) -> Result<Instant> {
        eventually("a round that fails", LIMIT, || async {
            let (asked, told) = (Instant::now(), self.group_offsets().await?);
            let ago_ms = told["full_round_began_ms_ago"].as_u64().filter(|_| told["obstacle"].is_string());
            Ok(ago_ms.map(|ago_ms| asked - Duration::from_millis(ago_ms)))
        })
        .await
    }
}
