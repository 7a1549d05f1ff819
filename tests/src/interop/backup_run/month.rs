//! A month of nightly runs at a Kafka with three brokers. `KAGAMI_SEED` draws other accidents and mishaps.
//!
//! 1. If the check finds no problem with the newest point, a restore gives what Kafka had at the point's time.
//! 2. What an incident took can be restored until it is accepted, and then leaves the store.
//! 3. Two runs after a mishap has ended, the backup is current again, without a person.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::time::sleep;

use super::cases::DATA;
use super::{ADMIN, DAY_MS, LIMIT, Machine, PLAIN, STORE, stop, values};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::kafka::RealKafka;
use crate::random::Random;
use crate::s3::{Call, Fault, Rule};

const NIGHTS: i64 = 30;
/// No accident meets the first, so the store's mishaps never take the only copy of a record.
const TOPICS: [&str; 4] = ["shop-steady", "shop-orders", "shop-clicks", "shop-table"];
const PARTITIONS: i32 = 2;
const WINDOW_DAYS: i64 = 3;

/// The values of each partition. In the table, each has a key of its own.
type Content = Vec<Vec<String>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mishap {
    LostObject,
    CutObject,
    LostPoint,
    Outage,
    FullStore,
    LostDirectory,
    OldDirectory,
    ClockAhead,
    ClockBehind,
    Kill,
    BrokerDown,
}

struct Incident {
    /// What the last complete point before it had.
    taken: Content,
    accepted_in: i64,
}

struct Month {
    servers: RealKafka,
    kafka: Side,
    machine: Machine,
    random: Random,
    /// What Kafka had in each night.
    contents: Vec<BTreeMap<&'static str, Content>>,
    /// The night in which each point was first seen.
    nights_of_points: BTreeMap<i64, usize>,
    /// The last night with a complete point.
    saved_in: usize,
    open: BTreeMap<&'static str, Incident>,
    /// The values of accepted incidents, by the night in which they must have left.
    erased: Vec<(i64, String)>,
}

pub async fn run() -> Result<()> {
    use Mishap::*;
    let seed = std::env::var("KAGAMI_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let spec = ClusterSpec::new(0, 3).with("broker.session.timeout.ms", "9000");
    let servers = RealKafka::start_as("4.4.0", &spec).await?;
    let (kafka, bootstrap) = (Side::new(&servers.bootstrap()), servers.bootstrap());
    let arguments =
        format!("--from {bootstrap} --topic 'shop-[a-z]+' --window {WINDOW_DAYS}d --every 2s {PLAIN}");
    let mut month = Month {
        machine: Machine::new(&format!("bootstrap.servers={bootstrap}\n"), arguments)?,
        servers,
        kafka,
        random: Random::new(seed),
        contents: Vec::new(),
        nights_of_points: BTreeMap::new(),
        saved_in: 0,
        open: BTreeMap::new(),
        erased: Vec::new(),
    };
    for topic in TOPICS {
        month.create(topic).await?;
    }
    let mut mishaps = vec![
        LostObject,
        CutObject,
        LostPoint,
        Outage,
        FullStore,
        LostDirectory,
        OldDirectory,
        ClockAhead,
        ClockBehind,
        Kill,
        BrokerDown,
    ];
    let mut quiet_nights = 1;
    for night in 0..NIGHTS {
        let is_calm = !(3..NIGHTS - 2).contains(&night) || mishaps.is_empty() || month.random.chance(500);
        let mishap = (!is_calm).then(|| mishaps.swap_remove(month.random.below(mishaps.len())));
        quiet_nights = if is_calm { quiet_nights + 1 } else { 0 };
        let lived = Box::pin(month.live(night, mishap, quiet_nights >= 2)).await;
        lived.with_context(|| format!("seed {seed}, night {night}"))?;
    }
    Ok(())
}

impl Month {
    async fn create(&self, topic: &str) -> Result<()> {
        let policy = if topic == "shop-table" { "compact" } else { "delete" };
        let configs = [("retention.ms", "-1"), ("cleanup.policy", policy)];
        eventually("the topic", LIMIT, || async {
            self.kafka.client().create_topic(topic, PARTITIONS, 3, &configs).await.map(|_| Some(()))
        })
        .await
    }

    async fn live(&mut self, night: i64, mishap: Option<Mishap>, must_be_current: bool) -> Result<()> {
        let mut content = self.contents.last().cloned().unwrap_or_default();
        let victim = self.random.pick(&TOPICS[1..]).filter(|topic| !self.open.contains_key(topic));
        let victim = victim.filter(|_| (2..NIGHTS - 12).contains(&night) && self.random.chance(500));
        note(&format!("night {night}: accident {victim:?}, mishap {mishap:?}"));
        if let Some(topic) = victim {
            self.destroy(topic, &content.remove(topic).unwrap_or_default()).await?;
            let taken = self.contents[self.saved_in][topic].clone();
            self.open.insert(topic, Incident { taken, accepted_in: night + self.random.between(3, 6) });
        }
        for (topic, partition) in
            TOPICS.into_iter().flat_map(|it| (0..PARTITIONS).map(move |index| (it, index)))
        {
            // The store's mishaps meet this partition. It is too large for the packs, which all others share.
            let padding = "-".repeat(if (topic, partition) == (TOPICS[0], 0) { 700 } else { 0 });
            let new = values(&[(&format!("{topic}/{partition}/{night}/{padding}"), 100)]);
            let pairs = Vec::from_iter(new.iter().map(|value| (value.as_str(), Some(value.as_str()))));
            self.kafka.write_keys(topic, partition, &pairs).await?;
            content.entry(topic).or_insert_with(|| vec![Vec::new(); 2])[partition as usize].extend(new);
        }
        self.contents.push(content);
        let said = Box::pin(self.back_up(night, mishap)).await?;
        let (_, checked) = self.machine.sites.json(&format!("backup check {STORE} --max-age 1h")).await?;
        Box::pin(self.judge(night, &checked, must_be_current))
            .await
            .with_context(|| format!("{said}\n{checked}"))
    }

    async fn destroy(&mut self, topic: &str, content: &Content) -> Result<()> {
        if self.random.chance(400) {
            self.kafka.delete_topic(topic).await?;
            return self.create(topic).await;
        }
        for (partition, keys) in (0..).zip(content) {
            if topic == "shop-table" {
                let tombstones = Vec::from_iter(keys.iter().map(|key| (key.as_str(), None)));
                self.kafka.write_keys(topic, partition, &tombstones).await?;
            } else {
                self.kafka.delete_records(topic, partition, self.kafka.end(topic, partition).await?).await?;
            }
        }
        Ok(())
    }

    /// The mishap has ended when this returns. Gives what the run has printed.
    async fn back_up(&mut self, night: i64, mishap: Option<Mishap>) -> Result<String> {
        let (machine, mut day) = (&self.machine, night);
        let objects = machine.keys_with(&format!("{}/0/", TOPICS[0]));
        let object = objects.get(self.random.below(objects.len())).context("no object");
        match mishap {
            Some(Mishap::LostObject) => drop(machine.s3.delete(object?)?),
            Some(Mishap::CutObject) => machine.s3.put(object?, vec![0; 100]),
            Some(Mishap::LostPoint) => drop(machine.s3.delete(&machine.s3.keys("/points/").remove(0))?),
            Some(Mishap::Outage) => machine.s3.inject(Rule::of(Fault::Deny)),
            Some(Mishap::FullStore) => machine.s3.inject(Rule::of(Fault::Fail(507, "Full")).call(Call::Put)),
            Some(Mishap::LostDirectory) => machine.lose(DATA)?,
            Some(Mishap::OldDirectory) => machine.copy_folder("snapshot", DATA)?,
            Some(Mishap::ClockAhead) => day += 366,
            Some(Mishap::ClockBehind) => day -= 366,
            Some(Mishap::BrokerDown) => self.servers.kill_broker(self.random.between(1, 3) as i32)?,
            Some(Mishap::Kill) | None => {}
        }
        machine.sites.faults().skew_clock(day * DAY_MS)?;
        let mut running = machine.sites.spawn(&machine.line(DATA, "--once"))?;
        let said = if mishap == Some(Mishap::Kill) {
            running.await_text("Restore points stay").await?;
            sleep(Duration::from_millis(self.random.below(1_500) as u64)).await;
            stop(running, "KILL").await.unwrap_or_default()
        } else {
            running.finish().await.map(|told| told.output + &told.errors)?
        };
        machine.s3.heal();
        machine.sites.faults().skew_clock(night * DAY_MS)?;
        if mishap == Some(Mishap::BrokerDown) {
            self.servers.start_again().await?;
        } else if night == 1 {
            machine.copy_folder(DATA, "snapshot")?;
        }
        Ok(said)
    }

    async fn judge(&mut self, night: i64, checked: &Value, must_be_current: bool) -> Result<()> {
        let point = checked["point"].as_i64().context("the check has found no point")?;
        let written_in = *self.nights_of_points.entry(point).or_insert(night as usize);
        let is_current = checked["problems"].as_array().is_some_and(Vec::is_empty);
        ensure!(is_current || !must_be_current, "rule 3: the backup is not current");
        if !is_current {
            return Ok(());
        }
        self.saved_in = written_in;
        let topic = TOPICS[self.random.below(TOPICS.len())];
        let found = self.restored(&format!("--point {point} --topic {topic}")).await.context("rule 1")?;
        ensure!(found == self.contents[written_in][topic], "rule 1: {topic} has {found:?}");

        let incidents = checked["incidents"].as_array().into_iter().flatten();
        let incidents = Vec::from_iter(incidents.filter(|it| it["accepted"] == false));
        ensure!(incidents.len() == self.open.len(), "rule 2: the incidents are of {:?}", self.open.keys());
        for (topic, Incident { taken, .. }) in
            Vec::from_iter(self.open.extract_if(.., |_, it| it.accepted_in <= night))
        {
            let shown =
                incidents.iter().find(|it| it["topic"] == topic).context("rule 2: an incident is missing")?;
            let found = self
                .restored(&format!("--point {} --topic {topic}", shown["point"]))
                .await
                .context("rule 2")?;
            ensure!(
                found.iter().zip(&taken).all(|(found, taken)| found.starts_with(taken)),
                "rule 2: {found:?}"
            );
            self.machine.sites.kagami(&format!("backup accept {STORE} --topic {topic} --yes")).await?;
            // A table keeps deleted values until its cleaner has run.
            let values =
                taken.into_iter().filter_map(|mut values| values.pop()).filter(|_| topic != "shop-table");
            self.erased.extend(values.map(|value| (night + WINDOW_DAYS + 3, value)));
        }
        let due = self.erased.iter().filter(|(gone_in, _)| must_be_current && *gone_in <= night);
        let stayed = Vec::from_iter(due.filter(|(_, value)| self.machine.stores(value)));
        ensure!(stayed.is_empty(), "rule 2: the store still has {stayed:?}");
        Ok(())
    }

    /// Without the keys that a tombstone has deleted.
    async fn restored(&self, flags: &str) -> Result<Content> {
        let (name, mut content) = (format!("copy-{}", uuid::Uuid::new_v4().simple()), Vec::new());
        let line =
            format!("restore --from {STORE} --to {ADMIN} {flags} --as {name} --directory {name} --yes");
        self.machine.sites.kagami(&line).await?;
        for partition in 0..PARTITIONS {
            let (records, table) =
                (self.kafka.records(&name, partition, 0).await?, self.kafka.table(&name, partition).await?);
            content.push(
                records.into_iter().filter_map(|it| it.value).filter(|it| table.contains_key(it)).collect(),
            );
        }
        self.kafka.delete_topic(&name).await.map(|()| content)
    }
}
