//! Reads the backup from its bucket. The store's client refuses each write (ADR 135).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker::tier::objects::{Objects, Rates};
use broker::tier::points::ends::{WantedEnd, first_reaching, survey};
use broker::tier::points::format::{SavedGroup, Section, Summary, TieredTopic};
use broker::tier::points::older::Search;
use broker::tier::points::reading::{self, ReadError, StoredPoint};
use broker::tier::points::rebuild::defaults::SavedDefaults;
use broker::tier::points::rebuild::groups::SavedAt;
use broker::tier::points::rebuild::losses::leave_out_lost;
use broker::tier::points::rebuild::{FoundPoint, find};
use broker::tier::reader::history::History;
use broker::tier::store::Store;
use common::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::min_isr::COORDINATOR_TOPICS;
use common::metadata::tier::{PartitionTier, RestoredEnd, RestoredPartition, TopicRestore};
use common::names::{DRILL_TOPIC_PREFIX, MIRROR_COMMITS_PREFIX, is_valid_topic_name};
use common::security::acl::Origin;
use common::words::{count, number, rfc3339, some_of};
use futures::{StreamExt, stream};
use tokio::time::Instant;

use super::backup::{Backup, Choice, Position, SavedPartition, SavedTopic};
use super::configs::{self, RETENTION_MS};
use crate::failure::Failure;
use crate::storage::rebuild::{shortfalls, store_in, window_in};
use crate::terminal::Progress;

const PARTITIONS_AT_ONCE: usize = 32;
const POINTS_AT_ONCE: usize = 8;
/// For the older records behind the ends of `--before`.
const COUNTING_TIME: Duration = Duration::from_secs(10);

pub struct Bucket {
    pub objects: Objects,
    window_ms: i64,
}

fn unread(error: impl ToString) -> Failure {
    Failure::refused(format!("the bucket: {}", error.to_string()))
}

/// The topics of applications. A name also names a folder of the command.
fn is_restorable(name: &str) -> bool {
    let is_internal = COORDINATOR_TOPICS.contains(&name)
        || [MIRROR_COMMITS_PREFIX, DRILL_TOPIC_PREFIX].iter().any(|prefix| name.starts_with(prefix));
    is_valid_topic_name(name) && !is_internal
}

fn is_deleted_at_source(topic: &TopicImage) -> bool {
    topic.mirror.as_ref().is_some_and(|of| topic.is_orphan_in(&of.mirror))
}

impl Bucket {
    pub fn open(files: &[PathBuf], throttle: Option<u64>) -> Result<Bucket, Failure> {
        let store = Store::open(&store_in(files, "--from")?).map_err(unread)?;
        let window_ms = window_in(files);
        let fetch = throttle.and_then(|rate| i64::try_from(rate).ok()).unwrap_or(i64::MAX);
        Ok(Bucket { objects: Objects::new(store, move || Rates { copy: i64::MAX, fetch }), window_ms })
    }

    pub async fn read(
        &self,
        choice: &Choice,
        owner: Option<&str>,
        point: Option<i64>,
        now_ms: i64,
    ) -> Result<Backup, Failure> {
        let mut found = Box::pin(self.find(&choice.topics, owner, point)).await?;
        let mut backup = Backup {
            point: found.id,
            owner: found.name.owner.id.to_string(),
            time_ms: found.summary.written_ms,
            expires_ms: found.summary.written_ms.saturating_add(self.window_ms),
            ..Backup::default()
        };
        let whole = found.snapshot.clone();
        let all = whole.topics.by_name.values().filter_map(|id| whole.topic_by_id(*id));
        let mut chosen = Vec::<&TopicImage>::new();
        for topic in all.filter(|topic| is_restorable(&topic.name)) {
            if choice.topics.is_empty() && is_deleted_at_source(topic) {
                let text = format!(
                    "{}: the source had deleted it. To restore it, name it with --topic.",
                    topic.name
                );
                backup.notes.push(("Not restored", text));
            } else if choice.topics.is_empty() || choice.topics.iter().any(|name| **name == *topic.name) {
                chosen.push(topic);
            }
        }
        if chosen.len() < choice.topics.len().max(1) {
            return Err(Failure::refused(format!(
                "restore point {} lacks the topics to restore. `kagami remote points --config FILE --topic NAME` lists \
                 the points that have a topic",
                found.id
            )));
        }

        // Only the objects of the chosen topics are checked.
        let ids = BTreeSet::from_iter(chosen.iter().map(|topic| topic.id));
        for (id, _) in whole.all_saved().filter(|(id, _)| !ids.contains(&id.topic_id)) {
            found.snapshot.tiers.partitions.remove(&id);
            found.snapshot.tiers.chains.remove(&id);
        }
        let mut progress = Progress::begin();
        let checking = leave_out_lost(self.objects.store(), &mut found.snapshot, |checked, all| {
            progress.show(&format!(
                "Checked the objects of {} of {}.",
                number(checked),
                count(all, "partition")
            ));
        });
        let losses = Box::pin(checking).await.map_err(unread)?.losses;

        let counting_until = Instant::now() + COUNTING_TIME;
        // Topics that lack the same share one line.
        let mut lacking = BTreeMap::<(&'static str, String), Vec<String>>::new();
        for topic in &chosen {
            let mut saved = saved_topic(&found.snapshot, topic, choice);
            for (index, log) in (0..).zip(&mut saved.partitions) {
                log.lost = losses.get(&TopicIdPartition::new(topic.id, index)).cloned().unwrap_or_default();
            }
            let lacks = some_of(shortfalls(&found, &losses, topic));
            if !whole.is_saved(topic.id) {
                let what = "the backup has no records".to_owned();
                lacking.entry(("Empty topics", what)).or_default().push(saved.name.clone());
            } else if !lacks.is_empty() {
                lacking.entry(("Short topics", lacks)).or_default().push(saved.name.clone());
            }
            if let Some(before_ms) = choice.before_ms {
                let search = Search { before_ms, until: counting_until };
                Box::pin(self.end_before(&mut saved, search, &mut backup.notes)).await?;
                if saved.partitions.iter().all(|log| log.start() == log.end()) {
                    let text = format!("{}: no record is from before {}.", topic.name, rfc3339(before_ms));
                    backup.notes.push(("Empty topics", text));
                }
            }
            backup.topics.push(saved);
        }
        for ((label, what), names) in lacking {
            backup.notes.push((label, format!("{}: {what}.", names.join(", "))));
        }
        progress.show("Measuring the topics.");
        let mut measuring = Vec::new();
        for SavedTopic { configs, partitions, .. } in &mut backup.topics {
            let oldest_ms = configs::limit(configs, RETENTION_MS).map(|limit| now_ms.saturating_sub(limit));
            for log in partitions {
                measuring.push(Box::pin(self.measure(log, oldest_ms)));
            }
        }
        let measured: Vec<_> = stream::iter(measuring).buffer_unordered(PARTITIONS_AT_ONCE).collect().await;
        measured.into_iter().collect::<Result<(), Failure>>()?;

        Box::pin(self.read_groups(&found, &mut backup)).await?;
        note_the_point(&found, &ids, &mut backup.notes);
        if point.is_none() {
            Box::pin(self.note_recreated(&found, &chosen, &mut backup.notes)).await;
        }
        take_access(&whole, choice, &mut backup);
        Ok(backup)
    }

    /// Without `point`, the newest point that has all these topics.
    async fn find(
        &self,
        topics: &[String],
        owner: Option<&str>,
        point: Option<i64>,
    ) -> Result<FoundPoint, Failure> {
        let store = self.objects.store();
        let newest = Box::pin(find(store, owner, point)).await.map_err(unread)?;
        let has_all =
            |summary: &Summary| topics.iter().all(|name| summary.topics.iter().any(|it| it.name == *name));
        if point.is_some() || has_all(&newest.summary) {
            return Ok(newest);
        }
        for (id, name) in &newest.older {
            match reading::summary(store, name).await {
                Ok(summary) if has_all(&summary) => {
                    let owner = name.owner.id.to_string();
                    return Box::pin(find(store, Some(&owner), Some(*id))).await.map_err(unread);
                }
                Ok(_) | Err(ReadError::Unreadable { .. }) => {}
                Err(error) => return Err(unread(error)),
            }
        }
        // A summary lists no topic that never had a record.
        if topics.iter().all(|name| newest.snapshot.topic(name).is_some()) {
            return Ok(newest);
        }
        Err(Failure::refused(format!(
            "no restore point has records of all these topics: {}",
            some_of(topics)
        )))
    }

    /// An application often creates a deleted topic again at once. Then the newest point has only the new topic.
    async fn note_recreated(
        &self,
        found: &FoundPoint,
        chosen: &[&TopicImage],
        notes: &mut Vec<(&'static str, String)>,
    ) {
        let (mut wanted, mut reads) = (HashMap::new(), Vec::new());
        for topic in chosen {
            wanted.insert(topic.name.to_string(), topic.id);
        }
        for (_, name) in &found.older {
            reads.push(Box::pin(reading::summary(self.objects.store(), name)));
        }
        let mut summaries = stream::iter(reads).buffered(POINTS_AT_ONCE);
        for (id, _) in &found.older {
            // The sweep may have deleted an old point meanwhile.
            let Some(Ok(summary)) = summaries.next().await else { continue };
            let names = some_of(take_recreated(&mut wanted, &summary.topics));
            if !names.is_empty() {
                let text = format!(
                    "{names}: deleted and created again. To get the earlier records, add --point {id}."
                );
                notes.push(("Wiped topics", text));
            }
        }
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

    async fn measure(&self, log: &mut SavedPartition, oldest_ms: Option<i64>) -> Result<(), Failure> {
        if !log.tier.has_ranges() {
            return Ok(());
        }
        let history = History { objects: &self.objects, tier: &log.tier };
        log.size_bytes = history.size_bytes(log.tier.log_start..log.tier.remote_end).await.map_err(unread)?;
        let Some(oldest_ms) = oldest_ms else { return Ok(()) };
        let mut young_from = Some(log.end());
        for range in &log.tier.ranges {
            if let Some(found) = first_reaching(&self.objects, range, oldest_ms).await.transpose() {
                young_from = found.ok().map(|offset| offset.0.max(log.start()));
                break;
            }
        }
        log.young_from = young_from;
        Ok(())
    }

    async fn read_groups(&self, found: &FoundPoint, backup: &mut Backup) -> Result<(), Failure> {
        let stored = StoredPoint::open(self.objects.store(), &found.name).await.map_err(unread)?;
        let bytes = stored.section(Section::Groups).await.map_err(unread)?;
        // The offsets are lowered as for a cluster that is rebuilt with these ends.
        let mut image = found.snapshot.clone();
        for saved in &backup.topics {
            let end = |log: &SavedPartition| RestoredEnd {
                offset: Offset(log.end()),
                leader_epoch: LeaderEpoch::UNKNOWN,
            };
            image
                .tiers
                .restored
                .insert(TopicId(saved.id), Arc::new(saved.partitions.iter().map(end).collect()));
        }
        let saved_at =
            SavedAt { snapshot: found.snapshot.clone(), groups_read_at: found.summary.groups_read_at };
        let places: HashMap<TopicId, usize> =
            backup.topics.iter().map(|saved| TopicId(saved.id)).zip(0..).collect();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let group = SavedGroup::take(&mut rest).map_err(unread)?;
            for saved in group.offsets {
                let (Some(&topic), partition) = (places.get(&saved.id.topic_id), saved.id.partition) else {
                    continue;
                };
                let log = usize::try_from(partition)
                    .ok()
                    .and_then(|at| backup.topics[topic].partitions.get_mut(at));
                let (Some(log), Some(offset)) = (log, saved_at.lowered(&image, &saved)) else { continue };
                let offset = offset.0.clamp(log.start(), log.end());
                log.group_offsets.push(offset);
                let position = Position { topic, partition, offset, metadata: saved.metadata };
                backup.groups.entry(group.id.clone()).or_default().push(position);
            }
        }
        Ok(())
    }
}

fn saved_topic(snapshot: &MetadataImage, topic: &TopicImage, choice: &Choice) -> SavedTopic {
    let mut restore = TopicRestore::of(snapshot, topic, &topic.name, topic.id);
    restore.configs.extend(SavedDefaults::of(snapshot).inherited(&restore.configs));
    let at_source = snapshot.settings_at_source(topic.id);
    let partitions = restore.partitions.iter().map(|partition| {
        let counts = partition.chain.as_ref().and_then(|chain| chain.counts);
        SavedPartition {
            is_chain: partition.chain.is_some(),
            records: counts.and_then(|counts| i64::try_from(counts.records).ok()),
            ..SavedPartition::of(
                partition.saved().cloned().unwrap_or_else(|| PartitionTier::empty(Offset::ZERO)),
            )
        }
    });
    let replicas = match at_source {
        Some(settings) => Some(settings.replication_factor),
        // The replicas of a copy tell nothing about its source.
        None => topic.mirror.is_none().then_some(restore.replication_factor),
    };
    SavedTopic {
        name: topic.name.to_string(),
        new_name: choice.new_name.clone().unwrap_or_else(|| topic.name.to_string()),
        id: topic.id.0,
        partitions: partitions.collect(),
        configs: configs::of_source(restore.configs, at_source),
        replicas: replicas.filter(|replicas| *replicas > 0),
    }
}

/// Takes out of `wanted` each name under which a point has the records of another topic.
fn take_recreated(wanted: &mut HashMap<String, TopicId>, saved: &[TieredTopic]) -> Vec<String> {
    let mut names = Vec::new();
    for topic in saved.iter().filter(|topic| topic.partitions.iter().any(|offsets| !offsets.is_empty())) {
        if wanted.get(&topic.name).is_some_and(|id| *id != topic.id) {
            wanted.remove(&topic.name);
            names.push(topic.name.clone());
        }
    }
    names
}

fn note_the_point(found: &FoundPoint, topics: &BTreeSet<TopicId>, notes: &mut Vec<(&'static str, String)>) {
    for (id, why) in &found.skipped {
        notes.push(("Restore point", format!("The newer point {id} cannot be read: {why}.")));
    }
    let wipes = found.summary.watch.iter().flat_map(|watch| watch.wipes());
    for wipe in wipes.filter(|wipe| topics.contains(&wipe.topic_id)) {
        if let Some((id, _)) = found.older.iter().find(|(_, name)| name.offset == wipe.whole_point) {
            let (name, time) = (&wipe.topic, rfc3339(wipe.whole_point_ms));
            let text =
                format!("{name} has lost most of its records since {time}. To get them, add --point {id}.");
            notes.push(("Wiped topics", text));
        }
    }
    if !found.summary.silent.is_empty() {
        notes.push((
            "Group offsets",
            "The point lacks some groups. Another --point may have them.".to_owned(),
        ));
    }
}

fn take_access(snapshot: &MetadataImage, choice: &Choice, backup: &mut Backup) {
    for (acl, origin) in snapshot.acls.iter() {
        if !origin.mirrors.is_empty() && !acl.is_placeholder() {
            backup.acls.set(acl.clone(), Origin::operator());
        }
    }
    if !choice.topics.is_empty() {
        return;
    }
    let mut users = BTreeSet::from_iter(snapshot.scram.iter().map(|(_, user, _)| user.clone()));
    for mirror in snapshot.mirrors.keys() {
        for (entity, quota) in snapshot.access.copied_by(mirror) {
            backup
                .quotas
                .extend(snapshot.quota(&entity, quota).map(|limit| ((entity.clone(), quota), limit)));
        }
        // The readiness check also records the source's quotas and users that the backup machine lacks.
        let gaps = snapshot.access.gaps(mirror);
        for differing in &gaps.quotas.differing {
            let key = (differing.entity.clone(), differing.quota);
            match differing.per_second {
                Some(limit) => backup.quotas.insert(key, limit),
                None => backup.quotas.remove(&key),
            };
        }
        if gaps.quotas.more > 0 {
            let text = format!("{} that the backup has not recorded.", count(gaps.quotas.more, "quota"));
            backup.notes.push(("Not restored", text));
        }
        users.extend(gaps.users.missing.iter().map(|user| user.name.clone()));
        let skipped = some_of(kagami_mirror::topics::skipped::stored(snapshot, mirror));
        if !skipped.is_empty() {
            backup
                .notes
                .push(("Not restored", format!("{skipped}: the backup had not copied these topics.")));
        }
    }
    let known =
        if users.is_empty() { String::new() } else { format!(" The backup knows {}.", some_of(&users)) };
    let lines = [
        format!("SCRAM users, because Kafka cannot take their stored passwords. Create them again.{known}"),
        "Share groups, transactional ids, broker configs, and the ACLs that the backup has not copied."
            .to_owned(),
    ];
    backup.notes.extend(lines.map(|line| ("Not restored", line)));
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_the_newest_point_with_records_of_an_earlier_topic_of_the_name_is_noted() {
        let id = |number| TopicId(Uuid::from_u128(number));
        let orders = |number, end| {
            let partitions = Vec::from_iter(Some(Offset::ZERO..Offset(end)));
            [TieredTopic { name: "orders".to_owned(), id: id(number), partitions }]
        };
        let mut wanted = HashMap::from([("orders".to_owned(), id(3))]);
        let points = [orders(3, 1), orders(2, 0), orders(1, 9), orders(1, 8)];
        assert_eq!(points.map(|point| take_recreated(&mut wanted, &point).len()), [0, 0, 1, 0]);
    }
}
