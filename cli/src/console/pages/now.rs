//! PURE: the first page: how the mirrors stand now. Each gets a row, and only the chosen one is shown in detail.

use std::cmp::Reverse;
use std::sync::Arc;

use common::words::{clock, count, quoted};
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::command::{Access, Command};
use kagami_report::status::mirror::{Condition, Kind, MirrorStatus};
use kagami_report::status::production::Production;
use kagami_report::vocabulary::{self, NamedStep};
use maud::{Html, html};
use protocol::mirror::operations::DescribedOperation;
use protocol::mirror::synchronous::SyncState;

use super::{
    NOT_KNOWN, Next, Page, Tone, Wish, address, answers, clusters, commands, facts, failover, form,
    last_known, list_of_findings, look, marked, summary,
};
use crate::console::chart::{self, LONG, SHORT, Span};
use crate::console::seen::{Contact, Product, Seen, failed_over};
use crate::mirror::failover::claim::Claim;
use crate::status::headline;

const SPANS: [(Span, &str, &str); 2] = [(SHORT, "15 minutes", ""), (LONG, "24 hours", "day")];
const PAUSES: [(u16, &str); 3] = [(15, "for 15 minutes"), (120, "for 2 hours"), (0, "without end")];

/// `token` is `None` if the console is read-only.
pub fn page(all: &[Arc<Seen>], wish: &Wish, token: Option<&str>) -> Page {
    let span = if wish.span == "day" { LONG } else { SHORT };
    let mut mirrors: Vec<_> =
        all.iter().flat_map(|seen| seen.last_known.values().map(move |mirror| (&**seen, mirror))).collect();
    // Not by tone: a row must not move away under the reader's hand.
    mirrors.sort_by_key(|(_, mirror)| Reverse(mirror.read_only().next().is_some()));
    let are_several = mirrors.len() > 1;
    let opened = mirrors
        .iter()
        .filter(|(seen, mirror)| !are_several || wish.chooses(&seen.status.access.name, &mirror.name));
    let content = html! {
        div.stack {
            @if are_several { (summary::shown(&mirrors, wish, token.is_some())) }
            @for (seen, mirror) in opened {
                @if seen.is_current(&mirror.name) { (block(all, seen, mirror, span, token)) } @else {
                    section.card.mirror.warning {
                        div.lead { (last_known::lead(seen, mirror, token.is_some())) }
                        (operations(seen, mirror))
                        (lag(seen, mirror, span))
                    }
                }
            }
            @if mirrors.is_empty() {
                p.card.padded {
                    "No cluster has reported a mirror that you may see. "
                    @if all.iter().all(|seen| seen.contact == Contact::Brokers) {
                        "That needs the permission DESCRIBE on the mirror. " code { "kagami mirror create" } " creates one."
                    } @else {
                        "A cluster that does not answer may have one. If only its brokers are away, "
                        code { "kagami mirror failover" } " still works with " code { "--bootstrap-controller" } "."
                    }
                }
            }
        }
        div.columns { @for seen in all { section.card { (clusters::overview(seen, !mirrors.is_empty())) } } }
    };
    Page::new("Now", all.iter().filter_map(|seen| seen.updated_ms()).min(), content)
}

fn block(all: &[Arc<Seen>], seen: &Seen, mirror: &MirrorStatus, span: Span, token: Option<&str>) -> Html {
    let (here, tone) = (&seen.status.access, summary::tone(seen, mirror));
    let findings = mirror.findings(here);
    let has_outlook = last_known::offers_failover(mirror);
    let mut next = Next::of_findings(&findings, here);
    // A change of sides needs the brokers.
    let product =
        seen.product_of(mirror).filter(|_| seen.contact == Contact::Brokers && mirror.backup.is_none());
    let is_newest = is_newest_release(all, seen, mirror);
    let reverse = reverse_mirrors(all, seen, mirror);
    let changes = changes_of_sides(mirror, here, product, is_newest, &reverse);
    // A finding may suggest the same failback, but cannot name the reverse mirror.
    next.retain(|step| {
        let beginning = step.command.trim_end_matches(" --dry-run");
        !changes.iter().any(|change| change.command.starts_with(beginning))
    });
    if let ([own], true) = (&reverse[..], has_sibling(seen, mirror)) {
        let is_unscoped = |line: &str| !line.contains(" --mirror ") && !line.contains(" --topic ");
        for step in next
            .iter_mut()
            .filter(|it| it.command.starts_with("kagami mirror failback ") && is_unscoped(&it.command))
        {
            step.command += &format!(" --mirror {}", quoted(own));
        }
    }
    next.extend(changes);
    let no = if has_outlook { Tone::Warning } else { Tone::Bad };
    html! {
        section class={ "card mirror " (look(tone).0) } {
            div.lead {
                div.padded {
                    h2.label { "Mirror " strong { (mirror.name) } " · " (mirror.source_name()) " → " (here.name) }
                    @if let Some(backup) = &mirror.backup { p { strong { (backup.line(mirror.at_ms)) } } }
                    p.headline aria-live="polite" aria-atomic="true" { (marked(tone, &summary::title(seen, mirror))) }
                    p.figure { (summary::figure(mirror).unwrap_or_default()) }
                    div {
                        @if let Some((result, grounds)) = summary::readiness(seen, mirror) {
                            p { strong { (result) "." } span.quiet { (grounds) } }
                        }
                        @if mirror.condition() == Condition::Paused { p { (source_in_pause(seen, mirror)) } }
                        (summary::takeover(seen, mirror))
                        @if token.is_some() && may_need_fence(mirror) && is_newest != Some(false) {
                            p { (failover::offer_of_fence(&here.name, &mirror.name, mirror.source_name())) }
                        }
                    }
                    div { @for sentence in headline::sentences(mirror) { p { (sentence) } } }
                }
                @if has_outlook { (outlook(seen, mirror, token)) }
                (restore_outlook(mirror, here, token))
            }
            @if !findings.is_empty() {
                div.padded {
                    div.row {
                        h3 { "Findings" }
                        @if has_outlook && mirror.described.hidden_topics == 0 {
                            span.quiet { "You can still fail over. The preview shows what a failover would miss or wait for." }
                        }
                    }
                    (list_of_findings(&findings, has_outlook))
                }
            }
            (operations(seen, mirror))
            (answers::shown(&format!("{} at {}", mirror.name, here.name), &mirror.answers(), no))
            (lag(seen, mirror, span))
            (partitions(mirror, here))
            @if mirror.count(Kind::Writable) > 0 {
                div.padded.row.apart {
                    h3 { "Applications" }
                    a href=(address("/groups", &[("cluster", &here.name), ("mirror", &mirror.name)])) {
                        "Which groups have arrived?"
                    }
                }
            }
            @if !next.is_empty() { div.padded { h3 { "Commands" } (commands(&next)) } }
        }
    }
}

fn lag(seen: &Seen, mirror: &MirrorStatus, span: Span) -> Html {
    let here = seen.status.access.name.as_str();
    html! {
        @if let Some(series) = seen.series.get(&mirror.name).filter(|_| mirror.read_only().next().is_some()) {
            div.padded {
                div.row.apart {
                    h3 { "Time behind the source" }
                    span.row {
                        @for (choice, name, word) in SPANS {
                            @let path = address("/", &[("cluster", here), ("mirror", &mirror.name), ("span", word)]);
                            a href=(path) aria-current=[(choice == span).then_some("true")] { (name) }
                        }
                    }
                }
                (chart::draw(series, span, seen.status.at_ms))
            }
        }
    }
}

fn operations(seen: &Seen, mirror: &MirrorStatus) -> Html {
    let all = seen.operations.iter().flatten();
    let own: Vec<_> = all.filter(|operation| operation.mirror_name.as_str() == mirror.name).collect();
    html! {
        @if !own.is_empty() || seen.operations.is_err() {
            div.padded {
                h3 { "Running operations" }
                @for operation in own { p { (marked(Tone::Note, &operation_sentence(operation, mirror.at_ms))) } }
                @if let Err(why) = &seen.operations { p.quiet { "Not known: " (why) "." } }
            }
        }
    }
}

fn operation_sentence(operation: &DescribedOperation, now_ms: i64) -> String {
    let kind = [vocabulary::operation(operation.kind), vocabulary::direction(operation.kind)].concat();
    let NamedStep { word, meaning } = vocabulary::step(operation.kind, operation.progress.step);
    let (who, since) = (operation.principal.as_str(), clock(operation.started_ms, now_ms));
    let reason =
        operation.progress.reason.as_ref().map(|reason| format!(" It waits: {}.", reason.text.as_str()));
    format!(
        "The {kind} that {who} began at {since} is at the step “{word}”: {meaning}.{}",
        reason.unwrap_or_default()
    )
}

fn source_in_pause(seen: &Seen, mirror: &MirrorStatus) -> String {
    let source = mirror.source_name();
    match seen.hears_source_of(mirror) {
        Some(true) => format!("A paused mirror does not ask {source}, but {source} answers the console."),
        Some(false) => {
            format!("A paused mirror does not ask {source}, and {source} does not answer the console.")
        }
        None => {
            format!("A paused mirror does not ask {source}, so it is not known whether {source} still runs.")
        }
    }
}

/// The old source is no copy yet, and no fence is known to stand or to be on its way.
fn may_need_fence(mirror: &MirrorStatus) -> bool {
    let has = |code| mirror.verdict.with_code(code).next().is_some();
    mirror.condition() == Condition::FailedOver
        && matches!(
            mirror.production,
            Production::ThisCluster { has_standby: false } | Production::Source | Production::Unknown
        )
        && mirror.described.borrowed.is_empty()
        && ![ReasonCode::FenceDue, ReasonCode::Detached].into_iter().any(has)
}

fn outlook(seen: &Seen, mirror: &MirrorStatus, token: Option<&str>) -> Html {
    let (here, source) = (&seen.status.access, mirror.source_name());
    // The source reports nothing to a paused mirror.
    let missing = match mirror.missing_records().filter(|_| mirror.described.pause.is_none()) {
        None => NOT_KNOWN.to_owned(),
        Some(0) => format!("nothing that {source} has reported for the topics of this mirror"),
        Some(records) => format!("at most {} that {source} has reported", count(records, "record")),
    };
    let after = mirror.reported_ms().map_or("its last answer".to_owned(), |at_ms| clock(at_ms, mirror.at_ms));
    let mut rows = Claim::of_all(&mirror.sync).rows(source);
    rows.extend([("missing", missing), ("not known", format!("what {source} has accepted after {after}"))]);
    let preview = address("/failover", &[("cluster", &here.name), ("mirror", &mirror.name)]);
    let is_urgent = seen.has_lost_source_of(mirror);
    html! {
        div.padded.outlook {
            h3 { "If you fail over now" }
            (facts(&rows))
            @if is_urgent { p { strong { "You can fail over without " (source) "." } } }
            div.row.apart {
                @if let Some(token) = token {
                    a.button.danger[is_urgent] href=(preview) { "Fail over …" }
                    (pause_or_resume(mirror, here, token))
                } @else {
                    a href=(preview) { "The whole preview" }
                }
            }
        }
    }
}

/// Takes the place of `outlook` for a backup.
pub(super) fn restore_outlook(mirror: &MirrorStatus, here: &Access, token: Option<&str>) -> Html {
    html! {
        @if let Some(backup) = &mirror.backup {
            div.padded.outlook {
                h3 { "Check or restore the backup" }
                (commands(&[backup.check(), backup.whole_restore()].map(|command| Next::of(&command, here))))
                @if let Some(token) = token { div.row { (pause_or_resume(mirror, here, token)) } }
            }
        }
    }
}

fn pause_or_resume(mirror: &MirrorStatus, here: &Access, token: &str) -> Html {
    let (verb, controls) = match mirror.described.pause {
        Some(_) => ("resume", html! { button { "Resume" } }),
        None => ("pause", pause_controls()),
    };
    // The cluster refuses the pause of a mirror whose source may wait.
    html! { @if mirror.sync.state == SyncState::Off { (form(token, verb, &here.name, &mirror.name, controls)) } }
}

fn pause_controls() -> Html {
    html! {
        button { "Pause" }
        select name="minutes" aria-label="Length of the pause" {
            @for (minutes, words) in PAUSES { option value=(minutes) { (words) } }
        }
    }
}

fn partitions(mirror: &MirrorStatus, here: &Access) -> Html {
    html! {
        div.padded {
            div.row.apart {
                div.row { h3 { "Partitions" } span { (headline::counts(mirror)) } }
                a href=(address("/partitions", &[("cluster", &here.name), ("mirror", &mirror.name)])) { "Show all" }
            }
            @for remark in headline::remarks(mirror) { p { (marked(Tone::Note, &remark)) } }
        }
    }
}

/// If the source has a failed-over mirror of this cluster too, production runs where the sides changed last.
/// `None`: the histories do not tell, or `unfence` has opened the source by force since the release.
fn is_newest_release(all: &[Arc<Seen>], seen: &Seen, mirror: &MirrorStatus) -> Option<bool> {
    let released_ms = |seen: &Seen, mirror: &MirrorStatus| *seen.released_ms.get(&mirror.name)?;
    for source in all.iter().filter(|other| other.status.access.name == mirror.source_name()) {
        let reverse =
            source.status.mirrors.iter().filter(|back| back.source_name() == seen.status.access.name);
        let mut copied_back = reverse.flat_map(MirrorStatus::read_only).flat_map(|group| &group.topics);
        if copied_back.any(|topic| mirror.groups.iter().any(|group| group.topics.contains(topic))) {
            return Some(false);
        }
        if let Some(reopened_ms) = source.reopened_ms.get(&mirror.name)
            && *reopened_ms >= released_ms(seen, mirror)?
        {
            return None;
        }
        for back in failed_over(&source.status).filter(|back| back.source_name() == seen.status.access.name) {
            if released_ms(source, back)? >= released_ms(seen, mirror)? {
                return Some(false);
            }
        }
    }
    Some(true)
}

/// Whether another mirror of this cluster has the same source.
fn has_sibling(seen: &Seen, mirror: &MirrorStatus) -> bool {
    let source = &mirror.described.source_cluster_id;
    seen.status
        .mirrors
        .iter()
        .any(|other| other.name != mirror.name && other.described.source_cluster_id == *source)
}

/// The mirrors at the source of `mirror` with which it could fail back. Without a name, a failback takes all mirrors of
/// that source. So each of several gets one: that of its pair, or else its own, as a new reverse mirror would.
fn reverse_mirrors<'a>(all: &'a [Arc<Seen>], seen: &'a Seen, mirror: &'a MirrorStatus) -> Vec<&'a str> {
    let sources = all.iter().filter(|other| other.status.access.name == mirror.source_name());
    let mirrors = sources.flat_map(|source| &source.status.mirrors);
    let mut mirrors = mirrors.filter(|back| back.source_name() == seen.status.access.name);
    if !has_sibling(seen, mirror) {
        return mirrors.map(|back| back.name.as_str()).collect();
    }
    let mut roles = seen.status.report.iter().flat_map(|report| report.roles());
    let of_pair = roles
        .find(|role| role.has_local(&mirror.name))
        .and_then(|role| role.pair.as_ref()?.remote_mirror.as_deref());
    let topics = Vec::from_iter(mirror.groups.iter().flat_map(|group| &group.topics));
    let sharing = mirrors
        .find(|back| back.groups.iter().flat_map(|it| &it.topics).any(|topic| topics.contains(&topic)));
    vec![of_pair.or(sharing.map(|back| back.name.as_str())).unwrap_or(&mirror.name)]
}

/// Failback and switchover need both clusters and a calm hour, so they are commands and not buttons. Both depend on
/// what the source runs. While that is not known, the page offers neither.
fn changes_of_sides(
    mirror: &MirrorStatus,
    here: &Access,
    product: Option<Product>,
    is_newest_release: Option<bool>,
    reverse_mirrors: &[&str],
) -> Vec<Next> {
    let mut next = Vec::new();
    let (Some(source), Some(product)) = (&mirror.source, product) else { return next };
    let verb = |verb: &str, to: &Access, from: &Access, why: &str| {
        let (from, name) = (quoted(&from.name), quoted(&mirror.name));
        Next::new(format!("mirror {verb} {} --from {from} --mirror {name} --dry-run", to.flags), why)
    };
    match (mirror.condition(), product) {
        (Condition::Copying, _) => {
            next.push(verb("switchover", here, source, "checks a planned change of sides"))
        }
        (Condition::FailedOver, Product::Kafka) => {
            next.push(verb("failback", source, here, "checks what a push would write to Kafka"));
            next.push(Next::of(&Command::runbook("failback-kafka"), here));
        }
        (Condition::Pushing, _) => {
            next.push(verb("switchover", source, here, "checks the move back to Kafka"))
        }
        (Condition::FailedOver, Product::Kagami) if is_newest_release.is_none() => {
            next.push(Next::new(format!("mirror history {}", here.flags), "which cluster took over last?"));
            next.push(Next::of(&Command::runbook("failback"), here));
        }
        (Condition::FailedOver, Product::Kagami) if is_newest_release == Some(true) => {
            // Here `--mirror` names the reverse mirror. Without one, the failback creates it.
            let choices = reverse_mirrors.iter().map(|name| format!(" --mirror {}", quoted(name)));
            for choice in choices.chain(reverse_mirrors.is_empty().then(String::new)) {
                let failback = format!(
                    "mirror failback {} --from {}{choice} --dry-run",
                    source.flags,
                    quoted(&here.name)
                );
                next.push(Next::new(failback, "checks how the old source becomes a copy"));
            }
            next.push(Next::of(&Command::runbook("failback"), here));
        }
        _ => {}
    }
    next
}
