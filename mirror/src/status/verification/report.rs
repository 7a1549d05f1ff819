//! PURE: what a verification adds to its result: the source's partitions, and warnings, as of a shorter retention.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use common::words;
use protocol::mirror::list_source_topics::SourceTopic;

use super::{Compared, Id};

/// For each of the `topics`, the partitions of the source.
pub fn source_partitions(listed: &[SourceTopic], topics: &BTreeSet<String>) -> Vec<Id> {
    let chosen = listed.iter().filter(|topic| topics.contains(topic.name.as_str()));
    chosen.flat_map(|topic| (0..topic.partitions).map(move |index| (topic.name.to_string(), index))).collect()
}

/// The listing needs more rights than the comparison does, so its refusal is only a warning.
pub fn unlisted_warning(why: impl Display) -> String {
    format!("it is not known whether the source has more partitions than the copy: {why}")
}

pub fn retention_warning(results: &BTreeMap<Id, Compared>) -> Option<String> {
    let shorter = results.iter().filter(|(_, compared)| compared.result.expired_here > 0);
    let shorter: BTreeSet<&str> = shorter.map(|((topic, _), _)| topic.as_str()).collect();
    (!shorter.is_empty()).then(|| {
        format!(
            "the retention here is shorter than at the source: {}. If the source is lost, its older records are lost \
             too. If you do not want that, give both sides the same retention.ms and retention.bytes. A topic without \
             these configs follows log.retention.* of its own cluster",
            words::some_of(&shorter)
        )
    })
}
