//! The running applications of three clients (see `scripts/interop/README.md`), and what they have told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::{DescribeShareGroupOffsetsRequest, GroupId, ListGroupsRequest};
use tokio::process::Command;

use super::LIMIT;
use crate::client::{Client, text};
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::interop::note;
use crate::process::Conversation;
use crate::transactional::read_committed;

pub const TOPIC: &str = "orders";
pub const PARTITIONS: i32 = 2;
const PAUSE: Duration = Duration::from_millis(50);
/// Each group commits so often in each partition and cluster.
const COMMITS: usize = 3;
const PRODUCERS: [&str; 2] = ["idempotent", "transactional"];

pub const MOVING: usize = 3;

pub struct Library {
    pub name: &'static str,
    program: [&'static str; 2],
    groups: &'static [&'static str],
    producers: &'static [&'static str],
    /// What makes its applications move soon.
    quick: &'static [&'static str],
}

const JAVA: Library = Library {
    name: "java",
    program: ["interop/java.sh", "Applications"],
    groups: &["classic", "consumer", "share"],
    producers: &PRODUCERS,
    quick: &[],
};
const LIBRDKAFKA: Library = Library {
    name: "librdkafka",
    program: ["interop/python.sh", "applications.py"],
    groups: &["classic", "consumer", "share"],
    producers: &PRODUCERS,
    quick: &["reconnect.backoff.max.ms=500"],
};

/// The first `MOVING` libraries move while they run. The last needs a restart.
pub static LIBRARIES: [Library; 4] = [
    JAVA,
    LIBRDKAFKA,
    Library {
        name: "franz-go",
        program: ["interop/go.sh", "applications.go"],
        groups: &["classic"],
        producers: &PRODUCERS,
        quick: &["metadata.min.age.ms=250", "retry.backoff.ms=250"],
    },
    Library {
        name: "kafka-python",
        program: ["interop/python.sh", "applications.py"],
        groups: &["plain"],
        producers: &[],
        quick: &[],
    },
];
pub static ONLY_PRODUCERS: [Library; 2] = [
    Library { groups: &[], producers: &["idempotent"], ..JAVA },
    Library { groups: &[], producers: &["idempotent"], ..LIBRDKAFKA },
];
/// A cluster that takes over again still knows the members of its groups. Short sessions let these members end soon.
const QUICK_GROUPS: [&str; 2] = ["session.timeout.ms=6000", "heartbeat.interval.ms=1000"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Settings {
    Default,
    Quick,
}

pub struct Program {
    pub library: &'static str,
    pub conversation: Conversation,
}

/// What one group did with one partition in one cluster.
#[derive(Default)]
struct Reading {
    lowest: Option<i64>,
    uncommitted: Option<i64>,
    /// The group's offset, by the time at which this scenario heard of the commit.
    committed: BTreeMap<Instant, i64>,
    /// Of a share group, as Kafka has told it before the last full round began.
    start_offset: Option<i64>,
}

/// What the applications have told since the last change of sides. Keys are a name, or a name and a partition.
#[derive(Default)]
pub struct Stay {
    readings: BTreeMap<(String, i32), Reading>,
    /// When a commit or a send first succeeded.
    worked: BTreeMap<String, Instant>,
}

/// A new Kafka loads its group coordinators at the first request. If that is slow, some clients report a failure.
pub async fn await_coordinators(kafka: &str) -> Result<()> {
    for library in &LIBRARIES {
        for kind in library.groups {
            let group = format!("{}-{kind}", library.name);
            GroupOffset { group: &group, topic: TOPIC }.read(Client::new(kafka)).await?;
        }
    }
    Ok(())
}

#[derive(Default)]
pub struct Applications {
    pub programs: Vec<Program>,
    pub groups: Vec<String>,
    producers: Vec<String>,
    stay: Stay,
    /// Offsets with their values: a failover gives the offsets of lost records to new records.
    read: BTreeMap<(String, i32), BTreeSet<(i64, String)>>,
    stored: BTreeSet<(i32, String)>,
    aborted: BTreeSet<(i32, String)>,
    /// The event, the application and the reason.
    pub failures: Vec<[String; 3]>,
}

impl Applications {
    /// Ends when all work. A consumer without an offset begins at the end, and so skips the first records.
    pub async fn start(&mut self, libraries: &[Library], bootstrap: &str, settings: Settings) -> Result<()> {
        let running = self.programs.len();
        for library in libraries {
            let [starter, program] = library.program;
            let mut command = Command::new(script(starter));
            command.args([program, bootstrap, TOPIC, library.name]);
            if settings == Settings::Quick {
                command.args(QUICK_GROUPS).args(library.quick);
            }
            let conversation = Conversation::start(library.name, command)?;
            self.programs.push(Program { library: library.name, conversation });
        }
        for (library, program) in libraries.iter().zip(&mut self.programs[running..]) {
            for (kinds, names) in
                [(library.groups, &mut self.groups), (library.producers, &mut self.producers)]
            {
                for kind in kinds {
                    let name = format!("{}-{kind}", library.name);
                    program.conversation.ask(&format!("start {name} {kind}"), LIMIT).await?;
                    names.push(name);
                }
            }
        }
        self.await_commits().await
    }

    /// So many more idempotent producers in each program. Does not wait until they work.
    pub async fn add_producers(&mut self, count: usize) -> Result<()> {
        for program in &mut self.programs {
            for _ in 0..count {
                let name = format!("{}-{}-idempotent", program.library, self.producers.len());
                program.conversation.ask(&format!("start {name} idempotent"), LIMIT).await?;
                self.producers.push(name);
            }
        }
        Ok(())
    }

    pub fn kill(&mut self, libraries: &[Library]) {
        let lives = |name: &str| libraries.iter().all(|library| !name.starts_with(library.name));
        self.programs.retain(|program| lives(program.library));
        self.groups.retain(|name| lives(name));
        self.producers.retain(|name| lives(name));
    }

    /// From now on, each group commits several times in each partition.
    pub async fn await_commits(&mut self) -> Result<()> {
        let began = Instant::now();
        loop {
            self.listen().await?;
            let is_busy = |key: &(String, i32)| {
                self.stay.readings.get(key).is_some_and(|one| one.committed.range(began..).count() >= COMMITS)
            };
            let keys =
                self.groups.iter().flat_map(|group| (0..PARTITIONS).map(|index| (group.clone(), index)));
            let mut idle: Vec<String> = keys.filter(|key| !is_busy(key)).map(|(group, _)| group).collect();
            idle.extend(self.producers.iter().filter(|name| !self.stay.worked.contains_key(*name)).cloned());
            if idle.is_empty() {
                return Ok(());
            }
            ensure!(began.elapsed() < LIMIT, "these do not work: {idle:?}; {:?}", self.errors());
        }
    }

    /// An application may fail at a change of sides, and not before.
    pub async fn go_on(&mut self) -> Result<()> {
        self.listen().await?;
        ensure!(self.failures.is_empty(), "{:?}", self.failures);
        Ok(())
    }

    pub async fn listen(&mut self) -> Result<()> {
        tokio::time::sleep(PAUSE).await;
        for index in 0..self.programs.len() {
            let news = self.programs[index].conversation.ask("news", LIMIT).await?;
            let now = Instant::now();
            for event in news.split_whitespace() {
                self.hear(event, now).with_context(|| event.to_owned())?;
            }
        }
        Ok(())
    }

    fn hear(&mut self, event: &str, now: Instant) -> Result<()> {
        let [what, name, detail] = Vec::from_iter(event.splitn(3, ':'))[..] else { bail!("no event") };
        match (what, &Vec::from_iter(detail.split(':'))[..]) {
            ("read", [partition, offset, value]) => {
                let (key, offset) = ((name.to_owned(), partition.parse()?), offset.parse()?);
                self.read.entry(key.clone()).or_default().insert((offset, (*value).to_owned()));
                let reading = self.stay.readings.entry(key).or_default();
                reading.lowest = Some(reading.lowest.map_or(offset, |lowest| lowest.min(offset)));
                reading.uncommitted = Some(offset + 1);
            }
            ("committed", _) => {
                for (_, reading) in self.stay.readings.iter_mut().filter(|((group, _), _)| group == name) {
                    reading.committed.extend(reading.uncommitted.take().map(|offset| (now, offset)));
                }
                self.stay.worked.entry(name.to_owned()).or_insert(now);
            }
            ("stored", [partition, value]) => {
                self.stored.insert((partition.parse()?, (*value).to_owned()));
                self.stay.worked.entry(name.to_owned()).or_insert(now);
            }
            ("aborted", [partition, value]) => {
                self.aborted.insert((partition.parse()?, (*value).to_owned()));
            }
            ("failed" | "replaced", _) => self.failures.push([what, name, detail].map(str::to_owned)),
            _ => bail!("after {:?}", self.errors()),
        }
        Ok(())
    }

    pub async fn end_stay(&mut self) -> Result<Stay> {
        self.listen().await?;
        Ok(std::mem::take(&mut self.stay))
    }

    /// What a dead source has acknowledged may be lost.
    pub fn forget_acknowledgements(&mut self) {
        self.stored.clear();
    }

    /// Waits until each producer has stored a record, and each group has a member at `broker` and has committed.
    /// Tells how long after `command` that was.
    pub async fn await_arrival(&mut self, broker: &str, command: Instant, what: &str) -> Result<()> {
        let (mut client, mut joined) = (Client::new(broker), BTreeMap::new());
        self.stay.worked.clear();
        loop {
            self.listen().await?;
            let listed = client.connection(broker).await?.ask(ListGroupsRequest::default()).await?;
            for group in listed.groups.iter().filter(|group| group.group_state.as_str() == "Stable") {
                joined.entry(group.group_id.to_string()).or_insert_with(Instant::now);
            }
            let groups = self.groups.iter().map(|name| (name, joined.get(name)));
            let all = groups.chain(self.producers.iter().map(|name| (name, Some(&command))));
            let times: BTreeMap<&String, Option<Duration>> = all
                .map(|(name, joined)| (name, joined.zip(self.stay.worked.get(name))))
                .map(|(name, both)| (name, both.map(|(joined, worked)| *joined.max(worked) - command)))
                .collect();
            if let Some(all) = times.values().copied().collect::<Option<Vec<_>>>() {
                let each = times.keys().zip(&all).map(|(name, time)| format!("{name} {time:.1?}"));
                note(&format!("{what}: {}", Vec::from_iter(each).join(", ")));
                let last = all.into_iter().max().unwrap_or_default();
                note(&format!("{what}: every client works {last:.1?} after the command"));
                return Ok(());
            }
            ensure!(command.elapsed() < LIMIT, "{what}: not all arrive: {times:.1?}; {:?}", self.errors());
        }
    }

    /// The different failures, each with its number.
    pub fn errors(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for failure in &self.failures {
            *counts.entry(failure.join(" ").chars().take(200).collect::<String>()).or_default() += 1;
        }
        counts
    }

    /// The log has each acknowledged record once and in order, and no aborted record. No group skips a record.
    pub async fn check_log(&mut self, bootstrap: &str) -> Result<()> {
        let (mut client, stored) = (Client::new(bootstrap), self.stored.clone());
        let ends = client.end_offsets(TOPIC, PARTITIONS, false).await?;
        for (partition, end) in (0..).zip(ends) {
            let log = self.read_log(&mut client, partition, end).await?;
            let mut newest = BTreeMap::new();
            for (offset, value) in &log {
                let (producer, number) = value.rsplit_once('/').context("a number")?;
                let number: u64 = number.parse()?;
                let before = newest.insert(producer, number);
                ensure!(before < Some(number), "{partition}: {value} at {offset} follows {before:?}");
                ensure!(!self.aborted.contains(&(partition, value.clone())), "{value} is not aborted");
            }
            let values = BTreeSet::from_iter(log.iter().map(|(_, value)| value));
            let lost = stored.iter().find(|(of, value)| *of == partition && !values.contains(value));
            ensure!(lost.is_none(), "{lost:?} is acknowledged and not stored");
            self.await_reading(partition, &log).await?;
        }
        Ok(())
    }

    async fn read_log(
        &mut self,
        client: &mut Client,
        partition: i32,
        end: i64,
    ) -> Result<Vec<(i64, String)>> {
        let (began, mut log, mut offset) = (Instant::now(), Vec::new(), 0);
        while offset < end {
            ensure!(began.elapsed() < LIMIT, "a transaction hangs at {offset} of partition {partition}");
            let read = read_committed(client, TOPIC, partition, offset).await?;
            log.extend(read.values);
            offset = read.next_offset;
            self.listen().await?;
        }
        Ok(log)
    }

    async fn await_reading(&mut self, partition: i32, log: &[(i64, String)]) -> Result<()> {
        let began = Instant::now();
        loop {
            let mut skipped = BTreeMap::new();
            for ((group, _), read) in self.read.iter().filter(|((_, of), _)| *of == partition) {
                let due = log.iter().filter(|record| Some(*record) >= read.first());
                let unread =
                    Vec::from_iter(due.filter(|record| !read.contains(*record)).map(|record| record.0));
                if let (Some(first), Some(last), Some((newest, _))) =
                    (unread.first(), unread.last(), read.last())
                {
                    skipped.insert(group, format!("{first} to {last}, and its newest record is {newest}"));
                }
            }
            if skipped.is_empty() {
                return Ok(());
            }
            ensure!(began.elapsed() < LIMIT / 3, "skipped in partition {partition}: {skipped:?}");
            self.listen().await?;
        }
    }

    /// A mirror copies the start offset of a share group, and Kafka's can be far behind the acknowledgements. If a
    /// fetch brings only a transaction's marker, librdkafka never acknowledges it, and its lock lasts 30 s.
    /// `source` is the only broker of its cluster.
    pub async fn note_start_offsets(&mut self, source: &str) -> Result<()> {
        let mut client = Client::new(source);
        let shared = self.stay.readings.iter_mut().filter(|((group, _), _)| group.ends_with("share"));
        for ((group, partition), reading) in shared {
            let asked = DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(GroupId(text(group)))
                .with_topics(None);
            let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
            let answer = client.connection(source).await?.ask(request).await?;
            let topics = answer.groups.iter().flat_map(|group| &group.topics);
            let mut told = topics.flat_map(|topic| &topic.partitions);
            let told = told.find(|told| told.partition_index == *partition && told.start_offset >= 0);
            reading.start_offset = Some(told.with_context(|| format!("{answer:?}"))?.start_offset);
        }
        Ok(())
    }

    /// A group repeats only what it has committed since the last full round began.
    pub fn check_repetitions(&self, before: &Stay, round_began: Instant) -> Result<()> {
        for (key @ (group, _), before) in &before.readings {
            let lowest = self.stay.readings.get(key).and_then(|after| after.lowest);
            // The start offset of a share group may be stored only with the next acknowledgement.
            let unstored = usize::from(group.ends_with("share"));
            let committed = before.committed.range(..round_began).nth_back(unstored);
            let copied = before.start_offset.or(committed.map(|(_, offset)| *offset));
            ensure!(
                copied.is_some() && lowest >= copied,
                "{key:?} goes on at {lowest:?}, and was at {copied:?} before the last full round"
            );
        }
        Ok(())
    }
}
