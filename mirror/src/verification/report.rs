//! PURE: the end of a comparison, for the command and the HTTP API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use common::words;
use protocol::mirror::list_source_topics::SourceTopic;
use serde_json::{Value, json};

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

pub fn row_value((topic, partition): &Id, compared: &Compared) -> Value {
    // Scripts compare `result` with these two words, and the ordinary lag must not disturb these scripts.
    let word = if compared.is_equal() { "equal" } else { "DIFFERENT" };
    let (whole, (from, to)) = (&compared.result, compared.span());
    let (count, known) = (|count| compared.known(count), |offsets: i64| (offsets >= 0).then_some(offsets));
    json!({
        "topic": topic, "partition": partition, "from": from, "to": to, "equal": count(whole.equal),
        "compacted": count(whole.compacted), "differing": count(whole.differing),
        "missing": count(compared.missing()), "missing_at_start": count(whole.missing_at_start),
        "first_difference": whole.first_difference, "result": compared.failure.as_deref().unwrap_or(word),
        "not_compared_at_source": known(whole.not_compared_at_source),
        "not_compared_here": known(whole.not_compared_here), "expired_here": count(whole.expired_here),
        "before_start_point": count(whole.before_start_point),
    })
}
