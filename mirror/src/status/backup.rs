//! PURE: which part of the readiness check applies to a mirror that feeds a backup (ADR 172).
//!
//! Brokers report all reasons for any mirror, so the preview of a failover or a switchover hides nothing. Only the
//! status and the metrics leave out what `reason::bearing` calls so.

use common::config::mirror::{acls, purpose};
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::security::acl::Include;
use common::words::count;
use protocol::mirror::describe_mirrors::{DescribedMirror, GroupOffsets};
use protocol::mirror::reason::DescribedReason;

use crate::reason::ReasonCode;
use crate::reason::bearing::{Bearing, Lack, Mark};
use crate::reason::evidence::{Evidence, EvidenceKind, Observation};

/// A shorter failure of the offset sync is a coordinator that moves or loads.
const OFFSETS_PATIENCE_MS: i64 = 15_000;

/// Why the group offsets are not being copied. A wait for records is no such cause.
pub fn uncopied_offsets(sync: &GroupOffsets) -> Option<String> {
    let is_waiting = sync.obstacle_code.as_deref() == Some(ReasonCode::WaitsForRecords.name());
    let has_failed = !sync.is_off && !is_waiting && sync.without_full_round_ms > OFFSETS_PATIENCE_MS;
    let obstacle = sync.obstacle.as_deref().filter(|_| has_failed)?;
    Some(format!("group offsets are not being copied: {obstacle}"))
}

/// Whether the operator has declared that the source's ACLs are not copied.
pub fn is_without_acls(image: &MetadataImage, mirror: &str) -> bool {
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    configs.and_then(|it| it.get(acls::INCLUDE)).is_some_and(|rules| Include::turns_off(rules))
}

/// The marks for a restore point. While the mirror does not know, those of the previous point stay: `earlier`.
pub fn marks(
    image: &MetadataImage,
    mirror: &DescribedMirror,
    reasons: &[DescribedReason],
    earlier: &[Mark],
) -> Vec<Mark> {
    let (name, mut marks) = (&mirror.mirror_name, Vec::new());
    if mirror.source_error.is_some() || reasons.iter().any(|it| *it.code == *ReasonCode::NotKnown.name()) {
        marks.extend_from_slice(earlier);
    }
    // If the source does not answer at all, the point's times tell that.
    if mirror.source_error.is_none() {
        let general = |lack, text| Mark { lack, topic: None, text };
        let offsets = mirror.group_offsets.as_ref().and_then(uncopied_offsets);
        marks.extend(offsets.map(|text| general(Lack::GroupOffsets, text)));
        let skipped = mirror.acls.as_ref().and_then(|sync| sync.round.as_ref()).map_or(0, |it| it.skipped);
        marks.extend((skipped > 0).then(|| {
            let why = "of an unknown kind, or with a control character or more than 1,024 bytes in a name";
            general(Lack::Acls, format!("the backup cannot store {} of Kafka: {why}", count(skipped, "ACL")))
        }));
        marks.extend(reasons.iter().filter_map(|reason| {
            let Bearing::Marks(lack) = Bearing::of(&reason.code) else { return None };
            let topic = reason.topic.as_deref().map(str::to_owned);
            let text = topic.iter().map(|topic| format!("{topic}: ")).chain([reason.text.to_string()]);
            Some(Mark { lack, text: text.collect(), topic })
        }));
    }
    let is_deleted = |topic: &str| image.topic(topic).is_some_and(|copy| copy.is_orphan_in(name));
    marks.retain(|mark| {
        !mark.topic.as_deref().is_some_and(is_deleted)
            && (mark.lack != Lack::Acls || !is_without_acls(image, name))
    });
    marks.sort();
    marks.dedup_by(|one, other| (one.lack, &one.topic) == (other.lack, &other.topic));
    marks
}

/// Once a topic takes writes here, applications depend on this cluster, whatever it was set up for.
pub fn is_judged_as_backup(image: &MetadataImage, mirror: &str) -> bool {
    let mut topics = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    image.config(ConfigResourceType::Mirror, mirror).is_some_and(|values| purpose::is_backup(values))
        && image.mirrors.get(mirror).is_some_and(|mirror| mirror.mode.drill.is_none())
        && !topics.any(|of| *of.mirror == *mirror && of.removed)
}

pub fn concerns_backup(reason: &DescribedReason) -> bool {
    Bearing::of(&reason.code) != Bearing::OnlyForFailover
}

pub fn evidence_for_backup(evidence: Evidence) -> Evidence {
    use EvidenceKind::*;
    match evidence.kind {
        UserCheck | PasswordSync | ControllerWrite | ListenerProbe => {
            evidence.kind.with(Observation::NotUsed)
        }
        _ => evidence,
    }
}
