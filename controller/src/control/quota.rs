//! PURE: AlterClientQuotas. Each entry of a request is carried out whole or not at all.

use std::collections::{BTreeMap, BTreeSet};

use common::metadata::quotas::{Entity, Name, Quota};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;
use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntryData, OpData};

use super::config::AlterResults;
use super::limits::{LONGEST_NAME, Room, check_items};
use super::result::{ControlError, ControllerResult, refuse};

pub fn alter(image: &MetadataImage, request: &AlterClientQuotasRequest) -> ControllerResult<AlterResults> {
    if let Err(refusal) = check_items(request.entries.len()) {
        return ControllerResult::unchanged(vec![Err(refusal); request.entries.len()]);
    }
    let entities: Vec<_> = request.entries.iter().map(entity).collect();
    let mut times: BTreeMap<&Entity, usize> = BTreeMap::new();
    for entity in entities.iter().flatten() {
        *times.entry(entity).or_default() += 1;
    }
    let (mut records, mut room) = (Vec::new(), Room::default());
    let results = request.entries.iter().zip(&entities).map(|(entry, entity)| {
        let entity = entity.as_ref().map_err(ControlError::clone)?;
        if times.get(entity) != Some(&1) {
            return invalid("the request names this entity more than once");
        }
        let changed = changes(image, entity, &entry.ops)?;
        if !changed.is_empty() {
            room.take_for_quota(image, entity)?;
        }
        records.extend(changed);
        Ok(())
    });
    let results = results.collect();
    if request.validate_only {
        records.clear();
    }
    ControllerResult::new(records, results)
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ControlError> {
    refuse(ErrorCode::InvalidRequest, message.into())
}

fn entity(entry: &EntryData) -> Result<Entity, ControlError> {
    let mut entity = Entity::default();
    for part in &entry.entity {
        let (kind, name) = (part.entity_type.as_str(), part.entity_name.as_deref());
        let place = match kind {
            Entity::USER => &mut entity.user,
            Entity::CLIENT_ID => &mut entity.client_id,
            Entity::IP => &mut entity.ip,
            _ => return invalid("the type of an entity must be user, client-id or ip"),
        };
        if name.is_some_and(|name| name.is_empty() || name.len() > LONGEST_NAME) {
            return invalid(format!("the name of the {kind} must have 1 to {LONGEST_NAME} bytes"));
        }
        if place.replace(Name::from_wire(name)).is_some() {
            return invalid(format!("the entity has more than one {kind}"));
        }
    }
    if let Some(Name::Given(text)) = &entity.ip {
        let Ok(address) = text.parse() else { return invalid("an ip must be an IPv4 or IPv6 address") };
        entity.ip = Some(Name::of_address(address));
    }
    match entry.entity.len() {
        0 => invalid("the entity must name a user, a client-id or an ip"),
        2.. if entity.ip.is_some() => invalid("an ip cannot be combined with a user or a client-id"),
        _ => Ok(entity),
    }
}

fn changes(
    image: &MetadataImage,
    entity: &Entity,
    ops: &[OpData],
) -> Result<Vec<MetadataRecord>, ControlError> {
    let allowed =
        || Quota::ALL.into_iter().filter(|quota| (*quota == Quota::Connections) == entity.ip.is_some());
    let (mut seen, mut records) = (BTreeSet::new(), Vec::new());
    for op in ops {
        let key = op.key.as_str();
        if !seen.insert(key) {
            return invalid(format!("the entry names {key:.100} more than once"));
        }
        let quota = match allowed().find(|quota| quota.key() == key) {
            Some(quota) => quota,
            None if op.remove => continue,
            None => {
                let keys: Vec<&str> = allowed().map(Quota::key).collect();
                return invalid(format!("this entity has no quota {key:.100}; it has {}", keys.join(", ")));
            }
        };
        let per_second = (!op.remove).then(|| checked(quota, op.value)).transpose()?;
        // The record makes a copied quota the operator's, also if its value stays.
        if image.quota(entity, quota) != per_second || image.access.copier(entity, quota).is_some() {
            records.push(MetadataRecord::ClientQuota { entity: entity.clone(), quota, per_second });
        }
    }
    Ok(records)
}

/// Whether a client could set this quota for a user or a client id.
pub(super) fn is_valid(entity: &Entity, quota: Quota, per_second: Option<f64>) -> bool {
    entity.parts().all(|(_, name)| name.given().is_none_or(|name| !name.is_empty()))
        && quota != Quota::Connections
        && per_second.is_none_or(|value| checked(quota, value).is_ok())
}

fn checked(quota: Quota, value: f64) -> Result<f64, ControlError> {
    let largest = match quota {
        Quota::RequestTime | Quota::Mutations if value > 0.0 && value.is_finite() => return Ok(value),
        Quota::RequestTime | Quota::Mutations => {
            return invalid(format!("{} must be a number above 0", quota.key()));
        }
        Quota::ProducedBytes | Quota::FetchedBytes => i64::MAX,
        Quota::Connections => i32::MAX.into(),
    };
    if (1.0..=largest as f64).contains(&value) && value.fract() == 0.0 {
        return Ok(value);
    }
    invalid(format!("{} must be a whole number from 1 to {largest}", quota.key()))
}

#[cfg(test)]
mod tests {
    use protocol::messages::alter_client_quotas_request::EntityData;

    use super::*;
    use crate::control::testing::replay;

    fn entry(parts: &[(&'static str, &'static str)], ops: &[(&'static str, f64)]) -> EntryData {
        let parts = parts.iter().map(|&(kind, name)| {
            EntityData::default().with_entity_type(kind.into()).with_entity_name(Some(name.into()))
        });
        let ops = ops.iter().map(|&(key, value)| OpData::default().with_key(key.into()).with_value(value));
        EntryData::default().with_entity(parts.collect()).with_ops(ops.collect())
    }

    #[test]
    fn a_bad_entry_changes_nothing_and_does_not_hinder_a_good_entry() {
        let (user, ip, bytes) = (("user", "u"), ("ip", "::1"), ("producer_byte_rate", 5.0));
        let good = entry(&[("client-id", "c")], &[bytes]);
        for bad in [
            vec![entry(&[], &[bytes])],
            vec![entry(&[("group", "g")], &[bytes])],
            vec![entry(&[("user", "")], &[bytes])],
            vec![entry(&[user, user], &[bytes])],
            vec![entry(&[user, ip], &[])],
            vec![entry(&[("ip", "a host")], &[])],
            vec![entry(&[ip], &[bytes])],
            vec![entry(&[ip], &[("connection_creation_rate", 3e9)])],
            vec![entry(&[user], &[("connection_creation_rate", 1.0)])],
            vec![entry(&[user], &[bytes, bytes])],
            vec![entry(&[user], &[bytes, ("consumer_byte_rate", 1.5)])],
            vec![entry(&[user], &[("consumer_byte_rate", 0.0)])],
            vec![entry(&[user], &[("request_percentage", f64::NAN)])],
            vec![entry(&[user], &[("controller_mutation_rate", f64::INFINITY)])],
            vec![entry(&[user], &[bytes]); 2],
        ] {
            let request =
                AlterClientQuotasRequest::default().with_entries([vec![good.clone()], bad].concat());
            let result = alter(&MetadataImage::default(), &request);
            assert_eq!((result.records.len(), result.response[0].is_ok()), (1, true), "{request:?}");
            assert_eq!(result.response[1].as_ref().unwrap_err().code, ErrorCode::InvalidRequest);
        }
    }

    #[test]
    fn an_address_is_found_in_any_spelling_and_a_repeated_request_writes_nothing() {
        let mut image = MetadataImage::default();
        let entry = entry(&[("ip", "::FFFF:10.0.0.1")], &[("connection_creation_rate", 3.0)]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        assert_eq!(alter(&image, &request.clone().with_validate_only(true)).records, vec![]);
        let records = alter(&image, &request).records;
        replay(&mut image, records);
        assert_eq!(image.connection_limit([10, 0, 0, 1].into()).map(|limit| limit.per_second), Some(3.0));
        assert_eq!(alter(&image, &request).records, vec![]);
    }
}
