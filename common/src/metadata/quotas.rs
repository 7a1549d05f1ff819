//! PURE: client quotas: the entities that have a limit, and the limit that holds for a client.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::fields::{Field, FieldError, Reader, Writer, codes, fields};
use super::image::MetadataImage;
use super::record::MetadataRecord;

/// What is limited. Each limit is an amount a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quota {
    ProducedBytes,
    FetchedBytes,
    /// In hundredths of a second that a thread works for the client.
    RequestTime,
    /// Partitions created or deleted.
    Mutations,
    Connections,
}

codes!(Quota { 0 ProducedBytes, 1 FetchedBytes, 2 RequestTime, 3 Mutations, 4 Connections });

impl Quota {
    pub const ALL: [Quota; 5] =
        [Quota::ProducedBytes, Quota::FetchedBytes, Quota::RequestTime, Quota::Mutations, Quota::Connections];

    /// Kafka's name.
    pub fn key(self) -> &'static str {
        match self {
            Quota::ProducedBytes => "producer_byte_rate",
            Quota::FetchedBytes => "consumer_byte_rate",
            Quota::RequestTime => "request_percentage",
            Quota::Mutations => "controller_mutation_rate",
            Quota::Connections => "connection_creation_rate",
        }
    }
}

/// A user, a client id or an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Name {
    /// Each name that has no limit of its own.
    Default,
    Given(Arc<str>),
}

impl Name {
    /// Null stands for the default on the wire.
    pub fn from_wire(name: Option<&str>) -> Name {
        name.map_or(Name::Default, |name| Name::Given(name.into()))
    }

    pub fn given(&self) -> Option<&Arc<str>> {
        match self {
            Name::Default => None,
            Name::Given(name) => Some(name),
        }
    }

    /// An address has several spellings. The image holds this one.
    pub fn of_address(address: IpAddr) -> Name {
        Name::Given(address.to_canonical().to_string().into())
    }
}

impl Field for Name {
    fn put(&self, out: &mut Writer) {
        self.given().cloned().put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Name, FieldError> {
        Ok(<Option<Arc<str>> as Field>::take(input)?.map_or(Name::Default, Name::Given))
    }
}

/// The clients that a limit is set for. A part that is `None` does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entity {
    pub user: Option<Name>,
    pub client_id: Option<Name>,
    pub ip: Option<Name>,
}

fields!(Entity { user, client_id, ip });

impl Entity {
    pub const USER: &str = "user";
    pub const CLIENT_ID: &str = "client-id";
    pub const IP: &str = "ip";

    /// The parts that matter, each with Kafka's name of its type.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &Name)> {
        let all = [(Entity::CLIENT_ID, &self.client_id), (Entity::USER, &self.user), (Entity::IP, &self.ip)];
        all.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }
}

pub type QuotaLimits = imbl::OrdMap<Entity, BTreeMap<Quota, f64>>;

/// The limit that holds for a client.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    pub quota: Quota,
    pub per_second: f64,
    /// The clients that share the limit. Under a default, each name has the whole limit for itself.
    pub shared_by: Entity,
}

impl MetadataImage {
    /// The user decides before the client id. For each of both, a name counts before the default.
    pub fn client_limit(&self, quota: Quota, user: &str, client_id: &str) -> Option<Limit> {
        let (user, client_id) = (Name::Given(user.into()), Name::Given(client_id.into()));
        for by_user in [Some(&user), Some(&Name::Default), None] {
            for by_client in [Some(&client_id), Some(&Name::Default), None] {
                let entity = Entity { user: by_user.cloned(), client_id: by_client.cloned(), ip: None };
                if let Some(per_second) = self.quota(&entity, quota) {
                    let (user, client_id) =
                        (by_user.map(|_| user.clone()), by_client.map(|_| client_id.clone()));
                    return Some(Limit {
                        quota,
                        per_second,
                        shared_by: Entity { user, client_id, ip: None },
                    });
                }
            }
        }
        None
    }

    pub fn connection_limit(&self, address: IpAddr) -> Option<Limit> {
        let of = |name| Entity { ip: Some(name), ..Entity::default() };
        let (quota, shared_by) = (Quota::Connections, of(Name::of_address(address)));
        let per_second = self.quota(&shared_by, quota).or_else(|| self.quota(&of(Name::Default), quota))?;
        Some(Limit { quota, per_second, shared_by })
    }

    /// What is set for exactly this entity.
    pub fn quota(&self, entity: &Entity, quota: Quota) -> Option<f64> {
        self.quotas.get(entity)?.get(&quota).copied()
    }

    pub(super) fn set_quota(&mut self, entity: &Entity, quota: Quota, per_second: Option<f64>) {
        self.access.set_copier(entity, quota, None);
        let mut limits = self.quotas.remove(entity).unwrap_or_default();
        match per_second {
            Some(per_second) => limits.insert(quota, per_second),
            None => limits.remove(&quota),
        };
        if !limits.is_empty() {
            self.quotas.insert(entity.clone(), limits);
        }
    }
}

pub(super) fn restate(quotas: &QuotaLimits, out: &mut impl Extend<MetadataRecord>) {
    for (entity, limits) in quotas {
        out.extend(limits.iter().map(|(quota, per_second)| MetadataRecord::ClientQuota {
            entity: entity.clone(),
            quota: *quota,
            per_second: Some(*per_second),
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::snapshot;

    /// `*` is the default, and an empty text is a part that does not matter.
    fn entity((user, client_id): (&str, &str)) -> Entity {
        let name =
            |text: &str| (!text.is_empty()).then(|| Name::from_wire(Some(text).filter(|text| *text != "*")));
        Entity { user: name(user), client_id: name(client_id), ip: None }
    }

    #[test]
    fn the_most_exact_entity_counts_also_after_a_snapshot() {
        let order =
            [("u", "c"), ("u", "*"), ("u", ""), ("*", "c"), ("*", "*"), ("*", ""), ("", "c"), ("", "*")];
        let quota = Quota::ProducedBytes;
        let mut image = MetadataImage::default();
        for (rank, names) in (1_u8..).zip(order) {
            image.set_quota(&entity(names), quota, Some(rank.into()));
        }
        let mut image = snapshot::read(&snapshot::write(&image)).unwrap();
        assert_eq!(image.client_limit(Quota::FetchedBytes, "u", "c"), None);
        for (rank, names) in (1_u8..).zip(order) {
            let shared_by = entity((&names.0.replace('*', "u"), &names.1.replace('*', "c")));
            assert_eq!(
                image.client_limit(quota, "u", "c"),
                Some(Limit { quota, per_second: rank.into(), shared_by })
            );
            image.set_quota(&entity(names), quota, None);
        }
        assert!(image.quotas.is_empty());
    }
}
