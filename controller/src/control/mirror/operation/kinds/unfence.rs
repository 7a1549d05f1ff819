//! Lifts a fence at the source, so that its topics accept writes again.

use std::collections::HashSet;

use common::metadata::fences::FenceStage;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use kagami_mirror::reason::Refusal;
use kagami_mirror::sides::pairs::guard::is_fence_of_other_pair;
use protocol::ErrorCode;

use super::{Procedure, topics_where};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::operation::request::require_rights;
use crate::control::mirror::operation::store::store;
use crate::control::mirror::operation::switchover;
use crate::control::mirror::permissions::May;

pub struct Unfence;

impl Procedure for Unfence {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| is_fenced_for(image, &operation.mirror, topic));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, name) = (deciding.image, operation.mirror.clone());
        let is_fenced = |topic: &TopicImage| is_fenced_for(image, &name, topic);
        let mut records =
            switchover::start(deciding, operation, "fenced for the source of this mirror", is_fenced)?;
        records.extend(cancel_switchovers(deciding, operation, may)?);
        Ok(records)
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        switchover::cancel(deciding.image, operation, deciding.wall_ms)
    }
}

fn is_fenced_for(image: &MetadataImage, mirror: &str, topic: &TopicImage) -> bool {
    let peer_id = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    image.fences.get(&topic.id).is_some_and(|fence| {
        Some(&*fence.peer_cluster_id) == peer_id
            && !is_fence_of_other_pair(image, mirror, fence)
            && !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected)
    })
}

/// The copy withdraws its ticket when it reads that the source gives up. That opens all topics of the switchover, so the
/// unfence needs the rights of a cancel.
fn cancel_switchovers(
    deciding: &Deciding<'_>,
    unfence: &MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (image, mut records) = (deciding.image, Vec::new());
    let ids = HashSet::<_>::from_iter(unfence.topics.iter().map(|topic| topic.topic_id));
    let switchovers = image.operations.running().filter(|other| {
        other.kind == Kind::SwitchoverSource
            && !other.validate_only
            && other.progress.step != Step::Cancelling
            && other.topics.iter().any(|topic| ids.contains(&topic.topic_id))
    });
    for other in switchovers {
        let why = |lacking: &str| format!("an unfence cancels the whole switchover {}: {lacking}", other.id);
        if !may(Operation::Alter, Resource::Mirror(&other.mirror)) {
            return Err(Refusal::new(
                ErrorCode::MirrorAuthorizationFailed,
                why("this needs ALTER on its mirror"),
            ));
        }
        require_rights(image, other, may).map_err(|error| Refusal::new(error.code, why(&error.message)))?;
        if !unfence.validate_only {
            let mut other = MirrorOperation::clone(other);
            records.extend(switchover::cancel(image, &mut other, deciding.wall_ms)?);
            records.extend(store(image, &mut other, deciding.wall_ms));
        }
    }
    Ok(records)
}
