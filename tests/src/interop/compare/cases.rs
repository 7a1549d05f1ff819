//! What both are asked. Groups run one after the other; topic ids are learned before each.

mod admin;
mod consumer_groups;
mod data;
pub mod groups;
mod markers;
mod metadata;
mod quotas;
mod share_delivery;
mod share_groups;
mod transaction_coordinator;

use protocol::ApiKey;

use super::{Case, raw_request};

pub fn groups() -> Vec<Vec<Case>> {
    vec![
        groups::coordinators(),
        transaction_coordinator::first_use(),
        metadata::topics(),
        data::records(),
        data::offsets(),
        metadata::answers(),
        admin::configs(),
        admin::changes(),
        quotas::changes(),
        groups::offsets(),
        groups::strangers(),
        consumer_groups::life_of_a_group(),
        share_delivery::sessions(),
        quotas::descriptions(),
        share_groups::life_of_a_group(),
        transaction_coordinator::answers(),
        markers::cases(),
    ]
}

/// Requests that only bytes can say: key, case, version, frame.
pub fn raw_requests() -> Vec<(&'static str, &'static str, i16, Vec<u8>)> {
    let acks_1 = [&[0xff, 0xff][..], &[0, 1], &[0, 0, 3, 0xe8], &[0, 0, 0, 0]].concat();
    let mut requests = Vec::new();
    for version in 0..=2 {
        // Announced, and refused.
        requests.push((
            "Produce",
            "old version",
            version,
            raw_request(ApiKey::Produce, version, &acks_1[2..]),
        ));
    }
    for extra in [3, 5000] {
        let body = [&acks_1[..], &vec![0x7f; extra]].concat();
        requests.push(("Produce", "stray bytes", 3, raw_request(ApiKey::Produce, 3, &body)));
    }
    requests.push(("Produce", "cut off", 3, raw_request(ApiKey::Produce, 3, &acks_1[..7])));
    requests.push(("Metadata", "future version", 99, raw_request(ApiKey::Metadata, 99, &[0; 8])));
    requests.push((
        "Metadata",
        "two billion topics",
        1,
        raw_request(ApiKey::Metadata, 1, &i32::MAX.to_be_bytes()),
    ));
    requests
}
