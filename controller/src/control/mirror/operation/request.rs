//! From a request to an operation: its limits, its topics and its rights.

use common::config::mirror::deleted_topics::retention_ms;
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationConsent};
use common::security::acl::{Operation, Resource};
use kagami_mirror::operation::{MOST_LOSS_BYTES, loss_bytes};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::ErrorCode;
use protocol::mirror::alter_fence::LONGEST_NAME;
use protocol::mirror::operations::FenceRule;
use protocol::mirror::{CommandNote, StartMirrorOperationRequest};

use super::store::{find, kept_configs};
use crate::control::limits::at_most;
use crate::control::mirror::history::Asker;
use crate::control::mirror::lookup::validate_mirror_name;
use crate::control::mirror::permissions::{May, may_add_any, may_on_fitting, may_read_fitting};
use crate::control::result::{ControlError, refuse};
use crate::control::topic::validate_topic_name;

const MOST_TOPICS: usize = 100_000;
const DRILL_MS: i64 = 3_600_000;

fn check_limits(request: &StartMirrorOperationRequest) -> Result<(), ControlError> {
    let texts = request.options.peer_name.len().max(request.command.verb.len());
    at_most(texts, LONGEST_NAME, "bytes in the name of a peer or of a verb")?;
    at_most(request.options.source_cluster_id.len(), LONGEST_NAME, "bytes in a cluster id")?;
    at_most(request.topics.as_ref().map_or(0, Vec::len), MOST_TOPICS, "topics in one operation")?;
    at_most(
        request.consent.up_to.as_deref().map_or(0, loss_bytes),
        MOST_LOSS_BYTES,
        "bytes in the list of losses of a consent; name fewer topics",
    )
}

pub fn requested(
    request: StartMirrorOperationRequest,
    asker: Asker,
) -> Result<MirrorOperation, ControlError> {
    check_limits(&request)?;
    let StartMirrorOperationRequest {
        id,
        mirror_name,
        kind,
        topics,
        validate_only,
        consent,
        options,
        configs,
        command,
    } = request;
    let is_switchover = matches!(
        kind,
        Kind::SwitchoverSource | Kind::SwitchoverCopy | Kind::SwitchoverFromKafka | Kind::SwitchoverToKafka
    );
    let mistakes = [
        (
            topics.as_ref().is_some_and(Vec::is_empty),
            "name at least one topic. To mean all topics, give no list",
        ),
        (
            topics.is_some() && matches!(kind, Kind::Resume | Kind::Alter),
            "a resume and an alter take no topics",
        ),
        (topics.is_some() && kind == Kind::ChangeSource, "a change of source takes all topics of its mirror"),
        (
            options.source_cluster_id.is_empty() == (kind == Kind::ChangeSource),
            "a change of source needs source_cluster_id, and no other operation takes it",
        ),
        (!configs.is_empty() && kind != Kind::Alter, "only an alter takes configs"),
        (consent.recopy && kind != Kind::Add, "only an add takes the consent recopy"),
        (options.no_padding && kind != Kind::FailbackToKafka, "only a failback to Kafka takes no_padding"),
        (
            consent.carry_deletions_and_acls && !is_switchover,
            "only a switchover carries over deletions and ACLs",
        ),
        (
            consent.fewer_replicas && kind != Kind::Failover,
            "only a failover takes the consent fewer_replicas",
        ),
        (consent.two_writers && kind != Kind::Failover, "only a failover takes the consent two_writers"),
        (options.no_settle && kind != Kind::Failover, "only a failover takes no_settle"),
        (
            (options.fence_source || options.fence_rule != FenceRule::Nothing) && kind != Kind::Failover,
            "only a failover takes fence_source",
        ),
        (options.detach && kind != Kind::Failover, "only a failover takes detach"),
        (
            options.detach && options.fence_source,
            "detach leaves the source alone, so it takes no fence_source",
        ),
        (options.detach && topics.is_some(), "detach takes the whole mirror, so give no list of topics"),
        (options.duration_ms < 0, "a duration is not negative"),
    ];
    if let Some((_, why)) = mistakes.into_iter().find(|(is_made, _)| *is_made) {
        return refuse(ErrorCode::InvalidRequest, why);
    }
    let (is_all, mut topics) = (topics.is_none(), topics.unwrap_or_default());
    for topic in &topics {
        validate_topic_name(&topic.name)?;
    }
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    topics.dedup_by(|one, other| one.name == other.name);
    let drill_ms = match (kind, options.duration_ms) {
        (Kind::Drill, 0) => DRILL_MS,
        (Kind::Drill, given) => given,
        _ => 0,
    };
    Ok(MirrorOperation {
        id,
        mirror: validate_mirror_name(Some(mirror_name.as_str()))?.into(),
        kind,
        topics,
        is_all,
        validate_only,
        consent,
        options,
        configs: configs
            .iter()
            .map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned)))
            .collect(),
        principal: asker.principal,
        address: asker.address,
        note: CommandNote { id, drill_ms, ..command },
        ..MirrorOperation::default()
    })
}

/// The operation that has this id already. A dry run that has ended leaves its id free.
pub(super) fn repeated(
    image: &MetadataImage,
    new: &MirrorOperation,
) -> Result<Option<MirrorOperation>, Refusal> {
    let Some(old) = find(image, new.id).filter(|old| old.is_running() || !old.validate_only) else {
        // The history remembers longer. A late repetition must not cut what clients wrote after a later failover.
        let may_cut = matches!(
            new.kind,
            Kind::Add | Kind::Undo | Kind::Failback | Kind::SwitchoverToKafka | Kind::ChangeSource
        );
        if may_cut && image.commands.iter().any(|entry| entry.id == new.id) {
            return Err(
                Reason::new(ReasonCode::IdInUse, "an earlier operation had this id. Give a new id").into()
            );
        }
        return Ok(None);
    };
    let asked = |operation: &MirrorOperation| {
        // The source of a switchover takes its topics from the copy, and patterns add topics.
        let keeps_topics = operation.kind != Kind::SwitchoverSource && old.progress.coverage.is_none();
        let named = operation.topics.iter().filter(|_| !operation.is_all && keeps_topics);
        let flags = OperationConsent { up_to: None, ..operation.consent.clone() };
        (
            Vec::from_iter(named.map(|topic| topic.name.clone())),
            flags,
            (
                operation.options.force,
                operation.options.no_settle,
                operation.options.fence_source,
                operation.options.detach,
                operation.options.source_cluster_id.clone(),
            ),
            kept_configs(operation),
        )
    };
    let is_stored = image.operations.get(new.id).is_some();
    if (&old.mirror, old.kind, old.validate_only) != (&new.mirror, new.kind, new.validate_only)
        || (is_stored && asked(&old) != asked(new))
    {
        return Err(Reason::new(ReasonCode::IdInUse, "give each new request a new id").into());
    }
    Ok(Some(old))
}

/// The rights on the topics, as the requests of KIP-1279 need them.
pub fn require_rights(
    image: &MetadataImage,
    operation: &MirrorOperation,
    may: May<'_>,
) -> Result<(), ControlError> {
    let (consent, kind) = (&operation.consent, operation.kind);
    // The topics become copies in a mirror that deletes a copy after its source has.
    let may_expire = matches!(kind, Kind::Add | Kind::Failback | Kind::SwitchoverSource)
        && retention_ms(image, &operation.mirror).is_some();
    let deletes = matches!(kind, Kind::Undo | Kind::SwitchoverToKafka)
        || may_expire
        || consent.delete_local_records
        || consent.recopy
        || consent.no_salvage;
    // A topic that failed over long ago must not hold up the failover of the rest.
    let is_over = |name: &str| {
        let takes_rest = operation.is_all || (operation.options.fence_source && !consent.fewer_replicas);
        let topic = image.topic(name).filter(|_| takes_rest && kind == Kind::Failover);
        topic.is_some_and(|topic| {
            topic.is_failover_accepted()
                && image.drilled_by(topic).is_none()
                && !(operation.options.no_settle && image.awaits_settling(topic))
        })
    };
    let on_all = |right| {
        operation.topics.iter().all(|topic| is_over(&topic.name) || may(right, Resource::Topic(&topic.name)))
    };
    // The client may not even see the topic, so the text does not name it.
    let lacking = if !on_all(Operation::AlterConfigs)
        || (operation.is_all && kind == Kind::Add && !may_add_any(image, may))
    {
        "ALTER_CONFIGS"
    } else if (deletes && !on_all(Operation::Delete))
        || (may_expire
            && operation.is_all
            && kind == Kind::Add
            && !may_on_fitting(image, ".*", Operation::Delete, may))
    {
        "DELETE"
    } else if kind == Kind::FailbackToKafka
        && !(on_all(Operation::Read)
            && (!operation.is_all || may_read_fitting(image, &operation.mirror, may)))
    {
        // A push exports records.
        "READ"
    } else {
        return Ok(());
    };
    refuse(
        ErrorCode::TopicAuthorizationFailed,
        format!("this needs {lacking} on each topic of the operation"),
    )
}

/// Adds the topic ids, the newest entry of the history and the drill of an undo, where the request has left them out.
pub(super) fn complete(image: &MetadataImage, operation: &mut MirrorOperation) {
    let kind = operation.kind;
    for asked in operation.topics.iter_mut().filter(|asked| asked.topic_id.is_nil()) {
        asked.topic_id = image.topic(asked.name.as_str()).map(|topic| topic.id.0).unwrap_or_default();
    }
    // A request that comes during the check wins. The end of a drill and a switchover have their own conditions.
    let has_check = matches!(kind, Kind::Add | Kind::Drill | Kind::Undo | Kind::Failback | Kind::Resume);
    if has_check && operation.note.history_seen < 0 && operation.note.ends_drill.is_nil() {
        operation.note.history_seen = image.commands.newest_number();
    }
    if kind == Kind::Undo && operation.note.ends_drill.is_nil() {
        let names = operation.topics.iter().map(|topic| topic.name.as_str());
        operation.note.ends_drill = image.drill_of_undo(&operation.mirror, names).unwrap_or_default();
    }
}
