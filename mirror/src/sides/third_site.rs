//! PURE: warns a third cluster, which also copies the source, that production has failed over from that source to
//! another standby. The signs are a fence in the topic's configs, or a truncation with a new writer (ADR 124).

use common::config::topic::copying::DescribedTopic;
use common::metadata::MetadataImage;

use crate::reason::{Reason, ReasonArgument, ReasonCode};
use crate::sides::role::findings::source_superseded;

/// `source` is without the configs that this mirror has set itself. A fence does not tell who has set it.
pub fn fenced_by_another(mirror: &str, topic: &str, source: &DescribedTopic) -> Option<Reason> {
    let detail = "it is fenced with max.message.bytes=78 and compression.type=gzip. Replace NAME with the cluster that \
                  took over. If none did, restore these two configs at the source";
    source.has_fence_of_mirror().then(|| source_superseded(mirror, detail, "").of_topic(topic))
}

/// A partition has failed because the source no longer has records that were copied.
pub fn is_truncation(failure: ReasonCode) -> bool {
    matches!(failure, ReasonCode::SourceCut | ReasonCode::SourceShorter)
}

/// For a topic with such a failure. If a further cluster takes its writes, the source has truncated to follow that one.
pub fn source_follows_another(image: &MetadataImage, mirror: &str, topic: &str) -> Option<Reason> {
    let writer = image.writer_chain(image.topic(topic)?).pop()?;
    let source = image.mirrors.get(mirror)?.source_cluster_id.as_deref()?;
    (*writer.cluster_id != *source && !image.is_own_epoch(&writer)).then(|| {
        source_superseded(mirror, &format!("cluster {}", writer.cluster_id), "")
            .with_argument(ReasonArgument::Successor(writer.cluster_id.to_string()))
            .of_topic(topic)
    })
}
