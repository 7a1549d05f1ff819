//! PURE: the SCRAM users of the source that cannot authenticate to this cluster, and whether that matters.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Bound;
use std::sync::Arc;

use common::config::mirror::users::{INCLUDE, copies_any, is_copied, is_excluded};
use common::metadata::MetadataImage;
use common::metadata::access::{MissingUser, SourceCredential, UserGaps};
use common::security::acl::{Acl, EVERYBODY, Filter, Operation, Permission, ResourceType, WILDCARD, wire};
use common::security::sasl::ScramHash;
use common::words::flag;
use protocol::messages::{DescribeAclsResponse, DescribeUserScramCredentialsResponse};

use super::clients::Side;
use super::{Here, NAMED, counted, listed, offers_scram, shown};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};

/// The gaps name so many users, and count the others.
const MOST_STORED: usize = 1_000;
/// A user with a longer name cannot exist in this cluster.
pub(super) const LONGEST_NAME_BYTES: usize = 1_024;
/// Comparisons of a topic with an ACL, for all users together. Beyond them, each permitted user counts as needed.
const MOST_COMPARISONS: usize = 5_000_000;
/// What charts and guides call the user of the brokers, in small letters and without `-` and `_`.
const NAMES_OF_BROKERS: [&str; 6] =
    ["broker", "brokeruser", "controlleruser", "interbroker", "interbrokeruser", "kafkabroker"];

pub type Topics = BTreeSet<Arc<str>>;

enum Lack {
    /// No client can authenticate as this user in the way in which it does at the source.
    Whole,
    /// Only one of the user's two mechanisms works.
    Part,
}

fn lack(here: Here<'_>, user: &MissingUser) -> Option<Lack> {
    let is_offered = |hash: &ScramHash| here.offered.contains(&hash.mechanism());
    let is_stored = |hash: ScramHash| here.image.scram.get(hash, &user.name).is_some();
    let wanted = Vec::from_iter(user.hashes.iter().copied().filter(is_offered));
    let absent = wanted.iter().filter(|hash| !is_stored(**hash)).count();
    match absent {
        _ if !offers_scram(here.offered) || is_excluded(here.configs, &user.name) => None,
        _ if !ScramHash::ALL.into_iter().filter(is_offered).any(is_stored) => Some(Lack::Whole),
        0 => None,
        _ if absent == wanted.len() => Some(Lack::Whole),
        _ => Some(Lack::Part),
    }
}

/// Kafka shows no more of a credential. An import keeps the number, so the password was set anew at one cluster.
fn has_other_iterations(here: Here<'_>, there: &SourceCredential) -> bool {
    here.image.scram.get(there.hash, &there.user).is_some_and(|own| own.iterations != there.iterations)
        && here.offered.contains(&there.hash.mechanism())
        && !is_excluded(here.configs, &there.user)
}

/// All users that this cluster lacks. The result has no limit until [`judge`] has seen it.
pub fn compare(answer: &DescribeUserScramCredentialsResponse, here: Here<'_>) -> UserGaps {
    let (mut gaps, mut unoffered) = (UserGaps::default(), BTreeSet::new());
    for told in answer.results.iter().filter(|told| told.error_code == 0) {
        let has =
            |hash: &ScramHash| told.credential_infos.iter().any(|info| info.mechanism == hash.wire_code());
        let name = told.user.as_str();
        let user = MissingUser {
            name: if name.len() > LONGEST_NAME_BYTES { shown(name).into() } else { name.into() },
            hashes: ScramHash::ALL.into_iter().filter(has).collect(),
            is_needed: true,
        };
        let is_offered = |hash: &ScramHash| here.offered.contains(&hash.mechanism());
        if !user.hashes.iter().any(is_offered) && !is_excluded(here.configs, name) {
            unoffered.extend(user.hashes.iter().copied());
        }
        let credentials = told.credential_infos.iter().filter_map(|info| {
            let hash = ScramHash::ALL.into_iter().find(|hash| hash.wire_code() == info.mechanism)?;
            let iterations = u32::try_from(info.iterations).ok().filter(|count| *count > 0)?;
            Some(SourceCredential { user: user.name.clone(), hash, iterations })
        });
        gaps.other_iterations.extend(credentials.filter(|there| has_other_iterations(here, there)));
        if !user.hashes.is_empty() && lack(here, &user).is_some() {
            gaps.missing.push(user);
        }
    }
    gaps.other_iterations.sort_by_key(|there| (there.user.clone(), there.hash));
    gaps.other_iterations.truncate(MOST_STORED);
    UserGaps { unoffered: unoffered.into_iter().collect(), ..gaps }
}

/// The users of both clusters whose passwords nothing compares. Only a mirror that copies a password can see it.
pub fn with_separate_passwords(answer: &DescribeUserScramCredentialsResponse, here: Here<'_>) -> Vec<String> {
    let own_user = here.own_user();
    let can_authenticate = |user: &str| {
        ScramHash::ALL.into_iter().any(|hash| {
            here.offered.contains(&hash.mechanism()) && here.image.scram.get(hash, user).is_some()
        })
    };
    let listed =
        answer.results.iter().filter(|result| result.error_code == 0).map(|result| result.user.as_str());
    listed
        .filter(|user| can_authenticate(user) && **user != *own_user)
        .filter(|user| !is_excluded(here.configs, user) && !is_copied(here.configs, user))
        .map(str::to_owned)
        .collect()
}

/// Drops the users whom the source's ACLs keep from all `topics`. Without `permissions`, each user is needed.
pub fn judge(mut gaps: UserGaps, permissions: Option<Permissions<'_>>) -> UserGaps {
    if let Some(mut permissions) = permissions {
        gaps.missing.retain_mut(|user| {
            let principal = format!("User:{}", user.name);
            let is_named = permissions.named.contains(principal.as_str());
            user.is_needed = permissions.allow(&principal) || (is_named && permissions.has_open_topic);
            user.is_needed || !is_named
        });
    }
    gaps.missing.sort_by(|one, next| (!one.is_needed, &one.name).cmp(&(!next.is_needed, &next.name)));
    let left_out = gaps.missing.split_off(gaps.missing.len().min(MOST_STORED));
    UserGaps { more: counted(left_out.iter().filter(|user| user.is_needed).count()), ..gaps }
}

/// The SCRAM users with which the source's brokers authenticate to each other. Kafka hides their names, but such a user
/// is a super user, and so needs no ACL. If several users have none, only a usual name tells.
pub fn of_brokers(source: Side<'_>, mirror_principal: &str) -> BTreeSet<String> {
    let Some(users) = source.scram_users.filter(|_| source.admission.brokers_use_scram) else {
        return BTreeSet::new();
    };
    let all = source.acls.into_iter().flat_map(|acls| acls.iter());
    let principals = all.map(|(acl, _)| &*acl.principal).chain([mirror_principal]);
    let named = BTreeSet::from_iter(principals.filter_map(|principal| principal.strip_prefix("User:")));
    let unnamed = Vec::from_iter(users.iter().filter(|user| !named.contains(user.as_str())));
    let has_node = source.acls.is_some_and(|acls| !acls.privileged_users(None).is_empty());
    // Otherwise an application needs no ACL either, and can be that user.
    let needs_own_acl =
        source.acls.is_some() && source.admission.allows_everyone == Some(false) && !named.contains(WILDCARD);
    let is_only = needs_own_acl && !has_node && unnamed.len() == 1;
    let is_usual =
        |user: &str| NAMES_OF_BROKERS.contains(&user.to_lowercase().replace(['-', '_'], "").as_str());
    unnamed.into_iter().filter(|user| is_only || is_usual(user)).cloned().collect()
}

/// The mirror's gaps, with the users whose credentials a rebuild has dropped. No survey has missed these users, and the
/// source may never answer again. So the ACLs of this cluster decide who is needed.
pub fn with_dropped(
    image: &MetadataImage,
    mirror: &str,
    dropped: &BTreeMap<Arc<str>, Vec<ScramHash>>,
) -> UserGaps {
    let mut gaps = image.access.gaps(mirror).users.clone();
    let topics = image.topics.by_id.values();
    let topics = topics.filter(|topic| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror));
    let topics = Topics::from_iter(topics.map(|topic| topic.name.clone()));
    if topics.is_empty() || dropped.is_empty() {
        return gaps;
    }
    let listing = wire::describe(Some(&image.acls), |_| None, &Filter::default().listing());
    let permissions = (!listing.resources.is_empty()).then(|| Permissions::of(&listing, &topics, false));
    let missing = dropped
        .iter()
        .filter(|(name, _)| gaps.missing.iter().all(|known| known.name != **name))
        .map(|(name, hashes)| MissingUser { name: name.clone(), hashes: hashes.clone(), is_needed: true })
        .collect();
    let added = judge(UserGaps { missing, ..UserGaps::default() }, permissions);
    gaps.missing.extend(added.missing);
    gaps.more = gaps.more.saturating_add(added.more);
    gaps
}

/// What the source's ACLs say about the mirrored topics.
pub struct Permissions<'a> {
    topics: &'a Topics,
    /// The principals of all ACLs.
    named: HashSet<&'a str>,
    /// By principal: the ACLs that fit a mirrored topic.
    on_topics: HashMap<Arc<str>, Vec<Acl>>,
    /// A mirrored topic has no ACL, and that opens it to everybody.
    has_open_topic: bool,
    comparisons: usize,
}

pub(super) fn fitting<'a>(acl: &'a Acl, topics: &'a Topics) -> impl Iterator<Item = &'a Arc<str>> {
    let first: &str = if acl.fits_name("") { "" } else { &acl.name };
    let from_first = topics.range::<str, _>((Bound::Included(first), Bound::Unbounded));
    from_first.take_while(move |topic| acl.fits_name(topic))
}

impl<'a> Permissions<'a> {
    /// Kafka does not tell its `allow.everyone.if.no.acl.found`, so `allow_if_no_acl` is the value of this cluster.
    pub fn of(
        listing: &'a DescribeAclsResponse,
        topics: &'a Topics,
        allow_if_no_acl: bool,
    ) -> Permissions<'a> {
        let entries = listing.resources.iter().flat_map(|resource| &resource.acls);
        let named = entries.map(|entry| entry.principal.as_str()).collect();
        let mut on_topics = HashMap::<Arc<str>, Vec<Acl>>::new();
        let mut open = if allow_if_no_acl { topics.clone() } else { Topics::new() };
        for acl in wire::listed(listing).flatten().map(|told| told.acl) {
            if acl.resource_type != ResourceType::Topic || fitting(&acl, topics).next().is_none() {
                continue;
            }
            let closed: Vec<Arc<str>> = fitting(&acl, &open).cloned().collect();
            for topic in closed {
                open.remove(&topic);
            }
            on_topics.entry(acl.principal.clone()).or_default().push(acl);
        }
        Permissions { topics, named, on_topics, has_open_topic: !open.is_empty(), comparisons: 0 }
    }

    /// Whether the principal may read or write a mirrored topic, from some host.
    fn allow(&mut self, principal: &str) -> bool {
        let lists =
            [principal, EVERYBODY].map(|name| self.on_topics.get(name).map_or(&[][..], Vec::as_slice));
        for operation in [Operation::Read, Operation::Write] {
            let own = lists
                .into_iter()
                .flatten()
                .filter(|acl| [operation, Operation::All].contains(&acl.operation));
            let (grants, mut denials): (Vec<&Acl>, Vec<&Acl>) =
                own.partition(|acl| acl.permission == Permission::Allow);
            denials.retain(|acl| **acl.host.text() == *WILDCARD);
            for grant in grants {
                for topic in fitting(grant, self.topics) {
                    self.comparisons += denials.len();
                    if self.comparisons > MOST_COMPARISONS || !denials.iter().any(|acl| acl.fits_name(topic))
                    {
                        return true;
                    }
                }
            }
        }
        false
    }
}

pub fn reasons(gaps: &UserGaps, here: Here<'_>) -> Vec<Reason> {
    let (mut needed, mut others) = (Vec::new(), Vec::new());
    for user in &gaps.missing {
        let Some(lack) = lack(here, user) else { continue };
        let is_stored = |hash: ScramHash| here.image.scram.get(hash, &user.name).is_some();
        let name = super::pasteable(&user.name);
        // Without the mechanism, the operator would look for a user who seems to be there.
        let name = match user.hashes.iter().find(|hash| !is_stored(**hash)) {
            Some(hash) if ScramHash::ALL.into_iter().any(is_stored) => {
                format!("{name} with {}", hash.mechanism())
            }
            _ => name,
        };
        match lack {
            _ if *user.name == *here.own_user() => others.push(format!("{name} (the mirror's own user)")),
            _ if !user.is_needed => others.push(format!("{name} (named by no ACL)")),
            Lack::Part => others.push(name),
            Lack::Whole => needed.push(name),
        }
    }
    let more = if offers_scram(here.offered) { gaps.more } else { 0 };
    let needed = listed(&needed, NAMED, ", ", more)
        .map(|names| Reason::new(ReasonCode::UsersMissing, names).mended_by(remedy(gaps, here)));
    let others = listed(&others, NAMED, ", ", 0).map(|names| Reason::new(ReasonCode::UsersDiffer, names));
    let differing = gaps.other_iterations.iter().filter(|there| has_other_iterations(here, there));
    let differing = BTreeSet::from_iter(differing.map(|there| super::pasteable(&there.user)));
    let differing = listed(&Vec::from_iter(differing), NAMED, ", ", 0).map(|names| {
        Reason::new(
            ReasonCode::PasswordsDiffer,
            format!("the source has another number of iterations for {names}"),
        )
    });
    needed.into_iter().chain(others).chain(differing).collect()
}

fn remedy(gaps: &UserGaps, here: Here<'_>) -> String {
    // After a rebuild the source may be lost, with its files.
    let pause = here.image.mirrors.get(here.mirror).and_then(|mirror| mirror.mode.pause);
    let is_rebuilt = pause.is_some_and(|pause| pause.is_of_rebuild);
    if !gaps.source_is_kagami && !is_rebuilt {
        return format!("kagami user import {CLUSTER_FLAGS} --kafka-metadata DIR");
    }
    // A mirror that copies users already has left these out, and one without TLS can copy none.
    let has_tls =
        here.configs.get("security.protocol").is_some_and(|protocol| protocol.trim().ends_with("SSL"));
    if is_rebuilt || copies_any(here.configs) || !has_tls {
        return format!("kagami user create {CLUSTER_FLAGS} --user NAME");
    }
    let (mirror, config) = (flag("--mirror", here.mirror), flag("--config", &format!("{INCLUDE}=.*")));
    format!("kagami mirror alter {CLUSTER_FLAGS} {mirror} {config}")
}
