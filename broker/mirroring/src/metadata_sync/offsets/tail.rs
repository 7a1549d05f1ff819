//! Follows `__consumer_offsets` of both clusters, to learn which groups have changed (applications.md#group-offsets).

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::*;
use common::names::OFFSETS_TOPIC;
use common::process::concurrent::join_all;
use futures::future::join;
use protocol::ErrorCode;
use protocol::messages::{FetchRequest, FetchResponse};

use super::here::Here;
use super::hints::{Cursor, Hints, Unreadable};
use super::ledger::News;
use super::node::Node;
use crate::source::lineage::At;
use crate::source::reader::{Absence, Obstacle, Reach, Read, Reader, Transport, Wanted};
use crate::source::{SourceClient, SourceMetadata, ends};

const READ_COMMITTED: i8 = 1;
const ANSWER_BYTES: usize = 1 << 20;
/// What one round reads at one broker. Beyond that, asking for the groups is cheaper.
const ROUND_BYTES: usize = 16 << 20;
const MOST_READS: usize = 32;
/// A round without these hints asks for the groups.
const PATIENCE: Duration = Duration::from_millis(100);
/// After a refusal that will not pass soon. The source writes each denial into its log.
const REST_MS: i64 = 60_000;

#[derive(Default)]
pub struct Tails {
    source: Tail,
    here: Tail,
}

impl Tails {
    pub async fn follow(
        &mut self,
        client: &SourceClient,
        metadata: &SourceMetadata,
        here: Here<'_>,
        now_ms: i64,
    ) -> News {
        let addresses: BTreeMap<i32, String> =
            metadata.brokers.iter().map(|(id, (host, port))| (*id, format!("{host}:{port}"))).collect();
        let there = self.source.follow(
            layout_at_source(metadata),
            addresses.iter().map(|(id, address)| (*id, Node::Source(client, address))).collect(),
            now_ms,
        );
        let brokers = here.image.brokers.keys().map(|id| (id.0, Node::Here(here.peers, *id))).collect();
        let (at_source, here) = join(there, self.here.follow(layout_here(here), brokers, now_ms)).await;
        News { at_source, here, source_since_ms: self.source.since_ms, here_since_ms: self.here.since_ms }
    }

    pub fn stop(&mut self) -> News {
        *self = Tails::default();
        News::default()
    }
}

/// For each leader, its partitions with their epochs.
#[derive(Default, PartialEq)]
struct Layout {
    topic_id: Option<TopicId>,
    led: BTreeMap<i32, BTreeMap<i32, LeaderEpoch>>,
}

fn layout_at_source(metadata: &SourceMetadata) -> Option<Layout> {
    let topic = metadata.topics.get(OFFSETS_TOPIC).filter(|topic| !topic.partitions.is_empty())?;
    let mut layout = Layout { topic_id: topic.id, ..Layout::default() };
    for (index, partition) in &topic.partitions {
        let epoch = partition.epoch.unwrap_or(LeaderEpoch::UNKNOWN);
        layout.led.entry(partition.leader?).or_default().insert(*index, epoch);
    }
    Some(layout)
}

fn layout_here(here: Here<'_>) -> Option<Layout> {
    let topic = here.image.topic(OFFSETS_TOPIC)?;
    let mut layout = Layout { topic_id: Some(topic.id), ..Layout::default() };
    for (index, partition) in (0..).zip(topic.partitions.iter()) {
        let registration = &partition.registration;
        layout.led.entry(registration.leader?.0).or_default().insert(index, registration.leader_epoch);
    }
    Some(layout)
}

/// Why records may be missed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Break {
    Passing,
    Lasting,
}

type Cursors = BTreeMap<i32, Cursor>;

#[derive(Default)]
struct Tail {
    layout: Layout,
    /// By leader.
    cursors: BTreeMap<i32, Cursors>,
    /// No record was missed since the round that began then. `None`: the topic is not followed.
    since_ms: Option<i64>,
    rests_until_ms: Option<i64>,
}

impl Tail {
    async fn follow(&mut self, layout: Option<Layout>, nodes: BTreeMap<i32, Node<'_>>, now_ms: i64) -> Hints {
        let mut all = Hints::default();
        let Some(layout) = layout.filter(|_| Some(now_ms) >= self.rests_until_ms) else {
            (self.since_ms, self.cursors) = (None, BTreeMap::new());
            return all;
        };
        // A new leader may have other records at the same offsets.
        if self.since_ms.is_none() || self.layout != layout {
            *self = Tail { layout, since_ms: Some(now_ms), ..Tail::default() };
        }
        let mut asked = Vec::new();
        for (&leader, epochs) in &self.layout.led {
            let (node, cursors) = (nodes.get(&leader).copied(), self.cursors.remove(&leader));
            let topic_id = self.layout.topic_id.unwrap_or(TopicId::ZERO);
            asked.push(async move {
                let (node, mut hints) = (node.ok_or(Break::Passing)?, Hints::default());
                let mut cursors = match cursors {
                    Some(cursors) => cursors,
                    None => stable_ends(node, epochs).await?,
                };
                read_to_ends(node, topic_id, epochs, &mut cursors, &mut hints).await?;
                Ok::<_, Break>((leader, cursors, hints))
            });
        }
        for answer in join_all(asked).await {
            match answer {
                Ok((leader, cursors, hints)) => {
                    self.cursors.insert(leader, cursors);
                    all.groups.extend(hints.groups);
                    all.has_tombstone |= hints.has_tombstone;
                }
                Err(Break::Passing) => self.since_ms = None,
                Err(Break::Lasting) => (self.since_ms, self.rests_until_ms) = (None, Some(now_ms + REST_MS)),
            }
        }
        all
    }
}

fn check(error_code: i16) -> Result<(), Break> {
    match ErrorCode::from_peer(error_code) {
        ErrorCode::None => Ok(()),
        error if error.retriable() => Err(Break::Passing),
        _ => Err(Break::Lasting),
    }
}

/// From there on, each marker follows its records.
async fn stable_ends(node: Node<'_>, epochs: &BTreeMap<i32, LeaderEpoch>) -> Result<Cursors, Break> {
    let wanted =
        epochs.iter().map(|(index, epoch)| (OFFSETS_TOPIC.into(), ends::of(*index, *epoch))).collect();
    let request = ends::request(wanted).with_isolation_level(READ_COMMITTED);
    let answer = node.ask(request).await.map_err(|_| Break::Passing)?;
    let mut cursors = Cursors::new();
    for told in answer.topics.iter().flat_map(|topic| &topic.partitions) {
        check(told.error_code)?;
        if told.offset >= 0 && epochs.contains_key(&told.partition_index) {
            cursors.insert(told.partition_index, Cursor::at(told.offset));
        }
    }
    if cursors.len() == epochs.len() { Ok(cursors) } else { Err(Break::Lasting) }
}

struct Unthrottled<'a>(Node<'a>);

impl Transport for Unthrottled<'_> {
    type Error = Break;

    async fn fetch(&mut self, request: FetchRequest) -> Result<FetchResponse, Break> {
        let answer = self.0.ask(request).await.map_err(|_| Break::Passing)?;
        // A quota would delay all other questions on this connection too.
        if answer.throttle_time_ms > 0 { Err(Break::Lasting) } else { Ok(answer) }
    }
}

/// Up to the high watermarks of the first answers. Plain commits count at once, also behind an open transaction.
async fn read_to_ends(
    node: Node<'_>,
    topic_id: TopicId,
    epochs: &BTreeMap<i32, LeaderEpoch>,
    cursors: &mut Cursors,
    hints: &mut Hints,
) -> Result<(), Break> {
    let mut ends: BTreeMap<i32, Option<i64>> = cursors.keys().map(|index| (*index, None)).collect();
    let mut room_bytes = ROUND_BYTES;
    let mut reader = Reader::over(Unthrottled(node), Reach::HighWatermark)
        .with_answer_bytes(ANSWER_BYTES)
        .waiting_at_end(Duration::ZERO)
        .giving_up_after(PATIENCE);
    for _ in 0..MOST_READS {
        let wanted = Vec::from_iter(ends.keys().filter_map(|index| {
            let at = At { topic: OFFSETS_TOPIC.into(), partition: *index, epoch: *epochs.get(index)? };
            Some(Wanted { at, topic_id, from: Offset(cursors.get(index)?.next), max_bytes: ANSWER_BYTES })
        }));
        let take = |place: usize, read| {
            let told = match read {
                Read::Records(told) | Read::Absent(Absence::AtEnd(told)) => told,
                Read::Absent(Absence::OutOfRange) => return check(ErrorCode::OffsetOutOfRange.code()),
                Read::NotNow(Obstacle::Refused(error)) => return check(error.code()),
                Read::NotNow(_) => return Err(Break::Lasting),
            };
            let index = wanted[place].at.partition;
            let (Some(end), Some(cursor)) = (ends.get_mut(&index), cursors.get_mut(&index)) else {
                return Ok(());
            };
            let records = told.records.as_deref().unwrap_or_default();
            cursor.read(records, &mut room_bytes, hints).map_err(|Unreadable| Break::Lasting)?;
            if (0..=cursor.next).contains(end.get_or_insert(told.high_watermark)) {
                ends.remove(&index);
            }
            Ok(())
        };
        reader.read_each(&wanted, take).await?;
        if ends.is_empty() {
            return Ok(());
        }
    }
    Err(Break::Lasting)
}
