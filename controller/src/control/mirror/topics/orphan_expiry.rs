//! PURE: deletes an *orphan*, a copy whose topic the source has deleted, after the time that the mirror's config
//! allows. Whoever sets that config needs the permission to delete the topics (ADR 81).

use std::collections::{BTreeMap, HashSet};

use common::config::mirror::deleted_topics::{RETENTION, retention_in};
use common::config::mirror::topics::INCLUDE;
use common::ids::{Association, TopicId};
use common::metadata::operations::Kind;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use kagami_mirror::topics::expiry::Expiry;
use protocol::ErrorCode;

use crate::control::mirror::history;
use crate::control::mirror::lookup::copied_or_pending;
use crate::control::mirror::permissions::{May, may_on_fitting};
use crate::control::result::{ControlError, refuse};
use crate::control::topic_epochs::removal;

/// What the mirror's coordinator has counted.
pub struct Orphan {
    pub id: TopicId,
    pub association: Association,
    pub age_ms: i64,
}

/// Stores the ages, and deletes the copies whose time is over. A report that a failover has overtaken changes nothing.
pub fn aged(image: &MetadataImage, wall_ms: i64, mirror: &str, told: &[Orphan]) -> Vec<MetadataRecord> {
    let Some(expiry) = Expiry::of(image, mirror).filter(|expiry| !expiry.is_suspended) else {
        return Vec::new();
    };
    let (mut records, mut deleted, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
    for &Orphan { id, association, age_ms } in told {
        let Some(topic) = image.topic_by_id(id).filter(|topic| topic.is_orphan_in(mirror)) else { continue };
        if topic.mirror.as_ref().is_none_or(|of| of.association != association) || !seen.insert(id) {
            continue;
        }
        if expiry.is_over(age_ms) {
            records.extend(removal(topic));
            deleted.push(&*topic.name);
        } else if age_ms > image.orphan_ages.age_ms(id) {
            records.push(MetadataRecord::OrphanAge { topic_id: id, age_ms });
        }
    }
    if !deleted.is_empty() {
        records.push(history::of_expiry(image, wall_ms, mirror, &deleted));
    }
    records
}

/// With the key, the mirror may delete each topic that it has or will take. `widens`: its patterns change, or the
/// cluster that it believes.
pub fn check_configs(
    image: &MetadataImage,
    mirror: &str,
    (before, after): (&BTreeMap<String, String>, &BTreeMap<String, String>),
    widens: bool,
    may: May<'_>,
) -> Result<(), ControlError> {
    let retention = retention_in(after);
    if retention.is_none() || (retention == retention_in(before) && !widens) {
        return Ok(());
    }
    let running = || image.operations.running().filter(|it| *it.mirror == *mirror && !it.validate_only);
    let joining = running().flat_map(|operation| &operation.topics).map(|topic| topic.name.as_str());
    let adds_any = running().any(|operation| operation.is_all && operation.kind == Kind::Add);
    let patterns = if adds_any { ".*" } else { after.get(INCLUDE).map_or("", String::as_str) };
    if copied_or_pending(image, mirror)
        .chain(joining)
        .all(|topic| may(Operation::Delete, Resource::Topic(topic)))
        && may_on_fitting(image, patterns, Operation::Delete, may)
    {
        return Ok(());
    }
    // The person may not even see the topic, so the text does not name it.
    let why = format!(
        "with {RETENTION} the mirror deletes topics, so this needs DELETE on all topics of the mirror, and on all \
         names that fit {INCLUDE}"
    );
    refuse(ErrorCode::TopicAuthorizationFailed, why)
}
