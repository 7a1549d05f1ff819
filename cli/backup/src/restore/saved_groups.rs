//! Reads the groups of a restore point, and up to when the point is complete (ADR 180).
//!
//! An application reads a record, writes its result, and commits. If the point has the offset and lacks the result,
//! the restored group would never write that result. So such a group gets its offset of an earlier point.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use broker_tier::moment::Moment;
use broker_tier::points::format::{GROUP_KINDS_LEVEL, GroupKind, PointName, SavedGroup, Section};
use broker_tier::points::held::groups_of;
use broker_tier::points::reading::{self, ReadError, StoredPoint};
use broker_tier::points::rebuild::FoundPoint;
use broker_tier::points::rebuild::groups::SavedAt;
use broker_tier::points::wipes::is_deleted_at_source;
use cli_support::failure::Failure;
use common::config::mirror::MirrorGroups;
use common::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::metadata::tier::RestoredEnd;
use common::names::SHARE_STATE_TOPIC;
use common::words::{rfc3339, some_of};
use futures::{StreamExt, stream};
use kagami_mirror::status::backup::is_judged_as_backup;

use super::backup::{Backup, Choice, Position, SavedPartition};
use super::bucket::Bucket;
use crate::points::failures::{unread, unusable};

const POINTS_AT_ONCE: usize = 32;

/// A chosen partition that the point's moment names.
struct Behind {
    id: TopicIdPartition,
    /// Its mirror copies offsets without the results in a partition that lags so long.
    wait_max_ms: Option<i64>,
    /// `None`: not known, or not late.
    complete_ms: Option<i64>,
}

impl Behind {
    fn may_lack_results(&self, moment: &Moment) -> bool {
        let has_waited = |wait_max_ms| {
            moment.complete_ms_of(self.id).is_some_and(|at_ms| moment.complete_ms - at_ms < wait_max_ms)
        };
        moment.lack_results.contains(&self.id) || !self.wait_max_ms.is_none_or(has_waited)
    }
}

fn wait_max_ms(point: &MetadataImage, id: TopicId) -> Option<i64> {
    let topic = point.topic_by_id(id).filter(|topic| !is_deleted_at_source(topic))?;
    let mirror = &topic.mirror.as_ref().filter(|of| !of.removed)?.mirror;
    let always_waits = point.metadata_level() >= GROUP_KINDS_LEVEL && is_judged_as_backup(point, mirror);
    let groups = MirrorGroups::from_values(point.config(ConfigResourceType::Mirror, mirror)?).ok()?;
    (!always_waits && groups.waits_for(&topic.name)).then_some(groups.wait_max_ms.max(1))
}

impl Bucket {
    async fn groups_of(&self, point: &PointName) -> Result<Vec<SavedGroup>, Failure> {
        let stored = StoredPoint::open(self.objects.store(), point).await.map_err(unread)?;
        groups_of(&stored.section(Section::Groups).await.map_err(unread)?).map_err(unusable)
    }

    /// Sets the times of `backup`. Returns the newest point whose offsets have their results in `found`.
    async fn read_times<'a>(
        &self,
        found: &'a FoundPoint,
        backup: &mut Backup,
    ) -> Result<Option<&'a PointName>, Failure> {
        (backup.complete_ms, backup.groups_ms) = (Some(backup.time_ms), Some(backup.time_ms));
        let Some(moment) = &found.summary.moment else { return Ok(Some(&found.name)) };
        let chosen = BTreeSet::from_iter(backup.topics.iter().map(|saved| TopicId(saved.id)));
        let named = moment.named().into_iter().filter(|id| chosen.contains(&id.topic_id));
        let mut behind = Vec::from_iter(named.map(|id| Behind {
            id,
            wait_max_ms: wait_max_ms(&found.snapshot, id.topic_id),
            complete_ms: moment.complete_ms_of(id),
        }));
        let has_results =
            |behind: &[Behind], moment: &Moment| !behind.iter().any(|it| it.may_lack_results(moment));
        let mut safe = has_results(&behind, moment).then_some((&found.name, backup.time_ms));
        let reads = stream::iter(&found.older)
            .map(async |(_, name)| (name, Box::pin(reading::summary(self.objects.store(), name)).await));
        let mut older = reads.buffered(POINTS_AT_ONCE);
        // After a restart, a writer no longer knows up to when a late partition is complete.
        while safe.is_none() || behind.iter().any(|it| it.complete_ms.is_none()) {
            let (name, summary) = match older.next().await {
                Some((name, Ok(summary))) => (name, summary),
                Some((_, Err(ReadError::Unreadable { .. }))) => continue,
                Some((_, Err(error))) => return Err(unread(error)),
                None => break,
            };
            let Some(moment) = &summary.moment else { continue };
            behind.iter_mut().for_each(|it| it.complete_ms = it.complete_ms.or(moment.complete_ms_of(it.id)));
            if safe.is_none() && summary.silent.is_empty() && has_results(&behind, moment) {
                safe = Some((name, summary.written_ms));
            }
        }
        // The other topics go on after the source has deleted one.
        let topic = |it: &Behind| found.snapshot.topic_by_id(it.id.topic_id);
        behind.retain(|it| {
            moment.late.contains_key(&it.id) && !topic(it).is_some_and(|it| is_deleted_at_source(it))
        });
        backup.complete_ms = behind.iter().map(|it| it.complete_ms).fold(Some(moment.complete_ms), Ord::min);
        backup.groups_ms = safe.map(|(_, time_ms)| time_ms).min(backup.complete_ms);
        if (1..backup.topics.iter().map(|saved| saved.partitions.len()).sum()).contains(&behind.len()) {
            let names = BTreeSet::from_iter(behind.iter().filter_map(|it| Some(&topic(it)?.name)));
            let text = format!(
                "{}: late. The other partitions are complete up to {}.",
                some_of(names),
                rfc3339(moment.complete_ms)
            );
            backup.limits.push(("Short topics", text));
        }
        Ok(safe.map(|(name, _)| name))
    }

    pub async fn read_groups(
        &self,
        found: &FoundPoint,
        choice: &Choice,
        backup: &mut Backup,
    ) -> Result<(), Failure> {
        let safe = Box::pin(self.read_times(found, backup)).await?;
        let mut earlier = (safe != Some(&found.name)).then(HashMap::new);
        if let (Some(earlier), Some(name)) = (&mut earlier, safe) {
            for group in self.groups_of(name).await?.into_iter().filter(|it| it.kind != GroupKind::Deleted) {
                earlier.extend(group.offsets.iter().map(|it| ((group.id.clone(), it.id), it.offset.0)));
            }
        }
        // The offsets are lowered as for a cluster that is rebuilt with these ends.
        let mut image = found.snapshot.clone();
        for saved in &backup.topics {
            let end = |log: &SavedPartition| RestoredEnd {
                offset: Offset(log.point_end),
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
        let (mut skipping, mut repeating) = (BTreeSet::new(), BTreeSet::new());
        for SavedGroup { id, kind, offsets } in groups_of(&found.group_bytes).map_err(unusable)? {
            for saved in offsets {
                let (Some(&topic), partition) = (places.get(&saved.id.topic_id), saved.id.partition) else {
                    continue;
                };
                let log = usize::try_from(partition)
                    .ok()
                    .and_then(|at| backup.topics[topic].partitions.get_mut(at));
                let (Some(log), Some(Offset(newest))) = (log, saved_at.lowered(&image, &saved)) else {
                    continue;
                };
                if kind == GroupKind::Deleted {
                    backup.deleted_groups.insert(id.clone());
                    continue;
                }
                let limit =
                    earlier.as_ref().map(|all| all.get(&(id.clone(), saved.id)).copied().unwrap_or(0));
                let offset = newest.min(limit.unwrap_or(newest));
                skipping.extend((log.has_older_records && offset < log.start()).then(|| id.clone()));
                repeating.extend((offset.max(log.start()) < newest).then(|| id.clone()));
                // The metadata of a later commit may name its offset.
                let metadata = if offset < newest { String::new() } else { saved.metadata };
                let offset = offset.clamp(log.start(), log.point_end);
                log.group_offsets.push(offset);
                backup.groups.entry(id.clone()).or_default().push(Position {
                    topic,
                    partition,
                    offset,
                    metadata,
                });
                backup.share_groups.extend((kind == GroupKind::Share).then(|| id.clone()));
            }
        }
        if repeating.is_empty() {
            backup.groups_ms = backup.complete_ms;
        }
        let notes = [
            ("Left out", "These groups skip older records that they had not read", some_of(skipping)),
            (
                "Left out",
                "The source had deleted the offsets of these groups",
                some_of(&backup.deleted_groups),
            ),
            (
                "Groups",
                "These get earlier offsets, because the point may lack their results",
                some_of(repeating),
            ),
        ];
        let notes = notes.into_iter().filter(|(.., names)| !names.is_empty());
        backup.limits.extend(notes.map(|(label, text, names)| (label, format!("{text}: {names}."))));
        if found.snapshot.metadata_level() < GROUP_KINDS_LEVEL
            && found.snapshot.topic(SHARE_STATE_TOPIC).is_some()
        {
            let text = "Share groups, because the point is older than metadata level 8. Set their start offsets yourself.";
            backup.limits.push(("Not restored", text.to_owned()));
        }
        take_configs(&found.snapshot, choice, backup);
        Ok(())
    }
}

/// The backup's own cluster lacks the values that it does not know or allow. Its survey of the source has them.
fn take_configs(point: &MetadataImage, choice: &Choice, backup: &mut Backup) {
    let own =
        point.configs.iter().filter(|(resource, _)| resource.resource_type == ConfigResourceType::Group);
    backup
        .group_configs
        .extend(own.map(|(resource, values)| (resource.name.to_string(), (**values).clone())));
    for mirror in point.mirrors.keys() {
        let surveyed = &point.access.gaps(mirror).settings;
        backup.group_configs.extend(surveyed.groups.clone());
        if !surveyed.denied_groups.is_empty() || surveyed.unread_groups > 0 {
            backup
                .limits
                .push(("Not restored", "The group configs that the backup could not read.".to_owned()));
        }
    }
    // With --as, the groups may still read the original topic.
    let is_chosen = |id: &String| {
        choice.topics.is_empty() || (backup.groups.contains_key(id) && choice.new_name.is_none())
    };
    backup.group_configs.retain(|id, values| !values.is_empty() && is_chosen(id));
}
