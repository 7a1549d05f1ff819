//! PURE: computes the ACLs for a topic that is restored from a backup (the *point*) under a new name, so that nobody
//! gains access to records that the original topic denied them (ADR 118).

use std::collections::{BTreeMap, BTreeSet};

use super::binding::EVERYBODY;
use super::{Acl, Acls, Operation, Pattern, Permission, Policy, Resource, ResourceType, WILDCARD};

/// It has the type User, so that `kagami acl remove` can name it and mirrors copy it.
const NOBODY: &str = "User:closed-by-restore";

/// The topic whose records come back.
#[derive(Clone, Copy, Debug)]
pub struct Original<'a> {
    pub name: &'a str,
    pub acls_at_point: &'a Acls,
    /// Another topic has its name now, so newer permissions on that name are not meant for these records.
    pub is_replaced: bool,
}

/// These ACLs apply to the new name, and allow what the original does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpensWider(pub Vec<Acl>);

impl Original<'_> {
    /// The ACLs to create with the new topic. A DENY counts if the point or the present has it. An ALLOW counts only
    /// if the present has it, because a restore must not undo a revocation.
    pub fn acls_for(&self, new_name: &str, now: &Acls, policy: &Policy) -> Result<Vec<Acl>, OpensWider> {
        let (at_point, present) = (on_topic(self.acls_at_point, self.name), on_topic(now, self.name));
        if policy.allow_if_no_acl && at_point.is_empty() && present.is_empty() {
            return Ok(Vec::new());
        }
        let is_meant = |acl: &&Acl| !self.is_replaced || self.acls_at_point.origin(acl).is_some();
        let allows = Vec::from_iter(present.iter().copied().filter(|acl| is_allow(acl)).filter(is_meant));
        let denies = at_point.iter().chain(&present).copied();
        let denies = Vec::from_iter(denies.filter(|acl| !is_allow(acl) && !acl.is_placeholder()));

        let on_new_name = on_topic(now, new_name);
        let own_denies = on_new_name.iter().filter(|acl| !is_allow(acl));
        let decided = Decided::by(allows.iter().chain(&denies).chain(own_denies).copied());
        // No name escapes an ACL for all topics.
        let wider = on_new_name.iter().copied().filter(|acl| {
            is_allow(acl)
                && !acl.is_for_all_names()
                && !policy.is_super_user(&acl.principal)
                && !decided.covers(acl)
        });
        let wider = Vec::from_iter(wider.cloned());
        if !wider.is_empty() {
            return Err(OpensWider(wider));
        }

        // A mirror withdraws its ACLs when the source deletes them, so only those of an operator keep a topic closed.
        let stays = |acl: &Acl| now.origin(acl).is_some_and(|origin| origin.operator);
        let allows = allows.into_iter().filter(|acl| !acl.fits_name(new_name));
        let denies = denies.into_iter().filter(|acl| !(acl.fits_name(new_name) && stays(acl)));
        let literal = |acl: &Acl| Acl { name: new_name.into(), pattern: Pattern::Literal, ..acl.clone() };
        let mut wanted = BTreeSet::from_iter(allows.chain(denies).map(literal).filter(|acl| !stays(acl)));
        let has_own = on_new_name.iter().any(|acl| stays(acl) && **acl == literal(acl));
        if policy.allow_if_no_acl && wanted.is_empty() && !has_own {
            wanted.insert(Acl::deny(NOBODY, Operation::All, Resource::Topic(new_name)));
        }
        Ok(Vec::from_iter(wanted))
    }
}

fn on_topic<'a>(acls: &'a Acls, name: &str) -> Vec<&'a Acl> {
    acls.fitting(ResourceType::Topic, name).flatten().map(|acl| &**acl).collect()
}

fn is_allow(acl: &Acl) -> bool {
    acl.permission == Permission::Allow
}

/// By principal: what the original allows, and what the new topic denies.
struct Decided<'a>(BTreeMap<&'a str, Vec<&'a Acl>>);

impl<'a> Decided<'a> {
    fn by(acls: impl Iterator<Item = &'a Acl>) -> Decided<'a> {
        let mut by_principal = BTreeMap::<&str, Vec<&Acl>>::new();
        for acl in acls {
            by_principal.entry(&acl.principal).or_default().push(acl);
        }
        Decided(by_principal)
    }

    /// Whether this ALLOW gives nobody anything new. CREATE means nothing for a topic that exists.
    fn covers(&self, allow: &Acl) -> bool {
        let is_decided = |operation: Operation| {
            let lists = [&*allow.principal, EVERYBODY].into_iter().filter_map(|name| self.0.get(name));
            lists.flatten().any(|acl| {
                acl.fits_operation(operation) && (acl.host == allow.host || &**acl.host.text() == WILDCARD)
            })
        };
        let operations = ResourceType::Topic.operations().iter().copied();
        operations.filter(|it| *it != Operation::Create && allow.fits_operation(*it)).all(is_decided)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Origin;
    use super::*;

    /// `+alice orders` allows READ, `-alice ord*` denies it on a prefix, and a last word `mirror` is the origin.
    fn acls(lines: &[&str]) -> Acls {
        let mut acls = Acls::default();
        for line in lines {
            let words = Vec::from_iter(line[1..].split(' '));
            let prefix = words[1].strip_suffix('*').filter(|prefix| !prefix.is_empty());
            let (user, name) = (format!("User:{}", words[0]), prefix.unwrap_or(words[1]));
            let acl = Acl {
                pattern: if prefix.is_some() { Pattern::Prefixed } else { Pattern::Literal },
                permission: if line.starts_with('+') { Permission::Allow } else { Permission::Deny },
                ..Acl::allow(&user, Operation::Read, Resource::Topic(name))
            };
            let of_mirror = Origin { operator: false, mirrors: vec!["dr".into()], revoked: Vec::new() };
            acls.set(acl, if words.len() > 2 { of_mirror } else { Origin::operator() });
        }
        acls
    }

    fn restored(at_point: &[&str], now: &[&str], allow_if_no_acl: bool, is_replaced: bool) -> String {
        let original = Original { name: "orders", acls_at_point: &acls(at_point), is_replaced };
        let policy = Policy { super_users: vec!["User:admin".into()], allow_if_no_acl };
        let shown = |acls: Vec<Acl>| {
            let word =
                |acl: &Acl| format!("{}{}", if is_allow(acl) { '+' } else { '-' }, &acl.principal[5..]);
            Vec::from_iter(acls.iter().map(word)).join(" ")
        };
        let planned = original.acls_for("old", &acls(now), &policy);
        planned.map_or_else(|OpensWider(wider)| format!("refused {}", shown(wider)), shown)
    }

    #[test]
    fn the_new_name_is_as_closed_as_the_original_was_and_is() {
        let rows: &[(&[&str], &[&str], &str)] = &[
            (&[], &[], ""),
            (&[], &["+bob old"], ""),
            (&[], &["+alice orders", "-bob ord*"], "+alice -bob"),
            (&["+alice orders"], &[], "-closed-by-restore"),
            (&["+alice orders", "+bob orders"], &["+alice orders"], "+alice"),
            (&["+* *", "-bob orders"], &["+* *"], "-bob"),
            (&[], &["+alice o*", "-bob *"], "-closed-by-restore"),
            (&[], &["+* *", "-bob o* mirror"], "-bob"),
            (&[], &["+alice orders", "+alice old"], ""),
            (&[], &["+alice orders", "+bob ol*"], "refused +bob"),
            (&[], &["+alice orders", "+* old"], "refused +*"),
            (&[], &["+* orders", "+bob ol*"], "+*"),
            (&[], &["+alice orders", "+admin ol*"], "+alice"),
        ];
        for (at_point, now, expected) in rows {
            assert_eq!(restored(at_point, now, true, false), *expected, "{at_point:?} {now:?}");
        }
    }

    #[test]
    fn an_original_without_an_acl_is_closed_unless_everyone_is_allowed() {
        assert_eq!(restored(&[], &[], false, false), "");
        assert_eq!(restored(&[], &["+bob ol*"], false, false), "refused +bob");
    }

    #[test]
    fn the_users_of_another_topic_with_the_old_name_get_nothing() {
        let now = ["+alice orders", "+bob orders", "+carol *"];
        assert_eq!(restored(&["+alice orders"], &now, true, true), "+alice");
    }
}
