//! PURE: reports that the mirror's user could not stop writes at the source after a failover, or may not see all topics
//! that the patterns match. The operator must hear of that early: nobody can grant a permission at a lost source.

use std::sync::Arc;

use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns, expressions};
use common::metadata::access::OwnGaps;
use common::metadata::image::ConfigMap;
use common::names::is_valid_topic_name;
use common::security::acl::{Operation, Resource};

use super::Here;
use crate::reason::{Reason, ReasonCode};
pub use crate::sides::borrowed_configs::LACKS_ALTER_CONFIGS;
use crate::sides::borrowed_configs::TOO_OLD_TO_FENCE;

/// Takes the place of a wildcard. It explains a denial in the source's audit log.
const INVENTED: &str = "kagami-permission-check";
const MOST_EXAMPLES: usize = 100;

/// A name that the mirror would copy, for each pattern that consists of letters and wildcards.
pub fn examples(configs: &ConfigMap) -> Vec<Arc<str>> {
    let list = |key: &str| configs.get(key).map_or("", String::as_str);
    let Some(patterns) = StandingPatterns::parse(list(INCLUDE), list(EXCLUDE)) else { return Vec::new() };
    let names = expressions(list(INCLUDE)).flat_map(|pattern| pattern.split('|')).map(|pattern| {
        pattern.trim_matches(['^', '$']).replace(".*", INVENTED).replace(".+", INVENTED).replace('\\', "")
    });
    let names =
        names.filter(|name| name.contains(INVENTED) && is_valid_topic_name(name) && patterns.fits(name));
    names.take(MOST_EXAMPLES).map(Arc::from).collect()
}

pub fn reasons(gaps: &OwnGaps, here: Here<'_>) -> Vec<Reason> {
    let too_old = gaps.is_too_old_to_fence.then(|| Reason::new(ReasonCode::CannotFence, TOO_OLD_TO_FENCE));
    let denied = gaps.unfenceable_topics.iter().map(|topic| Reason {
        command: here.tools.grant(Operation::AlterConfigs, Resource::Topic(topic)),
        ..Reason::new(ReasonCode::CannotFence, LACKS_ALTER_CONFIGS).of_topic(topic.clone())
    });
    let hidden = gaps.hidden_examples.iter().map(|name| {
        Reason::new(ReasonCode::PatternTooWide, format!("it may not describe the made-up name {name}"))
    });
    too_old.into_iter().chain(denied).chain(hidden).collect()
}
