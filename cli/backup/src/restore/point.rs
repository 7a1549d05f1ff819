//! Reads the restore point: which topics it should bring back, and what the bucket still has of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_tier::moment::is_saved;
use broker_tier::points::ends::{WantedEnd, survey};
use broker_tier::points::older::Search;
use broker_tier::points::rebuild::defaults::{self, SavedDefaults};
use broker_tier::points::rebuild::losses::{Losses, leave_out_lost_in};
use broker_tier::points::rebuild::{FoundPoint, whole_point};
use broker_tier::points::wipes::is_deleted_at_source;
use cli_support::failure::Failure;
use cli_support::terminal::Progress;
use common::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::tier::{LossCause, PartitionTier, RestoredPartition, TopicRestore};
use common::topic_patterns::TopicPatterns;
use common::words::{count, number, rfc3339, some_of};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use super::account::Kind;
use super::backup::{Backup, Choice, Gaps, Loss, SavedPartition, SavedTopic};
use super::bucket::Bucket;
use super::receipt::Receipt;
use super::{configs, incidents, older_points, saved_access};
use crate::points::failures::unread;
use crate::points::judge::Incident;
use crate::points::reading::{Judged, add_known_damage};
use crate::points::{is_restorable, set_aside_by_name};
use crate::rebuild::shortfalls;

const PARTITIONS_AT_ONCE: usize = 96;
/// For the older records behind the ends of `--before`.
const COUNTING_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    pub choice: &'a Choice,
    pub excluded: &'a TopicPatterns,
    /// Of the topics of which the target still has all that was restored.
    pub receipts: &'a [Receipt],
    pub owner: Option<&'a str>,
    pub point: Option<i64>,
}

/// The topics of applications. A name also names a folder of the command.
/// Leaves a topic as an earlier restore has brought it back.
fn skip(receipt: &Receipt, choice: &Choice, backup: &mut Backup) {
    let name = &receipt.name;
    backup.skipped.push(name.clone());
    if let Some(cause) = receipt.shortfall(choice) {
        let cause = format!("{cause}. --topic with --as restores it under a new name");
        backup.losses.push(Loss::new(Kind::Topic, name, &cause));
    }
}

/// The topics to restore. It notes why the others are left out.
fn choose<'a>(
    (point, recently_deleted): (&'a MetadataImage, &BTreeSet<TopicId>),
    wanted: &Wanted<'_>,
    backup: &mut Backup,
) -> Vec<&'a TopicImage> {
    let all = point.topics.by_name.values().filter_map(|id| point.topic_by_id(*id)).map(|topic| &**topic);
    let mut all = Vec::from_iter(all.filter(|topic| is_restorable(&topic.name)));
    let (named, mut skipped) = (&wanted.choice.topics, BTreeSet::new());
    if named.is_empty() {
        skipped.extend(
            point.mirrors.keys().flat_map(|mirror| kagami_mirror::topics::skipped::stored(point, mirror)),
        );
    } else {
        all.retain(|topic| named.iter().any(|name| **name == *topic.name));
    }
    let names = all.iter().map(|topic| &*topic.name).chain(skipped.iter().map(String::as_str));
    let excluded = wanted.excluded.choose(&names.collect());
    let (mut chosen, mut deleted) = (Vec::new(), Vec::new());
    for topic in all.into_iter().filter(|topic| !excluded.contains(&*topic.name)) {
        if !named.is_empty() {
            chosen.push(topic);
            continue;
        }
        match wanted.receipts.iter().find(|it| it.has_all_of(point, topic)) {
            Some(receipt) => skip(receipt, wanted.choice, backup),
            None if set_aside_by_name(topic).is_some() => {}
            None if is_deleted_at_source(topic) && !recently_deleted.contains(&topic.id) => {
                deleted.push(topic.name.to_string());
            }
            None => chosen.push(topic),
        }
    }
    for name in skipped.iter().filter(|name| !excluded.contains(name.as_str())) {
        backup.losses.push(Loss::new(Kind::Topic, name, "the backup had not copied the topic"));
    }
    let left_out = [
        (some_of(&backup.skipped), "an earlier restore has brought them back, so they stay as they are"),
        (some_of(&deleted), "the source had deleted them. To restore one, name it with --topic"),
        (some_of(&excluded), "--exclude names them"),
    ];
    let left_out = left_out.into_iter().filter(|(names, _)| !names.is_empty());
    backup.limits.extend(left_out.map(|(names, why)| ("Left out", format!("{names}: {why}."))));
    chosen
}

impl Bucket {
    pub async fn read(&self, wanted: Wanted<'_>, now_ms: i64) -> Result<Backup, Failure> {
        let (judged, mut found) = Box::pin(older_points::judge_and_choose(self, &wanted)).await?;
        let is_deleted = |it: &&Incident| {
            it.cause == LossCause::Deleted
                && found.snapshot.topic_by_id(it.topic_id()).is_some_and(|it| is_deleted_at_source(it))
        };
        let deleted = Vec::from_iter(judged.verdict.incidents.iter().filter(is_deleted));
        Box::pin(judged.add_earlier_acls(self.objects.store(), &deleted, &mut found.snapshot)).await?;
        let mut backup = Box::pin(self.read_point((&judged, &found), wanted, now_ms)).await?;
        for (id, why) in found.skipped.iter().filter(|_| wanted.point.is_none()) {
            let name = format!("what the newer point {id} adds");
            backup.losses.push(Loss::new(Kind::Topic, &name, &format!("it cannot be read: {why}")));
        }
        incidents::note(&judged, &found, &wanted, &mut backup);
        Ok(backup)
    }

    /// `kagami backup check` reads its point here too, so both commands find the same losses.
    pub async fn read_point(
        &self,
        (judged, found): (&Judged, &FoundPoint),
        wanted: Wanted<'_>,
        now_ms: i64,
    ) -> Result<Backup, Failure> {
        let (choice, store) = (wanted.choice, self.objects.store());
        let mut backup = Backup {
            point: found.id,
            key: found.name.key(),
            owner: found.name.owner.id.to_string(),
            time_ms: found.summary.written_ms,
            expires_ms: found.summary.written_ms.saturating_add(judged.verdict.window_ms),
            ..Backup::default()
        };
        let chosen =
            choose((&found.snapshot, &incidents::recently_deleted(judged, found)), &wanted, &mut backup);
        let is_empty = chosen.is_empty() && backup.limits.is_empty() && backup.losses.is_empty();
        let is_known =
            |name: &String| is_restorable(name) && found.snapshot.topics.by_name.contains_key(name.as_str());
        if is_empty || !choice.topics.iter().all(is_known) {
            return Err(Failure::refused(format!(
                "restore point {} lacks the topics to restore. `kagami backup list` shows the points, their topics, and \
                 the topics that the backup holds",
                found.id
            )));
        }
        let ids = BTreeSet::from_iter(chosen.iter().map(|topic| topic.id));
        let mut usable = whole_point::only(&found.snapshot, |id| ids.contains(&id.topic_id));
        let mut progress = Progress::begin();
        let _look = self.objects.look_at(&usable).await.map_err(unread)?;
        let checking = leave_out_lost_in(&self.objects, &mut usable, |checked, all| {
            progress.show(&format!(
                "Checked the objects of {} of {}.",
                number(checked),
                count(all, "partition")
            ));
        });
        let mut losses = Box::pin(checking).await.map_err(unread)?.losses;
        add_known_damage(&judged.verdict, &found.snapshot, &mut losses);
        backup.topics = chosen
            .iter()
            .map(|topic| saved_topic(&found.snapshot, topic, (&usable, &losses), choice))
            .collect();
        note_shortfalls(found, &chosen, &mut backup);

        progress.show("Measuring the topics.");
        Box::pin(self.keep_the_chosen_times(&mut backup, choice)).await?;
        Box::pin(self.measure_all(&mut backup, now_ms)).await?;
        Box::pin(self.read_groups(found, choice, &mut backup)).await?;
        note_silent_groups(found, &mut backup);
        saved_access::take(&found.snapshot, choice, &mut backup);

        progress.show("Looking at the older restore points.");
        let has_gaps = |saved: &&SavedTopic| saved.partitions.iter().any(|log| !log.absent.is_empty());
        let damaged =
            BTreeSet::from_iter(backup.topics.iter().filter(has_gaps).map(|saved| TopicId(saved.id)));
        losses.retain(|id, _| damaged.contains(&id.topic_id));
        let is_chosen = |id: TopicId| ids.contains(&id);
        backup.better_point =
            Box::pin(older_points::before_losses(store, (judged, found), (&losses, &is_chosen))).await?;
        Ok(backup)
    }

    async fn keep_the_chosen_times(&self, backup: &mut Backup, choice: &Choice) -> Result<(), Failure> {
        if let Some(before_ms) = choice.before_ms {
            let search = Search { before_ms, until: Instant::now() + COUNTING_TIME };
            for saved in &mut backup.topics {
                Box::pin(self.end_before(saved, search, &mut backup.limits)).await?;
                if saved.partitions.iter().all(|log| log.start() == log.end()) {
                    let text = format!("{}: no record is from before {}.", saved.name, rfc3339(before_ms));
                    backup.notes.push(("Empty topics", text));
                }
            }
        }
        let Some(since_ms) = choice.since_ms else { return Ok(()) };
        let text = format!(
            "the records from before {}, except in compacted topics. Keep the backup's prefix in the bucket for as \
             long as you need them.",
            rfc3339(since_ms)
        );
        backup.limits.push(("Left out", text));
        let topics = backup.topics.iter_mut().filter(|saved| !configs::is_compacted(&saved.configs));
        let logs = topics.flat_map(|saved| &mut saved.partitions).filter(|log| !log.is_chain);
        let searches = stream::iter(logs).map(|log| self.begin_at(log, since_ms));
        searches.buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn begin_at(&self, log: &mut SavedPartition, since_ms: i64) -> Result<(), Failure> {
        let (Ok(first) | Err(first)) = self.first_reaching(log, since_ms).await?;
        // The lost objects right before that batch may have reached the time too.
        let start = log.absent.next_from(first - 1).map_or(first, |gap| gap.start.min(first));
        log.has_older_records = start > log.start();
        log.tier.move_start(Offset(start));
        log.absent = log.absent.within(start..log.point_end);
        Ok(())
    }

    async fn measure_all(&self, backup: &mut Backup, now_ms: i64) -> Result<(), Failure> {
        let mut work = Vec::new();
        for SavedTopic { configs, partitions, .. } in &mut backup.topics {
            work.extend(partitions.iter_mut().map(|log| Box::pin(self.measure(log, configs, now_ms))));
        }
        stream::iter(work).buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await
    }

    async fn end_before(
        &self,
        saved: &mut SavedTopic,
        search: Search,
        notes: &mut Vec<(&'static str, String)>,
    ) -> Result<(), Failure> {
        let (name, time) = (&saved.name, rfc3339(search.before_ms));
        if saved.partitions.iter().any(|log| log.is_chain) {
            return Err(Failure::refused(format!(
                "{name} is compacted, so it cannot end at an earlier time: compaction may have removed the values of \
                 that time. Restore an earlier point instead"
            )));
        }
        for (index, log) in saved.partitions.iter_mut().enumerate() {
            let tier = Some(log.tier.clone());
            let mut shortened = RestoredPartition { leader_epoch: LeaderEpoch::UNKNOWN, tier, chain: None };
            let wanted = WantedEnd::BeforeMs(search.before_ms);
            survey(&self.objects, &mut shortened, wanted, Instant::now(), 0).await.map_err(unread)?;
            let Some(tier) = shortened.tier else { continue };
            let older = search.behind(&self.objects, &log.tier, tier.remote_end).await;
            // A lost object at the end may have had records from before that time.
            let lost_end =
                log.absent.next_from(tier.remote_end.0).filter(|gap| gap.start <= tier.remote_end.0);
            log.point_end = lost_end.map_or(tier.remote_end.0, |gap| gap.end);
            log.absent = log.absent.within(log.start()..log.point_end);
            log.tier = tier;
            let behind = match (older.records, older.unread_offsets) {
                (0, 0) => continue,
                (0, _) => "may have records".to_owned(),
                (records, _) => format!("has at least {}", count(records, "record")),
            };
            notes.push((
                "Short topics",
                format!("{name}: partition {index} {behind} from before {time} behind its end."),
            ));
        }
        Ok(())
    }
}

/// Only a read shows whether the store still has its objects.
pub fn as_listed(point: &MetadataImage, name: &str) -> Option<SavedTopic> {
    Some(saved_topic(point, point.topic(name)?, (point, &Losses::new()), &Choice::default()))
}

/// `usable` is the point without the `losses`.
fn saved_topic(
    point: &MetadataImage,
    topic: &TopicImage,
    (usable, losses): (&MetadataImage, &Losses),
    choice: &Choice,
) -> SavedTopic {
    let restore = TopicRestore::of(point, topic, &topic.name, topic.id);
    let mut configs = defaults::for_writes(point);
    configs.extend(SavedDefaults::of(point).inherited(&restore.configs));
    configs.extend(restore.configs);
    let at_source = point.settings_at_source(topic.id);
    let configs = configs::of_source(configs, at_source);
    let partitions = (0..).zip(&restore.partitions).map(|(index, partition)| {
        let id = TopicIdPartition::new(topic.id, index);
        let whole = SavedPartition::of(
            partition.saved().cloned().unwrap_or_else(|| PartitionTier::empty(Offset::ZERO)),
        );
        let counts = partition.chain.as_ref().and_then(|chain| chain.counts);
        let left = usable.saved(id).filter(|tier| tier.has_ranges()).cloned();
        SavedPartition {
            is_chain: partition.chain.is_some(),
            records: counts.and_then(|counts| i64::try_from(counts.records).ok()),
            absent: Gaps::of(losses.get(&id).into_iter().flatten().map(|gap| gap.start.0..gap.end.0)),
            tier: left.unwrap_or_else(|| PartitionTier::empty(whole.tier.log_start)),
            ..whole
        }
    });
    let replicas = match at_source {
        Some(settings) => Some(settings.replication_factor),
        // The replicas of a copy tell nothing about its source.
        None => topic.mirror.is_none().then_some(restore.replication_factor),
    };
    SavedTopic {
        name: topic.name.to_string(),
        new_name: choice
            .new_name
            .as_deref()
            .or(set_aside_by_name(topic).map(|it| it.0))
            .unwrap_or(&topic.name)
            .to_owned(),
        id: topic.id.0,
        partitions: partitions.collect(),
        keeps_offsets: false,
        configs,
        replicas: replicas.filter(|replicas| *replicas > 0),
    }
}

/// Late partitions, and topics whose records the backup never had. Topics that lack the same share one line.
fn note_shortfalls(found: &FoundPoint, chosen: &[&TopicImage], backup: &mut Backup) {
    let mut lacking = BTreeMap::<(&'static str, String), Vec<&str>>::new();
    // A late partition changes no exit code, but a restore that brings no record at all is no success.
    let brings_nothing = backup.topics.iter().flat_map(|it| &it.partitions).all(|log| log.point_end == 0);
    for topic in chosen {
        let late = some_of(shortfalls(found, &Losses::new(), topic));
        let is_uploaded = is_saved(&found.snapshot, topic.id) && (late.is_empty() || !brings_nothing);
        if found.summary.moment.is_some() && !is_uploaded {
            let cause = "the backup has not uploaded the records of the topic";
            backup.losses.push(Loss::new(Kind::Topic, &topic.name, cause));
        } else if !late.is_empty() && found.moment_of(topic.id).is_none() {
            lacking.entry(("Short topics", late)).or_default().push(&topic.name);
        } else if !found.snapshot.is_saved(topic.id) {
            lacking
                .entry(("Empty topics", "the backup has no records".to_owned()))
                .or_default()
                .push(&topic.name);
        }
    }
    backup.limits.extend(
        lacking.into_iter().map(|((label, what), names)| (label, format!("{}: {what}.", names.join(", ")))),
    );
}

fn note_silent_groups(found: &FoundPoint, backup: &mut Backup) {
    if !found.summary.silent.is_empty() {
        let cause = "their coordinator did not answer when the point was written";
        backup.losses.push(Loss::new(Kind::GroupOffsets, "some groups", cause));
    }
}
