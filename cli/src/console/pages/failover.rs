//! PURE: the page that previews a failover and asks for confirmation, and the page that shows its progress.

use std::time::Duration;

use common::words::{count, duration, number};
use kagami_mirror::status::failover_report::shown::Keeping;
use kagami_report::status::blocked::Blocked;
use kagami_report::status::command::Access;
use maud::{Html, html};
use protocol::mirror::failover_report::FailoverReport;
use serde::Deserialize;

use super::history::failover_report;
use super::{
    Next, Page, Tone, Wish, address, card_address, commands, facts, form, list_of_findings, marked, runbook,
};
use crate::mirror::failover::choices::Choices;
use crate::mirror::failover::source_fence::Fence;

const FROM_CONTROLLERS: &str = "No broker answers the console, so this preview comes from the controllers. They can \
    accept the failover. It finishes when each partition has a leader that reaches them.";

/// The field `fence_source` of the form and of a link to it. Its values are those of the HTTP API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
pub enum FenceChoice {
    #[default]
    #[serde(rename = "")]
    Absent,
    #[serde(rename = "true")]
    Always,
    #[serde(rename = "false")]
    Never,
}

impl From<FenceChoice> for Fence {
    fn from(choice: FenceChoice) -> Fence {
        Fence::of_flags(choice == FenceChoice::Always, choice == FenceChoice::Never)
    }
}

fn field_value(fence: Fence) -> &'static str {
    match fence {
        Fence::UnlessLeadersAnswer => "",
        Fence::Always => "true",
        Fence::Withdraw | Fence::Nothing => "false",
    }
}

/// The address of the preview, whose form begins with these choices.
fn form_address(cluster: &str, mirror: &str, choices: Choices) -> String {
    let (fence, fewer) = (field_value(choices.fence), if choices.fewer_replicas { "true" } else { "" });
    address(
        "/failover",
        &[
            ("cluster", cluster),
            ("mirror", mirror),
            ("fence_source", fence),
            ("accept_fewer_replicas", fewer),
        ],
    )
}

pub(super) fn offer_of_fence(cluster: &str, mirror: &str, source: &str) -> Html {
    let form = form_address(cluster, mirror, Choices { fence: Fence::Always, ..Choices::default() });
    html! {
        "Unless it is fenced, " (source) " still accepts writes from clients that reach it. "
        a href=(form) { "Fence " (source) " …" }
    }
}

/// The preview, in the words of the command.
pub struct Outlook {
    pub is_from_controllers: bool,
    /// All partitions have failed over already.
    pub is_writable: bool,
    pub needs_witness: bool,
    /// How the source stands.
    pub source: Vec<String>,
    pub headline: String,
    pub rows: Vec<(&'static str, String)>,
}

#[derive(Clone, Default)]
pub struct Run {
    pub choices: Choices,
    /// The first partition that is not writable yet, with its reason.
    pub awaited: Option<String>,
    /// For the applications. `None`: the cluster has not reported it.
    pub bootstrap: Option<String>,
    /// So many partitions are writable, of so many.
    pub writable: Option<(usize, usize)>,
    pub end: Option<Result<Done, String>>,
}

#[derive(Clone)]
pub struct Done {
    pub took: Duration,
    pub report: FailoverReport,
    pub keeping: Keeping,
    pub source: String,
    pub fences_source: bool,
    /// All partitions had failed over before.
    pub was_writable: bool,
    pub blocked: Vec<Blocked>,
    /// For the commands of `blocked`.
    pub here: Access,
}

impl Done {
    fn takes_writes(&self) -> bool {
        !self.blocked.iter().any(Blocked::fails)
    }
}

fn title(wish: &Wish) -> String {
    let noun = if wish.mirror.contains(',') { "mirrors" } else { "mirror" };
    format!("Fail over {noun} {} at {}", wish.mirror.replace(',', ", "), wish.cluster)
}

/// Several mirrors are confirmed with the name of their cluster.
pub fn name_to_type<'a>(cluster: &'a str, mirrors: &'a str) -> &'a str {
    if mirrors.contains(',') { cluster } else { mirrors }
}

/// The findings recommend the command's `flag`.
fn option(input: Html, title: &str, flag: &str, effect: &str) -> Html {
    html! {
        label.choice {
            (input)
            span { strong { (title) } @if !flag.is_empty() { " " code { (flag) } } span.quiet { (effect) } }
        }
    }
}

fn choice(field: &str, is_chosen: bool, title: &str, effect: &str) -> Html {
    let input = html! { input type="checkbox" name=(field) value="true" checked[is_chosen]; };
    option(input, title, &format!("--{}", field.replace('_', "-")), effect)
}

fn fence_choices(source: &str, chosen: Fence) -> Html {
    let effect = format!(
        "Once {source} is reachable and fenced, it refuses writes until a failback or an undo. Producers that retry \
         can be faster, so start it closed to applications. The failover does not wait for the fence. At {source}, the \
         mirror's user needs ALTER_CONFIGS on the topics, and ALTER on the mirror if {source} runs Kagami."
    );
    let rehearsal = "For a rehearsal. Both clusters can then accept writes. A pending fence is withdrawn.";
    let all = [
        (Fence::UnlessLeadersAnswer, format!("Fence {source}, unless its leaders answer"), "", &*effect),
        (
            Fence::Always,
            format!("Fence {source} in any case"),
            "--fence-source",
            "Even if it still serves its clients.",
        ),
        (Fence::Withdraw, format!("Do not fence {source}"), "--no-fence-source", rehearsal),
    ];
    html! {
        div.row role="radiogroup" aria-label="The fence" {
            @for (fence, title, flag, effect) in all {
                @let input = html! {
                    input type="radio" name="fence_source" value=(field_value(fence)) checked[fence == chosen];
                };
                (option(input, &title, flag, effect))
            }
        }
    }
}

/// Each preview comes with the name of its mirror. Nobody fails over a mirror without its preview.
pub fn question(
    wish: &Wish,
    source: &str,
    outlooks: &[(String, Result<Outlook, String>)],
    token: Option<&str>,
    now_ms: i64,
) -> Page {
    let fewer = "Only if brokers of this cluster are down: finish the failover, and accept writes, with the replicas \
                 that are left. One more failure can then lose acknowledged records.";
    let two_writers = format!(
        "Only if the witness does not grant the failover: {source} may continue alone, so both clusters can accept \
         writes. First make sure that it stays down, or that no client reaches it."
    );
    let name = name_to_type(&wish.cluster, &wish.mirror);
    let is_complete = outlooks.iter().all(|(_, outlook)| outlook.is_ok());
    let is_writable = outlooks.iter().all(|(_, outlook)| outlook.as_ref().is_ok_and(|it| it.is_writable));
    let controls = html! {
        (fence_choices(source, wish.fence_source.into()))
        (choice("accept_fewer_replicas", wish.accept_fewer_replicas, "Accept fewer replicas", fewer))
        @if outlooks.iter().any(|(_, outlook)| outlook.as_ref().is_ok_and(|outlook| outlook.needs_witness)) {
            (choice("accept_two_writers", false, "Accept two writers", &two_writers))
        }
        label {
            span { "Type " strong { (name) } " to go on" }
            input name="typed" data-expect=(name) autocomplete="off" autocapitalize="off" required;
        }
        button.danger { @if is_writable { "Repeat the failover" } @else { "Fail over" } }
        a href=(card_address(&wish.cluster, &wish.mirror)) { "Cancel" }
    };
    let content = html! {
        div.card.narrow {
            @for (mirror, outlook) in outlooks {
                div.padded {
                    @if outlooks.len() > 1 {
                        p.row.apart {
                            span { "Mirror " strong { (mirror) } }
                            @let alone = address("/failover", &[("cluster", &wish.cluster), ("mirror", mirror)]);
                            a href=(alone) { "Only this mirror …" }
                        }
                    }
                    @match outlook {
                        Ok(outlook) => {
                            @if outlook.is_from_controllers {
                                p.notice { (marked(Tone::Warning, FROM_CONTROLLERS)) }
                            }
                            @if !outlook.source.is_empty() {
                                div.notice { @for line in &outlook.source { p { (runbook::inline(line)) } } }
                            }
                            h2 { (outlook.headline) }
                            (facts(&outlook.rows))
                        }
                        Err(why) => { p { (marked(Tone::Bad, &format!("No preview: {why}."))) } }
                    }
                }
            }
            @if !is_complete && outlooks.len() > 1 {
                p.padded { "A preview is missing, so fail over the other mirrors one by one." }
            }
            @if let Some(token) = token.filter(|_| is_complete) {
                div.padded.outlook { (form(token, "failover", &wish.cluster, &wish.mirror, controls)) }
            }
        }
    };
    Page { has_input: is_complete, ..Page::new(&title(wish), Some(now_ms), content) }
}

fn kept(keeping: Keeping) -> &'static str {
    match keeping {
        Keeping::Stored => "The cluster keeps this report in its history.",
        Keeping::Pending => "The cluster has not stored its own report yet. Look for it in the history.",
        Keeping::NotKept => "The cluster keeps no report of this failover, so save this page.",
    }
}

fn fence(cluster: &str, mirror: &str, done: &Done, was_chosen: bool) -> Html {
    let source = &done.source;
    html! {
        p {
            @if done.fences_source {
                "The cluster tries to fence " (source) " when it answers. Producers can be faster, so keep it "
                "closed to applications until " a href=(card_address(cluster, mirror)) { "the status" }
                " no longer warns that it is not fenced."
            } @else if was_chosen {
                (marked(Tone::Warning, &format!(
                    "NOT FENCED: this cluster cannot fence {source} while its upgrade is unfinished, or if the mirror \
                     is detached. Keep the clients away from {source}."
                )))
            } @else {
                (offer_of_fence(cluster, mirror, source))
            }
        }
    }
}

/// Each run comes with the name of its mirror.
pub fn progress(wish: &Wish, runs: &[(String, Run)], now_ms: i64) -> Page {
    let ends = || runs.iter().filter_map(|(_, run)| run.end.as_ref());
    let done = ends().flatten().filter(|done| done.takes_writes()).count();
    let has_failed = ends().count() > done;
    let blocked = Blocked::merged(ends().flatten().flat_map(|done| done.blocked.clone()));
    let blocked = Vec::from_iter(blocked.into_iter().map(|one| one.finding));
    let tone = if has_failed {
        Tone::Bad
    } else if done == runs.len() {
        Tone::Good
    } else {
        Tone::Note
    };
    let content = html! {
        @if runs.len() > 1 { p.headline { (marked(tone, &format!("{done} of {} mirrors done", runs.len()))) } }
        @if let Some(done) = ends().flatten().next().filter(|_| !blocked.is_empty()) {
            div.card.narrow {
                div.padded { (list_of_findings(&blocked, false)) (commands(&Next::of_findings(&blocked, &done.here))) }
            }
        }
        @for (mirror, run) in runs { (card(&wish.cluster, mirror, run)) }
    };
    Page::new(&title(wish), Some(now_ms), content)
}

fn card(cluster: &str, mirror: &str, run: &Run) -> Html {
    let wants_fence = run.choices.fence == Fence::Always;
    let (tone, headline) = match &run.end {
        None => (Tone::Note, "The failover runs".to_owned()),
        // Only the fence is new, and the page does not wait for it.
        Some(Ok(done)) if done.takes_writes() && done.was_writable && wants_fence => match done.fences_source
        {
            true => (Tone::Note, format!("The fence of {} is ordered", done.source)),
            false => (Tone::Bad, format!("No fence of {} is ordered", done.source)),
        },
        Some(Ok(done)) if done.takes_writes() => (Tone::Good, format!("Done after {}", duration(done.took))),
        Some(Ok(_)) => (Tone::Bad, "The failover is not done: topics acknowledge no writes".to_owned()),
        Some(Err(_)) => (Tone::Bad, "The failover is not done".to_owned()),
    };
    let groups = address("/groups", &[("cluster", cluster), ("mirror", mirror)]);
    let again = form_address(cluster, mirror, run.choices);
    let with_fewer = form_address(cluster, mirror, Choices { fewer_replicas: true, ..run.choices });
    html! {
        div.card.narrow {
            div.padded {
                p.label { "Mirror " strong { (mirror) } }
                p.headline aria-live="polite" aria-atomic="true" { (marked(tone, &headline)) }
                @if let Some((writable, all)) = run.writable {
                    p { (number(writable)) " of " (count(all, "partition")) " writable" }
                    progress.wide max=(all) value=(writable) aria-label="Writable partitions" {}
                }
            }
            @if let Some(Ok(done)) = &run.end {
                div.padded {
                    (failover_report(&done.report, &done.source))
                    p.quiet { (kept(done.keeping)) }
                }
                div.padded {
                    @if done.takes_writes() {
                        h2 { "Next: the clients" }
                        @if let Some(servers) = &run.bootstrap { pre { "bootstrap.servers=" (servers) } }
                    } @else {
                        h2 { "Next: the advice at the top of this page" }
                        p { "Then " a href=(again) { "repeat the failover" } ", which checks the topics again." }
                    }
                    (fence(cluster, mirror, done, wants_fence))
                    p { a href=(groups) { "Which groups have arrived?" } }
                    p { a href="/runbook?name=source-lost" { "Runbook: source lost" } }
                }
            } @else if let Some(Err(why)) = &run.end {
                div.padded {
                    pre { (why) }
                    p {
                        "What the cluster has accepted goes on, but this page no longer follows it. See "
                        a href=(card_address(cluster, mirror)) { "the status" } "."
                    }
                    p { a href=(again) { "Fail over what is left" } }
                }
            } @else if let Some(awaited) = &run.awaited {
                div.padded {
                    p { "Not writable yet: " (awaited) }
                    @if !run.choices.fewer_replicas {
                        p { "If too few replicas are in sync, and their brokers stay down: " a href=(with_fewer) { "Accept fewer replicas …" } }
                    }
                    p { a href="/runbook?name=failover-waits" { "Runbook: failover waits" } }
                }
            }
        }
    }
}
