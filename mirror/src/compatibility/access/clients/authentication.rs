//! PURE: whether a principal of one cluster would get the same name at the other.

use std::collections::BTreeSet;

use common::metadata::access::GapCause;
use common::security::acl::WILDCARD;

use super::Side;
use crate::compatibility::access::admission::{DEFAULT_RULES, Method, PLAIN};

pub(super) const ANONYMOUS: &str = "ANONYMOUS";

pub(super) struct Lack {
    pub cause: GapCause,
    pub is_proven: bool,
}

/// The subject of a certificate, such as `CN=shop,O=Example`.
fn is_subject(name: &str) -> bool {
    name.contains('=')
}

fn is_scram(mechanism: &str) -> bool {
    mechanism.starts_with("SCRAM-")
}

pub(super) fn may_offer_scram(side: Side<'_>) -> bool {
    side.admission.methods.as_ref().is_none_or(|all| {
        all.keys().any(|method| matches!(method, Method::Sasl(mechanism) if is_scram(mechanism)))
    })
}

/// What the other cluster lacks for this client. `None`: no listener gives this name, so its ACLs are unused.
/// `is_named_there` tells whether an ACL of the other cluster allows the principal something.
pub(super) fn lacks(name: &str, from: Side<'_>, to: Side<'_>, is_named_there: bool) -> Option<Vec<Lack>> {
    let lists = |users: Option<&BTreeSet<String>>| users.is_some_and(|users| users.contains(name));
    let offers_scram = may_offer_scram(to);
    let has_password = (offers_scram && lists(to.scram_users)) || lists(to.admission.plain_users.as_ref());
    if lists(from.scram_users) {
        let is_missing = !has_password && to.scram_users.is_some();
        return Some(Vec::from_iter(
            is_missing.then_some(Lack { cause: GapCause::ScramUser, is_proven: true }),
        ));
    }
    let methods = match &from.admission.methods {
        _ if lists(from.admission.plain_users.as_ref()) => vec![(Method::Sasl(PLAIN.to_owned()), true)],
        Some(all) => all.iter().map(|(method, is_for_clients)| (method.clone(), *is_for_clients)).collect(),
        None => vec![
            (Method::Certificate(DEFAULT_RULES.to_owned()), false),
            (Method::Sasl(PLAIN.to_owned()), false),
        ],
    };
    // A super user of both clusters that only the brokers' listener admits is a node, and each cluster has its own.
    let is_in_both = from.admission.is_super_user(name) && to.admission.is_super_user(name);
    let methods = methods.into_iter().filter(|(_, is_for_clients)| *is_for_clients || !is_in_both);
    let possible = Vec::from_iter(methods.filter(|(method, it)| can_give(name, method, *it, from)));
    if possible.is_empty() && name != WILDCARD {
        return None;
    }
    // Only SCRAM can give a reserved name to a client (ADR 155).
    let is_reserved = to.admission.reserved.contains(name) && !from.admission.reserved.contains(name);
    if is_reserved && !(offers_scram && lists(to.scram_users)) {
        let is_proven = is_subject(name) && possible.iter().any(|(_, is_for_clients)| *is_for_clients);
        return Some(vec![Lack { cause: GapCause::Reserved, is_proven }]);
    }
    if has_password || to.admission.methods.is_none() {
        return Some(Vec::new());
    }
    let lack = |(method, is_for_clients): &(Method, bool)| {
        let cause = cause(name, method, to, is_named_there)?;
        // Any other name may also belong to a user who has been deleted.
        let is_certain = name == ANONYMOUS || (is_subject(name) && cause == GapCause::Certificate);
        Some(Lack { cause, is_proven: *is_for_clients && is_certain })
    };
    let mut lacks = Vec::from_iter(possible.iter().filter_map(lack));
    lacks.dedup_by_key(|lack| (lack.cause, lack.is_proven));
    Some(lacks)
}

/// For a name that is no SCRAM user of its cluster, or that cluster hides them.
fn can_give(name: &str, method: &Method, is_for_clients: bool, from: Side<'_>) -> bool {
    match method {
        Method::Anonymous => name == ANONYMOUS && (is_for_clients || from.admission.is_super_user(name)),
        _ if name == ANONYMOUS => false,
        // `mechanism_missing` compares the mechanisms of the clients that no ACL names.
        _ if name == WILDCARD => is_for_clients && matches!(method, Method::Certificate(_)),
        Method::Certificate(rules) => is_subject(name) || rules != DEFAULT_RULES,
        Method::Sasl(_) | Method::Token(_) if is_subject(name) => false,
        Method::Sasl(mechanism) if is_scram(mechanism) => from.scram_users.is_none(),
        Method::Sasl(mechanism) if mechanism == PLAIN => {
            from.admission.plain_users.as_ref().is_none_or(|users| users.contains(name))
        }
        Method::Sasl(_) | Method::Token(_) => true,
    }
}

/// For a name that has no known password at the other cluster. `None`: this method works there.
fn cause(name: &str, method: &Method, to: Side<'_>, is_named_there: bool) -> Option<GapCause> {
    let is_offered = to.admission.for_clients().any(|offered| offered == method);
    match method {
        Method::Anonymous => (!is_offered).then_some(GapCause::Anonymous),
        Method::Certificate(_) => {
            let rules = Vec::from_iter(to.admission.for_clients().filter_map(|offered| match offered {
                Method::Certificate(rules) => Some(rules.as_str()),
                _ => None,
            }));
            if rules.is_empty() {
                return Some(GapCause::Certificate);
            }
            let keeps_name =
                is_offered || name == WILDCARD || (is_subject(name) && rules.contains(&DEFAULT_RULES));
            (!keeps_name).then_some(GapCause::MappingRules)
        }
        // Kafka hides its PLAIN users, but it has hardly given an ACL to a user that it lacks.
        Method::Sasl(mechanism) if mechanism == PLAIN => {
            let may_have_user = is_offered && is_named_there && to.admission.plain_users.is_none();
            (!may_have_user).then_some(GapCause::OtherUser)
        }
        Method::Sasl(mechanism) => (is_scram(mechanism) || !is_offered).then_some(GapCause::OtherUser),
        Method::Token(claim) => {
            let claims = Vec::from_iter(to.admission.for_clients().filter_map(|offered| match offered {
                Method::Token(claim) => Some(claim.as_deref().unwrap_or("sub")),
                _ => None,
            }));
            if claims.is_empty() {
                return Some(GapCause::OtherUser);
            }
            // A Kafka without this key may have a plugin that chooses the claim.
            claim.as_deref().is_some_and(|claim| !claims.contains(&claim)).then_some(GapCause::SubjectClaim)
        }
    }
}
