//! PURE: this cluster's *role* for each mirror, and the roles that its sources report, so that two sites do not both
//! act as production (ADR 89). A role is production, standby, or superseded after a *notice* that the other site has
//! taken over. The *generation* rises with each take-over. `kagami_mirror::sides::role` decides the changes.

use std::sync::Arc;

use protocol::mirror::roles::Successor;
pub use protocol::mirror::roles::{
    FirstSource, HeardRole, PeerKind, PeerListener, Role, RoleAnswer, RoleChange,
};

use super::fields::{codes, fields};
use super::pairs::MirrorPair;
use super::record::MetadataRecord;
use crate::ids::{MetadataOffset, TopicId};

/// How a site has come to its role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cause {
    /// It has not changed sides.
    #[default]
    First,
    /// Production: by a failover or a switchover.
    TakeOver,
    /// Production again: a fence was lifted, or a notice was withdrawn or overruled.
    Return,
    /// Standby: the fence of a switchover is permanent.
    Seal,
    /// Standby: topics that were written here are copies now.
    Copy,
    /// Superseded.
    Notice,
}

/// For one mirror and its reverse mirror. It outlives both.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SiteRole {
    /// The first mirror. Permissions, listeners and people know the pair by this name, but it need not be unique.
    pub name: Arc<str>,
    /// The mirror of the other direction, if it has another name.
    pub reverse: Option<Arc<str>>,
    pub role: Role,
    pub cause: Cause,
    pub generation: i64,
    /// The batch of the last change of sides.
    pub since: MetadataOffset,
    /// Empty: not known yet.
    pub peer_cluster_id: Arc<str>,
    /// After a take-over: the old source has become the standby.
    pub has_failed_back: bool,
    /// This site has once become a copy by a switchover or a failback, and not only by an undo.
    pub has_handed_over: bool,
    /// A broker that registered before this batch need not wait after its start.
    pub confirmed_at: MetadataOffset,
    /// A site whose notice has lost, and that has not given up its claim.
    pub rival: Option<Arc<str>>,
    /// The notice that has led to the role `Superseded`.
    pub notice: Option<Notice>,
    /// Before its present cause this site took over, and it has not become a copy since.
    pub took_over_earlier: bool,
    /// `None` below metadata level 5. Each of the two names then counts at both sites.
    pub pair: Option<MirrorPair>,
    /// This cluster was rebuilt from a restore point, and an operator has made it production since (ADR 134).
    pub is_affirmed: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Notice {
    /// A broker of the sender.
    pub address: Arc<str>,
    /// This site was production, and the sender has no open bootstrap listener yet.
    pub keeps_listener: bool,
    /// The topics here that the sender has taken over. `None`: it has not named them yet.
    pub topics: Option<Arc<Vec<TopicId>>>,
}

fields!(SiteRole {
    name,
    reverse,
    role,
    cause,
    generation,
    since,
    peer_cluster_id,
    has_failed_back,
    has_handed_over,
    confirmed_at,
    rival,
    notice,
    took_over_earlier,
    @5 pair,
    @5 is_affirmed
});
fields!(Notice { address, keeps_listener, topics });
fields!(HeardRole { answer, asked_since, highest_generation, successor });
fields!(RoleAnswer {
    cluster_id,
    kind,
    mirror_name,
    role,
    is_stored,
    generation,
    peer_cluster_id,
    rival_cluster_id,
    may_alter,
    wants_topics,
    listener,
    lacks_alter_configs,
    @5 partner
});
fields!(Successor { cluster_id, address, topics });
codes!(Role { 0 Standby, 1 Production, 2 Superseded });
codes!(Cause { 0 First, 1 TakeOver, 2 Return, 3 Seal, 4 Copy, 5 Notice });
codes!(PeerKind { 0 KeepsRoles, 1 Older, 2 Kafka });
codes!(PeerListener { 0 Absent, 1 Follows, 2 OtherName, 3 NotTold });
codes!(RoleChange { 0 Untold, 1 Stays, 2 Moves });

impl SiteRole {
    pub fn has_name(&self, mirror: &str) -> bool {
        *self.name == *mirror || self.reverse.as_deref() == Some(mirror)
    }

    /// Also if a fence or a notice has come in between.
    pub fn has_taken_over(&self) -> bool {
        self.cause == Cause::TakeOver || self.took_over_earlier
    }

    pub fn record(self) -> MetadataRecord {
        MetadataRecord::SiteRole { name: self.key().clone(), role: Some(Arc::new(self)) }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Roles {
    /// By `SiteRole::key`.
    pub own: imbl::OrdMap<Arc<str>, Arc<SiteRole>>,
    /// By the mirror here that has asked. An entry ends with that mirror.
    pub heard: imbl::OrdMap<Arc<str>, Arc<HeardRole>>,
}

impl Roles {
    /// The pairs that have this name in either direction. Those whose first mirror has it come first.
    pub fn all_named(&self, mirror: &str) -> Vec<&SiteRole> {
        let mut all = Vec::from_iter(self.own.values().map(Arc::as_ref).filter(|role| role.has_name(mirror)));
        all.sort_by_key(|role| *role.name != *mirror);
        all
    }

    pub fn named(&self, mirror: &str) -> Option<&SiteRole> {
        self.all_named(mirror).first().copied()
    }

    pub(super) fn set(&mut self, name: &Arc<str>, role: Option<&Arc<SiteRole>>) {
        match role {
            Some(role) => self.own.insert(name.clone(), role.clone()),
            None => self.own.remove(name),
        };
    }

    pub(super) fn set_heard(&mut self, mirror: &Arc<str>, heard: Option<&Arc<HeardRole>>) {
        match heard {
            Some(heard) => self.heard.insert(mirror.clone(), heard.clone()),
            None => self.heard.remove(mirror),
        };
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        let Roles { own, heard } = self;
        out.extend(
            own.iter().map(|(name, role)| MetadataRecord::SiteRole {
                name: name.clone(),
                role: Some(role.clone()),
            }),
        );
        out.extend(heard.iter().map(|(mirror, heard)| MetadataRecord::HeardRole {
            mirror: mirror.clone(),
            heard: Some(heard.clone()),
        }));
    }
}
