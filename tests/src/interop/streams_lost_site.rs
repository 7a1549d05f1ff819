//! Kafka Streams with `exactly_once_v2` dies with the source of a strict mirror. A new instance without local state goes
//! on at the copy, and each word is counted exactly once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::record_batch::BatchBuilder;
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::note;
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::process::{Conversation, last_lines};
use crate::proxy::Link;
use crate::random::Random;
use crate::sites::{BERLIN, PARIS, Sites};
use crate::status::await_sync;
use crate::transactional::{batch_of, read_committed};

const LINES: &str = "lines";
const COUNTS: &str = "counts";
const TOPICS: [&str; 4] = [
    COUNTS,
    LINES,
    "plain-count-KSTREAM-AGGREGATE-STATE-STORE-0000000003-changelog",
    "plain-count-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition",
];
const PARTITIONS: i32 = 3;
const WORDS: usize = 23;
const WORDS_IN_LINE: usize = 4;
/// Streams writes so many counts under the strict mirror before the loss, and again at the copy.
const OUTPUTS: usize = 1_000;
const LIMIT: Duration = Duration::from_secs(90);

/// The partition, the offset and the value of each committed record, in the order of each partition.
type Records = BTreeSet<(i32, i64, String)>;

pub async fn run() -> Result<()> {
    // Two JVMs start beside the brokers, and no broker has to notice the death of another one.
    let spec = ClusterSpec::new(1, 2).with("broker.session.timeout.ms", "30000");
    let (sites, mut paris, berlin) = Box::pin(Sites::start(spec.clone(), spec)).await?;
    let (source, copy) = (paris.bootstrap(), berlin.bootstrap());
    for topic in [LINES, COUNTS] {
        Client::new(&source).create_topic(topic, PARTITIONS, 2, &[]).await?;
    }
    let first = Application::start(&source)?;
    first.await_more_counts(1).await?;
    sites.set_link(Link::Distant { delay: Duration::from_millis(10) });
    sites
        .kagami(
            "mirror create dr --cluster berlin --source paris --topic '.*' --config mirror.sync.mode=strict",
        )
        .await?;
    await_sync(&sites, BERLIN, "in_sync").await?;
    first.await_more_counts(OUTPUTS).await?;

    fail_line(&sites, &paris).await;
    let shown = [committed(&source, LINES).await?, committed(&source, COUNTS).await?];
    [paris.brokers(), paris.controllers()].concat().into_iter().try_for_each(|id| paris.kill(id))?;
    drop(first);
    let (code, told) = sites.json("mirror failover dr --cluster berlin --all").await?;
    ensure!(code == 0 && told["nothing_lost"] == true && told["sync_topics"] == json!(TOPICS), "{told:#}");
    ensure!(told["transactions"]["mixed"] == json!([]), "{told:#}");
    note(&format!("paris has shown {} counts; the failover tells {}", shown[1].len(), told["transactions"]));
    for (topic, shown) in [LINES, COUNTS].into_iter().zip(&shown) {
        let kept = committed(&copy, topic).await?;
        let lost = shown.difference(&kept).next();
        ensure!(lost.is_none(), "{topic} at the copy lacks {lost:?}");
    }

    let second = Application::start(&copy)?;
    second.await_more_counts(OUTPUTS).await?;
    let words = second.finish().await?;
    note(&format!("berlin has counted each of {words} words once"));
    Ok(())
}

/// One broker after the other, so that the copy can get only a part of a transaction. Then paris is alone for a while.
async fn fail_line(sites: &Sites, paris: &Cluster) {
    for broker in paris.brokers() {
        sites.set_link_to(PARIS, broker, Link::Silent);
        sleep(Duration::from_millis(50)).await;
    }
    sleep(Duration::from_secs(1)).await;
}

/// `scripts/interop/streams/PlainCount.java`, and a writer of its input. Both die with this handle.
struct Application {
    bootstrap: String,
    writer: JoinSet<()>,
    _streams: Conversation,
    directory: TempDir,
}

impl Application {
    fn start(bootstrap: &str) -> Result<Application> {
        let directory = TempDir::with_prefix("streams-")?;
        let mut command = Command::new(script("interop/streams.sh"));
        command.env("STREAMS_PROGRAM", "PlainCount").arg(bootstrap).arg(directory.path());
        let mut writer = JoinSet::new();
        writer.spawn(write_lines(Client::new(bootstrap)));
        let _streams = Conversation::start("PlainCount.java", command)?;
        Ok(Application { bootstrap: bootstrap.to_owned(), writer, _streams, directory })
    }

    async fn await_more_counts(&self, more: usize) -> Result<()> {
        let wanted = committed(&self.bootstrap, COUNTS).await?.len() + more;
        self.await_counts(wanted).await.map(drop)
    }

    async fn await_counts(&self, wanted: usize) -> Result<Records> {
        let what = format!("{wanted} counts");
        let counted = eventually(&what, LIMIT, || async {
            // Each look reads the whole topic.
            sleep(Duration::from_millis(100)).await;
            let counts = committed(&self.bootstrap, COUNTS).await?;
            ensure!(counts.len() >= wanted, "{} are there", counts.len());
            Ok(Some(counts))
        });
        counted.await.with_context(|| {
            let log = std::fs::read_to_string(self.directory.path().join("log"));
            log.map_or_else(|error| format!("Streams has no log: {error}"), |log| last_lines(&log))
        })
    }

    /// Checks the whole output against the whole input. Returns the number of words.
    async fn finish(mut self) -> Result<usize> {
        self.writer.shutdown().await;
        eventually("the counts equal the input", LIMIT, || async {
            // The writer's last request may still be under way, so each look reads the input too.
            let mut sent: BTreeMap<String, usize> = BTreeMap::new();
            for (.., line) in committed(&self.bootstrap, LINES).await? {
                line.split(' ').for_each(|word| *sent.entry(word.to_owned()).or_default() += 1);
            }
            let words = sent.values().sum();
            let counted = last_counts(&self.await_counts(words).await?)?;
            ensure!(counted == sent, "sent {sent:?}, counted {counted:?}");
            Ok(Some(words))
        })
        .await
    }
}

/// Fails unless the counts of each word are 1, 2, 3 and so on.
fn last_counts(counts: &Records) -> Result<BTreeMap<String, usize>> {
    let mut last: BTreeMap<String, usize> = BTreeMap::new();
    for record in counts {
        let (word, count) = record.2.split_once(' ').context("a count without a word")?;
        let wanted = last.entry(word.to_owned()).or_default();
        *wanted += 1;
        ensure!(count == wanted.to_string(), "expected {wanted} in {record:?}");
    }
    Ok(last)
}

/// The input is what the topic holds in the end. So the writer need not know whether a failed write has reached the log.
async fn write_lines(mut client: Client) {
    let mut random = Random::new(1);
    for partition in (0..PARTITIONS).cycle() {
        let words = Vec::from_iter((0..WORDS_IN_LINE).map(|_| format!("w{}", random.below(WORDS))));
        let produced =
            client.produce(LINES, partition, batch_of(BatchBuilder::new(), &[words.join(" ")])).await;
        if !produced.is_ok_and(|produced| produced.error_code == 0) {
            client.forget_leaders();
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// All that a `read_committed` consumer can read now. It does not wait for open transactions.
async fn committed(bootstrap: &str, topic: &str) -> Result<Records> {
    let (mut client, mut records) = (Client::new(bootstrap), Records::new());
    for partition in 0..PARTITIONS {
        let mut offset = 0;
        loop {
            let read = read_committed(&mut client, topic, partition, offset).await?;
            records.extend(read.values.into_iter().map(|(offset, value)| (partition, offset, value)));
            if read.is_at_end || read.next_offset == offset {
                break;
            }
            offset = read.next_offset;
        }
    }
    Ok(records)
}
