//! PURE: the commands that have changed mirrors, and the reports of drills.

use maud::{Markup, html};

use super::{Answer, Page, address, table};
use crate::admin::history::{COLUMNS, Entry};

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
                    @let rows = html! { @for entry in entries.iter().rev() { (row(&answer.cluster, entry)) } };
                    (table(&format!("Commands at {}", answer.cluster), &headings, rows))
                }
            }
        }
    };
    Page::new("History", Some(now_ms), content)
}

fn row(cluster: &str, entry: &Entry) -> Markup {
    const LONG_TEXT: usize = 30;
    let report = address("/report", &[("cluster", cluster), ("number", &entry.number.to_string())]);
    html! {
        tr {
            @for cell in entry.cells() { td.wraps[cell.len() > LONG_TEXT] { (cell) } }
            td { @if entry.report.is_some() { a href=(report) { "Report" } } }
        }
    }
}

/// `None`: the history has no such report.
pub fn report(answer: &Answer<Entry>, number: i64) -> Option<Page> {
    let content = match &answer.rows {
        Ok(entries) => {
            let text = entries.iter().find(|entry| entry.number == number)?.report.as_ref()?;
            html! { div.card.padded { pre { (text) } } }
        }
        Err(_) => answer.trouble(),
    };
    Some(Page::new("Report of a drill", None, content))
}
