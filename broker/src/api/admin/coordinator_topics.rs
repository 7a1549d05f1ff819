//! The topics in which coordinators keep their state. The first request that needs such a topic creates the topic.

use std::sync::Arc;

use common::config::BrokerConfig;
use common::metadata::MetadataImage;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use common::service::Call;
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::auto_create;
use crate::api::BrokerContext;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorTopic {
    Offsets,
    Transactions,
    ShareStates,
}

impl CoordinatorTopic {
    pub fn name(self) -> &'static str {
        match self {
            CoordinatorTopic::Offsets => OFFSETS_TOPIC,
            CoordinatorTopic::Transactions => TRANSACTION_TOPIC,
            CoordinatorTopic::ShareStates => SHARE_STATE_TOPIC,
        }
    }

    /// Tells an operator the usual reason why the topic could not be created.
    pub fn why_missing(self) -> String {
        let key = match self {
            CoordinatorTopic::Offsets => "offsets.topic.replication.factor",
            CoordinatorTopic::Transactions => "transaction.state.log.replication.factor",
            CoordinatorTopic::ShareStates => "share.coordinator.state.topic.replication.factor",
        };
        format!(
            "there is no topic {} yet; to create it, as many brokers have to run as {key} says",
            self.name()
        )
    }

    /// Returns the metadata after the attempt, in which the topic may still be missing.
    pub async fn create_if_missing(self, call: &Call, broker: &BrokerContext) -> Arc<MetadataImage> {
        if call.image.topic(self.name()).is_some() {
            return call.image.clone();
        }
        let config = broker.config.current();
        let topic = |_: &_| self.definition(&config);
        // Boxed: a call to the controller is large, and every request allocates the size of the largest handler.
        Box::pin(auto_create::create(call, broker, vec![self.name().into()], topic)).await;
        broker.metadata.image()
    }

    fn definition(self, config: &BrokerConfig) -> CreatableTopic {
        let (groups, transactions, shares) =
            (&config.groups, &config.transactions, &config.groups.share_coordinator);
        let (partitions, replicas, configs) = match self {
            CoordinatorTopic::Offsets => (
                groups.offsets_topic_num_partitions,
                groups.offsets_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "producer"),
                    setting("segment.bytes", groups.offsets_topic_segment_bytes),
                ],
            ),
            CoordinatorTopic::Transactions => (
                transactions.topic_num_partitions,
                transactions.topic_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "uncompressed"),
                    setting("min.insync.replicas", transactions.topic_min_isr),
                    setting("segment.bytes", transactions.topic_segment_bytes),
                    setting("unclean.leader.election.enable", false),
                ],
            ),
            // The share coordinator itself deletes the records that it no longer needs.
            CoordinatorTopic::ShareStates => (
                shares.state_topic_num_partitions,
                shares.state_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "delete"),
                    setting("compression.type", "producer"),
                    setting("min.insync.replicas", shares.state_topic_min_isr),
                    setting("retention.bytes", -1),
                    setting("retention.ms", -1),
                    setting("segment.bytes", shares.state_topic_segment_bytes),
                ],
            ),
        };
        CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(self.name())))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas)
            .with_configs(configs)
    }
}

fn setting(name: &'static str, value: impl ToString) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(name.into())
        .with_value(Some(StrBytes::from_string(value.to_string())))
}
