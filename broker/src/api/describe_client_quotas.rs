//! DescribeClientQuotas (KIP-546): the entities that match a filter, with the limits that are set for them.

use std::collections::BTreeMap;

use common::metadata::MetadataImage;
use common::metadata::quotas::{Entity, Name, Quota};
use common::service::Call;
use kagami_mirror::compatibility::access::quotas::ASKER_TAG;
use protocol::ErrorCode;
use protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use super::BrokerContext;

const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// The parts that an entity must have, by their type. `None`: with any name.
type Filter<'a> = BTreeMap<&'a str, Option<Name>>;

pub async fn handle(
    call: &Call,
    _: &BrokerContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    describe(&call.image, &request)
}

pub fn describe(
    image: &MetadataImage,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let response = DescribeClientQuotasResponse::default();
    match filter(request) {
        Ok(filter) => {
            let found = image.quotas.iter().filter(|(entity, _)| matches(entity, &filter, request.strict));
            let asker =
                request.unknown_tagged_fields.get(&ASKER_TAG).and_then(|id| std::str::from_utf8(id).ok());
            let source_of = |entity: &Entity, quota: Quota| {
                image.mirrors.get(image.access.copier(entity, quota)?)?.source_cluster_id.clone()
            };
            let entries = found.map(|(entity, limits)| {
                entry(entity, limits, |quota| asker.is_some() && source_of(entity, quota).as_deref() == asker)
            });
            response.with_entries(Some(entries.collect()))
        }
        Err((code, why)) => {
            response.with_error_code(code.code()).with_error_message(Some(why.into())).with_entries(None)
        }
    }
}

fn filter(request: &DescribeClientQuotasRequest) -> Result<Filter<'_>, (ErrorCode, &'static str)> {
    let invalid = |why| Err((ErrorCode::InvalidRequest, why));
    let mut filter = Filter::new();
    for component in &request.components {
        let kind = component.entity_type.as_str();
        if ![Entity::USER, Entity::CLIENT_ID, Entity::IP].contains(&kind) {
            let code =
                if kind.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::UnsupportedVersion };
            return Err((code, "the type of an entity must be user, client-id or ip"));
        }
        let name = match (component.match_type, component._match.as_deref()) {
            (MATCH_NAME, Some(name)) => Some(match name.parse() {
                Ok(address) if kind == Entity::IP => Name::of_address(address),
                _ => Name::Given(name.into()),
            }),
            (MATCH_DEFAULT, None) => Some(Name::Default),
            (MATCH_ANY, None) => None,
            _ => return invalid("the match type must be 0 with a name, or 1 or 2 without a name"),
        };
        if filter.insert(kind, name).is_some() {
            return invalid("the filter names a type of entity more than once");
        }
    }
    if filter.len() > 1 && filter.contains_key(Entity::IP) {
        return invalid("an ip cannot be combined with a user or a client-id");
    }
    Ok(filter)
}

/// A strict filter allows no parts beside its own.
fn matches(entity: &Entity, filter: &Filter<'_>, strict: bool) -> bool {
    let fitting = entity.parts().filter(|(kind, name)| {
        filter.get(*kind).is_some_and(|wanted| wanted.as_ref().is_none_or(|wanted| wanted == *name))
    });
    fitting.count() == filter.len() && (!strict || entity.parts().count() == filter.len())
}

fn entry(
    entity: &Entity,
    limits: &BTreeMap<Quota, f64>,
    came_from_asker: impl Fn(Quota) -> bool,
) -> EntryData {
    let parts = entity.parts().map(|(kind, name)| {
        let name = name.given().map(|name| name.to_string().into());
        EntityData::default().with_entity_type(kind.into()).with_entity_name(name)
    });
    let values = limits.iter().map(|(quota, value)| {
        let mut told = ValueData::default().with_key(quota.key().into()).with_value(*value);
        if came_from_asker(*quota) {
            told.unknown_tagged_fields.insert(ASKER_TAG, bytes::Bytes::from_static(&[1]));
        }
        told
    });
    EntryData::default().with_entity(parts.collect()).with_values(values.collect())
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_client_quotas_request::ComponentData;

    use super::*;

    #[test]
    fn a_filter_finds_its_entities_or_is_refused() {
        let mut image = MetadataImage::default();
        let named = |name| Some(Name::from_wire(name));
        for (user, client_id) in
            [(named(Some("u")), None), (named(Some("u")), named(None)), (named(None), None)]
        {
            image.quotas.insert(Entity { user, client_id, ip: None }, [(Quota::RequestTime, 1.0)].into());
        }
        let (any_user, invalid) = (("user", MATCH_ANY, None), Err(ErrorCode::InvalidRequest));
        for (filter, strict, expected) in [
            (vec![], false, Ok(3)),
            (vec![], true, Ok(0)),
            (vec![any_user], true, Ok(2)),
            (vec![("user", MATCH_NAME, Some("u"))], false, Ok(2)),
            (vec![("user", MATCH_DEFAULT, None)], false, Ok(1)),
            (vec![any_user, ("client-id", MATCH_NAME, Some("c"))], false, Ok(0)),
            (vec![any_user, any_user], false, invalid),
            (vec![any_user, ("ip", MATCH_ANY, None)], false, invalid),
            (vec![("user", MATCH_NAME, None)], false, invalid),
            (vec![("user", 3, None)], false, invalid),
            (vec![("group", MATCH_ANY, None)], false, Err(ErrorCode::UnsupportedVersion)),
        ] {
            let components = filter.iter().map(|&(kind, match_type, name)| {
                let mut component =
                    ComponentData::default().with_entity_type(kind.into()).with_match_type(match_type);
                component._match = name.map(protocol::StrBytes::from_static_str);
                component
            });
            let request = DescribeClientQuotasRequest::default().with_components(components.collect());
            let response = describe(&image, &request.with_strict(strict));
            let found = response.entries.map(|entries| entries.len()).ok_or(response.error_code);
            assert_eq!(found, expected.map_err(|code| code.code()), "{filter:?}");
        }
    }
}
