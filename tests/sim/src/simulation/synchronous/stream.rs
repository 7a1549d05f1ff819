//! A stream around the real `Cursor`: the source continues by itself, and its answers outlive the copy's fetcher.

use std::collections::VecDeque;

use common::ids::*;

use super::log::Record;
use super::world::{Node, Replica, World};
use super::{FAULTY_STEPS, Mutation};

const MOST_UNDER_WAY: usize = 5;
const REQUESTS_IN_TICK: usize = 2;
const STREAM_CONTINUES: &str = "a copy takes only the answer that begins at the end of its log";

/// A connection. It keeps the order of its answers, and loses none.
#[derive(Default)]
pub struct Stream {
    source: Option<Node>,
    requests: u64,
    /// Where the source's session stands, and the record before that offset.
    session: (usize, Option<Record>),
    answers: VecDeque<Answer>,
}

struct Answer {
    request: u64,
    due_ms: i64,
    offset: usize,
    /// `None`: the log of the source does not continue what it has sent, or what the copy has named.
    records: Option<Vec<Record>>,
}

impl World {
    /// The source leads under the epoch of the fetcher.
    pub fn stream(&mut self, node: Node, id: TopicIdPartition, passes_markers: bool) {
        for _ in 0..REQUESTS_IN_TICK {
            self.grant(node, id, passes_markers);
        }
        while self.take_answer(node, id).is_some() {}
        // As after a pause, or when the topic is added again.
        if self.happens(5) {
            self.stop_fetcher(node, id);
        }
    }

    fn happens(&mut self, thousandths: u32) -> bool {
        self.steps < FAULTY_STEPS && self.random.chance(thousandths)
    }

    fn grant(&mut self, node: Node, id: TopicIdPartition, passes_markers: bool) -> Option<()> {
        let longest_ms = if self.happens(10) { 400 } else { 15 };
        let due_ms = self.now_ms + self.random.between(1, longest_ms);
        let Replica { log, fetcher, stream, .. } = self.replica_mut(node, id)?;
        let fetcher = fetcher.as_mut()?;
        if stream.source != Some(fetcher.source) {
            *stream = Stream { source: Some(fetcher.source), ..Stream::default() };
        }
        if stream.answers.len() >= MOST_UNDER_WAY {
            return None;
        }
        stream.requests += 1;
        let request = stream.requests;
        if !fetcher.cursor.hears(request) {
            fetcher.cursor.name(request);
            stream.session = (log.len(), log.last().copied());
        }
        let (offset, last) = stream.session;
        let records = self.read_at_source(node, id, offset, last, passes_markers)?;
        let stream = &mut self.replica_mut(node, id)?.stream;
        if let Some(records) = &records {
            stream.session = (offset + records.len(), records.last().copied().or(last));
        }
        stream.answers.push_back(Answer { request, due_ms, offset, records });
        Some(())
    }

    fn take_answer(&mut self, node: Node, id: TopicIdPartition) -> Option<()> {
        let (now_ms, is_refused) = (self.now_ms, self.happens(10));
        let (hears_all, goes_on) =
            (self.is(Mutation::StreamHearsOldAnswers), self.is(Mutation::StreamGoesOnAfterDrop));
        let Replica { log, fetcher, stream, .. } = self.replica_mut(node, id)?;
        let fetcher = fetcher.as_mut()?;
        if fetcher.next != log.len() {
            // Something else has moved the log's end, so the append fails.
            self.stop_fetcher(node, id);
            return None;
        }
        stream.answers.front().filter(|answer| answer.due_ms <= now_ms)?;
        let Answer { request, offset, records, .. } = stream.answers.pop_front()?;
        if !(fetcher.cursor.hears(request) || hears_all) {
            return Some(());
        }
        if is_refused {
            if !goes_on {
                fetcher.cursor.lose();
            }
            return Some(());
        }
        // The product cannot check this: it would take missing records for a gap of the cleaner.
        let (next, number) = (fetcher.next, fetcher.number);
        if offset != next {
            self.violate(STREAM_CONTINUES, format!("{node:?} takes offset {offset} of {id} at {next}"));
            return None;
        }
        fetcher.next += records.as_ref().map_or(0, Vec::len);
        self.fetched(node, id, number, offset, records);
        Some(())
    }
}
