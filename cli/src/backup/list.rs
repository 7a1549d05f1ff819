//! `kagami backup list`: what can be restored, and as of when.

use std::collections::{BTreeMap, BTreeSet};

use broker_tier::moment::{Moment, is_saved};
use broker_tier::points::reading::{ReadError, StoredPoint};
use broker_tier::points::wipes::is_deleted_at_source;
use broker_tier::reader::history::History as Log;
use broker_tier::store::{Store, StoreError};
use clap::Args;
use cli_backup::points::failures::unread;
use cli_backup::points::history::Point;
use cli_backup::points::is_restorable;
use cli_backup::points::judge::Incident;
use cli_backup::points::reading::Judged;
use cli_backup::restore::bucket::Bucket;
use cli_backup::store::{Place, shown_places, time};
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::point_time::PointTime;
use cli_support::terminal::Progress;
use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::words::{bytes, count, duration_ms, number, rfc3339, some_of, total};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

const SHOWN_TOPICS: usize = 30;
const PARTITIONS_AT_ONCE: usize = 96;
/// To list so many objects takes about five minutes.
const MOST_MEASURED: u64 = 2_000_000;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami backup list s3://bucket/paris",
    "kagami backup list broker.properties --point 4711",
))]
pub struct Arguments {
    #[command(flatten)]
    place: Place,
    /// Show the topics of this restore point. The default is the newest one.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(0..))]
    point: Option<i64>,
    #[command(flatten)]
    at: PointTime,
}

struct Topic {
    name: String,
    partitions: usize,
    offsets: i64,
    size_bytes: u64,
    /// `None`: not known.
    complete_ms: Option<i64>,
    is_deleted: bool,
}

/// What the store really holds of this backup.
#[derive(Default, serde::Serialize)]
struct Usage {
    bytes: u64,
    objects: u64,
    /// The day ends with the newest object, because only the store's clock dates the objects.
    bytes_of_last_day: u64,
    is_complete: bool,
}

impl Usage {
    async fn of(store: &Store, cluster_id: &str) -> Result<Usage, StoreError> {
        let (mut listing, mut usage) = (store.list(&format!("{cluster_id}/")), Usage::default());
        let mut by_minute = BTreeMap::<i64, u64>::new();
        while usage.objects < MOST_MEASURED
            && let Some(page) = listing.next_page().await?
        {
            for entry in page.objects {
                (usage.objects, usage.bytes) =
                    (usage.objects + 1, usage.bytes.saturating_add(entry.size_bytes));
                *by_minute.entry(entry.modified_ms / 60_000).or_default() += entry.size_bytes;
            }
        }
        let since = by_minute.last_key_value().map_or(0, |(newest, _)| newest - 24 * 60 + 1);
        let bytes_of_last_day = by_minute.range(since..).map(|(_, bytes)| bytes).sum();
        Ok(Usage { bytes_of_last_day, is_complete: listing.is_over(), ..usage })
    }
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { place, point, at } = &arguments;
    let (bucket, Judged { newest, history, verdict }) = Box::pin(place.open(None)).await?;
    let (points, incidents) = (&history.points, [verdict.incidents, verdict.set_aside].concat());
    let mut owner = Some(newest.name.owner.id.to_string());
    let id = point.or(Box::pin(at.in_store(bucket.objects.store(), &mut owner)).await?).unwrap_or(newest.id);
    let Some(chosen) = points.iter().position(|point| point.id == id) else {
        let list = output::next(format!("kagami backup list {} -o json", place.arguments()));
        return Err(Failure::refused(format!(
            "the backup has no restore point {id}. To see all points, run: {list}"
        )));
    };

    let (shown, mut progress) = (shown_places(points, chosen, &incidents), Progress::begin());
    let _look = bucket.objects.look_at(&newest.snapshot).await.map_err(unread)?;
    let (mut sizes, mut topics) = (BTreeMap::new(), Vec::new());
    for &at in &shown {
        progress.show(&format!("Measuring restore point {}.", points[at].id));
        let found = match Box::pin(read_topics(&bucket, &points[at])).await? {
            Ok(found) => found,
            Err(why) if at == chosen => {
                return Err(Failure::refused(format!("restore point {id} cannot be read: {why}")));
            }
            Err(_) => continue,
        };
        sizes.insert(
            at,
            (found.len(), found.iter().map(|topic| topic.size_bytes).fold(0, u64::saturating_add)),
        );
        if at == chosen {
            topics = found;
        }
    }

    progress.show("Measuring the store.");
    let usage =
        Box::pin(Usage::of(bucket.objects.store(), &newest.name.owner.cluster_id)).await.map_err(unread)?;
    for (id, why) in &newest.skipped {
        println!("The newer restore point {id} cannot be read: {why}.");
    }
    print_points(points, &shown, &sizes, &incidents);
    println!("\nPoint {id} of {} has {}:", time(points[chosen].time_ms), count(topics.len(), "topic"));
    print_topics(&topics);
    println!(
        "\nThe sizes above are before compression. The store holds {}{} in {}, and got {} of that within a day.",
        if usage.is_complete { "" } else { "more than " },
        bytes(usage.bytes),
        count(usage.objects, "object"),
        bytes(usage.bytes_of_last_day),
    );
    println!("\nTo restore it into Kafka, run:\n  {}", output::next(place.restore(&format!("--point {id}"))));
    println!("Restore points stay for {}.", duration_ms(verdict.window_ms));
    place.print_incidents(&Vec::from_iter(incidents.iter().filter(|it| !it.is_accepted)));
    let listed = points.iter().enumerate().rev().map(|(at, point)| point_value(point, sizes.get(&at)));
    output::fields(json!({
        "points": Value::from_iter(listed),
        "point": id,
        "window_ms": verdict.window_ms,
    "store": usage,
        "topics": Value::from_iter(topics.iter().map(topic_value)),
        "incidents": Value::from_iter(incidents.iter().map(|incident| place.incident_value(incident))),
    }));
    Ok(())
}

/// The inner error says why the point cannot be read.
async fn read_topics(bucket: &Bucket, point: &Point) -> Result<Result<Vec<Topic>, String>, Failure> {
    let reading = async {
        let stored = StoredPoint::open(bucket.objects.store(), &point.name).await?;
        Ok::<_, ReadError>((stored.summary().await?, stored.snapshot().await?))
    };
    let (summary, snapshot) = match Box::pin(reading).await {
        Ok(read) => read,
        Err(ReadError::Unreadable { why, .. }) => return Ok(Err(why)),
        Err(error) => return Err(unread(error)),
    };
    let logs = snapshot.all_saved().filter(|(_, tier)| tier.has_ranges()).map(|(id, tier)| {
        Box::pin(async move {
            let size =
                Log { objects: &bucket.objects, tier }.size_bytes(tier.log_start..tier.remote_end).await;
            size.map(|size_bytes| (id, size_bytes)).map_err(unread)
        })
    });
    let sizes: BTreeMap<_, _> = stream::iter(logs).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await?;
    let topics = snapshot.topics.by_name.values().filter_map(|id| snapshot.topic_by_id(*id));
    let topics = topics.filter(|topic| is_restorable(&topic.name));
    Ok(Ok(topics.map(|topic| Topic::of(topic, &snapshot, summary.moment.as_ref(), &sizes)).collect()))
}

impl Topic {
    fn of(
        topic: &TopicImage,
        snapshot: &MetadataImage,
        moment: Option<&Moment>,
        sizes: &BTreeMap<TopicIdPartition, u64>,
    ) -> Topic {
        let ids = || (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
        let logs = ids().filter_map(|id| snapshot.saved(id));
        let moment = moment.filter(|_| is_saved(snapshot, topic.id) && !is_deleted_at_source(topic));
        Topic {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            offsets: total(logs.map(|log| log.remote_end.0.saturating_sub(log.log_start.0).max(0))),
            size_bytes: ids().filter_map(|id| sizes.get(&id).copied()).fold(0, u64::saturating_add),
            complete_ms: moment.and_then(|moment| ids().map(|id| moment.complete_ms_of(id)).min().flatten()),
            is_deleted: is_deleted_at_source(topic),
        }
    }
}

fn print_points(
    points: &[Point],
    shown: &BTreeSet<usize>,
    sizes: &BTreeMap<usize, (usize, u64)>,
    incidents: &[Incident],
) {
    let (mut rows, mut previous) = (Vec::new(), points.len());
    for &at in shown.iter().rev() {
        let (point, between) = (&points[at], &points[at + 1..previous]);
        if !between.is_empty() {
            let lacking = between.iter().filter(|point| !point.notes().is_empty()).count();
            let note = if lacking > 0 { format!("{} not complete", number(lacking)) } else { String::new() };
            rows.push(vec![
                "...".to_owned(),
                count(between.len(), "more point"),
                String::new(),
                String::new(),
                note,
            ]);
        }
        let mut notes = point.notes();
        let saved =
            BTreeSet::from_iter(incidents.iter().filter(|it| it.point == point.id).map(|it| &it.topic));
        notes.extend((!saved.is_empty()).then(|| format!("still has {}", some_of(&saved))));
        let [topics, size] = match sizes.get(&at) {
            Some((topics, size_bytes)) => [number(topics), bytes(*size_bytes)],
            None => ["-", "-"].map(str::to_owned),
        };
        rows.push(vec![point.id.to_string(), time(point.time_ms), topics, size, notes.join("; ")]);
        previous = at;
    }
    println!("The backup has {}:", count(points.len(), "restore point"));
    output::print_table(&["point", "time", "topics", "size", "note"], rows);
}

/// Of many topics, it shows the largest.
fn print_topics(topics: &[Topic]) {
    let mut shown = Vec::from_iter(topics);
    shown.sort_by_key(|topic| std::cmp::Reverse(topic.size_bytes));
    shown.truncate(SHOWN_TOPICS);
    shown.sort_by_key(|topic| topic.name.clone());
    let rows = shown.iter().map(|topic| {
        let complete = match topic.complete_ms {
            _ if topic.is_deleted => "its deletion".to_owned(),
            Some(complete_ms) => time(complete_ms),
            None => "not known".to_owned(),
        };
        vec![
            topic.name.clone(),
            number(topic.partitions),
            number(topic.offsets),
            bytes(topic.size_bytes),
            complete,
        ]
    });
    output::print_table(&["topic", "partitions", "offsets", "size", "complete up to"], rows.collect());
    if topics.len() > shown.len() {
        println!("These are the largest. To see all topics, add -o json.");
    }
}

fn point_value(point: &Point, size: Option<&(usize, u64)>) -> Value {
    let content = point.content.as_ref().ok();
    json!({
        "point": point.id,
        "time": rfc3339(point.time_ms),
        "complete": point.is_complete(),
        "late_partitions": content.and_then(|content| content.late_partitions),
        "offsets": content.map(|content| content.offsets),
        "topics": size.map(|(topics, _)| topics),
        "bytes": size.map(|(_, size_bytes)| size_bytes),
        "unreadable": point.content.as_ref().err(),
    })
}

fn topic_value(topic: &Topic) -> Value {
    json!({
        "topic": topic.name,
        "partitions": topic.partitions,
        "offsets": topic.offsets,
        "bytes": topic.size_bytes,
        "complete_until": topic.complete_ms.map(rfc3339),
        "deleted": topic.is_deleted,
    })
}
