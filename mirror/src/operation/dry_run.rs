//! PURE: the preview that an operator sees before agreeing to an operation: the records that it would delete, its
//! obstacles and its warnings (ADR 85). The command, the console and the HTTP API only display this.

use std::collections::BTreeSet;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation};
use common::names::is_brokers_own;
use common::words::total_if_known;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::preview::{PreviewMirrorOperationRequest, PreviewReason, PreviewSummary, TopicCounts};

use crate::operation::refusals;
use crate::reason::{Reason, ReasonCode, Refusal};

/// A stored summary has at most so many topics, and so many reasons.
const MOST_STORED: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Preview {
    pub summary: PreviewSummary,
    /// The numbers of each partition. A typed consent is limited to them.
    pub plan: Vec<PlannedTopic>,
}

/// The operation for which a request asks. Its id stays zero.
pub fn unstored(request: &PreviewMirrorOperationRequest) -> MirrorOperation {
    let configs =
        request.configs.iter().map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned)));
    MirrorOperation {
        mirror: request.mirror_name.as_str().into(),
        kind: request.kind,
        topics: request.topics.clone(),
        validate_only: true,
        consent: request.consent.clone(),
        options: request.options.clone(),
        configs: configs.collect(),
        ..MirrorOperation::default()
    }
}

impl Preview {
    /// For a plan that a client has gathered from several leaders.
    pub fn of(operation: &MirrorOperation, plan: Vec<PlannedTopic>) -> Preview {
        Preview { summary: judged(operation, &plan), plan }
    }

    /// After a client has added the partitions of other leaders to the plan.
    pub fn judge_again(&mut self, operation: &MirrorOperation) {
        let before = std::mem::replace(&mut self.summary, judged(operation, &self.plan)).reasons;
        let staying = before.into_iter().filter(|one| {
            matches!(
                ReasonCode::from_name(&one.reason.code),
                Some(ReasonCode::TopicStays | ReasonCode::OnlyAtOldSource | ReasonCode::OtherAtOldSource)
            )
        });
        self.summary.reasons.extend(staying);
    }

    pub fn obstacles(&self) -> impl Iterator<Item = &PreviewReason> {
        self.summary.reasons.iter().filter(|one| one.reason.fails)
    }

    /// The obstacles that no flag removes.
    pub fn hindrances(&self) -> impl Iterator<Item = &PreviewReason> {
        self.obstacles().filter(|one| one.reason.code.as_str() != ReasonCode::NeedsConsent.name())
    }

    /// Whether it is worth asking again.
    pub fn may_change(&self) -> bool {
        self.obstacles().any(|one| one.may_pass)
    }

    pub fn partitions(&self) -> usize {
        self.plan.iter().map(|topic| topic.partitions.len()).sum()
    }
}

pub fn counts(topic: &PlannedTopic) -> TopicCounts {
    let sum = |field: fn(&PlannedPartition) -> i64| {
        total_if_known(topic.partitions.iter().map(|one| Some(field(one)).filter(|count| *count >= 0)))
            .unwrap_or(-1)
    };
    let cuts = || topic.partitions.iter().filter_map(|one| one.cut.as_ref()).filter(|cut| cut.oldest_ms >= 0);
    let older_records = sum(|one| one.older_records);
    TopicCounts {
        name: topic.name.0.clone(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        cut_offsets: sum(|one| one.records_to_delete),
        cut_records: sum(|one| match &one.cut {
            Some(cut) => cut.records,
            None if one.records_to_delete == 0 => 0,
            None => -1,
        }),
        oldest_ms: cuts().map(|cut| cut.oldest_ms).min().unwrap_or(-1),
        newest_ms: cuts().map(|cut| cut.newest_ms).max().unwrap_or(-1),
        to_copy: sum(|one| one.records_to_copy),
        older_records,
        retained_records: if older_records < 0 { -1 } else { sum(|one| one.older_records_retained) },
    }
}

/// Obstacles that last come first.
pub fn summary(topics: &[&PlannedTopic], obstacles: &[Refusal]) -> PreviewSummary {
    let mut reasons = Vec::from_iter(obstacles.iter().map(|refusal| {
        let mut reason = refusal.reason.described();
        reason.fails = true;
        PreviewReason { reason, may_pass: refusal.may_pass() }
    }));
    reasons.sort_by_key(|one| one.may_pass);
    reasons.extend(topics.iter().flat_map(|topic| warnings(topic)));
    let with_logs = topics.iter().filter(|topic| !topic.partitions.is_empty());
    PreviewSummary { topics: with_logs.map(|topic| counts(topic)).collect(), reasons, left_out: 0 }
}

pub(super) fn warning(code: ReasonCode, topic: &str) -> PreviewReason {
    PreviewReason { reason: Reason::new(code, "").of_topic(topic).described(), may_pass: false }
}

/// A cleaner drops a tombstone after `delete.retention.ms`. If the topic was no copy for longer, the source may have
/// deleted keys of which the log here never learns.
fn warnings(topic: &PlannedTopic) -> Vec<PreviewReason> {
    let stay_ms = topic.partitions.iter().map(|one| one.tombstones_stay_ms).filter(|ms| *ms >= 0).min();
    let has_expired = stay_ms.is_some_and(|stay_ms| !(0..stay_ms).contains(&topic.failed_over_ms_ago));
    let lacks_oldest = topic.partitions.iter().any(|one| one.uncopied_records > 0);
    [(has_expired, ReasonCode::TombstonesExpired), (lacks_oldest, ReasonCode::OldestNotCopied)]
        .into_iter()
        .filter(|(holds, _)| *holds)
        .map(|(_, code)| warning(code, topic.name.as_str()))
        .collect()
}

fn judged(operation: &MirrorOperation, plan: &[PlannedTopic]) -> PreviewSummary {
    let topics = Vec::from_iter(plan);
    let mut summary = summary(&topics, &refusals(operation, &topics));
    // The other cluster is still read-only, so the plan tells only of older records and of configs.
    if operation.kind == Kind::SwitchoverSource {
        for topic in &mut summary.topics {
            // No consent of a switchover covers a cut.
            (topic.cut_offsets, topic.cut_records, topic.to_copy) = (0, 0, -1);
        }
        summary.reasons.retain(|one| one.reason.fails);
    }
    summary
}

/// At the source of a switchover.
pub fn of_switchover(
    operation: &MirrorOperation,
    image: &MetadataImage,
    plan: &[PlannedTopic],
) -> PreviewSummary {
    let mut summary = judged(operation, plan);
    let moved = BTreeSet::from_iter(operation.topics.iter().map(|topic| topic.name.as_str()));
    // The clients of a read-only copy do not produce here, so the switchover leaves none of them behind.
    let produced =
        image.topics.by_id.values().filter(|topic| topic.mirror.as_ref().is_none_or(|of| of.removed));
    let mut staying = BTreeSet::from_iter(produced.map(|topic| &*topic.name));
    staying.retain(|name| !moved.contains(name) && !is_brokers_own(name));
    summary.reasons.extend(staying.into_iter().map(|name| warning(ReasonCode::TopicStays, name)));
    summary
}

/// As much of the summary as the metadata log holds.
pub fn stored(mut summary: PreviewSummary) -> PreviewSummary {
    let all = summary.topics.len() + summary.reasons.len();
    if summary.topics.len() > MOST_STORED {
        summary.topics.sort_by_key(|topic| topic.cut_offsets == 0 && topic.older_records == 0);
    }
    summary.topics.truncate(MOST_STORED);
    summary.reasons.truncate(MOST_STORED);
    summary.left_out = i32::try_from(all - summary.topics.len() - summary.reasons.len()).unwrap_or(i32::MAX);
    summary
}
