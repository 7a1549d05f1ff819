//! PURE: which ACLs the target gets, and when (ADR 181).
//!
//! Kafka may let everybody into a topic that no ACL covers. So before its first record, a topic gets the point's ACLs
//! for it. They are literal ones, because the first ACL for a prefix would lock the users of other topics out. For the
//! time of the restore, the topic also gets an ALLOW for the restoring user, which is *lent*.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use common::security::acl::restored::{OpensWider, Original};
use common::security::acl::{
    Acl, Acls, Asker, EVERYBODY, Filter, Operation, Pattern, Permission, Policy, Resource, ResourceType, Rule,
};
use common::words::some_of;
use protocol::ApiKey;

use super::backup::{Backup, Choice, SavedTopic};
use super::plan::Target;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum AclMode {
    #[default]
    Closing,
    /// Version 0.7.0 or an earlier one has begun the restore.
    OnlyLast,
    Off,
}

/// Each list has only what the target lacks.
#[derive(Default)]
pub struct AclPlan {
    pub lent: Vec<Acl>,
    pub first: Vec<Acl>,
    /// For the groups that the last ACLs close, in case the restore must be repeated.
    pub lent_last: Vec<Acl>,
    pub last: Vec<Acl>,
    /// They can lock this user out, so they wait until nothing else is missing.
    pub very_last: Vec<Acl>,
    /// Literal ACLs that become redundant with the last ones. They would outlast a later revocation.
    pub stand_ins: Vec<Acl>,
    /// They could lock others out, or this user may not add them.
    pub printed: Vec<Acl>,
    /// The target gets all ACLs of the point, and not only those that close its topics.
    pub adds_all: bool,
    pub obstacles: Vec<String>,
}

pub fn on_resource(acls: &Acls, kind: ResourceType, name: &str) -> Vec<Acl> {
    let filter = Filter { resource_type: Some(kind), name: Some(name.into()), ..Filter::default() };
    filter.candidates(acls).cloned().collect()
}

fn on_topic(acls: &Acls, name: &str) -> Vec<Acl> {
    on_resource(acls, ResourceType::Topic, name)
}

fn literal(acl: &Acl, name: &str) -> Acl {
    Acl { name: name.into(), pattern: Pattern::Literal, ..acl.clone() }
}

fn covers(acl: &Acl, name: &str) -> bool {
    acl.resource_type == ResourceType::Topic && acl.fits_name(name)
}

struct Planner<'a> {
    backup: &'a Backup,
    target: &'a Target,
    /// Empty if the target does not list them.
    present: &'a Acls,
    plan: AclPlan,
    /// By cause: the topics that cannot be closed.
    open: BTreeMap<String, Vec<&'a str>>,
}

impl AclPlan {
    pub fn of(backup: &Backup, target: &Target, choice: &Choice) -> AclPlan {
        let none = Acls::default();
        let present = target.acls.as_ref().unwrap_or(&none);
        let mut planner =
            Planner { backup, target, present, plan: AclPlan::default(), open: BTreeMap::new() };
        if target.acl_mode == AclMode::Closing {
            for (saved, there) in backup.topics.iter().zip(&target.topics) {
                planner.close(saved, there.begun.is_some());
            }
            // An earlier restore has closed them to this user, who must see whether they still have their records.
            for name in backup.skipped.iter().filter(|name| !target.topic_ids.contains_key(*name)) {
                planner.lend(name);
            }
        }
        if target.has_authorizer {
            planner.place_the_rest(choice);
        }
        let line = |(cause, names): (String, Vec<&str>)| {
            format!(
                "These topics may be more open than at the source, because {cause}: {}. To go on without ACLs, add \
                 --no-acls.",
                some_of(names)
            )
        };
        AclPlan { obstacles: planner.open.into_iter().map(line).collect(), ..planner.plan }
    }

    /// Without the lent ones.
    pub fn all(&self) -> impl Iterator<Item = &Acl> {
        [&self.first, &self.last, &self.very_last, &self.printed].into_iter().flatten()
    }
}

impl<'a> Planner<'a> {
    fn has(&self, acl: &Acl) -> bool {
        self.present.origin(acl).is_some()
    }

    fn cannot_add(&self) -> Option<&'static str> {
        let target = self.target;
        let serves = [ApiKey::CreateAcls, ApiKey::DeleteAcls].into_iter().all(|key| target.serves(key));
        if !target.has_authorizer || !serves {
            return Some("the target has no authorizer, or does not serve Kafka's requests for ACLs");
        }
        (target.acls.is_none() || !target.may(Operation::Alter))
            .then_some("this user lacks ALTER on the cluster")
    }

    fn stays_open(&mut self, name: &'a str, cause: impl Into<String>) {
        self.open.entry(cause.into()).or_default().push(name);
    }

    fn denies_this_user(&self, acl: &Acl) -> bool {
        let is_meant = |user: &str| [user, EVERYBODY].contains(&&*acl.principal);
        acl.permission == Permission::Deny && self.target.principal.as_deref().is_some_and(is_meant)
    }

    fn lend(&mut self, name: &'a str) {
        if let Some(cause) = self.cannot_add() {
            return self.stays_open(name, cause);
        }
        let own = self
            .target
            .principal
            .as_deref()
            .map(|principal| Acl::allow(principal, Operation::All, Resource::Topic(name)));
        self.plan.lent.extend(own.filter(|own| self.present.origin(own).is_none()));
    }

    /// Whether the target's ACL lets somebody read who could not at the source. Tools often may read all topics.
    fn opens_wider(&self, acl: &Acl, saved: &SavedTopic) -> bool {
        let address = acl.host.first_address().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let asker = Asker { principal: &acl.principal, address };
        acl.permission == Permission::Allow
            && matches!(acl.operation, Operation::Read | Operation::All)
            && self.target.principal.as_deref() != Some(&acl.principal)
            && (!acl.is_for_all_names() || &*acl.principal == EVERYBODY)
            && Policy::default().decide(
                &self.backup.acls,
                asker,
                Operation::Read,
                Resource::Topic(&saved.name),
            ) == Rule::DefaultDeny
    }

    /// The ACLs that the topic needs, and lacks.
    fn lacking(&self, saved: &SavedTopic, is_begun: bool) -> Result<Vec<Acl>, OpensWider> {
        let (backup, target, name) = (self.backup, self.target, &saved.new_name);
        let has_original = target.is_source || !on_topic(self.present, &saved.name).is_empty();
        if *name != saved.name && has_original && target.acls.is_some() {
            // Beside its original, a copy must not undo a revocation. Kafka hides allow.everyone.if.no.acl.found.
            let is_replaced = target.topic_ids.get(&saved.name).is_some_and(|id| *id != saved.id);
            let original = Original { name: &saved.name, acls_at_point: &backup.acls, is_replaced };
            let super_users = target.principal.iter().map(|user| user.as_str().into()).collect();
            let policy = Policy { allow_if_no_acl: true, super_users };
            return original
                .acls_for(name, self.present, &policy)
                .or_else(|wider| if is_begun { Ok(Vec::new()) } else { Err(wider) });
        }
        let mut wanted = on_topic(&backup.acls, &saved.name);
        if wanted.is_empty() {
            wanted = on_topic(&backup.placeholders, &saved.name);
        }
        // At the source itself, a later ACL is a decision about this very topic.
        let mut wider = on_topic(self.present, name);
        wider.retain(|acl| {
            !wanted.is_empty() && !target.is_source && !is_begun && self.opens_wider(acl, saved)
        });
        if !wider.is_empty() {
            return Err(OpensWider(wider));
        }
        wanted.retain(|acl| !(acl.fits_name(name) && self.has(acl)));
        let literals = BTreeSet::from_iter(wanted.iter().map(|acl| literal(acl, name)));
        Ok(literals.into_iter().filter(|acl| !self.has(acl)).collect())
    }

    fn close(&mut self, saved: &'a SavedTopic, is_begun: bool) {
        let (name, target) = (saved.new_name.as_str(), self.target);
        if self.backup.lacks_acls
            && target.has_authorizer
            && !target.is_source
            && on_topic(self.present, name).is_empty()
        {
            return self.stays_open(name, "the backup has copied no ACLs, and the target has none for them");
        }
        let lacking = match self.lacking(saved, is_begun) {
            Ok(lacking) if lacking.is_empty() => return,
            Ok(lacking) => lacking,
            Err(OpensWider(wider)) => {
                return self.stays_open(name, format!("the target has {}", some_of(wider)));
            }
        };
        self.lend(name);
        // Without a DENY, an ALLOW could let more users in. The lent ACL alone keeps the topic closed.
        let waits = lacking.iter().any(|acl| self.denies_this_user(acl));
        for acl in lacking {
            if waits && (acl.permission == Permission::Allow || self.denies_this_user(&acl)) {
                self.plan.very_last.push(acl);
            } else {
                self.plan.first.push(acl);
            }
        }
    }

    fn place_the_rest(&mut self, choice: &Choice) {
        let (backup, target) = (self.backup, self.target);
        self.plan.adds_all =
            target.began_empty && target.acl_mode != AclMode::Off && self.cannot_add().is_none();
        let placed = BTreeSet::from_iter(self.plan.all().cloned());
        let restored =
            BTreeSet::from_iter(backup.topics.iter().map(|it| &it.new_name).chain(&backup.skipped));
        let others =
            target.topic_ids.keys().filter(|name| !restored.contains(name) && !name.starts_with("__"));
        let others = Vec::from_iter(others.filter(|_| self.plan.adds_all));
        for (acl, _) in backup.acls.iter() {
            let is_of_group =
                acl.resource_type == ResourceType::Group && backup.groups.keys().any(|it| acl.fits_name(it));
            let is_of_topic = choice.new_name.is_none() && choice.topics.iter().any(|name| covers(acl, name));
            if self.has(acl)
                || placed.contains(acl)
                || !(choice.topics.is_empty() || is_of_group || is_of_topic)
            {
                continue;
            }
            let is_shared = !choice.topics.is_empty() && (is_of_group || acl.is_for_all_names());
            if !self.plan.adds_all || is_shared || others.iter().any(|name| covers(acl, name)) {
                self.plan.printed.push(acl.clone());
                continue;
            }
            if acl.resource_type == ResourceType::Cluster || self.denies_this_user(acl) {
                self.plan.very_last.push(acl.clone());
            } else {
                self.plan.last.push(acl.clone());
            }
            if acl.pattern == Pattern::Prefixed || acl.is_for_all_names() {
                let copies = restored.iter().filter(|name| covers(acl, name)).map(|name| literal(acl, name));
                self.plan.stand_ins.extend(copies.filter(|copy| backup.acls.origin(copy).is_none()));
            }
        }
        let of_groups =
            Vec::from_iter(self.plan.last.iter().filter(|acl| acl.resource_type == ResourceType::Group));
        let closed = backup.groups.keys().filter(|id| of_groups.iter().any(|acl| acl.fits_name(id)));
        let own = closed.filter_map(|id| {
            Some(Acl::allow(target.principal.as_ref()?, Operation::All, Resource::Group(id)))
        });
        self.plan.lent_last = own.filter(|own| !self.has(own)).collect();
    }
}
