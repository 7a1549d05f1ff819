//! PURE: the last known facts of a mirror that no broker reports now. Nothing here may pass for the present, so the
//! readiness check, the lag and a synchronous mirror's promise to lose nothing are left out.

use common::words::{clock, duration_ms};
use kagami_report::status::mirror::MirrorStatus;
use maud::{Html, html};

use super::now::restore_outlook;
use super::{Tone, address, facts, marked};
use crate::console::seen::{Contact, Seen};
use crate::status::headline;

/// Whether the pages offer a failover: it could change something, and the mirror feeds no backup.
pub fn offers_failover(mirror: &MirrorStatus) -> bool {
    mirror.backup.is_none()
        && (!mirror.is_known || mirror.read_only().next().is_some() || mirror.described.drill.is_some())
}

pub fn not_known(here: &str) -> String {
    format!("NOT KNOWN: no broker of {here} reports")
}

pub fn lead(seen: &Seen, mirror: &MirrorStatus, may_act: bool) -> Html {
    let (here, now_ms) = (&seen.status.access.name, seen.status.at_ms);
    let mut rows =
        vec![("state then", headline::headline(mirror)), ("partitions then", headline::counts(mirror))];
    rows.retain(|(_, text)| !text.is_empty());
    let preview = address("/failover", &[("cluster", here), ("mirror", &mirror.name)]);
    html! {
        div.padded {
            h2.label { "Mirror " strong { (mirror.name) } " · " (mirror.source_name()) " → " (here) }
            p.headline aria-live="polite" aria-atomic="true" {
                (marked(Tone::Warning, &not_known(here)))
            }
            @if mirror.is_known {
                p.figure { "Last known " (duration_ms((now_ms - mirror.at_ms).max(0))) " ago, at " (clock(mirror.at_ms, now_ms)) }
                div.quiet { (facts(&rows)) }
            } @else {
                p { "The controllers list this mirror. No earlier state is known." }
            }
        }
        (restore_outlook(mirror, &seen.status.access, None))
        @if offers_failover(mirror) {
            div.padded.outlook {
                h3 { "If you fail over now" }
                @if seen.contact == Contact::Controllers {
                    p { "The controllers answer, and can accept the failover. It finishes when the brokers are back." }
                } @else {
                    p { "A broker or the controllers must answer first. The preview keeps trying." }
                }
                p { "It is not known which records are missing. Check " (mirror.source_name()) " first: it may be healthy." }
                div.row {
                    @if may_act { a.button href=(preview) { "Fail over …" } } @else { a href=(preview) { "The whole preview" } }
                }
            }
        }
    }
}
