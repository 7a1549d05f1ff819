//! PURE: one mirror, put together from the summaries of all brokers that answered.

use std::collections::BTreeSet;

use common::config::mirror::purpose;
use common::mirror_state::MirrorState;
use common::words::{clock, count, duration_ms, number};
use kagami_mirror::reason::sentences::{source_error_cause, source_error_code};
use kagami_mirror::reason::{Reason, ReasonCode, codes_of};
use kagami_mirror::status::answers::cannot_ask_source;
use kagami_mirror::status::readiness::{BEHIND_MS, of_partition};
use kagami_mirror::synchronous::status::{SyncStatus, join_sync};
use kagami_mirror::topics::partitions::not_negative;
use kagami_mirror::topics::summary::{NAMED, Spoken};
use protocol::mirror::alter_fence::{FenceStage, ListedFence};
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionGroup, SkippedTopic};
use protocol::mirror::push_state::PUSHING;
use protocol::mirror::reason::DescribedReason;

use super::backup::BackupStatus;
use super::command::Access;
use super::finding::Finding;
use super::production::Production;
use super::report::Told;
use super::synchronous;
use super::verdict::{Verdict, code};

const UNRECORDED: &str = "the leader has not recorded the failover yet";
/// The last answers of a source that dies at one moment differ by the wait of a fetch.
const SAME_MOMENT_MS: i64 = 2_000;

/// Why the mirror's patterns find no new topic. A mirror without topics has no partition that could tell this.
pub fn listing_error(told: &DescribedMirror, error: Option<&str>) -> Option<String> {
    let matters = told.listing_fails && told.patterns_active && told.pause.is_none();
    matters.then(|| error.unwrap_or("no reason was reported").replace(char::is_control, "?"))
}

/// How partitions stand. What needs attention most comes first.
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
        let name = match self {
            Kind::Failed => "failed",
            Kind::PushFailed => "push_failed",
            Kind::Unknown => "unknown",
            Kind::Silent => "source_silent",
            Kind::Stopping => "stopping",
            Kind::Preparing => "preparing",
            Kind::Paused => "paused",
            Kind::FirstCopy => "first_copy",
            Kind::Copying => "copying",
            Kind::Pushing => "pushing",
            Kind::Writable => "writable",
        };
        (name, crate::vocabulary::state(self))
    }

    fn of(group: &PartitionGroup, mirror: &DescribedMirror) -> Kind {
        let like = &group.like;
        match of_partition(like, mirror.pause.is_some()) {
            _ if *like.state == *PUSHING => Kind::Pushing,
            _ if like.push.is_some() && *like.state == *MirrorState::Failed.name() => Kind::PushFailed,
            None if like.writable => Kind::Writable,
            Some(ReasonCode::Stalled | ReasonCode::AwaitsEviction) if like.complete_ms_ago < 0 => {
                Kind::FirstCopy
            }
            None | Some(ReasonCode::Behind | ReasonCode::Stalled | ReasonCode::AwaitsEviction) => {
                Kind::Copying
            }
            Some(ReasonCode::FailingOver | ReasonCode::FailoverForgotten) => Kind::Stopping,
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
    /// Of the partitions in `names`.
    pub topics: Vec<String>,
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
        let is_unheard = kind == Kind::Unknown
            && *like.state == *MirrorState::Mirroring.name()
            && like.source_answered_ms_ago < 0
            && codes_of(like).is_empty();
        let reason = match like.leader_id.0 {
            leader if leader >= 0 && leader != told.broker => {
                Some(format!("broker {leader} is the leader and did not answer"))
            }
            // The error alone would hide that the partition has lost its former leader, and with it all times.
            leader if is_unheard && leader >= 0 => like.reason.as_deref().map(|why| {
                format!("broker {leader} became the leader, and the source has not answered it since ({why})")
            }),
            _ => like.reason.as_deref().or(is_unrecorded.then_some(UNRECORDED)).map(str::to_owned),
        };
        let topic_of = |name: &str| match name.rsplit_once('-') {
            Some((topic, _)) if like.partition_index >= 0 => topic.to_owned(),
            _ => name.to_owned(),
        };
        Group {
            kind,
            topics: group.names.iter().map(|name| topic_of(name)).collect(),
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

    /// `orders-1 FAILED since 08:35:55 UTC (attempt 14, next in 41 s): the reason`.
    pub fn line(&self, now_ms: i64) -> String {
        let names = match self.count - self.names.len() as i64 {
            _ if self.names.is_empty() => count(self.count, "partition"),
            ..=0 => self.names.join(", "),
            more => format!("{} and {} more", self.names.join(", "), number(more)),
        };
        let has_own_state = matches!(self.kind, Kind::Failed | Kind::Preparing | Kind::Stopping);
        let since =
            self.since_ms.filter(|_| has_own_state).map(|since| format!(" since {}", clock(since, now_ms)));
        let retry = match (self.kind, self.next_retry_ms) {
            (Kind::Failed, Some(at_ms)) => {
                format!(" (attempt {}, next in {})", self.attempt, duration_ms(at_ms - now_ms))
            }
            (Kind::Failed, None) => " (no automatic retry)".to_owned(),
            _ => String::new(),
        };
        let unheard = matches!(self.kind, Kind::Unknown | Kind::Silent)
            .then_some("the source has not answered its leader yet");
        let reason = self.reason.as_deref().or(unheard).map(|reason| format!(": {reason}"));
        format!(
            "{names} {}{}{retry}{}",
            self.kind.words().1,
            since.unwrap_or_default(),
            reason.unwrap_or_default()
        )
    }

    /// A copy does not lag for records that the source does not give out or confirm.
    pub(super) fn is_behind(&self) -> bool {
        self.behind_ms > Some(BEHIND_MS) && !self.codes.iter().any(|code| code.holds_time_back())
    }

    pub(super) fn is_within(&self, topics: &BTreeSet<String>) -> bool {
        self.count == self.names.len() as i64 && self.topics.iter().all(|topic| topics.contains(topic))
    }

    pub(super) fn is_deleted(&self) -> bool {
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
        match self {
            Condition::SourceSilent => "source_silent",
            Condition::Drill => "drill",
            Condition::Paused => "paused",
            Condition::Failed => "failed",
            Condition::PushFailed => "push_failed",
            Condition::Unknown => "unknown",
            Condition::FailingOver => "failing_over",
            Condition::Preparing => "preparing",
            Condition::Behind => "behind",
            Condition::NotCopied => "not_copied",
            Condition::ListingFails => "listing_fails",
            Condition::PatternsStopped => "patterns_stopped",
            Condition::TopicsSkipped => "topics_skipped",
            Condition::NotReady => "not_ready",
            Condition::FirstCopy => "first_copy",
            Condition::NotInSync => "not_in_sync",
            Condition::Copying => "copying",
            Condition::Pushing => "pushing",
            Condition::FailedOver => "failed_over",
            Condition::Empty => "empty",
        }
    }
}

#[derive(Clone, Debug)]
pub struct MirrorStatus {
    pub name: String,
    pub at_ms: i64,
    /// `None`: no cluster file names the source, or the mirror's address leads to a wrong cluster.
    pub source: Option<Access>,
    /// `summary` has the groups of all brokers, with each partition once.
    pub described: DescribedMirror,
    pub groups: Vec<Group>,
    /// The brokers that do not hear the source, each with its error if the broker has an error yet.
    pub deaf_brokers: Vec<(i32, Option<String>)>,
    /// What fails in each broker's own part of the readiness check.
    pub failures_by_broker: Vec<(i32, DescribedReason)>,
    /// Why the patterns find no new topic.
    pub listing_error: Option<String>,
    /// Why the mirror has never reached its source.
    pub first_contact_error: Option<String>,
    /// Some broker has answered.
    pub is_known: bool,
    /// Each partition has been reported.
    is_complete: bool,
    pub verdict: Verdict,
    pub sync: SyncStatus,
    pub production: Production,
    /// `None`: the mirror is judged as a standby.
    pub backup: Option<BackupStatus>,
    /// The findings of its pair's role, if they name the source.
    pub(super) of_role: Vec<Finding>,
}

fn failures(told: &Told) -> impl Iterator<Item = (i32, DescribedReason)> {
    let reasons = told.mirror.readiness.iter().flatten();
    reasons.filter(|reason| reason.fails).map(|reason| (told.broker, reason.clone()))
}

impl MirrorStatus {
    /// `missing` says which brokers have not reported.
    pub(super) fn of(
        name: String,
        all: &[Told],
        mut missing: Vec<String>,
        source: Option<Access>,
        at_ms: i64,
    ) -> MirrorStatus {
        let (mut groups, mut deaf_brokers) = (Vec::new(), Vec::new());
        let spoken = Spoken::by(&Vec::from_iter(all.iter().map(|told| (told.broker, &told.mirror))));
        for (told, own) in all.iter().zip(&spoken.by_broker) {
            let own: Vec<Group> = own.iter().map(|group| Group::of(group, told)).collect();
            if own.iter().any(|group| group.kind == Kind::Silent) {
                deaf_brokers.push((told.broker, source_error_cause(&told.mirror).map(str::to_owned)));
            }
            groups.extend(own);
        }
        if let (count @ 1.., Some(first)) = (spoken.by_nobody, all.first()) {
            missing.push("a leader changes at this moment".to_owned());
            let reason = Some("the leader changes at this moment".to_owned());
            groups.push(Group { count, reason, ..Group::of(&PartitionGroup::default(), first) });
        }
        groups.sort_by(|one, other| (one.kind, &one.reason).cmp(&(other.kind, &other.reason)));
        let sync =
            join_sync(&Vec::from_iter(all.iter().map(|told| told.mirror.sync.as_ref())), missing.is_empty());
        let described = DescribedMirror {
            group_offsets: all.iter().find_map(|told| told.mirror.group_offsets.clone()),
            source_cluster_id: all.iter().find_map(|told| told.mirror.source_cluster_id.clone()),
            hidden_topics: all.iter().map(|told| told.mirror.hidden_topics).max().unwrap_or(0),
            skipped_topics: all.iter().flat_map(|told| told.mirror.skipped_topics.clone()).collect(),
            topics: Vec::new(),
            summary: spoken.by_broker.concat(),
            ..all.first().map(|first| first.mirror.clone()).unwrap_or_default()
        };
        if let hidden @ 1.. = described.hidden_topics {
            missing.push(format!(
                "you lack the DESCRIBE permission on {} of the mirror",
                count(hidden, "topic")
            ));
        }
        let failing = || all.iter().map(|told| &told.mirror).filter(|told| told.source_error.is_some());
        // After a failover the source no longer matters, and a FAILED partition tells the error itself.
        let is_unreached = described.source_cluster_id.is_none()
            && groups.iter().all(|group| !matches!(group.kind, Kind::Writable | Kind::Failed));
        let unreached = failing().next().filter(|_| is_unreached);
        let first_contact_error = unreached.and_then(source_error_cause).map(str::to_owned);

        let (mut verdict, is_complete) = (Verdict::default(), missing.is_empty());
        for told in all {
            verdict.add(told.mirror.readiness.clone());
            verdict.add_evidence(told.mirror.evidence.as_deref());
            verdict.source_fails |= cannot_ask_source(&told.mirror);
        }
        missing.into_iter().for_each(|what| verdict.add_unknown(what));
        let unreached = unreached
            .and_then(|told| told.source_error.as_deref())
            .into_iter()
            .map(|why| Reason::new(ReasonCode::FirstContact, why).reported());
        verdict.add(Some(unreached.collect()));
        // Where brokers only disagree, none of them has a reason.
        if synchronous::needs_person(&sync) && !verdict.reasons().iter().any(synchronous::is_told) {
            verdict.add(Some(Vec::from_iter(sync.reason.clone())));
        }
        let backup = BackupStatus::of(all);
        if backup.is_some() {
            verdict.narrow_to_backup();
        }
        verdict.conclude();
        let of_groups = groups.iter().flat_map(|group| group.codes.clone());
        let is_wrong_cluster =
            failing().filter_map(source_error_code).chain(of_groups).any(ReasonCode::is_wrong_cluster);
        MirrorStatus {
            production: Production::Unknown,
            backup,
            of_role: Vec::new(),
            name,
            at_ms,
            source: source.filter(|_| !is_wrong_cluster),
            described,
            groups,
            deaf_brokers,
            failures_by_broker: all.iter().flat_map(failures).collect(),
            listing_error: all
                .iter()
                .find_map(|told| listing_error(&told.mirror, source_error_cause(&told.mirror))),
            first_contact_error,
            is_known: !all.is_empty(),
            is_complete,
            verdict,
            sync,
        }
    }

    /// A value of `mirror.purpose`.
    pub fn purpose(&self) -> &'static str {
        if self.backup.is_some() { purpose::BACKUP } else { purpose::STANDBY }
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
        let covers_all = self.described.hidden_topics == 0 && !self.verdict.lacks_partitions();
        (!values.is_empty() && covers_all).then_some(values)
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

    /// As `missing_records`, but `None` also if a leader's number is old because it does not copy now.
    pub fn current_missing_records(&self) -> Option<i64> {
        let mut copies = self.described.summary.iter().filter(|group| !group.like.writable);
        let sum = copies.try_fold(0, |sum: i64, group| {
            let is_paused = codes_of(&group.like).contains(&ReasonCode::Paused);
            let is_current = matches!(
                of_partition(&group.like, is_paused),
                None | Some(ReasonCode::CatchingUp | ReasonCode::Behind | ReasonCode::Stalled)
            );
            Some(sum.saturating_add(not_negative(group.missing_records).filter(|_| is_current)?))
        });
        // Nobody asks the source for the topics of a drill.
        sum.filter(|_| self.is_complete && self.described.drill.is_none() && !self.verdict.lacks_partitions())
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

    /// The source has answered for some partitions since it fell silent for others. Partitions begin to count as silent
    /// one by one, so their states alone do not tell this.
    pub fn hears_part_of_source(&self) -> bool {
        let Some(since_ms) = self.silent_since_ms() else { return self.hears_source() };
        let mut heard = self.of_kind(Kind::Copying).chain(self.of_kind(Kind::FirstCopy));
        heard.any(|group| group.newest_answer_ms.is_none_or(|at_ms| at_ms - since_ms > SAME_MOMENT_MS))
    }

    /// The topics of a drill ask the source nothing, so only the coordinator's reason may tell of its silence.
    pub fn is_cut_off_in_drill(&self) -> bool {
        self.described.drill.is_some()
            && !self.hears_source()
            && self.verdict.with_code(ReasonCode::SourceSilent).next().is_some()
    }

    /// The mirror copies records and should copy group offsets, but no broker knows of a full round.
    pub fn lacks_first_round(&self) -> bool {
        let is_settled = self
            .described
            .group_offsets
            .as_ref()
            .is_some_and(|told| told.full_round_ended_ms_ago >= 0 || told.is_off);
        self.hears_source() && !is_settled
    }

    /// Only while an operator would expect new topics. After a failover of the whole mirror, nobody does.
    pub fn stopped_patterns(&self) -> Option<&str> {
        let is_empty = self.groups.is_empty() && self.described.hidden_topics == 0;
        let copies = self.read_only().any(|group| !matches!(group.kind, Kind::Stopping | Kind::Unknown));
        self.described
            .stopped_patterns
            .as_deref()
            .filter(|_| is_empty || (copies && self.count(Kind::Writable) == 0))
    }

    /// After a failover the broker may still tell of its last listing, because the source is lost.
    pub fn skipped_topics(&self) -> &[SkippedTopic] {
        if self.described.patterns_active { &self.described.skipped_topics } else { &[] }
    }

    /// The reasons of the verdict that the states of the partitions and of the mirror do not tell.
    pub fn differences(&self) -> Verdict {
        use ReasonCode::*;
        self.verdict.clone().only(|reason| match code(reason) {
            code if self.production.explains(code) => false,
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
        let is_behind = self.read_only().any(Group::is_behind);
        let by_weight = [
            (has(Kind::Silent), Condition::SourceSilent),
            (self.described.drill.is_some(), Condition::Drill),
            (self.described.pause.is_some(), Condition::Paused),
            (self.of_kind(Kind::Failed).any(|group| !group.is_deleted()), Condition::Failed),
            (has(Kind::PushFailed), Condition::PushFailed),
            (has(Kind::Failed), Condition::NotCopied),
            (has(Kind::Unknown) || !self.is_known || self.described.hidden_topics > 0, Condition::Unknown),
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

    /// The groups whose reason the mirror's condition does not tell.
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
        self.joined_groups().into_iter().filter(|group| !is_told(group)).collect()
    }

    /// Equal groups of several leaders become one group.
    pub(super) fn joined_groups(&self) -> Vec<Group> {
        let alike = self.groups.chunk_by(|one, next| (one.kind, &one.reason) == (next.kind, &next.reason));
        let joined = alike.filter_map(|groups| {
            Some(Group {
                count: groups.iter().map(|group| group.count).sum(),
                names: groups.iter().flat_map(|group| group.names.clone()).take(NAMED).collect(),
                topics: groups.iter().flat_map(|group| group.topics.clone()).collect(),
                ..groups.first()?.clone()
            })
        });
        joined.collect()
    }
}

/// A switchover may hold back the writes to one of these partitions, although their mirror has made them writable. A
/// group names few of its partitions, and the others may be of any of `topics`.
pub fn may_be_fenced(group: &PartitionGroup, fences: &[ListedFence], topics: &[String]) -> bool {
    use FenceStage::{Closed, Closing, Permanent};
    let closed = fences.iter().filter(|listed| matches!(listed.fence.stage, Closing | Closed | Permanent));
    let fenced: BTreeSet<&str> =
        closed.flat_map(|listed| &listed.topics).map(|topic| topic.name.as_str()).collect();
    let named = group.names.iter().filter_map(|name| Some(name.rsplit_once('-')?.0));
    let unnamed = topics.iter().map(String::as_str).filter(|_| group.names.len() < group.count as usize);
    named.chain(unnamed).any(|topic| fenced.contains(topic))
}
