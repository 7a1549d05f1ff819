//! Answers LastMirroredOffsets: how far this cluster had copied from the asking cluster before a failover. In a
//! failback, the asker truncates its log there, and then copies this cluster (rules.md#last-mirrored-offsets).

use common::config::mirror::own_retention;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::deletions::OwnRetention;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::{CutKind, LeaderRecoveryState, OffsetRange, Release};
use common::metadata::start_points::ChosenStarts;
use kagami_mirror::operation::tested_topics::are_records_withheld_from;
use protocol::error_code::ErrorCode;

use crate::control::ControlError;

/// How the asking cluster identifies itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asker {
    /// The asker has sent its cluster id: releases from that cluster count.
    Cluster(String),
    /// As in the KIP: by the name of a mirror, which stands for that mirror's source.
    MirrorName(String),
}

/// What is asked of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub topic: String,
    /// Zero: not known.
    pub topic_id: TopicId,
    pub partition: i32,
    /// The last of our cut ids that the asker had seen, -1: none.
    pub last_seen_cut_id: i64,
}

/// The answer; the cut ids hold with an error too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    pub offset: Option<Offset>,
    /// The offset is 0, but the log may have had records that a cut or an unclean election took away.
    pub may_be_emptied: bool,
    pub newest_cut_id: Option<CutId>,
    pub lowest_cut_since: Option<Offset>,
    /// The newest of the asker's cut ids that the association had checked.
    pub checked_cut_id: Option<i64>,
    /// What else the asker learns of the partition must not be older.
    pub leader_epoch: Option<LeaderEpoch>,
    pub chosen_starts: ChosenStarts,
    /// `None`: this cluster has never copied the partition from the asker.
    pub own_retention: Option<OwnRetention>,
    /// By clients.
    pub deleted: Option<OffsetRange>,
    pub error: Option<ControlError>,
}

/// What the asker gets in place of `last_mirrored_offset`, while it must not fetch (rules.md#drill-at-a-source). A
/// mirror of any release takes an error that it does not know for no answer, and asks again.
pub fn withheld(image: &MetadataImage, asker: &Asker, question: &Question) -> Option<Answer> {
    let (Asker::Cluster(asker), Some(topic)) = (asker, image.topic(&question.topic)) else { return None };
    are_records_withheld_from(image, topic, question.partition, asker).then(|| {
        let why = format!("topic '{}' is in a drill here, or is about to be truncated", topic.name);
        Answer { error: Some(ControlError::new(ErrorCode::PolicyViolation, why)), ..Answer::default() }
    })
}

/// Answers for one partition. No offset and no error: nothing recorded.
pub fn last_mirrored_offset(image: &MetadataImage, asker: &Asker, question: &Question) -> Answer {
    let failed =
        |code, message: String| Answer { error: Some(ControlError::new(code, message)), ..Answer::default() };
    let by_cluster = matches!(asker, Asker::Cluster(_));
    let topic = image.topic(&question.topic);
    let partition = topic.and_then(|topic| {
        usize::try_from(question.partition).ok().and_then(|index| topic.partitions.get(index))
    });
    let (Some(topic), Some(partition)) = (topic, partition) else {
        // An asker that knows our tags waits; the KIP's answer for the unknown is "nothing recorded".
        return if by_cluster {
            failed(
                ErrorCode::UnknownTopicOrPartition,
                format!("no partition {} of topic '{}'", question.partition, question.topic),
            )
        } else {
            Answer::default()
        };
    };
    if !question.topic_id.is_zero() && question.topic_id != topic.id {
        return failed(
            ErrorCode::InconsistentTopicId,
            format!("topic '{}' has the id {} here", topic.name, topic.id),
        );
    }
    let since =
        |id: CutId| partition.mirror.cuts_told().filter(move |cut| cut.id > id).map(|cut| cut.offset).min();
    // A topic that was created again with its id counts as a cut at 0, so its creation is the oldest cut. If the asker
    // has seen no cut yet, it knows nothing of an earlier topic either.
    let created = CutId(topic.created_at.0);
    let seen = CutId(question.last_seen_cut_id);
    let recreated = seen.0 >= 0 && created > seen;
    let mut answer = Answer {
        newest_cut_id: partition.mirror.cuts_told().map(|cut| cut.id).max().max(Some(created)),
        lowest_cut_since: if recreated { Some(Offset::ZERO) } else { since(seen) },
        leader_epoch: Some(partition.registration.leader_epoch),
        chosen_starts: partition.mirror.start.map(|start| start.chosen_starts()).unwrap_or_default(),
        deleted: partition.mirror.deletions.requested,
        ..Answer::default()
    };
    let source = match asker {
        Asker::Cluster(id) => Some(id.as_str()),
        Asker::MirrorName(name) => source_of_mirror(image, topic, partition, name),
    };
    let releases: Vec<&Release> = source.map(|id| releases_from(topic, partition, id)).unwrap_or_default();
    if let Some(source) = source {
        tell_as_copy_of(image, topic, partition, source, !releases.is_empty(), &mut answer);
    }
    let recorded = releases
        .iter()
        .filter_map(|release| Some((release, release.offset?, release.preparing_cut?)))
        .max_by_key(|(release, ..)| release.association);
    answer.checked_cut_id =
        recorded.as_ref().map(|(release, ..)| release.checked_cut_id).filter(|id| *id >= 0);
    if !topic.is_writable(question.partition) {
        // It may itself be cut before it is released, or be a copy of the asker: the asker waits uncut.
        answer.error = Some(ControlError::new(
            ErrorCode::OffsetNotAvailable,
            format!("partition {} of topic '{}' is itself a mirror", question.partition, topic.name),
        ));
        return answer;
    }
    if partition.registration.leader_recovery_state == LeaderRecoveryState::Recovering {
        // Its log may end below what was recorded; the LOSS cut is about to tell where.
        answer.error = Some(ControlError::new(
            ErrorCode::OffsetNotAvailable,
            format!(
                "partition {} of topic '{}' waits until its unclean election is settled",
                question.partition, topic.name
            ),
        ));
        return answer;
    }
    // A partition that was added after the failover was empty at its release. Each of its cuts came later.
    let was_added = matches!(releases[..], [only] if by_cluster && topic.source_before_added(only).is_some());
    let recorded = recorded.map(|(_, offset, preparing_cut)| (offset, preparing_cut));
    match recorded.or(was_added.then_some((Offset::ZERO, created))) {
        Some((offset, preparing_cut)) => {
            answer.offset = Some(since(preparing_cut).map_or(offset, |lowest| lowest.min(offset)));
            let had_loss =
                partition.mirror.cuts.iter().any(|cut| cut.kind == CutKind::Loss && cut.id > preparing_cut);
            let had_records = releases_of(partition).any(|release| release.offset > Some(Offset::ZERO));
            answer.may_be_emptied = answer.offset == Some(Offset::ZERO) && (had_loss || had_records);
        }
        None if !releases.is_empty() && by_cluster => {
            // Released without ever having been cut: "nothing recorded" would empty the last copy.
            answer.error = Some(ControlError::new(
                ErrorCode::ResourceNotFound,
                format!(
                    "partition {} of topic '{}' was released before it was cut to its source: only --recopy \
                     may copy it back",
                    question.partition, topic.name
                ),
            ));
        }
        None => {}
    }
    answer
}

/// Why this log can lack records that the asker has (ADR 76). A running mirror tells it, and the release stores it.
fn tell_as_copy_of(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: &PartitionImage,
    asker: &str,
    was_released: bool,
    answer: &mut Answer,
) {
    let from_asker =
        image.mirrors.values().filter(|mirror| mirror.source_cluster_id.as_deref() == Some(asker));
    let of_mirror = from_asker
        .filter(|mirror| topic.mirror.as_ref().is_none_or(|copy| copy.mirror == mirror.name))
        .map(|mirror| own_retention::of_topic(image, &mirror.name, &topic.name))
        // A topic that was created here after a failover has the retention of this site too.
        .filter(|own| topic.mirror.is_some() || own.is_any())
        .reduce(OwnRetention::or);
    let copies_asker = of_mirror.is_some() && partition.mirror.release.is_none();
    answer.own_retention = of_mirror;
    if was_released && !copies_asker {
        let stored = partition.mirror.deletions;
        answer.own_retention = Some(stored.own_retention.or(of_mirror.unwrap_or_default()));
        answer.chosen_starts = answer.chosen_starts.after(stored.start_point);
    }
}

/// The cluster that a mirror copies from. A mirror that was deleted is still named by the topics that it
/// copied last, and their releases name its source.
fn source_of_mirror<'a>(
    image: &'a MetadataImage,
    topic: &TopicImage,
    partition: &'a PartitionImage,
    name: &str,
) -> Option<&'a str> {
    if let Some(mirror) = image.mirrors.get(name) {
        return mirror.source_cluster_id.as_deref();
    }
    let was_last = topic.mirror.as_ref().is_some_and(|last| &*last.mirror == name);
    let release = partition.mirror.release.as_ref().filter(|_| was_last)?;
    Some(release.source_cluster_id.as_str())
}

/// Releases of this topic, as it is since its creation, from one source.
fn releases_from<'a>(topic: &TopicImage, partition: &'a PartitionImage, source: &str) -> Vec<&'a Release> {
    releases_of(partition)
        .filter(|release| release.association.0 >= topic.created_at.0 && is_from(topic, release, source))
        .collect()
}

fn releases_of(partition: &PartitionImage) -> impl Iterator<Item = &Release> {
    partition.mirror.history.iter().chain(&partition.mirror.release)
}

/// A partition that was born released has the source of its sisters. An association that was released
/// before its source was ever reached may have been with anybody, so with the asker too: it recorded
/// nothing, but is not "nothing recorded".
fn is_from(topic: &TopicImage, release: &Release, source: &str) -> bool {
    if !release.source_cluster_id.is_empty() {
        return release.source_cluster_id == source;
    }
    let sisters = topic.partitions.iter().flat_map(|partition| releases_of(partition));
    let mut known = sisters
        .filter(|sister| sister.association == release.association && !sister.source_cluster_id.is_empty());
    known.next().is_none_or(|sister| sister.source_cluster_id == source)
}

#[cfg(test)]
#[path = "last_mirrored_tests.rs"]
mod tests;
