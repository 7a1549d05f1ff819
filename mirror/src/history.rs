//! PURE: the history as JSON, for the command and the HTTP API.

use common::words;
use protocol::mirror::mirror_commands::HistoryEntry;
use serde_json::{Value, json};

use super::report::shown;

/// The protocol has an empty text for none.
pub fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

pub fn entry_value(told: &HistoryEntry) -> Value {
    json!({
        "number": told.number, "at": words::rfc3339(told.at_ms), "principal": &*told.principal,
        "address": given(&told.address), "console": told.from_console, "mirror": &*told.mirror_name,
        "verb": &*told.verb, "detail": given(&told.detail), "result": told.result.replace(' ', "_"),
        "first_topics": told.topics.iter().map(|topic| topic.as_str()).collect::<Vec<_>>(),
        "took_ms": (told.took_ms >= 0).then_some(told.took_ms), "missing": given(&told.missing),
        "report": given(&told.report), "peer_cluster_id": given(&told.peer_cluster_id),
        "failover_report": told.failover_report.as_ref().map(shown::as_value),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_json_of_an_entry_names_the_peer_of_a_fence() {
        for (peer, shown) in [("berlin", json!("berlin")), ("", Value::Null)] {
            let entry = HistoryEntry { peer_cluster_id: peer.into(), ..Default::default() };
            assert_eq!(entry_value(&entry).get("peer_cluster_id"), Some(&shown));
        }
    }
}
