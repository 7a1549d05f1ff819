//! What `failover --undo`, `failback` and `change-source` print and ask.

use cli_support::admin::control::check_drill;
use cli_support::admin::drill::describe_drill;
use cli_support::admin::history::{Command, milliseconds, newest_number};
use cli_support::admin::wait::Standing;
use cli_support::failure::Failure;
use cli_support::mirror::selection::Selection;
use cli_support::session::Session;
use cli_support::terminal::{Consent, Progress};
use cli_support::{interrupt, output};
use common::process::clock::{Clock, SystemClock};
use common::words;
use kagami_report::drill::{DrillDetails, groups_text, refusals_text};
use kagami_report::status::command::Access;
use serde_json::json;
use uuid::Uuid;

use super::direction::check_undo;
use super::pairs::Totals;
use super::screen::{self, Screen};
use super::{Rejoin, Rejoined};
use crate::mirror::cuts::{Cuts, lines};
use crate::mirror::failover::source_fence::withdraw_before_undo;
use crate::mirror::older::{Older, OlderConsent};
use crate::mirror::preview;
use crate::mirror::results::{counted, tell};
use crate::mirror::synchronous::await_in_sync;

pub async fn undo(
    session: &mut Session,
    mirror: &str,
    selection: &Selection,
    no_salvage: bool,
    older: OlderConsent,
    consent: Consent,
) -> Result<(), Failure> {
    let rejoin = Rejoin { no_salvage, older, ..Rejoin::undo(session, mirror, selection).await? };
    let has_withdrawn = Box::pin(withdraw_before_undo(session, mirror, &rejoin.topics, consent)).await?;
    let topics = if selection.is_all() { "--all".to_owned() } else { words::topic_flag(&rejoin.topics) };
    let flags = format!("{} {} {topics}", session.site().flags(), words::flag("--mirror", mirror));
    let undoing = async {
        Box::pin(check_undo(session, mirror, &rejoin.topics, selection.is_all())).await?;
        rejoin.run(session, "the source", consent, ("the mirror's name", mirror)).await
    };
    Box::pin(undoing).await.inspect_err(|_| {
        if has_withdrawn {
            eprintln!(
                "warning: the fence stays withdrawn, although the undo is not done. If production stays at this \
                 cluster, order the fence again:\n  {}",
                output::next(format!("kagami mirror failover {flags} --fence-source"))
            );
        }
    })?;
    if !consent.dry_run {
        let verify = format!(
            "kagami mirror verify {} --mirror {}",
            session.site().broker_flags(),
            words::quoted(mirror)
        );
        println!("The topics are read-only copies again. Compare both sides: {}", output::next(verify));
    }
    Ok(())
}

/// The refused clients of a drill, what the undo of `to_undo` will do with the groups of its tests, and what earlier
/// undos have done.
async fn show_test_groups(session: &mut Session, drill: (&str, Uuid), to_undo: &[String]) {
    session.renew();
    if let Some(described) = describe_drill(session, drill, Some(to_undo), |drill| !drill.is_undoing).await {
        output::fields(json!({ "drill": DrillDetails::from(&*described) }));
        for line in [refusals_text(&described), groups_text(&described)].concat().lines() {
            println!("{line}");
        }
    }
    session.renew();
}

impl Rejoin {
    /// The controller makes this check only for an undo that takes nothing but topics of the drill.
    async fn require_same_drill(&self, session: &mut Session) -> Result<(), Failure> {
        let Some(seen) = self.drill.as_ref().filter(|drill| !drill.is_all) else { return Ok(()) };
        if check_drill(session, &self.mirror).await?.is_some_and(|drill| drill.id == seen.id) {
            return Ok(());
        }
        Err(Failure::refused(
            "another command has ended the drill, or has made its failover final. Nothing was undone",
        ))
    }

    /// `source` names the cluster that takes the writes. `question`: what a person must type, and that text.
    pub(super) async fn run(
        self,
        session: &mut Session,
        source: &str,
        consent: Consent,
        question: (&str, &str),
    ) -> Result<(), Failure> {
        Box::pin(self.run_and_count(&mut Totals::default(), session, source, consent, question)).await
    }

    pub(super) async fn run_and_count(
        mut self,
        totals: &mut Totals,
        session: &mut Session,
        source: &str,
        consent: Consent,
        question: (&str, &str),
    ) -> Result<(), Failure> {
        let (mirror, now_ms) = (self.mirror.clone(), SystemClock::new().now_ms());
        // The end of a drill has its own condition: the drill must still run.
        let needs_number = !consent.dry_run && self.drill.as_ref().is_none_or(|drill| !drill.is_all);
        let history_seen = if needs_number { newest_number(session).await } else { -1 };
        let told = self.preview(session).await?;
        if self.new_source.is_some() {
            self.topics = told.plan.iter().map(|topic| topic.name.to_string()).collect();
        }
        let (kind, request, older) = (self.kind(), self.preview_request(), Older::of(&told.plan));
        let verb = kind.noun();
        let access = Access { flags: session.site().broker_flags(), ..session.site().access() };
        let shown = Screen { kind, cluster: &access.name, source, no_salvage: self.no_salvage, now_ms };
        println!("{}", shown.text(&told));
        tell!(Failback {
            mirror: mirror.clone(),
            topics: self.topics.clone(),
            partitions: counted(told.partitions()),
            mirroring: None,
            took_ms: None,
            left: Vec::new(),
            cut: screen::cuts(&told).as_value(),
            older: older.as_value(),
            plan: preview::value(&request, &told, &access),
        });
        totals.mirrors.push(mirror.clone());
        totals.topics.extend(self.topics.iter().cloned());
        totals.preview.plan.extend(told.plan.iter().cloned());
        older.check(&access.name, self.older)?;
        preview::require_none(&request, told.obstacles(), &access)?;
        if let Some(warnings) = preview::warnings(&request, &told, &access) {
            eprintln!("{warnings}");
        }
        let drill = self.drill.as_ref().map(|drill| drill.id);
        if let Some(id) = drill {
            Box::pin(show_test_groups(session, (&mirror, id), &self.topics)).await;
        }
        if consent.dry_run {
            println!("This was a dry run. Nothing was changed.");
            println!(
                "To go on, stop all producers of these topics at {}, and run this command without --dry-run.",
                if self.new_source.is_some() { "the old source" } else { &access.name }
            );
            return Ok(());
        }
        let look_again = async |session: &mut Session, _| {
            self.require_same_drill(session).await?;
            self.preview(session).await
        };
        let told = consent.ask(session, question, told, look_again).await?;
        self.shown = consent.will_ask().then(|| told.plan.clone());
        let status = session.site().status_command();
        interrupt::last_line(format!(
            "If the cluster has accepted the {verb}, it goes on. To check, run: {status}"
        ));
        let command = match &self.drill {
            Some(drill) if drill.is_all => Command::end_of_drill("undo", drill.id),
            _ => Command::new(kind.name()).having_seen(history_seen),
        };
        let mut progress = Progress::begin();
        let mut on_progress = |standing: &Standing| progress.show(&standing.line("MIRRORING"));
        let Rejoined { topics, standing, partitions, took, .. } =
            self.carry_out(session, &command, &mut on_progress).await?;
        drop(progress);
        let cut_earlier = screen::cut_earlier(&told);
        let (earlier, own): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|one| cut_earlier.contains(&(one.topic.as_str(), one.partition)));
        let (earlier, cuts) = (Cuts::of(&earlier), Cuts::of(&own));
        totals.topics.extend(topics.iter().cloned());
        totals.rejoined.extend(own);
        totals.mirroring += standing.done;
        totals.took_ms += milliseconds(took);
        tell!(Failback {
            topics: topics,
            partitions: counted(standing.partitions),
            mirroring: Some(counted(standing.done)),
            left: standing.left.clone(),
            took_ms: standing.left.is_empty().then(|| milliseconds(took)),
            cut: cuts.as_value(),
        });
        println!(
            "{} MIRRORING after {}.\n{}",
            standing.share(),
            words::duration(took),
            lines(&[older.rows(), cuts.rows(now_ms), earlier.rows_as_earlier()].concat())
        );
        if !standing.left.is_empty() {
            println!("The {verb} goes on. To follow it, run: {}", output::next(status));
        }
        command.ended(session, &mirror, standing.ended(), took, &cuts.remark()).await;
        standing.check()?;
        if let Some(id) = drill {
            Box::pin(show_test_groups(session, (&mirror, id), &[])).await;
        }
        Box::pin(await_in_sync(session, &mirror)).await
    }
}
