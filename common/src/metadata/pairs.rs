//! PURE: a *pair* is a mirror and its reverse mirror at the other cluster. This cluster has one *role* for each pair,
//! such as production or standby. Unrelated mirrors can have the same name, so this file finds the role of a mirror by
//! the pair's two ends (ADR 122).

use std::sync::Arc;

use super::fields::{codes, fields};
use super::floor::PAIRS_LEVEL;
use super::image::MetadataImage;
use super::roles::{Cause, FirstSource, Role, Roles, SiteRole};
use crate::ids::MetadataOffset;

/// A name is unique only within one cluster, so a pair is known by its two ends.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorPair {
    /// Unique in this cluster. It stays when an end changes.
    pub id: Arc<str>,
    /// The mirror of this cluster, which may have been deleted.
    pub local: Option<Arc<str>>,
    /// The mirror of the cluster `SiteRole::peer_cluster_id`.
    pub remote: Option<Arc<str>>,
    pub first_source: FirstSource,
}

fields!(MirrorPair { id, local, remote, first_source });
codes!(FirstSource { 0 Unknown, 1 ThisCluster, 2 Peer });

impl MirrorPair {
    /// For a role that the next batch stores.
    pub fn begin(image: &MetadataImage, name: &str, first_source: FirstSource) -> MirrorPair {
        MirrorPair { id: id(name, image.offset.next()), first_source, ..MirrorPair::default() }
    }

    /// For a role that has only its names. The replay of an upgrade calls this, so its results must never change.
    pub fn of_names(image: &MetadataImage, role: &SiteRole, at: MetadataOffset) -> MirrorPair {
        let (name, id) = (role.name.clone(), id(&role.name, at));
        let was_only_source = role.role != Role::Standby && !role.has_taken_over() && !role.has_handed_over;
        let copies_from_peer = |mirror: &&Arc<str>| {
            image.mirrors.get(*mirror).is_some_and(|known| {
                known.source_cluster_id.as_deref().is_none_or(|source| *source == *role.peer_cluster_id)
            })
        };
        let reverse_here = role.reverse.as_ref().filter(copies_from_peer);
        let has_first_mirror = image.mirrors.contains_key(&name) || !role.has_handed_over;
        if was_only_source || reverse_here.is_some() || (role.reverse.is_some() && !has_first_mirror) {
            // This cluster has both names only if two pairs are merged.
            let has_both =
                reverse_here.is_some() && image.roles.is_merged(role) && image.mirrors.contains_key(&name);
            let first_source = if has_both { FirstSource::Unknown } else { FirstSource::ThisCluster };
            let local = role.reverse.clone();
            return MirrorPair { id, local, remote: Some(name), first_source };
        }
        let has_equal_names = role.reverse.is_none() && (role.has_handed_over || role.cause == Cause::Seal);
        let (remote, first_source) = match has_equal_names {
            true => (Some(name.clone()), FirstSource::Unknown),
            false => (role.reverse.clone(), FirstSource::Peer),
        };
        MirrorPair { id, local: Some(name), remote, first_source }
    }
}

/// No name of a mirror contains `#`.
fn id(name: &str, at: MetadataOffset) -> Arc<str> {
    format!("{name}#{}", at.0).into()
}

impl SiteRole {
    pub fn key(&self) -> &Arc<str> {
        self.pair.as_ref().map_or(&self.name, |pair| &pair.id)
    }

    pub fn first_source(&self) -> FirstSource {
        self.pair.as_ref().map_or(FirstSource::Unknown, |pair| pair.first_source)
    }

    /// The names that the pair's mirror in this cluster can have.
    pub fn local_names(&self) -> impl Iterator<Item = &str> {
        let names = match &self.pair {
            Some(pair) => [pair.local.as_deref(), None],
            None => [Some(&*self.name), self.reverse.as_deref()],
        };
        names.into_iter().flatten()
    }

    pub fn has_local(&self, mirror: &str) -> bool {
        self.local_names().any(|name| name == mirror)
    }

    pub fn leave_local(&mut self) {
        let Some(pair) = &mut self.pair else { return };
        let left = pair.local.take();
        if self.reverse == left && pair.remote != left {
            self.reverse = None;
        }
    }

    pub fn has_remote(&self, cluster_id: &str, mirror: &str) -> bool {
        *self.peer_cluster_id == *cluster_id
            && self.pair.as_ref().map_or(self.has_name(mirror), |pair| pair.remote.as_deref() == Some(mirror))
    }
}

impl Roles {
    /// The role of a mirror of this cluster. Two roles share a mirror only if their pairs are merged.
    pub fn of_local(&self, mirror: &str) -> Option<&SiteRole> {
        let all = self.own.values().map(Arc::as_ref).filter(|role| role.has_local(mirror));
        all.min_by_key(|role| *role.name != *mirror)
    }

    /// The role's mirror in this cluster is that of another pair.
    pub fn is_merged(&self, role: &SiteRole) -> bool {
        role.local_names().filter_map(|mirror| self.of_local(mirror)).any(|its| its.key() != role.key())
    }

    /// The role of a mirror of another cluster. Several copies of this cluster share a role by the mirror's name.
    pub fn of_remote(&self, cluster_id: &str, mirror: &str) -> Option<&SiteRole> {
        let all = self.own.values().map(Arc::as_ref).filter(|role| role.has_remote(cluster_id, mirror));
        all.min_by_key(|role| *role.name != *mirror)
            .or_else(|| self.begun_as(mirror, FirstSource::ThisCluster))
    }

    /// The pair whose first mirror has this name and this source.
    pub fn begun_as(&self, mirror: &str, first_source: FirstSource) -> Option<&SiteRole> {
        self.all_named(mirror).into_iter().find(|role| {
            role.pair.is_none() || (*role.name == *mirror && role.first_source().may_be(first_source))
        })
    }
}

impl MetadataImage {
    /// The batch that raises the level cannot hold records of the new level. So each node migrates the roles itself.
    pub(super) fn identify_pairs(&mut self) {
        if self.metadata_level() < PAIRS_LEVEL {
            return;
        }
        for old in self.roles.own.clone().values().filter(|role| role.pair.is_none()) {
            let pair = Some(MirrorPair::of_names(self, old, MetadataOffset::ZERO));
            let new = SiteRole { pair, ..SiteRole::clone(old) };
            self.roles.own.remove(old.key());
            self.roles.own.insert(new.key().clone(), Arc::new(new));
        }
    }
}
