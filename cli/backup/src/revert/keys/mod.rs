//! Gives the keys of a compacted topic the values that they had before the window, while its producers go on.
//!
//! `window` finds the states in the backup. The `rule` decides for each key, a `part` of them at a time, and the
//! `preview` counts. `live` reads and appends at Kafka. Some `applications` need more, above all a schema `registry`.

mod applications;
mod live;
mod part;
mod preview;
mod registry;
mod rule;
mod window;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt::Display;
use std::ops::Range;

use cli_support::admin::observe::now_ms;
use cli_support::failure::{self, Failure};
use cli_support::terminal::Progress;
use cli_support::window_bound::Bound;
use cli_support::{interrupt, output};
use common::ids::TopicId;
use common::metadata::image::ConfigMap;
use common::text;
use common::words::{count, flag, some_of};
use serde_json::json;
use uuid::Uuid;

use self::applications::Application;
use self::live::{Partition, Writer};
use self::part::{Part, Share};
use self::preview::Preview;
use self::rule::{Event, Fate, Hashing, KeyHash};
use self::window::{Present, Window};
use super::{Job, groups};
use crate::committed::{Log, Row};
use crate::record_lines::key_of;
use crate::restore::configs::{self, RETENTION_BYTES, RETENTION_MS};
use crate::restore::kafka::Place;
use crate::restore::timeline::{Reader, Timeline};
use crate::restore::topics;

/// The plan keeps so many keys for the corrections. The parts with the others are read again.
const MOST_KEPT_HITS: usize = 500_000;

struct Revert<'a> {
    job: &'a Job,
    topic: &'a str,
    topic_id: Uuid,
    application: Application,
    hashing: Hashing,
    /// Those of `--except-keys`.
    excepted: HashSet<KeyHash>,
    /// Which of them the window has met.
    met: RefCell<HashSet<KeyHash>>,
    /// Those of the topic before the window.
    former_configs: ConfigMap,
    began_ms: i64,
    /// Half the hash of each created key that another partition has too.
    elsewhere: RefCell<HashSet<u64>>,
    /// By partition: from the first correction to the last, and how many there are.
    written: RefCell<BTreeMap<usize, (Range<i64>, i64)>>,
    progress: RefCell<Progress>,
}

impl Revert<'_> {
    fn live(&self, window: &Window) -> Partition<'_> {
        let place = Place { topic: self.topic, topic_id: self.topic_id, partition: window.partition as i32 };
        Partition { kafka: &self.job.kafka, place }
    }

    /// `None`: the revert leaves this record alone.
    fn event(&self, row: &Row<'_>, window: &Window) -> Option<Event> {
        let event = self.hashing.event(row, &window.offsets)?;
        if self.excepted.contains(&event.key) {
            self.met.borrow_mut().insert(event.key);
            return None;
        }
        (!self.application.ignores(row.record.key?)).then_some(event)
    }

    fn is_expired(&self, row: &Row<'_>, window: &Window) -> bool {
        let limit = |key| configs::limit(&self.former_configs, key);
        limit(RETENTION_MS)
            .is_some_and(|limit_ms| self.began_ms.saturating_sub(row.timestamp_ms()) > limit_ms)
            || (limit(RETENTION_BYTES).is_some() && row.offset() < window.log_starts[1])
    }

    fn lives_elsewhere(&self, key: &KeyHash) -> bool {
        self.elsewhere.borrow().contains(&key[1])
    }

    fn note_written(&self, partition: usize, offsets: &Range<i64>) {
        let mut written = self.written.borrow_mut();
        let (all, records) = written.entry(partition).or_insert((offsets.clone(), 0));
        (all.end, *records) = (offsets.end, *records + offsets.end - offsets.start);
        let records: i64 = written.values().map(|(_, records)| records).sum();
        self.progress.borrow_mut().show(&format!("Appended {}.", count(records, "record")));
    }

    /// A wrong partitioner creates keys that live in another partition, and a tombstone would delete their good rows.
    /// `created` has the second half of each hash, with its partition.
    async fn find_keys_elsewhere(
        &self,
        windows: &[Window],
        mut created: Vec<(u64, u32)>,
    ) -> Result<usize, Failure> {
        created.sort_unstable();
        for window in windows.iter().filter(|_| windows.len() > 1 && !created.is_empty()) {
            let is_created = |half| created.binary_search(&(half, window.partition as u32)).is_ok();
            let note = |row: &Row<'_>| {
                let Some(half) =
                    row.record.key.filter(|_| row.record.value.is_some()).map(|it| self.hashing.key(it)[1])
                else {
                    return;
                };
                if created.binary_search_by_key(&half, |it| it.0).is_ok() && !is_created(half) {
                    self.elsewhere.borrow_mut().insert(half);
                }
            };
            let mut live = self.live(window);
            let present = Box::pin(live.stable_offsets()).await?;
            Box::pin(live.scan(present, drop, &note)).await?;
            Box::pin(Reader::new(&self.job.bucket, &window.before).scan(0..i64::MAX, drop, &note)).await?;
        }
        Ok(created.iter().filter(|it| self.elsewhere.borrow().contains(&it.0)).count())
    }

    /// A running task would move its checkpoint past the corrections, and keep the bad value for ever.
    async fn require_stopped_streams(&self) -> Result<(), Failure> {
        if self.application != Application::Changelog {
            return Ok(());
        }
        let busy = Box::pin(groups::busy(&self.job.kafka)).await?;
        match busy.iter().find(|group| self.topic.starts_with(&format!("{group}-"))) {
            Some(group) => Err(Failure::refused(format!(
                "the Streams application {group} is running, and would not read the corrections. Stop it, wait until its \
                 group has no members, and repeat the command"
            ))),
            None => Ok(()),
        }
    }

    /// This command with both ends as offsets, so that a repetition takes back nothing else.
    fn fixed_command(&self, windows: &[Window]) -> String {
        let (arguments, named) = (&self.job.arguments, || windows.iter().filter(|it| !it.after.is_empty()));
        let ends =
            |end: fn(&Window) -> i64| Bound::Offsets(named().map(|it| (it.partition, end(it))).collect());
        let has_moved = has_moved(windows);
        let since = if has_moved { arguments.since.clone() } else { ends(|it| it.offsets.start) };
        let until =
            arguments.until.clone().filter(|_| has_moved).unwrap_or_else(|| ends(|it| it.offsets.end));
        let mut flags = vec![flag("--topic", self.topic), format!("--since {since} --until {until}")];
        flags.extend(arguments.except_keys.iter().map(|path| flag("--except-keys", &path.to_string_lossy())));
        let switches = [
            ("--delete-created", arguments.delete_created),
            ("--only-corrections", arguments.only_corrections),
            ("--accept-loss", arguments.accept_loss),
        ];
        flags.extend(switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name.to_owned()));
        self.job.command(&flags.join(" "))
    }

    fn finish(&self, doubts: &[String]) -> Result<(), Failure> {
        let written = self.written.borrow();
        let records: i64 = written.values().map(|(_, records)| records).sum();
        output::fields(json!({ "appended": records }));
        if records > 0 {
            let ends = |end: fn(&Range<i64>) -> i64| {
                Bound::Offsets(written.iter().map(|(at, it)| (*at, end(&it.0))).collect())
            };
            let (topic, since, until) = (flag("--topic", self.topic), ends(|it| it.start), ends(|it| it.end));
            let flags =
                format!("{topic} --since {since} --until {until} --only-corrections --delete-created");
            println!("To take these corrections back, run:\n  {}", self.job.command(&flags));
        }
        if !doubts.is_empty() {
            return Err(Failure::refused(format!(
                "Kafka's cleaner has removed records right before some corrections, so these may have hidden good writes. \
                 Check the keys {}",
                doubts.join("; ")
            )));
        }
        output::done(
            &format!("Appended {} to {}, and read them back.", count(records, "record"), self.topic),
            json!({}),
        )
    }
}

/// Offsets cannot tell the time before a log start has moved from the time after it.
fn has_moved(windows: &[Window]) -> bool {
    windows.iter().any(|it| it.log_starts[0] != it.log_starts[1])
}

/// Waits until a point covers them.
async fn windows(job: &Job, topic: &str, id: Uuid, present: &Present) -> Result<Vec<Window>, Failure> {
    for bound in [Some(&job.arguments.since), job.arguments.until.as_ref()].into_iter().flatten() {
        match bound {
            Bound::Offsets(all) if all.keys().any(|it| *it >= present.offsets.len()) => {
                return Err(Failure::refused(format!(
                    "{bound} names a partition that {topic} does not have"
                )));
            }
            Bound::Time(time_ms) if *time_ms > present.time_ms => {
                return Err(Failure::refused(format!("{bound} lies in the future. Check its time zone")));
            }
            _ => {}
        }
    }
    'points: loop {
        let judged = Box::pin(job.judge()).await?;
        let mut timeline = Box::pin(Timeline::read(&job.bucket, &judged, topic)).await?;
        let earlier = Vec::from_iter(timeline.stops.extract_if(.., |stop| stop.topic_id != TopicId(id)));
        let is_ahead = |stop: &crate::restore::timeline::Stop| match &job.arguments.since {
            Bound::Time(time_ms) => stop.time_ms <= *time_ms,
            Bound::Point(point) => stop.point == *point,
            Bound::Offsets(_) => true,
        };
        if !earlier.is_empty() && !timeline.stops.iter().any(is_ahead) {
            return Err(Failure::refused(format!(
                "{topic} was deleted and created again, so a revert cannot follow its keys. `kagami backup check` prints \
                 the restore of the old topic"
            )));
        } else if timeline.stops.is_empty() {
            // The topic may be newer than the last point.
            if judged.newest.summary.written_ms < present.time_ms
                && Box::pin(job.await_point(&judged, "")).await.is_ok()
            {
                continue;
            }
            return Err(Failure::refused(format!(
                "no restore point has {topic}. `kagami backup list` shows their topics"
            )));
        }
        let mut windows = Vec::new();
        for partition in 0..present.offsets.len() {
            let Some(window) = Box::pin(Window::find(job, &timeline, (partition, present))).await? else {
                Box::pin(job.await_point(&judged, "")).await?;
                continue 'points;
            };
            windows.push(window);
        }
        return Ok(windows);
    }
}

/// The keys of the first records tell it.
async fn application_of(job: &Job, topic: &str, windows: &[Window]) -> Result<Application, Failure> {
    let mut keys = Vec::new();
    for stretches in windows.iter().flat_map(|it| [&it.before, &it.after]) {
        let (mut reader, mut from) = (Reader::new(&job.bucket, stretches), 0);
        while keys.is_empty()
            && let Some(piece) = Box::pin(reader.piece_from(from)).await?
        {
            piece.each(drop, |row| {
                keys.extend(row.record.key.filter(|_| keys.len() < 1_000).map(<[u8]>::to_vec))
            })?;
            from = piece.offsets.end;
        }
    }
    Ok(Application::of(topic, windows.len(), &keys))
}

fn excepted_keys(job: &Job) -> Result<Vec<Vec<u8>>, Failure> {
    let Some(path) = &job.arguments.except_keys else { return Ok(Vec::new()) };
    let unusable = |why: &dyn Display| Failure::usage(format!("{}: {why}", path.display()));
    let text = text::decode(&std::fs::read(path).map_err(|why| unusable(&why))?);
    let lines = text::require_decoded(&text, 1).map_err(|why| unusable(&why))?.lines();
    Ok(lines.filter(|line| !line.is_empty()).map(key_of).collect())
}

pub async fn revert(job: &Job, topic: &str) -> Result<(), Failure> {
    let (kafka, arguments, excepted) = (&job.kafka, &job.arguments, excepted_keys(job)?);
    let absent = || {
        Failure::refused(format!(
            "Kafka has no topic {topic}. `kagami restore --topic {topic}` brings a deleted one back"
        ))
    };
    let found = kafka.patiently(async || topics::find(kafka, topic).await).await?.ok_or_else(absent)?;
    let in_force = Box::pin(topics::describe(kafka, topic, found.id)).await?.in_force;
    if !configs::is_compacted(&in_force) {
        return Err(Failure::refused(format!(
            "{topic} is not compacted, so a later record replaces no earlier one. If the accident has changed its \
             cleanup.policy, set that back first. Otherwise get the earlier records with `kagami restore --topic {topic} \
             --at TIME --as NAME`, or let consumers read again with `kagami revert --group`"
        )));
    }
    let mut present = Present { time_ms: now_ms(), offsets: Vec::new() };
    for partition in (0..).take(found.partitions) {
        let place = Place { topic, topic_id: found.id, partition };
        present.offsets.push(Box::pin(Partition { kafka, place }.stable_offsets()).await?);
    }
    let windows = Box::pin(windows(job, topic, found.id, &present)).await?;
    let former_configs =
        windows.iter().find_map(|it| it.before.first()).map_or(&in_force, |it| &it.topic.configs).clone();
    for key in [RETENTION_MS, RETENTION_BYTES]
        .into_iter()
        .filter(|_| windows.iter().any(|it| it.log_starts[0] < it.log_starts[1]))
    {
        let [former, now] =
            [&former_configs, &in_force].map(|it| configs::limit(it, key).unwrap_or(i64::MAX));
        if now < former {
            return Err(Failure::refused(format!(
                "{topic} still has {key}={now}, which would delete the keys again. Set it back first"
            )));
        }
    }
    let hashing = Hashing::default();
    let revert = Revert {
        job,
        topic,
        topic_id: found.id,
        application: Box::pin(application_of(job, topic, &windows)).await?,
        excepted: excepted.iter().map(|key| hashing.key(key)).collect(),
        met: RefCell::default(),
        hashing,
        former_configs,
        began_ms: present.time_ms,
        elsewhere: RefCell::default(),
        written: RefCell::default(),
        progress: RefCell::new(Progress::begin()),
    };
    let is_registry = revert.application == Application::SchemaRegistry;
    Box::pin(revert.require_stopped_streams()).await?;

    let (mut preview, mut parts, mut missing, mut created) =
        (Preview::default(), Vec::new(), BTreeSet::new(), Vec::new());
    let mut pending =
        Vec::from_iter(windows.iter().rev().filter(|it| !it.after.is_empty()).map(|it| (it, Share::ALL)));
    let (mut room, mut doubts) = (MOST_KEPT_HITS, Vec::new());
    while let Some((window, share)) = pending.pop() {
        revert.progress.borrow_mut().show(&format!("Comparing {}.", revert.live(window).name()));
        let mut part = match Box::pin(Part::read(&revert, window, share)).await? {
            Ok(part) => part,
            Err(shares) => {
                pending.extend(shares.into_iter().map(|share| (window, share)));
                continue;
            }
        };
        Box::pin(preview.add(&job.bucket, &part)).await?;
        let gaps = part.missing.iter();
        missing.extend(
            gaps.map(|gap| format!("{} to {} of {}", gap.start, gap.end - 1, revert.live(window).name())),
        );
        let new = part.hits.iter().filter(|(_, hit)| arguments.delete_created && hit.fate() == Fate::Created);
        created.extend(new.map(|(key, _)| (key[1], window.partition as u32)));
        doubts.extend(Box::pin(part.doubts()).await?.filter(|_| !is_registry));
        if let Some(left) = room.checked_sub(part.hits.len()) {
            room = left;
            parts.push((window, share, Some(part)));
        } else {
            parts.push((window, share, None));
        }
    }
    if !missing.is_empty() && !arguments.accept_loss {
        return Err(Failure::refused(format!(
            "the backup lacks the offsets {}, next to the window. So a key may get an older value than it had, or return \
             although it was deleted later. To see which keys would change, add --accept-loss --dry-run. Nothing was changed",
            some_of(missing)
        )));
    }
    let tombstones = created.len();
    let elsewhere = Box::pin(revert.find_keys_elsewhere(&windows, created)).await?;
    let records = match is_registry {
        true => Box::pin(registry::due(&revert, &windows[0])).await?.0.len(),
        false => preview.keys(Fate::Returns) + preview.keys(Fate::Hidden(0)) + tombstones - elsewhere,
    };

    let command = revert.fixed_command(&windows);
    println!(
        "The revert appends {} to {topic} at {}. With both ends fixed, the command is:\n  {command}",
        count(records, "record"),
        job.site.name()
    );
    preview.print(&match (arguments.delete_created, elsewhere) {
        _ if is_registry => "They stay.".to_owned(),
        (false, _) => "They stay, unless you add --delete-created.".to_owned(),
        (true, 0) => "They are deleted.".to_owned(),
        (true, _) => format!("They are deleted, apart from {elsewhere} that another partition has too."),
    });
    let unmet = excepted.iter().filter(|key| !revert.met.borrow().contains(&revert.hashing.key(key)));
    let unmet = some_of(unmet.map(|key| crate::record_lines::text_of(key)));
    let notes = [
        revert.application.note().map(str::to_owned),
        (!unmet.is_empty()).then(|| format!("The topic does not have these keys of --except-keys: {unmet}.")),
        (records > 0).then(|| "Producers may go on. If one writes a key just before its correction, consumers briefly see the older value.".to_owned()),
    ];
    notes.iter().flatten().for_each(|note| println!("\n{note}"));
    let guessed = some_of(windows.iter().filter(|it| it.is_guessed).map(|it| revert.live(it).name()));
    if !guessed.is_empty() && !has_moved(&windows) {
        return Err(Failure::refused(format!(
            "in {guessed}, the timestamps near an end of the window do not tell when the records were written, as with \
             event times or a wrong clock. Look at them with `kagami backup dump`, correct the offsets in the command \
             above, and run it. Nothing was changed"
        )));
    }
    let offsets = windows.iter().filter(|it| !it.after.is_empty());
    let offsets = offsets
        .map(|it| json!({ "partition": it.partition, "since": it.offsets.start, "until": it.offsets.end }));
    let plan = json!({ "window": Vec::from_iter(offsets), "records": records, "keys": preview.value() });
    if records == 0 && !doubts.is_empty() {
        return revert.finish(&doubts);
    } else if !job.may_begin(plan, records > 0).await? {
        return Ok(());
    }

    Box::pin(revert.require_stopped_streams()).await?;
    let repetition = format!("To finish the revert, run:\n  {command}");
    interrupt::last_line(format!("interrupted. {repetition}"));
    doubts.clear();
    let correcting = async {
        while let Some((window, share, part)) = parts.pop() {
            let writer = Writer {
                partition: revert.live(window),
                window: window.offsets.clone(),
                largest_batch_bytes: configs::largest_batch_bytes(&in_force),
                keeps_timestamps: revert.application == Application::Changelog,
                producer: Cell::default(),
            };
            if is_registry {
                return Box::pin(registry::rewrite(&revert, window, &writer)).await;
            }
            let mut part = match part {
                Some(part) => part,
                None => Box::pin(Part::read(&revert, window, share))
                    .await?
                    .map_err(|_| Failure::refused("the backup has changed"))?,
            };
            Box::pin(part.correct(&writer)).await?;
            doubts.extend(Box::pin(part.doubts()).await?);
        }
        Ok(())
    };
    Box::pin(correcting).await.map_err(|why| failure::and(why, &repetition))?;
    output::forget(&["next"]);
    revert.finish(&doubts)
}
