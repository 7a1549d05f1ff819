//! PURE: one mirror, put together from the summaries of all brokers that answered.

use common::config::mirror::COPIES_NO_GROUPS;
use common::mirror::readiness::{BEHIND_MS, of_partition};
use common::mirror::reason::{ReasonCode, codes_in, codes_of};
use common::mirror::synchronous::status::{SyncStatus, join_sync};
use common::mirror_state::MirrorState;
use common::mirror_summary::{NAMED, Spoken};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionGroup, SkippedTopic};
use protocol::mirror::push_state::PUSHING;

use super::model::{Names, Tone};
use super::synchronous;
use crate::admin::gather::{listing_error, not_negative};
use crate::verdict::{Verdict, code};

const UNRECORDED: &str = "the leader has not recorded the failover yet";

/// What one broker told of a mirror.
pub struct Told {
    pub broker: i32,
    /// When the answer came. Its ages count from then.
    pub at_ms: i64,
    pub mirror: DescribedMirror,
}

/// How partitions stand. What needs a person most comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Failed,
    PushFailed,
    Unknown,
    Silent,
    Stopping,
    Preparing,
    Paused,
    FirstCopy,
    Copying,
    Pushing,
    Writable,
}

impl Kind {
    pub const ALL: [Kind; 11] = {
        use Kind::*;
        [
            Failed, PushFailed, Unknown, Silent, Stopping, Preparing, Paused, FirstCopy, Copying, Pushing,
            Writable,
        ]
    };

    /// For programs, and for people.
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            Kind::Failed => ("failed", "FAILED"),
            Kind::PushFailed => ("push_failed", "push FAILED"),
            Kind::Unknown => ("unknown", "not known"),
            Kind::Silent => ("source_silent", "waiting for the source"),
            Kind::Stopping => ("stopping", "STOPPING"),
            Kind::Preparing => ("preparing", "PREPARING"),
            Kind::Paused => ("paused", "paused"),
            Kind::FirstCopy => ("first_copy", "catching up, age not known"),
            Kind::Copying => ("copying", "copying"),
            Kind::Pushing => ("pushing", "writable here and pushed"),
            Kind::Writable => ("writable", "writable here"),
        }
    }

    fn of(group: &PartitionGroup, mirror: &DescribedMirror) -> Kind {
        let like = &group.like;
        match of_partition(like, mirror.pause.is_some()) {
            _ if *like.state == *PUSHING => Kind::Pushing,
            _ if like.push.is_some() && *like.state == *MirrorState::Failed.name() => Kind::PushFailed,
            None if like.writable => Kind::Writable,
            Some(ReasonCode::Stalled) if like.complete_ms_ago < 0 => Kind::FirstCopy,
            None | Some(ReasonCode::Behind | ReasonCode::Stalled) => Kind::Copying,
            Some(ReasonCode::FailingOver) => Kind::Stopping,
            Some(_) if *like.state == *MirrorState::Failed.name() => Kind::Failed,
            Some(ReasonCode::Preparing) => Kind::Preparing,
            Some(ReasonCode::Paused) => Kind::Paused,
            Some(ReasonCode::SourceSilent) => Kind::Silent,
            Some(ReasonCode::CatchingUp) => Kind::FirstCopy,
            Some(_) => Kind::Unknown,
        }
    }
}

/// Partitions of one kind with one reason. Times are of the wall clock; `None` is not known.
#[derive(Clone, Debug)]
pub struct Group {
    pub kind: Kind,
    pub count: i64,
    pub names: Vec<String>,
    pub reason: Option<String>,
    pub codes: Vec<ReasonCode>,
    pub since_ms: Option<i64>,
    pub attempt: i32,
    pub next_retry_ms: Option<i64>,
    pub missing_records: Option<i64>,
    /// The largest lag of a push.
    pub push_lag: Option<i64>,
    pub complete_ms: Option<i64>,
    /// As the broker measured it. The wait for other brokers must not look like lag.
    pub behind_ms: Option<i64>,
    pub oldest_answer_ms: Option<i64>,
    pub newest_answer_ms: Option<i64>,
}

impl Group {
    fn of(group: &PartitionGroup, told: &Told) -> Group {
        let like = &group.like;
        let at = |ms_ago: i64| not_negative(ms_ago).map(|ago| told.at_ms - ago);
        let (kind, stopping) = (Kind::of(group, &told.mirror), [MirrorState::Stopping, MirrorState::Stopped]);
        let is_unrecorded =
            kind == Kind::Stopping && stopping.iter().all(|state| *like.state != *state.name());
        let reason = match like.leader_id.0 {
            leader if leader >= 0 && leader != told.broker => {
                Some(format!("broker {leader} is the leader and did not answer"))
            }
            _ => like.reason.as_deref().or(is_unrecorded.then_some(UNRECORDED)).map(str::to_owned),
        };
        Group {
            kind,
            count: group.count.into(),
            names: group.names.iter().map(|name| name.to_string()).collect(),
            reason,
            codes: codes_of(like),
            since_ms: not_negative(like.since_ms).filter(|_| !is_unrecorded),
            attempt: like.attempt,
            next_retry_ms: not_negative(like.next_retry_ms),
            missing_records: not_negative(group.missing_records),
            push_lag: like.push.as_ref().and_then(|push| not_negative(push.lag)),
            complete_ms: at(like.complete_ms_ago),
            behind_ms: not_negative(like.complete_ms_ago),
            oldest_answer_ms: at(like.source_answered_ms_ago),
            newest_answer_ms: at(group.newest_answer_ms_ago),
        }
    }

    fn is_deleted(&self) -> bool {
        self.is_replaced() || (self.kind == Kind::Failed && self.codes.contains(&ReasonCode::SourceDeleted))
    }

    /// The source has a new topic with the name of these partitions, and nothing copies that topic.
    pub fn is_replaced(&self) -> bool {
        self.kind == Kind::Failed && self.codes.contains(&ReasonCode::SourceReplaced)
    }
}

/// The one word for a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    SourceSilent,
    Drill,
    Paused,
    Failed,
    PushFailed,
    Unknown,
    FailingOver,
    Preparing,
    Behind,
    NotCopied,
    ListingFails,
    PatternsStopped,
    TopicsSkipped,
    NotReady,
    FirstCopy,
    NotInSync,
    Copying,
    Pushing,
    FailedOver,
    Empty,
}

impl Condition {
    pub fn name(self) -> &'static str {
        self.row().0
    }

    fn row(self) -> (&'static str, Tone) {
        match self {
            Condition::SourceSilent => ("source_silent", Tone::Bad),
            Condition::Drill => ("drill", Tone::Warning),
            Condition::Paused => ("paused", Tone::Warning),
            Condition::Failed => ("failed", Tone::Bad),
            Condition::PushFailed => ("push_failed", Tone::Bad),
            Condition::Unknown => ("unknown", Tone::Warning),
            Condition::FailingOver => ("failing_over", Tone::Warning),
            Condition::Preparing => ("preparing", Tone::Warning),
            Condition::Behind => ("behind", Tone::Warning),
            Condition::NotCopied => ("not_copied", Tone::Bad),
            Condition::ListingFails => ("listing_fails", Tone::Warning),
            Condition::PatternsStopped => ("patterns_stopped", Tone::Warning),
            Condition::TopicsSkipped => ("topics_skipped", Tone::Warning),
            Condition::NotReady => ("not_ready", Tone::Bad),
            Condition::FirstCopy => ("first_copy", Tone::Note),
            Condition::NotInSync => ("not_in_sync", Tone::Warning),
            Condition::Copying => ("copying", Tone::Good),
            Condition::Pushing => ("pushing", Tone::Note),
            Condition::FailedOver => ("failed_over", Tone::Note),
            Condition::Empty => ("empty", Tone::Note),
        }
    }
}

#[derive(Clone, Debug)]
pub struct MirrorStatus {
    pub name: String,
    pub at_ms: i64,
    /// `None`: no cluster file names the source, or the mirror's address leads to a wrong cluster.
    pub source: Option<Names>,
    /// Without the partitions.
    pub described: DescribedMirror,
    pub groups: Vec<Group>,
    /// The brokers that do not hear the source, each with its error if the broker has an error yet.
    pub deaf_brokers: Vec<(i32, Option<String>)>,
    /// Why the patterns find no new topic.
    pub listing_error: Option<String>,
    pub verdict: Verdict,
    pub sync: SyncStatus,
}

impl MirrorStatus {
    pub fn of(all: &[Told], source: Option<Names>, at_ms: i64) -> Option<MirrorStatus> {
        let first = all.first()?;
        let (mut groups, mut deaf_brokers) = (Vec::new(), Vec::new());
        let spoken = Spoken::by(&Vec::from_iter(all.iter().map(|told| (told.broker, &told.mirror))));
        for (told, own) in all.iter().zip(&spoken.by_broker) {
            let own: Vec<Group> = own.iter().map(|group| Group::of(group, told)).collect();
            if own.iter().any(|group| group.kind == Kind::Silent) {
                deaf_brokers.push((told.broker, told.mirror.source_error.as_deref().map(str::to_owned)));
            }
            groups.extend(own);
        }
        let mut verdict = Verdict::default();
        all.iter().for_each(|told| verdict.add(told.mirror.readiness.clone()));
        if let count @ 1.. = spoken.by_nobody {
            verdict.add_unknown("a leader changes at this moment".to_owned());
            let reason = Some("the leader changes at this moment".to_owned());
            groups.push(Group { count, reason, ..Group::of(&PartitionGroup::default(), first) });
        }
        groups.sort_by(|one, other| (one.kind, &one.reason).cmp(&(other.kind, &other.reason)));
        let group_offsets = all.iter().find_map(|told| told.mirror.group_offsets.clone());
        let described = DescribedMirror {
            group_offsets,
            skipped_topics: all.iter().flat_map(|told| told.mirror.skipped_topics.clone()).collect(),
            topics: Vec::new(),
            summary: Vec::new(),
            ..first.mirror.clone()
        };
        let name = described.mirror_name.to_string();
        let errors = all.iter().filter_map(|told| told.mirror.source_error.as_deref());
        let mut codes = errors.flat_map(codes_in).chain(groups.iter().flat_map(|group| group.codes.clone()));
        let source = if codes.any(ReasonCode::is_wrong_cluster) { None } else { source };
        let listing_error = all.iter().find_map(|told| listing_error(&told.mirror));
        let sync = SyncStatus::default();
        let mut mirror = MirrorStatus {
            name,
            at_ms,
            source,
            described,
            groups,
            deaf_brokers,
            listing_error,
            verdict,
            sync,
        };
        mirror.join_sync(all, spoken.by_nobody == 0);
        Some(mirror)
    }

    /// `is_complete`: each broker that may lead a partition has told.
    pub fn join_sync(&mut self, all: &[Told], is_complete: bool) {
        self.sync = join_sync(&Vec::from_iter(all.iter().map(|told| told.mirror.sync.as_ref())), is_complete);
        // Where brokers only disagree, none of them has a reason.
        if synchronous::needs_person(&self.sync) && !self.verdict.reasons().iter().any(synchronous::is_told) {
            self.verdict.add(Some(Vec::from_iter(self.sync.reason.clone())));
        }
    }

    pub fn source_name(&self) -> &str {
        self.source.as_ref().map_or("the source", |source| &source.name)
    }

    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(move |group| group.kind == kind)
    }

    pub fn count(&self, kind: Kind) -> i64 {
        self.of_kind(kind).map(|group| group.count).sum()
    }

    pub fn read_only(&self) -> impl Iterator<Item = &Group> {
        self.groups
            .iter()
            .filter(|group| !matches!(group.kind, Kind::Writable | Kind::Pushing | Kind::PushFailed))
    }

    /// The source has deleted the topics of these partitions, and no operator has decided on them yet.
    pub fn deleted(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(|group| group.is_deleted())
    }

    /// A value of each read-only group. `None` if one value is not known, or if no such group exists.
    fn all_of(&self, value: impl Fn(&Group) -> Option<i64>, skips_first_copy: bool) -> Option<Vec<i64>> {
        let counted = self.read_only().filter(|group| !(skips_first_copy && group.kind == Kind::FirstCopy));
        let values: Vec<i64> = counted.map(value).collect::<Option<_>>()?;
        (!values.is_empty() && self.described.hidden_topics == 0).then_some(values)
    }

    pub fn complete_ms(&self) -> Option<i64> {
        self.all_of(|group| group.complete_ms, true)?.into_iter().min()
    }

    pub fn behind_ms(&self) -> Option<i64> {
        self.all_of(|group| group.behind_ms, true)?.into_iter().max()
    }

    /// Only of what the source has reported.
    pub fn missing_records(&self) -> Option<i64> {
        self.all_of(|group| group.missing_records, false)?.into_iter().reduce(i64::saturating_add)
    }

    /// Of the partition whose push lags most.
    pub fn push_lag(&self) -> Option<i64> {
        self.of_kind(Kind::Pushing).map(|group| group.push_lag).collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// What the source took after this time is not known.
    pub fn reported_ms(&self) -> Option<i64> {
        self.all_of(|group| group.oldest_answer_ms, false)?.into_iter().min()
    }

    pub fn silent_since_ms(&self) -> Option<i64> {
        self.of_kind(Kind::Silent).filter_map(|group| group.newest_answer_ms).max()
    }

    pub fn hears_source(&self) -> bool {
        self.count(Kind::Copying) + self.count(Kind::FirstCopy) > 0
    }

    /// The mirror copies records and should copy group offsets, but no broker knows of a full round.
    pub fn lacks_first_round(&self) -> bool {
        let is_settled = self.described.group_offsets.as_ref().is_some_and(|told| {
            told.full_round_ended_ms_ago >= 0 || told.obstacle.as_deref() == Some(COPIES_NO_GROUPS)
        });
        self.hears_source() && !is_settled
    }

    /// Only while an operator would expect new topics. After a failover of the whole mirror, nobody does.
    pub fn stopped_patterns(&self) -> Option<&str> {
        let is_empty = self.groups.is_empty() && self.described.hidden_topics == 0;
        let copies = self.read_only().any(|group| !matches!(group.kind, Kind::Stopping | Kind::Unknown));
        self.described.stopped_patterns.as_deref().filter(|_| is_empty || copies)
    }

    /// After a failover the broker may still tell of its last listing, because the source is lost.
    pub fn skipped_topics(&self) -> &[SkippedTopic] {
        if self.described.patterns_active { &self.described.skipped_topics } else { &[] }
    }

    /// Older brokers give no verdict, so the condition counts too.
    pub fn tone(&self) -> Tone {
        self.condition().row().1.max(if self.verdict.fails() { Tone::Warning } else { Tone::Good })
    }

    /// The reasons of the verdict that neither the headline nor the lines of the partitions tell.
    pub fn differences(&self) -> Verdict {
        use ReasonCode::*;
        self.verdict.clone().only(|reason| match code(reason) {
            _ if synchronous::is_told(reason) => !synchronous::needs_person(&self.sync),
            Some(Paused | Drill | SourceSilent | Preparing | FailingOver | CatchingUp | Behind) => false,
            Some(PatternsStopped | TopicSkipped) => false,
            // The offsets wait for the records.
            Some(GroupOffsetsAwaited) => self.count(Kind::FirstCopy) + self.count(Kind::Preparing) == 0,
            Some(ListingFails) => self.listing_error.is_none() && self.hears_source(),
            // Groups come and go at a living source. That matters only at a change of sides.
            Some(RemovedAtSource) => false,
            Some(NotKnown) => [Kind::Unknown, Kind::Silent].iter().all(|kind| self.count(*kind) == 0),
            Some(OldMessageFormat) if reason.command.is_some() => true,
            Some(code) => {
                let mut failed = self.of_kind(Kind::Failed).chain(self.of_kind(Kind::PushFailed));
                !failed.any(|group| group.codes.contains(&code))
            }
            None => true,
        })
    }

    pub fn condition(&self) -> Condition {
        let has = |kind| self.count(kind) > 0;
        let is_behind = self.read_only().any(|group| group.behind_ms > Some(BEHIND_MS));
        let by_weight = [
            (has(Kind::Silent), Condition::SourceSilent),
            (self.described.drill.is_some(), Condition::Drill),
            (self.described.pause.is_some(), Condition::Paused),
            (self.of_kind(Kind::Failed).any(|group| !group.is_deleted()), Condition::Failed),
            (has(Kind::PushFailed), Condition::PushFailed),
            (has(Kind::Failed), Condition::NotCopied),
            (has(Kind::Unknown) || self.described.hidden_topics > 0, Condition::Unknown),
            (has(Kind::Stopping), Condition::FailingOver),
            (has(Kind::Preparing), Condition::Preparing),
            (is_behind, Condition::Behind),
            (self.listing_error.is_some(), Condition::ListingFails),
            (self.stopped_patterns().is_some(), Condition::PatternsStopped),
            (!self.skipped_topics().is_empty(), Condition::TopicsSkipped),
            (
                (self.hears_source() || self.groups.is_empty()) && self.differences().fails(),
                Condition::NotReady,
            ),
            (has(Kind::FirstCopy), Condition::FirstCopy),
            (has(Kind::Copying) && synchronous::needs_person(&self.sync), Condition::NotInSync),
            (has(Kind::Copying), Condition::Copying),
            (has(Kind::Pushing), Condition::Pushing),
            (has(Kind::Writable), Condition::FailedOver),
        ];
        by_weight.into_iter().find(|(holds, _)| *holds).map_or(Condition::Empty, |(_, condition)| condition)
    }

    /// The groups whose reason the headline does not tell. Equal groups of several leaders become one group.
    pub fn remarkable(&self) -> Vec<Group> {
        let is_told = |group: &Group| match group.kind {
            Kind::Paused => true,
            // A failover needs `__mirror_state`, so that trouble is never left out.
            Kind::Silent if group.codes.contains(&ReasonCode::Coordinator) => false,
            Kind::Silent => {
                !self.hears_source() && self.deaf_brokers.iter().any(|(_, error)| error.is_some())
            }
            kind => kind > Kind::Unknown && group.reason.is_none(),
        };
        let alike = self.groups.chunk_by(|one, next| (one.kind, &one.reason) == (next.kind, &next.reason));
        let joined = alike.filter_map(|groups| {
            Some(Group {
                count: groups.iter().map(|group| group.count).sum(),
                names: groups.iter().flat_map(|group| group.names.clone()).take(NAMED).collect(),
                ..groups.first().filter(|group| !is_told(group))?.clone()
            })
        });
        joined.collect()
    }
}
