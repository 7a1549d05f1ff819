//! PURE: the topic configs that a mirror changes at Apache Kafka (ADR 70). Kafka has no fence, so a tiny
//! `max.message.bytes` makes it refuse writes, and a push needs wider limits. The mirror *borrows* such a key: it
//! records the old value, so that it can give that value back.

#[cfg(test)]
mod tests;

use common::config::ConfigSource;
pub use common::config::topic::copying::is_fence_size;
use common::config::topic::copying::{DescribedTopic, FENCE, is_record_key};
use common::metadata::MetadataImage;
use common::metadata::borrowed::{BorrowStage, BorrowedConfigs, BorrowedKey, Purpose};
use common::metadata::image::ConfigMap;
use common::metadata::operations::MirrorOperation;
use protocol::StrBytes;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::mirror::borrowed::{BorrowAction, BorrowChange};

use crate::reason::kafka_tools::{KafkaTools, quoted};
use crate::reason::{Reason, ReasonCode};

/// Kafka's values reach the metadata log and the operator's terminal. All keys that a mirror borrows have short values.
const LONGEST_VALUE: usize = 100;

pub const LACKS_ALTER_CONFIGS: &str = "the mirror's user lacks ALTER_CONFIGS at Kafka, which the fence needs";
pub const TOO_OLD_TO_FENCE: &str =
    "before Kafka 2.6, followers enforce max.message.bytes too, so the fence would stop a lagging follower";

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Some keys of a topic, as one broker of Kafka shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// Set on the topic itself.
    pub own: ConfigMap,
    pub inherited: ConfigMap,
}

impl Shown {
    /// `None`: a value could not be given back as it is.
    pub fn of(result: &DescribeConfigsResult, keys: &[&str]) -> Option<Shown> {
        let mut shown = Shown::default();
        for entry in result.configs.iter().filter(|entry| keys.contains(&entry.name.as_str())) {
            let value = entry.value.as_deref()?.trim();
            if value.len() > LONGEST_VALUE || value.contains(char::is_control) {
                return None;
            }
            let is_own = entry.config_source == ConfigSource::Topic.code();
            let values = if is_own { &mut shown.own } else { &mut shown.inherited };
            values.insert(entry.name.to_string(), value.to_owned());
        }
        Some(shown)
    }

    pub fn in_force(&self, key: &str) -> Option<&str> {
        self.own.get(key).or_else(|| self.inherited.get(key)).map(String::as_str)
    }

    /// As the topic would be without the mirror's changes.
    pub fn before(&self, borrowed: Option<&BorrowedConfigs>) -> Shown {
        let mut shown = self.clone();
        for key in borrowed.iter().flat_map(|borrowed| &borrowed.keys) {
            put_back(key, &mut shown.own, Some(&mut shown.inherited));
        }
        shown
    }

    fn own_value(&self, key: &BorrowedKey) -> Option<&str> {
        self.own.get(key.name.as_str()).map(String::as_str)
    }

    /// The mirror's value is there in place of the old value.
    pub fn has_borrowed(&self, key: &BorrowedKey) -> bool {
        self.own_value(key).is_some_and(|value| is_ours(key, value) && Some(value) != key.old.as_deref())
    }

    /// A value that somebody else has set meanwhile counts as given back.
    pub fn has_reached(&self, borrowed: &BorrowedConfigs) -> bool {
        borrowed.keys.iter().all(|key| match key.is_being_given_back {
            true => !self.has_borrowed(key),
            false => self.own_value(key) == Some(key.value.as_str()),
        })
    }
}

fn is_ours(key: &BorrowedKey, value: &str) -> bool {
    key.value.as_str() == value || key.replaced.iter().any(|replaced| replaced.as_str() == value)
}

fn put_back(key: &BorrowedKey, own: &mut ConfigMap, inherited: Option<&mut ConfigMap>) {
    let name = key.name.to_string();
    if !own.get(&name).is_some_and(|value| is_ours(key, value)) {
        return;
    }
    own.remove(&name);
    match (&key.old, &key.inherited, inherited) {
        (Some(old), ..) => _ = own.insert(name, old.to_string()),
        (None, Some(default), Some(inherited)) => _ = inherited.insert(name, default.to_string()),
        _ => {}
    }
}

/// What the copy of a topic follows: the source's configs, with the old values of the borrowed keys.
pub fn described_before(
    image: &MetadataImage,
    mirror: &str,
    result: &DescribeConfigsResult,
) -> DescribedTopic {
    let mut topic = DescribedTopic::of(result);
    for key in image.borrowed.get(mirror, &result.resource_name).iter().flat_map(|borrowed| &borrowed.keys) {
        put_back(key, &mut topic.own, is_record_key(&key.name).then_some(&mut topic.inherited));
    }
    topic
}

/// The keys to set, and those to remove. A broker of Kafka can show an older state, so a key that seems right is
/// written too. Only a value of somebody else stays.
pub fn writes(borrowed: &BorrowedConfigs, views: &[&Shown]) -> Vec<(StrBytes, Option<StrBytes>)> {
    let write = |key: &BorrowedKey| {
        if !key.is_being_given_back {
            return Some((key.name.clone(), Some(key.value.clone())));
        }
        let is_foreign =
            |shown: &&Shown| !shown.has_borrowed(key) && shown.own_value(key) != key.old.as_deref();
        (!views.iter().all(is_foreign)).then(|| (key.name.clone(), key.old.clone()))
    };
    borrowed.keys.iter().filter_map(write).collect()
}

/// The topic shall have these values, and its old values for all other keys.
pub fn take(topic: &str, purpose: Purpose, values: &[(&str, &str)], shown: &Shown) -> BorrowChange {
    let keys = values.iter().map(|(name, value)| BorrowedKey {
        name: text(name),
        value: text(value),
        old: shown.own.get(*name).map(|old| text(old)),
        inherited: shown.inherited.get(*name).map(|default| text(default)),
        ..Default::default()
    });
    BorrowChange { topic: text(topic), purpose, keys: keys.collect(), ..Default::default() }
}

pub fn take_fence(topic: &str, shown: &Shown) -> BorrowChange {
    take(topic, Purpose::Fence, &FENCE, shown)
}

/// Ends the configs of a push. A fence stays.
pub fn give_back(topic: &str) -> BorrowChange {
    BorrowChange {
        topic: text(topic),
        action: BorrowAction::GiveBack,
        purpose: Purpose::Push,
        ..Default::default()
    }
}

/// A change that counts only while the record has this version.
pub fn about(topic: &str, borrowed: &BorrowedConfigs, action: BorrowAction) -> BorrowChange {
    BorrowChange { topic: text(topic), action, version: borrowed.version.0, ..Default::default() }
}

/// The first of these topics that Kafka has yet to change.
pub fn unsettled(
    image: &MetadataImage,
    mirror: &str,
    topics: impl IntoIterator<Item = impl AsRef<str>>,
) -> Option<Reason> {
    topics.into_iter().find_map(|topic| {
        let borrowed = image.borrowed.get(mirror, topic.as_ref())?;
        let reason = || Reason::new(ReasonCode::KafkaNotChanged, &borrowed.trouble).of_topic(topic.as_ref());
        (borrowed.stage == BorrowStage::Changing).then(reason)
    })
}

/// An operation that has made copies is done only when Kafka takes the writes to them.
pub fn unreturned(operation: &MirrorOperation, image: &MetadataImage) -> Option<Reason> {
    operation.topics.iter().map(|topic| topic.name.as_str()).find_map(|topic| {
        let borrowed = image.borrowed.get(&operation.mirror, topic)?;
        let is_due = borrowed.is_being_given_back() || is_undone(image, &operation.mirror, topic, borrowed);
        is_due.then(|| Reason::new(ReasonCode::KafkaNotChanged, &borrowed.trouble).of_topic(topic))
    })
}

/// The topic behind a permanent fence is a copy of that Kafka again, and no leader here takes writes any more. A topic
/// that was deleted here, and that a pattern has brought back, undoes nothing.
pub fn is_undone(image: &MetadataImage, mirror: &str, topic: &str, borrowed: &BorrowedConfigs) -> bool {
    let source_of = |mirror: &str| image.mirrors.get(mirror)?.source_cluster_id.as_deref();
    let Some(topic) = image.topic(topic).filter(|_| borrowed.purpose == Purpose::PermanentFence) else {
        return false;
    };
    let Some(of) = topic.mirror.as_ref().filter(|of| source_of(&of.mirror) == source_of(mirror)) else {
        return false;
    };
    let was_released = topic.partitions.iter().any(|partition| partition.mirror.release.is_some());
    crate::sides::direction::is_copy(topic, &of.mirror)
        && (of.undo || was_released || borrowed.stage == BorrowStage::Lost)
}

/// For the verdict on readiness.
pub fn reasons<'a>(image: &'a MetadataImage, mirror: &'a str) -> impl Iterator<Item = Reason> + 'a {
    image.borrowed.of_mirror(mirror).filter_map(move |(topic, borrowed)| {
        let is_copy = image.topic(topic).is_some_and(|topic| topic.is_copy_in(mirror));
        let reason = match (borrowed.stage, borrowed.purpose) {
            (BorrowStage::Changing, _) if !borrowed.trouble.is_empty() => {
                Reason::new(ReasonCode::KafkaNotChanged, &borrowed.trouble)
            }
            (BorrowStage::Lost, Purpose::Push) => Reason::new(
                ReasonCode::ConfigDiffers,
                "somebody has changed a config that the push needs at Kafka",
            ),
            (BorrowStage::Lost, _) => Reason::new(ReasonCode::FenceLost, "somebody has lifted it at Kafka"),
            (BorrowStage::Held, Purpose::PermanentFence) if is_copy => {
                Reason::new(ReasonCode::ReadOnlySource, "the fence of a switchover stands at Kafka")
                    .mended_by(lift_command(&tools_for_source(image, mirror), topic, &borrowed.keys))
            }
            _ => return None,
        };
        Some(reason.of_topic(topic.clone()))
    })
}

pub fn bootstrap_of<'a>(image: &'a MetadataImage, mirror: &str) -> &'a str {
    let configs = image.config(common::metadata::record::ConfigResourceType::Mirror, mirror);
    configs.and_then(|configs| configs.get("bootstrap.servers")).map_or("", String::as_str)
}

pub fn tools_for_source(image: &MetadataImage, mirror: &str) -> KafkaTools {
    let configs = image.config(common::metadata::record::ConfigResourceType::Mirror, mirror);
    configs.map(|configs| KafkaTools::for_source(bootstrap_of(image, mirror), configs)).unwrap_or_default()
}

/// With this line an operator gives the keys back without Kagami.
pub fn lift_command(tools: &KafkaTools, topic: &str, keys: &[BorrowedKey]) -> String {
    let old = keys.iter().filter_map(|key| Some(format!("{}={}", key.name.as_str(), key.old.as_deref()?)));
    let absent = keys.iter().filter(|key| key.old.is_none()).map(|key| key.name.to_string());
    let lists = [("--add-config", Vec::from_iter(old)), ("--delete-config", Vec::from_iter(absent))];
    let mut line = format!("kafka-configs.sh {} --alter --topic {}", tools.connection_flags(), quoted(topic));
    for (flag, list) in lists.iter().filter(|(_, list)| !list.is_empty()) {
        line += &format!(" {flag} {}", quoted(&list.join(",")));
    }
    line
}
