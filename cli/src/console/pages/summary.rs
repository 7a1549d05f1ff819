//! PURE: one row for each mirror, and the lines that its card shares, such as what to know first after a failover.

use std::collections::BTreeMap;

use common::words::{clock, count, duration_ms};
use kagami_mirror::synchronous::witness::ACTOR;
use kagami_report::status::Status;
use kagami_report::status::mirror::{Condition, MirrorStatus};
use kagami_report::status::production::Production;
use kagami_report::vocabulary::history_verb;
use maud::{Html, html};

use super::last_known::{not_known, offers_failover};
use super::{Tone, Wish, address, card_address, marked, table, text, wrapping};
use crate::console::seen::{Seen, Takeover};
use crate::status::headline;

pub fn shown(mirrors: &[(&Seen, &MirrorStatus)], wish: &Wish, may_act: bool) -> Html {
    let mut by_source: BTreeMap<(&str, &str), Vec<(&Seen, &MirrorStatus)>> = BTreeMap::new();
    for &(seen, mirror) in mirrors {
        if let Some(id) = mirror.described.source_cluster_id.as_deref().filter(|_| offers_failover(mirror)) {
            by_source.entry((seen.status.access.name.as_str(), id)).or_default().push((seen, mirror));
        }
    }
    by_source.retain(|_, of_source| of_source.len() > 1);
    let verb = if may_act { "Fail over" } else { "Preview" };
    let rows = mirrors.iter().map(|(seen, mirror)| row(seen, mirror, wish, verb));
    html! {
        section.card {
            (table("Mirrors", &["Mirror", "Direction", "State", "Partitions", "Failover"], rows))
            div.padded.row {
                @for ((here, _), of_source) in &by_source {
                    @let names = Vec::from_iter(of_source.iter().map(|(_, mirror)| mirror.name.as_str())).join(",");
                    @let is_urgent = of_source.iter().any(|(seen, mirror)| seen.has_lost_source_of(mirror));
                    @let preview = address("/failover", &[("cluster", *here), ("mirror", names.as_str())]);
                    a.button.danger[is_urgent && may_act] href=(preview) {
                        (verb) " all " (of_source.len()) " mirrors of " (of_source[0].1.source_name()) " …"
                    }
                }
                span.quiet { "Choose a mirror to see its findings, its readiness check and its commands." }
            }
        }
    }
}

fn row(seen: &Seen, mirror: &MirrorStatus, wish: &Wish, verb: &str) -> Vec<Html> {
    let (here, is_current) = (&seen.status.access, seen.is_current(&mirror.name));
    let query = [("cluster", here.name.as_str()), ("mirror", mirror.name.as_str())];
    let chosen = wish.chooses(&here.name, &mirror.name).then_some("true");
    let findings = mirror.findings(here);
    let worst = findings.iter().min_by_key(|found| std::cmp::Reverse(found.severity));
    let label = count(findings.len(), "finding") + if findings.len() > 1 { ", the most serious" } else { "" };
    let state = html! {
        @if is_current {
            @if let Some(backup) = &mirror.backup { p { (backup.line(mirror.at_ms)) } }
            strong { (marked(tone(seen, mirror), &title(seen, mirror))) }
            @if let Some(figure) = figure(mirror) { " · " (figure) }
            @if let Some((result, _)) = readiness(seen, mirror) { " · " strong { (result) } }
            (takeover(seen, mirror))
            @if let Some(found) = worst { p.quiet { (label) ": " (found.problem) "." } }
        } @else {
            strong { (marked(Tone::Warning, &not_known(&here.name))) }
        }
    };
    vec![
        html! { a href=(card_address(&here.name, &mirror.name)) aria-current=[chosen] { (mirror.name) } },
        text(format!("{} → {}", mirror.source_name(), here.name)),
        wrapping(state),
        html! { @if is_current { (headline::counts(mirror)) } },
        html! { @if offers_failover(mirror) { a href=(address("/failover", &query)) { (verb) " …" } } },
    ]
}

pub fn tone(seen: &Seen, mirror: &MirrorStatus) -> Tone {
    use Condition::{Copying, Failed, NotCopied, NotReady, PushFailed};
    match (mirror.is_healthy(), mirror.condition()) {
        (true, Copying) => Tone::Good,
        (true, _) => Tone::Note,
        (false, Failed | PushFailed | NotCopied | NotReady) => Tone::Bad,
        (false, _) if seen.has_lost_source_of(mirror) => Tone::Bad,
        (false, _) => Tone::Warning,
    }
}

pub fn title(seen: &Seen, mirror: &MirrorStatus) -> String {
    match mirror.condition() {
        Condition::Paused if seen.has_lost_source_of(mirror) => {
            "PAUSED, and the SOURCE is UNREACHABLE".to_owned()
        }
        _ => headline::headline(mirror),
    }
}

pub fn figure(mirror: &MirrorStatus) -> Option<String> {
    match mirror.condition() {
        Condition::Paused => Some(format!("{} behind", duration_ms(mirror.behind_ms()?))),
        _ => headline::figure(mirror),
    }
}

/// What `kagami status` would say of a cluster with only this mirror: the result, such as "Ready", and its grounds.
pub fn readiness(seen: &Seen, mirror: &MirrorStatus) -> Option<(String, String)> {
    if mirror.condition() != Condition::Copying || mirror.backup.is_some() {
        return None;
    }
    let lines = headline::readiness(&Status { mirrors: vec![mirror.clone()], ..seen.status.clone() })?;
    lines.split_once('.').map(|(result, grounds)| (result.to_owned(), grounds.to_owned()))
}

/// Only the role calls clients, because writable topics may be left over from an earlier change of sides.
pub fn takeover(seen: &Seen, mirror: &MirrorStatus) -> Html {
    let Some(Takeover { entry, bootstrap }) = seen.takeovers.get(&mirror.name) else { return html! {} };
    let is_production = matches!(mirror.production, Production::ThisCluster { .. });
    html! {
        @if let Some(entry) = entry {
            @let who = if entry.principal.as_str() == ACTOR { "the witness" } else { entry.principal.as_str() };
            p {
                "The " (history_verb(&entry.verb)) " was started at " (clock(entry.at_ms, mirror.at_ms)) " by " (who)
                @if entry.from_console { ", in the console" } "."
            }
        } @else {
            p { "The history does not tell when the topics became writable, or who did that." }
        }
        @if is_production {
            p {
                "Clients must connect to " (seen.status.access.name)
                @if let Some(servers) = bootstrap { ": " code { "bootstrap.servers=" (servers) } } @else { "." }
            }
        }
    }
}
