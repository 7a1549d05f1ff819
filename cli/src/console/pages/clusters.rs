//! PURE: the page that shows each cluster's nodes, versions, disks and certificates.

use std::sync::Arc;

use common::words::{bytes, clock};
use kagami_report::status::report::Node;
use maud::{Html, html};

use super::{Next, Page, Tone, answers, commands, list_of_findings, marked, or_not_known, table, text};
use crate::console::seen::{Contact, Seen};
use crate::status::headline;

const HEADINGS: [&str; 7] = ["Node", "Role", "State", "Address", "Version", "Disks", "Certificate ends"];

pub fn page(all: &[Arc<Seen>]) -> Page {
    let content = html! {
        @for seen in all {
            @let status = &seen.status;
            section.card {
                (overview(seen, false))
                @if let Some(facts) = &status.report {
                    @let rows = facts.nodes.iter().map(|node| row(node, status.at_ms));
                    (table(&format!("Nodes of {}", status.access.name), &HEADINGS, rows))
                    (answers::shown(&status.access.name, &status.answers(), Tone::Bad))
                }
            }
        }
    };
    Page::new("Clusters", all.iter().filter_map(|seen| seen.updated_ms()).min(), content)
}

pub fn overview(seen: &Seen, is_under_button: bool) -> Html {
    let status = &seen.status;
    let (tone, word) = match status.of_cluster.iter().map(|found| found.severity).max() {
        Some(severity) if severity.needs_attention() => (severity.into(), "needs attention"),
        _ if seen.contact != Contact::Brokers => (Tone::Warning, "needs attention"),
        _ if !status.is_healthy() => (Tone::Warning, "a mirror needs attention"),
        _ => (Tone::Good, "healthy"),
    };
    let next = Next::of_findings(&status.of_cluster, &status.access);
    html! {
        div.padded {
            div.row.apart { h2 { (status.access.name) } (marked(tone, word)) }
            @if seen.contact == Contact::Controllers {
                div.notice {
                    p { "The console reaches no broker, so it asks the controllers." }
                    @for error in &seen.broker_errors { p.quiet { (error) } }
                }
            }
            @if seen.contact != Contact::Refused {
                ul.summary { @for part in headline::summary(status) { li { (part) } } }
            }
            @for line in headline::below_summary(status) { p { (line) } }
            (list_of_findings(&status.of_cluster, is_under_button))
            @if !next.is_empty() { h3 { "Commands" } (commands(&next)) }
        }
    }
}

fn row(node: &Node, now_ms: i64) -> Vec<Html> {
    let (tone, state) =
        if node.trouble.is_some() { (Tone::Bad, "no answer") } else { (Tone::Good, "answers") };
    let without_tls = node.program.highest_level.map(|_| "no TLS".to_owned());
    let disks = html! {
        @for disk in &node.disks {
            div title=(disk.path) {
                @if let Some((used, free)) = disk.used_percent().zip(disk.free_bytes) {
                    progress max="100" value=(used) aria-label=(disk.path) {}
                    (used) " % full, " (bytes(free)) " free"
                } @else if disk.is_online { (or_not_known(None)) } @else { (marked(Tone::Bad, "offline")) }
            }
        }
        @if node.disks.is_empty() { (or_not_known(None)) }
    };
    vec![
        text(node.id.to_string()),
        text(node.role.name()),
        marked(tone, state),
        text(&node.address),
        or_not_known(node.program.version.clone()),
        disks,
        or_not_known(node.program.certificate_ends_ms.map(|at_ms| clock(at_ms, now_ms)).or(without_tls)),
    ]
}
