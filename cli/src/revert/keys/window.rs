//! Turns the two bounds into offsets, and finds the stretches of the backup that hold the states around them.

use std::ops::Range;
use std::time::Duration;

use broker::tier::points::reading::interval_ms;
use broker::tier::points::rebuild::find;
use tokio::time::sleep;

use crate::backup::has_stopped;
use crate::committed::Log;
use crate::failure::Failure;
use crate::points::failures::unread;
use crate::points::reading::Judged;
use crate::restore::bucket::Bucket;
use crate::restore::timeline::{Reader, Stop, Stretch, Timeline};
use crate::revert::Job;
use crate::status::observe::now_ms;
use crate::terminal::Progress;
use crate::window_bound::Bound;

const PAUSE: Duration = Duration::from_secs(1);
/// A point may wait for its uploads.
const SLACK_MS: i64 = 30_000;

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
                    (Box::pin(first_reaching(&job.bucket, &stretches, around, *time_ms)).await?, ahead, next)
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
        Ok(Some(Window { offsets: start..end, ..window }))
    }
}

/// The first record among these offsets that reaches the time, or else their end.
async fn first_reaching(
    bucket: &Bucket,
    stretches: &[Stretch],
    offsets: Range<i64>,
    time_ms: i64,
) -> Result<i64, Failure> {
    let (mut reader, mut from, mut found) = (Reader::new(bucket, stretches), offsets.start, None);
    while found.is_none()
        && let Some(piece) = Box::pin(reader.piece_from(from)).await?
    {
        piece.each(drop, |row| found = found.or((row.timestamp_ms() >= time_ms).then(|| row.offset())))?;
        from = piece.offsets.end;
    }
    Ok(found.unwrap_or(offsets.end))
}

/// Returns when the store has a newer point.
pub async fn await_point(job: &Job, judged: &Judged) -> Result<(), Failure> {
    let (store, newest, mut progress) = (job.bucket.objects.store(), &judged.newest, Progress::begin());
    let interval_ms = Box::pin(interval_ms(store, &newest.name)).await.map_err(unread)?;
    let due_ms = newest
        .summary
        .written_ms
        .saturating_add_unsigned(interval_ms.saturating_mul(2))
        .saturating_add(SLACK_MS);
    loop {
        let is_running = now_ms() < due_ms && !has_stopped(store).await.map_err(unread)?;
        if Box::pin(find(store, job.arguments.owner.as_deref(), None)).await.map_err(unread)?.name
            != newest.name
        {
            return Ok(());
        } else if !is_running {
            return Err(Failure::refused(
                "no restore point covers the window yet, and the backup does not seem to run. Run your `kagami backup \
                 run` with --once, and repeat this command. Nothing was changed",
            ));
        }
        progress.show("Waiting for the backup's next restore point, which must cover the window.");
        sleep(PAUSE).await;
    }
}
