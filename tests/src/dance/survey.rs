//! What the sites of a dance show: to consumers, to the operator, and on their disks.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock as _, SystemClock};
use futures::future::try_join_all;
use protocol::mirror::describe_mirrors::DescribeMirrorsRequest;
use protocol::record_batch::batches;
use serde_json::Value;
use tokio::time::sleep;

use super::census::BERLIN;
use super::check::{Record, Remains, Site, records};
use super::features::Mode;
use super::floor::{Floor, NAMES, nodes};
use super::logs::{self, Partition, TRANSACTIONAL};
use super::{LIMIT, readiness};
use crate::client::{Client, text};
use crate::cluster::Cluster;
use crate::eventually::eventually;
use crate::interop::note;
use crate::process::last_lines;
use crate::sites::salvage_directory;
use crate::status::{await_hold, await_sync};
use crate::transactional::read_committed;
use crate::witness::is_armed;
use crate::{salvage, segments};

impl Floor {
    /// The sites that run Kagami.
    pub fn kagamis(&self) -> impl Iterator<Item = (Site, &Cluster)> {
        self.clusters.iter().enumerate().filter_map(|(site, cluster)| Some((site, cluster.as_ref()?)))
    }

    /// The high watermark or the last stable offset of each partition. Waits until none is below its `least` offset.
    pub async fn ends(&self, site: Site, stable: bool, least: &[i64]) -> Result<Vec<i64>> {
        eventually(&format!("{} reaches the offsets {least:?}", NAMES[site]), LIMIT, || async {
            let (mut client, mut ends) = (self.client(site), Vec::new());
            for &Partition { topic, index, .. } in &self.partitions {
                ends.push(client.end_offset(topic, index, stable).await?);
            }
            ensure!(ends.iter().zip(least).all(|(end, least)| end >= least), "{ends:?}");
            Ok(Some(ends))
        })
        .await
    }

    /// What a consumer reads at a site from these offsets on, open transactions included.
    pub async fn read(&self, site: Site, offsets: &[i64]) -> Result<Vec<Record>> {
        self.ends(site, false, offsets).await?;
        Ok(logs::records_of(&self.client(site), &self.partitions, offsets).await?.concat())
    }

    /// Those records of transactions that a `read_committed` consumer does not get at the source.
    pub async fn hidden(&self, mut records: Vec<Record>) -> Result<Vec<Record>> {
        let Partition { topic, index, shared_from, .. } = self.partitions[TRANSACTIONAL];
        let end = self.ends(self.source, false, &[]).await?[TRANSACTIONAL];
        let (mut client, mut offset, mut shown) = (self.client(self.source), shared_from, BTreeSet::new());
        let began = Instant::now();
        while offset < end {
            ensure!(began.elapsed() < LIMIT, "a transaction hangs at offset {offset} of {topic}-{index}");
            let read = read_committed(&mut client, topic, index, offset).await?;
            shown.extend(read.values);
            offset = read.next_offset;
        }
        records.retain(|record| !shown.contains(&(record.offset, record.number.to_string())));
        Ok(records)
    }

    /// As the leaders tell them after a failover.
    pub async fn last_mirrored_offsets(&self, site: Site) -> Result<Vec<i64>> {
        eventually("the last mirrored offsets", LIMIT, || async {
            let (mut client, mut offsets) = (self.client(site), Vec::new());
            for &Partition { topic, index, .. } in &self.partitions {
                let leader = client.leader(topic, index).await?;
                let request =
                    DescribeMirrorsRequest { mirror_names: Some(vec![text("dr")]), ..Default::default() };
                let mirrors = client.connection(&leader).await?.ask(request).await?.mirrors.into_iter();
                let topics =
                    mirrors.flat_map(|mirror| mirror.topics).filter(|it| it.topic_name.as_str() == topic);
                let found = topics.flat_map(|it| it.partitions).find(|it| it.partition_index == index);
                let found = found.context("the leader does not describe its partition")?;
                ensure!(found.writable && found.last_mirrored_offset >= 0, "{found:?}");
                offsets.push(found.last_mirrored_offset);
            }
            Ok(Some(offsets))
        })
        .await
    }

    /// Waits until berlin has begun to copy each partition, and notes where. A start point must be in the verdict.
    pub async fn await_first_copy(&mut self, has_start_point: bool) -> Result<()> {
        let (ends, berlin) = (self.ends(self.source, false, &[]).await?, self.client(BERLIN));
        self.ends(BERLIN, true, &ends).await?;
        berlin.another().await_leaders(readiness::ARCHIVE, 1).await?;
        eventually("the first copy is ready, and reports whether it has a start point", LIMIT, || async {
            let verdict = self.ensure_ready().await?;
            let mut reasons = verdict["reasons"].as_array().into_iter().flatten();
            ensure!(reasons.any(|reason| reason["code"] == "start_point") == has_start_point, "{verdict}");
            Ok(Some(()))
        })
        .await?;
        for partition in &self.partitions {
            let start = logs::start(&mut berlin.another(), partition.topic, partition.index).await?;
            ensure!(start == partition.shared_from, "the copy begins at offset {start}: {partition:?}");
        }
        Ok(())
    }

    /// Waits until consumers of the standby can read all that production has now, and `status` finds both sites
    /// healthy. A copy must then be ready and complete.
    pub async fn settle(&mut self) -> Result<()> {
        let (source, copy) = (self.client(self.source), self.client(1 - self.source));
        let ends = self.ends(self.source, false, &[]).await?;
        if self.is_pushing() {
            self.await_pushed(&ends).await?;
        } else {
            let batch = || self.archive_defaults.borderline_batch(SystemClock::new().now_ms());
            readiness::write_to_archive(&source, &copy, batch).await?;
            self.ends(1 - self.source, true, &ends).await?;
        }
        for (name, cluster) in NAMES.into_iter().zip(&mut self.clusters) {
            let Some(cluster) = cluster else { continue };
            if let Some(id) = nodes(cluster).into_iter().find(|id| !cluster.is_running(*id)) {
                bail!("node {id} of {name} has ended by itself: {}", last_lines(&cluster.log(id)));
            }
            self.sites.run_until(&format!("status --cluster {name}"), |outcome| outcome.code == 0).await?;
        }
        if self.features.mode == Mode::Strict {
            self.await_sync("in_sync").await?;
            await_hold(&self.sites, NAMES[self.source], "holding").await?;
        }
        if self.features.witness {
            eventually("the standby is armed", LIMIT, || async {
                let status = self.status(1 - self.source).await?;
                ensure!(is_armed(&status), "{status}");
                Ok(Some(()))
            })
            .await?;
        }
        self.await_roles().await?;
        self.await_listeners().await?;
        if self.is_pushing() {
            return Ok(());
        }
        eventually("the copy is ready", LIMIT, || async { self.ensure_ready().await.map(Some) }).await?;
        self.check_ready_copy().await
    }

    /// Until Kafka has confirmed the committed records below these offsets of berlin.
    async fn await_pushed(&self, ends: &[i64]) -> Result<()> {
        eventually(&format!("the push reaches the offsets {ends:?}"), LIMIT, || async {
            sleep(Duration::from_millis(100)).await;
            let (_, rows) = self.sites.json("mirror describe --cluster berlin").await?;
            for (partition, end) in self.partitions.iter().zip(ends) {
                let mut rows = rows.as_array().into_iter().flatten();
                let row =
                    rows.find(|row| row["topic"] == partition.topic && row["partition"] == partition.index);
                let row = row.with_context(|| format!("{partition} is not in the mirror"))?;
                ensure!(
                    row["state"] == "PUSHING" && row["push"]["pushed_offset"].as_i64() >= Some(*end),
                    "{row}"
                );
            }
            Ok(Some(()))
        })
        .await
    }

    pub async fn await_sync(&self, state: &str) -> Result<()> {
        await_sync(&self.sites, NAMES[1 - self.source], state).await.map(drop)
    }

    pub async fn await_finding(&self, site: Site, code: &str) -> Result<()> {
        eventually(&format!("{} reports {code}", NAMES[site]), LIMIT, || async {
            let status = self.status(site).await?;
            ensure!(
                status["findings"].as_array().into_iter().flatten().any(|it| it["code"] == code),
                "{status}"
            );
            Ok(Some(()))
        })
        .await
    }

    pub async fn await_blocked(&self) -> Result<()> {
        await_hold(&self.sites, NAMES[self.source], "blocked").await.map(drop)
    }

    /// The preview of a failover must say that nothing is lost.
    pub async fn ensure_claim(&self) -> Result<()> {
        let line = format!(
            "mirror failover --cluster {} --mirror dr --all --dry-run -o json",
            NAMES[1 - self.source]
        );
        let is_answered = |output: &str| {
            serde_json::from_str::<Value>(output).is_ok_and(|told| !told["groups_in_use"].is_null())
        };
        let preview = self.sites.run_until(&line, |it| it.code == 0 && is_answered(&it.output)).await?.output;
        ensure!(serde_json::from_str::<Value>(&preview)?["nothing_lost"] == true, "{preview}");
        Ok(())
    }

    /// Returns the verdict.
    pub async fn ensure_ready(&self) -> Result<Value> {
        let (_, status) = self.sites.json(&format!("status --cluster {}", NAMES[1 - self.source])).await?;
        let verdict = &status["mirrors"][0]["readiness"];
        ensure!(verdict["ready"] == true, "{verdict}");
        Ok(verdict.clone())
    }

    pub async fn check_ready_copy(&mut self) -> Result<()> {
        self.checked_verdicts += 1;
        readiness::ensure_complete(&self.client(self.source), &self.client(1 - self.source), &self.partitions)
            .await
    }

    pub fn ensure_no_panic(&self) -> Result<()> {
        for (site, cluster) in self.kagamis() {
            for id in nodes(cluster) {
                let log = cluster.log(id);
                let panic = log.lines().find(|line| line.contains("panicked"));
                if let Some(line) = panic.or_else(|| cluster.faults(id).unexpected_violation(&log)) {
                    bail!("node {id} of {}: {line}", NAMES[site]);
                }
            }
        }
        Ok(())
    }

    /// The numbers of the records in the salvage files of both sites.
    pub fn salvaged(&self) -> Result<HashSet<u64>> {
        let mut numbers = HashSet::new();
        for partition in &self.partitions {
            for (_, cluster) in self.kagamis() {
                let saved = records(partition.place, &salvage_of(cluster, partition)?)?;
                numbers.extend(saved.iter().map(|record| record.number));
            }
        }
        Ok(numbers)
    }

    /// The logs from `shared_from` on. Gives the followers time to fetch the last records.
    pub async fn remains(&self) -> Result<Vec<Remains>> {
        let began = Instant::now();
        loop {
            let all = try_join_all(self.partitions.iter().map(|it| self.remains_of(it))).await?;
            let are_equal = |remains: &Remains| remains.replicas.windows(2).all(|pair| pair[0] == pair[1]);
            if all.iter().all(are_equal) || began.elapsed() > LIMIT / 3 {
                return Ok(all);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn remains_of(&self, partition: &Partition) -> Result<Remains> {
        let mut remains = Remains::default();
        for (site, cluster) in self.kagamis() {
            for id in cluster.brokers() {
                remains.replicas.push(match self.features.tiered {
                    true => served_by(cluster, id, partition).await?,
                    false => on_disk_of(cluster, id, partition)?,
                });
            }
            remains.salvage[site] = salvage_of(cluster, partition)?;
        }
        Ok(remains)
    }

    /// What an operator would look at after a failure.
    pub async fn show(&self) {
        for (site, cluster) in self.kagamis() {
            let name = NAMES[site];
            note(&format!("{name}, with broker 1 in {}:", cluster.data_directory(1).display()));
            for verb in ["status", "mirror describe --mirror dr"] {
                if let Ok(outcome) = self.sites.run(&format!("{verb} --cluster {name}")).await {
                    outcome.output.lines().chain(outcome.errors.lines()).for_each(note);
                }
            }
        }
    }
}

fn on_disk_of(cluster: &Cluster, broker: i32, partition: &Partition) -> Result<Vec<u8>> {
    let data = cluster.data_directory(broker);
    let mut log = segments::read(&segments::partition_directory(&data, partition.topic, partition.index))?;
    let whole = batches(&log).map_while(Result::ok);
    let older = whole.take_while(|batch| batch.header.base_offset < partition.shared_from);
    let older_bytes: usize = older.map(|batch| batch.bytes.len()).sum();
    Ok(log.split_off(older_bytes))
}

/// What this replica reads from the bucket and from its disk.
async fn served_by(cluster: &Cluster, broker: i32, partition: &Partition) -> Result<Vec<u8>> {
    let Partition { topic, index, shared_from, .. } = *partition;
    let (site, replica) = (Client::new(&cluster.bootstrap()), cluster.broker_address(broker));
    let log = logs::read_at(&site, Some(&replica), topic, index, shared_from).await?;
    Ok(Vec::from_iter(log.batches.range(shared_from..).map(|(_, batch)| &batch[..])).concat())
}

fn salvage_of(cluster: &Cluster, partition: &Partition) -> Result<Vec<u8>> {
    let mut saved = Vec::new();
    for id in cluster.brokers() {
        saved.extend(salvage::batches(&salvage_directory(cluster, id), partition.topic, partition.index)?);
    }
    Ok(saved)
}
