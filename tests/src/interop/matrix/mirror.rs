//! A mirror under the applications, and its rounds of group offsets.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::mirror::describe_mirrors::DescribeMirrorsRequest;
use serde_json::Value;

use super::LIMIT;
use super::applications::Applications;
use crate::client::{Client, text};
use crate::eventually::eventually;
use crate::interop::mirroring::kagami;
use crate::interop::note;

/// Rounds follow each other within a second. The rest is room for a loaded machine.
const OLDEST_ROUND: Duration = Duration::from_secs(10);
/// The default of `mirror.groups.sync.interval.ms`.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// So many rounds must end within one sync interval after the round before them began.
const PUNCTUAL_ROUNDS: usize = 5;
/// The broker tells times in whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

pub struct Mirror<'a> {
    pub server: &'a str,
    pub name: &'a str,
}

impl Mirror<'_> {
    pub async fn command(&self, arguments: &[&str]) -> Result<String> {
        kagami(
            &[&["mirror"], arguments, &["--bootstrap-server", self.server, "--mirror", self.name]].concat(),
        )
        .await
    }

    pub async fn create(&self, source: &str, topics: &str) -> Result<()> {
        self.command(&["create", "--source", source, "--config", "mirror.groups.idle.ms=0"]).await?;
        self.command(&["add", "--topic", topics, "--delete-local-records", "--wait"]).await.map(drop)
    }

    pub async fn await_groups(&self, applications: &mut Applications) -> Result<()> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let told = self.group_offsets().await?;
            applications.await_commits().await?;
            if told["groups_copied"] == applications.groups.len() {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "not all groups are copied: {told}");
        }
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

    /// A group repeats only what it has committed since the last full round began. That time is
    /// longest just before the next round ends. Here it has to be at most one sync interval. Load can delay any round,
    /// so the scenario counts the rounds that were not delayed. A mirror that pauses for the interval has none.
    pub async fn await_punctual_rounds(&self, applications: &mut Applications) -> Result<()> {
        let (deadline, mut client) = (Instant::now() + LIMIT, Client::new(self.server));
        let (mut punctual, mut late) = (Vec::new(), Vec::new());
        let mut newest: Option<(Instant, Instant)> = None;
        while punctual.len() < PUNCTUAL_ROUNDS {
            ensure!(
                Instant::now() < deadline,
                "a failover would repeat {late:?}, and only {punctual:?} in time"
            );
            applications.go_on().await?;
            let Some((began, ended)) = self.full_round(&mut client).await? else { continue };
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
        note(&format!("a kill just before the end of a punctual round repeats at most {punctual:.2?}"));
        Ok(())
    }

    /// Waits for a full round that begins after this call. Gives its earliest beginning.
    pub async fn next_round(&self, applications: &mut Applications) -> Result<Instant> {
        let (called, mut client) = (Instant::now(), Client::new(self.server));
        loop {
            applications.go_on().await?;
            let (began, _) = self.full_round(&mut client).await?.context("no full round")?;
            ensure!(began.elapsed() < OLDEST_ROUND, "the last full round began {:?} ago", began.elapsed());
            if began > called {
                return Ok(began);
            }
        }
    }

    /// When the last full round began, at the earliest. Waits until the mirror has noticed that its source is gone.
    pub async fn last_round(&self, killed: Instant) -> Result<Instant> {
        let began = eventually("a round that fails", LIMIT, || async {
            let (asked, told) = (Instant::now(), self.group_offsets().await?);
            let ago_ms = told["full_round_began_ms_ago"].as_u64().filter(|_| told["obstacle"].is_string());
            Ok(ago_ms.map(|ago_ms| asked - Duration::from_millis(ago_ms)))
        })
        .await?;
        let exposed = killed.saturating_duration_since(began);
        ensure!(exposed < OLDEST_ROUND, "the last full round began {exposed:?} before the kill");
        Ok(began)
    }
}
