//! Watches where the source's leaders are, for the partitions copied here. Errors of fetches tell of
//! most changes at once; this finds a deposed leader that goes on answering.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::fetcher::FetcherManager;
use super::manager::Mirrors;
use super::source::{SourceClient, SourceMetadata};

pub async fn watch_leaders(mirrors: Arc<Mirrors>, fetchers: Arc<FetcherManager>, stop: CancellationToken) {
    let mut interval = tokio::time::interval(mirrors.refresh_interval());
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Each source is asked by itself: a source that hangs must not delay the look at another source.
    let (mut looks, mut asked) = (FuturesUnordered::new(), HashSet::<Arc<str>>::new());
    let fetchers = &*fetchers;
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            Some(mirror) = looks.next() => {
                asked.remove::<Arc<str>>(&mirror);
            }
            _ = interval.tick() => {
                for client in mirrors.clients() {
                    if asked.insert(client.mirror.clone()) {
                        looks.push(async move {
                            look(&client, fetchers).await;
                            client.mirror.clone()
                        });
                    }
                }
            }
        }
    }
}

async fn look(client: &Arc<SourceClient>, fetchers: &FetcherManager) {
    let copied = fetchers.sources_of(&client.mirror);
    if copied.is_empty() {
        return;
    }
    let topics: BTreeSet<Arc<str>> = copied.iter().map(|copied| copied.topic.clone()).collect();
    let topics: Vec<Arc<str>> = topics.into_iter().collect();
    let moved = |metadata: &SourceMetadata| {
        let moved = copied.iter().filter_map(|copied| {
            // What is missing or wrong in the answer is the business of the next question, not of this one.
            let leader = metadata.leader_of(&copied.topic, copied.id).ok()?;
            (leader.epoch > copied.epoch).then_some((copied.id, leader.epoch))
        });
        moved.collect::<Vec<_>>()
    };
    // A deposed leader may not know that it is deposed, so the brokers take turns.
    match client.metadata_in_turn(&topics, |metadata| !moved(metadata).is_empty()).await {
        Ok(metadata) => moved(&metadata).into_iter().for_each(|(id, epoch)| fetchers.source_moved(id, epoch)),
        Err(why) => debug!(mirror = %client.mirror, %why, "source leaders are not refreshed"),
    }
}
