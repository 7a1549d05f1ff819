//! PURE: a failback's handling of topics that match the mirror's patterns, but exist in only one cluster. It copies
//! those of the source, and warns of each that gets no copy, so none is forgotten (rules.md#patterns-are-covered).

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns, expressions};
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Step};
use common::names::is_brokers_own;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::patterns::{Coverage, TopicFilter};
use protocol::mirror::preview::PreviewReason;

use super::{Next, Observed, Question, Stop};
use crate::operation::dry_run::warning;
use crate::operation::reverse_configs::keys_of;
use crate::reason::ReasonCode;
use crate::sides::covered_topics::{Fit, Fitting, fitting_at_source};

/// The patterns that the reverse mirror will have. A preview names those that its client is going to set.
fn filter(operation: &MirrorOperation, image: &MetadataImage) -> Option<TopicFilter> {
    if operation.kind != Kind::Failback {
        return None;
    }
    let own = keys_of(image, &operation.mirror);
    let value = |key: &str| -> String {
        let mut inherited = operation.progress.inheritance.iter().flat_map(|all| &all.configs);
        let inherited = inherited.find(|one| one.name.as_str() == key).and_then(|one| one.value.as_deref());
        let previewed = operation.configs.get(key).and_then(Option::as_deref);
        own.get(key).map(String::as_str).or(inherited).or(previewed).unwrap_or_default().to_owned()
    };
    let filter = TopicFilter { include: value(INCLUDE).into(), exclude: value(EXCLUDE).into() };
    let has_patterns = expressions(&filter.include).next().is_some();
    has_patterns.then_some(filter)
}

/// The fitting topics that only the source has. Whoever has set the patterns has the permissions on them.
fn arriving<'a>(
    operation: &MirrorOperation,
    image: &MetadataImage,
    listed: &'a [OperationTopic],
) -> Vec<&'a OperationTopic> {
    let patterns = filter(operation, image).and_then(|filter| StandingPatterns::of(&filter));
    let fitting = Fitting::new(image, &operation.mirror, patterns);
    let arrives = |topic: &&OperationTopic| fitting.of(&topic.name, TopicId(topic.topic_id)) == Fit::Arrives;
    listed.iter().filter(arrives).collect()
}

/// After the checks. A failback of all that both clusters share also takes the arriving topics, and ends when they are
/// copies. They have no record here, so they need no plan.
pub(super) fn take_arriving(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
    proposal: &mut StepProposal,
) -> Result<(), Stop> {
    let Some(patterns) = filter(operation, image) else { return Ok(()) };
    // Without a listing the patterns bring them a moment later.
    let Ok(listed) = seen.source_topics.as_ref().ok_or(Stop::Ask(Question::SourceTopics))? else {
        return Ok(());
    };
    let topics = proposal.topics.as_ref().unwrap_or(&operation.topics);
    let taken = BTreeSet::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    let is_left_out = |there: &OperationTopic| {
        let shared = image.topic(there.name.as_str()).filter(|here| here.id.0 == there.topic_id);
        !taken.contains(there.name.as_str()) && shared.is_some_and(|here| here.is_writable(0))
    };
    let mut late = Vec::from_iter(arriving(operation, image, listed).into_iter().cloned());
    late.retain(|topic| !taken.contains(topic.name.as_str()));
    if !late.is_empty() && (operation.is_all || !listed.iter().any(is_left_out)) {
        proposal.topics = Some([topics.as_slice(), late.as_slice()].concat());
        proposal.progress.coverage = Some(Coverage { patterns, late, ..Default::default() });
    }
    Ok(())
}

/// The source can delete an arriving topic before this cluster has created it, and the failback then goes on without
/// it. If the listing was only out of date, the patterns still bring the topic. `None`: no topic leaves.
pub(super) fn drop_vanished(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
) -> Option<Next> {
    let is_due = (operation.kind, operation.progress.step) == (Kind::Failback, Step::Preparing);
    let late = &operation.progress.coverage.as_ref().filter(|_| is_due)?.late;
    let names = late.iter().map(|topic| topic.name.as_str());
    let mut vanished =
        BTreeSet::from_iter(names.filter(|name| image.pending_mirror_topics.contains_key(*name)));
    if vanished.is_empty() {
        return None;
    }
    let Some(listed) = &seen.source_topics else { return Some(Next::Ask(Question::SourceTopics)) };
    for topic in listed.as_ref().ok()? {
        vanished.remove(topic.name.as_str());
    }
    if vanished.is_empty() {
        return None;
    }
    let stays = |topic: &OperationTopic| !vanished.contains(topic.name.as_str());
    let (mut proposal, mut topics) = (operation.proposal(), operation.topics.clone());
    topics.retain(stays);
    proposal.progress.coverage.as_mut()?.late.retain(stays);
    Some(Next::Propose(Box::new(StepProposal { topics: Some(topics), ..proposal })))
}

/// The topics of which one of the clusters gets no copy.
pub(super) fn warnings(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
) -> Vec<PreviewReason> {
    let (Kind::Failback, Some(Ok(listed))) = (operation.kind, &seen.source_topics) else { return Vec::new() };
    let mut warnings = Vec::new();
    // The controller has checked the permissions only for topics that exist here, so "all" cannot mean the others.
    if operation.is_all {
        let arriving = BTreeSet::from_iter(arriving(operation, image, listed).into_iter().map(|it| &it.name));
        let others =
            listed.iter().filter(|topic| !arriving.contains(&topic.name)).map(|topic| topic.name.as_str());
        let absent = others.filter(|name| image.topic(name).is_none() && !is_brokers_own(name));
        warnings.extend(absent.map(|name| warning(ReasonCode::OnlyAtSource, name)));
    }
    if let Some(patterns) = filter(operation, image).and_then(|filter| StandingPatterns::of(&filter)) {
        let ids = BTreeMap::from_iter(listed.iter().map(|topic| (topic.name.as_str(), topic.topic_id)));
        for topic in fitting_at_source(image, &patterns) {
            let code = match ids.get(&*topic.name) {
                None => ReasonCode::OnlyAtOldSource,
                Some(id) if !id.is_nil() && *id != topic.id.0 => ReasonCode::OtherAtOldSource,
                Some(_) => continue,
            };
            warnings.push(warning(code, &topic.name));
        }
    }
    warnings
}
