//! PURE: the one judge of a backup, for `backup check`, `backup run` and `restore` (ADR 176).
//!
//! An *incident* is a large part of a topic that one point could restore and a later one cannot. The `history` of the
//! points shows it for a window, and then the *held* topic does, until an operator *accepts* the loss. A *mark* is
//! something that the writer of a point knew it to lack.

use std::collections::BTreeSet;

use broker_tier::points::account::Account;
use common::config::mirror::topics::StandingPatterns;
use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{HeldTopic, HeldTopics, LossCause};
use common::mirror_state::SourceGone;
use kagami_mirror::reason::bearing::{Lack, Mark};

use super::MIRROR;
use super::acceptances::{Acceptances, IncidentId};
use super::history::History;

#[derive(Clone, Debug, PartialEq)]
pub struct Incident {
    pub id: IncidentId,
    pub topic: String,
    pub cause: LossCause,
    /// The time of the first point that shows all of it. `None`: it is older than all points.
    pub seen_ms: Option<i64>,
    /// That point, while it lasts.
    pub seen_in: Option<i64>,
    /// With `--point`, this id gives the records.
    pub point: i64,
    pub point_ms: i64,
    /// For a deletion: the last point before it.
    pub last_alive: Option<i64>,
    pub has_records: bool,
    /// Kafka has a topic of this name now.
    pub is_name_used: bool,
    pub is_compacted: bool,
    pub is_held: bool,
    pub is_accepted: bool,
}

pub struct Verdict {
    /// The oldest first.
    pub incidents: Vec<Incident>,
    /// The held topics that are no incidents.
    pub set_aside: Vec<Incident>,
    /// Of the newest point, with all its marks.
    pub account: Account,
    pub acceptances: Acceptances,
    pub window_ms: i64,
}

impl Incident {
    pub fn new(topic: &str, id: TopicId, cause: LossCause, point: i64, point_ms: i64) -> Incident {
        Incident {
            id: (id.0, (cause != LossCause::Deleted).then_some(point)),
            topic: topic.to_owned(),
            cause,
            seen_ms: None,
            seen_in: None,
            point,
            point_ms,
            last_alive: None,
            has_records: true,
            is_name_used: false,
            is_compacted: false,
            is_held: false,
            is_accepted: false,
        }
    }

    fn of(held: &HeldTopic) -> Incident {
        let new = Incident::new(&held.name, held.id, held.cause, held.point.0, held.point_ms);
        Incident { seen_ms: Some(held.seen_ms).filter(|seen_ms| *seen_ms > 0), is_held: true, ..new }
    }

    pub fn topic_id(&self) -> TopicId {
        TopicId(self.id.0)
    }
}

/// What the point lacks by its own account, or because somebody has made a copy writable.
pub fn marks_of(snapshot: &MetadataImage) -> Vec<Mark> {
    let copies = snapshot.topics.by_id.values();
    let writable =
        copies.filter(|topic| topic.mirror.as_ref().is_some_and(|of| &*of.mirror == MIRROR && of.removed));
    let marks = writable.map(|topic| Mark {
        lack: Lack::Topic,
        topic: Some(topic.name.to_string()),
        text: format!("{}: a failover has ended its copy, so it gets no records from Kafka", topic.name),
    });
    Account::of(snapshot).marks.into_iter().chain(marks).collect()
}

impl Verdict {
    /// `newest` is the snapshot of the newest point. The running backup has newer `held` topics than that.
    pub fn of(
        history: &History,
        (newest, held): (&MetadataImage, &HeldTopics),
        acceptances: Acceptances,
        default_window_ms: i64,
    ) -> Verdict {
        let mut account = Account { marks: marks_of(newest), ..Account::of(newest) };
        let (patterns, mut all) = (StandingPatterns::configured(newest, MIRROR), Vec::new());
        all.extend(held.values().map(|held| Incident::of(held)));
        let known = all.len();
        for shown in history.incidents() {
            let has_vanished =
                shown.cause == LossCause::Deleted && newest.topic_by_id(shown.topic_id()).is_none();
            let is_renewed = |it: &Incident| {
                matches!(it.cause, LossCause::SetAside | LossCause::Truncated)
                    && it.topic_id() == shown.topic_id()
                    && it.point >= shown.point
            };
            // Only --delete-older-records takes a topic out of the choice.
            let is_given_up = newest.mirrors.contains_key(MIRROR)
                && patterns
                    .as_ref()
                    .is_some_and(|it| it.excludes(&shown.topic) || !it.includes(&shown.topic));
            if is_given_up || all[..known].iter().any(|it| it.id == shown.id) {
                continue;
            } else if has_vanished && all[..known].iter().any(is_renewed) {
                let text = format!("{}: the backup is about to copy it anew", shown.topic);
                account.marks.push(Mark { lack: Lack::Topic, topic: Some(shown.topic), text });
            } else {
                all.push(shown);
            }
        }
        let names = Vec::from_iter(all.iter().map(|it| it.topic.clone()));
        let always = acceptances.always(&BTreeSet::from_iter(names.iter().map(String::as_str)));
        for incident in &mut all {
            let is_always = always.contains(incident.topic.as_str()) && incident.cause != LossCause::SetAside;
            incident.is_accepted = is_always || acceptances.has_incident(&incident.id);
            incident.seen_in =
                history.points.iter().find(|it| Some(it.time_ms) == incident.seen_ms).map(|it| it.id);
            incident.is_compacted = newest.chain(TopicIdPartition::new(incident.topic_id(), 0)).is_some();
            incident.is_name_used = newest.topic(&incident.topic).is_some_and(|topic| {
                topic.mirror.as_ref().and_then(|of| of.source_gone) != Some(SourceGone::Deleted)
            });
        }
        all.sort_by(|a, b| (a.point, &a.topic).cmp(&(b.point, &b.topic)));
        let (set_aside, incidents) = all.into_iter().partition(|it| it.cause == LossCause::SetAside);
        Verdict {
            incidents,
            set_aside,
            window_ms: account.window_ms.unwrap_or(default_window_ms),
            account,
            acceptances,
        }
    }

    /// Those that nobody has accepted.
    pub fn open(&self) -> impl Iterator<Item = &Incident> {
        self.incidents.iter().filter(|it| !it.is_accepted)
    }

    pub fn is_in_window(&self, incident: &Incident, at_ms: i64) -> bool {
        incident.seen_ms.is_some_and(|seen_ms| at_ms.saturating_sub(seen_ms) <= self.window_ms)
    }

    /// An incident is known to lie before a time only once a point of that time shows it. A held topic stays until it
    /// is accepted, so it is excused only for a window: no erased record may stay behind a check that passes.
    pub fn is_intended(&self, incident: &Incident, until_ms: Option<i64>, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(incident.seen_ms.unwrap_or(incident.point_ms));
        until_ms.is_some_and(|until_ms| incident.seen_ms.is_none_or(|seen_ms| seen_ms <= until_ms))
            && (!incident.is_held || age_ms <= self.window_ms)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use common::ids::MetadataOffset;
    use uuid::Uuid;

    use super::super::acceptances::Acceptance;
    use super::super::history::tests::history;
    use super::*;

    pub const WINDOW_MS: i64 = 100;

    /// `orders` is the topic of `history`. Each was seen just after its point.
    pub fn held(all: &[(LossCause, i64)]) -> HeldTopics {
        let id = TopicId(Uuid::from_u128(1));
        let all = all.iter().map(|&(cause, point_ms)| {
            let (point, name, seen_ms) = (MetadataOffset(point_ms), "orders".to_owned(), point_ms + 1);
            let (ranges, snapshot, groups) = Default::default();
            (
                (point, id),
                Arc::new(HeldTopic { name, id, point, point_ms, cause, seen_ms, ranges, snapshot, groups }),
            )
        });
        all.collect()
    }

    pub fn verdict(points: &[Option<bool>], held: &HeldTopics, accepted: Acceptance) -> Verdict {
        let acceptances = Acceptances([(String::new(), accepted)].into());
        Verdict::of(&history(points), (&MetadataImage::default(), held), acceptances, WINDOW_MS)
    }

    #[test]
    fn a_held_topic_is_one_incident_that_outlives_its_points_and_is_intended_only_for_a_window() {
        let held = held(&[(LossCause::Deleted, 998)]);
        for points in [&[None, Some(true), Some(false)][..], &[None]] {
            let verdict = verdict(points, &held, Acceptance::default());
            let [incident] = &verdict.incidents[..] else { panic!("{:?}", verdict.incidents) };
            assert_eq!((incident.point, incident.is_held, incident.is_accepted), (998, true, false));
            let cases = [(None, 1_000), (Some(998), 1_000), (Some(999), 1_099), (Some(999), 1_100)];
            let intended = cases.map(|(until_ms, now_ms)| verdict.is_intended(incident, until_ms, now_ms));
            assert_eq!(intended, [false, false, true, false]);
        }
    }

    #[test]
    fn an_acceptance_covers_no_later_incident_unless_it_says_always() {
        let held = held(&[(LossCause::RemovedEarly, 5), (LossCause::RemovedEarly, 9)]);
        let open = |accepted| Vec::from_iter(verdict(&[None], &held, accepted).open().map(|it| it.point));
        let incidents = [(Uuid::from_u128(1), Some(5))].into();
        assert_eq!(open(Acceptance { incidents, ..Acceptance::default() }), [9]);
        for (pattern, left) in [("orders", 0), ("ord.*", 0), ("or.ers", 2), ("(", 2)] {
            assert_eq!(
                open(Acceptance { always: vec![pattern.to_owned()], ..Acceptance::default() }).len(),
                left
            );
        }
    }

    #[test]
    fn a_topic_that_the_backup_is_copying_anew_is_missing_and_not_deleted() {
        let verdict =
            verdict(&[None, Some(false)], &held(&[(LossCause::SetAside, 999)]), Acceptance::default());
        assert_eq!(
            (verdict.incidents.len(), verdict.set_aside.len(), verdict.account.marks.len()),
            (0, 1, 1)
        );
    }
}
