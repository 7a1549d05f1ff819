//! `kagami backup run` against Apache Kafka. Each case has its own topics, store and directory.

mod accidents;
mod cases;
mod encrypted;
mod mishaps;
mod month;
pub mod revert;
mod secured;
mod stores;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

pub use self::accidents::run as accidents;
pub use self::cases::{run, small_disk};
pub use self::encrypted::run as encrypted;
pub use self::mishaps::run as mishaps;
pub use self::month::run as month;
pub use self::secured::run as secured;
pub use self::stores::run as stores;
use super::restore::{committed, write_store_file};
use crate::client::Client;
use crate::eventually::eventually;
use crate::process::Outcome;
use crate::s3::S3;
use crate::sites::{Running, Sites};

const LIMIT: Duration = Duration::from_secs(60);
const CAUGHT_UP: &str = "The backup has caught up";
const STORE: &str = "store.properties";
const DAY_MS: i64 = 86_400_000;
/// With it, a test can look for a value in the objects.
const PLAIN: &str = "--override remote.log.compression.type=none";
/// The file that the printed commands name.
const ADMIN: &str = "kafka-admin.properties";

/// A machine with a store of its own.
struct Machine {
    sites: Sites,
    s3: S3,
    /// The arguments that all its runs share.
    arguments: String,
}

impl Machine {
    /// `admin` is the text of a client file for the restores.
    fn new(admin: &str, arguments: String) -> Result<Machine> {
        let (sites, s3) = (Sites::without_clusters()?, S3::start()?);
        write_store_file(&sites, STORE, &s3)?;
        fs::write(sites.directory().join(ADMIN), admin)?;
        Ok(Machine { sites, s3, arguments })
    }

    fn line(&self, directory: &str, more: &str) -> String {
        format!("backup run --to {STORE} --directory {directory} {} {more}", self.arguments)
    }

    /// Returns when the process has caught up.
    async fn start(&self, directory: &str, more: &str) -> Result<Running> {
        let mut running = self.sites.spawn(&self.line(directory, &format!("--every 2s {more}")))?;
        running.await_text(CAUGHT_UP).await?;
        Ok(running)
    }

    /// Returns all that the run has printed.
    async fn once(&self, directory: &str, more: &str, code: i32) -> Result<String> {
        said(self.sites.run(&self.line(directory, &format!("--once {more}"))).await?, code)
    }

    async fn is_refused(&self, directory: &str, more: &str, words: &str) -> Result<()> {
        let said = self.once(directory, more, 1).await?;
        ensure!(said.contains(words) && !said.contains(CAUGHT_UP), "no refusal with {words:?}:\n{said}");
        Ok(())
    }

    /// One run on each of these days, counted from today. Returns what the last has printed.
    async fn nights(&self, days: &[i64]) -> Result<String> {
        let mut said = String::new();
        for day in days {
            self.sites.faults().skew_clock(day * DAY_MS)?;
            said = self.once(cases::DATA, "", 0).await.with_context(|| format!("day {day}"))?;
        }
        Ok(said)
    }

    async fn check(&self, more: &str, code: i32) -> Result<String> {
        said(self.sites.run(&format!("backup check {STORE} {more}")).await?, code)
    }

    fn keys_with(&self, value: &str) -> Vec<String> {
        let has = |bytes: bytes::Bytes| bytes.windows(value.len()).any(|it| it == value.as_bytes());
        self.s3.keys("/logs/").into_iter().filter(|key| self.s3.object(key).is_some_and(has)).collect()
    }

    fn stores(&self, value: &str) -> bool {
        !self.keys_with(value).is_empty()
    }

    /// As a snapshot of the machine does, in either direction.
    fn copy_folder(&self, from: &str, to: &str) -> Result<()> {
        let _ = self.lose(to);
        let mut copy = std::process::Command::new("cp");
        ensure!(
            copy.args(["-a", from, to]).current_dir(self.sites.directory()).status()?.success(),
            "{copy:?}"
        );
        Ok(())
    }

    /// Until the running process has copied the first partition up to this offset.
    async fn await_copy(&self, topic: &str, end: i64) -> Result<()> {
        let line = format!("mirror describe --command-config {}/client.properties", cases::DATA);
        eventually(&format!("the copy of {topic}"), LIMIT, || async {
            let (_, rows) = self.sites.json(&line).await?;
            let mut rows = rows.as_array().into_iter().flatten();
            Ok(rows.any(|row| row["topic"] == topic && row["destination_offset"] == end).then_some(()))
        })
        .await
    }

    fn lose(&self, directory: &str) -> Result<()> {
        Ok(fs::remove_dir_all(self.sites.directory().join(directory))?)
    }

    /// Waits until the newest point has so many offsets of the topic.
    async fn await_offsets(&self, topic: &str, offsets: i64) -> Result<()> {
        eventually(&format!("a point with {offsets} offsets of {topic}"), LIMIT, || async {
            let (_, told) =
                self.sites.json(&format!("remote points --config {STORE} --topic {topic}")).await?;
            let newest = told["points"].as_array().and_then(|points| points.last()).context("no point")?;
            ensure!(newest["topic"]["offsets"] == offsets, "{newest}");
            Ok(Some(()))
        })
        .await
    }

    /// The values of the first partition in the newest point.
    async fn restored(&self, kafka: Client, topic: &str) -> Result<Vec<String>> {
        let name = format!("copy-{}", uuid::Uuid::new_v4().simple());
        self.restore(kafka, &format!("restore --from {STORE} --to {ADMIN} --topic {topic} --as {name}")).await
    }

    /// Runs the last restore that the text suggests.
    async fn follow(&self, kafka: Client, said: &str) -> Result<Vec<String>> {
        let line = said.lines().rev().find_map(|line| line.strip_prefix("  kagami restore "));
        self.restore(kafka, &format!("restore {}", line.with_context(|| format!("no restore in:\n{said}"))?))
            .await
    }

    async fn restore(&self, kafka: Client, line: &str) -> Result<Vec<String>> {
        let name = line.split(' ').skip_while(|word| *word != "--as").nth(1).context("no new name")?;
        self.sites.kagami(&format!("{line} --directory restoring-{name} --yes")).await?;
        Ok(committed(kafka, name, 0, 0).await?.into_iter().map(|(_, value)| value).collect())
    }
}

/// The spelling of version 0.7.0.
fn window(seconds: u32, more: &str) -> String {
    format!("--override remote.log.restore.window.ms={seconds}000 {more}")
}

fn said(outcome: Outcome, code: i32) -> Result<String> {
    let said = format!("{}{}", outcome.output, outcome.errors);
    ensure!(outcome.code == code, "exit code {} and not {code}:\n{said}", outcome.code);
    ensure!(!said.replace("/owner", "").contains("owner"), "the command speaks of owners:\n{said}");
    Ok(said)
}

async fn stop(running: Running, signal: &str) -> Result<String> {
    running.signal(signal)?;
    said(running.finish().await?, if signal == "KILL" { -1 } else { 0 })
}

/// A record with this word is too large to share a pack.
fn large(word: &str) -> String {
    format!("{}{word}", "-".repeat(140_000))
}

/// What `Side::write` writes.
fn values(parts: &[(&str, usize)]) -> Vec<String> {
    parts.iter().flat_map(|(word, count)| (0..*count).map(move |number| format!("{word}-{number}"))).collect()
}
