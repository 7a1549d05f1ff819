//! Random configs that delete records, and what they amount to.

use common::config::Properties;
use common::config::topic::copying::{self, DescribedTopic};
use common::config::topic::{TopicConfig, TopicConfigSources};
use common::metadata::image::ConfigMap;

use crate::simulation::random::Random;

pub type Choice = (&'static str, &'static [&'static str]);

const POLICIES: &[&str] = &["delete", "compact", "compact,delete"];
const SIZES: &[&str] = &["-1", "5000", "20000"];
/// The cleanup policy is the first key of both lists.
pub const BROKER_KEYS: [Choice; 4] = [
    ("log.cleanup.policy", POLICIES),
    ("log.retention.hours", &["-1", "24", "720"]),
    ("log.retention.minutes", &["60", "20160"]),
    ("log.retention.bytes", SIZES),
];
pub const TOPIC_KEYS: [Choice; 3] = [
    ("cleanup.policy", POLICIES),
    ("retention.ms", &["-1", "86400000", "604800000"]),
    ("retention.bytes", SIZES),
];

/// Sets each key with this chance, and removes it otherwise.
pub fn redraw(values: &mut ConfigMap, keys: &[Choice], thousandths: u32, random: &mut Random) {
    for (key, choices) in keys {
        match random.pick(choices).filter(|_| random.chance(thousandths)) {
            Some(value) => values.insert((*key).to_owned(), value.to_owned()),
            None => values.remove(*key),
        };
    }
}

/// The topic at one broker.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub topic: ConfigMap,
    pub broker: ConfigMap,
}

impl Settings {
    pub fn in_force(&self) -> TopicConfig {
        self.resolve(|sources| TopicConfig::resolve(&sources))
    }

    pub fn defaults(&self) -> ConfigMap {
        self.resolve(copying::defaults)
    }

    pub fn described(&self) -> DescribedTopic {
        let mut inherited = self.defaults();
        inherited.retain(|key, _| copying::is_record_key(key) && !self.topic.contains_key(key));
        DescribedTopic { own: self.topic.clone(), inherited }
    }

    fn resolve<T>(&self, read: impl FnOnce(TopicConfigSources<'_>) -> T) -> T {
        let file: Properties = self.broker.iter().collect();
        read(TopicConfigSources { topic: Some(&self.topic), broker: None, cluster: None, file: &file })
    }
}
