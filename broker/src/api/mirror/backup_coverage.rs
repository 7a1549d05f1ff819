//! The topics that a rebuild would return empty, because a setting keeps them out of the restore points.

use common::config::tiering::{BACKUP_COMPACTED, REMOTE_COPY_DISABLE, REMOTE_STORAGE_ENABLE, SYSTEM_ENABLE};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::tier::CHAIN_LEVEL;
use kagami_mirror::reason::{Reason, ReasonCode};

use super::tier::{config_of, with_ranges};
use crate::api::BrokerContext;
use crate::api::topic_names::is_internal;

pub(super) fn has_chains(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> bool {
    image.tiers.backs_up_compacted && !is_internal(&topic.name) && {
        let config = config_of(broker, image, topic);
        (config.compact || image.has_chain(topic.id)) && !config.remote_copy_disable
    }
}

/// Without the controller's key, the cluster may tier only to save disks. Then this names only the compacted topics,
/// which the note `not_tiered` leaves out.
pub(super) fn left_out(broker: &BrokerContext, image: &MetadataImage) -> Vec<Reason> {
    let is_on = image.tiers.backs_up_compacted;
    let level = match image.metadata_level() < CHAIN_LEVEL {
        true => format!(" and metadata level {CHAIN_LEVEL}"),
        false => String::new(),
    };
    let reason = |topic: &TopicImage| {
        let config = config_of(broker, image, topic);
        let why = if config.remote_copy_disable {
            is_on.then(|| format!("it has {REMOTE_COPY_DISABLE}=true"))
        } else if config.compact || image.has_chain(topic.id) {
            (!is_on).then(|| {
                let keys = format!("{BACKUP_COMPACTED}=true and {SYSTEM_ENABLE}=true");
                format!("a compacted topic needs {keys} at the controllers{level}")
            })
        } else {
            (is_on && !config.remote_storage_enable).then(|| format!("it lacks {REMOTE_STORAGE_ENABLE}=true"))
        };
        Some(Reason::new(ReasonCode::NotInBackup, why?).of_topic(topic.name.clone()))
    };
    let topics = image.topics.by_id.values().map(|topic| &**topic);
    topics
        .filter(|topic| !is_internal(&topic.name) && with_ranges(image, topic) == 0)
        .filter_map(reason)
        .collect()
}
