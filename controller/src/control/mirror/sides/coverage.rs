//! Ends two temporary effects of a switchover of a whole mirror (rules.md#patterns-are-covered): the mirror's patterns
//! add no topics, and the source fences new matching topics, even those that come too late to move.

use common::config::mirror::topics::StandingPatterns;
use common::ids::TopicId;
use common::metadata::fences::FenceStage;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::ReasonCode;

use crate::control::mirror::topics::pause_and_drill::changed;

pub fn patterns_of(operation: &MirrorOperation) -> Option<StandingPatterns> {
    StandingPatterns::of(&operation.progress.coverage.as_ref()?.patterns)
}

pub fn is_at_copy(operation: &MirrorOperation) -> bool {
    matches!(operation.kind, Kind::SwitchoverCopy | Kind::SwitchoverFromKafka)
}

/// At the copy. Such a switchover takes the whole mirror, also if a topic has come too late for it.
pub fn covers_patterns(image: &MetadataImage, mirror: &str) -> bool {
    let mut own = image.operations.running().filter(|running| *running.mirror == *mirror);
    own.any(|switchover| {
        is_at_copy(switchover)
            && switchover.progress.coverage.is_some()
            && switchover.progress.step != Step::Releasing
    })
}

pub fn lifted(topics: impl Iterator<Item = TopicId>) -> Vec<MetadataRecord> {
    topics.map(|topic_id| MetadataRecord::Fence { topic_id, fence: None }).collect()
}

/// The topics that have come too late to move. No other fence is closing without an end.
pub fn waiting(image: &MetadataImage, switchover: &MirrorOperation) -> Vec<TopicId> {
    let (Some(patterns), Some(mirror)) = (patterns_of(switchover), image.mirrors.get(&switchover.mirror))
    else {
        return Vec::new();
    };
    let waiting = image.fences.iter().filter(|(id, fence)| {
        (fence.stage, fence.until_ms) == (FenceStage::Closing, None)
            && Some(&*fence.peer_cluster_id) == mirror.source_cluster_id.as_deref()
            && image.topic_by_id(**id).is_some_and(|topic| patterns.fits(&topic.name))
    });
    waiting.map(|(id, _)| *id).collect()
}

/// For each record of a switchover at the source. Once it has ended, or made its topics copies, no other topic waits.
pub fn free_waiting(image: &MetadataImage, switchover: &MirrorOperation) -> Vec<MetadataRecord> {
    let is_over = !switchover.is_running() || switchover.progress.step == Step::Preparing;
    if switchover.kind != Kind::SwitchoverSource || switchover.validate_only || !is_over {
        return Vec::new();
    }
    lifted(waiting(image, switchover).into_iter())
}

/// At the end of an operation. If the copy may have taken over, the patterns stay stopped until a failback.
pub fn restart_patterns(image: &MetadataImage, ended: &MirrorOperation) -> Option<MetadataRecord> {
    let mirror = image.mirrors.get(&ended.mirror).filter(|_| ended.has_stopped_patterns)?;
    let code = ended.progress.reason.as_ref().and_then(|reason| ReasonCode::from_name(&reason.code));
    let has_kept_sides = match ended.progress.step {
        Step::Checking | Step::Ready | Step::Fenced => code != Some(ReasonCode::TakenOver),
        _ => code == Some(ReasonCode::PeerGaveUp),
    };
    changed(mirror, MirrorMode { patterns_stopped: false, ..mirror.mode.clone() }).filter(|_| has_kept_sides)
}
