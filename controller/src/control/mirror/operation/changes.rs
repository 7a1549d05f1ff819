//! The change for which an operation stands. The older requests make it with the same functions.

use std::collections::HashSet;

use common::ids::TopicId;
use common::metadata::MetadataRecord;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::record::ConfigResourceType;
use common::mirror::loss::{LossKind, LossKinds, Losses};
use common::mirror::operation::source_change::{is_due, require_possible};
use common::mirror::operation::{kinds, shown};
use common::mirror::reason::{Reason, ReasonCode, Refusal};
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;

use super::{Deciding, asker_of};
use crate::control::config::{AlterResource, Change as ConfigChange, incremental_alter};
use crate::control::mirror::before_add::needed_state_topic;
use crate::control::mirror::cut_limits::cut_limits;
use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::late::{Change, require_unopposed};
use crate::control::mirror::mode::{after_addition, after_removal, known, resume};
use crate::control::mirror::patterns::{self, May};
use crate::control::mirror::repeated::add_again;
use crate::control::mirror::synchronous::skip_settling;
use crate::control::mirror::topics::{AddPermissions, TopicResults, TopicState, add_topics, remove_topics};
use crate::control::mirror::{acls, every_partition_writable, source_change};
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

pub(super) fn of(
    deciding: &mut Deciding<'_>,
    operation: &MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (image, mirror, asker) = (deciding.image, &*operation.mirror, asker_of(operation));
    let mut topics = Vec::from_iter(operation.topics.iter().map(|topic| TopicState {
        topic_id: TopicId(topic.topic_id),
        name: topic.name.to_string(),
        mirror: Some(mirror.to_owned()),
    }));
    if operation.kind == Kind::ChangeSource {
        require_possible(operation, image)?;
    }
    let decided = match operation.kind {
        Kind::Failover | Kind::Drill => {
            let is_real = operation.kind == Kind::Failover;
            let is_orphan = |name: &str| image.topic(name).is_some_and(|topic| topic.is_orphan_in(mirror));
            if let Some(orphan) = topics.iter().find(|asked| !is_real && is_orphan(&asked.name)) {
                let why = "no undo could end a drill of this topic. Leave the topic out";
                return Err(Reason::new(ReasonCode::SourceDeleted, why)
                    .of_topic(orphan.name.as_str())
                    .into());
            }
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
            topics.retain(|asked| !(is_real && is_done(asked)));
            let removed = remove_topics(image, mirror, &topics)?;
            let mut decided = after_removal(
                image,
                &asker,
                deciding.wall_ms,
                (mirror, &topics, is_real && operation.is_all),
                removed,
            )?;
            if operation.options.no_settle {
                decided.records.extend(skip_settling(
                    image,
                    mirror,
                    topics.iter().map(|it| it.name.as_str()),
                )?);
            }
            decided
        }
        Kind::ChangeSource if is_due(operation, image) => {
            return Ok(source_change::records(
                image,
                deciding.settings,
                (&asker, deciding.wall_ms),
                operation,
            )?);
        }
        Kind::Add | Kind::Undo | Kind::Failback | Kind::SwitchoverSource | Kind::ChangeSource => {
            let (mut kinds, mut shown) = (kinds(operation), shown(operation));
            // The leaders know an undo by this kind. Without consent, its limit is no record.
            if operation.kind == Kind::Undo && !kinds.has(LossKind::SinceFailover) {
                (kinds, shown) = (kinds.with(LossKind::SinceFailover, true), Some(Losses::default()));
            }
            add(deciding, &asker, Addition { topics: &topics, kinds, shown, skip_mirrored: true })?
        }
        Kind::Resume => return Ok(resume(image, &asker, deciding.wall_ms, mirror)?),
        Kind::Alter => return Ok(alter(deciding, operation, may)?),
        // Their changes are those of a fence.
        Kind::SwitchoverCopy | Kind::Unfence | Kind::SwitchoverFromKafka => return Ok(Vec::new()),
        // Their proposals name the changes.
        Kind::FailbackToKafka | Kind::SwitchoverToKafka | Kind::CancelPush => return Ok(Vec::new()),
    };
    for (topic, result) in topics.iter().zip(decided.response) {
        if let Some(error) = result.err().filter(|error| error.code != ErrorCode::OperationNotAttempted) {
            return Err(Refusal::from(error).of_topic(&topic.name));
        }
    }
    Ok(decided.records)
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
    let ControllerResult { mut records, response } = patterns::guard_change(image, &resources, guarded, may);
    response.into_iter().collect::<Result<(), ControlError>>()?;
    history::note_alterations(image, &asker_of(operation), deciding.wall_ms, &mut records);
    Ok(records)
}
