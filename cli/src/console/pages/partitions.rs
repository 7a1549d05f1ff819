//! PURE: the table of the mirrored partitions and their states. The filter is part of the URL, so it can be shared.

use common::words::{clock, count, duration_ms, number};
use kagami_mirror::topics::partitions::{DescribedPartition, not_negative};
use kagami_report::status::mirror::Kind;
use kagami_report::vocabulary;
use maud::{Html, html};

use super::causes::Causes;
use super::{Answer, Page, Paging, Tone, Wish, address, marked, or_not_known, search, table, text, wrapping};

const STATES: [&str; 7] = ["MIRRORING", "PUSHING", "FAILED", "PREPARING", "STOPPING", "STOPPED", "UNKNOWN"];
const HEADINGS: [&str; 9] =
    ["Partition", "Mirror", "State", "Since", "Source offset", "Offset here", "Lag", "Behind", "Reason"];

pub fn page(answers: &[Answer<DescribedPartition>], hides_topics: bool, wish: &Wish, now_ms: i64) -> Page {
    let fits = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
    let answers: Vec<_> = answers.iter().filter(|answer| fits(&wish.cluster, &answer.cluster)).collect();
    let is_sought = search(&wish.topic);
    let chosen: Vec<_> = answers
        .iter()
        .flat_map(|answer| answer.rows.iter().flatten().map(|row| (answer.cluster.as_str(), row)))
        .filter(|(_, row)| fits(&wish.mirror, &row.mirror) && fits(&wish.state, &row.state))
        .filter(|(_, row)| is_sought(&name(row)))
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
    let rows = shown.iter().map(|one| row(one.0, one.1, &causes.cell(*one), now_ms));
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
            label { "Partition contains" input type="search" name="topic" value=(wish.topic); }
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

/// A topic that waits to be created has no partitions yet.
fn name(row: &DescribedPartition) -> String {
    if row.partition < 0 { row.topic.clone() } else { format!("{}-{}", row.topic, row.partition) }
}

/// The offsets at both sites, the lag in records, and the time.
fn figures(row: &DescribedPartition) -> [Html; 4] {
    let known = |value: i64| or_not_known(not_negative(value).map(number));
    let writable = || text("writable here");
    match &row.push {
        Some(push) => {
            let end =
                if push.lag >= 0 && push.pushed_offset >= 0 { push.pushed_offset + push.lag } else { -1 };
            [known(push.kafka_end), known(end), known(push.lag), writable()]
        }
        None if row.writable => {
            let copied = row.last_mirrored_offset.map(|offset| format!("{} at the failover", number(offset)));
            [known(-1), or_not_known(copied), writable(), text("")]
        }
        None => {
            // Without a lag, the source has not reported lately, and can have gone on.
            let at_least =
                |value: Option<i64>| or_not_known(value.map(|value| format!("at least {}", number(value))));
            let (source, lag) = match row.lag {
                0.. => (known(row.source_offset), known(row.lag)),
                _ => (
                    at_least(not_negative(row.source_offset)),
                    at_least(row.last_known_lag().filter(|lag| *lag > 0)),
                ),
            };
            [source, known(row.destination_offset), lag, or_not_known(row.complete_ms_ago.map(duration_ms))]
        }
    }
}

fn row(cluster: &str, row: &DescribedPartition, reason: &str, now_ms: i64) -> Vec<Html> {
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
    let retry = row.next_retry_ms.map(|at_ms| {
        format!(" (next retry in {}, after attempt {})", duration_ms(at_ms - now_ms), row.attempt)
    });
    let reason = reason.to_owned() + &retry.unwrap_or_default();
    let since = or_not_known(row.since_ms.map(|since| clock(since, now_ms)));
    let head = [text(name(row)), text(format!("{} at {cluster}", row.mirror)), marked(tone, state), since];
    let reason = if reason.is_empty() { text("") } else { wrapping(text(reason)) };
    head.into_iter().chain(figures(row)).chain([reason]).collect()
}
