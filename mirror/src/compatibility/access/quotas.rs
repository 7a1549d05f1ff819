//! PURE: the client quotas of the source: which of them a mirror copies, and which differ from this cluster's.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use common::config::mirror::quotas::{INCLUDE, QuotaFilter, copies_quotas};
use common::config::mirror::synchronous::mode_in;
use common::metadata::MetadataImage;
use common::metadata::access::{QuotaGaps, SourceQuota};
use common::metadata::quotas::{Entity, Name, Quota, QuotaLimits};
use common::metadata::synchronous::SyncMode;
use common::security::acl::Policy;
use common::words::{flag, is_invisible, number};
use protocol::messages::describe_client_quotas_response::EntryData;
use protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use super::siblings::Siblings;
use super::{Here, counted, listed, shown};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};

/// Our tagged field. In a request it names the cluster of a mirror. In the answer it marks each quota that is a copy
/// from that cluster.
pub const ASKER_TAG: i32 = 126;
/// All mirrors share this limit. With the longest names, a fifth of the room for quotas stays free for operators.
pub const MOST_COPIED: usize = 20_000;
const LONGEST_NAME_BYTES: usize = 256;
pub const MOST_CHANGES: usize = 5_000;
/// The gaps name so many quotas, and count the others.
const MOST_STORED: usize = 1_000;
const NAMED: usize = 5;
/// Kafka has no way to exempt a user from a default quota. No mirror reaches this rate at one broker.
const NO_LIMIT: f64 = 10_000_000_000.0;

/// When each copied quota was first missed at the source.
pub type Missed = BTreeMap<(Entity, Quota), i64>;

pub fn request(own_cluster_id: &str) -> DescribeClientQuotasRequest {
    DescribeClientQuotasRequest::default()
        .with_unknown_tagged_field(ASKER_TAG, own_cluster_id.to_owned().into())
}

fn has_short_names(entity: &Entity) -> bool {
    entity.parts().filter_map(|(_, name)| name.given()).all(|name| name.len() <= LONGEST_NAME_BYTES)
}

/// Whether a mirror may set and delete this quota. A source must not slow this cluster's administrators down.
pub fn admits(filter: &QuotaFilter, policy: &Policy, entity: &Entity) -> bool {
    let user = entity.user.as_ref().and_then(Name::given);
    entity.ip.is_none()
        && has_short_names(entity)
        && !user.is_some_and(|user| policy.is_super_user(&format!("User:{user}")))
        && filter.chooses(entity)
}

fn each(limits: &QuotaLimits) -> impl Iterator<Item = (&Entity, Quota, f64)> {
    limits.iter().flat_map(|(entity, limits)| limits.iter().map(move |(quota, rate)| (entity, *quota, *rate)))
}

fn limits_mirror(entity: &Entity, quota: Quota, own_user: &str) -> bool {
    let user = entity.user.as_ref().and_then(Name::given);
    quota == Quota::FetchedBytes && user.is_some_and(|user| **user == *own_user)
}

/// An operator throttles a mirror by the client ids of its fetchers. No application has such an id.
fn names_fetcher(entity: &Entity) -> bool {
    let id = entity.client_id.as_ref().and_then(Name::given);
    id.is_some_and(|id| id.starts_with("broker-") && id.contains("-mirror-"))
}

/// `None`: the entity has a part that Kagami does not know.
fn entity_of(entry: &EntryData) -> Option<Entity> {
    let mut entity = Entity::default();
    for part in &entry.entity {
        let name = Name::from_wire(part.entity_name.as_deref());
        match part.entity_type.as_str() {
            Entity::USER => entity.user = Some(name),
            Entity::CLIENT_ID => entity.client_id = Some(name),
            Entity::IP => {
                let address = part.entity_name.as_deref().and_then(|text| text.parse().ok());
                entity.ip = Some(address.map_or(name, Name::of_address));
            }
            _ => return None,
        }
    }
    (!entry.entity.is_empty()).then_some(entity)
}

#[derive(Debug, Default)]
pub struct SourceQuotas {
    limits: QuotaLimits,
    /// If the mirror copied these back, two clusters would keep a deleted quota alive for each other.
    from_here: BTreeSet<(Entity, Quota)>,
    /// Quotas of a kind that Kagami does not know.
    unknown: usize,
}

impl SourceQuotas {
    pub fn of(answer: &DescribeClientQuotasResponse) -> SourceQuotas {
        let mut all = SourceQuotas::default();
        for entry in answer.entries.iter().flatten() {
            let (entity, mut limits) = (entity_of(entry), BTreeMap::new());
            for told in &entry.values {
                let quota = Quota::ALL.into_iter().find(|quota| quota.key() == told.key.as_str());
                let (Some(entity), Some(quota), true) = (&entity, quota, told.value.is_finite()) else {
                    all.unknown += 1;
                    continue;
                };
                limits.insert(quota, told.value);
                if told.unknown_tagged_fields.contains_key(&ASKER_TAG) {
                    all.from_here.insert((entity.clone(), quota));
                }
            }
            if let Some(entity) = entity {
                all.limits.insert(entity, limits);
            }
        }
        all
    }

    /// The quotas that are meant for applications. A consumer quota of the mirror's own user throttles the network
    /// link, and would only slow a failback down. But if it lifts that user above a default, the reverse mirror needs it.
    fn of_applications(&self, own_user: &str) -> BTreeMap<(&Entity, Quota), f64> {
        let defaults = each(&self.limits).filter(|(entity, quota, _)| {
            *quota == Quota::FetchedBytes && entity.parts().all(|(_, name)| *name == Name::Default)
        });
        let lowest_default = defaults.map(|(.., rate)| rate).fold(f64::INFINITY, f64::min);
        each(&self.limits)
            .filter(|(entity, quota, rate)| {
                !limits_mirror(entity, *quota, own_user) || *rate > lowest_default
            })
            .filter(|(entity, ..)| !names_fetcher(entity))
            .map(|(entity, quota, rate)| ((entity, quota), rate))
            .collect()
    }

    /// What the mirror sets and deletes now. It deletes a copy after two listings without it, and after `delay_ms`.
    pub fn changes(
        &self,
        here: Here<'_>,
        (filter, policy): (&QuotaFilter, &Policy),
        missed: &mut Missed,
        (now_ms, delay_ms): (i64, i64),
    ) -> Vec<SourceQuota> {
        let mut wanted = self.of_applications(here.own_user());
        wanted.retain(|(entity, quota), _| {
            admits(filter, policy, entity) && !self.from_here.contains(&((*entity).clone(), *quota))
        });
        let (earlier, mut changes) = (std::mem::take(missed), Vec::new());
        let siblings = Siblings::of(here.image, here.mirror, Some(policy));
        for key in here.image.access.copied_by(here.mirror) {
            // Without its quota, a user who has moved to this cluster would fall to the default.
            let has_moved =
                key.0.user.as_ref().and_then(Name::given).is_some_and(|user| siblings.may_need_user(user));
            if has_moved || wanted.contains_key(&(&key.0, key.1)) || !admits(filter, policy, &key.0) {
                continue;
            }
            let since_ms = earlier.get(&key).copied();
            if since_ms.is_some_and(|since_ms| now_ms - since_ms >= delay_ms) {
                changes.push(SourceQuota { entity: key.0.clone(), quota: key.1, per_second: None });
            }
            missed.insert(key, since_ms.unwrap_or(now_ms));
        }
        for ((entity, quota), rate) in wanted {
            let is_own = here.image.access.copier(entity, quota) == Some(here.mirror);
            if here.image.quota(entity, quota).is_none_or(|stored| is_own && stored != rate) {
                changes.push(SourceQuota { entity: entity.clone(), quota, per_second: Some(rate) });
            }
        }
        changes.truncate(MOST_CHANGES);
        changes
    }

    pub fn gaps(&self, here: Here<'_>) -> QuotaGaps {
        let at_source = self.of_applications(here.own_user());
        let mut differing = Vec::new();
        for (&(entity, quota), &rate) in &at_source {
            if here.image.quota(entity, quota) != Some(rate) {
                differing.push(SourceQuota { entity: entity.clone(), quota, per_second: Some(rate) });
            }
        }
        for (entity, quota, _) in each(&here.image.quotas) {
            // Each site has addresses of its own.
            let is_local =
                matches!(entity.ip, Some(Name::Given(_))) || limits_mirror(entity, quota, here.own_user());
            if !is_local && !names_fetcher(entity) && !at_source.contains_key(&(entity, quota)) {
                differing.push(SourceQuota { entity: entity.clone(), quota, per_second: None });
            }
        }
        let all = differing.len() + self.unknown;
        differing.retain(|one| has_short_names(&one.entity));
        differing.truncate(MOST_STORED);
        let more = counted(all - differing.len());
        QuotaGaps { differing, more, mirror_bytes_per_second: self.of_mirror(here) }
    }

    /// The lowest consumer quota that applies to a fetcher of a synchronous mirror.
    fn of_mirror(&self, here: Here<'_>) -> Option<f64> {
        if mode_in(here.configs) == SyncMode::Off {
            return None;
        }
        let ending = format!("-mirror-{}", here.mirror);
        let named = self.limits.keys().filter_map(|entity| entity.client_id.as_ref()?.given());
        let named = named.map(|id| &**id).filter(|id| id.contains("-sync-fetcher-") && id.ends_with(&ending));
        let source = MetadataImage { quotas: self.limits.clone(), ..MetadataImage::default() };
        // The empty id stands for each fetcher that no quota names.
        let limits =
            named.chain([""]).filter_map(|id| source.client_limit(Quota::FetchedBytes, here.own_user(), id));
        limits.map(|limit| limit.per_second).reduce(f64::min).filter(|rate| *rate < NO_LIMIT)
    }
}

fn sentence(told: &SourceQuota, in_this_cluster: Option<f64>) -> String {
    let parts = told.entity.parts().map(|(kind, name)| match name.given() {
        Some(name) => format!("{kind} {}", shown(name)),
        None => format!("the default {kind}"),
    });
    let [there, here] = [told.per_second, in_this_cluster]
        .map(|rate| rate.map_or("not set".to_owned(), |rate| rate.to_string()));
    let entity = Vec::from_iter(parts).join(" with ");
    format!("{} of {entity} is {there} at the source and {here} in this cluster", told.quota.key())
}

/// No mirror copies the quota of an address, so the operator sets it.
fn of_address(told: &SourceQuota, address: &Name) -> Option<String> {
    let clients = match address.given() {
        Some(text) => format!("--ip {}", text.parse::<IpAddr>().ok()?),
        None => "--default-ip".to_owned(),
    };
    Some(format!(
        "kagami quota set {CLUSTER_FLAGS} {clients} --config {}={}",
        told.quota.key(),
        told.per_second?
    ))
}

/// Gives a copied quota the state that it has at the source. A client of this cluster may need the present value, so
/// the command only shows the change.
fn of_copy(told: &SourceQuota) -> Option<String> {
    let clients = told.entity.parts().map(|(kind, name)| match name.given() {
        Some(name) => (!name.contains(is_invisible)).then(|| flag(&format!("--{kind}"), name)),
        None => Some(format!("--default-{kind}")),
    });
    let (clients, key) = (clients.collect::<Option<Vec<_>>>()?.join(" "), told.quota.key());
    Some(match told.per_second {
        Some(rate) => format!("kagami quota set {CLUSTER_FLAGS} {clients} --config {key}={rate} --dry-run"),
        None => format!("kagami quota delete {CLUSTER_FLAGS} {clients} --config {key} --dry-run"),
    })
}

fn difference(told: &SourceQuota, here: Here<'_>) -> Reason {
    let stored = here.image.quota(&told.entity, told.quota);
    let copier = here.image.access.copier(&told.entity, told.quota);
    let command = match &told.entity.ip {
        Some(address) => of_address(told, address),
        None if copier.is_some_and(|copier| copier != here.mirror || told.per_second.is_none()) => {
            of_copy(told)
        }
        None => (stored.is_none() && !copies_quotas(here.configs)).then(|| {
            let (mirror, config) = (flag("--mirror", here.mirror), flag("--config", &format!("{INCLUDE}=*")));
            format!("kagami mirror alter {CLUSTER_FLAGS} {mirror} {config}")
        }),
    };
    Reason { command, ..Reason::new(ReasonCode::QuotasDiffer, sentence(told, stored)) }
}

pub(super) fn reasons(gaps: &QuotaGaps, here: Here<'_>) -> Vec<Reason> {
    let mut open =
        gaps.differing.iter().filter(|told| here.image.quota(&told.entity, told.quota) != told.per_second);
    let mut differing = Vec::from_iter(open.by_ref().take(NAMED).map(|told| difference(told, here)));
    let more = gaps.more.saturating_add(counted(open.count()));
    match differing.last_mut() {
        Some(last) if more > 0 => last.detail = format!("{} (and {} more)", last.detail, number(more)),
        Some(_) => {}
        None => differing
            .extend(listed(&[], 0, "", more).map(|detail| Reason::new(ReasonCode::QuotasDiffer, detail))),
    }
    let throttled =
        gaps.mirror_bytes_per_second.filter(|_| mode_in(here.configs) != SyncMode::Off).map(|rate| {
            let detail =
                format!("consumer_byte_rate is {rate} for the mirror's user {}", shown(here.own_user()));
            let command = here.tools.set_quota(here.own_user(), &format!("consumer_byte_rate={NO_LIMIT}"));
            Reason { command, ..Reason::new(ReasonCode::MirrorThrottled, detail) }
        });
    differing.into_iter().chain(throttled).collect()
}
