//! At the source: AlterSyncHold stores the copy's request that producers wait for it, or an operator's lift. A hold
//! that is not strict is also lifted after a time-out, and each hold drops topics that are deleted or become copies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::synchronous::SHORTEST_TIMEOUT_MS;
use common::ids::TopicId;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::{HeldPatterns, HeldTopic, HoldCause, Lift, SyncHold, SyncMode};
use common::metadata::witness::Agreement;
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::MIRROR_COMMITS_PREFIX;
use common::security::acl::{Operation, Resource};
use kagami_mirror::sides::covered_topics::Holding;
use kagami_mirror::sides::role::exchange::{overruled_in_advance, refusal_to_unsync};
use kagami_mirror::synchronous::status::described_hold;
use kagami_mirror::synchronous::witness::manual::Claimed;
use kagami_mirror::synchronous::witness::operators::claim_of_unsync;
use protocol::ErrorCode;
use protocol::mirror::alter_fence::LONGEST_NAME;
use protocol::mirror::synchronous::{HoldAction, WantedHold};
use protocol::mirror::{AlterSyncHoldRequest, AlterSyncHoldResponse};

use super::operators::{admit_unsync, contested};
use super::terms;
use crate::control::limits::at_most;
use crate::control::mirror::history::{self, Asker, is_retry};
use crate::control::mirror::lookup::{INTERNAL_TOPICS, every_partition_writable, validate_mirror_name};
use crate::control::mirror::permissions::May;
use crate::control::result::{ControlError, ControllerResult, refuse};

const UNSYNC: &str = "unsync";
/// A hold outlives its topics, so this counts each mirror that has ever asked.
const MOST_HOLDS: usize = 1_000;
const MOST_TOPICS: usize = 100_000;

type Decided = Result<ControllerResult<AlterSyncHoldResponse>, ControlError>;

/// A request that is too old is no `Err`: its answer has the error, and the hold that stands in its way.
pub fn alter_hold(
    image: &MetadataImage,
    request: &AlterSyncHoldRequest,
    asker: &Asker,
    wall_ms: i64,
    may: May<'_>,
) -> Decided {
    alter_claimed_hold(image, request, asker, wall_ms, may, None)
}

/// What the brokers must claim before the controller decides on this request.
pub fn claim_of_request(
    image: &MetadataImage,
    request: &AlterSyncHoldRequest,
    asker: &Asker,
    may: May<'_>,
) -> Option<Agreement> {
    let lifts = matches!(request.action, HoldAction::Lift | HoldAction::Delete);
    if !lifts || request.validate_only || is_retry(image, asker) {
        return None;
    }
    let call = HoldCall { image, request, may };
    let hold = call.hold_of_operator().ok()?;
    call.require_no_failover(hold).ok()?;
    claim_of_unsync(&contested(hold)?)
}

/// As [`alter_hold`], after a claim at the witness.
pub fn alter_claimed_hold(
    image: &MetadataImage,
    request: &AlterSyncHoldRequest,
    asker: &Asker,
    wall_ms: i64,
    may: May<'_>,
    claimed: Claimed,
) -> Decided {
    validate_mirror_name(Some(request.mirror_name.as_str()))?;
    let call = HoldCall { image, request, may };
    let mut decided = match request.action {
        HoldAction::Look => call.look(),
        HoldAction::Request => call.accept(asker),
        HoldAction::Lift | HoldAction::Delete => call.lift_by_force(asker, wall_ms, claimed),
    }?;
    if request.validate_only {
        decided.records.clear();
    }
    Ok(decided)
}

fn invalid<T>(why: impl Into<String>) -> Result<T, ControlError> {
    refuse(ErrorCode::InvalidRequest, why)
}

pub(super) fn stored(hold: SyncHold) -> MetadataRecord {
    MetadataRecord::SyncHold { hold: Arc::new(hold) }
}

struct HoldCall<'a> {
    image: &'a MetadataImage,
    request: &'a AlterSyncHoldRequest,
    may: May<'a>,
}

impl HoldCall<'_> {
    fn answer(&self, hold: Option<&SyncHold>) -> AlterSyncHoldResponse {
        let sees = |topic: &str| (self.may)(Operation::Describe, Resource::Topic(topic));
        AlterSyncHoldResponse {
            cluster_id: self.image.cluster_id.as_deref().unwrap_or_default().to_owned().into(),
            hold: hold.map(|hold| described_hold(self.image, hold, &sees)),
            ..Default::default()
        }
    }

    fn named_hold(&self) -> Option<&SyncHold> {
        self.image.sync_hold(&self.request.copy_cluster_id, &self.request.mirror_name).map(Arc::as_ref)
    }

    fn may_hold(&self, topic: &str) -> bool {
        [Operation::Read, Operation::Alter].into_iter().all(|right| (self.may)(right, Resource::Topic(topic)))
    }

    /// The client may not even see the topic, so the text does not name it.
    fn require_rights_of_copy(&self, topics: impl Iterator<Item = TopicId>) -> Result<(), ControlError> {
        if topics.filter_map(|id| self.image.topic_by_id(id)).all(|topic| self.may_hold(&topic.name)) {
            return Ok(());
        }
        let why = "the mirror's user needs READ and ALTER on each synchronous topic at the source";
        refuse(ErrorCode::TopicAuthorizationFailed, why)
    }

    /// An operator may leave out the cluster.
    fn hold_of_operator(&self) -> Result<&SyncHold, ControlError> {
        let (cluster, mirror) = (self.request.copy_cluster_id.as_str(), self.request.mirror_name.as_str());
        if !(self.may)(Operation::Alter, Resource::Mirror(mirror)) {
            return refuse(ErrorCode::MirrorAuthorizationFailed, "this needs ALTER on the mirror");
        }
        let holds = self.image.synchronous.holds.values().map(Arc::as_ref);
        let fits = |hold: &&SyncHold| {
            *hold.mirror == *mirror && (cluster.is_empty() || *hold.copy_cluster_id == *cluster)
        };
        let (with_topics, others): (Vec<&SyncHold>, Vec<&SyncHold>) =
            holds.filter(fits).partition(|hold| !hold.topics.is_empty());
        // A repeated `--delete` finds the hold that the first has left.
        let deleted = others.into_iter().find(|hold| hold.lift.is_some_and(|lift| lift.is_forced));
        let hold = match (&with_topics[..], deleted) {
            (&[hold], _) | (&[], Some(hold)) => hold,
            ([], None) => {
                let why =
                    format!("this cluster waits for no mirror '{mirror}'. The command belongs at the source");
                return refuse(ErrorCode::UnknownMirror, why);
            }
            (several, _) => {
                let ids = Vec::from_iter(several.iter().map(|hold| &*hold.copy_cluster_id)).join(", ");
                return invalid(format!(
                    "several clusters have a mirror '{mirror}'. Name one of these ids: {ids}"
                ));
            }
        };
        let mut topics = hold.topics.keys().filter_map(|id| self.image.topic_by_id(*id));
        if !topics.all(|topic| (self.may)(Operation::AlterConfigs, Resource::Topic(&topic.name))) {
            return refuse(
                ErrorCode::TopicAuthorizationFailed,
                "this needs ALTER_CONFIGS on each topic of the hold",
            );
        }
        Ok(hold)
    }

    fn look(&self) -> Decided {
        let hold = if self.request.copy_cluster_id.is_empty() {
            Some(self.hold_of_operator()?)
        } else {
            let hold = self.named_hold();
            self.require_rights_of_copy(hold.iter().flat_map(|hold| hold.topics.keys().copied()))?;
            hold
        };
        Ok(ControllerResult::unchanged(self.answer(hold)))
    }

    fn validated(&self) -> Result<&WantedHold, ControlError> {
        let cluster = self.request.copy_cluster_id.as_str();
        if cluster.is_empty() || cluster.len() > LONGEST_NAME || cluster.contains(char::is_control) {
            return invalid(format!(
                "the id of the copy's cluster has 1 to {LONGEST_NAME} printable characters"
            ));
        }
        if self.image.cluster_id.as_deref() == Some(cluster) {
            return invalid("the copy is this cluster itself");
        }
        let Some(wanted) = &self.request.hold else { return invalid("the request has no hold") };
        at_most(wanted.topics.len() + wanted.failed_over.len(), MOST_TOPICS, "topics in one hold")?;
        match wanted.mode {
            _ if wanted.id < 0 && !self.request.validate_only => {
                invalid("the id of a request is not negative")
            }
            SyncMode::Off if !wanted.topics.is_empty() => invalid("the mode 'off' takes no topics"),
            SyncMode::Strict | SyncMode::Fallback if wanted.timeout_ms < SHORTEST_TIMEOUT_MS => {
                invalid(format!("the time-out is at least {SHORTEST_TIMEOUT_MS} ms"))
            }
            _ => Ok(wanted),
        }
    }

    fn accept(&self, asker: &Asker) -> Decided {
        let (wanted, old) = (self.validated()?, self.named_hold());
        let held = old.iter().flat_map(|old| old.topics.keys().copied());
        self.require_rights_of_copy(held.chain(wanted.topics.iter().copied().map(TopicId)))?;
        // Without this right each commit would wait for ever.
        let commits = format!("{MIRROR_COMMITS_PREFIX}{}", self.request.copy_cluster_id.as_str());
        if !wanted.topics.is_empty() && !self.may_hold(&commits) {
            let why =
                format!("the mirror's user needs READ and ALTER on the topic name {commits} at the source");
            return refuse(ErrorCode::TopicAuthorizationFailed, why);
        }
        if let Some(old) = old.filter(|_| !self.request.validate_only) {
            let mut answer = self.answer(Some(old));
            let obstacle = match old.lift {
                _ if !terms::follows(wanted, old) => Some("the request does not name the term of the hold"),
                None if wanted.id == old.id => return Ok(ControllerResult::unchanged(answer)),
                Some(lift) if lift.id != wanted.lift_seen => {
                    Some("the request does not name the lift of the hold")
                }
                _ => (wanted.id <= old.id).then_some("the source has a newer request"),
            };
            if let Some(why) = obstacle {
                (answer.error_code, answer.error_message) =
                    (ErrorCode::InvalidUpdateVersion.code(), Some(why.into()));
                return Ok(ControllerResult::unchanged(answer));
            }
        }
        // After a lift this cluster has gone on alone. What the copy has taken over must not stop it again.
        let unlifted = old.filter(|old| old.lift.is_none() && wanted.mode != SyncMode::Off);
        let patterns = self.patterns(wanted, unlifted, asker)?;
        let mut topics = self.staying_topics(wanted, unlifted);
        topics.extend(self.named_topics(wanted)?);
        let witness = terms::held(self.image, self.request, wanted)?;
        let hold = SyncHold {
            copy_cluster_id: self.request.copy_cluster_id.as_str().into(),
            mirror: self.request.mirror_name.as_str().into(),
            id: wanted.id,
            mode: wanted.mode,
            timeout_ms: wanted.timeout_ms,
            topics,
            lift: None,
            patterns,
            witness,
        };
        let answer = self.answer(Some(&hold));
        // The id of an empty hold keeps late requests out. A client that may hold no topic has no such requests, and
        // must store nothing.
        if hold.topics.is_empty() && old.is_none_or(|old| old.topics.is_empty()) && !self.may_hold_any() {
            return Ok(ControllerResult::unchanged(answer));
        }
        let holds = self.image.synchronous.holds.len() + usize::from(old.is_none());
        at_most(holds, MOST_HOLDS, "synchronous mirrors of one source")?;
        Ok(ControllerResult::new(vec![stored(hold)], answer))
    }

    fn may_hold_any(&self) -> bool {
        let names = self.image.topics.by_name.keys();
        names
            .filter(|name| (self.may)(Operation::Describe, Resource::Topic(name)))
            .any(|name| self.may_hold(name))
    }

    fn patterns(
        &self,
        wanted: &WantedHold,
        unlifted: Option<&SyncHold>,
        asker: &Asker,
    ) -> Result<Option<HeldPatterns>, ControlError> {
        let may_have = wanted.mode == SyncMode::Strict;
        let Some(patterns) = wanted.patterns.as_ref().filter(|_| may_have) else { return Ok(None) };
        if Holding::of(patterns).is_none() {
            return invalid("the patterns of the request are too long, or are no regular expressions");
        }
        let before = unlifted.and_then(|old| old.patterns.as_ref());
        let same = before.filter(|before| before.wanted == *patterns);
        let may_join = !wanted.are_patterns_stopped && !wanted.topics.is_empty();
        Ok((may_join || before.is_some()).then(|| HeldPatterns {
            wanted: patterns.clone(),
            principal: asker.principal.clone(),
            address: asker.address.clone(),
            since: same.map_or(self.image.offset.next(), |same| same.since),
        }))
    }

    /// The topics of the old hold that the copy has taken over, or does not know yet.
    fn staying_topics(
        &self,
        wanted: &WantedHold,
        unlifted: Option<&SyncHold>,
    ) -> BTreeMap<TopicId, HeldTopic> {
        let Some(old) = unlifted else { return BTreeMap::new() };
        let [failed_over, declined, deleted] = [&wanted.failed_over, &wanted.declined, &wanted.deleted]
            .map(|ids| BTreeSet::from_iter(ids.iter().copied().map(TopicId)));
        let holding =
            wanted.patterns.as_ref().filter(|_| wanted.mode == SyncMode::Strict).and_then(Holding::of);
        let still_fits = |id: TopicId| {
            holding
                .as_ref()
                .zip(self.image.topic_by_id(id))
                .is_some_and(|(holding, topic)| holding.fits(topic))
        };
        let staying = old.topics.iter().filter_map(|(id, held)| {
            let cause = match held.cause {
                _ if failed_over.contains(id) && deleted.contains(id) => HoldCause::DeletedAtCopy,
                _ if failed_over.contains(id) => HoldCause::Named,
                HoldCause::Fits if !declined.contains(id) && still_fits(*id) => HoldCause::Fits,
                _ => return None,
            };
            Some((*id, HeldTopic { cause, ..*held }))
        });
        staying.collect()
    }

    fn named_topics(&self, wanted: &WantedHold) -> Result<BTreeMap<TopicId, HeldTopic>, ControlError> {
        let mut topics = BTreeMap::new();
        for id in wanted.topics.iter().copied().map(TopicId) {
            let Some(topic) = self.image.topic_by_id(id) else {
                return refuse(
                    ErrorCode::UnknownTopicId,
                    format!("the source has no topic with the id {id}"),
                );
            };
            self.require_free(topic)?;
            let partitions = topic.partitions.len() as i32;
            topics.insert(id, HeldTopic::named(self.image.offset.next(), partitions));
        }
        Ok(topics)
    }

    fn require_free(&self, topic: &TopicImage) -> Result<(), ControlError> {
        let name = &topic.name;
        if INTERNAL_TOPICS.contains(&&**name) {
            return invalid(format!("topic '{name}' is internal"));
        }
        if !every_partition_writable(topic) || self.image.drilled_by(topic).is_some() {
            return invalid(format!("topic '{name}' is itself a copy at the source"));
        }
        let is_own = |hold: &SyncHold| {
            *hold.copy_cluster_id == *self.request.copy_cluster_id
                && *hold.mirror == *self.request.mirror_name
        };
        let mut holds = self.image.synchronous.holds.values();
        match holds.find(|hold| hold.topics.contains_key(&topic.id) && !is_own(hold)) {
            Some(other) => invalid(format!(
                "topic '{name}' has a synchronous copy already, in mirror '{}' of cluster {}. Turn that mode off. \
                 If that cluster is lost, run `kagami mirror unsync --force --delete` at the source",
                other.mirror, other.copy_cluster_id
            )),
            None => Ok(()),
        }
    }

    fn require_no_failover(&self, hold: &SyncHold) -> Result<(), ControlError> {
        if !self.request.despite_failover()
            && !hold.topics.is_empty()
            && let Some(why) = refusal_to_unsync(self.image, &hold.copy_cluster_id, &hold.mirror)
        {
            return refuse(ErrorCode::PolicyViolation, why);
        }
        Ok(())
    }

    /// Each lift gets a new id, so it also stops a request that names the lift before and is still on its way.
    fn lift_by_force(&self, asker: &Asker, wall_ms: i64, claimed: Claimed) -> Decided {
        let (image, old) = (self.image, self.hold_of_operator()?);
        if is_retry(image, asker) {
            return Ok(ControllerResult::unchanged(self.answer(Some(old))));
        }
        self.require_no_failover(old)?;
        let is_granted = admit_unsync(old, self.request, claimed)?;
        let mut hold = SyncHold {
            lift: Some(Lift { id: image.offset.next().0, is_forced: true, is_granted }),
            ..old.clone()
        };
        let answer = self.answer(Some(&hold));
        let mut detail = format!("goes on without cluster {}", hold.copy_cluster_id);
        if self.request.action == HoldAction::Delete {
            hold.topics.clear();
            hold.patterns = None;
            detail.push_str(", deletes the hold");
        }
        let entry = history::done(image, asker, wall_ms, &hold.mirror, UNSYNC, detail);
        let may_be_replaced = !is_granted && contested(old).is_some_and(|held| held.agreement.is_on());
        let overrules = may_be_replaced && self.request.despite_failover();
        let role = overrules.then(|| overruled_in_advance(image, old)).flatten();
        Ok(ControllerResult::new([stored(hold), entry].into_iter().chain(role).collect(), answer))
    }
}

/// A leader has waited too long. Its word never lifts a strict hold, or a newer hold than it has meant.
pub fn lift_after_timeout(
    image: &MetadataImage,
    copy_cluster_id: &str,
    mirror: &str,
    hold_id: i64,
) -> Vec<MetadataRecord> {
    let meant = image.sync_hold(copy_cluster_id, mirror).filter(|hold| hold.id == hold_id);
    let hold = meant.filter(|hold| hold.mode == SyncMode::Fallback && hold.lift.is_none());
    let lift = Some(Lift { id: image.offset.next().0, is_forced: false, is_granted: false });
    Vec::from_iter(hold.map(|hold| stored(SyncHold { lift, ..SyncHold::clone(hold) })))
}

/// A hold gives up the changed topics that are deleted, or are copies here in all partitions. A cluster that
/// has become the copy is no longer production, so the hold also gives up its patterns.
pub(super) fn pruned(image: &MetadataImage, changed: &BTreeSet<TopicId>) -> Vec<MetadataRecord> {
    let pruned = image.synchronous.holds.values().filter_map(|hold| {
        let is_held = |id: TopicId| {
            let topic = image.topic_by_id(id);
            topic.is_some_and(|topic| {
                (0..topic.partitions.len() as i32).any(|index| hold.has_partition(topic, index))
            })
        };
        let ended: BTreeSet<TopicId> =
            changed.iter().copied().filter(|id| hold.topics.contains_key(id) && !is_held(*id)).collect();
        (!ended.is_empty()).then(|| {
            let mut hold = SyncHold::clone(hold);
            hold.topics.retain(|id, _| !ended.contains(id));
            hold.patterns.take_if(|_| ended.iter().any(|id| image.topic_by_id(*id).is_some()));
            stored(hold)
        })
    });
    pruned.collect()
}
