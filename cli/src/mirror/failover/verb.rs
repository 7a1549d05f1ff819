//! `kagami mirror failover`.

use clap::Args;
use common::metadata::commands::CommandResult;
use kagami_mirror::report::shown::{self, Keeping};
use kagami_report::json::{FailoverReport, TornCommit};
use serde_json::json;
use tokio::time::Instant;

use super::claim::Claim;
use super::pages::{self, Places};
use super::{FailedOver, Preview, account, finish, preview_for, request, screen, siblings, submit};
use crate::admin::history::{self, Command, Entry};
use crate::admin::wait::Standing;
use crate::failure::Failure;
use crate::mirror::choice::MirrorChoice;
use crate::mirror::clients;
use crate::mirror::older::OlderConsent;
use crate::mirror::rejoin;
use crate::mirror::selection::Selection;
use crate::session::Session;
use crate::target::AnyTarget;
use crate::terminal::{Consent, Progress};
use crate::{interrupt, output, words};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror failover --cluster berlin --mirror dr --all --dry-run",
    "kagami mirror failover --cluster berlin --mirror dr --topic 'orders-.*' --undo"
))]
pub struct FailoverArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A topic of the mirror, or a regular expression over whole names; may be repeated.
    #[arg(long, value_name = "REGEX", num_args = 1.., required_unless_present_any = ["all", "undo"])]
    topic: Vec<String>,
    /// All topics of the mirror.
    #[arg(long, conflicts_with = "topic")]
    all: bool,
    /// Only for a failover of synchronous topics that is stuck finishing their open transactions: abort all of them,
    /// even those that the source has committed.
    #[arg(long, conflicts_with = "undo")]
    no_settle: bool,
    /// If too few replicas are in sync, finish the failover and accept writes with those that are left, until the others
    /// return. One more failure can then lose acknowledged records. If a failover is already waiting, run it again with
    /// this flag.
    #[arg(long, conflicts_with = "undo")]
    accept_fewer_replicas: bool,
    /// With mirror.automatic.failover=on: fail over even if the witness does not grant it. The source may then continue
    /// alone, so both clusters can accept writes, and acknowledged records can be missing.
    #[arg(long, conflicts_with = "undo")]
    accept_two_writers: bool,
    /// Make the old source refuse writes to these topics as soon as it answers, until an undo or a failback. The
    /// failover does not wait for that. You can also give this flag after a failover.
    #[arg(long, conflicts_with = "undo")]
    fence_source: bool,
    /// Make the copies writable without claiming production, for example to seed a staging cluster. The source is not
    /// notified, and no bootstrap listener opens.
    #[arg(long, conflicts_with_all = ["undo", "topic", "fence_source", "no_settle"])]
    detach: bool,
    /// Reverse a failover: save the records written since then to salvage files, truncate them, and copy from the same
    /// source again.
    #[arg(long, conflicts_with = "bootstrap_controller")]
    undo: bool,
    /// With --undo: truncate records even if a broker cannot save them to salvage files first.
    #[arg(long, requires = "undo")]
    no_salvage: bool,
    /// With --undo: delete the records that are older than the source's first record. The brokers save them to salvage
    /// files first. Also accept topic configs of the source that delete more records.
    #[arg(long, requires = "undo")]
    delete_older_records: bool,
    #[command(flatten)]
    consent: Consent,
}

pub async fn run(arguments: FailoverArguments) -> Result<(), Failure> {
    let FailoverArguments {
        target,
        mirror,
        topic,
        all,
        no_settle,
        accept_fewer_replicas,
        accept_two_writers,
        fence_source,
        detach,
        undo,
        no_salvage,
        delete_older_records,
        consent,
    } = arguments;
    let selection = if all || topic.is_empty() { Selection::all() } else { Selection::new(&topic)? };
    if undo {
        consent.require()?;
    }
    let mut began = Instant::now();
    let mut session = target.session()?;
    interrupt::last_line("interrupted. Nothing was changed".to_owned());
    let mirror = mirror.name(&mut session).await?;
    output::fields(json!({ "undo": undo }));
    if undo {
        let older = OlderConsent { delete_older_records };
        return rejoin::verb::undo(&mut session, &mirror, &selection, no_salvage, older, consent).await;
    }
    output::fields(
        json!({ "nothing_lost": false, "covers_patterns": false, "report": null, "report_state": null }),
    );
    output::fields(Claim::default().fields(None));
    if accept_fewer_replicas {
        Box::pin(request::require_fewer_replicas_level(&mut session)).await?;
    }
    if detach {
        Box::pin(request::require_detachment_level(&mut session)).await?;
    }
    let fence_source = fence_source && Box::pin(request::can_fence_source(&mut session)).await?;
    let command = Command::new("failover");
    let with_flags = |seen: Preview| {
        Preview { detach, two_writers: accept_two_writers, ..seen }
            .with_no_settle(no_settle)
            .with_fewer_replicas(accept_fewer_replicas)
            .with_fence_source(fence_source)
    };
    let (mut confirmed, mut drill_seen) = (None, None);
    if consent.dry_run || consent.will_ask() {
        let mut seen = preview_for(&mut session, &mirror, &selection, (!consent.dry_run).then_some(&command))
            .await
            .map(with_flags)?;
        // The cluster refuses to take only some of the synchronous topics, and checks who may accept fewer replicas.
        if consent.dry_run && (detach || accept_fewer_replicas || (seen.knows_sync() && !seen.is_all)) {
            Box::pin(request::validate(&mut session, &mirror, &seen, &command)).await?;
        }
        // A real failover must not wait for one more request.
        if consent.dry_run && fence_source {
            seen.fence_warnings =
                Box::pin(request::fence_warnings(&mut session, &mirror, &seen, &command)).await;
        }
        println!("{}", pages::preview(&seen, &places(&session, &seen, &topic)));
        note(&seen, seen.writable);
        output::fields(json!({ "past_retention": seen.past_retention_value() }));
        drill_seen = number_in_drill(&seen);
        if consent.dry_run {
            output::fields(
                json!({ "nothing_lost": seen.claim.nothing_lost, "covers_patterns": seen.claim.covers_patterns }),
            );
            println!("{}", pages::DRY_RUN);
            return Ok(());
        }
        if !seen.is_done() || fence_source || seen.stops_patterns || seen.look.head.drill.is_some() {
            let look_again = async |session: &mut Session, _| {
                let seen = Preview::last(session, &mirror, &selection, &command).await;
                seen.map(with_flags)
            };
            confirmed =
                Some(consent.ask(&mut session, ("the mirror's name", &mirror), seen, look_again).await?);
        }
        session.renew();
        began = Instant::now();
    }
    let status = session.site().status_command();
    interrupt::last_line(format!(
        "If the cluster has accepted the failover, it goes on. To check, run: {status}"
    ));
    let mut before = match confirmed {
        Some(before) => before,
        None => Preview::last(&mut session, &mirror, &selection, &command).await.map(with_flags)?,
    };
    submit(&mut session, &mirror, &mut before, &command).await?;
    let missing = shown::sentence(&before.report());
    interrupt::last_line(format!(
        "The failover goes on. Missing: {missing}. To follow the failover, run: {status}"
    ));
    if let Some(seen) = drill_seen.or(number_in_drill(&before)) {
        Box::pin(tell_end_of_drill(&mut session, &mirror, seen, &mut before)).await;
    }
    note(&before, before.writable);
    let mut places = places(&session, &before, &topic);
    if !consent.will_ask() {
        println!("{}", pages::beginning(&before, &places));
    }
    let has_faulty_listener = clients::has_faulty_listener(&before.look.verdict);
    let mut progress = Progress::begin();
    let mut on_progress = |standing: &Standing| progress.show(&standing.line("writable"));
    let over = finish(&mut session, &mirror, before, &command, began, &mut on_progress).await?;
    drop(progress);
    if over.standing.left.is_empty()
        && let Some(sites) = Box::pin(clients::sites(&mut session)).await
    {
        if !has_faulty_listener {
            places.open_listener =
                Box::pin(clients::open_listener_of(&mut session, &mirror, sites.clone())).await;
        }
        if places.open_listener.is_none() {
            places.bootstrap = clients::bootstrap_servers_of(&session, sites);
        }
    }
    Box::pin(tell_end(&mut session, &mirror, &over, &command, &places)).await;
    let missing = shown::sentence(&over.report());
    command.ended(&mut session, &mirror, over.standing.ended(), over.took, &missing).await;
    if all && !detach && over.standing.left.is_empty() {
        Box::pin(siblings::tell(&mut session, &mirror, fence_source)).await;
    }
    over.standing.check()
}

/// The number of the newest history entry, if the look saw a drill.
fn number_in_drill(preview: &Preview) -> Option<i64> {
    let head = &preview.look.head;
    (head.drill.is_some() && head.newest_number >= 0).then_some(head.newest_number)
}

fn has_drill_ended(entries: &[Entry], seen: i64) -> bool {
    entries.iter().any(|entry| entry.number > seen && entry.told.ends_drill)
}

/// The end of a drill does not stop a failover (ADR 43), so that end can come between the look and the request.
async fn tell_end_of_drill(session: &mut Session, mirror: &str, seen: i64, before: &mut Preview) {
    // Without the history the page keeps its row of the drill, which names both outcomes.
    if history::read(session, Some(mirror)).await.is_ok_and(|entries| has_drill_ended(&entries, seen)) {
        before.look.head.drill = None;
        eprintln!(
            "warning: the drill has ended meanwhile, and its end may have truncated what its tests wrote. \
             This command does not count those records. To see when the drill ended, run: kagami mirror \
             history {}",
            session.site().flags()
        );
    }
}

/// `patterns` are the values of `--topic`.
fn places(session: &Session, preview: &Preview, patterns: &[String]) -> Places {
    let site = session.site();
    let mirror = words::flag("--mirror", preview.look.head.mirror_name.as_str());
    let chosen = if patterns.is_empty() { "--all".to_owned() } else { words::topic_flag(patterns) };
    Places {
        source: preview.source(),
        here: site.name().to_owned(),
        undo: format!("kagami mirror failover {} {mirror} {chosen} --undo", site.broker_flags()),
        broker_flags: site.broker_flags(),
        bootstrap: None,
        open_listener: None,
    }
}

fn note(preview: &Preview, writable: usize) {
    output::fields(json!({
        "topics": preview.topics, "partitions": preview.partitions, "writable": writable, "took_ms": null,
        "left": [], "missing": preview.missing_value(), "cut": preview.cuts.as_value(),
        "group_offsets": preview.group_offsets_value(), "stops_patterns": preview.stops_patterns,
        "readiness": preview.look.verdict.as_value(),
    }));
    output::fields(preview.claim.fields(None));
}

async fn tell_end(
    session: &mut Session,
    mirror: &str,
    over: &FailedOver,
    command: &Command,
    places: &Places,
) {
    let FailedOver { before, standing, took, .. } = over;
    note(before, standing.done);
    output::fields(json!({ "left": standing.left, "nothing_lost": before.claim.nothing_lost }));
    output::fields(json!({ "covers_patterns": before.claim.covers_patterns }));
    let flags = session.site().flags();
    if before.topics.is_empty() && standing.left.is_empty() {
        let status = output::next(session.site().status_command());
        return println!("This command shows how to start the patterns again: {status}");
    }
    if !standing.left.is_empty() {
        println!("{}", screen::so_far(&over.report(), &places.source));
        if over.lacks_replicas {
            println!("{}", pages::TOO_FEW_REPLICAS);
        }
        let status = output::next(session.site().status_command());
        return println!("{} writable. The failover goes on. To follow it, run: {status}", standing.share());
    }
    if before.is_done() {
        let entries = history::read(session, Some(mirror)).await.unwrap_or_default();
        println!("{}", done_before(&entries, &before.topics, before.look.at_ms));
    } else {
        output::fields(json!({ "took_ms": took.as_millis() as u64 }));
        println!("{} writable after {}.", standing.share(), words::duration(*took));
    }
    if let Some(line) = before.consent_line() {
        println!("{line}");
    }
    let account = Box::pin(account::of(session, mirror, over, command)).await;
    let stored = (account.keeping == Keeping::Stored).then(|| FailoverReport::of(&account.report));
    output::fields(json!({ "report": stored, "report_state": account.keeping.name() }));
    output::fields(before.claim.fields(account.torn.as_deref().map(|torn| TornCommit::all(torn).into())));
    let history =
        output::next(format!("kagami mirror history {flags} {} --reports", words::flag("--mirror", mirror)));
    println!("{}", pages::result(before, &account, places, &history));
}

/// Names the verb, because an old switchover must not look like the failover of this incident.
fn done_before(entries: &[Entry], topics: &[String], now_ms: i64) -> String {
    let releases = topics.iter().filter_map(|topic| history::last_release(entries, topic));
    let Some(last) = releases.max_by_key(|told| told.at_ms) else {
        return "An earlier command has made the topics writable.".to_owned();
    };
    // An entry has the time of acceptance, and a partition may have waited long after that.
    let has_end = last.result.as_str() == CommandResult::Done.word() && last.took_ms >= 0;
    let (what, at_ms) =
        if has_end { ("done", last.at_ms.saturating_add(last.took_ms)) } else { ("accepted", last.at_ms) };
    let when = words::clock(at_ms, now_ms);
    match last.verb.as_str() {
        "failover" => format!("The failover was {what} at {when}."),
        verb => format!("The command `{verb}` made the topics writable. It was {what} at {when}."),
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::mirror_commands::HistoryEntry;

    use super::*;

    #[test]
    fn only_a_later_end_of_a_drill_counts() {
        let entries = [(5, true), (6, false)].map(|(number, ends_drill)| {
            Entry::from(HistoryEntry { number, ends_drill, ..Default::default() })
        });
        assert!(has_drill_ended(&entries, 4));
        assert!(!has_drill_ended(&entries, 5));
    }

    #[test]
    fn an_earlier_release_is_named_by_its_own_verb() {
        let entry = |verb: &'static str, topic: &'static str| {
            Entry::from(HistoryEntry {
                verb: verb.into(),
                released: Some(vec![topic.into()]),
                ..Default::default()
            })
        };
        let entries = [entry("switchover", "a"), entry("failover", "b")];
        assert!(done_before(&entries, &["a".to_owned()], 0).contains("`switchover`"));
        assert!(done_before(&entries, &["b".to_owned()], 0).contains("The failover was"));
    }

    #[test]
    fn an_earlier_failover_was_done_when_it_ended() {
        for (result, told) in [("done", "done at 00:01:31 UTC."), ("timed out", "accepted at 00:00:01 UTC.")]
        {
            let entry = Entry::from(HistoryEntry {
                verb: "failover".into(),
                released: Some(vec!["a".into()]),
                at_ms: 1_000,
                result: result.into(),
                took_ms: 90_000,
                ..Default::default()
            });
            assert_eq!(done_before(&[entry], &["a".to_owned()], 0), format!("The failover was {told}"));
        }
    }
}
