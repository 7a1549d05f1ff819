//! PURE: the HTML of the web console, in which an operator watches mirrors and fails them over. This module has the
//! frame and the pieces that pages share. The *readiness check* tells what a failover now would lose or break. A
//! *finding* is one problem with its fix, and a *drill* is a failover for a test.

mod answers;
mod causes;
pub mod clusters;
pub mod failover;
pub mod groups;
pub mod history;
mod last_known;
pub mod now;
pub mod partitions;
pub mod runbook;
mod summary;

use std::collections::BTreeSet;

use common::words::clock;
use kagami_report::status::command::{Access, Command};
use kagami_report::status::finding::{Finding, SHOWN, Severity};
use maud::{DOCTYPE, Html, html};
use serde::Deserialize;

const TABS: [(&str, &str); 5] = [
    ("Now", "/"),
    ("Partitions", "/partitions"),
    ("Groups", "/groups"),
    ("Clusters", "/clusters"),
    ("History", "/history"),
];
const NOT_KNOWN: &str = "not known";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tone {
    Good,
    Note,
    Warning,
    Bad,
}

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Tone {
        match severity {
            Severity::Note | Severity::Warning => Tone::Note,
            Severity::Attention => Tone::Warning,
            Severity::NotReady => Tone::Bad,
        }
    }
}

/// A command to copy.
struct Next {
    command: String,
    why: String,
}

impl Next {
    fn new(arguments: String, why: &str) -> Next {
        Next { command: format!("kagami {arguments}"), why: why.to_owned() }
    }

    fn of(command: &Command, access: &Access) -> Next {
        Next { command: command.line(access), why: command.purpose.clone() }
    }

    /// The remedies of these findings, each once.
    fn of_findings(findings: &[Finding], access: &Access) -> Vec<Next> {
        let mut all: Vec<Next> = Vec::new();
        for command in findings.iter().flat_map(|found| found.remedy.iter().take(SHOWN)) {
            let next = Next::of(command, access);
            // A terminal would obey the control characters of a pasted name.
            if !next.command.contains(char::is_control) && all.iter().all(|it| it.command != next.command) {
                all.push(next);
            }
        }
        all
    }
}

/// What the address asks for.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Wish {
    pub cluster: String,
    pub mirror: String,
    pub state: String,
    pub topic: String,
    pub span: String,
    pub name: String,
    pub page: usize,
    pub number: i64,
    /// The choices with which the form of a failover begins.
    pub fence_source: failover::FenceChoice,
    pub accept_fewer_replicas: bool,
}

impl Wish {
    fn chooses(&self, cluster: &str, mirror: &str) -> bool {
        self.cluster == cluster && self.mirror == mirror
    }
}

/// A failover can take several mirrors. Commas part their names.
pub fn mirrors_in(list: &str) -> Vec<String> {
    BTreeSet::from_iter(list.split(',')).into_iter().map(str::to_owned).collect()
}

/// People paste names with a space, and type them in another letter case.
fn search(typed: &str) -> impl Fn(&str) -> bool {
    let wanted = typed.trim().to_lowercase();
    move |name| name.to_lowercase().contains(&wanted)
}

/// The rows of one cluster, or why the cluster could not be asked.
pub struct Answer<T> {
    pub cluster: String,
    pub rows: Result<Vec<T>, String>,
}

impl<T> Answer<T> {
    fn trouble(&self) -> Html {
        html! {
            @if let Err(why) = &self.rows {
                p.notice { (marked(Tone::Warning, &format!("Nothing is known of {}: {why}.", self.cluster))) }
            }
        }
    }
}

struct Paging {
    page: usize,
    pages: usize,
}

impl Paging {
    const ROWS: usize = 100;

    fn of(rows: usize, wanted: usize) -> Paging {
        let pages = rows.div_ceil(Paging::ROWS).max(1);
        Paging { page: wanted.clamp(1, pages), pages }
    }

    fn shown<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        all.chunks(Paging::ROWS).nth(self.page - 1).unwrap_or_default()
    }

    /// `link` makes the address from the number of a page.
    fn footer(&self, total: &str, link: &dyn Fn(&str) -> String) -> Html {
        let Paging { page, pages } = *self;
        html! {
            div.padded.row.apart {
                span.quiet { (total) " · page " (page) " of " (pages) }
                span.row {
                    @if page > 1 { a href=(link(&(page - 1).to_string())) { "Previous page" } }
                    @if page < pages { a href=(link(&(page + 1).to_string())) { "Next page" } }
                }
            }
        }
    }
}

pub struct Page {
    title: String,
    /// The time of the oldest data. `None`: the page does not change.
    updated_ms: Option<i64>,
    /// A reload would take away what the reader types.
    has_input: bool,
    /// Who has signed in.
    user: Option<String>,
    content: Html,
}

impl Page {
    fn new(title: &str, updated_ms: Option<i64>, content: Html) -> Page {
        Page { title: title.to_owned(), updated_ms, has_input: false, user: None, content }
    }

    pub fn for_user(self, user: Option<String>) -> Page {
        Page { user, ..self }
    }

    pub fn freshness(&self) -> Html {
        html! { @if let Some(at_ms) = self.updated_ms { span id="updated" { "Updated " (clock(at_ms, at_ms)) } } }
    }

    pub fn main(&self) -> Html {
        html! { main id="main" { h1 { (self.title) } (self.content) } }
    }

    pub fn document(&self) -> Html {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Kagami" }
                    link rel="icon" href="/icon.svg";
                    link rel="stylesheet" href="/console.css";
                    script src="/console.js" defer {}
                    @if self.updated_ms.is_some() && !self.has_input {
                        noscript { meta http-equiv="refresh" content="5"; }
                    }
                }
                body {
                    header {
                        div.bar {
                            span.brand { img src="/icon.svg" alt="" width="24" height="24"; "Kagami" }
                            nav aria-label="Pages" {
                                @for (name, path) in TABS {
                                    a href=(path) aria-current=[(name == self.title).then_some("page")] { (name) }
                                }
                            }
                            (self.freshness())
                            @if let Some(user) = &self.user {
                                form.row.user method="post" action="/sign-out" { strong { (user) } button { "Sign out" } }
                            }
                        }
                        p id="stale" role="alert" hidden { "The console does not answer. This page is out of date." }
                    }
                    (self.main())
                }
            }
        }
    }
}

pub fn message(title: &str, text: &str) -> Page {
    Page::new(title, None, html! { div.card.padded.narrow { p { (runbook::inline(text)) } } })
}

/// `user` is what the visitor has typed. `None`: all visitors share one password.
pub fn sign_in(user: Option<&str>, trouble: Option<&str>) -> Page {
    let lacks_user = user == Some("");
    let content = html! {
        form.card.padded.narrow method="post" action="/login" {
            @if user.is_some() { p { "Use your own SCRAM user of the cluster. Its permissions apply here too." } }
            @if let Some(why) = trouble { p role="alert" { (marked(Tone::Bad, why)) } }
            div.row {
                @if let Some(user) = user {
                    label { "User" input name="user" value=(user) autocomplete="username" autocapitalize="off" autofocus[lacks_user]; }
                }
                label { "Password" input type="password" name="password" autocomplete="current-password" autofocus[!lacks_user]; }
                button { "Sign in" }
            }
        }
    };
    Page::new("Sign in", None, content)
}

/// A path with a query. Empty values are left out.
pub fn address(path: &str, query: &[(&str, &str)]) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let pairs = query.iter().filter(|(_, value)| !value.is_empty());
    let pairs =
        pairs.map(|(name, value)| format!("{name}={}", value.bytes().map(encoded).collect::<String>()));
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}

/// The first page, with this mirror chosen.
pub fn card_address(cluster: &str, mirror: &str) -> String {
    address("/", &[("cluster", cluster), ("mirror", mirror)])
}

/// The class and the sign of a tone. Colour is never the only difference.
fn look(tone: Tone) -> (&'static str, &'static str) {
    match tone {
        Tone::Good => ("good", "M4.8 8.3l2.2 2.2 4.2-4.8"),
        Tone::Note => ("note", "M8 4.6v.1M8 7.4v4"),
        Tone::Warning => ("warning", "M8 4.4v4.2M8 11.4v.1"),
        Tone::Bad => ("bad", "M5.4 5.4l5.2 5.2m0-5.2l-5.2 5.2"),
    }
}

fn marked(tone: Tone, text: &str) -> Html {
    let (class, sign) = look(tone);
    html! {
        span class={ "marked " (class) } {
            svg viewBox="0 0 16 16" aria-hidden="true" { circle cx="8" cy="8" r="8" {} path d=(sign) {} }
            span { (text) }
        }
    }
}

fn or_not_known(value: Option<String>) -> Html {
    html! { @if let Some(value) = &value { (value) } @else { span.quiet { (NOT_KNOWN) } } }
}

fn facts(rows: &[(&str, String)]) -> Html {
    html! { dl { @for (name, text) in rows { dt { (name) } dd { (runbook::inline(text)) } } } }
}

fn text(text: impl AsRef<str>) -> Html {
    html! { (text.as_ref()) }
}

/// For a cell whose text can be long.
fn wrapping(content: Html) -> Html {
    html! { div.wraps { (content) } }
}

/// The first cell names its row. A narrow screen shows each other cell below it, with its heading.
fn table(label: &str, headings: &[&str], rows: impl IntoIterator<Item = Vec<Html>>) -> Html {
    html! {
        div.scrolls role="group" aria-label=(label) tabindex="0" {
            table {
                thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
                tbody {
                    @for cells in rows {
                        tr {
                            @for (place, (heading, cell)) in headings.iter().zip(cells).enumerate() {
                                @if place == 0 { th scope="row" { (cell) } }
                                @else { td data-label=(heading) { (cell) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Without their commands. Under the button of a failover, a red "Not ready" would read as "do not press".
fn list_of_findings(all: &[Finding], is_under_button: bool) -> Html {
    let title = |found: &Finding| match found.severity {
        Severity::NotReady if is_under_button => marked(Tone::Warning, &format!("{}.", found.problem)),
        severity => marked(severity.into(), &format!("{}: {}.", severity.label(), found.problem)),
    };
    html! {
        @if !all.is_empty() {
            ul.findings {
                @for found in all {
                    li {
                        strong { (title(found)) }
                        @for detail in found.detail_lines() { p.quiet { (detail) } }
                        @if !found.consequence.is_empty() { p { (found.consequence) } }
                        @if !found.advice.is_empty() { p { "Fix: " (runbook::inline(&found.advice)) } }
                    }
                }
            }
        }
    }
}

/// Commands to copy. A runbook is a link.
fn commands(all: &[Next]) -> Html {
    let runbook = |next: &Next| next.command.strip_prefix("kagami runbook ").map(str::to_owned);
    html! {
        @for next in all.iter().filter(|next| runbook(next).is_none()) {
            div.command {
                code { (next.command) }
                span.quiet { (next.why) }
                button type="button" data-copy=(next.command) data-keep=(next.command) { "Copy" }
            }
        }
        @for name in all.iter().filter_map(runbook) {
            p { a href=(address("/runbook", &[("name", &name)])) { "Runbook: " (name.replace('-', " ")) } }
        }
    }
}

/// The script leaves a form as it is while `data-keep` stays the same.
fn form(token: &str, verb: &str, cluster: &str, mirror: &str, controls: Html) -> Html {
    html! {
        form.row method="post" action="/act" data-keep={ (verb) " " (cluster) " " (mirror) } {
            @for (name, value) in [("token", token), ("verb", verb), ("cluster", cluster), ("mirror", mirror)] {
                input type="hidden" name=(name) value=(value);
            }
            (controls)
        }
    }
}

#[cfg(test)]
mod tests;
