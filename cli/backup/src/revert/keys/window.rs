//! Turns the two bounds into offsets, and finds the stretches of the backup that hold the states around them.

use std::ops::Range;

use cli_support::failure::Failure;
use cli_support::window_bound::Bound;

use crate::committed::Log;
use crate::restore::timeline::{Reader, Stop, Stretch, Timeline};
use crate::revert::Job;

/// The timestamps of several producers are out of order by less than this.
const JITTER_MS: i64 = 2_000;
/// A record that arrives later than this after its timestamp has the time of an event.
const DELAY_MS: i64 = 60_000;

/// Of one partition.
pub struct Window {
    pub partition: usize,
    pub offsets: Range<i64>,
    pub before: Vec<Stretch>,
    /// The point of `before` ends here, and later points give the rest.
    pub point_end: i64,
    pub after: Vec<Stretch>,
    pub later: Vec<Stretch>,
    /// Those of `before` and `after`.
    pub log_starts: [i64; 2],
    /// The point of `after` ends here.
    pub covered_end: i64,
    /// The timestamps around one of its ends do not tell when their records were written.
    pub is_guessed: bool,
}

/// Finds the first record that reaches a time, among the records between two points.
#[derive(Default)]
struct Edge {
    /// Its offset and its timestamp.
    found: Option<(i64, i64)>,
    is_guessed: bool,
}

impl Edge {
    /// `is_old`: the record was written long after its timestamp.
    fn note(&mut self, time_ms: i64, (offset, timestamp_ms): (i64, i64), is_old: bool) {
        match self.found {
            Some((_, found_ms)) => {
                self.is_guessed |= !is_old && timestamp_ms < time_ms.min(found_ms.saturating_sub(JITTER_MS))
            }
            None if timestamp_ms >= time_ms => self.found = Some((offset, timestamp_ms)),
            None => self.is_guessed = is_old,
        }
    }
}

/// What Kafka had at the start of the command.
pub struct Present {
    pub time_ms: i64,
    pub offsets: Vec<Range<i64>>,
}

impl Window {
    /// `None`: no point covers it yet. A partition that the offsets of a bound do not name gets an empty window.
    pub async fn find(
        job: &Job,
        timeline: &Timeline<'_>,
        (partition, present): (usize, &Present),
    ) -> Result<Option<Window>, Failure> {
        let (stops, arguments, now) = (&timeline.stops, &job.arguments, &present.offsets[partition]);
        let end_of = |stop: usize| stops[stop].of_partition(partition).end;
        let mut window = Window {
            partition,
            offsets: 0..0,
            before: Vec::new(),
            point_end: 0,
            after: Vec::new(),
            later: Vec::new(),
            log_starts: [0; 2],
            covered_end: 0,
            is_guessed: false,
        };
        let mut found = Vec::new();
        for bound in [Some(&arguments.since), arguments.until.as_ref()] {
            let last = |fits: &dyn Fn(&Stop) -> bool| stops.iter().rposition(fits);
            let first = |fits: &dyn Fn(&Stop) -> bool| stops.iter().position(fits);
            // The offset, the last stop ahead of it, and the first stop that covers it.
            found.push(match bound {
                Some(Bound::Point(id)) => {
                    let lacks =
                        || Failure::refused(format!("the backup has no restore point {id} with this topic"));
                    let stop = first(&|it| it.point == *id).ok_or_else(lacks)?;
                    (end_of(stop), Some(stop), stop)
                }
                Some(Bound::Time(time_ms)) => {
                    let Some(next) = first(&|it| it.reaches(partition, *time_ms)) else { return Ok(None) };
                    let ahead = stops[..next].iter().rposition(|it| it.time_ms <= *time_ms);
                    let around = ahead.map_or(0, end_of)..end_of(next);
                    let stretches = timeline
                        .covering(ahead.map_or(0, |it| it + 1)..next + 1, partition, around.clone())
                        .await?;
                    let (mut reader, mut edge) = (Reader::new(&job.bucket, &stretches), Edge::default());
                    let scanning = reader.scan(around.clone(), drop, |row| {
                        let due_ms = row.timestamp_ms().saturating_add(DELAY_MS);
                        let is_old = ahead.is_some_and(|it| stops[it].reaches(partition, due_ms));
                        edge.note(*time_ms, (row.offset(), row.timestamp_ms()), is_old);
                    });
                    Box::pin(scanning).await?;
                    window.is_guessed |= edge.is_guessed;
                    (edge.found.map_or(around.end, |(offset, _)| offset), ahead, next)
                }
                Some(Bound::Offsets(all)) => {
                    let Some(&offset) = all.get(&partition) else { return Ok(Some(window)) };
                    if offset > now.end {
                        return Err(Failure::refused(format!(
                            "partition {partition} ends at offset {}, below {offset}",
                            now.end
                        )));
                    }
                    let ahead = last(&|it| it.of_partition(partition).end <= offset);
                    let exact = ahead.filter(|stop| end_of(*stop) == offset);
                    let Some(next) = exact.or(first(&|it| it.of_partition(partition).end > offset)) else {
                        return Ok(None);
                    };
                    (offset, ahead, next)
                }
                None => {
                    // DeleteRecords changes no end.
                    let covers = |it: &Stop| {
                        let saved = it.of_partition(partition);
                        saved.end >= now.end
                            && (saved.start >= now.start || it.reaches(partition, present.time_ms))
                    };
                    let Some(next) = last(&|it| covers(it) && it.of_partition(partition).end == now.end)
                        .or(first(&covers))
                    else {
                        return Ok(None);
                    };
                    (now.end, None, next)
                }
            });
        }
        let [(start, ahead, _), (end, _, behind)] = found[..] else { return Ok(None) };
        if start > end || ahead > Some(behind) {
            return Err(Failure::usage("--since must be earlier than --until"));
        }
        if let Some(stop) = ahead {
            if stops[stop].offsets.len() != present.offsets.len() {
                return Err(Failure::refused(
                    "the topic has gained partitions since the start of the window, so its keys have moved. Restore it \
                     under another name, with `kagami restore --at TIME --topic NAME --as NAME`",
                ));
            }
            let offsets = stops[stop].of_partition(partition);
            (window.point_end, window.log_starts[0]) = (offsets.end, offsets.start);
            window.before.push(Stretch { topic: timeline.load(stop).await?, partition, offsets });
        }
        let next = ahead.map_or(0, |stop| stop + 1)..stops.len();
        window.before.extend(timeline.covering(next, partition, window.point_end..start).await?);
        window.log_starts[1] = stops[behind].of_partition(partition).start;
        window.after.push(Stretch { topic: timeline.load(behind).await?, partition, offsets: 0..end });
        window.later = timeline.covering(behind..stops.len(), partition, end..i64::MAX).await?;
        Ok(Some(Window { offsets: start..end, covered_end: end_of(behind), ..window }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_is_guessed_only_if_a_wrong_timestamp_could_move_it() {
        // The time is 100 s, and the timestamps below 10 s are those of events.
        let edge = |seconds: &[i64]| {
            let mut edge = Edge::default();
            (0..).zip(seconds).for_each(|(offset, it)| edge.note(100_000, (offset, it * 1_000), *it < 10));
            (edge.found.map(|(offset, _)| offset), edge.is_guessed)
        };
        assert_eq!(edge(&[98, 100, 99, 101]), (Some(1), false));
        assert_eq!(edge(&[1, 98, 100, 1]), (Some(2), false));
        assert_eq!(edge(&[98, 104, 99]), (Some(1), true));
        assert_eq!(edge(&[98, 1, 101]), (Some(2), true));
        assert_eq!(edge(&[1]), (None, true));
    }
}
