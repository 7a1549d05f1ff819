//! Whether the source has the role that this cluster expects (ADR 57). The source of a copy should take the writes, or
//! be a ready copy itself. After a failover, the old source should take no writes. The mirror's coordinator asks.

mod findings;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::mirror::reason::Reason;
use futures::future::{join_all, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use protocol::mirror::DescribeMirrorsRequest;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::{ApiKey, Request, Response};
use tokio::time::{MissedTickBehavior, interval, sleep};

use self::findings::Findings;
use super::Mirroring;
use super::source::client::unexpected;
use super::source::metadata::by_leader;
use super::source::position::{self, Asked};
use super::source::{SourceClient, ends};
use super::state::{LastMirrored, SourceFailure};

/// An old source may be gone for good. After a failure the next question waits so many intervals.
const INTERVALS_AFTER_FAILURE: u32 = 4;
const LONGEST_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct SourceRoles(Mutex<HashMap<Arc<str>, Findings>>);

impl SourceRoles {
    pub fn reasons(&self, mirror: &str, image: &MetadataImage, now_ms: i64) -> Vec<Reason> {
        self.0.lock().get(mirror).map(|found| found.reasons(image, now_ms)).unwrap_or_default()
    }
}

pub async fn watch(mirroring: Arc<Mirroring>) {
    let pause =
        mirroring.manager.mirrors().refresh_interval().clamp(Duration::from_millis(250), LONGEST_INTERVAL);
    let mut turns = interval(pause);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Each source is asked by itself: a source that hangs must not delay the question to another source.
    let (mut watches, mut watched) = (FuturesUnordered::new(), HashSet::<Arc<str>>::new());
    loop {
        tokio::select! {
            Some(mirror) = watches.next() => {
                mirroring.source_roles.0.lock().remove::<Arc<str>>(&mirror);
                watched.remove::<Arc<str>>(&mirror);
            }
            _ = turns.tick() => {
                for mirror in mirroring.cache.image().mirrors.keys() {
                    if watched.insert(mirror.clone()) {
                        watches.push(watch_mirror(&mirroring, mirror.clone(), pause));
                    }
                }
            }
        }
    }
}

/// Returns the mirror's name when the mirror is not this broker's work.
async fn watch_mirror(mirroring: &Mirroring, mirror: Arc<str>, pause: Duration) -> Arc<str> {
    // A client of its own: the silence of an old source is no trouble of the mirror.
    let mut own_client = None;
    while mirroring.states.coordinates_mirror(&mirror) {
        let image = mirroring.cache.image();
        let Some(shared) = mirroring.manager.source(&mirror, &image) else { break };
        let settings = || (*shared.settings()).clone();
        let client = own_client
            .get_or_insert_with(|| mirroring.manager.mirrors().trial_client(&mirror, &image, settings()));
        client.reconfigure(settings(), (*shared.identity()).clone());
        let is_asked = !image.is_paused(&mirror) && client.identity().source_cluster_id.is_some();
        let has_failed = is_asked && Box::pin(look(mirroring, client, &image)).await.is_err();
        drop(image);
        sleep(if has_failed { pause * INTERVALS_AFTER_FAILURE } else { pause }).await;
    }
    mirror
}

/// After an error the earlier findings stay.
async fn look(
    mirroring: &Mirroring,
    client: &SourceClient,
    image: &MetadataImage,
) -> Result<(), SourceFailure> {
    let topics = findings::watched_topics(image, &client.mirror);
    if topics.is_empty() {
        return Ok(());
    }
    let copies = copies_at_source(client, &topics).await?;
    let (mut released, mut chained): (Vec<_>, Vec<_>) =
        topics.into_iter().partition(|topic| topic.is_failover_accepted());
    released.retain(|topic| !copies.contains(&topic.id));
    chained.retain(|topic| copies.contains(&topic.id));
    let verdicts = if chained.is_empty() { None } else { verdicts(client).await.ok() };
    let ends = if released.is_empty() { HashMap::new() } else { ends_of(client, &released).await? };
    let mut all = mirroring.source_roles.0.lock();
    let found = all.entry(client.mirror.clone()).or_default();
    found.note_chain(&chained, verdicts.as_deref(), &client.identity().own_cluster_id);
    found.note_ends(&released, &ends, mirroring.clock.steady_ms());
    Ok(())
}

/// The topics that are read-only at the source, or in a drill there. A mirror takes whole topics, so one partition
/// tells. LastMirroredOffsets needs no right on the source's mirrors.
async fn copies_at_source(
    client: &SourceClient,
    topics: &[Arc<TopicImage>],
) -> Result<HashSet<TopicId>, SourceFailure> {
    if !client.serves(ApiKey::LastMirroredOffsets).await? {
        return Ok(HashSet::new());
    }
    let request = DescribeMirrorsRequest { summary_only: true, ..Default::default() };
    let mirrors = mirrors_of(client.call(Request::DescribeMirrors(request)).await?.0)?;
    let drilled = mirrors.into_iter().filter_map(|mirror| mirror.drill).flat_map(|drill| drill.topics);
    let mut copies: HashSet<TopicId> = drilled.map(TopicId).collect();
    let first = |topic: &Arc<TopicImage>| Asked {
        topic: topic.name.clone(),
        id: TopicIdPartition::new(topic.id, 0),
        seen: None,
    };
    let asked: Vec<Asked> = topics.iter().map(first).collect();
    let answers = position::ask(client, &asked).await;
    if let Some(Err(failure)) = answers.first().filter(|_| answers.iter().all(Result::is_err)) {
        return Err(failure.clone());
    }
    for (one, answer) in asked.iter().zip(answers) {
        if answer.is_ok_and(|told| matches!(told.last_mirrored, LastMirrored::NotWritable { .. })) {
            copies.insert(one.id.topic_id);
        }
    }
    Ok(copies)
}

fn mirrors_of(response: Response) -> Result<Vec<DescribedMirror>, SourceFailure> {
    match response {
        Response::DescribeMirrors(answer) => Ok(answer.mirrors),
        _ => Err(unexpected("DescribeMirrors")),
    }
}

/// The source's own mirrors, once from each of its brokers.
async fn verdicts(client: &SourceClient) -> Result<Vec<DescribedMirror>, SourceFailure> {
    let brokers = client.metadata(Some(&[])).await?.brokers;
    let asked = brokers.into_values().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>();
    let asked = asked.into_iter().map(|address| async move {
        let request = DescribeMirrorsRequest { include_readiness: true, ..Default::default() };
        mirrors_of(client.call_at(&address, Request::DescribeMirrors(request)).await?.0)
    });
    Ok(try_join_all(asked).await?.concat())
}

/// The high watermarks that the source tells.
async fn ends_of(
    client: &SourceClient,
    topics: &[Arc<TopicImage>],
) -> Result<HashMap<TopicIdPartition, Offset>, SourceFailure> {
    let ids: HashMap<Arc<str>, TopicId> = topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect();
    let names = Vec::from_iter(ids.keys().cloned());
    let metadata = client.metadata(Some(&names)).await?;
    let mut led = Vec::new();
    for topic in topics {
        for index in (0..).take(topic.partitions.len()) {
            if let Ok(leader) = metadata.leader_of(&topic.name, TopicIdPartition::new(topic.id, index)) {
                let wanted = ends::of(index, leader.epoch);
                led.push((leader, (topic.name.clone(), wanted)));
            }
        }
    }
    let asked = by_leader(led).into_iter().map(|(address, wanted)| async move {
        client.call_at(&address, Request::ListOffsets(ends::request(wanted))).await
    });
    let mut found = HashMap::new();
    for (answer, _) in join_all(asked).await.into_iter().flatten() {
        let Response::ListOffsets(answer) = answer else { return Err(unexpected("ListOffsets")) };
        for topic in answer.topics {
            let Some(&id) = ids.get(topic.name.as_str()) else { continue };
            let told = topic.partitions.iter().filter(|one| one.error_code == 0);
            found
                .extend(told.map(|one| (TopicIdPartition::new(id, one.partition_index), Offset(one.offset))));
        }
    }
    Ok(found)
}
