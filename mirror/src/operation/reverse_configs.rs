//! PURE: what a reverse mirror inherits from the first mirror in a failback or a switchover (ADR 86). Without these keys
//! new topics have no copy, unwanted ACLs are copied, and a synchronous mirror comes back asynchronous.

use std::collections::BTreeMap;

use common::config::mirror::{
    GROUPS_EXCLUDE, GROUPS_INCLUDE, acls, mirror_config_def, own_retention, quotas, settings, synchronous,
    topics, users,
};
use common::config::topic::deleting;
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, Step};
use common::metadata::record::ConfigResourceType;
use common::security::acl::Include;
use common::words::flag;
use protocol::StrBytes;
use protocol::mirror::create_mirror::MirrorConfig;
use protocol::mirror::operations::Inheritance;
use protocol::mirror::reason::DescribedReason;

use crate::operation::following::{EXCLUDE as EXCLUDED_CONFIGS, excluded};
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};

/// An operation stores each value, and the other cluster chooses it.
const LONGEST_VALUE: usize = 16 << 10;

/// The keys of a family are inherited together or not at all: patterns without their exceptions would choose too much.
/// The ACL rules come first, because they decide which permissions the other keys need.
pub const FAMILIES: &[&[&str]] = &[
    &[acls::INCLUDE],
    &[topics::INCLUDE, topics::EXCLUDE],
    &[GROUPS_INCLUDE, GROUPS_EXCLUDE],
    &[EXCLUDED_CONFIGS],
    &[own_retention::TOPICS],
    &synchronous::KEYS,
    &[users::EXCLUDE],
    &[users::INCLUDE],
    &[quotas::INCLUDE],
    &[settings::EXCLUDE],
    &[acls::CHECK_EXCLUDE],
];

/// The keys that a mirror sets.
pub type Keys = BTreeMap<String, String>;
/// A key without a value goes back to its default.
pub type Changes = BTreeMap<String, Option<String>>;

fn keys() -> impl Iterator<Item = &'static str> {
    FAMILIES.iter().copied().flatten().copied()
}

/// The configs of a mirror that a reverse mirror can inherit. None of them is a secret.
pub fn inheritable<'a>(configs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Keys {
    let known = configs.into_iter().filter(|(key, _)| keys().any(|known| known == *key));
    known.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

pub fn keys_of(image: &MetadataImage, mirror: &str) -> Keys {
    let configs = image.config(ConfigResourceType::Mirror, mirror).into_iter().flat_map(|all| all.iter());
    inheritable(configs.map(|(key, value)| (key.as_str(), value.as_str())))
}

/// How much a reverse mirror inherits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heir {
    /// Created with `way_back`, and nobody has added a topic yet. It inherits each key that it does not set.
    New,
    /// It has never had a topic. It keeps its filters, and inherits the synchronous keys that it does not set.
    Unused,
    /// It has copied before. Its old mode must neither stop production nor leave it without its promise.
    Idle,
    /// It keeps its mode too, because the mode would hold for its other topics.
    Copying,
}

impl Heir {
    pub fn of(is_new: bool, has_topics: bool, copies: bool) -> Heir {
        match (is_new, has_topics, copies) {
            (true, ..) => Heir::New,
            (_, _, true) => Heir::Copying,
            (_, true, _) => Heir::Idle,
            _ => Heir::Unused,
        }
    }

    pub fn in_image(image: &MetadataImage, mirror: &str) -> Heir {
        let all = || image.topics.by_id.values();
        Heir::of(
            image.mirrors.get(mirror).is_some_and(|known| known.mode.inherits),
            all().any(|topic| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror)),
            all().any(|topic| topic.is_copy_in(mirror))
                || image.pending_mirror_topics.values().any(|of| **of == *mirror),
        )
    }

    /// Whether the first mirror decides this key.
    pub fn takes(self, key: &str, own: &Keys) -> bool {
        let is_of_mode = synchronous::KEYS.contains(&key);
        match self {
            // With this key, the other cluster could give itself a user here. So the operator only hears of it.
            _ if key == users::INCLUDE => false,
            Heir::New => !own.contains_key(key),
            Heir::Unused => is_of_mode && !own.contains_key(key),
            Heir::Idle => is_of_mode,
            Heir::Copying => false,
        }
    }

    pub fn changes(self, first: &Keys, own: &Keys) -> Changes {
        let changed = keys().filter(|key| self.takes(key, own) && first.get(*key) != own.get(*key));
        changed.map(|key| (key.to_owned(), first.get(key).cloned())).collect()
    }

    /// The keys of the first mirror for which the reverse mirror keeps another value.
    pub fn differences<'a>(self, first: &'a Keys, own: &Keys) -> Vec<(&'a String, &'a String)> {
        let in_force =
            |key: &str| own.get(key).map(String::as_str).or_else(|| mirror_config_def(key)?.default);
        let differs = |key: &str, value: &str| !self.takes(key, own) && in_force(key) != Some(value);
        first.iter().filter(|(key, value)| differs(key, value)).collect()
    }
}

/// What a user can set who may only create a mirror. Patterns, ACL rules, users, quotas and a synchronous mode need more
/// permissions, and the keys that refer to them stay behind too.
pub fn modest(first: &Keys) -> Keys {
    let mut modest = first.clone();
    modest.retain(|key, _| ![topics::INCLUDE, topics::EXCLUDE].contains(&key.as_str()));
    modest.retain(|key, _| !synchronous::KEYS.contains(&key.as_str()));
    modest.retain(|key, _| ![users::INCLUDE, users::EXCLUDE, quotas::INCLUDE].contains(&key.as_str()));
    modest.remove(own_retention::TOPICS);
    modest.remove(settings::EXCLUDE);
    modest.remove(acls::CHECK_EXCLUDE);
    modest.entry(acls::INCLUDE.to_owned()).and_modify(|rules| *rules = Include::NONE.to_owned());
    modest
}

/// Whether the driver has yet to read the first mirror's keys for this operation.
pub fn is_due(operation: &MirrorOperation, image: &MetadataImage) -> bool {
    matches!(operation.kind, Kind::Failback | Kind::SwitchoverSource)
        && operation.progress.step == Step::Checking
        && operation.progress.inheritance.is_none()
        && image.mirrors.contains_key(&operation.mirror)
}

/// What the driver proposes. The controller then checks each change.
pub fn inheritance(mirror: &str, heir: Heir, first: &Keys, own: &Keys) -> Inheritance {
    let (mut first, mut warnings) = (first.clone(), Vec::new());
    let is_usable = |value: &String| {
        value.len() <= LONGEST_VALUE
            && !value.contains(|letter: char| letter.is_control() && !letter.is_whitespace())
    };
    for family in FAMILIES {
        let Some(key) = family.iter().find(|key| first.get(**key).is_some_and(|value| !is_usable(value)))
        else {
            continue;
        };
        warnings.push(unread(
            mirror,
            family,
            &format!("the value of {key} is too long, or is not printable"),
        ));
        first.retain(|key, _| !family.contains(&key.as_str()));
        first.extend(own.clone().into_iter().filter(|(key, _)| family.contains(&key.as_str())));
    }
    let mut changes = heir.changes(&first, own);
    for (key, value) in heir.differences(&first, own) {
        warnings.push(kept(mirror, key, Some(value), "the mirror of the other direction has another value"));
    }
    if let Some(Some(rules)) = changes.get_mut(acls::INCLUDE)
        && let Some(about_data) = Include::only_about_data(rules)
    {
        let why = "the other cluster cannot choose rules for the types CLUSTER, USER and DELEGATION_TOKEN";
        warnings.push(kept(mirror, acls::INCLUDE, Some(rules), why));
        *rules = about_data;
    }
    let config = |(name, value): (String, Option<String>)| MirrorConfig {
        name: name.into(),
        value: value.map(Into::into),
    };
    Inheritance { configs: changes.into_iter().map(config).collect(), warnings }
}

/// For a first mirror whose keys the other cluster has not told.
pub fn without_keys(mirror: &str, heir: Heir, own: &Keys, why: &str) -> Inheritance {
    let open = Vec::from_iter(keys().filter(|key| heir.takes(key, own)));
    let warnings = Vec::from_iter((!open.is_empty()).then(|| unread(mirror, &open, why)));
    Inheritance { configs: Vec::new(), warnings }
}

fn alter_command(mirror: &str, setting: &str) -> String {
    format!("kagami mirror alter {CLUSTER_FLAGS} {} {}", flag("--mirror", mirror), flag("--config", setting))
}

/// The warning for a key that does not get the first mirror's value.
pub fn kept(mirror: &str, key: &str, value: Option<&str>, why: &str) -> DescribedReason {
    let command = alter_command(mirror, &format!("{key}={}", value.unwrap_or_default()));
    Reason::new(ReasonCode::NotInherited, format!("{key}: {why}")).mended_by(command).described()
}

fn unread(mirror: &str, keys: &[&str], why: &str) -> DescribedReason {
    let reason = Reason::new(ReasonCode::NotInherited, format!("{}: {why}", keys.join(", ")));
    reason.mended_by(alter_command(mirror, "KEY=VALUE")).described()
}

/// For a plan: the topic configs that delete records, and that the mirror will not copy. `None`: its own list counts.
pub fn excluded_keys(operation: &MirrorOperation) -> Option<Vec<StrBytes>> {
    let configs = &operation.progress.inheritance.as_ref()?.configs;
    let list = configs.iter().find(|config| config.name.as_str() == EXCLUDED_CONFIGS)?;
    let list = excluded(list.value.as_deref().map(str::to_owned)).ok()?;
    Some(deleting::keys().filter(|key| list.is_excluded(key)).map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::synchronous::{MODE, TOPICS};
    use super::*;

    fn set(pairs: &[(&str, &str)]) -> Keys {
        inheritable(pairs.iter().copied())
    }

    fn changed(inherited: &Inheritance) -> Vec<String> {
        let line = |one: &MirrorConfig| {
            format!("{}={}", one.name.as_str(), one.value.as_deref().unwrap_or_default())
        };
        inherited.configs.iter().map(line).collect()
    }

    #[test]
    fn a_new_mirror_inherits_what_it_does_not_set_and_an_old_one_only_the_mode() {
        let first = set(&[(MODE, "strict"), (topics::INCLUDE, "a.*"), ("sasl.jaas.config", "secret")]);
        let own = set(&[(MODE, "fallback"), (TOPICS, "old")]);
        for (heir, own, changes, warnings) in [
            (Heir::New, &Keys::new(), &["mirror.sync.mode=strict", "mirror.topics.include=a.*"][..], 0),
            (Heir::New, &own, &["mirror.topics.include=a.*"], 1),
            (Heir::Unused, &Keys::new(), &["mirror.sync.mode=strict"], 1),
            (Heir::Unused, &own, &[], 2),
            (Heir::Idle, &own, &["mirror.sync.mode=strict", "mirror.sync.topics="], 1),
            (Heir::Copying, &own, &[], 2),
        ] {
            let inherited = inheritance("back", heir, &first, own);
            assert_eq!(changed(&inherited), changes, "{heir:?}");
            assert_eq!(inherited.warnings.len(), warnings, "{heir:?}");
        }
    }

    #[test]
    fn the_other_cluster_chooses_no_rule_for_administrators() {
        for (rules, taken) in [("TOPIC;a.*,cluster;*,USER", "TOPIC;a.*"), ("DELEGATION_TOKEN", "NONE")] {
            let inherited = inheritance("back", Heir::New, &set(&[(acls::INCLUDE, rules)]), &Keys::new());
            assert_eq!(changed(&inherited), [format!("mirror.acl.include={taken}")]);
            assert!(inherited.warnings[0].command.as_ref().unwrap().contains(rules));
        }
    }

    #[test]
    fn only_an_operator_lets_a_reverse_mirror_copy_credentials() {
        let inherited = inheritance("back", Heir::New, &set(&[(users::INCLUDE, ".*")]), &Keys::new());
        assert!(inherited.configs.is_empty());
        assert!(inherited.warnings[0].command.as_ref().unwrap().contains("mirror.users.include=.*"));
    }

    #[test]
    fn patterns_are_not_inherited_without_their_exceptions() {
        let first = set(&[(topics::INCLUDE, ".*"), (topics::EXCLUDE, "a\u{1b}"), (MODE, "strict")]);
        let inherited = inheritance("back", Heir::New, &first, &Keys::new());
        assert_eq!(changed(&inherited), ["mirror.sync.mode=strict"]);
        assert!(!inherited.warnings[0].fails && !format!("{inherited:?}").contains("u{1b}"));
    }
}
