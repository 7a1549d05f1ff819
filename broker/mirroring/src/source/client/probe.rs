//! Whether the source answers now: for the health check that finds a broker which is cut off from a synchronous source
//! (ADR 96), and for the fence of a failover (ADR 182). An ordinary question waits longer than these checks last.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::client::Staggered;
use common::config::HostPort;
use futures::future::try_join_all;
use protocol::ErrorCode;
use tokio::time::timeout;

use super::SourceClient;
use super::witnesses::MOST_WITNESSES;

const LEADERS_PATIENCE: Duration = Duration::from_secs(2);
const LEAD: Duration = Duration::from_millis(250);

impl SourceClient {
    /// A topic that the source lacks has no leader that could be missed.
    pub async fn leaders_answer(&self, topics: &[Arc<str>]) -> bool {
        let asking = async {
            let mut listings = Staggered::new(LEAD, 2 * LEAD);
            for address in self.addresses_to_probe() {
                listings.push(async move { self.metadata_at(&address, Some(topics)).await.ok_or(()) });
            }
            let listing = listings.first_success().await?.ok()?;
            let mut leaders = BTreeSet::new();
            for topic in listing.topics.values() {
                topic.error.is_none_or(|error| error == ErrorCode::UnknownTopicOrPartition).then_some(())?;
                for partition in topic.partitions.values() {
                    leaders.insert(listing.brokers.get(&partition.leader?)?.clone());
                }
            }
            let questions = Vec::from_iter(leaders.into_iter().map(|(host, port)| async move {
                self.metadata_at(&HostPort::new(host.to_string(), port).to_string(), Some(&[]))
                    .await
                    .ok_or(())
            }));
            try_join_all(questions).await.ok()
        };
        // A source that has failed before must not hold up the failover for long.
        let after_failure = self.trouble().map(|_| LEAD + *self.last_opening.lock() * 2);
        let patience = after_failure.unwrap_or(LEADERS_PATIENCE).min(LEADERS_PATIENCE);
        matches!(timeout(patience, asking).await, Ok(Some(_)))
    }

    pub async fn any_broker_answers(&self, within: Duration) -> bool {
        let lead = self.patience().min(within / 2);
        let mut questions = Staggered::new(lead, lead);
        for address in self.addresses_to_probe() {
            questions.push(async move {
                let told = self.metadata_at(&address, Some(&[])).await;
                told.map(|_| address).ok_or(())
            });
        }
        let Ok(Some(Ok(address))) = timeout(within, questions.first_success()).await else { return false };
        // If all configured addresses are silent, the other questions would not find this broker.
        let mut belief = self.belief.lock();
        if belief.address().is_none() {
            belief.adopt(Some(&address));
        }
        *self.probed.lock() = Some(address);
        true
    }

    /// The address that has answered last comes first, so a silent broker delays only one probe.
    fn addresses_to_probe(&self) -> Vec<String> {
        let settings = self.settings();
        if settings.check().is_err() {
            return Vec::new();
        }
        let mut addresses = settings.bootstrap_servers.clone();
        let mut listed = Vec::from_iter(self.nodes.lock().keys().cloned());
        listed.retain(|address| !addresses.contains(address));
        addresses.extend(listed.into_iter().take(MOST_WITNESSES));
        let last = self.probed.lock().clone();
        addresses.sort_by_key(|address| Some(address) != last.as_ref());
        addresses
    }
}
