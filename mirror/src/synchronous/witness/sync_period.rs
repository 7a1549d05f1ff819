//! PURE: reads from a standby's metadata whether it has failed over, and whether it must still create the anchor that
//! sets up its witness (W1, W5, W6).

use common::config::mirror::synchronous::automatic_failover_of;
use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncRequest;
use common::metadata::witness::Mode;

use crate::synchronous::copies;

/// Whether this cluster has taken over a topic of the request, and does not copy it again. A deleted topic counts only
/// until the others are copies again.
pub fn has_failed_over(image: &MetadataImage, request: &SyncRequest) -> bool {
    let existing = request.topics.keys().filter(|id| image.topic_by_id(**id).is_some()).count();
    !request.topics.is_empty() && copies(image, &request.topics).count() < existing.max(1)
}

/// W6: the mirror's key asks for a witness, and the coordinator has yet to report a folder with an anchor.
pub fn needs_anchor(image: &MetadataImage, mirror: &str) -> bool {
    automatic_failover_of(image, mirror) != Mode::Off
        && image
            .synchronous
            .requests
            .get(mirror)
            .is_some_and(|request| request.agreement().is_none() && !has_failed_over(image, request))
}
