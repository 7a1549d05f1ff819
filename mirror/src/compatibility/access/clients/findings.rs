//! PURE: turns the gaps into findings for the operator, with commands that fix them. One finding covers each cause.

use common::config::mirror::users::is_excluded;
use common::config::security::reserved;
use common::metadata::access::{ClientGap, GapCause};
use common::security::acl::Permission;
use common::security::sasl::ScramHash;

use super::{Comparison, Direction};
use crate::compatibility::access::admission::SUBJECT_CLAIM;
use crate::compatibility::access::{Here, NAMED, listed, offers_scram, pasteable};
use crate::reason::acl_command::command;
use crate::reason::kafka_tools::KafkaTools;
use crate::reason::{Reason, ReasonCode};

/// An ACL is much longer than a name.
const NAMED_ACLS: usize = 3;

/// The stored gaps that no exclusion, ACL or user has closed since the survey.
pub(in crate::compatibility::access) fn remaining<'a>(
    gaps: &'a [ClientGap],
    here: Here<'_>,
) -> Vec<&'a ClientGap> {
    let remains = |gap: &&ClientGap| {
        let name = gap.principal.strip_prefix("User:").unwrap_or_default();
        let has_password = offers_scram(here.offered)
            && ScramHash::ALL.into_iter().any(|hash| here.image.scram.get(hash, name).is_some());
        let is_closed = gap.acl.as_ref().map_or(has_password, |acl| here.image.acls.origin(acl).is_some());
        let is_of_rules =
            matches!(gap.cause, GapCause::SuperUser | GapCause::OpenTopic | GapCause::NoAuthorizer);
        !is_closed && !is_of_rules && !is_excluded(here.configs, name)
    };
    gaps.iter().filter(remains).collect()
}

/// Only CREATE gets a command. Any other ACL that the source has chosen could make an administrator (ADR 33).
pub(in crate::compatibility::access) fn at_standby(gaps: &[&ClientGap]) -> Vec<Reason> {
    let remedy =
        |gap: &ClientGap| command("add", gap.acl.as_ref().filter(|_| gap.cause == GapCause::CreateTopics)?);
    reasons(gaps, ["the source", "this cluster"], &remedy)
}

/// For a switchover to Kafka.
pub fn before_return(comparison: &Comparison<'_>, tools: &KafkaTools) -> Vec<Reason> {
    let gaps = comparison.gaps(Direction::BackToKafka);
    let gaps = Vec::from_iter(&gaps);
    let remedy = |gap: &ClientGap| match gap.cause {
        GapCause::ScramUser => Some(format!("kagami user create {} --user NAME", tools.connection_flags())),
        GapCause::CreateTopics => tools.change_acl(gap.acl.as_ref()?, true),
        _ => None,
    };
    reasons(&gaps, ["Kagami", "Kafka"], &remedy)
}

/// `gaps` are sorted by their proof and their cause.
fn reasons(
    gaps: &[&ClientGap],
    clusters: [&str; 2],
    remedy: &dyn Fn(&ClientGap) -> Option<String>,
) -> Vec<Reason> {
    let (denials, gaps): (Vec<&ClientGap>, Vec<&ClientGap>) = gaps
        .iter()
        .copied()
        .partition(|gap| gap.acl.as_ref().is_some_and(|acl| acl.permission == Permission::Deny));
    // The DENY ACLs come first, so that the ALLOW never grants more than it does at its own cluster.
    let with_denials = |gap: &ClientGap| -> Option<String> {
        let mut lines = Vec::new();
        for denial in
            denials.iter().copied().filter(|it| (&it.principal, it.cause) == (&gap.principal, gap.cause))
        {
            lines.push(remedy(denial)?);
        }
        lines.push(remedy(gap)?);
        (lines.len() <= NAMED + 1).then(|| lines.join(" && "))
    };
    let mut reasons = Vec::new();
    for alike in gaps.chunk_by(|one, next| (one.is_proven, one.cause) == (next.is_proven, next.cause)) {
        let (cause, is_proven) = (alike[0].cause, alike[0].is_proven);
        let code = if is_proven { ReasonCode::ClientsLoseAccess } else { ReasonCode::ClientsInDoubt };
        // The first of these get a reason each, for their commands. The rest share one.
        let alone = if cause == GapCause::CreateTopics { NAMED.min(alike.len()) } else { 0 };
        let (first, rest) = alike.split_at(alone);
        for some in first.chunks(1).chain([rest]).filter(|some| !some.is_empty()) {
            reasons.push(Reason {
                command: with_denials(some[0]),
                ..Reason::new(code, in_words(some, clusters))
            });
        }
    }
    reasons
}

/// For gaps that have one cause.
fn in_words(gaps: &[&ClientGap], [from, to]: [&str; 2]) -> String {
    let cause = gaps[0].cause;
    let item = |gap: &&ClientGap| match (&gap.acl, cause) {
        (Some(acl), GapCause::Acl) => acl.to_string(),
        (Some(acl), GapCause::OpenTopic) => acl.name.to_string(),
        _ => pasteable(&gap.principal),
    };
    let most = if cause == GapCause::Acl { NAMED_ACLS } else { NAMED };
    let named = listed(&Vec::from_iter(gaps.iter().map(item)), most, ", ", 0).unwrap_or_default();
    match cause {
        GapCause::ScramUser => format!("{to} has no SCRAM credentials for {named}"),
        GapCause::Anonymous => {
            format!("{from} accepts clients without credentials as {named}, and no listener of {to} does")
        }
        GapCause::Certificate => format!(
            "{named} can use a client certificate at {from}, and no listener for clients of {to} authenticates by \
             certificate"
        ),
        GapCause::MappingRules => format!(
            "{named} can use a client certificate at {from}, and {to} has other ssl.principal.mapping.rules"
        ),
        GapCause::OtherUser => format!(
            "{named} may authenticate at {from} with a mechanism whose users cannot be listed, such as PLAIN, and {to} \
             is not known to have such a user"
        ),
        GapCause::SuperUser => format!("{named} may be in super.users at {from}"),
        GapCause::Reserved => {
            format!("{to} has {named} in {}, so a client needs another name there", reserved::KEY)
        }
        GapCause::SubjectClaim => {
            format!("{named} can use an OAuth token at {from}, and {to} has another {SUBJECT_CLAIM}")
        }
        GapCause::CreateTopics => format!("{named} has CREATE on the cluster at {from}, and not at {to}"),
        GapCause::Acl => {
            format!("{to} lacks what these ACLs allow, and mirror.acl.include leaves them out: {named}")
        }
        GapCause::OpenTopic => format!(
            "{from} has no ACL on {named}, so its allow.everyone.if.no.acl.found can admit User:*, and {to} requires \
             ACLs"
        ),
        GapCause::NoAuthorizer => {
            format!("{from} has no authorizer, so it allows {named} everything, and {to} requires ACLs")
        }
    }
}
