//! `kagami mirror drill`: rehearses a failover while the source keeps serving production. The copies really become
//! writable, and applications get time for a test. The *undo* then truncates what the test wrote, and copies again. A
//! comparison with the source and a report follow.
//!
//! Only this command has a timer. Its undo names the drill, and the controller refuses that undo after a real
//! failover (ADR 38).

mod groups;
mod report;

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use cli_support::admin::control::check_drill;
use cli_support::admin::drill::describe_drill;
use cli_support::admin::gather::{describe_all, settled_verdict};
use cli_support::admin::history::{self, Command, Ended, milliseconds};
use cli_support::admin::operation::Operation;
use cli_support::failure::Failure;
use cli_support::mirror::choice::MirrorChoice;
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::{self, Consent};
use cli_support::{interrupt, output};
use common::process::clock::{Clock, SystemClock};
use common::words;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::topics::partitions::DescribedPartition;
use kagami_report::status::report::voters;
use kagami_report::status::verdict::Verdict;
use protocol::mirror::describe_drill::{ClientResult, DescribedDrill};
use protocol::mirror::mirror_commands::Drill;
use protocol::mirror::operations::Kind;
use tokio::time::sleep;
use uuid::Uuid;

use self::report::Report;
use super::pause::length;
use super::{cuts, failover, rejoin};
use crate::mirror::results::{counted, tell};
use crate::verify;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Rehearse a failover: fail over, give you time for a test, undo the failover, compare, and report.
#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror drill --cluster berlin --for 15m --dry-run",
    "kagami mirror drill --cluster berlin --topic 'orders-.*' --for 15m --report drill.txt"
))]
pub struct DrillArguments {
    #[command(flatten)]
    target: ServerTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A topic, or a regular expression over whole names; may be repeated. Without it: all topics that are copied.
    #[arg(long, value_name = "REGEX", num_args = 1..)]
    topic: Vec<String>,
    /// How long the topics stay writable, such as 15m. If a drill is already running, it keeps its topics and its end
    /// time.
    #[arg(long = "for", value_name = "DURATION", value_parser = length)]
    length: Duration,
    /// Also write the report to this file.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
}

struct Run {
    session: Session,
    mirror: String,
    id: Uuid,
    topics: Selection,
    partitions: Vec<(String, i32)>,
    /// `None`: this run joins a drill that another run has begun.
    failover: Option<Command>,
    undo: Command,
    report: Report,
    /// Some topics cannot go back. The failure tells their way out, and another undo would not help.
    is_stuck: bool,
    /// What the undo has cut, for the history.
    cut: String,
}

/// What a drill would take now.
struct Scope {
    running: Option<Drill>,
    partitions: Vec<(String, i32)>,
    /// The source has deleted these topics, so the cluster lets no drill take them.
    left_out: BTreeSet<String>,
}

impl Scope {
    async fn look(session: &mut Session, mirror: &str, selection: &Selection) -> Result<Scope, Failure> {
        let running = check_drill(session, mirror).await?;
        let mut described = describe_all(session, Some(mirror)).await?;
        selection.require_matches(described.iter().map(|of| &*of.topic), &format!("of mirror {mirror}"))?;
        let gone = [ReasonCode::SourceDeleted, ReasonCode::SourceReplaced];
        let orphans = described.iter().filter(|of| gone.iter().any(|code| of.reason_codes.contains(code)));
        let left_out = selection.choose(orphans.map(|of| &*of.topic));
        described.retain(|of| !left_out.contains(&of.topic));
        let partitions = choose(&described, selection, running.as_ref())?;
        if running.is_none() {
            require_way_back(session, mirror, &partitions).await?;
        }
        Ok(Scope { partitions, running, left_out })
    }

    fn topics(&self) -> Selection {
        Selection::Exactly(self.partitions.iter().map(|(topic, _)| topic.clone()).collect())
    }
}

impl AtStake for Scope {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        stakes.fact(match &self.running {
            Some(drill) => format!("a drill runs since {}", words::rfc3339(drill.since_ms)),
            None => "the drill that ran has ended".to_owned(),
        });
        // Fewer partitions are a danger too: the test would write to a topic that has had a real failover.
        stakes.fact(format!("the drill would now take {}", words::count(self.partitions.len(), "partition")));
        for (topic, partition) in &self.partitions {
            stakes.fact(format!("the drill would now take {topic}-{partition}"));
        }
        stakes
    }
}

pub async fn run(arguments: DrillArguments) -> Result<(), Failure> {
    arguments.consent.require()?;
    let selection =
        if arguments.topic.is_empty() { Selection::all() } else { Selection::new(&arguments.topic)? };
    let mut session = arguments.target.session()?;
    let mirror = arguments.mirror.name(&mut session).await?;
    let scope = Box::pin(Scope::look(&mut session, &mirror, &selection)).await?;
    let left_out = scope.left_out.iter().cloned().collect();
    tell!(Drill {
        partitions: counted(scope.partitions.len()),
        joined: scope.running.is_some(),
        left_out: left_out
    });
    if !scope.left_out.is_empty() {
        println!("The drill leaves out what the source has deleted: {}.", words::some_of(&scope.left_out));
    }

    if let Some(drill) = &scope.running {
        let (since, until) = (words::rfc3339(drill.since_ms), words::rfc3339(drill.until_ms));
        println!("A drill runs since {since}, and should end at {until}. This command joins that drill.");
    } else {
        let preview = Box::pin(failover::preview(&mut session, &mirror, &scope.topics())).await?;
        // `check_drill` names no topics, so it cannot refuse the synchronous ones.
        if preview.knows_sync() {
            let drill = Operation::new(Kind::Drill, &mirror, Command::drill(arguments.length).note());
            let topics = preview.topics.iter().map(|name| (name, Uuid::nil()));
            Box::pin(drill.of_topics(topics).validate(&mut session)).await?;
        }
        let count = words::count(scope.partitions.len(), "partition");
        println!("The drill makes {count} writable here for {}.", words::duration(arguments.length));
        println!(
            "The effects of its failover last only until the drill ends. Then the mirror catches up with the source."
        );
        for (name, text) in preview.rows(&preview.source()) {
            println!("  {name:<16}{text}");
        }
    }
    println!("At the end, the brokers save what your test has written in salvage files, and truncate it.");
    println!("Give the consumers of your test their own group ids.");
    println!("The undo removes a new group that has no members and is not at the source.");
    println!(
        "Nothing is copied during the drill. If the source is lost meanwhile, its newer records are lost too."
    );
    if arguments.consent.dry_run {
        println!("Dry run: nothing was changed.");
        return Ok(());
    }
    let look_again = async |session: &mut Session, _| Scope::look(session, &mirror, &selection).await;
    let scope =
        arguments.consent.ask(&mut session, ("the mirror's name", &mirror), scope, look_again).await?;
    let readiness = match scope.running {
        Some(_) => None,
        None => Some(readiness(&mut session, &mirror, &scope.partitions, selection.is_all()).await?),
    };
    let (topics, Scope { running, partitions, .. }) = (scope.topics(), scope);
    // A wrong path must not show only at the end.
    write_report(arguments.report.as_deref(), "The drill has not ended.")?;

    let failover = Command::drill(arguments.length);
    let (id, began_ms, left_ms) = match &running {
        Some(drill) => {
            (drill.id, drill.since_ms, drill.until_ms.saturating_sub(now_ms().max(drill.since_ms)))
        }
        None => (failover.note().id, now_ms(), milliseconds(arguments.length)),
    };
    let report = Report {
        mirror: mirror.clone(),
        cluster: session.site().name().to_owned(),
        began_ms,
        partitions: partitions.len(),
        readiness,
        has_joined: running.is_some(),
        ..Report::default()
    };
    let (failover, undo) = (running.is_none().then_some(failover), Command::end_of_drill("drill", id));
    let mut run = Run {
        session,
        mirror,
        id,
        topics,
        partitions,
        failover,
        undo,
        report,
        is_stuck: false,
        cut: String::new(),
    };
    let result = Box::pin(run.steps(positive(left_ms))).await;
    let text = Box::pin(run.conclude(Ended::of(&result))).await;
    result.and(write_report(arguments.report.as_deref(), &text))
}

/// A drill of the whole mirror also answers for the topics that the mirror does not copy.
async fn readiness(
    session: &mut Session,
    mirror: &str,
    partitions: &[(String, i32)],
    is_whole: bool,
) -> Result<Verdict, Failure> {
    let topics: HashSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).collect();
    let scoped = |verdict: &Verdict| {
        let verdict = verdict.clone().only(|reason| {
            let is_left_out = reason.topic.as_deref().is_some_and(|topic| !topics.contains(topic));
            !is_left_out || reason.code.as_str() != ReasonCode::SourceDeleted.name()
        });
        if is_whole { verdict } else { verdict.of_topics(|topic| topics.contains(topic)) }
    };
    session.renew();
    let mut verdict = scoped(&settled_verdict(session, mirror, |verdict| !scoped(verdict).fails()).await?);
    // The controllers' reserve would let the drill pass on full disks. A drill needs no right to describe the quorum.
    let quorum = session.call(cli_support::admin::quorum::request()).await.ok();
    for controller in quorum.and_then(|answer| voters(&answer).ok()).unwrap_or_default() {
        verdict.add(Some(controller.full_disks().map(|reason| reason.described()).collect()));
    }
    Ok(verdict)
}

fn now_ms() -> i64 {
    SystemClock::default().now_ms()
}

fn positive(milliseconds: i64) -> Duration {
    Duration::from_millis(milliseconds.max(0).unsigned_abs())
}

fn write_report(file: Option<&Path>, text: &str) -> Result<(), Failure> {
    let Some(file) = file else { return Ok(()) };
    let written = std::fs::write(file, format!("{text}\n"));
    written.map_err(|error| Failure::refused(format!("--report {}: {error}", file.display())))
}

/// A new drill leaves out topics that are failed over.
fn choose(
    described: &[DescribedPartition],
    selection: &Selection,
    running: Option<&Drill>,
) -> Result<Vec<(String, i32)>, Failure> {
    let id = |partition: &DescribedPartition| (partition.topic.clone(), partition.partition);
    if let Some(drill) = running {
        let topics: HashSet<&Uuid> = drill.topics.iter().collect();
        return Ok(described.iter().filter(|of| topics.contains(&of.topic_id)).map(id).collect());
    }
    let topics: BTreeSet<String> = selection.choose(described.iter().map(|of| &*of.topic));
    let chosen =
        described.iter().filter(|of| of.partition >= 0 && !of.writable && topics.contains(&of.topic));
    let chosen: Vec<_> = chosen.map(id).collect();
    if chosen.is_empty() { Err(Failure::refused("the mirror copies no such topic now")) } else { Ok(chosen) }
}

/// The cluster lets a drill begin only where its undo can be expected to work.
async fn require_way_back(
    session: &mut Session,
    mirror: &str,
    partitions: &[(String, i32)],
) -> Result<(), Failure> {
    let names = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic));
    let request = super::preview::request_by_name(Kind::Drill, mirror, names);
    let told = super::preview::settled(session, &request).await?;
    let access = session.site().access();
    tell!(Drill { plan: super::preview::value(&request, &told, &access) });
    super::preview::require_none(&request, told.obstacles(), &access)
}

impl Run {
    fn command_line(&self, verb: &str, rest: &str) -> String {
        format!("kagami mirror {verb} {} --mirror {} {rest}", self.session.site().flags(), self.mirror)
    }

    async fn require_running(&mut self) -> Result<(), Failure> {
        self.session.renew();
        if runs(&mut self.session, &self.mirror, self.id).await? {
            return Ok(());
        }
        let why =
            "another command has ended the drill, or has made its failover final. This command undid nothing";
        Err(Failure::refused(why))
    }

    async fn steps(&mut self, time: Duration) -> Result<(), Failure> {
        let mut interrupts = interrupt::take_over();
        if let Some(command) = &self.failover {
            self.session.renew();
            let done =
                failover::fail_over(&mut self.session, &self.mirror, &self.topics, command, &mut |_| {})
                    .await?;
            self.report.missing =
                Some(kagami_mirror::status::failover_report::shown::sentence(&done.report()));
            done.standing.check()?;
            self.report.writable_after = Some(done.took);
        }
        // A real failover may have come during the wait. A test would then write to production.
        self.require_running().await?;
        eprintln!(
            "The topics are writable: test now. The drill ends in {}, or with Enter or Ctrl-C.",
            words::duration(time)
        );
        eprintln!(
            "In a real disaster, this command makes the failover final: {}",
            self.command_line("failover", "--all")
        );
        let mut watching = self.session.site().session(LOOK_INTERVAL * 4)?;
        tokio::select! {
            () = sleep(time) => {}
            () = interrupts.pressed() => {}
            Some(_) = terminal::read_line(), if terminal::is_attended() => {}
            () = ended_elsewhere(&mut watching, &self.mirror, self.id) => {}
        }
        drop(interrupts);
        interrupt::last_line(format!(
            "The drill may not be over. To check, run: {}",
            self.session.site().status_command()
        ));
        self.report.tested = Some(positive(now_ms().saturating_sub(self.report.began_ms)));

        self.require_running().await?;
        let rejoin::DrillEnd { back, stuck } =
            Box::pin(rejoin::end_drill(&mut self.session, &self.mirror, &self.topics, &self.undo)).await?;
        self.is_stuck = stuck.is_some();
        let mut checked = Ok(());
        if let Some(back) = back {
            checked = back.standing.check();
            if self.is_stuck {
                let cuts = cuts::lines(&back.cuts.rows(now_ms()));
                println!("The topics that can go back: {} MIRRORING.\n{cuts}", back.standing.share());
            } else if checked.is_ok() {
                (self.report.mirroring_after, self.report.cut_records) =
                    (Some(back.took), back.cuts.records());
                for (label, text) in back.cuts.older.rows() {
                    println!("{label}: {text}");
                }
            }
            self.cut = back.cuts.remark();
            if self.failover.is_some() {
                let how = Ended::of(&checked);
                self.undo.ended(&mut self.session, &self.mirror, how, back.took, &self.cut).await;
            }
        }
        stuck.map_or(checked, Err)?;
        let undone = tokio::time::Instant::now();
        let partitions = std::mem::take(&mut self.partitions);
        // No wait could make the drill of a copy pass that was not ready.
        let may_pass = !self.report.readiness.as_ref().is_some_and(Verdict::fails);
        self.report.verified = Some(
            verify::totals::compare(&mut self.session, &self.mirror, partitions.clone(), may_pass).await?,
        );
        // A run that has joined the drill could not look before the failover.
        if self.report.readiness.is_none() {
            self.report.readiness =
                Some(readiness(&mut self.session, &self.mirror, &partitions, false).await?);
        }
        self.report.groups = Box::pin(groups::after_undo(&mut self.session, &self.mirror, undone)).await;
        self.session.renew();
        let is_final = |drill: &DescribedDrill| {
            !drill.is_open && !drill.is_undoing && drill.client_result != ClientResult::Running
        };
        self.report.details =
            describe_drill(&mut self.session, (&self.mirror, self.id), None, is_final).await;
        self.report.verdict()
    }

    /// Prints the report, gives its summary to the history, and returns its text.
    async fn conclude(mut self, how: Ended) -> String {
        if self.report.details.is_none() {
            self.session.go_on_until(tokio::time::Instant::now() + LOOK_INTERVAL * 4);
            self.report.details =
                describe_drill(&mut self.session, (&self.mirror, self.id), None, |_| true).await;
        }
        self.session.go_on_until(tokio::time::Instant::now() + LOOK_INTERVAL * 20);
        let entries = history::read(&mut self.session, Some(&self.mirror)).await.unwrap_or_default();
        self.report.principal = entries.iter().find_map(|entry| entry.author_of(self.id));
        let (summary, text) = (self.report.summary(), self.report.text());
        println!("{text}");
        self.report.tell();
        if how != Ended::Done
            && !self.is_stuck
            && runs(&mut self.session, &self.mirror, self.id).await.unwrap_or(true)
        {
            println!("The drill is not over: its topics are not copied, and what you wrote here stays.");
            println!("To end the drill:       {}", output::next(self.command_line("failover", "--undo")));
            println!("If the source is lost:  {}", output::next(self.command_line("failover", "--all")));
        }
        let (command, took, missing) = match self.failover {
            Some(failover) => (failover, self.report.writable_after, self.report.missing.unwrap_or_default()),
            None => (self.undo, self.report.mirroring_after, self.cut),
        };
        command.with_report(summary).ended(&mut self.session, &self.mirror, how, took, &missing).await;
        text
    }
}

async fn runs(session: &mut Session, mirror: &str, id: Uuid) -> Result<bool, Failure> {
    Ok(check_drill(session, mirror).await?.is_some_and(|drill| drill.id == id))
}

/// An error does not count: a test may well stop nodes of this cluster.
async fn ended_elsewhere(session: &mut Session, mirror: &str, id: Uuid) {
    while runs(session, mirror, id).await.unwrap_or(true) {
        sleep(LOOK_INTERVAL).await;
        session.renew();
    }
}
