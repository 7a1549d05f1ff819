//! PURE: the table of the mirrored partitions and their states. The filter is part of the URL, so it can be shared.

use kagami_report::status::mirror::Kind;
use kagami_report::vocabulary;
use maud::{Html, html};

use super::causes::Causes;
use super::{Answer, Page, Paging, Tone, Wish, address, marked, or_not_known, table};
use crate::admin::gather::{DescribedPartition, not_negative};
use crate::words::{clock, count, duration_ms, number};

const STATES: [&str; 7] = ["MIRRORING", "PUSHING", "FAILED", "PREPARING", "STOPPING", "STOPPED", "UNKNOWN"];
const HEADINGS: [&str; 8] =
    ["Partition", "Mirror", "State", "Since", "Lag in records", "Behind", "Next retry", "Reason"];

pub fn page(answers: &[Answer<DescribedPartition>], hides_topics: bool, wish: &Wish, now_ms: i64) -> Page {
    let fits = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
    let answers: Vec<_> = answers.iter().filter(|answer| fits(&wish.cluster, &answer.cluster)).collect();
    let chosen: Vec<_> = answers
        .iter()
        .flat_map(|answer| answer.rows.iter().flatten().map(|row| (answer.cluster.as_str(), row)))
        .filter(|(_, row)| fits(&wish.mirror, &row.mirror) && fits(&wish.state, &row.state))
        .filter(|(_, row)| row.topic.contains(&wish.topic))
        .collect();
    let paging = Paging::of(chosen.len(), wish.page);
    let link = |page: &str| {
        let Wish { cluster, mirror, state, topic, .. } = wish;
        address(
            "/partitions",
            &[("cluster", cluster), ("mirror", mirror), ("state", state), ("topic", topic), ("page", page)],
        )
    };
    let shown = paging.shown(&chosen);
    let causes = Causes::of(&chosen, shown);
    let rows = html! { @for one in shown { (row(one.0, one.1, &causes.cell(*one), now_ms)) } };
    let content = html! {
        @if hides_topics { p.notice { "Topics on which you lack the permission DESCRIBE are left out." } }
        div.stack { @for answer in &answers { (answer.trouble()) } (causes.list()) }
        div.card {
            (filter(wish))
            (table("Partitions", &HEADINGS, rows))
            (paging.footer(&count(chosen.len(), "partition"), &link))
        }
    };
    Page { has_input: true, ..Page::new("Partitions", Some(now_ms), content) }
}

fn filter(wish: &Wish) -> Html {
    html! {
        form.padded.row action="/partitions" data-keep="filter" {
            input type="hidden" name="cluster" value=(wish.cluster);
            input type="hidden" name="mirror" value=(wish.mirror);
            label { "Topic contains" input type="search" name="topic" value=(wish.topic); }
            label {
                "State"
                select name="state" {
                    option value="" { "all" }
                    @for state in STATES { option selected[state == wish.state] { (state) } }
                }
            }
            button { "Show" }
        }
    }
}

fn row(cluster: &str, row: &DescribedPartition, reason: &str, now_ms: i64) -> Html {
    let tone = match &*row.state {
        "FAILED" => Tone::Bad,
        _ if row.writable => Tone::Note,
        _ if row.lag >= 0 => Tone::Good,
        _ => Tone::Warning,
    };
    // The state alone would say that records flow.
    let state = match &*row.state {
        "MIRRORING" if row.shows_pause() => vocabulary::state(Kind::Paused),
        "MIRRORING" if row.source_silent => vocabulary::state(Kind::Silent),
        "FAILED" if row.push.is_some() => vocabulary::state(Kind::PushFailed),
        "STOPPED" if row.writable => vocabulary::state(Kind::Writable),
        state => state,
    };
    html! {
        tr {
            th scope="row" { (row.topic) @if row.partition >= 0 { "-" (row.partition) } }
            td { (row.mirror) " at " (cluster) }
            td { (marked(tone, state)) }
            td { (or_not_known(row.since_ms.map(|since| clock(since, now_ms)))) }
            @if let Some(push) = &row.push {
                td { (or_not_known(not_negative(push.lag).map(number))) }
                td { "writable here" }
            } @else if row.writable { td colspan="2" { "writable here" } } @else {
                td { (or_not_known(not_negative(row.lag).map(number))) }
                td { (or_not_known(row.complete_ms_ago.map(duration_ms))) }
            }
            td {
                @if let Some(at_ms) = row.next_retry_ms {
                    "in " (duration_ms(at_ms - now_ms)) ", after attempt " (row.attempt)
                }
            }
            td.wraps { (reason) }
        }
    }
}
