//! AlterFence, and the end of a fence's time (rules.md#one-writable-side).
//!
//! Only a record lifts a fence. So the metadata log decides whether the fence was lifted or made permanent first.

use std::collections::BTreeSet;

use common::ids::{LeaderEpoch, TopicId};
use common::metadata::commands::UNFENCE;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::mirror_mode::refusal_in_drill;
use common::metadata::record::PartitionChange;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::switchover::standing;
use protocol::mirror::alter_fence::{FenceAction, LONGEST_NAME, TopicToFence};
use protocol::mirror::{AlterFenceRequest, AlterFenceResponse};
use protocol::{ErrorCode, StrBytes};

use super::coverage::covers_patterns;
use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::lookup::{INTERNAL_TOPICS, every_partition_writable, validate_mirror_name};
use crate::control::mirror::synchronous::refusals::{require_held_only_for, require_together};
use crate::control::mirror::topics::membership::{TopicState, removed};
use crate::control::mirror::topics::pause_and_drill::{after_removal, require_no_drill};
use crate::control::result::{ControlError, ControllerResult, refuse};

pub const LONGEST_MS: i64 = 3_600_000;
const LARGEST_EPOCH_JUMP: i64 = 1_000_000;

pub fn alter_fence(
    image: &MetadataImage,
    request: &AlterFenceRequest,
    wall_ms: i64,
) -> Result<ControllerResult<AlterFenceResponse>, ControlError> {
    validate(request)?;
    let mut response = AlterFenceResponse {
        cluster_id: StrBytes::from_string(image.cluster_id.as_deref().unwrap_or_default().to_owned()),
        topics: request.topics.iter().map(|asked| standing(image, &asked.name.0, asked.topic_id)).collect(),
        ..Default::default()
    };
    if request.action == FenceAction::Look {
        return Ok(ControllerResult::unchanged(response));
    }
    let topics = request.topics.iter().map(|asked| {
        let why =
            || format!("there is no topic '{}' with the id {}", asked.name.as_str(), TopicId(asked.topic_id));
        find(image, asked).ok_or_else(|| ControlError::new(ErrorCode::UnknownTopicOrPartition, why()))
    });
    let change = Change { image, request, topics: topics.collect::<Result<_, _>>()?, wall_ms };
    let fence = match request.action {
        FenceAction::TakeOver => None,
        FenceAction::Expect | FenceAction::Withdraw => change.at_copy()?,
        _ => change.at_source()?,
    };
    response.topics.iter_mut().for_each(|topic| topic.fence = fence.as_ref().map(Fence::described));
    let records = if request.action == FenceAction::TakeOver {
        change.take_over()?
    } else {
        let changed = change.topics.iter().filter(|topic| image.fences.get(&topic.id) != fence.as_ref());
        changed.map(|topic| MetadataRecord::Fence { topic_id: topic.id, fence: fence.clone() }).collect()
    };
    Ok(ControllerResult::new(records, response))
}

/// Adds the entry of the history. A take-over also ends the standing patterns, as a failover does.
pub fn with_history(
    image: &MetadataImage,
    asker: &Asker,
    wall_ms: i64,
    request: &AlterFenceRequest,
    mut records: Vec<MetadataRecord>,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mirror = request.mirror_name.as_str();
    let entry = match request.action {
        _ if records.is_empty() => return Ok(records),
        FenceAction::Set => history::of_fence(image, asker, wall_ms, request, "fence", None),
        FenceAction::Lift => {
            let released = taken_back(image, asker, request);
            records.extend(super::writer_epochs::reopened(image, &released));
            history::of_fence(image, asker, wall_ms, request, UNFENCE, Some(released))
        }
        FenceAction::TakeOver => {
            let state = |asked: &TopicToFence| TopicState {
                topic_id: TopicId(asked.topic_id),
                name: asked.name.to_string(),
                mirror: None,
            };
            let topics: Vec<TopicState> = request.topics.iter().map(state).collect();
            let decided = ControllerResult::new(records, Vec::new());
            let all = covers_patterns(image, mirror);
            return Ok(after_removal(image, asker, wall_ms, (mirror, &topics, all), decided)?.records);
        }
        _ => return Ok(records),
    };
    records.push(entry);
    Ok(records)
}

/// Behind a permanent fence the copy may have taken over, so the lifting is a change of sides. It is none if the copy
/// has withdrawn its ticket. The client tells that with its verb.
fn taken_back(image: &MetadataImage, asker: &Asker, request: &AlterFenceRequest) -> Vec<TopicId> {
    if matches!(asker.note.verb.as_str(), "switchover" | "cancel") {
        return Vec::new();
    }
    let ids = request.topics.iter().map(|asked| TopicId(asked.topic_id));
    ids.filter(|id| image.fence_stage(*id) == Some(FenceStage::Permanent)).collect()
}

/// A wrong clock does no harm to safety. If a clock is set back, the fence lasts at most three times as long.
pub fn lift_expired(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let has_expired = |fence: &Fence| {
        let is_over = |until_ms: i64| wall_ms.abs_diff(fence.since_ms) >= until_ms.abs_diff(fence.since_ms);
        fence.stage != FenceStage::Permanent && fence.until_ms.is_some_and(is_over)
    };
    let expired = image.fences.iter().filter(|(_, fence)| has_expired(fence));
    expired.map(|(id, _)| MetadataRecord::Fence { topic_id: *id, fence: None }).collect()
}

fn invalid<T>(why: impl Into<String>) -> Result<T, ControlError> {
    refuse(ErrorCode::InvalidRequest, why)
}

/// Another command, or the end of the fence's time, was first.
fn outdated<T>(why: &str) -> Result<T, ControlError> {
    refuse(ErrorCode::InvalidUpdateVersion, why)
}

fn validate(request: &AlterFenceRequest) -> Result<(), ControlError> {
    validate_mirror_name(Some(request.mirror_name.as_str()))?;
    let is_odd = |name: &StrBytes| name.len() > LONGEST_NAME || name.contains(char::is_control);
    if is_odd(&request.peer_name) || is_odd(&request.peer_cluster_id) {
        return invalid(format!(
            "the name and the id of a cluster have at most {LONGEST_NAME} printable characters"
        ));
    }
    if !(0..=LONGEST_MS).contains(&request.duration_ms) {
        return invalid("a fence lasts at most one hour");
    }
    let mut seen = BTreeSet::new();
    for name in request.topics.iter().map(|topic| topic.name.as_str()) {
        if INTERNAL_TOPICS.contains(&name) || !seen.insert(name) {
            return invalid(format!("topic '{name}' is internal, or is named twice"));
        }
    }
    Ok(())
}

fn find<'a>(image: &'a MetadataImage, asked: &TopicToFence) -> Option<&'a TopicImage> {
    image.topic(asked.name.as_str()).map(|topic| &**topic).filter(|topic| topic.id.0 == asked.topic_id)
}

fn copied_from<'a>(image: &'a MetadataImage, topic: &TopicImage) -> Option<&'a str> {
    let mirror = topic.mirror.as_ref().filter(|mirror| !mirror.removed)?;
    Some(image.mirrors.get(&mirror.mirror)?.source_cluster_id.as_deref().unwrap_or_default())
}

struct Change<'a> {
    image: &'a MetadataImage,
    request: &'a AlterFenceRequest,
    topics: Vec<&'a TopicImage>,
    wall_ms: i64,
}

impl Change<'_> {
    fn new_fence(&self, stage: FenceStage, until_ms: Option<i64>) -> Fence {
        Fence {
            stage,
            version: self.image.offset.next(),
            ticket: None,
            mirror: self.request.mirror_name.as_str().into(),
            peer_cluster_id: self.request.peer_cluster_id.as_str().into(),
            peer_name: self.request.peer_name.as_str().into(),
            since_ms: self.wall_ms,
            until_ms,
        }
    }

    fn shared_fence(&self) -> Result<Option<&Fence>, ControlError> {
        let mut fences = self.topics.iter().map(|topic| self.image.fences.get(&topic.id));
        let first = fences.next().flatten();
        if fences.all(|fence| fence == first) {
            Ok(first)
        } else {
            outdated("another switchover has a part of the topics")
        }
    }

    /// Gives the fence that the topics have afterwards.
    fn at_source(&self) -> Result<Option<Fence>, ControlError> {
        use {FenceAction as A, FenceStage as S};
        let Change { request, image, .. } = self;
        if let Some(topic) = self.topics.iter().find(|topic| !every_partition_writable(topic)) {
            return outdated(&format!("topic '{}' is a read-only copy here", topic.name));
        }
        // The switchover would make production of a test, while the source of the drill still takes writes.
        if request.action == A::Set
            && let Some(why) = self
                .topics
                .iter()
                .find_map(|topic| Some(refusal_in_drill(&topic.name, image.drilled_by(topic)?)))
        {
            return invalid(why);
        }
        if request.action == A::Set {
            let peer = Some(request.peer_cluster_id.as_str());
            self.topics.iter().try_for_each(|topic| require_held_only_for(image, topic, peer))?;
        }
        let until_ms = Some(self.wall_ms.saturating_add(request.duration_ms));
        let fence = match (self.shared_fence()?, request.action) {
            (None, A::Set) => return Ok(Some(self.new_fence(S::Closing, until_ms))),
            (None, A::Lift) => return Ok(None),
            (None, _) => return outdated("the fence was lifted"),
            (Some(fence), _) => fence.clone(),
        };
        if *fence.peer_cluster_id != *request.peer_cluster_id || *fence.mirror != *request.mirror_name {
            return invalid(format!(
                "a switchover to mirror '{}' at {} holds the topics",
                fence.mirror, fence.peer_name
            ));
        }
        let (is_meant, ticket) = (fence.version.0 == request.version, Some(request.ticket));
        let version = image.offset.next();
        Ok(match (request.action, fence.stage) {
            (A::Close, S::Closing) => Some(Fence { stage: S::Closed, version, ..fence }),
            (A::Reopen, S::Closed) => Some(Fence { stage: S::Closing, version, ..fence }),
            (A::Seal, S::Closed | S::Permanent) if is_meant && ticket >= fence.ticket => {
                let asked_before = fence.until_ms.filter(|_| fence.stage == S::Permanent);
                let until_ms = if request.duration_ms > 0 { until_ms } else { asked_before };
                Some(Fence { stage: S::Permanent, ticket, until_ms, ..fence })
            }
            (A::Seal, _) => return outdated("the fence has changed since the logs were compared"),
            (A::Lift, S::Permanent) if !is_meant || ticket != fence.ticket => {
                return outdated("a switchover has made the fence permanent");
            }
            (A::Lift, _) => None,
            _ => Some(fence),
        })
    }

    fn is_in_mirror(&self, topic: &TopicImage) -> bool {
        topic.mirror.as_ref().is_some_and(|mirror| *mirror.mirror == *self.request.mirror_name)
    }

    fn ticket(&self) -> Option<&Fence> {
        self.shared_fence().ok().flatten().filter(|mark| mark.stage == FenceStage::Expected)
    }

    fn at_copy(&self) -> Result<Option<Fence>, ControlError> {
        for topic in &self.topics {
            if !self.is_in_mirror(topic)
                || copied_from(self.image, topic) != Some(self.request.peer_cluster_id.as_str())
            {
                let (name, peer) = (&topic.name, &self.request.peer_name);
                return outdated(&format!("topic '{name}' is not a read-only copy of {peer} any more"));
            }
        }
        // A synchronous topic that comes during the switchover must not hold up its end.
        if self.request.action == FenceAction::Expect
            && self.ticket().is_none()
            && !covers_patterns(self.image, &self.request.mirror_name)
        {
            require_together(
                self.image,
                &self.request.mirror_name,
                self.topics.iter().map(|topic| &*topic.name),
            )?;
        }
        let ticket = || self.ticket().cloned().unwrap_or_else(|| self.new_fence(FenceStage::Expected, None));
        Ok((self.request.action == FenceAction::Expect).then(ticket))
    }

    fn take_over(&self) -> Result<Vec<MetadataRecord>, ControlError> {
        if !self.topics.iter().all(|topic| self.is_in_mirror(topic)) {
            return outdated("a topic has left the mirror");
        }
        // The end of a drill would cut what the clients write after the switchover.
        if let Some(mirror) = self.image.mirrors.get(self.request.mirror_name.as_str()) {
            require_no_drill(mirror)?;
        }
        if self.topics.iter().all(|topic| copied_from(self.image, topic).is_none()) {
            return Ok(Vec::new());
        }
        if self.ticket().is_none_or(|mark| mark.version.0 != self.request.ticket) {
            return outdated("another command has cancelled or ended this switchover");
        }
        let mut records = Vec::new();
        for (topic, asked) in self.topics.iter().zip(&self.request.topics) {
            records.extend(raised_epochs(topic, asked.leader_epoch));
            records.push(removed(topic, &self.request.mirror_name));
        }
        Ok(records)
    }
}

/// A client that moves here ignores leaders with a lower epoch than it has seen at the source. The STOPPING cut adds 1.
fn raised_epochs(topic: &TopicImage, at_source: i32) -> impl Iterator<Item = MetadataRecord> {
    let at_source = at_source.min(LeaderEpoch::HIGHEST_IMPORTED.0);
    (0..).zip(&topic.partitions).filter_map(move |(partition, image)| {
        let jump = i64::from(at_source) - i64::from(image.registration.leader_epoch.0);
        let change = PartitionChange { leader_epoch: Some(LeaderEpoch(at_source)), ..Default::default() };
        (2..=LARGEST_EPOCH_JUMP).contains(&jump).then_some(MetadataRecord::PartitionChange {
            topic_id: topic.id,
            partition,
            change,
        })
    })
}

#[cfg(test)]
mod tests {
    use common::metadata::record::PartitionRegistration;

    use super::*;
    use crate::control::testing::*;

    #[test]
    fn a_take_over_raises_no_epoch_above_the_ceiling() {
        let ceiling = LeaderEpoch::HIGHEST_IMPORTED.0;
        for (own, after) in [(ceiling - 9, ceiling), (ceiling + 1, ceiling + 1)] {
            let (mut image, leader_epoch) = (with_brokers(&[1]), LeaderEpoch(own));
            let partition = PartitionRegistration { leader_epoch, ..registration(&[1], &[1], Some(1)) };
            add_topic(&mut image, "t", topic_id(1), vec![partition]);
            let records = raised_epochs(image.topic("t").unwrap(), own + 999_000).collect();
            replay(&mut image, records);
            assert_eq!(image.topic("t").unwrap().partitions[0].registration.leader_epoch.0, after);
        }
    }
}
