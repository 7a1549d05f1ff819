//! The changes that several kinds of operation share. The requests of KIP-1279 use the same functions.

use common::ids::TopicId;
use common::metadata::MetadataRecord;
use common::metadata::operations::MirrorOperation;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Operation, Resource};
use kagami_mirror::operation::loss::{LossKinds, Losses};
use kagami_mirror::operation::{kinds, shown};
use kagami_mirror::reason::Refusal;
use protocol::ErrorCode;

use super::context::{Deciding, asker_of};
use crate::control::config::{AlterResource, Change as ConfigChange, incremental_alter};
use crate::control::mirror::access::acls;
use crate::control::mirror::config_checks;
use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::permissions::May;
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::mirror::topics::cut_limits::cut_limits;
use crate::control::mirror::topics::idempotent_add::add_again;
use crate::control::mirror::topics::membership::{
    AddPermissions, TopicResults, TopicState, add_topics, remove_topics,
};
use crate::control::mirror::topics::pause_and_drill::{after_addition, after_removal};
use crate::control::mirror::topics::stale_requests::{Change, require_unopposed};
use crate::control::result::{ControlError, ControllerResult};

const SET: i8 = 0;
const DELETE: i8 = 1;

pub struct Addition<'a> {
    pub topics: &'a [TopicState],
    pub kinds: LossKinds,
    pub shown: Option<Losses>,
    pub skip_mirrored: bool,
}

pub fn add(
    deciding: &mut Deciding<'_>,
    asker: &Asker,
    addition: Addition<'_>,
) -> Result<ControllerResult<TopicResults>, ControlError> {
    let (image, Addition { topics, kinds, shown, skip_mirrored }) = (deciding.image, addition);
    require_unopposed(image, asker, Change::Copy(topics))?;
    let mut state_topic = needed_state_topic(image, deciding.settings, deciding.random)?;
    let add = |topics: &[TopicState]| add_topics(image, topics, AddPermissions::of(kinds));
    let mut added = if skip_mirrored { add_again(image, topics, add) } else { add(topics) };
    if added.response.iter().all(Result::is_ok) {
        added.records.extend(cut_limits(image, topics, kinds, shown.as_ref()));
    }
    if !added.records.is_empty() {
        added.records.append(&mut state_topic);
    }
    after_addition(image, asker, deciding.wall_ms, (topics, kinds.allows_a_cut()), added)
}

pub(super) fn topic_states(operation: &MirrorOperation) -> Vec<TopicState> {
    Vec::from_iter(operation.topics.iter().map(|topic| TopicState {
        topic_id: TopicId(topic.topic_id),
        name: topic.name.to_string(),
        mirror: Some(operation.mirror.to_string()),
    }))
}

/// The records, unless a topic was refused.
pub(super) fn accepted(
    topics: &[TopicState],
    decided: ControllerResult<TopicResults>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    for (topic, result) in topics.iter().zip(decided.response) {
        if let Some(error) = result.err().filter(|error| error.code != ErrorCode::OperationNotAttempted) {
            return Err(Refusal::from(error).of_topic(&topic.name));
        }
    }
    Ok(decided.records)
}

/// Makes the operation's topics read-only copies. Their leaders may truncate what the operator has consented to.
pub(super) fn make_copies(
    deciding: &mut Deciding<'_>,
    operation: &MirrorOperation,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let topics = topic_states(operation);
    let addition =
        Addition { topics: &topics, kinds: kinds(operation), shown: shown(operation), skip_mirrored: true };
    accepted(&topics, add(deciding, &asker_of(operation), addition)?)
}

/// Tells the leaders to stop copying these topics, and to make them writable.
pub(super) fn remove(
    deciding: &Deciding<'_>,
    operation: &MirrorOperation,
    topics: &[TopicState],
    is_whole_mirror: bool,
) -> Result<ControllerResult<TopicResults>, ControlError> {
    let (image, mirror) = (deciding.image, &*operation.mirror);
    let removed = remove_topics(image, mirror, topics)?;
    after_removal(image, &asker_of(operation), deciding.wall_ms, (mirror, topics, is_whole_mirror), removed)
}

pub(super) fn alter(
    deciding: &Deciding<'_>,
    operation: &MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let changes = operation.configs.iter().map(|(key, value)| ConfigChange {
        key: key.clone(),
        operation: if value.is_some() { SET } else { DELETE },
        value: value.clone(),
    });
    let (image, resource_type) = (deciding.image, ConfigResourceType::Mirror.code());
    let resources =
        [AlterResource { resource_type, name: operation.mirror.to_string(), changes: changes.collect() }];
    let decided = incremental_alter(image, deciding.settings, &resources);
    // The right is asked for only if the change needs it, because each denial is a line of the audit log.
    let mut guarded = acls::guard_change(image, &resources, decided.clone(), false);
    if guarded.response != decided.response && may(Operation::Alter, Resource::Cluster) {
        guarded = decided;
    }
    let ControllerResult { mut records, response } =
        config_checks::guard_change(image, &resources, guarded, may);
    response.into_iter().collect::<Result<(), ControlError>>()?;
    history::note_alterations(image, &asker_of(operation), deciding.wall_ms, &mut records);
    Ok(records)
}
