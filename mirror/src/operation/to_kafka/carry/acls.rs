//! PURE: the ACLs that differ. A mirror changes permissions at Kafka only for its own topics and groups (ADR 33).

use std::collections::BTreeSet;

use common::config::mirror::acls::MirrorAcls;
use common::config::mirror::login::UNKNOWN_USER;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Acl, Include, Origin, Pattern, Permission, ResourceType, WILDCARD};

use super::super::{Answers, Homeward, Question, Rules, Turn, answer};
use super::{Difference, Item, Left, Plan};
use crate::compatibility::access::clients::is_same_user;
use crate::compatibility::access::revocations::is_most;
use crate::reason::acl_command::removal;
use crate::reason::{Reason, ReasonCode};

/// How many ACLs of each cluster the plan names, among those that no flag would carry over.
const MOST_NAMED: usize = 100;

const NOT_CHOSEN: &str = "The mirror does not copy such ACLs";
const NOT_DELETED_HERE: &str = "It stays, because Kagami has not recorded a deletion of it";
const DELETED_AT_KAFKA: &str = "It is still in force at Kagami, and Kafka does not get it again";
const OF_OTHER_MIRROR: &str = "Another mirror has copied it from its own source";
const OWN_USER: &str = "It can change the permissions of the mirror's own user";
const TOO_WIDE: &str = "It reaches beyond the topics and groups of this switchover";
const CLOSES_RESOURCE: &str = "It would be the first ACL on its resource at Kafka. If Kafka has \
                               allow.everyone.if.no.acl.found=true, it locks out all other users";
const OPENS_RESOURCE: &str = "Its resource may then have no ACL at Kafka. If Kafka has \
                              allow.everyone.if.no.acl.found=true, that opens the resource to all users";

/// Why an ACL that Kafka lacks is not new. It is new only if an operator created it here, and Kafka never had it.
pub(super) fn why_not_new(origin: &Origin, mirror: &str) -> Option<&'static str> {
    if origin.has_mirror(mirror) {
        Some(DELETED_AT_KAFKA)
    } else {
        (!origin.operator).then_some(OF_OTHER_MIRROR)
    }
}

pub(super) fn may_concern_mirror(acl: &Acl, is_added: bool, own: &str) -> bool {
    let takes_away = is_added == (acl.permission == Permission::Deny);
    own.trim_start_matches("User:") == UNKNOWN_USER
        || (acl.principal.trim_start_matches("User:") == WILDCARD && takes_away)
        || is_same_user(&acl.principal, own)
}

/// How a plan shows an ACL that only one cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mention {
    /// The mirror's user normally gets its permissions for a failback only at Kafka.
    Omitted,
    /// No command is offered.
    Remark,
    /// It is carried over, or left with its command.
    Change,
}

/// Without a recorded deletion, an ACL that only Kafka has may have been added there after the last ACL sync.
pub(super) fn mention(acl: &Acl, is_added: bool, is_deleted_here: bool, own: &str) -> Mention {
    match (is_added || is_deleted_here, is_same_user(&acl.principal, own)) {
        (true, false) => Mention::Change,
        (false, true) => Mention::Omitted,
        _ => Mention::Remark,
    }
}

/// Kafka does not report whether a resource without an ACL is open. So a change passes only if another ACL applies to
/// all its resources, both before and after the switchover.
pub(super) fn effect_on_others(
    acl: &Acl,
    is_added: bool,
    there: &BTreeSet<Acl>,
    is_deleted_here: impl Fn(&Acl) -> bool,
) -> Option<&'static str> {
    let covers = |other: &&Acl| {
        let is_as_wide =
            acl.pattern == Pattern::Literal || other.pattern == Pattern::Prefixed || &*other.name == WILDCARD;
        other.resource_type == acl.resource_type && is_as_wide && other.fits_name(&acl.name)
    };
    let is_covered = there.iter().filter(covers).any(|other| is_added || !is_deleted_here(other));
    (!is_covered).then_some(if is_added { CLOSES_RESOURCE } else { OPENS_RESOURCE })
}

impl Homeward<'_> {
    pub(super) fn plan_acls(&self, answers: &Answers, rules: &Rules, plan: &mut Plan) -> Turn {
        let (mirror, here) = (&self.operation.mirror, &self.image.acls);
        let there = match answer(&answers.acls, || Question::Acls)? {
            Ok(there) => there,
            Err(why) => {
                let unknown = Reason::new(ReasonCode::NotChecked, format!("whether the ACLs differ: {why}"));
                plan.remarks.extend((here.count() > 0).then_some((unknown, None)));
                return Ok(());
            }
        };
        let configs = self.image.config(ConfigResourceType::Mirror, mirror);
        let include = configs.and_then(|configs| MirrorAcls::of(configs).ok()).map(|config| config.include);
        let only_here = here.iter().map(|(acl, _)| acl).filter(|acl| !there.contains(*acl));
        let only_there = there.iter().filter(|acl| here.origin(acl).is_none());
        let mut left_counts = [0, 0];
        for (acl, is_added) in only_here.map(|acl| (acl, true)).chain(only_there.map(|acl| (acl, false))) {
            let is_deleted_here = self.image.deleted_here.has_acl(mirror, acl);
            let shown = mention(acl, is_added, is_deleted_here, &rules.tools.principal);
            if shown == Mention::Omitted || !self.matters(acl) {
                continue;
            }
            let left = self.rule_against(acl, is_added, (include.as_ref(), there), answers, rules)?;
            left_counts[usize::from(is_added)] += usize::from(left.is_some());
            if left.is_some() && left_counts[usize::from(is_added)] > MOST_NAMED {
                continue;
            }
            if shown == Mention::Remark {
                let side = if is_added { "Kagami" } else { "Kafka" };
                let detail = format!("only {side} has {acl}. {}", left.unwrap_or_default());
                plan.remarks.push((Reason::new(ReasonCode::AclsDiffer, detail), None));
                continue;
            }
            if left == Some(DELETED_AT_KAFKA) {
                let detail = format!("Kafka has deleted the ACL {acl}. {DELETED_AT_KAFKA}");
                let reason = Reason::new(ReasonCode::RemovedAtSource, detail);
                plan.remarks.push((Reason { command: removal(acl), ..reason }, None));
                continue;
            }
            plan.items.push(Item {
                difference: Difference::Acl { acl: acl.clone(), is_added },
                text: format!("{} {acl}", if is_added { "add" } else { "remove" }),
                needs_consent: true,
                mirror_lacks_permission: left.is_none()
                    && !*answer(&answers.may_change_acls, || Question::MayChangeAcls)?,
                left: left.map(Left::ByRule),
            });
        }
        let revoked = plan.items.iter().filter(|item| item.left.is_none() && item.difference.is_revocation());
        let allows = there.iter().filter(|acl| acl.permission == Permission::Allow);
        plan.revokes_most = is_most(revoked.count(), allows.count());
        for (side, count) in ["Kafka", "Kagami"].into_iter().zip(left_counts).filter(|one| one.1 > MOST_NAMED)
        {
            let more = format!(
                "only {side} has {} more. To see them, list the ACLs of both clusters",
                count - MOST_NAMED
            );
            plan.remarks.push((Reason::new(ReasonCode::AclsDiffer, more), None));
        }
        Ok(())
    }

    fn matters(&self, acl: &Acl) -> bool {
        !acl.is_placeholder()
            && match acl.resource_type {
                ResourceType::Topic => self.topics().any(|topic| acl.fits_name(&topic.name)),
                ResourceType::Group | ResourceType::TransactionalId => true,
                _ => false,
            }
    }

    fn rule_against(
        &self,
        acl: &Acl,
        is_added: bool,
        (include, there): (Option<&Include>, &BTreeSet<Acl>),
        answers: &Answers,
        rules: &Rules,
    ) -> Turn<Option<&'static str>> {
        let (mirror, policy) = (&self.operation.mirror, rules.policy.as_ref());
        if is_same_user(&acl.principal, &rules.tools.principal) {
            return Ok(Some(OWN_USER));
        }
        if let Some(why) = self.image.acls.origin(acl).and_then(|origin| why_not_new(origin, mirror)) {
            return Ok(Some(why));
        }
        Ok(if !include.zip(policy).is_some_and(|(include, policy)| include.admits(acl, policy)) {
            Some(NOT_CHOSEN)
        } else if !is_added && !self.image.deleted_here.has_acl(mirror, acl) {
            Some(NOT_DELETED_HERE)
        } else if may_concern_mirror(acl, is_added, &rules.tools.principal) {
            Some(OWN_USER)
        } else if !self.stays_within_mirror(acl, answers, rules)? {
            Some(TOO_WIDE)
        } else {
            effect_on_others(acl, is_added, there, |other| self.image.deleted_here.has_acl(mirror, other))
        })
    }

    /// A prefix passes if each topic or group at Kafka that it fits belongs to this switchover.
    fn stays_within_mirror(&self, acl: &Acl, answers: &Answers, rules: &Rules) -> Turn<bool> {
        Ok(match (acl.resource_type, acl.pattern) {
            (_, Pattern::Literal) if &*acl.name == WILDCARD => false,
            (ResourceType::Topic, Pattern::Literal) => true,
            (ResourceType::Topic, Pattern::Prefixed) => {
                let moving = BTreeSet::from_iter(self.topics().map(|topic| &topic.name));
                let names = answer(&answers.topic_names, || Question::TopicNames)?;
                // Kafka creates its internal topics on first use.
                !acl.fits_name("__") && names.iter().all(|name| !acl.fits_name(name) || moving.contains(name))
            }
            (ResourceType::Group, _) if rules.groups.is_some() => {
                let sides = self.group_sides(answers, rules)?;
                let is_own = |group: &str| {
                    sides.here.contains_key(group)
                        || self.topics().any(|topic| self.image.deleted_here.has_group(topic.id, group))
                };
                (rules.chooses_group(&acl.name) || sides.here.keys().any(|group| acl.fits_name(group)))
                    && sides.at_kafka.keys().all(|group| !acl.fits_name(group) || is_own(group))
            }
            _ => false,
        })
    }
}
