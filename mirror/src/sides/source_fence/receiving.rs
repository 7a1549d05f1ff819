//! PURE: at the old Kagami source, decides which topics stop or resume accepting writes when the new site asks.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::TopicId;
use common::metadata::fences::{FAILOVER_TICKET, Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::roles::{Role, SiteRole};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;
use protocol::mirror::roles::AlterSiteRoleRequest;
use protocol::mirror::source_fence::{SourceFenceAnswer, SourceFenceRequest};

use crate::reason::Refusal;
use crate::sides::role::exchange::MOST_TOPICS;
use crate::sides::role::lookup;
use crate::sides::role::naming::Naming;

const INTERNAL_TOPICS: [&str; 4] = [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC, MIRROR_STATE_TOPIC];

/// The site that has superseded this one has also fenced it.
pub fn is_fenced_by_successor(image: &MetadataImage, role: &SiteRole) -> bool {
    let naming = Naming::stored(image);
    image.fences.values().any(|fence| {
        fence.is_of_failover() && naming.owns_fence(role.into(), &fence.peer_cluster_id, &fence.mirror)
    })
}

/// Since the asker last copied the topic, this cluster has taken it over, or has lifted a fence by force. A restore
/// also begins an epoch, but nobody has decided that.
fn has_taken_back(image: &MetadataImage, topic: &TopicImage, known_epoch: i64) -> bool {
    image.writer_chain(topic).last().is_some_and(|last| {
        (0..last.id.0).contains(&known_epoch) && Some(last.id) != image.writer_chains.forgotten_at()
    })
}

/// `request` has passed `role::exchange::judge`, and the cluster keeps roles.
pub fn judge(
    image: &MetadataImage,
    (request, asked): (&AlterSiteRoleRequest, &SourceFenceRequest),
    may: &dyn Fn(Operation, Resource<'_>) -> bool,
    wall_ms: i64,
) -> Result<(Vec<MetadataRecord>, SourceFenceAnswer), Refusal> {
    let (sender, mut answer) = (request.peer_cluster_id.as_str(), SourceFenceAnswer::default());
    let is_own = image.cluster_id.as_deref() == Some(sender);
    let topics = asked.topics.as_deref().unwrap_or_default();
    if request.cluster_id.is_empty() || sender.is_empty() || is_own || topics.len() > MOST_TOPICS {
        let why = format!("a fence names both clusters, which differ, and at most {MOST_TOPICS} topics");
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    answer.all_fences = i32::try_from(image.fences.len()).unwrap_or(i32::MAX);
    if asked.topics.is_none() {
        return Ok((Vec::new(), answer));
    }
    let pair = lookup::of_request(image, request);
    let (name, role) = (&*pair.role.name, pair.is_stored.then_some(&pair.role));
    // Two mirrors of one sender must not lift each other's fences.
    let fence_names = match &request.asking {
        Some(asking) if asking.has_namesake => vec![asking.name.as_str()],
        Some(asking) => vec![name, request.mirror_name.as_str(), asking.name.as_str()],
        None => vec![name, request.mirror_name.as_str()],
    };
    let own_generation = role.map_or(0, |role| role.generation);
    let is_superseded =
        role.is_some_and(|role| role.role == Role::Superseded && *role.peer_cluster_id == *sender);
    let may_alter = may(Operation::Alter, Resource::Mirror(name));
    let may_fence =
        |topic: &TopicImage| may_alter && may(Operation::AlterConfigs, Resource::Topic(&topic.name));
    let is_senders = |fence: &Fence| {
        let is_named = fence_names.contains(&&*fence.mirror);
        fence.is_of_failover() && *fence.peer_cluster_id == *sender && is_named
    };
    let new = Fence {
        stage: FenceStage::Permanent,
        version: image.offset.next(),
        ticket: Some(FAILOVER_TICKET),
        mirror: fence_names[0].into(),
        peer_cluster_id: sender.into(),
        peer_name: request.peer_address.as_str().into(),
        since_ms: wall_ms,
        until_ms: None,
    };
    let wanted = BTreeMap::from_iter(topics.iter().map(|topic| (TopicId(topic.topic_id), topic.known_epoch)));
    let (mut set, mut lifted) = (BTreeSet::new(), BTreeSet::new());
    for (id, known_epoch) in &wanted {
        let Some(topic) = image.topic_by_id(*id) else { continue };
        let copied_in = topic.mirror.as_ref().filter(|of| !of.removed || image.drilled_by(topic).is_some());
        let is_outranked =
            || request.generation <= own_generation || has_taken_back(image, topic, *known_epoch);
        match (copied_in, image.fences.get(id)) {
            (Some(of), _) => {
                let source =
                    image.mirrors.get(&of.mirror).and_then(|known| known.source_cluster_id.as_deref());
                answer.failed_back.extend((source == Some(sender)).then_some(id.0));
            }
            (None, Some(fence)) if is_senders(fence) => answer.fenced += 1,
            (None, Some(fence)) if fence.stage == FenceStage::Permanent => {}
            (None, _) if !may_fence(topic) || INTERNAL_TOPICS.contains(&&*topic.name) => answer.denied += 1,
            (None, _) if !is_superseded && is_outranked() => answer.outranked += 1,
            (None, Some(_)) => answer.held_by_switchover += 1,
            (None, None) => {
                set.insert(*id);
                answer.fenced += 1;
                answer.all_fences += 1;
            }
        }
    }
    // A sender that was restored from an older state must not lift the fence of a failover that it has forgotten.
    let is_outdated = is_superseded && request.generation < own_generation;
    for (id, _) in image.fences.iter().filter(|(id, fence)| is_senders(fence) && !wanted.contains_key(*id)) {
        if !is_outdated && image.topic_by_id(*id).is_some_and(|topic| may_fence(topic)) {
            lifted.insert(*id);
            answer.all_fences -= 1;
        } else {
            answer.unlifted += 1;
        }
    }
    let set = set.into_iter().map(|topic_id| MetadataRecord::Fence { topic_id, fence: Some(new.clone()) });
    let lifted = lifted.into_iter().map(|topic_id| MetadataRecord::Fence { topic_id, fence: None });
    Ok((set.chain(lifted).collect(), answer))
}
