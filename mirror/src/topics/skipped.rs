//! PURE: the topics that match a mirror's patterns and have no copy. The metadata stores their names, because a
//! failover must name them also if the source is lost and each broker has restarted since.

use common::config::mirror::topics::{StandingPatterns, has_active_patterns};
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::is_valid_topic_name;
use protocol::mirror::describe_mirrors::SkippedTopic;

/// The source chooses the number of its topics.
pub const MOST_SKIPPED: usize = 100;

/// `None`: nothing is to be stored. A failover stops the patterns, and its report still needs the list.
pub fn record(image: &MetadataImage, mirror: &str, names: &[String]) -> Option<MetadataRecord> {
    let known = image.mirrors.get(mirror)?;
    let mut topics =
        Vec::from_iter(names.iter().filter(|name| is_valid_topic_name(name)).take(MOST_SKIPPED).cloned());
    topics.sort();
    let is_due = topics != known.skipped_topics && has_active_patterns(image, mirror);
    is_due.then(|| MetadataRecord::SkippedTopics { name: known.name.clone(), topics })
}

/// Without the topics that the mirror has gained since, or that its patterns no longer match.
pub fn stored(image: &MetadataImage, mirror: &str) -> Vec<String> {
    let mut names = image.mirrors.get(mirror).map(|known| known.skipped_topics.clone()).unwrap_or_default();
    names.retain(|name| {
        let copy = image.topic(name).and_then(|topic| topic.mirror.as_ref());
        copy.is_none_or(|of| *of.mirror != *mirror)
            && !image.pending_mirror_topics.contains_key(name.as_str())
    });
    if !names.is_empty() {
        let patterns = StandingPatterns::configured(image, mirror);
        names.retain(|name| patterns.as_ref().is_some_and(|patterns| patterns.fits(name)));
    }
    names
}

/// Adds the stored topics to those of which the coordinator knows the cause.
pub fn add_stored(image: &MetadataImage, mirror: &str, told: &mut Vec<SkippedTopic>) {
    for name in stored(image, mirror) {
        if told.iter().all(|topic| topic.name.as_str() != name) {
            let reason = "the mirror could not create it when it last listed the source's topics".into();
            told.push(SkippedTopic { name: name.into(), reason });
        }
    }
}
