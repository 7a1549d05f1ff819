//! Sources before Kafka 3.1 are fetched from by name. An answer may then be of another topic than the one that is
//! copied: it was deleted and made anew while the fetch was on its way. So what has arrived is appended only after
//! the same broker, asked later, has shown that the name still belongs to the id (rules.md#source-epochs).

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::*;
use protocol::{Request, Response};

use crate::mirror::source::client::unexpected;
use crate::mirror::source::{SourceClient, metadata};
use crate::mirror::state::{FetchStop, SourceFailure};

use super::slot::FetchSlot;

/// The source broker that the fetcher asks if it has to check a topic's identity.
pub struct NamedSource {
    pub client: Arc<SourceClient>,
    /// The broker that answers the fetches: another one may not have heard yet of what it serves.
    pub address: String,
}

impl NamedSource {
    /// Stops the slots whose topic is not, or cannot be shown to be, the one that is copied. The state machine asks
    /// the source what became of it; nothing is appended in a stopped slot.
    pub async fn confirm<'a>(&self, arrived: impl Iterator<Item = &'a Arc<FetchSlot>>) {
        let slots: Vec<&Arc<FetchSlot>> = arrived.collect();
        let topics: BTreeMap<Arc<str>, TopicId> =
            slots.iter().map(|slot| (slot.topic.clone(), slot.id.topic_id)).collect();
        let confirmed = self.still_there(&topics).await.unwrap_or_else(|why| {
            tracing::debug!(mirror = %self.client.mirror, source = self.address, %why, "topic ids are not confirmed");
            Vec::new()
        });
        for slot in slots.into_iter().filter(|slot| !confirmed.contains(&slot.id.topic_id)) {
            slot.stop(FetchStop::SourceMoved { epoch: None });
        }
    }

    async fn still_there(&self, topics: &BTreeMap<Arc<str>, TopicId>) -> Result<Vec<TopicId>, SourceFailure> {
        let names: Vec<Arc<str>> = topics.keys().cloned().collect();
        let request = Request::Metadata(metadata::request(Some(&names)));
        let found = match self.client.call_at(&self.address, request).await? {
            (Response::Metadata(answer), version) => metadata::parse(&answer, version)?,
            _ => return Err(unexpected("Metadata")),
        };
        let is_same = |(name, id): &(&Arc<str>, &TopicId)| {
            let topic = found.topics.get(*name);
            topic.is_some_and(|topic| topic.error.is_none() && topic.check_id(**id).is_ok())
        };
        Ok(topics.iter().filter(is_same).map(|(_, id)| *id).collect())
    }
}
