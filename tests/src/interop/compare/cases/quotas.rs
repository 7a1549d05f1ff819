//! Client quotas and the configs of groups. No quota here holds for the client that compares.

use protocol::ApiKey;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::*;

use super::admin::{SET, alter, changed, described};
use crate::client::text;
use crate::interop::compare::{Case, all, case};

const GROUP: i8 = 32;
const ALICE: &[(&str, &str)] = &[("user", "alice")];
const BYTES: &str = "producer_byte_rate";

fn set(name: &'static str, entity: &'static [(&str, &str)], key: &'static str, value: f64) -> Case {
    case(name, all(ApiKey::AlterClientQuotas), move |_, _| {
        let parts = entity.iter();
        let parts = parts.map(|(kind, name)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(Some(text(name)))
        });
        let op = OpData::default().with_key(text(key)).with_value(value);
        let entry = EntryData::default().with_entity(parts.collect()).with_ops(vec![op]);
        AlterClientQuotasRequest::default().with_entries(vec![entry])
    })
}

fn find(name: &'static str, kind: &'static str, match_type: i8, wanted: Option<&'static str>) -> Case {
    case(name, all(ApiKey::DescribeClientQuotas), move |_, _| {
        let mut component = ComponentData::default().with_entity_type(text(kind)).with_match_type(match_type);
        component._match = wanted.map(text);
        DescribeClientQuotasRequest::default().with_components(vec![component])
    })
}

fn configure(name: &'static str, group: &'static str, key: &'static str, value: &'static str) -> Case {
    alter(name, move || vec![changed(GROUP, group, &[(key, SET, Some(value))])])
}

pub fn changes() -> Vec<Case> {
    vec![
        set("a user", ALICE, BYTES, 1024.0),
        configure("a group", "tuned", "consumer.session.timeout.ms", "50000"),
        configure("a share group", "tuned", "share.auto.offset.reset", "by_duration:PT1H"),
        set("a fraction", ALICE, BYTES, 1.5),
        set("zero", ALICE, BYTES, 0.0),
        set("an unknown key", ALICE, "speed", 1.0),
        set("no entity", &[], BYTES, 1.0),
        set("an empty name", &[("client-id", "")], BYTES, 1.0),
        set("an unknown type", &[("group", "g")], BYTES, 1.0),
        set("bytes of an address", &[("ip", "192.0.2.1")], BYTES, 1.0),
        configure("a group out of bounds", "tuned", "consumer.session.timeout.ms", "1"),
        configure("a group with an unknown key", "tuned", "speed", "1"),
        configure("a group with a bad duration", "tuned", "share.auto.offset.reset", "by_duration:1h"),
        configure("a group without a name", "", "share.auto.offset.reset", "latest"),
    ]
}

pub fn descriptions() -> Vec<Case> {
    const KEYS: [&str; 4] = [
        "consumer.session.timeout.ms",
        "share.auto.offset.reset",
        "share.delivery.count.limit",
        "share.isolation.level",
    ];
    vec![
        find("a user", "user", 0, Some("alice")),
        find("the default user", "user", 1, None),
        find("any user", "user", 2, None),
        find("no name", "user", 0, None),
        find("an unknown type", "group", 2, None),
        case("a group", all(ApiKey::DescribeConfigs), |_, _| {
            let resources = vec![described(GROUP, "tuned", &KEYS)];
            DescribeConfigsRequest::default().with_resources(resources).with_include_synonyms(true)
        }),
    ]
}
