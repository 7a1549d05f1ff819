//! PURE: the broker and group configs of a source that this cluster may lack, as the coordinator last read them. They
//! are stored so that the status can warn of what would differ for applications after a failover (ADR 153).

use std::collections::BTreeMap;

use super::access::Hidden;
use super::configs::ConfigMap;
use super::fields::fields;

/// In place of a number of groups: the source has failed to list or to describe them.
pub const GROUPS_UNLISTED: u32 = u32::MAX;

/// What the source has, as of the last survey that reached it. The default means that nothing differs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingGaps {
    /// By key.
    pub brokers: BTreeMap<String, SourceSetting>,
    /// If the source has not described its broker, `brokers` and `groups` are from an earlier survey.
    pub hidden: Option<Hidden>,
    /// The configs of the groups that the mirror chooses. The next change is copied by comparing with these.
    pub groups: BTreeMap<String, ConfigMap>,
    /// The first few groups that have configs which the mirror's user may not read.
    pub denied_groups: Vec<String>,
    /// Groups with configs that were not read for another cause, such as their number. Or [`GROUPS_UNLISTED`].
    pub unread_groups: u32,
    /// The compared keys that each version of Kafka has, and that the source has not described.
    pub hidden_keys: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SourceSetting {
    /// Empty for a key that Kagami does not know, because its value may be a secret.
    pub value: String,
    /// The source's operator has chosen the value.
    pub is_set: bool,
}

fields!(SettingGaps { brokers, hidden, groups, denied_groups, unread_groups, hidden_keys });
fields!(SourceSetting { value, is_set });
