//! PURE: the request versions that a source accepts, and that this cluster would refuse after a failover (ADR 156).

use std::collections::BTreeSet;

use protocol::ApiKey;

use crate::reason::{Reason, ReasonCode};

/// The first keys are those that matter most: Produce, Fetch and ListOffsets.
const NAMED: usize = 3;

/// `offered` has each API key of the source's ApiVersions, with its lowest version.
pub fn reason(offered: impl IntoIterator<Item = (i16, i16)>) -> Option<Reason> {
    let lacking = offered.into_iter().filter_map(|(code, lowest)| {
        let spec = protocol::api::spec(code)?;
        (spec.broker && lowest < spec.lowest_served_version()).then_some(spec.key)
    });
    let mut lacking = BTreeSet::from_iter(lacking);
    // Kafka 4 and Kagami announce the old versions of Produce, but refuse them. Fetch tells the truth.
    if !lacking.contains(&ApiKey::Fetch) {
        lacking.remove(&ApiKey::Produce);
    }
    let below = |key: &ApiKey| format!("{} below version {}", key.name(), key.spec().lowest_served_version());
    let named = Vec::from_iter(lacking.iter().take(NAMED).map(below)).join(", ");
    let detail = match lacking.len() {
        0 => return None,
        1..=NAMED => named,
        all => format!("{named}, and {} more", all - NAMED),
    };
    Some(Reason::new(ReasonCode::OlderRequests, detail))
}

/// The same as whole sentences, with the remedy.
pub fn unserved(offered: impl IntoIterator<Item = (i16, i16)>) -> Option<String> {
    let (versions, row) = (reason(offered)?.detail, ReasonCode::OlderRequests.row());
    let problem = "Kafka accepts old request versions that Kagami does not serve";
    Some(format!("{problem}: {versions}. {} To find such clients, {}", row.so, row.fix))
}

#[cfg(test)]
mod tests {
    use protocol::api::served_by_broker;

    use super::*;

    #[test]
    fn kafka_3_9_accepts_versions_that_this_cluster_lacks() {
        let sentence = unserved((0..=69).map(|code| (code, 0))).unwrap();
        let versions =
            "Produce below version 3, Fetch below version 4, ListOffsets below version 1, and 11 more.";
        assert!(sentence.contains(versions) && sentence.contains("name=RequestsPerSec"), "{sentence}");
    }

    #[test]
    fn kafka_4_and_kagami_accept_none() {
        let of_kagami = served_by_broker().map(|spec| (spec.key.code(), spec.advertised_min_version()));
        assert_eq!(unserved(of_kagami), None);
        let of_kafka = served_by_broker().map(|spec| (spec.key.code(), spec.min_version));
        assert_eq!(unserved(of_kafka.chain([(ApiKey::Produce.code(), 0), (999, 0)])), None);
    }

    #[test]
    fn a_removed_version_that_this_cluster_serves_is_not_named() {
        let detail = |lowest| reason([(ApiKey::OffsetCommit.code(), lowest)]).map(|reason| reason.detail);
        assert_eq!((detail(1), detail(0).as_deref()), (None, Some("OffsetCommit below version 1")));
    }
}
