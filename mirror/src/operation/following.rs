//! PURE: the check before a paused mirror resumes, or an alter makes it copy more configs. The copies then take their
//! source's log start and retention. That can delete records which no leader saves, so it needs consent (ADR 36).

use std::collections::{BTreeMap, BTreeSet};

use common::config::MirrorConfig;
use common::config::mirror::{TopicPropertiesExclude, own_retention};
use common::config::topic::deleting;
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::record::ConfigResourceType;
use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::plan_mirror::PlannedTopic;

use super::{Observed, Stop, kinds, plan_of, refusals, require_none};
use crate::operation::loss::Losses;
use crate::reason::{Reason, ReasonCode, Refusal};

pub const EXCLUDE: &str = "mirror.topic.properties.exclude";

/// Reads the list as the brokers do. They never read it without an address, so any address stands in.
pub fn excluded(list: Option<String>) -> Result<TopicPropertiesExclude, String> {
    let mut values = BTreeMap::from([("bootstrap.servers".to_owned(), "source:9092".to_owned())]);
    values.extend(list.map(|list| (EXCLUDE.to_owned(), list)));
    Ok(MirrorConfig::from_values(&values).map_err(|error| error.to_string())?.topic_properties_exclude)
}

/// The configs that can delete records, and that only the old list excludes.
pub fn no_longer_excluded(old: Option<String>, new: Option<String>) -> Result<Vec<&'static str>, String> {
    let (old, new) = (excluded(old)?, excluded(new)?);
    Ok(deleting::keys().filter(|key| old.is_excluded(key) && !new.is_excluded(key)).collect())
}

fn newly_copied(operation: &MirrorOperation, image: &MetadataImage) -> Result<Vec<&'static str>, Refusal> {
    let Some(new) = operation.configs.get(EXCLUDE) else { return Ok(Vec::new()) };
    let old = image.config(ConfigResourceType::Mirror, &operation.mirror).and_then(|old| old.get(EXCLUDE));
    no_longer_excluded(old.cloned(), new.clone()).map_err(|why| Reason::new(ReasonCode::Refused, why).into())
}

pub(super) fn check(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
    proposal: &mut StepProposal,
) -> Result<(), Stop> {
    if operation.consent.delete_older_records && operation.consent.up_to.is_none() && !operation.validate_only
    {
        return Ok(());
    }
    let keys = newly_copied(operation, image)?;
    // The broker that makes a preview may not have heard of the pause yet.
    let is_paused = image.is_paused(&operation.mirror) || operation.is_unstored();
    let may_lose = !keys.is_empty() || (operation.kind == Kind::Resume && is_paused);
    let copies = image.topics.by_id.values().filter(|topic| may_lose && topic.is_copy_in(&operation.mirror));
    let mut at_risk = BTreeSet::from_iter(copies.map(|topic| &*topic.name));
    let new_list = operation.configs.get(own_retention::TOPICS).map(|list| list.clone().unwrap_or_default());
    if let Some(list) = &new_list {
        at_risk.extend(own_retention::leaving(image, &operation.mirror, list));
    }
    let plan = seen.planned(PlanMirrorRequest {
        resume: true,
        only_configs: keys.into_iter().map(Into::into).collect(),
        own_retention_topics: new_list.map(Into::into),
        ..plan_of(operation, at_risk.into_iter())
    })?;
    proposal.progress.loss = Some(Losses::of_following(plan).listed());
    require_none(refusals(operation, &Vec::from_iter(plan)))
}

pub(super) fn refusal(
    operation: &MirrorOperation,
    topic: &PlannedTopic,
    shown: Option<&Losses>,
) -> Option<Refusal> {
    let uncovered = Losses::of_following(std::slice::from_ref(topic)).beyond(kinds(operation), shown);
    let (name, loss) = uncovered.described().next()?;
    Some(match topic.partitions.iter().find(|partition| partition.error_code != 0) {
        Some(uncounted) => Refusal::of_planned_partition(topic, uncounted),
        None => Reason::new(ReasonCode::NeedsConsent, format!("no consent covers the {loss}"))
            .of_topic(name)
            .into(),
    })
}
