//! PURE: which pair an operator or a fence means by the name of a mirror (ADR 122).
//!
//! Two pairs can have one name, but two mirrors of one peer cannot. So the name of the peer's mirror decides first.

use common::metadata::MetadataImage;
use common::metadata::roles::SiteRole;
use protocol::mirror::roles::DescribedRole;

/// The names of one pair, from a stored or a described role.
#[derive(Clone, Copy)]
pub struct PairNames<'a> {
    first: &'a str,
    reverse: Option<&'a str>,
    peer_id: &'a str,
    remote: Option<&'a str>,
}

impl<'a> From<&'a SiteRole> for PairNames<'a> {
    fn from(role: &'a SiteRole) -> Self {
        let remote = role.pair.as_ref().and_then(|pair| pair.remote.as_deref());
        PairNames {
            first: &role.name,
            reverse: role.reverse.as_deref(),
            peer_id: &role.peer_cluster_id,
            remote,
        }
    }
}

impl<'a> From<&'a DescribedRole> for PairNames<'a> {
    fn from(role: &'a DescribedRole) -> Self {
        PairNames {
            first: role.mirror_name.as_str(),
            reverse: role.reverse_name.as_deref(),
            peer_id: role.peer_cluster_id.as_str(),
            remote: role.pair.as_ref().and_then(|pair| pair.remote_mirror.as_deref()),
        }
    }
}

impl PairNames<'_> {
    fn has_name(&self, name: &str) -> bool {
        self.first == name || self.reverse == Some(name)
    }
}

/// All pairs of one cluster.
pub struct Naming<'a>(Vec<PairNames<'a>>);

impl<'a> Naming<'a> {
    pub fn stored(image: &'a MetadataImage) -> Self {
        Naming(image.roles.own.values().map(|role| PairNames::from(&**role)).collect())
    }

    pub fn described(roles: impl IntoIterator<Item = &'a DescribedRole>) -> Self {
        Naming(roles.into_iter().map(PairNames::from).collect())
    }

    /// Whether a fence that names this cluster and this mirror belongs to the pair.
    pub fn owns_fence(&self, pair: PairNames<'_>, peer_id: &str, name: &str) -> bool {
        let is_taken = || self.0.iter().any(|other| other.peer_id == peer_id && other.remote == Some(name));
        pair.peer_id == peer_id && (pair.remote == Some(name) || (pair.has_name(name) && !is_taken()))
    }

    /// A pair without a mirror at its peer keeps its own names, because an operator has no other name for it.
    pub fn is_meant(&self, pair: PairNames<'_>, name: &str) -> bool {
        self.owns_fence(pair, pair.peer_id, name) || (pair.remote.is_none() && pair.has_name(name))
    }

    /// The name that means this pair, and as few others as possible.
    pub fn name_for(&self, pair: PairNames<'a>) -> &'a str {
        let names = [Some(pair.first), pair.remote, pair.reverse].into_iter().flatten();
        names
            .filter(|name| self.is_meant(pair, name))
            .min_by_key(|name| self.0.iter().filter(|other| self.is_meant(**other, name)).count())
            .unwrap_or(pair.first)
    }
}
