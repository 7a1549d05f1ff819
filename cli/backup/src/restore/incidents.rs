//! PURE: what the verdict on the whole backup means for the restore of one point (ADR 176).

use std::collections::BTreeSet;

use broker_tier::points::rebuild::FoundPoint;
use common::ids::{TopicId, TopicIdPartition};
use common::metadata::tier::LossCause;
use kagami_mirror::reason::bearing::Lack;

use super::account::Kind;
use super::backup::{Backup, Loss};
use super::point::Wanted;
use crate::points::judge::{Incident, marks_of};
use crate::points::reading::Judged;
use crate::points::set_aside_by_name;

/// The topics that Kafka had deleted when the point was written, and that a whole restore brings back all the same:
/// the deletion is recent, and nobody has accepted it.
pub fn recently_deleted(judged: &Judged, found: &FoundPoint) -> BTreeSet<TopicId> {
    let deletions = judged.verdict.open().filter(|it| it.cause == LossCause::Deleted);
    deletions
        .filter(|it| judged.verdict.is_in_window(it, found.summary.written_ms))
        .map(Incident::topic_id)
        .collect()
}

/// A recent incident is a loss, unless the operator has chosen the point. So is all that the point's writer has marked.
pub fn note(judged: &Judged, found: &FoundPoint, wanted: &Wanted<'_>, backup: &mut Backup) {
    let (verdict, named) = (&judged.verdict, &wanted.choice.topics);
    let is_chosen = |topic: &str| {
        (named.is_empty() || named.iter().any(|name| name == topic))
            && wanted.excluded.choose(&BTreeSet::from([topic])).is_empty()
    };
    for incident in
        verdict.open().chain(&verdict.set_aside).filter(|it| it.has_records && is_chosen(&it.topic))
    {
        let is_restored = backup.topics.iter().any(|saved| saved.id == incident.id.0);
        let is_deletion = incident.cause == LossCause::Deleted;
        let is_in_point = is_deletion && found.snapshot.topic_by_id(incident.topic_id()).is_some();
        if (is_deletion && is_restored) || (incident.point >= found.id && !is_in_point) {
            continue;
        }
        let is_recent = verdict.is_in_window(incident, judged.newest.summary.written_ms)
            && judged.history.point(incident.point).is_some();
        if is_recent && !is_in_point && wanted.point.is_none() && incident.cause != LossCause::SetAside {
            let cause =
                incident.sentence().replacen(&incident.topic, "it", 1) + ", and nobody has accepted that";
            backup.losses.push(Loss::new(Kind::Topic, &incident.topic, &cause));
            backup.better_point =
                backup.better_point.into_iter().chain([(incident.point, incident.point_ms)]).min();
        }
        if !backup.skipped.contains(&incident.topic) || !is_in_point {
            let is_name_used =
                incident.is_name_used || backup.topics.iter().any(|it| it.new_name == incident.topic);
            backup
                .held
                .push((incident.sentence(), Incident { is_name_used, ..incident.clone() }.restore_flags()));
        }
    }
    for topic in found.snapshot.topics.by_id.values().filter(|_| named.is_empty()) {
        if let Some((name, _)) = set_aside_by_name(topic).filter(|_| is_chosen(&topic.name)) {
            backup.held.push((
                format!("{name} was copied anew"),
                format!("--topic {} --as {name}-restored", topic.name),
            ));
        }
    }
    let marks =
        if found.id == judged.newest.id { verdict.account.marks.clone() } else { marks_of(&found.snapshot) };
    for mark in marks.iter().filter(|mark| mark.topic.as_deref().is_none_or(is_chosen)) {
        let is_deleted = verdict.incidents.iter().any(|it| {
            it.cause == LossCause::Deleted
                && mark.topic.as_ref() == Some(&it.topic)
                && backup.topics.iter().any(|saved| saved.id == it.id.0)
        });
        let (kind, name) = match mark.lack {
            // The point has the deleted topic whole. These marks are of its end, and of the topic that has its name now.
            Lack::Configs if is_deleted => continue,
            Lack::Topic if is_deleted && wanted.point.is_some() => continue,
            // The point has the named topics, whatever else it lacks.
            Lack::Topic if mark.topic.is_none() && !named.is_empty() => continue,
            Lack::Topic | Lack::Records | Lack::Unmatched => (Kind::Topic, "some topics"),
            Lack::Configs => (Kind::Configs, "some topics"),
            Lack::Acls => (Kind::Acl, "entries of the source"),
            Lack::GroupOffsets => (Kind::GroupOffsets, "some groups"),
        };
        let cause = format!("when the point was written, {}", mark.text);
        backup.losses.push(Loss::new(kind, mark.topic.as_deref().unwrap_or(name), &cause));
    }
    let logs = backup.topics.iter().flat_map(|saved| {
        (0..)
            .zip(&saved.partitions)
            .map(|(index, log)| (TopicIdPartition::new(TopicId(saved.id), index), log))
    });
    let mut gaps = logs.flat_map(|(id, log)| log.absent.iter().map(move |gap| (id, gap))).peekable();
    let is_accepted = gaps.peek().is_some() && gaps.all(|(id, gap)| verdict.acceptances.has_lost(id, &gap));
    drop(gaps);
    backup.are_losses_accepted = is_accepted && backup.losses.is_empty();
}
