//! PURE: the groups of a mirror on both sides, and one group with its partitions and members.

use common::words::{count, number, quoted};
use kagami_mirror::status::group_survey::{Arrival, Side, Survey};
use kagami_report::status::command::Access;
use maud::{Html, html};

use super::{Next, Page, Paging, Tone, Wish, address, commands, marked, search, table, text, wrapping};
use crate::console::surveys::Surveyed;
use crate::group::show;

/// The page of one group shows so many partitions, and so many members.
const MOST_ROWS: usize = 500;
const NOT_ARRIVED: &str = "not-arrived";

/// A mirror, or a cluster that has none.
#[derive(Clone)]
pub struct Place {
    pub cluster: Access,
    pub mirror: Option<String>,
}

impl Place {
    fn address(&self, path: &str, more: &[(&str, &str)]) -> String {
        let own =
            [("cluster", self.cluster.name.as_str()), ("mirror", self.mirror.as_deref().unwrap_or_default())];
        address(path, &[&own[..], more].concat())
    }

    fn label(&self) -> String {
        let cluster = &self.cluster.name;
        self.mirror.as_ref().map_or_else(|| cluster.clone(), |mirror| format!("Mirror {mirror} at {cluster}"))
    }

    fn describe_command(&self, id: &str) -> Next {
        let mirror = self.mirror.as_deref().map(|mirror| format!(" --mirror {}", quoted(mirror)));
        let (flags, mirror) = (&self.cluster.flags, mirror.unwrap_or_default());
        let command = format!("group describe {flags}{mirror} -- {}", quoted(id));
        Next::new(command, "all partitions and members")
    }
}

pub fn page(places: &[Place], place: &Place, surveyed: &Surveyed, wish: &Wish) -> Page {
    let content = html! {
        @if places.len() > 1 {
            p.row {
                @for other in places {
                    @let current = (other.label() == place.label()).then_some("true");
                    a href=(other.address("/groups", &[])) aria-current=[current] { (other.label()) }
                }
            }
        }
        (warnings(place, surveyed))
        @if let Ok(survey) = &surveyed.survey { (list(place, survey, wish)) }
    };
    Page { has_input: true, ..Page::new("Groups", Some(surveyed.at_ms), content) }
}

fn warnings(place: &Place, surveyed: &Surveyed) -> Html {
    let warnings: Vec<String> = match &surveyed.survey {
        Ok(survey) => survey.sides().filter_map(Side::warning).collect(),
        Err(why) => vec![format!("Nothing is known of {}: {why}.", place.cluster.name)],
    };
    html! { div.stack { @for warning in &warnings { p.notice { (marked(Tone::Warning, warning)) } } } }
}

fn list(place: &Place, survey: &Survey, wish: &Wish) -> Html {
    let fits = |arrival: Arrival| wish.state != NOT_ARRIVED || arrival < Arrival::Arrived;
    let is_sought = search(&wish.name);
    let chosen: Vec<_> = survey.rows.iter().filter(|(arrival, id)| fits(*arrival) && is_sought(id)).collect();
    let paging = Paging::of(chosen.len(), wish.page);
    let link = |page: &str| {
        place.address("/groups", &[("name", &wish.name), ("state", &wish.state), ("page", page)])
    };
    let first: &[&str] = if survey.has_failed_over() { &["group", "arrived"] } else { &["group"] };
    let headings = [first, show::figure_headings(survey)].concat();
    let rows = paging.shown(&chosen).iter().map(|(arrival, id)| row(place, survey, *arrival, id));
    let is_done =
        survey.here.is_whole && survey.rows.first().is_none_or(|(arrival, _)| *arrival >= Arrival::Arrived);
    html! {
        section.card {
            div.padded {
                h2 {
                    (place.label())
                    @if let Some(source) = &survey.source { span.quiet { " · source: " (source.name) } }
                }
                @if let Some(summary) = show::summary(survey) {
                    p.headline { (marked(if is_done { Tone::Good } else { Tone::Warning }, &summary)) }
                }
                p.quiet { "Offset and lag are sums over the partitions in which a group has committed." }
            }
            (filter(place, survey, wish))
            (table("Groups", &headings, rows))
            (paging.footer(&count(chosen.len(), "group"), &link))
        }
    }
}

fn filter(place: &Place, survey: &Survey, wish: &Wish) -> Html {
    let has_failed_over = survey.has_failed_over();
    html! {
        form.padded.row action="/groups" data-keep={ (place.label()) " " (u8::from(has_failed_over)) } {
            input type="hidden" name="cluster" value=(place.cluster.name);
            input type="hidden" name="mirror" value=(place.mirror.as_deref().unwrap_or_default());
            label { "Group contains" input type="search" name="name" value=(wish.name); }
            @if has_failed_over {
                label {
                    "Arrival"
                    select name="state" {
                        option value="" { "all" }
                        option value=(NOT_ARRIVED) selected[wish.state == NOT_ARRIVED] { "not arrived" }
                    }
                }
            }
            button { "Show" }
        }
    }
}

fn row(place: &Place, survey: &Survey, arrival: Arrival, id: &str) -> Vec<Html> {
    let word = show::arrival_word(arrival);
    let tone = match arrival {
        Arrival::Missing => Some(Tone::Bad),
        Arrival::Unknown => Some(Tone::Warning),
        Arrival::Arrived => Some(Tone::Good),
        Arrival::NotExpected => None,
    };
    let name = wrapping(html! { a href=(place.address("/group", &[("name", id)])) { (show::name(id)) } });
    let arrival =
        survey.has_failed_over().then(|| tone.map_or_else(|| text(word), |tone| marked(tone, word)));
    [name].into_iter().chain(arrival).chain(cells(&show::figures(survey, id))).collect()
}

fn cells(texts: &[String]) -> Vec<Html> {
    texts
        .iter()
        .map(|it| {
            if it == show::UNKNOWN {
                html! { span.quiet { (it) } }
            } else {
                text(it)
            }
        })
        .collect()
}

pub fn one(place: &Place, surveyed: &Surveyed, id: &str) -> Page {
    let content = html! {
        (warnings(place, surveyed))
        @if let Ok(survey) = &surveyed.survey {
            section.card {
                div.padded {
                    h2.wraps { (show::name(id)) }
                    div { @for sentence in show::sentences(survey, id) { p { (sentence) } } }
                }
                (rows("Partitions", show::partition_headings(survey), &show::partition_rows(survey, id)))
                (rows("Members", &show::MEMBER_HEADINGS, &show::member_rows(survey, id)))
                div.padded {
                    (commands(&[place.describe_command(id)]))
                    p { a href=(place.address("/groups", &[])) { "All groups" } }
                }
            }
        }
    };
    Page::new("Group", Some(surveyed.at_ms), content)
}

fn rows(label: &str, headings: &[&str], all: &[Vec<String>]) -> Html {
    let shown = all.iter().take(MOST_ROWS).map(|texts| cells(texts));
    html! {
        @if !all.is_empty() { (table(label, headings, shown)) }
        @if all.len() > MOST_ROWS { p.padded.quiet { (label) ": the first " (MOST_ROWS) " of " (number(all.len())) } }
    }
}
