//! PURE: a survey as tables, which the command and the console share.

use cli_support::admin::printable;
use common::words::{count, number};
use kagami_mirror::status::group_survey::{Arrival, Figure, Side, Survey};

pub const UNKNOWN: &str = "unknown";
const NOTHING: &str = "-";
pub const MEMBER_HEADINGS: [&str; 4] = ["cluster", "member", "client", "host"];

/// A client chooses the text. An empty cell would shift the columns.
pub fn name(text: &str) -> String {
    if text.is_empty() { "\"\"".to_owned() } else { printable(text) }
}

fn cell(figure: Figure) -> String {
    match figure {
        Figure::Unknown => UNKNOWN.to_owned(),
        Figure::Nothing => NOTHING.to_owned(),
        Figure::Is(value) => value.to_string(),
    }
}

pub fn arrival_word(arrival: Arrival) -> &'static str {
    match arrival {
        Arrival::Missing => "NO",
        Arrival::Unknown => UNKNOWN,
        Arrival::Arrived => "yes",
        Arrival::NotExpected => NOTHING,
    }
}

/// `None`: no topic has failed over.
pub fn summary(survey: &Survey) -> Option<String> {
    let [missing, unknown, arrived] =
        [Arrival::Missing, Arrival::Unknown, Arrival::Arrived].map(|arrival| survey.count(arrival));
    let here = &survey.here;
    let mut parts = vec![format!("{} of {}", number(arrived), count(missing + unknown + arrived, "group"))];
    parts.extend((missing > 0).then(|| format!("Not arrived: {}", number(missing))));
    parts.extend((unknown > 0).then(|| format!("Not known: {}", number(unknown))));
    parts.extend((!here.is_whole).then(|| "There may be more groups".to_owned()));
    survey
        .has_failed_over()
        .then(|| format!("Arrived at {} since the failover: {}.", here.name, parts.join(". ")))
}

/// The headings of `figures`.
pub fn figure_headings(survey: &Survey) -> &'static [&'static str] {
    const ALL: &[&str] = &["members", "offset", "lag", "source-members", "source-offset", "source-lag"];
    &ALL[..3 * survey.sides().count()]
}

pub fn figures(survey: &Survey, id: &str) -> Vec<String> {
    let of_side = |side: &Side| {
        let total = side.total(id);
        [side.member_count(id), total.offset, total.lag]
    };
    survey.sides().flat_map(of_side).map(cell).collect()
}

pub fn partition_headings(survey: &Survey) -> &'static [&'static str] {
    const ALL: &[&str] = &["topic", "partition", "offset", "lag", "source-offset", "source-lag"];
    &ALL[..2 + 2 * survey.sides().count()]
}

pub fn partition_rows(survey: &Survey, id: &str) -> Vec<Vec<String>> {
    let rows = survey.partitions(id).into_iter().map(|(topic, partition)| {
        let positions = survey.sides().map(|side| side.position(id, topic, partition));
        let figures = positions.flat_map(|position| [position.offset, position.lag]).map(cell);
        [name(topic), partition.to_string()].into_iter().chain(figures).collect()
    });
    rows.collect()
}

pub fn member_rows(survey: &Survey, id: &str) -> Vec<Vec<String>> {
    let rows = survey.sides().flat_map(|side| {
        let members = side.members(id).unwrap_or_default().iter();
        members.map(move |one| vec![side.name.clone(), name(&one.id), name(&one.client_id), name(&one.host)])
    });
    rows.collect()
}

/// One sentence for each side, and one for the arrival.
pub fn sentences(survey: &Survey, id: &str) -> Vec<String> {
    let of_side = |side: &Side| {
        let text = match (side.groups.get(id), side.is_whole) {
            (None, true) => "no such group".to_owned(),
            (None, false) => UNKNOWN.to_owned(),
            (Some(group), _) => {
                let members = group.members.as_ref().map(|members| count(members.len(), "member"));
                let members = members.unwrap_or_else(|| format!("members {UNKNOWN}"));
                let state = group.state.as_deref().map(|state| format!(", {state}")).unwrap_or_default();
                printable(&format!("{} group{state}, {members}", group.kind))
            }
        };
        format!("At {}: {text}.", side.name)
    };
    let arrival = match survey.arrival(id) {
        Arrival::Missing => {
            Some("NOT ARRIVED: the group has no member here, and no offset beyond the failover.")
        }
        Arrival::Unknown => Some("It is not known whether the group has arrived since the failover."),
        Arrival::Arrived => Some("The group has arrived since the failover."),
        Arrival::NotExpected => None,
    };
    survey.sides().map(of_side).chain(arrival.map(str::to_owned)).collect()
}
