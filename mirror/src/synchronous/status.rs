//! PURE: what each node tells of synchronous mirroring, and how the command and the HTTP API join those parts. A part
//! that is missing never gives `in_sync` or `holding`.

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::synchronous::mode_of;
use common::metadata::MetadataImage;
use common::metadata::synchronous::{HoldCause, SyncHold, SyncMode};
use protocol::mirror::arming::{ArmingState, StandBack};
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::synchronous::{
    DescribedHeldTopic, DescribedHold, DescribedSync, FailoverClaim, HoldState, SyncState,
};

use super::arming::{ArmingStatus, WatchStatus, described_arming};
use super::claim::failover_claim;
use super::copies;
use super::step::is_joining;
use crate::reason::{Reason, ReasonCode};
use crate::status::readiness::of_partition;

/// By the metadata alone, so never `Unknown`.
pub fn state_of(image: &MetadataImage, mirror: &str) -> SyncState {
    let Some(request) = image.synchronous.requests.get(mirror) else { return SyncState::Off };
    let has_left = || request.mode == SyncMode::Off || copies(image, &request.leaving).next().is_some();
    match copies(image, &request.topics).next() {
        Some(_) if is_joining(image, mirror) => SyncState::Joining,
        Some(_) => SyncState::InSync,
        None if !request.is_accepted && has_left() => SyncState::Leaving,
        None => SyncState::Off,
    }
}

/// What the metadata tell. `None`: the mirror has no mode, and never had one.
pub fn described_sync(
    image: &MetadataImage,
    mirror: &str,
    sees: &dyn Fn(&str) -> bool,
) -> Option<DescribedSync> {
    let mode = mode_of(image, mirror);
    let request = image.synchronous.requests.get(mirror);
    if mode == SyncMode::Off && request.is_none() {
        return None;
    }
    let state = state_of(image, mirror);
    let topics = request.map(|it| if state == SyncState::Leaving { &it.leaving } else { &it.topics });
    let topics = topics.into_iter().flat_map(|topics| copies(image, topics));
    let mut topics = Vec::from_iter(topics.map(|topic| &*topic.name).filter(|name| sees(name)));
    topics.sort_unstable();
    let mut failover = failover_claim(image, mirror, |_| true);
    if let Some(claim) = &mut failover {
        claim.sync_topics.retain(|name| sees(name.as_str()));
    }
    let has_copies = || image.topics.by_id.values().any(|topic| topic.is_copy_in(mirror));
    let fits_nothing = state == SyncState::Off && mode != SyncMode::Off && has_copies();
    let detail = "mirror.sync.topics fits no topic that the mirror copies";
    Some(DescribedSync {
        mode,
        state,
        request_id: request.map_or(-1, |request| request.id),
        topics: topics.into_iter().map(|name| name.to_owned().into()).collect(),
        failover,
        reason: fits_nothing.then(|| Reason::new(ReasonCode::NoSyncTopic, detail).described()),
        progress: Vec::new(),
        arming: described_arming(image, mirror),
    })
}

/// The first synchronous partition that has no leader, or that this broker leads and does not copy.
pub fn idle_partition(image: &MetadataImage, described: &DescribedMirror, broker: i32) -> Option<Reason> {
    let request = image.synchronous.requests.get(described.mirror_name.as_str())?;
    let told = BTreeMap::from_iter(described.topics.iter().map(|topic| (topic.topic_id, &topic.partitions)));
    copies(image, &request.topics).find_map(|topic| {
        let leaderless =
            topic.partitions.iter().position(|partition| partition.registration.leader.is_none());
        let detail = leaderless.map(|index| format!("partition {index} has no leader")).or_else(|| {
            told.get(&topic.id.0)?.iter().filter(|one| one.leader_id.0 == broker).find_map(|one| {
                // Under a hold a backlog has no acknowledged record.
                let code = of_partition(one, false)
                    .filter(|code| !matches!(code, ReasonCode::CatchingUp | ReasonCode::Behind))?;
                Some(format!("partition {}: {}", one.partition_index, code.text()))
            })
        })?;
        Some(Reason::new(ReasonCode::SyncUnknown, detail).of_topic(topic.name.clone()))
    })
}

/// One reason for what a broker's coordinator and leaders have found. Its code fits the state.
pub fn reason_in(state: SyncState, found: Vec<Reason>) -> Option<Reason> {
    let first = found.into_iter().min_by_key(|it| (it.code != ReasonCode::SyncRefused, it.topic.is_none()));
    let code = match (state, first.as_ref().map(|reason| reason.code)) {
        (SyncState::Off, _) => return None,
        (SyncState::Joining, Some(ReasonCode::SyncRefused)) => ReasonCode::SyncRefused,
        (SyncState::Joining, _) => ReasonCode::SyncJoining,
        (SyncState::Leaving, _) => ReasonCode::SyncLeaving,
        (SyncState::InSync | SyncState::Unknown, _) => ReasonCode::SyncUnknown,
    };
    first.map(|reason| Reason { code, ..reason })
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SyncStatus {
    pub mode: SyncMode,
    pub state: SyncState,
    pub topics: Vec<String>,
    /// Each state has one, except `Off` and `InSync`.
    pub reason: Option<DescribedReason>,
    pub failover: Option<FailoverClaim>,
    /// `None`: automatic failover is off, or no broker has answered.
    pub arming: Option<ArmingStatus>,
}

impl SyncStatus {
    /// `None`: neither site acts by itself.
    pub fn automatic_state(&self) -> Option<ArmingState> {
        self.arming.as_ref().filter(|arming| !arming.only_observes).map(|arming| arming.state)
    }

    /// `None`: no broker has answered.
    pub fn told_mode(&self) -> Option<SyncMode> {
        Some(self.mode).filter(|mode| (*mode, self.state) != (SyncMode::Off, SyncState::Unknown))
    }
}

/// `parts` has an item for each broker that has answered. `is_complete`: every broker that is not fenced has answered.
pub fn join_sync(parts: &[Option<&DescribedSync>], is_complete: bool) -> SyncStatus {
    let reason = |code, detail: &str| Some(Reason::new(code, detail).described());
    if parts.is_empty() {
        let reason = reason(ReasonCode::NotKnown, "no broker has told whether the mirror is synchronous");
        return SyncStatus { state: SyncState::Unknown, reason, ..Default::default() };
    }
    // Under one request the state moves only in this order.
    let progress = |state| match state {
        SyncState::Joining | SyncState::Leaving => 0,
        SyncState::InSync | SyncState::Unknown => 1,
        SyncState::Off => 2,
    };
    let told = || parts.iter().flatten().copied();
    let Some(newest) = told().max_by_key(|part| (part.request_id, progress(part.state))) else {
        return SyncStatus::default();
    };
    let agreeing =
        || told().filter(|part| (part.request_id, part.state) == (newest.request_id, newest.state));
    let found = agreeing().filter_map(|part| part.reason.as_ref());
    // A reason that names a topic tells more.
    let found =
        found.min_by_key(|it| (*it.code != *ReasonCode::SyncRefused.name(), it.topic.is_none())).cloned();
    let (state, reason) = match newest.state {
        SyncState::Off => (SyncState::Off, found),
        SyncState::Joining => (SyncState::Joining, found.or_else(|| reason(ReasonCode::SyncJoining, ""))),
        SyncState::Leaving => (SyncState::Leaving, found.or_else(|| reason(ReasonCode::SyncLeaving, ""))),
        _ if found.is_some() => (SyncState::Unknown, found),
        _ if !is_complete => {
            (SyncState::Unknown, reason(ReasonCode::SyncUnknown, "a broker has not told its part"))
        }
        _ if agreeing().count() < parts.len() => {
            (SyncState::Unknown, reason(ReasonCode::SyncUnknown, "a broker has older metadata"))
        }
        state => (state, None),
    };
    SyncStatus {
        mode: newest.mode,
        state,
        topics: newest.topics.iter().map(ToString::to_string).collect(),
        reason,
        failover: newest.failover.clone(),
        arming: ArmingStatus::join(told().filter(|part| part.request_id == newest.request_id)),
    }
}

/// With the topics of which the hold still has all partitions. `blocked_partitions` is left to a broker.
pub fn described_hold(image: &MetadataImage, hold: &SyncHold, sees: &dyn Fn(&str) -> bool) -> DescribedHold {
    let mut described = DescribedHold {
        copy_cluster_id: hold.copy_cluster_id.to_string().into(),
        mirror_name: hold.mirror.to_string().into(),
        id: hold.id,
        mode: hold.mode,
        timeout_ms: hold.timeout_ms,
        lift: hold.lift.map_or(-1, |lift| lift.id),
        is_lifted_by_force: hold.lift.is_some_and(|lift| lift.is_forced),
        is_lift_granted: hold.lift.is_some_and(|lift| lift.is_granted),
        witness: hold.witness.map(|held| held.to_wire()),
        ..Default::default()
    };
    for (id, held) in &hold.topics {
        let Some(topic) = image.topic_by_id(*id) else { continue };
        let partitions = topic.partitions.len() as i32;
        if !(0..partitions).all(|index| hold.has_partition(topic, index)) {
            continue;
        }
        if sees(&topic.name) {
            let (name, partitions_at_start) = (topic.name.to_string().into(), held.partitions);
            described.topics.push(DescribedHeldTopic {
                name,
                topic_id: id.0,
                partitions_at_start,
                partitions,
                is_new: held.cause == HoldCause::Fits,
            });
        } else {
            described.hidden_topics += 1;
        }
    }
    described.topics.sort_by(|one, other| one.name.cmp(&other.name));
    described
}

/// The holds that have topics.
pub fn described_holds(image: &MetadataImage, sees: &dyn Fn(&str) -> bool) -> Vec<DescribedHold> {
    let holds = image.synchronous.holds.values().map(|hold| described_hold(image, hold, sees));
    holds.filter(|hold| !hold.topics.is_empty() || hold.hidden_topics > 0).collect()
}

#[derive(Clone, Debug, PartialEq)]
pub struct HoldStatus {
    /// The counts of partitions and the blocked and mixed topics join those of the brokers that have answered.
    pub hold: DescribedHold,
    /// `None`: a broker that has not told its part may lead a blocked partition.
    pub state: Option<HoldState>,
    /// Each state has one, except `Holding` while no broker stands back.
    pub reason: Option<DescribedReason>,
    pub watch: Option<WatchStatus>,
}

impl HoldStatus {
    pub fn stands_back(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.stand_back != StandBack::No)
    }
}

/// `parts` and `is_complete` are as for `join_sync`.
pub fn join_holds(parts: &[&[DescribedHold]], is_complete: bool) -> Vec<HoldStatus> {
    let mut by_copy: BTreeMap<_, Vec<&DescribedHold>> = BTreeMap::new();
    for hold in parts.iter().copied().flatten() {
        by_copy.entry((hold.mirror_name.as_str(), hold.copy_cluster_id.as_str())).or_default().push(hold);
    }
    let joined = by_copy.into_iter().filter_map(|((mirror, copy), told)| {
        let newest = *told.iter().max_by_key(|hold| (hold.id, hold.lift))?;
        let counts = || told.iter().map(|hold| hold.blocked_partitions).filter(|count| *count >= 0);
        // A leader and the coordinator of a commit may both count a partition.
        let all = newest.topics.iter().map(|topic| topic.partitions).fold(0, i32::saturating_add);
        let most = if all > 0 && newest.hidden_topics == 0 { all } else { i32::MAX };
        let blocked_partitions = counts().fold(0, i32::saturating_add).min(most);
        let mixed_topics =
            Vec::from_iter(BTreeSet::from_iter(told.iter().flat_map(|hold| hold.mixed_topics.clone())));
        let blocked_topics =
            Vec::from_iter(BTreeSet::from_iter(told.iter().flat_map(|hold| hold.blocked_topics.clone())));
        let of = |words: &str| format!("mirror {mirror} of cluster {copy}: {words}");
        let (state, reason) = if newest.lift >= 0 {
            let cause =
                if newest.is_lifted_by_force { "an operator has ended the wait" } else { "it was too slow" };
            (Some(HoldState::Lifted), Some(Reason::new(ReasonCode::SyncLifted, of(cause))))
        } else if blocked_partitions > 0 {
            let detail = of(&format!("partitions that are blocked: {blocked_partitions}"));
            (Some(HoldState::Blocked), Some(Reason::new(ReasonCode::SyncBlocked, detail)))
        } else if is_complete && counts().count() == parts.len() {
            (Some(HoldState::Holding), None)
        } else {
            let detail = of("a broker has not told whether producers wait");
            (None, Some(Reason::new(ReasonCode::NotKnown, detail)))
        };
        let unconfirmed_partitions =
            told.iter().map(|hold| hold.unconfirmed_partitions).fold(0, i32::saturating_add);
        let hold = DescribedHold {
            blocked_partitions,
            blocked_topics,
            unconfirmed_partitions,
            copy_silent_ms: told.iter().map(|hold| hold.copy_silent_ms).min().unwrap_or(-1),
            mixed_topics,
            served: told.iter().flat_map(|hold| hold.served.clone()).collect(),
            ..newest.clone()
        };
        let watch = WatchStatus::join(&told);
        let cause = watch.as_ref().map(|watch| watch.stand_back).filter(|cause| *cause != StandBack::No);
        let reason = cause.map(|cause| Reason::new(ReasonCode::StandsBack, of(cause.name()))).or(reason);
        Some(HoldStatus { hold, state, reason: reason.map(|reason| reason.described()), watch })
    });
    joined.collect()
}
