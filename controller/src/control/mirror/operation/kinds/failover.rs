//! Makes copies writable. A failover needs neither the source nor a driver, and works at every metadata level.

use std::collections::HashSet;

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::source_fence;

use super::{Procedure, pending_topics, start_checks, topics_where};
use crate::control::fewer_replicas;
use crate::control::mirror::history;
use crate::control::mirror::lookup::{every_partition_writable, known};
use crate::control::mirror::operation::changes::{accepted, remove, topic_states};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::permissions::May;
use crate::control::mirror::sides::detachment::detach;
use crate::control::mirror::synchronous::skip_settling;
use crate::control::mirror::topics::membership::TopicState;

pub struct Failover;

impl Procedure for Failover {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| {
            topic.mirror.as_ref().is_some_and(|of| of.mirror == operation.mirror)
        });
        operation.topics.extend(pending_topics(image, &operation.mirror));
    }

    fn drop_unsupported(&self, image: &MetadataImage, operation: &mut MirrorOperation) -> Option<Reason> {
        if !operation.options.fence_source || !image.is_detached(&operation.mirror) {
            return None;
        }
        operation.options.fence_source = false;
        Some(Reason::new(ReasonCode::SourceNotFenced, "the mirror is detached"))
    }

    fn must_be_stored(&self) -> bool {
        false
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let image = deciding.image;
        let changes = self.apply(deciding, operation, may)?;
        let mut changes = start_checks(deciding, operation, changes)?;
        if operation.consent.fewer_replicas {
            fewer_replicas::check_consent(may)?;
            if operation.validate_only {
                operation.progress.plan = Some(fewer_replicas::preview(image, deciding.settings, operation));
            } else {
                history::note_consent(&mut changes, "accepts fewer replicas");
                changes.extend(fewer_replicas::lower(image, deciding.settings, &[operation]));
            }
        }
        if operation.options.fence_source && operation.validate_only {
            for warning in source_fence::order::warnings(image, operation, may) {
                operation.progress.plan.get_or_insert_default().reasons.push(warning);
            }
        } else if operation.options.fence_source
            && let Some(order) = source_fence::order::given(image, operation, may)
        {
            history::note_later_fence(&mut changes);
            changes.push(order);
        }
        Ok(changes)
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, mirror) = (deciding.image, &*operation.mirror);
        // A topic of a drill takes writes already, but only this change makes its failover final.
        let drilled: HashSet<_> =
            known(image, mirror)?.mode.drill.iter().flat_map(|drill| &drill.topics).collect();
        let is_done = |asked: &TopicState| {
            image.topic_by_id(asked.topic_id).is_some_and(|topic| {
                let is_own = *topic.name == *asked.name
                    && topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror);
                is_own && every_partition_writable(topic) && !drilled.contains(&topic.id)
            })
        };
        let mut topics = topic_states(operation);
        topics.retain(|asked| !is_done(asked));
        let mut decided = remove(deciding, operation, &topics, operation.is_all)?;
        if operation.options.no_settle {
            decided.records.extend(skip_settling(image, mirror, topics.iter().map(|it| it.name.as_str()))?);
        }
        if operation.options.detach {
            decided.records.extend(detach(image, mirror, &decided.records)?);
        }
        accepted(&topics, decided)
    }
}
