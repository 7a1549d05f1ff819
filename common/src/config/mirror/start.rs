//! PURE: the keys `mirror.start.*`, with which a new copy leaves out the source's older records, and what they mean for
//! one partition. Partitions that the source gets after that choice are copied from their first record (ADR 66).

use std::time::UNIX_EPOCH;

use super::compiled;
use crate::config::definition::{ConfigDef, ValueType, split_list};
use crate::config::error::ConfigError;
use crate::metadata::MetadataImage;
use crate::metadata::image::{ConfigMap, TopicImage};
use crate::metadata::record::ConfigResourceType;
pub use crate::metadata::start_points::{EXEMPT_TOPICS, SKIP_OLD_FORMAT, START_OFFSET};
use crate::metadata::start_points::{StartChoice, StartFrom};
use crate::names::is_valid_topic_name;

pub(super) const EXEMPT_TOPICS_KEY: ConfigDef = ConfigDef::new(
    EXEMPT_TOPICS,
    ValueType::List,
    Some(""),
    "Topics that are copied from their first record whatever mirror.start.offset says, such as a schema history: \
     regular expressions that must match a whole name.",
);
pub(super) const OFFSET_KEY: ConfigDef = ConfigDef::new(
    START_OFFSET,
    ValueType::String,
    Some("earliest"),
    "Where a new copy begins: earliest, latest, or a time such as 2026-01-31T00:00:00Z. Compacted topics, and \
     partitions that the source gets later, begin at their first record.",
);
pub(super) const SKIP_OLD_FORMAT_KEY: ConfigDef = ConfigDef::new(
    SKIP_OLD_FORMAT,
    ValueType::List,
    Some(""),
    "Names of topics whose copy begins behind the records in message format 0 or 1.",
);

pub(super) fn validate(key: &str, value: &str) -> Result<(), ConfigError> {
    let (is_valid, allowed) = match key {
        START_OFFSET => (
            parse(value).is_some(),
            "allowed are earliest, latest, or a time with its zone such as 2026-01-31T00:00:00Z (RFC 3339)",
        ),
        _ => (split_list(value).all(is_valid_topic_name), "allowed is a list of topic names"),
    };
    if is_valid { Ok(()) } else { Err(ConfigError::invalid(key, value, allowed)) }
}

fn parse(value: &str) -> Option<StartFrom> {
    match value.trim() {
        "earliest" => Some(StartFrom::Earliest),
        "latest" => Some(StartFrom::Latest),
        time => since_epoch_ms(time).map(StartFrom::TimeMs),
    }
}

/// A time with its zone, as in RFC 3339. The library knows no zone but `Z`.
pub fn since_epoch_ms(time: &str) -> Option<i64> {
    let time = time.to_ascii_uppercase();
    let (local, east_minutes) = match time.strip_suffix('Z') {
        Some(local) => (local, 0),
        None => {
            let (local, zone) = time.split_at_checked(time.len().checked_sub("+00:00".len())?)?;
            (local, zone_minutes(zone.as_bytes())?)
        }
    };
    let is_plain = local.bytes().all(|byte| byte.is_ascii_digit() || b"-T:.".contains(&byte));
    let as_utc = humantime::parse_rfc3339(&format!("{local}Z")).ok().filter(|_| is_plain)?;
    let ms = i64::try_from(as_utc.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
    Some((ms - east_minutes * 60_000).max(0))
}

fn zone_minutes(zone: &[u8]) -> Option<i64> {
    let &[sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] = zone else { return None };
    let number = |digits: [u8; 2]| {
        digits
            .into_iter()
            .try_fold(0, |sum, digit| Some(sum * 10 + i64::from(char::from(digit).to_digit(10)?)))
    };
    let (hours, minutes) = (number([h1, h2])?, number([m1, m2])?);
    (hours < 24 && minutes < 60).then_some((hours * 60 + minutes) * if sign == b'-' { -1 } else { 1 })
}

pub fn start_from(configs: &ConfigMap) -> StartFrom {
    configs.get(START_OFFSET).and_then(|value| parse(value)).unwrap_or_default()
}

pub fn is_exempt(configs: &ConfigMap, topic: &str) -> bool {
    configs.get(EXEMPT_TOPICS).is_some_and(|list| compiled::is_match(EXEMPT_TOPICS, list, topic))
}

fn start_of_mirror(image: &MetadataImage, mirror: &str) -> StartFrom {
    image.config(ConfigResourceType::Mirror, mirror).map(|configs| start_from(configs)).unwrap_or_default()
}

/// The names in [`SKIP_OLD_FORMAT`].
pub fn skipping_topics<'a>(
    image: &'a MetadataImage,
    mirror: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    split_list(configs.and_then(|configs| configs.get(SKIP_OLD_FORMAT)).map_or("", String::as_str))
}

/// The mirror has a start point, and does not know yet which partitions are older than that choice.
pub fn awaits_first_listing(image: &MetadataImage, mirror: &str) -> bool {
    image.mirrors.get(mirror).is_some_and(|known| known.first_listing.is_none())
        && start_of_mirror(image, mirror) != StartFrom::Earliest
}

/// What the keys ask of one partition of a copy. `None`: that depends on the first listing, which has not come.
pub fn choice_for(
    image: &MetadataImage,
    mirror: &str,
    topic: &TopicImage,
    partition: i32,
) -> Option<StartChoice> {
    let policy =
        image.config(ConfigResourceType::Topic, &topic.name).and_then(|own| own.get("cleanup.policy"));
    if policy.is_some_and(|policy| split_list(policy).any(|part| part == "compact")) {
        return Some(StartChoice::default());
    }
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    let applying = configs.filter(|configs| !is_exempt(configs, &topic.name));
    let mut from = applying.map(|configs| start_from(configs)).unwrap_or_default();
    if from != StartFrom::Earliest {
        let listing = image.mirrors.get(mirror)?.first_listing.as_ref()?;
        if listing.get(&topic.id).is_none_or(|partitions| partition >= *partitions) {
            from = StartFrom::Earliest;
        }
    }
    Some(StartChoice {
        from,
        skips_old_format: skipping_topics(image, mirror).any(|name| *name == *topic.name),
    })
}
