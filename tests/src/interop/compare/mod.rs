//! The same requests to Apache Kafka 4.4 and to Kagami, each in every version that both speak. A difference that no row
//! of docs/reference/differences.md explains is a failure.

mod cases;
mod explained;
pub(crate) mod fields;
mod lives;
mod server;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use protocol::{ApiKey, Request};

use self::explained::Explained;
use self::server::Server;
use super::mirroring::start;
use super::note;
use crate::cluster::ClusterSpec;
use crate::kafka::RealKafka;
use crate::raw;

const KAFKA: &str = "4.4.0";
/// As kafka-up.sh sets it.
const OFFSETS_PARTITIONS: &str = "8";
/// Version 8 of CreateTopics is ours.
const NEWEST_CREATE_TOPICS: i16 = 7;
/// Unexplained differences that are printed in full.
const SHOWN: usize = 500;

type Build = Box<dyn Fn(&Server, i16) -> Request + Send + Sync>;

/// One request, as each version writes it.
pub struct Case {
    name: &'static str,
    versions: RangeInclusive<i16>,
    build: Build,
}

fn case<R: Into<Request>>(
    name: &'static str,
    versions: RangeInclusive<i16>,
    build: impl Fn(&Server, i16) -> R + Send + Sync + 'static,
) -> Case {
    Case { name, versions, build: Box::new(move |server, version| build(server, version).into()) }
}

/// All versions that both speak.
fn all(key: ApiKey) -> RangeInclusive<i16> {
    let spec = key.spec();
    let newest = if key == ApiKey::CreateTopics { NEWEST_CREATE_TOPICS } else { spec.max_version };
    spec.min_version..=newest
}

#[derive(Default)]
struct Findings {
    compared: usize,
    seen_rows: BTreeSet<usize>,
    /// With the versions in which each of them was seen.
    unexplained: BTreeMap<String, Vec<i16>>,
}

impl Findings {
    fn compare_steps(&mut self, explained: &[Explained], kafka: lives::Step, ours: lives::Step) {
        let (request, case, version) = (kafka.request, kafka.case, kafka.version);
        if !kafka.is_as_expected() {
            let line = format!("{request}, {case}: Kafka does not answer {}", kafka.expected.name());
            self.unexplained.entry(line).or_default().push(version);
        }
        self.compare(explained, (request, case, version), kafka.fields, ours.fields);
    }

    fn compare(
        &mut self,
        explained: &[Explained],
        what: (&str, &str, i16),
        kafka: fields::Fields,
        ours: fields::Fields,
    ) {
        let (request, case, version) = what;
        self.compared += 1;
        let paths: BTreeSet<&String> = kafka.keys().chain(ours.keys()).collect();
        for path in paths {
            let shown = |fields: &fields::Fields| fields.get(path).map_or("-", String::as_str).to_owned();
            let (theirs, ours) = (shown(&kafka), shown(&ours));
            if theirs == ours {
                continue;
            }
            match explained.iter().position(|row| row.covers(request, case, path)) {
                Some(row) => {
                    self.seen_rows.insert(row);
                }
                None => {
                    let line = format!("{request}, {case}: {path}: Kafka {theirs}, Kagami {ours}");
                    self.unexplained.entry(line).or_default().push(version);
                }
            }
        }
    }
}

pub async fn run() -> Result<()> {
    let explained = Explained::all()?;
    let kafka = RealKafka::start(KAFKA, 1).await?;
    let spec = ClusterSpec::new(1, 1)
        .with("auto.create.topics.enable", "false")
        .with("group.initial.rebalance.delay.ms", "0")
        .with("transaction.state.log.num.partitions", OFFSETS_PARTITIONS)
        .with("offsets.topic.num.partitions", OFFSETS_PARTITIONS);
    let (cluster, _client) = start(spec).await?;
    let mut servers = [
        Server::new(kafka.bootstrap(), 1),
        Server::new(cluster.broker_address(cluster.brokers()[0]), cluster.brokers()[0]),
    ];
    let mut findings = Findings::default();
    for group in cases::groups() {
        for server in &mut servers {
            server.learn_ids().await?;
        }
        let [kafka, ours] = &servers;
        for case in group {
            for version in case.versions.clone() {
                let (to_kafka, to_ours) = ((case.build)(kafka, version), (case.build)(ours, version));
                let name = to_kafka.key().name();
                let answers = (kafka.ask(&to_kafka, version).await?, ours.ask(&to_ours, version).await?);
                findings.compare(&explained, (name, case.name, version), answers.0, answers.1);
            }
        }
    }
    let [kafka, ours] = &servers;
    for (request, case, version, frame) in cases::raw_requests() {
        let answers = (kafka.ask_raw(&frame).await?, ours.ask_raw(&frame).await?);
        findings.compare(&explained, (request, case, version), answers.0, answers.1);
    }
    let lives = tokio::join!(lives::transcript(kafka), lives::transcript(ours));
    for (kafka, ours) in lives.0.context("at Kafka")?.into_iter().zip(lives.1.context("at Kagami")?) {
        findings.compare_steps(&explained, kafka, ours);
    }
    report(&explained, &findings)
}

fn report(explained: &[Explained], findings: &Findings) -> Result<()> {
    for (place, row) in explained.iter().enumerate() {
        if !findings.seen_rows.contains(&place) {
            note(&format!("no longer a difference: {}", row.row()));
        }
    }
    for (line, versions) in findings.unexplained.iter().take(SHOWN) {
        note(&format!("{line} (versions {versions:?})"));
    }
    note(&format!("{} requests compared", findings.compared));
    let count = findings.unexplained.len();
    ensure!(count == 0, "{count} differences that docs/reference/differences.md does not explain");
    Ok(())
}

/// A whole request with a body of its own.
fn raw_request(key: ApiKey, version: i16, body: &[u8]) -> Vec<u8> {
    raw::request(key.code(), version, 77, key.is_flexible(version), body)
}
