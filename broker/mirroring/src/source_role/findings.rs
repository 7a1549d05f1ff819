//! PURE: remembers what the source has answered about its role, and turns that into reasons for the readiness check.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use common::config::mirror::topics::{StandingPatterns, has_active_patterns};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::roles::{PeerKind, Role};
use common::names::is_valid_topic_name;
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::borrowed_configs;
use kagami_mirror::sides::pairs::SourceMirrors;
use kagami_mirror::sides::role::{copies, heard_by, role_of};
use kagami_mirror::sides::source_fence::is_ordered;
use protocol::mirror::describe_mirrors::DescribedMirror;
use uuid::Uuid;

use super::left_behind::LeftBehind;
use crate::metadata_sync::checked::Checked;
use crate::metadata_sync::findings::bounded;
use crate::metadata_sync::last_success::LastSuccess;
use crate::to_kafka::push::QUIET_MS;

/// For so long after a switchover without a fence, one record at the old source is a loss that stays in the verdict.
const AFTER_SWITCHOVER_MS: i64 = 600_000;

/// As for a partition, a shorter stall of the source raises no alarm.
pub const DRILL_PATIENCE_MS: i64 = 5_000;

/// These failures of a source that is itself a copy say nothing about its records. This cluster checks them for itself.
const CHECKED_HERE_TOO: [ReasonCode; 5] = [
    ReasonCode::SourceTakesNoWrites,
    ReasonCode::SourceUnconfirmed,
    ReasonCode::NoSuccessor,
    ReasonCode::LimitNarrower,
    ReasonCode::ClientsLoseAccess,
];

/// A finding holds only for the association under which the source was asked.
type Key = (TopicId, Option<Association>);

fn key(topic: &TopicImage) -> Key {
    (topic.id, topic.mirror.as_ref().map(|mirror| mirror.association))
}

fn release_of(topic: &TopicImage, partition: i32) -> Option<Offset> {
    topic.partitions.get(usize::try_from(partition).ok()?)?.mirror.release.as_ref()?.offset
}

#[derive(Default)]
pub struct Findings {
    pub checked: Checked,
    pub answered: LastSuccess,
    pub source_mirrors: Arc<SourceMirrors>,
    chain: Vec<(Key, Reason)>,
    /// The topics that fit a pattern here, and that the middle of a chain does not copy.
    skipped_before: Vec<Reason>,
    beyond_release: HashMap<Key, BeyondRelease>,
    /// The old source has taken these topics over again, so its writers are production.
    pub(super) taken_back: HashSet<TopicId>,
    /// By partition and the offset of its release: up to here the old source has only markers behind that offset.
    pub(super) markers_until: HashMap<(TopicIdPartition, Offset), Offset>,
    /// The role had recorded the failback when the last answered question began.
    pub(super) is_after_failback: bool,
    silence: Option<DrillSilence>,
    pub(super) left_behind: LeftBehind,
}

/// The source has answered no question in this drill since then.
struct DrillSilence {
    drill: Uuid,
    since_ms: i64,
    why: String,
}

/// The records that the old source has behind the offsets at which this cluster took over.
#[derive(Clone, Default)]
pub(super) struct BeyondRelease {
    /// The most that each partition has shown, if its leader has answered since the release.
    records: BTreeMap<i32, i64>,
    /// By the last answer. A source that was restored has fewer than before.
    present: BTreeMap<i32, i64>,
    /// `None`: no log has grown since its first answer. What that answer shows may be the lag at the failover.
    grew_ms: Option<i64>,
    /// A switchover has promised that no record stays behind.
    breaks_promise: bool,
}

impl BeyondRelease {
    pub(super) fn note(&mut self, partition: i32, records: i64, is_promised: bool, now_ms: i64) {
        let earlier = self.records.get(&partition).copied();
        if earlier.is_some_and(|earlier| records > earlier) {
            self.grew_ms = Some(now_ms);
        }
        self.breaks_promise |= is_promised && records > earlier.unwrap_or(0);
        self.present.insert(partition, records);
        self.records.insert(partition, records.max(earlier.unwrap_or(0)));
    }

    fn total(&self) -> i64 {
        self.records.values().copied().fold(0, i64::saturating_add)
    }

    pub(super) fn is_growing(&self, now_ms: i64) -> bool {
        self.grew_ms.is_some_and(|grew_ms| now_ms - grew_ms < QUIET_MS)
    }

    fn reason(&self, now_ms: i64) -> Option<Reason> {
        let records = Some(self.total()).filter(|records| *records > 0)?;
        if self.breaks_promise {
            let detail = format!("records since the switchover: {records}");
            return Some(Reason::new(ReasonCode::SourceTakesWrites, detail));
        }
        let (code, records) = match self.is_growing(now_ms) {
            true => (ReasonCode::SourceTakesWrites, records),
            false => (ReasonCode::LeftAtSource, self.present.values().copied().fold(0, i64::saturating_add)),
        };
        (records > 0).then(|| Reason::new(code, format!("records that this cluster lacks: {records}")))
    }
}

pub fn drill_of(image: &MetadataImage, mirror: &str) -> Option<Uuid> {
    Some(image.mirrors.get(mirror)?.mode.drill.as_ref()?.id)
}

pub fn has_failed_back(image: &MetadataImage, mirror: &str) -> bool {
    role_of(image, mirror).is_some_and(|role| role.has_failed_back)
}

fn is_confirmed_as_production(image: &MetadataImage, mirror: &str) -> bool {
    role_of(image, mirror).is_some_and(|role| role.role == Role::Production)
        && heard_by(image, mirror).is_some_and(|heard| {
            (heard.answer.kind, heard.answer.role) == (PeerKind::KeepsRoles, Role::Standby)
        })
}

/// An operator has kept production here after the other site's last takeover.
fn has_overruled(image: &MetadataImage, mirror: &str) -> bool {
    let Some((role, heard)) = role_of(image, mirror).zip(heard_by(image, mirror)) else { return false };
    let has_yielded = heard.answer.role == Role::Superseded && heard.highest_generation == role.generation;
    role.role == Role::Production
        && heard.answer.is_stored
        && (has_yielded || role.generation > heard.highest_generation)
}

/// The source is still production, although some topics may have failed over.
fn is_standby(image: &MetadataImage, mirror: &str) -> bool {
    role_of(image, mirror).is_none_or(|role| role.role == Role::Standby)
        && copies(image, mirror).next().is_some()
}

/// In a drill the source is meant to take writes.
pub fn watched_topics(image: &MetadataImage, mirror: &str) -> Vec<Arc<TopicImage>> {
    let drill = image.mirrors.get(mirror).and_then(|mirror| mirror.mode.drill.as_ref());
    let drilled: HashSet<&TopicId> = drill.iter().flat_map(|drill| &drill.topics).collect();
    let is_watched = |topic: &&Arc<TopicImage>| {
        topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && of.source_gone.is_none())
            && !(topic.is_failover_accepted() && drilled.contains(&topic.id))
            && !is_pushed(image, topic)
    };
    image.topics.by_id.values().filter(is_watched).cloned().collect()
}

/// The records behind the release are this cluster's own. The push tells of other writers.
fn is_pushed(image: &MetadataImage, topic: &TopicImage) -> bool {
    topic.is_failover_accepted() && image.pushes.contains_key(&topic.id)
}

/// The topics to which the old source must take no record at all: behind a fence, or just after a switchover. A wrong
/// clock only changes how long that second watch lasts.
pub fn switched_topics(image: &MetadataImage, mirror: &str, wall_ms: i64) -> HashSet<TopicId> {
    let fenced = image.borrowed.of_mirror(mirror).filter(|(_, borrowed)| borrowed.is_fence());
    let fenced =
        fenced.filter_map(|(name, _)| image.topic(name)).filter(|topic| topic.is_failover_accepted());
    // A failover has promised nothing about the records before its fence.
    let fenced = fenced.filter(|topic| !is_ordered(image, mirror, topic.id));
    let recent = image.commands.iter().rev().take_while(|entry| wall_ms - entry.at_ms < AFTER_SWITCHOVER_MS);
    let switchovers = recent.filter(|entry| entry.mirror == mirror && entry.verb == "switchover");
    let released = switchovers.flat_map(|entry| entry.released.iter().flatten().copied());
    fenced.map(|topic| topic.id).chain(released).collect()
}

impl Findings {
    pub fn reasons(&self, image: &MetadataImage, mirror: &str, now_ms: i64) -> Vec<Reason> {
        let current = |of: &Key| image.topic_by_id(of.0).filter(|topic| key(topic) == *of);
        let chain = self.chain.iter().filter_map(|(of, reason)| {
            let topic = current(of).filter(|topic| !topic.is_failover_accepted())?;
            Some(reason.clone().of_topic(topic.name.clone()))
        });
        // One topic with new records shows that production runs there, for all topics that it has taken over.
        let is_production_there = !has_overruled(image, mirror)
            && self
                .beyond_release
                .iter()
                .any(|(of, beyond)| self.taken_back.contains(&of.0) && beyond.total() > 0);
        // The failback has truncated what an earlier answer showed. The next answer tells if it has left a topic out.
        let is_outdated = !self.is_after_failback && has_failed_back(image, mirror);
        // A repair or a detaching fails topics over without claiming production, so a failback would be the wrong way.
        let source_is_standby = is_confirmed_as_production(image, mirror);
        // A quiet log at production does not show that its producers have moved. Only a fence does.
        let source_is_production = !self.beyond_release.is_empty() && is_standby(image, mirror);
        let graded = |reason: Reason, topic: &TopicImage| {
            let is_fenced =
                is_ordered(image, mirror, topic.id) || image.borrowed.is_fenced(mirror, &topic.name);
            match reason.code == ReasonCode::LeftAtSource && source_is_production && !is_fenced {
                true => Reason { code: ReasonCode::FailedOverAlone, ..reason },
                false => reason,
            }
        };
        let writes = self
            .beyond_release
            .iter()
            .filter(|(of, _)| !(source_is_standby && self.taken_back.contains(&of.0)));
        let writes = writes.filter_map(|(of, beyond)| {
            let topic = current(of).filter(|topic| !is_pushed(image, topic))?;
            let reason = match is_production_there && self.taken_back.contains(&topic.id) {
                true => Reason::new(ReasonCode::TakenBack, ""),
                false => beyond
                    .reason(now_ms)
                    .map(|reason| graded(reason, topic))
                    .filter(|it| !(is_outdated && it.code == ReasonCode::LeftAtSource))?,
            };
            Some(reason.of_topic(topic.name.clone()))
        });
        let skipped = self.skipped_before.iter().filter(|_| has_active_patterns(image, mirror));
        // The source of a detached mirror is meant to accept writes.
        let is_attached = !image.is_detached(mirror);
        chain
            .chain(writes.filter(|_| is_attached))
            .chain(self.silence_in_drill(drill_of(image, mirror), now_ms))
            .chain(skipped.cloned())
            .chain(self.left_behind.reasons(image, mirror, now_ms).into_iter().filter(|_| is_attached))
            .chain(bounded(borrowed_configs::reasons(image, mirror)))
            .collect()
    }

    /// `failure` is `None` if the source has answered the question that began at `asked_ms`.
    pub fn note_drill(&mut self, drill: Uuid, failure: Option<String>, asked_ms: i64) {
        let earlier = self.silence.take().filter(|silence| silence.drill == drill);
        let since_ms = earlier.map_or(asked_ms, |silence| silence.since_ms);
        self.silence = failure.map(|why| DrillSilence { drill, since_ms, why });
    }

    fn silence_in_drill(&self, drill: Option<Uuid>, now_ms: i64) -> Option<Reason> {
        let silence = self.silence.as_ref().filter(|silence| Some(silence.drill) == drill)?;
        (now_ms - silence.since_ms >= DRILL_PATIENCE_MS)
            .then(|| Reason::new(ReasonCode::SourceSilent, silence.why.as_str()))
    }

    /// The old source no longer has these topics, and so none of their records.
    pub fn forget(&mut self, gone: &HashSet<TopicId>) {
        self.beyond_release.retain(|of, _| !gone.contains(&of.0));
    }

    pub fn has_records_beyond(&self, topic: &TopicImage) -> bool {
        self.beyond_release.get(&key(topic)).is_some_and(|beyond| beyond.total() > 0)
    }

    /// Where the logs of a topic that raises no alarm ended at the last answer.
    pub fn quiet_ends(&self, topic: &TopicImage, now_ms: i64) -> Vec<(TopicIdPartition, Offset)> {
        let quiet = self.beyond_release.get(&key(topic)).filter(|beyond| !beyond.is_growing(now_ms));
        let ends = quiet.into_iter().flat_map(|beyond| &beyond.records).filter_map(|(index, records)| {
            let release = release_of(topic, *index)?;
            Some((TopicIdPartition::new(topic.id, *index), Offset(release.0.saturating_add(*records))))
        });
        ends.collect()
    }

    /// The log has only markers up to `end`, such as those of transactions that have timed out. No producer wrote them.
    pub fn pass_over_markers(&mut self, topic: &TopicImage, partition: i32, end: Offset) {
        if let Some((beyond, release)) =
            self.beyond_release.get_mut(&key(topic)).zip(release_of(topic, partition))
        {
            beyond.records.insert(partition, end.0.saturating_sub(release.0).max(0));
        }
    }

    pub fn note_skipped(&mut self, image: &MetadataImage, mirror: &str, source_mirrors: &[DescribedMirror]) {
        let skipped = source_mirrors
            .iter()
            .filter(|there| there.patterns_active)
            .flat_map(|there| &there.skipped_topics)
            .map(|topic| topic.name.as_str());
        let mut names: BTreeSet<&str> = skipped.filter(|name| is_valid_topic_name(name)).collect();
        if !names.is_empty() {
            let patterns = StandingPatterns::in_force(image, mirror);
            names.retain(|name| patterns.as_ref().is_some_and(|patterns| patterns.fits(name)));
        }
        let reason = Reason::new(ReasonCode::SourceNotReady, ReasonCode::TopicSkipped.text());
        self.skipped_before = bounded(names.into_iter().map(|name| reason.clone().of_topic(name)));
    }

    pub fn note_ends(
        &mut self,
        released: &[Arc<TopicImage>],
        ends: &HashMap<TopicIdPartition, Offset>,
        switched: &HashSet<TopicId>,
        now_ms: i64,
    ) {
        let mut earlier = std::mem::take(&mut self.beyond_release);
        for topic in released {
            let mut beyond = earlier.remove(&key(topic)).unwrap_or_default();
            for index in (0..).take(topic.partitions.len()) {
                let end = ends.get(&TopicIdPartition::new(topic.id, index));
                if let Some((end, release)) = end.zip(release_of(topic, index)) {
                    beyond.note(
                        index,
                        end.0.saturating_sub(release.0).max(0),
                        switched.contains(&topic.id),
                        now_ms,
                    );
                }
            }
            self.beyond_release.insert(key(topic), beyond);
        }
    }

    /// `chained` are the topics that the source only copies, and `source_mirrors` has the answer of each of its
    /// brokers. Only codes come over: the source's sentences are not trusted.
    pub fn note_chain(
        &mut self,
        chained: &[Arc<TopicImage>],
        source_mirrors: Option<&[DescribedMirror]>,
        own_cluster_id: &str,
    ) {
        let mut mirror_of: HashMap<&str, &DescribedMirror> = HashMap::new();
        let mut failures: HashMap<(&str, Option<&str>), BTreeSet<ReasonCode>> = HashMap::new();
        let mut started_late: HashSet<&str> = HashSet::new();
        for mirror in source_mirrors.unwrap_or_default() {
            let starts =
                mirror.readiness.iter().flatten().filter(|it| *it.code == *ReasonCode::StartPoint.name());
            started_late.extend(starts.filter_map(|reason| reason.topic.as_deref()));
            mirror_of.extend(mirror.topics.iter().map(|topic| (topic.topic_name.as_str(), mirror)));
            for reason in mirror.readiness.iter().flatten().filter(|reason| reason.fails) {
                let code = ReasonCode::from_name(&reason.code).unwrap_or(ReasonCode::NotKnown);
                if CHECKED_HERE_TOO.contains(&code) {
                    continue;
                }
                failures
                    .entry((mirror.mirror_name.as_str(), reason.topic.as_deref()))
                    .or_default()
                    .insert(code);
            }
        }
        let unchecked =
            |why| Some(Reason::new(ReasonCode::NotChecked, format!("the source is itself a copy, {why}")));
        let judge = |topic: &str| {
            if source_mirrors.is_none() {
                return Some(Reason::new(ReasonCode::SourceNotReady, "one of its brokers does not answer"));
            }
            let Some(mirror) = mirror_of.get(topic) else {
                return unchecked("and the mirror's user may not describe the mirror there");
            };
            if mirror.source_cluster_id.as_deref() == Some(own_cluster_id) {
                return Some(Reason::new(
                    ReasonCode::NoWritableSide,
                    "fail over at the cluster that has the newest records",
                ));
            }
            let of = |topic| failures.get(&(mirror.mirror_name.as_str(), topic))?.first().copied();
            let paused = mirror.pause.as_ref().map(|_| ReasonCode::Paused);
            match paused.or(of(Some(topic))).or(of(None)) {
                Some(code) => Some(Reason::new(ReasonCode::SourceNotReady, code.text())),
                None if mirror.readiness.is_none() => unchecked("and its brokers have not judged that copy"),
                None => started_late.contains(topic).then(|| {
                    Reason::new(
                        ReasonCode::StartPoint,
                        "the source is itself a copy, and has that start point",
                    )
                }),
            }
        };
        self.chain = chained.iter().filter_map(|topic| Some((key(topic), judge(&topic.name)?))).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_source_takes_writes_only_while_a_log_grows_between_two_answers() {
        use ReasonCode::{LeftAtSource, SourceTakesWrites};
        let mut beyond = BeyondRelease::default();
        for (now_ms, partition, records, code) in [
            (0, 0, 0, None),
            // The leader of this partition answers for the first time.
            (1, 1, 1, Some(LeftAtSource)),
            (2, 1, 1, Some(LeftAtSource)),
            (3, 0, 7, Some(SourceTakesWrites)),
            (QUIET_MS + 2, 0, 0, Some(SourceTakesWrites)),
            (QUIET_MS + 3, 0, 7, Some(LeftAtSource)),
            (QUIET_MS + 4, 1, 2, Some(SourceTakesWrites)),
        ] {
            beyond.note(partition, records, false, now_ms);
            assert_eq!(beyond.reason(now_ms).map(|reason| reason.code), code, "at {now_ms}");
        }
    }

    #[test]
    fn the_warning_ends_when_the_old_source_no_longer_has_the_records() {
        let (id, mut beyond) = (TopicId(Uuid::from_u128(1)), BeyondRelease::default());
        beyond.note(0, 3, false, 0);
        assert_eq!(beyond.reason(0).unwrap().code, ReasonCode::LeftAtSource);

        let mut found = Findings::default();
        found.beyond_release.insert((id, None), beyond.clone());
        found.forget(&HashSet::from([id]));
        assert!(found.beyond_release.is_empty());

        beyond.note(0, 0, false, 1);
        assert_eq!(beyond.reason(1), None);
    }

    #[test]
    fn a_silence_in_a_drill_is_told_after_some_seconds_and_only_in_that_drill() {
        let (drill, mut found) = (Uuid::from_u128(1), Findings::default());
        found.note_drill(drill, Some("refused".to_owned()), 0);
        found.note_drill(drill, Some("refused".to_owned()), 1_000);
        assert_eq!(found.silence_in_drill(Some(drill), DRILL_PATIENCE_MS - 1), None);
        let silent = Reason::new(ReasonCode::SourceSilent, "refused");
        assert_eq!(found.silence_in_drill(Some(drill), DRILL_PATIENCE_MS), Some(silent));
        for other in [None, Some(Uuid::from_u128(2))] {
            assert_eq!(found.silence_in_drill(other, DRILL_PATIENCE_MS), None);
        }
        found.note_drill(drill, None, 6_000);
        assert_eq!(found.silence_in_drill(Some(drill), 60_000), None);
    }

    #[test]
    fn a_record_after_a_switchover_fails_the_verdict_for_good() {
        let mut beyond = BeyondRelease::default();
        beyond.note(0, 1, true, 0);
        beyond.note(0, 2, false, 1);
        assert_eq!(beyond.reason(100 * QUIET_MS).unwrap().code, ReasonCode::SourceTakesWrites);
    }
}
