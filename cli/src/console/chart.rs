//! PURE: how far a mirror was behind, as memory holds it and as SVG. The line has a gap where nothing is known.
//! Labels name the drills, pauses and changes of sides, which explain most gaps and peaks.

use std::collections::VecDeque;

use common::metadata::commands::is_release;
use common::words::{duration_ms, rfc3339};
use maud::{Html, html};
use protocol::mirror::mirror_commands::HistoryEntry;

const WIDTH: i64 = 900;
const HEIGHT: i64 = 200;
/// A look at a cluster with a broker that hangs takes 2 s. A longer time without a value is a gap.
const LONGEST_LOOK_MS: i64 = 3_000;
/// The top of the scale is the first of these values that fits. Each has a round half.
const TOPS_SECONDS: [i64; 12] = [2, 4, 10, 20, 60, 120, 600, 1_200, 3_600, 7_200, 21_600, 86_400];
/// A chart shows the newest labels, in some lines so that neighbours do not overlap.
const MOST_LABELS: usize = 20;
const LABEL_LINES: [u8; 4] = [12, 26, 40, 54];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub length_ms: i64,
    step_ms: i64,
}

pub const SHORT: Span = Span { length_ms: 900_000, step_ms: 1_000 };
pub const LONG: Span = Span { length_ms: 86_400_000, step_ms: 10_000 };

/// A time, and how far the copy was behind then.
type Point = (i64, Option<i64>);

#[derive(Clone, Debug, Default)]
pub struct Series {
    short: VecDeque<Point>,
    long: VecDeque<Point>,
    /// Oldest first, each with its time.
    labels: Vec<(i64, &'static str)>,
}

fn label(entry: &HistoryEntry) -> Option<&'static str> {
    Some(match entry.verb.as_str() {
        _ if entry.ends_drill => "drill ends",
        "drill" => "drill",
        "pause" => "pause",
        "resume" => "resume",
        verb @ ("failover" | "remove") if is_release(verb, entry.released.as_deref()) => "failover",
        "switchover" => "switchover",
        "failback" => "failback",
        "undo" => "undo",
        _ => return None,
    })
}

/// One point for each step. The point keeps the largest value, so that no peak is lost.
fn add(points: &mut VecDeque<Point>, step_ms: i64, (at_ms, value): Point) {
    match points.back_mut() {
        Some((last_ms, last)) if *last_ms / step_ms == at_ms / step_ms => *last = value.max(*last),
        _ => points.push_back((at_ms, value)),
    }
}

impl Series {
    pub fn push(&mut self, at_ms: i64, behind_ms: Option<i64>) {
        for (points, span) in [(&mut self.short, SHORT), (&mut self.long, LONG)] {
            // Also after the clock was set back.
            points.retain(|(then_ms, _)| (at_ms - span.length_ms..=at_ms).contains(then_ms));
            add(points, span.step_ms, (at_ms, behind_ms));
        }
    }

    /// `entries` are the history of the mirror.
    pub fn take_history<'a>(&mut self, entries: impl Iterator<Item = &'a HistoryEntry>) {
        self.labels.clear();
        let mut is_paused = false;
        for (at_ms, label) in entries.filter_map(|entry| Some((entry.at_ms, label(entry)?))) {
            // A script may repeat a pause or a resume, and a switchover makes an entry for each of its steps.
            let is_repeated = match label {
                "pause" | "resume" => std::mem::replace(&mut is_paused, label == "pause") == is_paused,
                _ => self.labels.last().is_some_and(|last| last.1 == label && at_ms - last.0 < LONG.step_ms),
            };
            is_paused &= label != "failover";
            self.labels.extend((!is_repeated).then_some((at_ms, label)));
        }
    }

    /// Each with its place, in percent of the width.
    fn labels(&self, span: Span, now_ms: i64) -> Vec<(f64, i64, &'static str)> {
        let begin_ms = now_ms - span.length_ms;
        let within = self.labels.iter().filter(|(at_ms, _)| *at_ms >= begin_ms);
        let percent = |at_ms: i64| (at_ms.min(now_ms) - begin_ms) as f64 * 100.0 / span.length_ms as f64;
        let mut all = Vec::from_iter(within.map(|(at_ms, label)| (percent(*at_ms), *at_ms, *label)));
        all.split_off(all.len().saturating_sub(MOST_LABELS))
    }

    /// The stretches without a gap, as pairs of x and value.
    fn stretches(&self, span: Span, now_ms: i64) -> Vec<Vec<(i64, i64)>> {
        let (begin_ms, step_ms) = (now_ms - span.length_ms, span.length_ms / WIDTH);
        let mut points = VecDeque::new();
        let kept = if span == SHORT { &self.short } else { &self.long };
        kept.iter()
            .filter(|(at_ms, _)| *at_ms >= begin_ms)
            .for_each(|point| add(&mut points, step_ms, *point));
        let joins = |one: &Point, next: &Point| {
            one.1.is_some() && next.1.is_some() && next.0 - one.0 <= LONGEST_LOOK_MS.max(2 * step_ms)
        };
        let place = |(at_ms, value): &Point| Some(((at_ms - begin_ms + step_ms / 2) / step_ms, (*value)?));
        points
            .make_contiguous()
            .chunk_by(joins)
            .filter_map(|stretch| stretch.iter().map(place).collect())
            .collect()
    }
}

pub fn draw(series: &Series, span: Span, now_ms: i64) -> Html {
    let stretches = series.stretches(span, now_ms);
    let highest = stretches.iter().flatten().map(|(_, value)| *value).max();
    let fitting = TOPS_SECONDS.into_iter().map(|top| top * 1_000).find(|top| Some(*top) >= highest);
    let top = fitting.or(highest).unwrap_or(1);
    let (mut line, mut area) = (String::new(), String::new());
    for stretch in &stretches {
        let corners =
            stretch.iter().map(|(x, value)| format!("{x},{}", HEIGHT - value.saturating_mul(HEIGHT) / top));
        let corners = corners.collect::<Vec<_>>().join(" ");
        // With "h0" a single point shows as a dot.
        line += &format!("M{corners}h0");
        area += &format!("M{corners}V{HEIGHT}H{}Z", stretch.first().map_or(0, |(x, _)| *x));
    }
    let length = duration_ms(span.length_ms);
    let labels = series.labels(span, now_ms);
    let mut words = match highest {
        Some(highest) => format!("The highest known value of the last {length} is {}.", duration_ms(highest)),
        None => format!("No value of the last {length} is known."),
    };
    for (_, at_ms, label) in &labels {
        words += &format!(" At {}: {label}.", &rfc3339(*at_ms)[11..16]);
    }
    let times = [3, 2, 1, 0].map(|thirds| rfc3339(now_ms - span.length_ms * thirds / 3)[11..16].to_owned());
    html! {
        div.chart role="img" aria-label=(words) {
            div.scale { span { (duration_ms(top)) } span { (duration_ms(top / 2)) } span { "0" } }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                path.grid d={ @for y in [0, HEIGHT / 2, HEIGHT] { "M0," (y) "H" (WIDTH) } } {}
                path.area d=(area) {}
                path.line d=(line) {}
            }
            // Text in the first picture would be stretched with it.
            svg.labels aria-hidden="true" {
                @for ((percent, _, label), y) in labels.iter().zip(LABEL_LINES.iter().cycle()) {
                    @let x = format!("{percent:.1}%");
                    @let (side, shift) = if *percent > 50.0 { ("end", -4) } else { ("start", 4) };
                    line x1=(x) x2=(x) y1="0" y2="100%" {}
                    text x=(x) y=(y) dx=(shift) text-anchor=(side) { (label) }
                }
            }
            div.times { @for time in &times { span { (time) } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_known_is_a_gap_and_never_zero() {
        let mut series = Series::default();
        for (second, value) in [(1, Some(1_000)), (2, Some(2_000)), (3, None), (4, Some(500)), (60, Some(0))]
        {
            series.push(second * 1_000, value);
        }
        let svg = draw(&series, SHORT, 900_000).into_string();
        assert!(svg.contains(r#"class="line" d="M1,100 2,0h0M4,150h0M60,200h0""#), "{svg}");
        let empty = draw(&Series::default(), LONG, 0).into_string();
        assert!(empty.contains(r#"class="line" d="""#) && empty.contains("No value"), "{empty}");
    }

    #[test]
    fn drills_pauses_and_changes_of_sides_are_labelled_once() {
        let verbs = "add drill resume pause pause resume failover failback switchover switchover";
        let entries = verbs.split(' ').zip(0..).map(|(verb, index)| HistoryEntry {
            verb: verb.into(),
            at_ms: 450_000 + index * 1_000,
            ..Default::default()
        });
        let mut series = Series::default();
        series.take_history(Vec::from_iter(entries).iter());
        let labels = Vec::from_iter(series.labels(SHORT, 900_000).into_iter().map(|(.., label)| label));
        assert_eq!(labels, ["drill", "pause", "resume", "failover", "failback", "switchover"]);
        let svg = draw(&series, SHORT, 900_000).into_string();
        assert!(svg.contains(r#"<text x="50.1%" y="12" dx="-4" text-anchor="end">drill</text>"#), "{svg}");
        assert!(svg.contains("At 00:07: drill.") && series.labels(SHORT, 2_000_000).is_empty(), "{svg}");
    }

    #[test]
    fn the_long_chart_keeps_a_peak_and_memory_forgets_after_a_day() {
        let mut series = Series::default();
        (0..2_000)
            .for_each(|second| series.push(second * 1_000, Some(if second == 13 { 50_000 } else { 1 })));
        assert_eq!((series.short.len(), series.long.len()), (901, 200));
        assert!(draw(&series, LONG, 2_000_000).into_string().contains("is 50 s."));
        series.push(2_000_000 + LONG.length_ms, None);
        assert_eq!((series.short.len(), series.long.len()), (1, 1));
    }
}
