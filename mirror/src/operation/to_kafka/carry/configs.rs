//! PURE: the topic configs that differ. This cluster has been production, so its values win.

use std::collections::BTreeSet;

use common::config::mirror::own_retention;
use common::config::topic::copying::{ConfigPlan, LocalTopic, is_fence_size, is_record_key, is_same};
use common::config::topic::{deleting, validate_topic_config};
use common::metadata::image::TopicImage;
use common::security::acl::Operation;

use super::super::{Homeward, KafkaTopic, Rules, keys_at_kafka};
use super::{Difference, Item, Left};
use crate::reason::{Reason, ReasonCode};
use crate::sides::borrowed_configs::Shown;

const EXCLUDED: &str = "The key is in mirror.topic.properties.exclude";
const IS_FENCE: &str = "With this value Kafka would refuse all records";
const DELETES_OWN_RECORDS: &str =
    "Kafka has records of this topic that Kagami never had, and the new value could delete them";

/// The keys that delete more at Kafka, if Kafka gets all these values or only the harmless ones.
pub(super) fn stricter_keys(there: &Shown, mut plan: ConfigPlan) -> BTreeSet<&'static str> {
    let kafka = LocalTopic { own: &there.own, defaults: std::slice::from_ref(&there.inherited) };
    let mut stricter = BTreeSet::new();
    loop {
        let (found, before) = (kafka.stricter(&plan), plan.changes.len());
        stricter.extend(found.into_iter().map(|(key, ..)| key));
        plan.changes.retain(|key, _| !stricter.contains(key.as_str()));
        if plan.changes.len() == before {
            return stricter;
        }
    }
}

/// An excluded key differs on purpose. A default is no change, and no suggested command may expire Kafka's history.
pub(super) fn names_excluded(there: &Shown, key: &str, value: Option<&str>, is_set_here: bool) -> bool {
    let changes = std::iter::once((key.to_owned(), value.map(str::to_owned))).collect();
    is_set_here && stricter_keys(there, ConfigPlan { changes, ..ConfigPlan::default() }).is_empty()
}

impl Homeward<'_> {
    pub(in crate::operation::to_kafka) fn has_own_retention(&self, topic: &str) -> bool {
        own_retention::names(own_retention::list_of(self.image, &self.operation.mirror), topic)
    }

    /// Each cluster keeps its own value on purpose, so no difference is named either.
    fn is_own_limit(&self, topic: &TopicImage, key: &str) -> bool {
        deleting::is_retention(key) && self.has_own_retention(&topic.name)
    }

    /// The copy later fetches the pushed records again. Its history only stays if Kafka still has them all by then.
    pub(in crate::operation::to_kafka) fn shorter_retention_at_kafka(
        &self,
        topic: &TopicImage,
        there: &KafkaTopic,
    ) -> Option<Reason> {
        let shown = there.configs.as_ref()?;
        let (key, limit) = deleting::keys().filter(|key| self.is_own_limit(topic, key)).find_map(|key| {
            let (here, limit) = (self.in_force_here(topic, key)?, shown.in_force(key)?);
            deleting::is_longer(here, limit).then_some((key, limit))
        })?;
        let detail = format!(
            "Kafka keeps its {key}={limit} for {}, which is in {}. If that would expire a record written since the \
             failover, raise it at Kafka before the push, and lower it when Kagami is a ready copy again",
            topic.name,
            own_retention::TOPICS
        );
        Some(Reason::new(ReasonCode::ConfigDiffers, detail).of_topic(topic.name.clone()))
    }

    /// `None`: the key needs no change. The inner `None` removes the key at Kafka.
    fn value_for_kafka(&self, topic: &TopicImage, key: &str, there: &Shown) -> Option<Option<String>> {
        let (here, at_kafka) = (self.in_force_here(topic, key)?.to_owned(), there.in_force(key)?);
        let is_set_at_kafka = there.own.contains_key(key);
        if is_same(key, Some(&here), at_kafka) {
            None
        } else if self.own_value(topic, key).is_some() || deleting::keys().any(|known| known == key) {
            Some(Some(here))
        } else if is_set_at_kafka && validate_topic_config(key, at_kafka).is_ok() {
            // The copy had taken that value, so somebody has removed it here. Kafka's default could refuse records.
            Some(is_record_key(key).then_some(here))
        } else {
            None
        }
    }

    fn config_item(
        &self,
        topic: &TopicImage,
        there: &KafkaTopic,
        key: &'static str,
        old: &str,
        value: Option<String>,
    ) -> Item {
        let text = match &value {
            Some(value) => format!("change {key} from {old} to {value}"),
            None => format!("change {key} from {old} to the broker's default"),
        };
        Item {
            difference: Difference::Config { topic: topic.name.clone(), key, value },
            text,
            needs_consent: false,
            mirror_lacks_permission: there.lacks.contains(&Operation::AlterConfigs),
            left: None,
        }
    }

    pub(super) fn config_items(
        &self,
        topic: &TopicImage,
        there: &KafkaTopic,
        rules: &Rules,
        kafka_has_own_records: bool,
    ) -> Vec<Item> {
        let Some(shown) = self.unchanged(topic, there) else { return Vec::new() };
        let changed = keys_at_kafka()
            .into_iter()
            .filter(|key| !self.is_own_limit(topic, key))
            .filter_map(|key| Some((key, self.value_for_kafka(topic, key, &shown)?)));
        let changed = Vec::from_iter(changed.filter(|(key, value)| {
            !rules.excludes(key)
                || names_excluded(&shown, key, value.as_deref(), self.own_value(topic, key).is_some())
        }));
        let changes = changed.iter().filter(|(key, _)| !rules.excludes(key));
        let changes = changes.map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
        let stricter = stricter_keys(&shown, ConfigPlan { changes, ..ConfigPlan::default() });
        let item = |(key, value): (&'static str, Option<String>)| {
            let needs_consent = stricter.contains(key);
            let left = [
                (rules.excludes(key), EXCLUDED),
                (key == "max.message.bytes" && value.as_deref().is_some_and(is_fence_size), IS_FENCE),
                (needs_consent && kafka_has_own_records, DELETES_OWN_RECORDS),
            ];
            let left = left.into_iter().find_map(|(holds, why)| holds.then_some(Left::ByRule(why)));
            let old = shown.in_force(key).unwrap_or_default();
            Item { needs_consent, left, ..self.config_item(topic, there, key, old, value) }
        };
        changed.into_iter().map(item).collect()
    }

    pub(super) fn longer_retention(
        &self,
        topic: &TopicImage,
        there: &KafkaTopic,
        rules: &Rules,
    ) -> Vec<Item> {
        let Some(shown) = &there.configs else { return Vec::new() };
        let item = |key: &'static str| {
            let (here, old) = (self.in_force_here(topic, key)?, shown.in_force(key)?);
            deleting::is_longer(here, old)
                .then(|| self.config_item(topic, there, key, old, Some(here.to_owned())))
        };
        deleting::keys()
            .filter(|key| {
                deleting::is_retention(key) && !rules.excludes(key) && !self.is_own_limit(topic, key)
            })
            .filter_map(item)
            .collect()
    }
}
