//! The long dance: an operator moves production between two sites with the real command, while clients write at both
//! sites, processes are killed and the link is cut. docs/development/testing.md lists what is checked.

mod check;
mod defaults;
mod floor;
mod load;
mod plan;
mod readiness;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use check::{GivenUp, Journal, Moment, Site};
use defaults::Defaults;
use floor::{Floor, NAMES, STRICT};
use load::Load;
pub use plan::Mode;
use plan::{Disaster, Figure, Round};

use crate::chaos::Until;
use crate::interop::note;

/// For anything that should happen; far more than it needs.
const LIMIT: Duration = Duration::from_secs(90);

struct Dance {
    floor: Floor,
    load: Load,
    journal: Journal,
    /// Since when the copy must refuse all writes.
    read_only_since: Moment,
}

/// Each round counts as one fault. Returns a line that sums up the dance. An error names the broken promise.
pub async fn run(seed: u64, until: Until, mode: Mode) -> Result<String> {
    let floor = Box::pin(Floor::start(Defaults::of_sites(seed), mode)).await?;
    let load = Load::start(floor.bootstraps(), seed);
    let mut dance = Dance { floor, load, journal: Journal::default(), read_only_since: Moment::ZERO };
    let outcome = Box::pin(dance.all(seed, until)).await;
    if outcome.is_err() {
        dance.floor.show().await;
    }
    outcome
}

impl Dance {
    async fn all(&mut self, seed: u64, until: Until) -> Result<String> {
        self.settle().await?;
        let mut rounds = 0;
        for round in plan::rounds(seed, self.floor.mode) {
            match until {
                Until::Faults(most) if rounds >= most => break,
                Until::Elapsed(time) if self.load.now() >= time => break,
                _ => rounds += 1,
            }
            let (now, source) = (self.load.now(), NAMES[self.floor.source]);
            note(&format!(
                "round {rounds} at {now:.1?}, source {source}: {:?}, {:?}",
                round.figure, round.trouble
            ));
            Box::pin(self.round(&round)).await.with_context(|| format!("round {rounds}, {round:?}"))?;
        }
        self.journal.acknowledged = self.load.finish().await?;
        self.expect_writes_at_copy();
        self.floor.settle().await?;
        let committed = self.load.committed();
        let commits = committed.len();
        ensure!(commits > 0, "no transaction was committed");
        if self.floor.mode == Mode::Strict {
            self.journal.hidden = self.floor.hidden(committed).await?;
        }
        let verdict = check::judge(&self.journal, &self.floor.remains().await?)?;
        let found = &verdict.violations;
        found.iter().take(20).for_each(|violation| note(&format!("{violation:?}")));
        ensure!(found.is_empty(), "{} violations", found.len());
        Ok(format!(
            "ok {}dance, seed {seed}: {rounds} rounds in {} s, {} commands given again, {commits} commits and \
             {} records acknowledged, {} of these cut and found in salvage files, \
             {} records of open transactions likewise, logs equal, {} ready copies complete",
            if self.floor.mode == Mode::Strict { "strict " } else { "" },
            self.load.now().as_secs(),
            self.floor.repeated,
            self.journal.acknowledged.len(),
            verdict.salvaged,
            verdict.salvaged_undecided,
            self.floor.checked_verdicts,
        ))
    }

    async fn round(&mut self, round: &Round) -> Result<()> {
        let (source, copy) = (self.floor.source, 1 - self.floor.source);
        let (first, second) = if round.meets_second { (None, Some(round)) } else { (Some(round), None) };
        match round.figure {
            Figure::Failback(disaster) => {
                let offsets = self.fail_over(disaster, first).await?;
                let flags = format!("--from {} --yes", NAMES[copy]);
                self.floor.command(source, "failback", &flags, second).await?;
                // A strict source has acknowledged nothing that the failback cuts.
                self.became_copy(source, if self.floor.mode == Mode::Strict { &[] } else { &offsets });
            }
            Figure::Undo(disaster) => {
                let offsets = self.fail_over(disaster, first).await?;
                self.floor.command(copy, "failover --undo", "--all --yes", second).await?;
                self.became_copy(copy, &offsets);
            }
            Figure::Switchover => {
                let began = self.expect_writes_at_copy();
                // With a short pause, trouble can outlast the fence.
                let (flags, pause) =
                    (format!("--from {}", NAMES[source]), if first.is_some() { 1 } else { 10 });
                let hurried = format!("{flags} --max-pause {pause}s");
                if !self.floor.attempt(copy, "switchover", &hurried, Some(round)).await? {
                    self.floor.command(copy, "switchover", &flags, None).await?;
                }
                self.became_copy(source, &[]);
                self.load.await_writes(copy).await?;
                self.journal.switchovers.push((source, began..self.load.now()));
            }
            Figure::Drill => {
                let readable = self.floor.ends(copy, true, &[]).await?;
                let undecided = self.floor.read(copy, &readable).await?;
                let began = self.expect_writes_at_copy();
                self.floor.command(copy, "drill", "--for 1s --yes", Some(round)).await?;
                // The command has undone its failover already, so only the writes tell where the cut was.
                let bounds = self.load.lowest_offsets(copy, began);
                self.journal.note_failover(copy, &readable, &undecided, &bounds);
                self.became_copy(copy, &readable);
            }
            Figure::Pause => {
                self.floor.command(copy, "pause", "", first).await?;
                self.load.await_writes(source).await?;
                self.floor.command(copy, "resume", "", second).await?;
            }
            Figure::OffAndOn => {
                self.floor.command(copy, "alter", "--config mirror.sync.mode=off", first).await?;
                self.floor.await_sync("off").await?;
                self.load.await_writes(source).await?;
                self.floor.command(copy, "alter", STRICT, second).await?;
            }
        }
        // Before the sites have recovered from the trouble.
        if self.floor.ensure_ready().await.is_ok() {
            self.floor.check_ready_copy().await?;
        }
        self.settle().await
    }

    /// Ends when both sites take writes, or only the copy if the mode is strict. Returns the last mirrored offsets.
    async fn fail_over(&mut self, disaster: Disaster, trouble: Option<&Round>) -> Result<Vec<i64>> {
        let (source, copy) = (self.floor.source, 1 - self.floor.source);
        self.floor.strike(disaster)?;
        if self.floor.mode == Mode::Strict {
            self.floor.ensure_claim().await?;
        }
        let readable = self.floor.ends(copy, true, &[]).await?;
        let undecided = self.floor.read(copy, &readable).await?;
        self.expect_writes_at_copy();
        self.floor.command(copy, "failover", "--all", trouble).await?;
        self.load.await_writes(copy).await?;
        let offsets = self.floor.last_mirrored_offsets(copy).await?;
        self.journal.note_failover(copy, &readable, &undecided, &offsets);
        self.floor.repair()?;
        if self.floor.mode == Mode::Asynchronous {
            self.load.await_writes(source).await?;
            return Ok(offsets);
        }
        // An undo would copy a missing record, and so hide the loss from the final check.
        self.floor.await_blocked().await?;
        let lost = self.load.write_beyond(source, self.read_only_since, &offsets);
        ensure!(lost.is_none(), "the copy has taken over at {offsets:?}, without {lost:?}");
        Ok(offsets)
    }

    /// Ends the time in which the copy must refuse writes, and returns that end.
    fn expect_writes_at_copy(&mut self) -> Moment {
        let now = self.load.now();
        self.journal.read_only.push((1 - self.floor.source, self.read_only_since..now));
        now
    }

    /// The site may have lost its own records from these offsets on.
    fn became_copy(&mut self, site: Site, offsets: &[i64]) {
        let at = self.load.now();
        (self.floor.source, self.read_only_since) = (1 - site, at);
        let given_up =
            offsets.iter().enumerate().map(|(partition, &from)| GivenUp { site, partition, from, at });
        self.journal.given_up.extend(given_up);
    }

    async fn settle(&mut self) -> Result<()> {
        self.load.await_writes(self.floor.source).await?;
        self.floor.settle().await
    }
}
