//! `kagami backup check`: whether the newest restore point could be restored, and is recent enough.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_tier::points::rebuild::FoundPoint;
use clap::Args;
use cli_backup::points::failures::unread;
use cli_backup::points::history::History;
use cli_backup::points::is_restorable;
use cli_backup::points::judge::Incident;
use cli_backup::points::reading::Judged;
use cli_backup::restore::account::{Kind, partition_name};
use cli_backup::restore::backup::{Backup, Choice, Gaps, SavedPartition, SavedTopic};
use cli_backup::restore::bucket::Bucket;
use cli_backup::restore::point::Wanted;
use cli_backup::restore::records::Records;
use cli_backup::store::{Place, time};
use cli_support::failure::Failure;
use cli_support::point_time::time_ms;
use cli_support::terminal::Progress;
use cli_support::{interrupt, output};
use common::ids::{TopicId, TopicIdPartition};
use common::mirror_state::SourceGone;
use common::process::clock::{Clock, SystemClock};
use common::topic_patterns::TopicPatterns;
use common::words::{bytes, count, duration_ms, number, rfc3339, some_of};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::other_objects;

/// Each holds a piece of its log.
const PARTITIONS_AT_ONCE: usize = 16;
const MOST_LINES: usize = 20;
/// By so much the clock of the backup may be ahead, however short `--max-age` is.
const CLOCK_SLACK_MS: i64 = 60_000;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami backup check s3://bucket/paris --max-age 15m",
    "kagami backup check broker.properties --read-data --intended-until 2026-01-31T09:00:00Z",
))]
pub struct Arguments {
    #[command(flatten)]
    place: Place,
    /// Each partition must have all records that Kafka had so long ago, such as 15m or 26h.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = age_ms)]
    max_age: i64,
    /// Pass for one window although topics were wiped or deleted up to this time, such as 2026-01-31T09:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time_ms)]
    intended_until: Option<i64>,
    /// Also download all records of the point, and verify their checksums. With a key, verify all other objects too.
    #[arg(long)]
    read_data: bool,
    /// With --read-data: the bytes a second that the command reads from the bucket, such as 500kB or 50MB.
    #[arg(long, value_name = "RATE", value_parser = cli_support::arguments::rate, requires = "read_data")]
    throttle: Option<u64>,
}

fn age_ms(text: &str) -> Result<i64, &'static str> {
    let age = humantime::parse_duration(text).ok().filter(|age| *age >= Duration::from_millis(1));
    let age = age.ok_or("give a time above 0 with its unit, such as 15m or 26h")?;
    Ok(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    /// Of the point as a whole.
    Point,
    /// An entry that a restore would put into its account as a loss.
    Loss(Kind),
    TooOld,
    /// The mirror could not copy something beside the records, so the point has older values or none.
    Uncopied,
    /// Of an object that `other_objects` has read.
    Damaged,
}

/// The names that share each trouble and its cause, and the topics that have lost objects.
#[derive(Default)]
struct Problems(BTreeMap<(Trouble, String), Vec<String>>, BTreeSet<String>);

impl Problems {
    fn add(&mut self, trouble: Trouble, name: String, cause: String) {
        self.0.entry((trouble, cause)).or_default().push(name);
    }

    fn add_lost(&mut self, topic: &str, partition: String, cause: String) {
        self.add(Trouble::Loss(Kind::Records), partition, cause);
        self.1.insert(topic.to_owned());
    }

    fn print(&self) {
        for ((trouble, cause), names) in self.0.iter().take(MOST_LINES) {
            match (trouble, some_of(names)) {
                (Trouble::Point, names) => println!("Restore point {names} {cause}."),
                (Trouble::Loss(kind), names) => println!("Missing: {}.", kind.line(&names, cause)),
                (Trouble::Uncopied, _) => println!("Not copied: {cause}."),
                (Trouble::Damaged, names) => println!("Damaged: {names}: {cause}."),
                (Trouble::TooOld, names) => println!("Too old: {names}: {cause}."),
            }
        }
        if self.0.len() > MOST_LINES {
            println!("-o json lists {} more.", number(self.0.len() - MOST_LINES));
        }
    }

    fn value(&self) -> Value {
        let entries = self.0.iter().flat_map(|((trouble, cause), names)| {
            let kind = match trouble {
                Trouble::Point => "point",
                Trouble::Loss(kind) => kind.name(),
                Trouble::TooOld => "too_old",
                Trouble::Uncopied => "not_copied",
                Trouble::Damaged => "damaged",
            };
            names.iter().map(move |name| json!({ "kind": kind, "name": name, "cause": cause }))
        });
        entries.collect()
    }

    fn has(&self, is_meant: impl Fn(Trouble) -> bool) -> bool {
        self.0.keys().any(|(trouble, _)| is_meant(*trouble))
    }
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let place = &arguments.place;
    common::process::descriptors::raise_limit();
    interrupt::last_line("interrupted. The check has not finished, and has changed nothing".to_owned());
    // A long read must not make the point look older than it was at the start.
    let now_ms = SystemClock::new().now_ms();
    let (mut bucket, judged) = Box::pin(place.open(arguments.throttle)).await?;
    bucket.finds_ages = false;
    let Judged { newest, history, verdict } = &judged;
    let mut backup = Box::pin(read_all_topics(&bucket, &judged, now_ms)).await?;
    if arguments.read_data {
        Box::pin(read_data(&bucket, &mut backup)).await?;
    }
    let mut problems = losses(&judged, &backup);
    for lost in Box::pin(judged.lost(bucket.objects.store(), true)).await? {
        let (name, point) =
            (partition_name(&lost.topic, lost.id.partition), lost.held_at.unwrap_or_default());
        let cause = format!("{}, as it is held from point {point}", Gaps::of([lost.offsets]).as_loss());
        problems.add_lost(&lost.topic, name, cause);
    }
    let store = bucket.objects.store();
    if arguments.read_data && store.config().key_file.is_some() {
        for key in
            Box::pin(other_objects::damaged(store, newest, arguments.throttle)).await.map_err(unread)?
        {
            problems.add(Trouble::Damaged, key, "the key does not decrypt it".to_owned());
        }
    }
    let complete_ms = add_ages(&mut problems, (newest, history), &backup, now_ms, arguments.max_age);
    let is_intended = |it: &Incident| verdict.is_intended(it, arguments.intended_until, now_ms);
    let (intended, open): (Vec<_>, Vec<_>) = verdict.open().partition(|it| is_intended(it));

    let partitions: usize = backup.topics.iter().map(|topic| topic.partitions.len()).sum();
    let (point, size_bytes) = (newest.id, size_of_topics(&backup));
    println!(
        "The newest restore point is {point} of {}.\nIt has {}, {}, {} and the offsets of {}.",
        time(backup.time_ms),
        count(backup.topics.len(), "topic"),
        count(partitions, "partition"),
        bytes(size_bytes),
        count(backup.groups.len(), "group"),
    );
    let incident = |it: &Incident| {
        let mut value = place.incident_value(it);
        value["intended"] = json!(it.is_accepted || is_intended(it));
        value
    };
    output::fields(json!({
        "point": point,
        "time": rfc3339(backup.time_ms),
        "complete_until": complete_ms.map(rfc3339),
        "topics": backup.topics.len(),
        "partitions": partitions,
        "groups": backup.groups.len(),
        "bytes": size_bytes,
        "read_data": arguments.read_data,
        "problems": problems.value(),
        "point_before_losses": backup.better_point.map(|(id, _)| id),
        "incidents": Value::from_iter(verdict.incidents.iter().map(incident)),
    }));
    if !intended.is_empty() {
        let topics = BTreeSet::from_iter(intended.iter().map(|incident| &incident.topic));
        println!("Wiped or deleted on purpose: {}.", some_of(topics));
    }
    if let Some(complete_ms) = complete_ms.filter(|_| problems.0.is_empty()) {
        let age = duration_ms(now_ms.saturating_sub(complete_ms));
        println!("Each partition is complete up to {}, {age} ago.", time(complete_ms));
        match arguments.read_data {
            true => println!("All records were read, and their checksums are right."),
            false => {
                println!("The bucket has all its objects. To verify their content too, add --read-data.")
            }
        }
    }
    problems.print();
    advise(place, &problems, &backup, &open);
    if problems.0.is_empty() && open.is_empty() {
        return output::done("The backup has passed the check.", json!({}));
    }
    let reasons = [
        (problems.has(|it| it == Trouble::Point), "the newest restore point is not usable"),
        (problems.has(|it| matches!(it, Trouble::Loss(_))), "a restore would lack something"),
        (problems.has(|it| it == Trouble::TooOld), "the backup is too old"),
        (problems.has(|it| it == Trouble::Uncopied), "the backup cannot copy everything"),
        (problems.has(|it| it == Trouble::Damaged), "objects are damaged"),
        (!open.is_empty(), "topics were wiped or deleted"),
    ];
    let reasons = Vec::from_iter(reasons.into_iter().filter_map(|(holds, why)| holds.then_some(why)));
    Err(Failure::refused(format!("the check has failed: {}", reasons.join(", and "))))
}

fn size_of_topics(backup: &Backup) -> u64 {
    backup.topics.iter().map(SavedTopic::size_bytes).fold(0, u64::saturating_add)
}

/// As a whole restore reads the point, and then as a restore does of the topics that a whole one leaves out.
async fn read_all_topics(bucket: &Bucket, judged: &Judged, now_ms: i64) -> Result<Backup, Failure> {
    let (found, excluded) = (&judged.newest, TopicPatterns::new(&Choice::default().excluded));
    let excluded = excluded.map_err(|why| Failure::usage(why.to_string()))?;
    let read = async |topics: Vec<String>| {
        let choice = Choice { topics, ..Choice::default() };
        let wanted = Wanted {
            choice: &choice,
            excluded: &excluded,
            receipts: &[],
            owner: None,
            point: Some(found.id),
        };
        Box::pin(bucket.read_point((judged, found), wanted, now_ms)).await
    };
    let topics =
        Vec::from_iter(found.snapshot.topics.by_id.values().filter(|topic| is_restorable(&topic.name)));
    if topics.is_empty() {
        return Ok(Backup { time_ms: found.summary.written_ms, ..Backup::default() });
    }
    let mut backup = read(Vec::new()).await?;
    let read_ids = BTreeSet::from_iter(backup.topics.iter().map(|saved| saved.id));
    let others = topics.iter().filter(|topic| !read_ids.contains(&topic.id.0));
    let others = Vec::from_iter(others.map(|topic| topic.name.to_string()));
    if !others.is_empty() {
        backup.topics.extend(read(others).await?.topics);
    }
    Ok(backup)
}

/// Reads each partition as a restore with `--accept-loss` does, and adds what it had to skip to the absent offsets.
async fn read_data(bucket: &Bucket, backup: &mut Backup) -> Result<(), Failure> {
    let (all, done, progress) =
        (bytes(size_of_topics(backup)), Cell::new(0_u64), RefCell::new(Progress::begin()));
    let read = async |log: &mut SavedPartition| {
        let (mut records, mut from) = (Records::passing_damage(bucket, log), log.start());
        while from < log.end() {
            let end = records.held_from(from, false).await?.end;
            done.set(done.get().saturating_add(log.bytes_below(end).saturating_sub(log.bytes_below(from))));
            progress.borrow_mut().show(&format!("Verified {} of {all}.", bytes(done.get())));
            from = end;
        }
        let absent = log.absent.and(records.passed_damage());
        log.absent = absent;
        Ok::<(), Failure>(())
    };
    let logs = backup.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    stream::iter(logs.map(|log| Box::pin(read(log)))).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
}

fn losses(Judged { newest, verdict, .. }: &Judged, backup: &Backup) -> Problems {
    let mut problems = Problems::default();
    for (id, why) in &newest.skipped {
        problems.add(Trouble::Point, id.to_string(), format!("is newer, but cannot be read: {why}"));
    }
    for mark in &verdict.account.marks {
        problems.add(Trouble::Uncopied, newest.id.to_string(), mark.text.clone());
    }
    for topic in &backup.topics {
        for (index, log) in (0..).zip(&topic.partitions) {
            let id = TopicIdPartition::new(TopicId(topic.id), index);
            let absent = Gaps::of(log.absent.iter().filter(|gap| !verdict.acceptances.has_lost(id, gap)));
            if !absent.is_empty() {
                problems.add_lost(&topic.name, partition_name(&topic.name, index), absent.as_loss());
            }
        }
    }
    for loss in &backup.losses {
        problems.add(Trouble::Loss(loss.kind), loss.name.clone(), loss.cause.clone());
    }
    problems
}

/// Gives the time up to which all partitions are complete, if that is known.
fn add_ages(
    problems: &mut Problems,
    (found, history): (&FoundPoint, &History),
    backup: &Backup,
    now_ms: i64,
    max_age_ms: i64,
) -> Option<i64> {
    let (point, mut oldest) = (found.id.to_string(), None::<Option<i64>>);
    if backup.time_ms.saturating_sub(now_ms) > max_age_ms.max(CLOCK_SLACK_MS) {
        let cause = "has a time in the future, so its age is not known. Check the clocks of both machines";
        problems.add(Trouble::Point, point.clone(), cause.to_owned());
    }
    for topic in &backup.topics {
        let (topic_id, image) = (TopicId(topic.id), found.snapshot.topic_by_id(TopicId(topic.id)));
        // Nothing is left to copy of such a topic. If Kafka has a new one of its name, that is missing.
        let is_set_aside = image.is_some_and(|it| cli_backup::points::set_aside_by_name(it).is_some());
        if is_set_aside || image.and_then(|it| it.mirror.as_ref()?.source_gone) == Some(SourceGone::Deleted) {
            continue;
        }
        for index in (0..).take(topic.partitions.len()) {
            let id = TopicIdPartition::new(topic_id, index);
            let told = found.moment_of(topic_id).and_then(|moment| moment.complete_ms_of(id));
            let complete_ms = told.or_else(|| history.complete_ms.get(&id).copied());
            oldest = Some(oldest.map_or(complete_ms, |oldest| oldest.min(complete_ms)));
            let cause = match complete_ms {
                Some(at_ms) if now_ms.saturating_sub(at_ms) <= max_age_ms => continue,
                Some(at_ms) => format!("complete only up to {}", time(at_ms)),
                None => "no restore point tells up to when the records are complete".to_owned(),
            };
            problems.add(Trouble::TooOld, partition_name(&topic.name, index), cause);
        }
    }
    if oldest.is_none() {
        problems.add(Trouble::Point, point, "has no topic that Kafka still has".to_owned());
    }
    oldest.flatten()
}

fn advise(place: &Place, problems: &Problems, backup: &Backup, open: &[&Incident]) {
    if problems.has(|it| it == Trouble::TooOld) {
        println!(
            "Check that the backup runs and reaches Kafka. A first copy, a long transaction, or a topic that was \
             created again also holds a partition back."
        );
    }
    if problems.has(|it| it == Trouble::Uncopied) {
        println!(
            "Check the backup's --topic, and the permissions of its user at Kafka. If Kafka's ACLs cannot be copied, \
             give `kagami backup run` the flag --no-acls."
        );
    }
    if let Some((id, time_ms)) =
        backup.better_point.filter(|_| problems.has(|it| matches!(it, Trouble::Loss(_))))
    {
        println!("The newest point from before that loss is of {}. To restore it, run:", time(time_ms));
        println!("  {}", output::next(place.restore(&format!("--point {id}"))));
    }
    if problems.has(|it| it == Trouble::Damaged) {
        println!(
            "Earlier restore points can lack what a damaged object has, also after a repair. Such an object leaves the \
             store with the last point that needs it. To get it back sooner, see `kagami runbook backup-attacked`."
        );
    }
    if !problems.1.is_empty() {
        println!(
            "`kagami backup run` uploads these records again, if Kafka or its directory has them. It looks for them at \
             each start, and then about every hour. After damage that only --read-data finds, start it once with that \
             flag. Then repeat this check. Only if it still fails, give the records up:\n  {}",
            output::next(place.accept(problems.1.iter().map(String::as_str)))
        );
    }
    place.print_incidents(open);
    if !open.is_empty() {
        println!("\nThe check fails until you accept the loss, which lets the backup delete these records:");
        println!("  {}", output::next(place.accept(open.iter().map(|it| it.topic.as_str()))));
    }
}
