//! PURE: what a restore point that began now would still lack of Kafka as it was at the start of the process.

use cli_support::admin::gather::MirrorLook;
use common::metadata::MetadataImage;
use common::words::{count, number, some_of, total};
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::reason::evidence::{EvidenceKind, Observation};
use kagami_mirror::topics::partitions::DescribedPartition;

use super::MIRROR;

/// A user of Kafka may lack the permission for these jobs, which a warning has said. So they get only this time.
const OPTIONAL_JOB_MS: i64 = 15_000;

/// What the process waits for. The number changes with each step forward.
pub struct Wait {
    pub line: String,
    pub position: i64,
}

impl Wait {
    pub fn without_position(line: String) -> Wait {
        Wait { line, position: -1 }
    }
}

/// `running_ms` is the age of the process. `most_offsets` remembers the largest backlog.
pub fn of_records(
    look: &MirrorLook,
    image: &MetadataImage,
    running_ms: i64,
    most_offsets: &mut i64,
) -> Option<Wait> {
    let is_current = |it: &&DescribedPartition| it.complete_ms_ago.is_some_and(|ago_ms| ago_ms <= running_ms);
    let is_deleted =
        |it: &&DescribedPartition| image.topic(&it.topic).is_some_and(|copy| copy.is_orphan_in(MIRROR));
    let behind = Vec::from_iter(look.partitions.iter().filter(|it| !is_current(it) && !is_deleted(it)));
    if behind.is_empty() {
        let stale = look.verdict.topics_with(ReasonCode::StaleCompaction);
        return (!stale.is_empty())
            .then(|| Wait::without_position(format!("Copying {} anew.", some_of(stale))));
    }
    let offsets = total(behind.iter().filter_map(|it| it.last_known_lag()));
    *most_offsets = offsets.max(*most_offsets);
    let line = match offsets {
        0 => format!(
            "Waiting for {}.",
            some_of(behind.iter().map(|it| format!("{}-{}", it.topic, it.partition)))
        ),
        _ => format!(
            "Copied {} %. {} of {} offsets remain in {}.",
            (100.0 - 100.0 * offsets as f64 / *most_offsets as f64) as i64,
            number(offsets),
            number(*most_offsets),
            count(behind.len(), "partition")
        ),
    };
    Some(Wait { line, position: total(behind.iter().map(|it| it.destination_offset)) })
}

/// `current_ms`: so long ago the records were found to be current. An earlier offset sync can have skipped new copies.
pub fn of_metadata(look: &MirrorLook, image: &MetadataImage, current_ms: i64) -> Option<Wait> {
    use EvidenceKind::{AclSync, ConfigSync, TopicListing, UserCheck};
    let evidence = look.verdict.answers().into_iter().flat_map(|answer| answer.evidence);
    let mut awaited = Vec::from_iter(evidence.filter_map(|(kind, observation)| match (kind, observation) {
        (TopicListing | ConfigSync, Observation::Awaited { .. }) => Some(kind),
        (AclSync | UserCheck, Observation::Awaited { age_ms, .. }) if age_ms < OPTIONAL_JOB_MS => Some(kind),
        _ => None,
    }));
    // The deletion of an ACL or a quota takes two syncs.
    let acls = look.head.acls.as_ref().filter(|sync| sync.obstacle.is_none());
    if acls.and_then(|sync| sync.round.as_ref()).is_some_and(|it| it.to_delete + it.left_for_later > 0) {
        awaited.push(AclSync);
    }
    let gaps = image.access.gaps(MIRROR);
    let mut surplus = gaps.quotas.differing.iter().filter(|it| it.per_second.is_none());
    if gaps.quotas_hidden.is_none() && surplus.any(|it| image.access.copier(&it.entity, it.quota).is_some()) {
        return Some(Wait::without_position("Waiting for the sync of the quotas.".to_owned()));
    }
    let has_offsets = look.head.group_offsets.as_ref().is_some_and(|sync| {
        sync.full_round_began_ms_ago >= 0 && (0..=current_ms).contains(&sync.without_full_round_ms)
    });
    // No offsets are copied while Kafka has none of the topics.
    if !has_offsets && !look.partitions.iter().all(|it| it.is_source_gone) {
        awaited.push(EvidenceKind::OffsetSync);
    }
    awaited.first().map(|kind| Wait::without_position(format!("Waiting for the {}.", kind.text())))
}
