//! PURE: whether a failover or a switchover of a topic is under way, so that refused producers should retry (ADR 69).

use common::metadata::MetadataImage;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::operations::Kind;

/// Whether a refusal as read-only may be over in a moment. Without a bootstrap listener only `--move-clients` counts.
pub fn is_changing_sides(image: &MetadataImage, topic: &TopicImage, has_listener: bool) -> bool {
    let Some(copy) = topic.mirror.as_ref().filter(|of| !of.removed) else {
        // The partition is ahead of the image, or waits for its release.
        let moves_clients = |fence: &Fence| fence.stage == FenceStage::Permanent && fence.until_ms.is_some();
        return has_listener
            || image.fences.get(&topic.id).is_some_and(moves_clients)
            || topic.mirror.as_ref().is_some_and(|of| awaits_clients(image, &of.mirror, false));
    };
    awaits_clients(image, &copy.mirror, has_listener)
}

fn awaits_clients(image: &MetadataImage, mirror: &str, has_listener: bool) -> bool {
    image.operations.running().any(|half| {
        half.kind == Kind::SwitchoverCopy
            && !half.validate_only
            && *half.mirror == *mirror
            && (has_listener || half.options.move_clients)
    })
}
