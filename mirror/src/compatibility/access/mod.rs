//! PURE: whether the applications of the source could authenticate and work in this cluster (ADR 93).
//!
//! A *survey* asks the source while it answers, and keeps the *gaps*: what its clients rely on, and this cluster lacks.
//! The *readiness check*, which tells an operator whether a failover would work, compares the gaps with the present
//! metadata. So a gap closes at once, and without the source.
//!
//! - `users` finds missing SCRAM users, and `mechanisms` reads which SASL mechanisms the source offers. `clients`
//!   compares what each principal could do at both clusters, by their ACLs and by their `admission`: listeners and
//!   super users.
//! - `rules` is about the clients that need no ACL at the source. `listeners` compares the security protocols, and
//!   `skipped_acls` names the ACLs that no mirror copies.
//! - `quotas` copies and compares client quotas. `own` reports the permissions that the mirror's own user lacks.
//! - `siblings` decides on the ACLs, users and quotas that several mirrors of one source share.
//! - `revocations` finds the ACLs that the source has deleted, and that a change of sides removes here.
//!
//! This file turns the gaps into reasons. It also reports that the source hides its users or quotas.

pub mod admission;
pub mod clients;
pub mod listeners;
pub mod mechanisms;
pub mod own;
pub mod quotas;
pub mod revocations;
pub mod rules;
pub mod siblings;
pub mod skipped_acls;
#[cfg(test)]
mod tests;
pub mod users;

use std::collections::BTreeSet;

use common::metadata::MetadataImage;
use common::metadata::access::{AccessGaps, ClientGap, GapCause, Hidden};
use common::metadata::image::ConfigMap;
use common::security::acl::{Operation, Resource};
use common::security::sasl::Mechanism;
use common::words::{is_invisible, number};

use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode};

/// A reason names so many users or groups.
pub const NAMED: usize = 10;
/// The source chooses the length of its names.
const SHOWN_CHARACTERS: usize = 80;

/// This cluster, as one mirror sees it.
#[derive(Clone, Copy)]
pub struct Here<'a> {
    pub image: &'a MetadataImage,
    pub mirror: &'a str,
    /// The mirror's configs. They may be sealed.
    pub configs: &'a ConfigMap,
    /// By any listener of this broker.
    pub offered: &'a [Mechanism],
    /// Has the mirror's user at the source.
    pub tools: &'a KafkaTools,
}

impl Here<'_> {
    fn own_user(&self) -> &str {
        self.tools.principal.strip_prefix("User:").unwrap_or_default()
    }
}

pub fn offers_scram(offered: &[Mechanism]) -> bool {
    offered.iter().any(|mechanism| mechanism.scram_hash().is_some())
}

pub fn shown(name: &str) -> String {
    pasteable(&String::from_iter(name.chars().take(SHOWN_CHARACTERS)))
}

/// For a name or a value that an operator copies from a finding. It is whole, because a part of it would be wrong.
pub fn pasteable(text: &str) -> String {
    text.replace(is_invisible, "?")
}

/// A count for a record.
pub fn counted(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// The first few of `items`, and the number of the others. `None`: there are none.
fn listed(items: &[String], most: usize, separator: &str, more: u32) -> Option<String> {
    let first = items[..items.len().min(most)].join(separator);
    match (first.is_empty(), more.saturating_add(counted(items.len().saturating_sub(most)))) {
        (true, 0) => None,
        (true, more) => Some(format!("{} that are not listed", number(more))),
        (false, 0) => Some(first),
        (false, more) => Some(format!("{first} and {} more", number(more))),
    }
}

/// For a mirror that copies topics.
pub fn reasons(gaps: &AccessGaps, here: Here<'_>) -> Vec<Reason> {
    // With SCRAM in this cluster, a doubt about such a user comes from its ACLs on groups.
    let lacks_mechanism =
        |gap: &&ClientGap| gap.cause == GapCause::ScramUser && (gap.is_proven || !offers_scram(here.offered));
    let (of_scram, of_clients): (Vec<&ClientGap>, Vec<&ClientGap>) =
        clients::remaining(&gaps.clients, here).into_iter().partition(lacks_mechanism);
    // A missing super user gets one finding, and not two.
    let doubted = of_clients.iter().filter(|gap| gap.cause == GapCause::ScramUser);
    let doubted = BTreeSet::from_iter(doubted.filter_map(|gap| gap.principal.strip_prefix("User:")));
    let mut of_users = gaps.users.clone();
    of_users.missing.retain(|user| user.is_needed || !doubted.contains(&*user.name));
    let mut reasons = users::reasons(&of_users, here);
    reasons.extend(clients::at_standby(&of_clients));
    reasons.extend(quotas::reasons(&gaps.quotas, here));
    reasons.extend(of_mechanisms(gaps, &of_scram, here));
    let features = &gaps.features;
    let groups = listed(&features.streams_groups, NAMED, ", ", features.more_streams_groups);
    reasons.extend(groups.map(|groups| Reason::new(ReasonCode::StreamsGroups, groups)));
    reasons.extend(features.issues_tokens.then(|| Reason::new(ReasonCode::DelegationTokens, "")));
    reasons.extend(of_hidden(gaps, here));
    reasons.extend(own::reasons(&gaps.own, here));
    reasons
}

/// After a failover there is nothing left to be ready for, but an application still needs its user.
pub fn reasons_after_failover(gaps: &AccessGaps, here: Here<'_>) -> Vec<Reason> {
    let missing =
        users::reasons(&gaps.users, here).into_iter().filter(|it| it.code == ReasonCode::UsersMissing);
    missing.map(|reason| Reason::new(ReasonCode::UsersDiffer, reason.detail)).collect()
}

fn of_mechanisms(gaps: &AccessGaps, of_scram: &[&ClientGap], here: Here<'_>) -> Option<Reason> {
    let of_users = gaps.users.unoffered.iter().map(|hash| hash.mechanism().name().to_owned());
    let mut names = BTreeSet::from_iter(gaps.features.mechanisms.iter().cloned().chain(of_users));
    names.retain(|name| !here.offered.iter().any(|offered| offered.name() == name.as_str()));
    let mut detail = listed(&Vec::from_iter(names), NAMED, ", ", 0)?;
    let users = Vec::from_iter(of_scram.iter().map(|gap| pasteable(&gap.principal)));
    if let Some(users) = listed(&users, NAMED, ", ", 0).filter(|_| !offers_scram(here.offered)) {
        detail = format!("{detail}. These SCRAM users may use a mirrored topic: {users}");
    }
    Some(Reason::new(ReasonCode::MechanismMissing, detail))
}

/// At most one reason for the permissions, whatever they hide.
fn of_hidden(gaps: &AccessGaps, here: Here<'_>) -> Vec<Reason> {
    let denied = [
        (gaps.users_hidden, Operation::Describe, "users"),
        (gaps.quotas_hidden, Operation::DescribeConfigs, "quotas"),
    ];
    let denied = denied.into_iter().find(|(hidden, ..)| *hidden == Some(Hidden::Denied));
    let denied = denied.map(|(_, operation, what)| {
        let detail = format!("its user needs {} on the source cluster to list {what}", operation.name());
        let command = here.tools.grant(operation, Resource::Cluster);
        Reason { command, ..Reason::new(ReasonCode::SourceAccessHidden, detail) }
    });
    let untold = [
        (gaps.users_hidden.filter(|_| offers_scram(here.offered)), "SCRAM users"),
        (gaps.quotas_hidden, "client quotas"),
    ];
    let untold = untold.into_iter().filter(|(hidden, _)| *hidden == Some(Hidden::Untold));
    let untold = Vec::from_iter(untold.map(|(_, what)| what)).join(" and ");
    let untold = (!untold.is_empty()).then(|| {
        Reason::new(ReasonCode::NotChecked, format!("{untold}, because the source cannot list them"))
    });
    denied.into_iter().chain(untold).collect()
}
