//! The sync job that copies each topic's *chain* of writer epochs: which clusters have accepted its writes, in order.
//! That tells the direction of a failback (ADR 60). The chain changes under a running copy if the source is itself a
//! copy, lifts a fence by force, or is restored.

use std::sync::Arc;
use std::time::Duration;

use broker_metadata::MetadataCache;
use bytes::Bytes;
use common::ids::{Association, TopicId};
use common::metadata::writer_epochs::WriterEpoch;
use kagami_mirror::sides::direction::is_copy;
use parking_lot::Mutex;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};
use tracing::warn;

use super::failed_changes::FailedChanges;
use super::findings::{Differences, bounded};
use super::runner::SyncJob;
use crate::local::MirrorController;
use crate::source::{SourceClient, writer_epochs};
use crate::state::SourceFailure;

const TOPICS_IN_A_PROPOSAL: usize = 500;
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

pub struct ChainSync {
    /// Has the mirror's present settings.
    pub shared: Arc<SourceClient>,
    /// The source's controller answers, and its silence is no trouble of the mirror.
    pub client: SourceClient,
    pub metadata: Arc<MetadataCache>,
    pub controller: MirrorController,
    pub differences: Arc<Mutex<Differences>>,
}

pub fn proposal(topic_id: TopicId, association: Association, chain: &[WriterEpoch]) -> wire::SourceChain {
    let epochs = chain.iter().map(|epoch| wire::WriterEpoch {
        number: epoch.number,
        cluster_id: epoch.cluster_id.to_string(),
        id: epoch.id.0,
    });
    wire::SourceChain {
        topic_id: Bytes::copy_from_slice(topic_id.0.as_bytes()),
        association: association.0,
        epochs: epochs.collect(),
    }
}

impl SyncJob for ChainSync {
    const NAME: &'static str = "writer epochs";
    type Memory = FailedChanges;

    async fn cycle(&self, failed: &mut FailedChanges) -> Result<(), SourceFailure> {
        let (image, mirror) = (self.metadata.image(), &self.client.mirror);
        self.client.reconfigure((*self.shared.settings()).clone(), (*self.shared.identity()).clone());
        let topics: Vec<_> =
            image.topics.by_id.values().filter(|topic| is_copy(topic, mirror)).cloned().collect();
        let chains = writer_epochs::ask(&self.client, &topics).await;
        let news = Vec::from_iter(topics.iter().filter_map(|topic| {
            let chain = chains
                .get(&topic.id)
                .filter(|chain| !chain.is_empty() && **chain != image.writer_chain(topic))?;
            Some(proposal(topic.id, topic.mirror.as_ref()?.association, chain))
        }));
        for chunk in news.chunks(TOPICS_IN_A_PROPOSAL) {
            let request = ProposeMirrorRequest { source_chains: chunk.to_vec(), ..Default::default() };
            let failure = match self.controller.propose(request).await {
                Ok(answer) if answer.error_code == 0 => None,
                Ok(answer) => Some(format!("it answers with error {}", answer.error_code)),
                Err(why) => Some(why),
            };
            if let Some(why) = failure {
                failed.note("writer epochs", "", &why);
                warn!(%mirror, why, "the source's writer epochs are not committed");
                break;
            }
        }
        self.differences.lock().of_writer_epochs = bounded(failed.end_cycle());
        Ok(())
    }

    fn urgent(&self) -> usize {
        0
    }

    fn longest_pause(&self, _: &FailedChanges) -> Duration {
        LONGEST_PAUSE
    }
}
