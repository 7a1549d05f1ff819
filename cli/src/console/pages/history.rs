//! PURE: the commands that have changed mirrors, and the reports of failovers and drills.

use cli_support::admin::history::{COLUMNS, Entry};
use maud::{Html, html};
use protocol::mirror::failover_report::FailoverReport;

use super::{Answer, Page, address, facts, table, text, wrapping};
use crate::mirror::failover::screen::{self, Tense};

pub fn page(answers: &[Answer<Entry>], now_ms: i64) -> Page {
    let headings = [&COLUMNS[..], &["report"]].concat();
    let content = html! {
        @for answer in answers {
            @let entries = answer.rows.as_deref().unwrap_or_default();
            section.card {
                div.padded {
                    h2 { (answer.cluster) }
                    (answer.trouble())
                    @if answer.rows.is_ok() && entries.is_empty() { p.quiet { "No command is recorded." } }
                }
                @if !entries.is_empty() {
                    @let rows = entries.iter().rev().map(|entry| row(&answer.cluster, entry));
                    (table(&format!("Commands at {}", answer.cluster), &headings, rows))
                }
            }
        }
    };
    Page::new("History", Some(now_ms), content)
}

fn row(cluster: &str, entry: &Entry) -> Vec<Html> {
    const LONG_TEXT: usize = 30;
    let report = address("/report", &[("cluster", cluster), ("number", &entry.number.to_string())]);
    let has_report = entry.report.is_some() || entry.told.failover_report.is_some();
    let cell = |cell: String| if cell.len() > LONG_TEXT { wrapping(text(cell)) } else { text(cell) };
    entry
        .cells()
        .into_iter()
        .map(cell)
        .chain([html! { @if has_report { a href=(report) { "Report" } } }])
        .collect()
}

pub(super) fn failover_report(report: &FailoverReport, source: &str) -> Html {
    html! { h2 { (screen::title(report)) } (facts(&screen::rows(report, source, Tense::After))) }
}

/// `source_at` names a cluster by its address. `None`: the history has no such report.
pub fn report(answer: &Answer<Entry>, number: i64, source_at: fn(Option<&str>) -> String) -> Option<Page> {
    let Ok(entries) = &answer.rows else { return Some(Page::new("Report", None, answer.trouble())) };
    let entry = entries.iter().find(|entry| entry.number == number)?;
    if let Some(report) = &entry.told.failover_report {
        let shown = failover_report(report, &source_at(report.source_bootstrap.as_deref()));
        return Some(Page::new("Report of a failover", None, html! { div.card.padded { (shown) } }));
    }
    let report = entry.report.as_ref()?;
    Some(Page::new("Report of a drill", None, html! { div.card.padded { pre { (report) } } }))
}
