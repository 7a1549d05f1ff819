//! Names for the status the topics that a config keeps out of the backup: a rebuilt cluster would have them empty.

use common::config::tiering::{BACKUP_COMPACTED, REMOTE_COPY_DISABLE, REMOTE_STORAGE_ENABLE, SYSTEM_ENABLE};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use kagami_mirror::reason::{Reason, ReasonCode};

use super::tier::{config_of, ids, with_ranges};
use crate::api::BrokerContext;
use crate::api::topic_names::is_internal;
use broker_replica::tiered::Stall;

pub(super) fn has_chains(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> bool {
    image.tiers.backs_up_compacted && !is_internal(&topic.name) && {
        let config = config_of(broker, image, topic);
        (config.compact || image.has_chain(topic.id)) && !config.remote_copy_disable
    }
}

/// Only a leader knows whether its log still has records from the time when it was compacted.
fn waits_behind_compacted_records(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> bool {
    let mut stalls = ids(topic)
        .filter(|id| image.chain(*id).is_none() && image.tier(*id).is_none_or(|tier| !tier.has_ranges()))
        .filter_map(|id| broker.replicas.partition(id)?.tier_facts()?.leader?.stall);
    stalls.any(|stall| matches!(stall, Stall::WasCompacted(_)))
}

/// Without the controller's key, the cluster may tier only to save disks. Then this names only the topics that are or
/// were compacted, and the note `not_tiered` names the others.
pub(super) fn left_out(broker: &BrokerContext, image: &MetadataImage) -> Vec<Reason> {
    let is_on = image.tiers.backs_up_compacted;
    let reason = |topic: &TopicImage| {
        if waits_behind_compacted_records(broker, image, topic) {
            let key = match is_on {
                true => String::new(),
                false => format!(". The backup then needs {BACKUP_COMPACTED}=true at the controllers"),
            };
            let why = format!(
                "it was compacted, so it uploads nothing until its retention has deleted the records of that time. If it \
                 may lose the older values of its keys, give it {REMOTE_STORAGE_ENABLE}=false and \
                 cleanup.policy=compact{key}"
            );
            return Some(Reason::new(ReasonCode::NotInBackup, why).of_topic(topic.name.clone()));
        }
        if with_ranges(image, topic) > 0 {
            return None;
        }
        let config = config_of(broker, image, topic);
        let why = if config.remote_copy_disable {
            is_on.then(|| format!("it has {REMOTE_COPY_DISABLE}=true"))
        } else if config.compact || image.has_chain(topic.id) {
            (!is_on).then(|| {
                let keys = format!("{BACKUP_COMPACTED}=true and {SYSTEM_ENABLE}=true");
                format!("a compacted topic needs {keys} at the controllers")
            })
        } else {
            let was_compacted = ids(topic).any(|id| image.tiers.cleaned_below.contains_key(&id));
            ((is_on || was_compacted) && !config.remote_storage_enable)
                .then(|| format!("it lacks {REMOTE_STORAGE_ENABLE}=true"))
        };
        Some(Reason::new(ReasonCode::NotInBackup, why?).of_topic(topic.name.clone()))
    };
    let topics = image.topics.by_id.values().map(|topic| &**topic);
    topics.filter(|topic| !is_internal(&topic.name)).filter_map(reason).collect()
}
