//! Watches where the source's leaders are, for the partitions copied here. Errors of fetches tell of most changes at
//! once. This finds a deposed leader that goes on answering, and has the other leaders confirmed (ADR 168).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use common::config::mirror::topics::has_active_patterns;
use common::ids::{LeaderEpoch, TopicIdPartition};
use futures::future::join;
use parking_lot::Mutex;
use protocol::mirror::fingerprint::Fingerprint;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::confirming::Confirming;
use super::confirming::rivals_of;
use super::{MirrorDeps, Mirrors};
use crate::fetcher::{Copied, FetcherManager};
use crate::lag::Doubt;
use crate::metadata_sync::turns::{ask_each, ask_each_or_when};
use crate::source::confirmation::{Round, UncopiedTopics};
use crate::source::{SourceClient, SourceMetadata};

/// Three rounds fit into the time that the status may be ahead of them.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Between two rounds that new fetches or a restore point have asked for.
const LEAST_REST: Duration = Duration::from_millis(100);
/// The successor of a leader that hangs acknowledges nothing until its synchronous copy has found it.
const URGENT_PAUSE: Duration = Duration::from_millis(500);

/// What one mirror copies here. It is listed anew only after a fetch has begun or ended.
struct Watched {
    changes: u64,
    copied: Vec<Copied>,
    topics: Vec<Arc<str>>,
    /// Identifies an answer in which no leader has moved.
    unmoved: Mutex<Option<Fingerprint>>,
    uncopied: Arc<Mutex<UncopiedTopics>>,
}

impl Watched {
    fn new(changes: u64, copied: Vec<Copied>, uncopied: Arc<Mutex<UncopiedTopics>>) -> Watched {
        let topics: BTreeSet<Arc<str>> = copied.iter().map(|copied| copied.topic.clone()).collect();
        Watched { changes, copied, topics: topics.into_iter().collect(), unmoved: Mutex::default(), uncopied }
    }

    fn moved(&self, metadata: &SourceMetadata) -> Vec<(TopicIdPartition, LeaderEpoch)> {
        let mut unmoved = self.unmoved.lock();
        if unmoved.is_some() && *unmoved == metadata.fingerprint {
            return Vec::new();
        }
        let moved = Vec::from_iter(self.copied.iter().filter_map(|copied| {
            // What is missing or wrong in the answer is the business of the next question, not of this one.
            let leader = metadata.leader_of(&copied.topic, copied.id).ok()?;
            (leader.epoch > copied.epoch).then_some((copied.id, leader.epoch))
        }));
        *unmoved = metadata.fingerprint.clone().filter(|_| moved.is_empty());
        moved
    }
}

struct Watch {
    fetchers: Arc<FetcherManager>,
    deps: MirrorDeps,
    by_mirror: Mutex<HashMap<Arc<str>, Arc<Watched>>>,
}

pub async fn watch_leaders(
    mirrors: Arc<Mirrors>,
    fetchers: Arc<FetcherManager>,
    deps: MirrorDeps,
    stop: CancellationToken,
) {
    let watch = Watch { fetchers, deps, by_mirror: Mutex::default() };
    let due = |only_urgent: bool| {
        let (mut clients, fetchers) = (mirrors.clients(), &watch.fetchers);
        watch.by_mirror.lock().retain(|mirror, _| clients.iter().any(|client| client.mirror == *mirror));
        clients.retain(|it| {
            !only_urgent || fetchers.misses_answers(&it.mirror) || fetchers.wants_round(&it.mirror)
        });
        Vec::from_iter(
            clients.into_iter().map(|client| (client.mirror.clone(), watch.look(client, only_urgent))),
        )
    };
    let regular = ask_each(mirrors.refresh_interval().min(LONGEST_PAUSE), || due(false));
    let urgent = ask_each_or_when(URGENT_PAUSE, watch.fetchers.round_wanted(), || due(true));
    stop.run_until_cancelled(join(regular, urgent)).await;
}

impl Watch {
    async fn look(&self, client: Arc<SourceClient>, is_urgent: bool) {
        loop {
            let began = Instant::now();
            if is_urgent {
                self.fetchers.round_begins(&client.mirror);
            }
            Box::pin(self.round(&client, is_urgent)).await;
            if !is_urgent {
                return;
            }
            sleep(began.elapsed().clamp(LEAST_REST, URGENT_PAUSE)).await;
            if !self.fetchers.wants_round(&client.mirror) {
                return;
            }
        }
    }

    fn watched(&self, mirror: &Arc<str>) -> Arc<Watched> {
        let (changes, known) = (self.fetchers.changes(), self.by_mirror.lock().get(mirror).cloned());
        let uncopied = known.as_ref().map(|known| known.uncopied.clone()).unwrap_or_default();
        let watched = known
            .filter(|known| known.changes == changes)
            .unwrap_or_else(|| Arc::new(Watched::new(changes, self.fetchers.sources_of(mirror), uncopied)));
        self.by_mirror.lock().insert(mirror.clone(), watched.clone());
        watched
    }

    async fn round(&self, client: &SourceClient, is_urgent: bool) {
        let (mirror, watched) = (&client.mirror, self.watched(&client.mirror));
        if watched.copied.is_empty() {
            return;
        }
        let (asked_ms, image) = (self.deps.clock.steady_ms(), self.deps.metadata.image());
        let topics = (!has_active_patterns(&image, mirror)).then_some(&watched.topics[..]);
        let follow = |told: &SourceMetadata| {
            watched.moved(told).into_iter().for_each(|(id, epoch)| self.fetchers.source_moved(id, epoch));
        };
        // A deposed leader may not know that it is deposed, so the brokers take turns.
        let (address, listing) =
            match client.metadata_in_turn(topics, |told| !watched.moved(told).is_empty()).await {
                Ok(answer) => answer,
                Err(why) => {
                    debug!(%mirror, %why, "source leaders are not refreshed");
                    let doubt = Doubt::from(&*why.to_string());
                    return watched
                        .copied
                        .iter()
                        .for_each(|one| one.lag.note_confirmation(one.step, Err(doubt.clone())));
                }
            };
        follow(&listing);
        let mut round = Round { listing, lister: None, others: BTreeMap::new() };
        round.lister =
            round.listed().into_iter().find(|(_, at)| Some(at) == address.as_ref()).map(|(id, _)| id);
        client.ask_majority(&mut round, topics).await;
        round.listings().skip(1).for_each(follow);
        let rivals =
            BTreeSet::from_iter(watched.copied.iter().flat_map(|one| rivals_of(&round, &image, one)));
        client.ask_also(&mut round, &rivals, is_urgent).await;
        Confirming { mirror, image: &image, asked_ms, round: &round }
            .tell(&watched.copied, &mut watched.uncopied.lock());
    }
}
