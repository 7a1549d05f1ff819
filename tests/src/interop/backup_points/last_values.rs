//! Each point has each key's last committed value, although the copy's cleaners run, its leader changes, the store
//! hangs, and the return to Kafka truncates its log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::{LIMIT, STEP_PAUSE, standby_spec};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::interop::mirroring::caught_up;
use crate::interop::note;
use crate::interop::round_trip::Side;
use crate::process::last_lines;
use crate::real_store::{Product, RealStore};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::{Producer, Version, committed_in};

const TOPIC: &str = "accounts";
const CLEANED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.ms", "200"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "2000"),
];

type Table = BTreeMap<String, String>;

fn table_of(writes: impl Iterator<Item = (String, Option<String>)>) -> Table {
    BTreeMap::from_iter(writes).into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// The committed writes of one history, each with the offset that has decided it. Each batch has one record.
#[derive(Clone, Default)]
struct Journal(Vec<(i64, String, Option<String>)>);

impl Journal {
    async fn write(&mut self, side: &Side, key: &str, value: Option<&str>) -> Result<()> {
        let offset = side.write_keys(TOPIC, 0, &[(key, value)]).await?;
        self.0.push((offset, key.to_owned(), value.map(str::to_owned)));
        Ok(())
    }

    fn below(&self, end: i64) -> Table {
        let decided = self.0.iter().filter(|(offset, ..)| *offset < end);
        table_of(decided.map(|(_, key, value)| (key.clone(), value.clone())))
    }
}

struct Scene {
    sites: Sites,
    kafka: Side,
    copy: Side,
    berlin: Cluster,
    store: RealStore,
    journal: Journal,
}

pub async fn run(kafka: Side) -> Result<()> {
    let (store, mut sites) = (RealStore::start(Product::Minio).await?, Sites::without_clusters()?);
    sites.write_cluster_file(BERLIN, PARIS, &kafka.bootstrap)?;
    let spec = ClusterSpec { brokers: 2, ..standby_spec(&store) }
        .with("log.remote.upload.deadline.ms", "1000")
        .with("remote.log.restore.interval.ms", "1000");
    let mut berlin = sites.format(BERLIN, PARIS, spec).await?;
    Sites::launch(&mut [&mut berlin]).await?;
    let copy = Side::new(&berlin.bootstrap());
    let mut scene = Scene { sites, kafka, copy, berlin, store, journal: Journal::default() };
    let outcome = Box::pin(scene.play()).await;
    outcome.with_context(|| [1, 2].map(|broker| last_lines(&scene.berlin.log(broker))).join("\n"))
}

impl Scene {
    async fn play(&mut self) -> Result<()> {
        self.kafka.client().create_topic(TOPIC, 1, 1, CLEANED).await?;
        for key in ["kept", "gone-in-outage", "gone-at-new-leader", "gone-at-berlin", "gone-at-kafka"] {
            self.journal.write(&self.kafka, key, Some("first")).await?;
        }
        self.sites
            .kagami(&format!("mirror create dr --cluster berlin --source paris --topic {TOPIC}"))
            .await?;
        self.copy.client().await_isr(TOPIC, 2, LIMIT).await?;
        Box::pin(self.commit_and_abort()).await?;
        self.await_saved().await?;

        self.store.set_hanging(true)?;
        self.erase("gone-in-outage").await?;
        self.store.set_hanging(false)?;
        self.await_saved().await?;

        let address = self.copy.client().leader(TOPIC, 0).await?;
        let leader = if address == self.berlin.broker_address(1) { 1 } else { 2 };
        self.berlin.kill(leader)?;
        self.erase("gone-at-new-leader").await?;
        self.berlin.start_node(leader)?;
        self.copy.client().await_isr(TOPIC, 2, LIMIT).await?;
        self.await_saved().await?;

        self.sites.kagami("mirror failover --cluster berlin --all").await?;
        let mut diverged = self.journal.clone();
        diverged.write(&self.copy, "gone-at-berlin", None).await?;
        diverged.write(&self.copy, "truncated", Some("only at berlin")).await?;
        let diverged_end = self.copy.end(TOPIC, 0).await?;
        let last_before = self.await_point_at(diverged_end).await?;
        self.journal.write(&self.kafka, "gone-at-kafka", None).await?;
        Box::pin(self.commit_and_abort()).await?;
        self.sites.run_until("mirror failover --cluster berlin --undo --yes", |told| told.code == 0).await?;
        self.await_saved().await?;

        let points = self.points().await?;
        for &(id, end) in &points {
            let table = Box::pin(self.restored(id)).await?;
            // The old chain stays the backup until the new one is complete.
            let is_old = (id <= last_before || end == diverged_end) && table == diverged.below(end);
            let is_new = id > last_before && table == self.journal.below(end);
            ensure!(is_old || is_new, "point {id} ends at {end}, and has {table:?}");
        }
        note(&format!(
            "{} points had the last values through a hang, an election and a truncation",
            points.len()
        ));
        Ok(())
    }

    async fn commit_and_abort(&mut self) -> Result<()> {
        let mut teller = Producer::start(&self.kafka, "teller", Version::Two, 60_000).await?;
        teller.key = Some("balance");
        for (value, commits) in [(self.journal.0.len().to_string(), true), ("aborted".to_owned(), false)] {
            let marker = teller.append(TOPIC, 0, std::slice::from_ref(&value)).await? + 1;
            teller.end(commits).await?;
            let is_marked = || async { Ok((self.kafka.end(TOPIC, 0).await? > marker).then_some(())) };
            eventually("the marker", LIMIT, is_marked).await?;
            self.journal.0.extend(commits.then(|| (marker, "balance".to_owned(), Some(value))));
        }
        Ok(())
    }

    /// Deletes a key, and writes another until the cleaner of the copy's leader has removed the tombstone too.
    async fn erase(&mut self, key: &str) -> Result<()> {
        self.journal.write(&self.kafka, key, None).await?;
        let deadline = Instant::now() + LIMIT;
        while self.copy.records(TOPIC, 0, 0).await?.iter().any(|record| record.key.as_deref() == Some(key)) {
            ensure!(Instant::now() < deadline, "the copy still has {key}");
            let value = self.journal.0.len().to_string();
            self.journal.write(&self.kafka, "busy", Some(&value)).await?;
            sleep(STEP_PAUSE).await;
        }
        Ok(())
    }

    async fn await_saved(&self) -> Result<()> {
        caught_up(&mut self.kafka.client(), &mut self.copy.client(), TOPIC, 1, LIMIT).await?;
        self.await_point_at(self.kafka.end(TOPIC, 0).await?).await.map(drop)
    }

    async fn await_point_at(&self, end: i64) -> Result<i64> {
        eventually(&format!("a point that ends at {end}"), LIMIT, || async {
            Ok(self.points().await?.pop().filter(|point| point.1 == end).map(|point| point.0))
        })
        .await
    }

    /// The id and the end of each point that has records of the topic.
    async fn points(&self) -> Result<Vec<(i64, i64)>> {
        let (_, told) = self.sites.json(&format!("remote points --cluster berlin --topic {TOPIC}")).await?;
        let points = told["points"].as_array().with_context(|| told.to_string())?.iter();
        let ends =
            points.filter_map(|it| it["point"].as_i64().zip(it["topic"]["partitions"][0]["end"].as_i64()));
        Ok(ends.filter(|(_, end)| *end > 0).collect())
    }

    /// What a consumer with `read_committed` makes of the point.
    async fn restored(&self, point: i64) -> Result<Table> {
        let topic = format!("restored-{point}");
        let line =
            format!("topic restore --cluster berlin --topic {TOPIC} --as {topic} --point {point} --yes");
        self.sites.kagami(&line).await?;
        self.copy.end(&topic, 0).await?;
        let (mut records, mut visible) = (self.copy.records(&topic, 0, 0).await?, BTreeSet::new());
        for fetched in self.copy.fetch(&topic, 0, 0, true).await? {
            visible.extend(committed_in(fetched, 0)?.values.into_iter().map(|(offset, _)| offset));
        }
        self.copy.delete_topic(&topic).await?;
        records.retain(|record| visible.contains(&record.offset));
        Ok(table_of(records.into_iter().filter_map(|record| Some((record.key?, record.value)))))
    }
}
