//! Measures what synchronous mirroring costs: two clusters of one broker on one machine, and a long line that only the
//! mirror crosses. Each line that it prints is JSON. The last line has the medians.

// This program's output is what it prints.
#![allow(clippy::print_stdout)]

mod producer;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use futures::future::try_join_all;
use kagami_tests::client::Client;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::{await_hold, await_sync};
use kagami_tests::transactional::{Producer, Version, batch_of};
use producer::{RECORD_BYTES, Timetable};
use protocol::record_batch::BatchBuilder;
use serde_json::json;
use tokio::time::{Instant, sleep};

const MIRRORED: &str = "mirrored";
const NEIGHBOUR: &str = "neighbour";
const LIMIT: Duration = Duration::from_secs(120);
const MILLISECOND: Duration = Duration::from_millis(1);
/// With 1,000 requests a second, no window is full below a latency of one second.
const CONNECTIONS: u32 = 200;
const FALLBACK_TIMEOUT: Duration = Duration::from_secs(2);
/// Of /proc/PID/stat.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Latency at 1,000 records a second; one producer with requests of 1 MB, and the CPU of both brokers for that;
    /// the latency of another topic while the line is down.
    Produce,
    /// One transaction with a record and a group offset, from its first request to the answer of the commit.
    Transaction,
    /// The longest time without an acknowledgement when the line falls silent.
    Fallback,
    /// The failover command, after the source has died with open transactions.
    Failover,
}

#[derive(Parser)]
#[command(about = "Measures synchronous mirroring beside asynchronous mirroring")]
struct Arguments {
    #[arg(default_values = ["produce", "transaction", "fallback", "failover"])]
    parts: Vec<Part>,
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=1000))]
    round_trip_ms: u32,
    /// Of each mode, in turn. All parts but produce run three times at most.
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Of one run of the part produce: two fifths for the latency, two for one producer, one for the other topic.
    /// A run of the part transaction takes half of this time.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(5..=600))]
    seconds: u32,
    /// Of the part failover.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Of the part failover.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(i32).range(0..=1000))]
    open_transactions: i32,
}

type Figures = Vec<(&'static str, f64)>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let round_trip = MILLISECOND * arguments.round_trip_ms;
    let time = Duration::from_secs(arguments.seconds.into());
    let mut all: BTreeMap<&str, BTreeMap<&str, Vec<f64>>> = BTreeMap::new();
    for part in &arguments.parts {
        let modes: &[&str] = if *part == Part::Fallback { &["fallback"] } else { &["off", "strict"] };
        let runs = if *part == Part::Produce { arguments.runs } else { arguments.runs.min(3) };
        for &mode in modes.iter().cycle().take(runs * modes.len()) {
            let partitions = if *part == Part::Failover { arguments.partitions } else { 1 };
            let stage = Box::pin(Stage::start(mode, partitions, round_trip)).await?;
            let figures = match part {
                Part::Produce => Box::pin(stage.produce(time)).await?,
                Part::Transaction => Box::pin(stage.transactions(time / 2)).await?,
                Part::Fallback => stage.fall_back().await?,
                Part::Failover => Box::pin(stage.fail_over(partitions, arguments.open_transactions)).await?,
            };
            let mut line = json!({ "label": "sync", "mode": mode, "round_trip_ms": arguments.round_trip_ms });
            for (name, value) in figures {
                line[name] = rounded(value).into();
                all.entry(name).or_default().entry(mode).or_default().push(value);
            }
            println!("{line}");
        }
    }
    let mut medians = json!({ "label": "sync medians", "round_trip_ms": arguments.round_trip_ms });
    for (name, modes) in all {
        let of: BTreeMap<_, _> =
            modes.into_iter().map(|(mode, values)| (mode, quantile(values, 0.5))).collect();
        of.iter().for_each(|(mode, median)| medians[name][*mode] = rounded(*median).into());
        let (Some(off), Some(strict)) = (of.get("off"), of.get("strict")) else { continue };
        if name.starts_with("latency") {
            medians[name]["added_round_trips"] = rounded((strict - off) / milliseconds(round_trip)).into();
        } else {
            medians[name]["ratio"] = rounded(strict / off).into();
        }
    }
    println!("{medians}");
    Ok(())
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Of at least one value.
fn quantile(mut values: Vec<f64>, share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    values[((values.len() - 1) as f64 * share).round() as usize]
}

struct Stage {
    sites: Sites,
    paris: Cluster,
    berlin: Cluster,
    mode: &'static str,
    round_trip: Duration,
}

impl Stage {
    /// Each partition has a record, and the copy has caught up.
    async fn start(mode: &'static str, partitions: i32, round_trip: Duration) -> Result<Stage> {
        // The sessions of tests are short, and their refresh is fast. Neither may show in a figure.
        let spec = ClusterSpec::new(1, 1)
            .with("broker.session.timeout.ms", "30000")
            .with("mirror.metadata.refresh.interval.ms", "30000");
        let (sites, paris, berlin) = Sites::start(spec.clone(), spec).await?;
        let mut client = Client::new(&paris.bootstrap());
        client.create_topic(NEIGHBOUR, 1, 1, &[]).await?;
        client.create_topic(MIRRORED, partitions, 1, &[]).await?;
        for partition in 0..partitions {
            let batch = batch_of(BatchBuilder::new(), &["first".to_owned()]);
            let deadline = Instant::now() + LIMIT;
            while client.produce(MIRRORED, partition, batch.clone()).await?.error_code != 0 {
                ensure!(Instant::now() < deadline, "partition {partition} takes no record");
                sleep(10 * MILLISECOND).await;
            }
        }
        sites.set_link(Link::Distant { delay: round_trip / 2 });
        let mut create = format!(
            "mirror create --cluster berlin --mirror dr --source paris --topic {MIRRORED} --config mirror.sync.mode={mode}"
        );
        if mode == "fallback" {
            create += &format!(" --config mirror.sync.timeout.ms={}", FALLBACK_TIMEOUT.as_millis());
        }
        sites.kagami(&create).await?;
        await_sync(&sites, BERLIN, if mode == "off" { "off" } else { "in_sync" }).await?;
        let stage = Stage { sites, paris, berlin, mode, round_trip };
        stage.await_copy(partitions).await?;
        Ok(stage)
    }

    async fn await_copy(&self, partitions: i32) -> Result<()> {
        let ends = Client::new(&self.paris.bootstrap()).end_offsets(MIRRORED, partitions, false).await?;
        eventually("the copy catches up", LIMIT, || async {
            let copied =
                Client::new(&self.berlin.bootstrap()).end_offsets(MIRRORED, partitions, false).await?;
            Ok((copied == ends).then_some(()))
        })
        .await
    }

    async fn produce(&self, time: Duration) -> Result<Figures> {
        let latencies = self.latencies(MIRRORED, time * 2 / 5).await?;
        let mut figures = vec![
            ("latency_median_ms", quantile(latencies.clone(), 0.5)),
            ("latency_p99_ms", quantile(latencies, 0.99)),
        ];
        figures.extend(self.one_producer(time * 2 / 5).await?);
        figures.push(("neighbour_p99_ms", self.neighbour_while_the_line_is_down(time / 5).await?));
        Ok(figures)
    }

    /// Of 1,000 requests a second, each with one record.
    async fn latencies(&self, topic: &'static str, time: Duration) -> Result<Vec<f64>> {
        // The connections open first.
        let (broker, begin) = (self.paris.bootstrap(), Instant::now() + 200 * MILLISECOND);
        let producers = (0..CONNECTIONS).map(|number| {
            let (first, interval) = (begin + number * MILLISECOND, CONNECTIONS * MILLISECOND);
            Timetable { topic, records_per_request: 1, first, interval, until: begin + time }
                .acknowledged(&broker)
        });
        let answers = try_join_all(producers).await?.into_iter().flatten();
        Ok(answers.map(|answer| milliseconds(answer.arrived - answer.planned)).collect())
    }

    /// The producer offers five requests for each round trip, which is the limit of `strict`. So `off` has the same load.
    async fn one_producer(&self, time: Duration) -> Result<Figures> {
        let (cpu, first) = (self.cpu_seconds()?, Instant::now());
        let records_per_request = 1_000_000 / RECORD_BYTES;
        let interval = self.round_trip / 5;
        let timetable =
            Timetable { topic: MIRRORED, records_per_request, first, interval, until: first + time };
        let megabytes = timetable.acknowledged(&self.paris.bootstrap()).await?.len() as f64;
        let seconds = first.elapsed().as_secs_f64();
        self.await_copy(1).await?;
        Ok(vec![
            ("megabytes_per_second", megabytes / seconds),
            ("cpu_seconds_per_gigabyte", (self.cpu_seconds()? - cpu) / (megabytes / 1e3)),
        ])
    }

    async fn producer(&self, name: &str) -> Result<Producer> {
        Producer::start(&self.paris.bootstrap(), name, Version::Two, LIMIT.as_millis() as i32).await
    }

    /// One after the other. The first transaction opens connections and creates internal topics, and does not count.
    async fn transactions(&self, time: Duration) -> Result<Figures> {
        let mut producer = self.producer("worker").await?;
        let (until, mut latencies) = (Instant::now() + time, Vec::new());
        while latencies.len() < 2 || Instant::now() < until {
            // Pauses of different length, so that a transaction does not always meet the same phase of a fetch.
            sleep(self.round_trip * (7 + latencies.len() as u32 % 7) / 7).await;
            let begin = Instant::now();
            producer.send(MIRRORED, 0, &["x".repeat(RECORD_BYTES)]).await?;
            producer.send_offset(MIRRORED, 0, 1).await?;
            producer.end(true).await?;
            latencies.push(milliseconds(begin.elapsed()));
        }
        Ok(vec![("latency_of_transaction_ms", quantile(latencies.split_off(1), 0.5))])
    }

    /// Of both brokers.
    fn cpu_seconds(&self) -> Result<f64> {
        let mut ticks = 0.0;
        for cluster in [&self.paris, &self.berlin] {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", cluster.pid(1)?))?;
            let fields = stat.rsplit_once(") ").context("the name of the process has no end")?.1.split(' ');
            // utime and stime.
            for field in fields.skip(11).take(2) {
                ticks += field.parse::<f64>()?;
            }
        }
        Ok(ticks / TICKS_PER_SECOND)
    }

    fn steady_writes(time: Duration) -> Timetable {
        let (first, interval) = (Instant::now(), 100 * MILLISECOND);
        Timetable { topic: MIRRORED, records_per_request: 1, first, interval, until: first + time }
    }

    async fn neighbour_while_the_line_is_down(&self, time: Duration) -> Result<f64> {
        self.sites.kagami("mirror alter --cluster berlin --config mirror.sync.timeout.ms=1000").await?;
        self.sites.kagami("status --cluster berlin --wait").await?;
        self.sites.set_link(Link::Refused);
        let measure = async {
            if self.mode == "strict" {
                await_hold(&self.sites, PARIS, "blocked").await?;
            }
            self.latencies(NEIGHBOUR, time).await
        };
        let broker = self.paris.bootstrap();
        tokio::select! {
            latencies = measure => Ok(quantile(latencies?, 0.99)),
            ended = Stage::steady_writes(time + LIMIT).run(&broker) => {
                Err(ended.err().unwrap_or_else(|| anyhow::anyhow!("the other topic has no figure in time")))
            }
        }
    }

    async fn fall_back(&self) -> Result<Figures> {
        let (broker, before) = (self.paris.bootstrap(), 5 * self.round_trip);
        let cut = async {
            sleep(before).await;
            self.sites.set_link(Link::Silent);
        };
        let (answers, ()) =
            tokio::join!(Stage::steady_writes(before + 2 * FALLBACK_TIMEOUT).acknowledged(&broker), cut);
        let pause = answers?.windows(2).map(|pair| pair[1].arrived - pair[0].arrived).max();
        await_hold(&self.sites, PARIS, "lifted").await?;
        Ok(vec![
            ("fallback_timeout_ms", milliseconds(FALLBACK_TIMEOUT)),
            ("fallback_pause_ms", milliseconds(pause.context("only one answer")?)),
        ])
    }

    /// Under `off` the copy ends before the open transactions, so only `strict` has to end them.
    async fn fail_over(mut self, partitions: i32, open_transactions: i32) -> Result<Figures> {
        let stage = &self;
        try_join_all((0..open_transactions).map(|number| async move {
            let mut producer = stage.producer(&format!("open-{number}")).await?;
            producer.send(MIRRORED, number % partitions, &["open".to_owned()]).await
        }))
        .await?;
        [self.paris.brokers(), self.paris.controllers()]
            .concat()
            .into_iter()
            .try_for_each(|id| self.paris.kill(id))?;
        let begin = Instant::now();
        let (code, told) = self.sites.json("mirror failover --cluster berlin --all").await?;
        ensure!(code == 0 && told["nothing_lost"] == (self.mode == "strict"), "{told:#}");
        ensure!(self.mode != "strict" || told["transactions"]["aborted"] == open_transactions, "{told:#}");
        Ok(vec![("failover_ms", milliseconds(begin.elapsed()))])
    }
}
