//! What `topic describe` shows of tiered topics. Any broker knows which these are, and the leaders know the sizes.

use std::collections::BTreeMap;

use cli_support::admin::topic_configs::Told;
use cli_support::session::Session;
use common::client::QUICK;
use common::config::HostPort;
use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::process::concurrent::join_all;
use kagami_report::status::tier::Figures;
use protocol::StrBytes;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use protocol::mirror::tier::TieredTopic;
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use serde_json::{Value, json};

/// `None`: not known.
#[derive(Default)]
pub struct Tier {
    uploads: Option<bool>,
    local_retention_ms: Option<i64>,
    local_retention_bytes: Option<i64>,
    partitions: BTreeMap<i32, Figures>,
}

impl Tier {
    fn of(told: &TieredTopic) -> Tier {
        Tier {
            uploads: Some(told.uploads),
            local_retention_ms: Some(told.local_retention_ms).filter(|limit| *limit >= -1),
            local_retention_bytes: Some(told.local_retention_bytes).filter(|limit| *limit >= -1),
            partitions: BTreeMap::new(),
        }
    }

    pub fn figures(&self, partition: i32) -> Figures {
        self.partitions.get(&partition).copied().unwrap_or_default()
    }

    pub fn line(&self) -> String {
        let limit = |value: Option<i64>| value.map_or("not known".to_owned(), |value| value.to_string());
        match self.uploads {
            None => "Tiered: no broker has told the sizes".to_owned(),
            Some(false) => "Tiered: uploads are off, and the records in the bucket stay readable".to_owned(),
            Some(true) => format!(
                "Tiered: yes  local.retention.ms: {}  local.retention.bytes: {}  (disks keep this much, until 80 % full)",
                limit(self.local_retention_ms),
                limit(self.local_retention_bytes)
            ),
        }
    }

    /// Follows the other columns of the partition.
    pub fn columns(&self, partition: i32) -> String {
        let [local, remote, lag] = self.figures(partition).words();
        let lag = if self.uploads == Some(false) { "uploads are off" } else { &lag };
        format!("  Local: {local}  Remote: {remote}  UploadLag: {lag}")
    }

    pub fn as_value(&self) -> Value {
        json!({
            "uploads": self.uploads, "local_retention_ms": self.local_retention_ms,
            "local_retention_bytes": self.local_retention_bytes,
        })
    }
}

fn name_of(topic: &MetadataResponseTopic) -> Option<&StrBytes> {
    topic.name.as_ref().map(|name| &name.0)
}

/// An older broker ignores the names, and describes its mirrors. The summary keeps that answer short.
fn question(names: Vec<StrBytes>) -> DescribeMirrorsRequest {
    DescribeMirrorsRequest { tiered_topics: Some(names), summary_only: true, ..Default::default() }
}

fn topics_in(answer: DescribeMirrorsResponse) -> Vec<TieredTopic> {
    answer.tier.map(|tier| tier.topics).unwrap_or_default()
}

/// By name, and only the tiered topics.
pub async fn of_topics(
    session: &mut Session,
    brokers: &[MetadataResponseBroker],
    topics: &[MetadataResponseTopic],
    configs: &BTreeMap<String, Told>,
) -> BTreeMap<String, Tier> {
    // Apache Kafka does not know the request.
    let Ok(first) = session.call(question(topics.iter().filter_map(name_of).cloned().collect())).await else {
        let tiered = configs.iter().filter(|(_, told)| is_enabled(told));
        return tiered.map(|(name, _)| (name.clone(), Tier::default())).collect();
    };
    let mut tiers: BTreeMap<String, Tier> =
        topics_in(first).iter().map(|told| (told.name.to_string(), Tier::of(told))).collect();
    let (session, mut questions) = (&*session, Vec::new());
    for broker in brokers {
        let led =
            topics.iter().filter(|topic| topic.partitions.iter().any(|one| one.leader_id == broker.node_id));
        let names = led.filter_map(name_of).filter(|name| tiers.contains_key(name.as_str()));
        let request = Some(Vec::from_iter(names.cloned())).filter(|names| !names.is_empty()).map(question);
        let port = u16::try_from(broker.port).unwrap_or(0);
        let address = HostPort { host: broker.host.to_string(), port }.to_string();
        questions
            .extend(request.map(|request| async move { session.call_at(&address, request, QUICK).await }));
    }
    for told in join_all(questions).await.into_iter().flatten().flat_map(topics_in) {
        if let Some(tier) = tiers.get_mut(told.name.as_str()) {
            let led = told.partitions.iter().map(|one| (one.partition_index, Figures::of(&one.figures)));
            tier.partitions.extend(led);
        }
    }
    tiers
}

fn is_enabled(configs: &Told) -> bool {
    let value = configs.as_ref().ok().and_then(|configs| configs.get(REMOTE_STORAGE_ENABLE)?.as_deref());
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
