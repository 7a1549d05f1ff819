//! A client's permissions on the topics that a pattern can match, including topics that do not exist yet (ADR 38).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use common::config::mirror::topics::{INCLUDE, expressions};
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Asker, Operation, Resource, ResourceType};

use crate::control::settings::ControlSettings;

/// The rights of the client.
pub type May<'a> = &'a dyn Fn(Operation, Resource<'_>) -> bool;

/// The rights of a client whose request has ended long ago. A denial is no line of the audit log.
pub fn rights_of<'a>(
    image: &'a MetadataImage,
    settings: &'a ControlSettings,
    principal: &'a str,
    address: &str,
) -> impl Fn(Operation, Resource<'_>) -> bool + use<'a> {
    let asker = Asker { principal, address: address.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) };
    move |wanted: Operation, resource: Resource<'_>| {
        let policy = settings.acl.policy.as_ref();
        policy.is_none_or(|policy| policy.decide(&image.acls, asker, wanted, resource).allows())
    }
}

/// False: no name fits both lists.
pub fn may_overlap(one: &str, other: &str) -> bool {
    let others = Vec::from_iter(expressions(other).map(literal_start));
    expressions(one).map(literal_start).any(|(start, is_whole)| {
        others.iter().any(|(other, is_other_whole)| {
            start == *other
                || (!is_whole && other.starts_with(&start))
                || (!is_other_whole && start.starts_with(other))
        })
    })
}

/// The text with which every fitting name begins, and whether only that text fits.
pub fn literal_start(expression: &str) -> (String, bool) {
    let mut start = String::new();
    if expression.contains('|') {
        return (start, false);
    }
    let mut letters = expression.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' | '-' => start.push(letter),
            '\\' if matches!(letters.peek(), Some('.' | '-')) => start.extend(letters.next()),
            '.' | '[' | '(' => return (start, false),
            '\\' if letters.peek() != Some(&'Q') => return (start, false),
            // A repetition can leave out the letter before it, also from behind an empty `\Q\E`.
            _ => {
                start.pop();
                return (start, false);
            }
        }
    }
    (start, true)
}

/// Rights can differ only at the names of ACLs. So these names, and one longer name behind each, stand for all names.
pub fn may_add_all(acl_names: &BTreeSet<&str>, start: &str, may: May<'_>) -> bool {
    let below = acl_names.range(start..).copied().take_while(|name| name.starts_with(start));
    below.chain([start]).all(|name| {
        let mut longer = format!("{name}*");
        while longer == "*" || acl_names.contains(longer.as_str()) {
            longer.push('*');
        }
        [name, longer.as_str()].into_iter().all(|name| may(Operation::AlterConfigs, Resource::Topic(name)))
    })
}

pub fn names_in_acls(image: &MetadataImage) -> BTreeSet<&str> {
    let acls = image.acls.iter().filter(|(acl, _)| acl.resource_type == ResourceType::Topic);
    acls.map(|(acl, _)| &*acl.name).collect()
}

pub fn may_add_any(image: &MetadataImage, may: May<'_>) -> bool {
    may_add_all(&names_in_acls(image), "", may)
}

/// New topics that fit the patterns join a push.
pub fn may_read_fitting(image: &MetadataImage, mirror: &str, may: May<'_>) -> bool {
    let values = image.config(ConfigResourceType::Mirror, mirror);
    values.and_then(|values| values.get(INCLUDE)).is_none_or(|include| may_read(image, include, may))
}

pub fn may_read(image: &MetadataImage, include: &str, may: May<'_>) -> bool {
    may_on_fitting(image, include, Operation::Read, may)
}

/// Whether the client has this right on every name that fits `include`.
pub fn may_on_fitting(image: &MetadataImage, include: &str, right: Operation, may: May<'_>) -> bool {
    let acl_names = names_in_acls(image);
    expressions(include).map(literal_start).all(|(start, is_whole)| match is_whole {
        true => may(right, Resource::Topic(&start)),
        false => may_add_all(&acl_names, &start, &|_, topic| may(right, topic)),
    })
}
