//! Reads records of the other cluster, for all code but the fetchers that copy them (ADR 77). An answer without
//! records proves nothing, so the reader waits and asks again for the same offset.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::ids::{Offset, TopicId, TopicIdPartition};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, Request, Response};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::client::naming::fetch_version;
use super::client::{SourceClient, unexpected};
use super::misses::after_misses;
use super::reading::request;
pub use super::reading::{Absence, Obstacle, Reach, Read, Wanted};
use crate::state::SourceFailure;

const ANSWER_BYTES: usize = 16 << 20;
/// How long the other broker may wait for records. Before Kafka 3.8 this also limits a read from remote storage.
const USUAL_WAIT: Duration = Duration::from_millis(500);
const WAIT_AFTER_MISS: Duration = Duration::from_secs(1);
/// Answers in a row that settle nothing.
const MOST_MISSES: u32 = 16;
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_THROTTLE: Duration = Duration::from_secs(10);
const MOST_HALVINGS: u32 = 6;
/// So many good answers undo one halving.
const ANSWERS_TO_RECOVER: u32 = 16;

/// Carries a Fetch to one broker.
pub trait Transport {
    type Error;

    fn fetch(
        &mut self,
        request: FetchRequest,
    ) -> impl Future<Output = Result<FetchResponse, Self::Error>> + Send;
}

/// A broker of the source, over the connections that all questions share.
pub struct SourceBroker<'a> {
    pub client: &'a SourceClient,
    pub address: &'a str,
}

impl Transport for SourceBroker<'_> {
    type Error = SourceFailure;

    async fn fetch(&mut self, request: FetchRequest) -> Result<FetchResponse, SourceFailure> {
        match self.client.call_at(self.address, Request::Fetch(request)).await? {
            (Response::Fetch(answer), _) => Ok(answer),
            _ => Err(unexpected("Fetch")),
        }
    }
}

/// How much smaller the reads are after misses. A slow remote store or a quota may never deliver the full size. Clones
/// share what they learn.
#[derive(Clone, Debug, Default)]
pub struct Shrinking(Arc<AtomicU32>);

impl Shrinking {
    fn halvings(&self) -> u32 {
        self.0.load(Ordering::Relaxed).div_ceil(ANSWERS_TO_RECOVER)
    }

    fn note(&self, is_miss: bool) {
        let level = match is_miss {
            true => (self.halvings() + 1).min(MOST_HALVINGS) * ANSWERS_TO_RECOVER,
            false => self.0.load(Ordering::Relaxed).saturating_sub(1),
        };
        self.0.store(level, Ordering::Relaxed);
    }
}

pub struct Reader<T> {
    transport: T,
    reach: Reach,
    wait: Duration,
    answer_bytes: usize,
    deadline: Option<Instant>,
    shrinking: Shrinking,
}

impl<'a> Reader<SourceBroker<'a>> {
    pub fn at(client: &'a SourceClient, address: &'a str, reach: Reach) -> Self {
        Reader::over(SourceBroker { client, address }, reach)
    }
}

impl<T: Transport> Reader<T> {
    pub fn over(transport: T, reach: Reach) -> Self {
        Reader {
            transport,
            reach,
            wait: USUAL_WAIT,
            answer_bytes: ANSWER_BYTES,
            deadline: None,
            shrinking: Shrinking::default(),
        }
    }

    /// How long the other broker waits at the end of its log for more records.
    pub fn waiting_at_end(self, wait: Duration) -> Self {
        Reader { wait, ..self }
    }

    pub fn with_answer_bytes(self, answer_bytes: usize) -> Self {
        Reader { answer_bytes, ..self }
    }

    /// For a caller that must not wait long, and that asks again by itself. The time counts from now.
    pub fn giving_up_after(self, patience: Duration) -> Self {
        Reader { deadline: Instant::now().checked_add(patience), ..self }
    }

    pub fn shrinking_with(self, shrinking: &Shrinking) -> Self {
        Reader { shrinking: shrinking.clone(), ..self }
    }

    pub async fn read(&mut self, wanted: Wanted) -> Result<Read, T::Error> {
        let mut found = Read::NotNow(Obstacle::LeftOut);
        let take = |_, read| {
            found = read;
            Ok(())
        };
        self.read_each(&[wanted], take).await?;
        Ok(found)
    }

    /// For different partitions of one leader. `take` gets each index of `wanted` once, unless an error ends the call.
    /// An error code is passed on at once, because only the caller can look for another leader.
    pub async fn read_each(
        &mut self,
        wanted: &[Wanted],
        mut take: impl FnMut(usize, Read) -> Result<(), T::Error>,
    ) -> Result<(), T::Error> {
        let mut open = VecDeque::from_iter(0..wanted.len());
        let (mut growth, mut misses) = (1_usize, 0);
        while !open.is_empty() {
            let request = self.request(wanted, &open, growth, misses > 0);
            let answer = self.transport.fetch(request).await?;
            let (asked, mut obstacle) = (std::mem::take(&mut open), Obstacle::Withheld);
            let (reads, sent_bytes) = sort(answer, asked.iter().map(|index| &wanted[*index]), self.reach);
            for (&index, read) in asked.iter().zip(reads) {
                match read {
                    Read::NotNow(passing @ (Obstacle::Withheld | Obstacle::Throttled(_))) => {
                        obstacle = passing;
                        open.push_back(index);
                    }
                    settled => take(index, settled)?,
                }
            }
            self.shrinking.note(open.len() == asked.len());
            if open.len() < asked.len() {
                // Behind the first batch of an answer, a batch comes only if it fits the size of its partition.
                if sent_bytes < self.answer_bytes / 2 {
                    growth = growth.saturating_mul(4);
                }
                misses = 0;
                continue;
            }
            let pause = match obstacle {
                Obstacle::Throttled(time) => time.min(LONGEST_THROTTLE),
                _ => (FIRST_PAUSE * (1 << misses)).min(LONGEST_PAUSE),
            };
            misses += 1;
            if misses == MOST_MISSES || self.deadline.is_some_and(|end| Instant::now() + pause > end) {
                return open.into_iter().try_for_each(|index| take(index, Read::NotNow(obstacle)));
            }
            // Before 4.2, Kafka reads only the first remote partition of a request.
            open.rotate_left(1);
            sleep(pause).await;
        }
        Ok(())
    }

    fn request(
        &self,
        wanted: &[Wanted],
        open: &VecDeque<usize>,
        growth: usize,
        has_missed: bool,
    ) -> FetchRequest {
        let sized = open.iter().map(|index| {
            let grown = wanted[*index].max_bytes.saturating_mul(growth).min(self.answer_bytes);
            (&wanted[*index], after_misses(grown, self.shrinking.halvings()))
        });
        let wait = if has_missed { self.wait.max(WAIT_AFTER_MISS) } else { self.wait };
        request(sized, self.answer_bytes, self.reach, wait)
    }
}

/// Reads different partitions of one leader together. Only records count, so the caller must `read` each partition that
/// the result lacks. A topic with an id shares no request with those that are asked by name.
pub async fn read_ahead<T: Transport>(
    wanted: Vec<(Reach, Wanted)>,
    transport: impl Fn(TopicId) -> T,
) -> HashMap<TopicIdPartition, (Offset, Bytes)> {
    let (mut requests, mut found) = (HashMap::<_, Vec<Wanted>>::new(), HashMap::new());
    for (reach, one) in wanted {
        requests.entry((reach, fetch_version(i16::MAX, one.topic_id))).or_default().push(one);
    }
    requests.retain(|_, wanted| wanted.len() > 1);
    for ((reach, _), wanted) in requests {
        let mut reader = Reader::over(transport(wanted[0].topic_id), reach);
        let request = reader.request(&wanted, &(0..wanted.len()).collect(), 1, false);
        let Ok(answer) = reader.transport.fetch(request).await else { continue };
        for (one, read) in wanted.iter().zip(sort(answer, wanted.iter(), reach).0) {
            let id = TopicIdPartition::new(one.topic_id, one.at.partition);
            found.extend(read.records(one.from).ok().and_then(|it| Some((id, (one.from, it.records?)))));
        }
    }
    found
}

/// One result for each of `asked`, and the bytes of all records in the answer.
fn sort<'a>(
    answer: FetchResponse,
    asked: impl Iterator<Item = &'a Wanted>,
    reach: Reach,
) -> (Vec<Read>, usize) {
    let unanswered = match (ErrorCode::from_peer(answer.error_code), answer.throttle_time_ms) {
        (ErrorCode::None, ..=0) => Obstacle::LeftOut,
        (ErrorCode::None, ms) => Obstacle::Throttled(Duration::from_millis(ms.unsigned_abs().into())),
        (error, _) => return (asked.map(|_| Read::NotNow(Obstacle::Refused(error))).collect(), 0),
    };
    let (mut told, mut sent_bytes) = (HashMap::new(), 0);
    for topic in &answer.responses {
        // An answer names a topic by its id, or in older versions by its name.
        let id = if topic.topic.is_empty() { topic.topic_id } else { Uuid::nil() };
        for one in &topic.partitions {
            sent_bytes += one.records.as_ref().map_or(0, |records| records.len());
            told.insert((topic.topic.as_str(), id, one.partition_index), one);
        }
    }
    let read = |Wanted { at, topic_id, from, .. }: &Wanted| {
        let keys = [(&*at.topic, Uuid::nil(), at.partition), ("", topic_id.0, at.partition)];
        let found = keys.iter().find_map(|key| told.get(key).copied());
        found.map_or(Read::NotNow(unanswered), |one| Read::of(one.clone(), *from, reach))
    };
    (asked.map(read).collect(), sent_bytes)
}

#[cfg(test)]
mod tests;
