//! What the controller does for mirrors without a request, and in which order: it completes a batch with the records
//! that follow from it, and ends operations, pauses and write fences when they are done or their time is over.

use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_STATE_TOPIC;
use kagami_mirror::sides::source_fence;

use super::operation::kinds::switchover_from_kafka;
use super::operation::{self, Deciding};
use super::sides::{fence, role};
use super::state_topic::mirror_state_topic;
use super::to_kafka::borrowed_configs;
use super::topics::overdue_pause;
use super::{separation, synchronous, topic_events};
use crate::control::fewer_replicas;
use crate::control::rebuild::progress;
use crate::control::settings::ControlSettings;
use crate::control::tier::chain;
use crate::control::topic::Randomness;

/// Completes a batch with the records that must be committed together with it. `image` is the image before the batch,
/// and each step sees the records of the steps before it.
pub fn follow(
    image: &MetadataImage,
    settings: &ControlSettings,
    wall_ms: i64,
    random: &mut dyn Randomness,
    records: &mut Vec<MetadataRecord>,
) {
    records.extend(separation::follow(image, wall_ms, records));
    records.extend(topic_events::follow(image, settings, wall_ms, records));
    records.extend(role::follow(image, records));
    records.extend(synchronous::follow(image, records, synchronous::terms::fresh(random)));
    records.extend(fewer_replicas::lower_for_new_topics(image, settings, records));
}

/// A decision that gets a batch of its own, so the next hook sees its result.
pub struct Hook {
    /// The controller's log gives this as the cause of the change.
    pub cause: &'static str,
    pub is_due: fn(&MetadataImage) -> bool,
    pub settle: fn(&mut Deciding<'_>) -> Vec<MetadataRecord>,
}

/// These run after each change, so an operation ends in the same Raft entry as the last report of its leaders.
pub fn after_change(image: &MetadataImage) -> Vec<Hook> {
    if !has_running_operation(image) {
        return Vec::new();
    }
    vec![ADVANCE_SWITCHOVERS_FROM_KAFKA, END_FENCE_ORDERS, RETURN_BORROWED_CONFIGS, END_OPERATIONS]
}

/// These must not wait for the first tick, because a broker would meanwhile ask for a key that is set.
pub fn on_activation(_: &MetadataImage) -> Vec<Hook> {
    vec![PUBLISH_COMPACTED_BACKUP]
}

/// These run as time passes.
pub fn on_tick(image: &MetadataImage) -> Vec<Hook> {
    let mut hooks = vec![PLACE_REBUILT, LIFT_EXPIRED_FENCES];
    hooks.extend(after_change(image));
    hooks.extend([END_FENCE_ORDERS, RETURN_BORROWED_CONFIGS, END_PAUSES, CREATE_STATE_TOPIC, MARK_CLONES]);
    hooks.push(PUBLISH_COMPACTED_BACKUP);
    hooks
}

fn has_running_operation(image: &MetadataImage) -> bool {
    image.operations.running().next().is_some()
}

const PLACE_REBUILT: Hook = Hook {
    cause: "all brokers of the rebuild run",
    is_due: progress::is_placement_due,
    settle: |deciding| progress::place_all(deciding.image),
};

const LIFT_EXPIRED_FENCES: Hook = Hook {
    cause: "its time is over",
    is_due: |image| !image.fences.is_empty(),
    settle: |deciding| fence::lift_expired(deciding.image, deciding.wall_ms),
};

const ADVANCE_SWITCHOVERS_FROM_KAFKA: Hook = Hook {
    cause: "a switchover from Kafka goes on",
    is_due: has_running_operation,
    settle: |deciding| switchover_from_kafka::settle(deciding.image, deciding.wall_ms),
};

const END_FENCE_ORDERS: Hook = Hook {
    cause: "an undo or a failback ends a fence",
    is_due: |image| !image.fence_orders.is_empty(),
    settle: |deciding| source_fence::order::settle(deciding.image),
};

const RETURN_BORROWED_CONFIGS: Hook = Hook {
    cause: "their purpose has ended",
    is_due: |image| !image.borrowed.is_empty(),
    settle: |deciding| borrowed_configs::settle(deciding.image, deciding.wall_ms),
};

const END_OPERATIONS: Hook = Hook {
    cause: "the leaders are done",
    is_due: has_running_operation,
    settle: |deciding| operation::settle(deciding.image, deciding.wall_ms),
};

const END_PAUSES: Hook = Hook {
    cause: "the pause is over",
    is_due: |image| !image.mirrors.is_empty(),
    settle: |deciding| overdue_pause::time_passed(deciding.image, deciding.wall_ms),
};

const CREATE_STATE_TOPIC: Hook = Hook {
    cause: "mirror state topic",
    is_due: |image| !image.mirrors.is_empty() && image.topic(MIRROR_STATE_TOPIC).is_none(),
    settle: |deciding| mirror_state_topic(deciding.image, deciding.settings, deciding.random),
};

const PUBLISH_COMPACTED_BACKUP: Hook = Hook {
    cause: "the controller's file says so",
    is_due: |_| true,
    settle: |deciding| chain::publish_key(deciding.image, deciding.settings),
};

const MARK_CLONES: Hook = Hook {
    cause: "this clone was upgraded",
    is_due: |image| !image.mirrors.is_empty(),
    settle: |deciding| separation::mark_after_upgrade(deciding.image),
};
