//! The topics in which coordinators keep their state. The first request that needs such a topic creates the topic.
//! A standby does not wait for that request: it creates each topic when it sees that the source's applications use it.

use std::sync::Arc;
use std::time::Duration;

use common::config::BrokerConfig;
use common::metadata::MetadataImage;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use common::service::Call;
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use tokio_util::sync::CancellationToken;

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
        self.create(Some(call), broker).await;
        broker.metadata.image()
    }

    async fn create(self, call: Option<&Call>, broker: &BrokerContext) {
        let config = broker.config.current();
        let topic = |_: &_| self.definition(&config);
        // Boxed: a call to the controller is large, and every request allocates the size of the largest handler.
        Box::pin(auto_create::create(call, broker, vec![self.name().into()], topic)).await;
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

/// The offset sync creates the topics of groups by writing to them. No mirror writes to the topic of transactions.
/// The controller refuses while too few brokers are registered, so the topic never gets fewer replicas than configured.
pub async fn prepare_for_transactions(broker: Arc<BrokerContext>, shutdown: CancellationToken) {
    let mut images = broker.metadata.watch();
    let may_be_due =
        |image: &Arc<MetadataImage>| !image.mirrors.is_empty() && image.topic(TRANSACTION_TOPIC).is_none();
    let preparing = async {
        loop {
            let Ok(image) = images.wait_for(may_be_due).await.map(|image| image.clone()) else { return };
            if broker.mirroring.leads_copied_transactions(&image, None) {
                CoordinatorTopic::Transactions.create(None, &broker).await;
            }
            let pause_ms = broker.config.current().mirror_metadata_refresh_interval_ms;
            tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
        }
    };
    shutdown.run_until_cancelled(preparing).await;
}

fn setting(name: &'static str, value: impl ToString) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(name.into())
        .with_value(Some(StrBytes::from_string(value.to_string())))
}
