//! Looks for the last batch that the log here and the source's have in common, by the headers of both.
//!
//! A source of any kind sends headers in the answer to an ordinary consumer Fetch. The search reads few of them:
//! it goes down in growing steps and then up by halves (`log::agreement`).

use common::ids::*;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{BrokerId as WireBroker, FetchRequest, TopicName};
use protocol::{ErrorCode, Request, Response, StrBytes};

use crate::log::{Agreement, AgreementSearch, BatchMark, LogRange, MARKS_AT_ONCE, SearchStep};
use crate::mirror::deps::LocalPartition;
use crate::mirror::state::{SourceBounds, SourceFailure, shared_end};
use crate::mirror::verify::policy;

use super::client::{SourceClient, unexpected};
use super::lineage::{At, epoch_ends};

const CONSUMER: i32 = -1;
/// Of a partition in one answer: the first batch comes whole, however large it is.
const HEADERS_BYTES: i32 = 64 * 1024;
const WAIT_MS: i32 = 500;
/// A source that never lets the search end is given up.
const MOST_LOOKS: usize = 5_000;

/// One partition, here and there.
pub struct Compared<'a> {
    pub client: &'a SourceClient,
    /// `host:port` of the source's leader.
    pub address: &'a str,
    pub at: &'a At,
    pub topic_id: TopicId,
    pub local: &'a dyn LocalPartition,
}

/// What the search found, and whether a cleaner works at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub agreement: Agreement,
    pub source_compacts: bool,
}

impl Compared<'_> {
    /// `expected`: up to where both logs were equal once. `there`: what the source lets consumers read.
    pub async fn search(&self, there: SourceBounds, expected: Offset) -> Result<Found, SourceFailure> {
        let compacts = self.local.compacts();
        let agreement = self.search_once(there, expected, compacts).await?;
        let within = expected.min(there.log_end).min(self.local.log_range().log_end);
        if agreement.end >= within || compacts {
            return Ok(Found { agreement, source_compacts: compacts });
        }
        // A difference may be the work of a cleaner that only the source has.
        if !policy::source_compacts(self.client, &self.at.topic).await? {
            return Ok(Found { agreement, source_compacts: false });
        }
        let agreement = self.search_once(there, expected, true).await?;
        Ok(Found { agreement, source_compacts: true })
    }

    /// Where PREPARING may cut. An unclean election can have replaced records below `begin`, and a cleaner can hide
    /// that. No cleaner changes the leader epochs, so they must confirm the part that no batch proves.
    pub async fn shared_end(
        &self,
        there: SourceBounds,
        begin: Offset,
        recopy: bool,
    ) -> Result<Option<Offset>, SourceFailure> {
        let found = self.search(there, begin).await?.agreement;
        let is_doubted =
            recopy || found.end > found.proven && !self.has_same_epoch(found.end.plus(-1)).await?;
        Ok(shared_end(begin, found, is_doubted))
    }

    async fn has_same_epoch(&self, offset: Offset) -> Result<bool, SourceFailure> {
        let Some(LeaderEpoch(epoch)) = self.local.epoch_at(offset) else { return Ok(false) };
        let began = if epoch > 0 { self.source_end_of(epoch - 1).await? } else { None };
        let ended = self.source_end_of(epoch).await?;
        Ok(began.is_none_or(|began| began <= offset) && ended.is_some_and(|ended| offset < ended))
    }

    async fn source_end_of(&self, epoch: i32) -> Result<Option<Offset>, SourceFailure> {
        let asked = [(self.at.clone(), LeaderEpoch(epoch))];
        epoch_ends(self.client, self.address, &asked).await.pop().unwrap_or(Ok(None))
    }

    async fn search_once(
        &self,
        there: SourceBounds,
        expected: Offset,
        compacts: bool,
    ) -> Result<Agreement, SourceFailure> {
        let there = LogRange {
            log_start: there.log_start,
            log_end: there.log_end,
            // How far its cleaner has come, a source does not tell.
            compacted_end: if compacts { there.log_end } else { Offset::ZERO },
        };
        let mut search = AgreementSearch::beginning_at(self.local.log_range(), there, expected);
        for _ in 0..MOST_LOOKS {
            let from = match search.next_step() {
                SearchStep::Found(agreement) => return Ok(agreement),
                SearchStep::Read { from } => from,
            };
            let here = self.local.marks(from, MARKS_AT_ONCE);
            let here = here.map_err(|error| SourceFailure::CouldNotAsk(format!("the local log: {error}")))?;
            search.compare(&here, &self.source_marks(from, there.log_end).await?);
        }
        Err(SourceFailure::CouldNotAsk("its log cannot be compared: the search does not end".to_owned()))
    }

    async fn source_marks(&self, from: Offset, end: Offset) -> Result<Vec<BatchMark>, SourceFailure> {
        if from >= end {
            return Ok(Vec::new());
        }
        let request = Request::Fetch(self.request(from));
        let answer = match self.client.call_at(self.address, request).await? {
            (Response::Fetch(answer), _) => answer,
            _ => return Err(unexpected("Fetch")),
        };
        let refused = |code: i16| {
            let name =
                ErrorCode::from_code(code).map_or_else(|| code.to_string(), |code| code.name().to_owned());
            SourceFailure::CouldNotAsk(format!("its log cannot be compared: {name}"))
        };
        if answer.error_code != 0 {
            return Err(refused(answer.error_code));
        }
        let partition = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| refused(ErrorCode::UnknownTopicOrPartition.code()))?;
        if partition.error_code != 0 {
            return Err(refused(partition.error_code));
        }
        let marks = BatchMark::of(&partition.records.unwrap_or_default());
        let marks = marks.map_err(|error| SourceFailure::CouldNotAsk(format!("its batches: {error}")))?;
        if marks.is_empty() {
            let why = format!("it sends nothing from offset {from} on, and its log ends at {end}");
            return Err(SourceFailure::CouldNotAsk(why));
        }
        Ok(marks)
    }

    /// Named by id and by name: which of the two is sent depends on the source's version.
    fn request(&self, from: Offset) -> FetchRequest {
        let mut partition = FetchPartition::default();
        partition.partition = self.at.partition;
        partition.current_leader_epoch = self.at.epoch.0;
        partition.fetch_offset = from.0;
        partition.last_fetched_epoch = -1;
        partition.log_start_offset = -1;
        partition.partition_max_bytes = HEADERS_BYTES;
        let mut topic = FetchTopic::default();
        topic.topic = TopicName(StrBytes::from_string(self.at.topic.to_string()));
        topic.topic_id = self.topic_id.0;
        topic.partitions = vec![partition];
        let mut request = FetchRequest::default();
        request.replica_id = WireBroker(CONSUMER);
        request.max_wait_ms = WAIT_MS;
        request.min_bytes = 1;
        request.max_bytes = HEADERS_BYTES;
        // Up to the high watermark: whether a transaction is decided makes no difference to its bytes.
        request.isolation_level = 0;
        request.session_epoch = -1;
        request.topics = vec![topic];
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::testing::{FakePartition, FakeSource, TOPIC, batch, topic_id};

    /// A source of any kind: it knows nothing of the question.
    #[tokio::test]
    async fn an_ordinary_fetch_tells_where_two_logs_part() {
        let source = FakeSource::new(vec![batch(0, 3, 1), batch(3, 2, 1), batch(5, 4, 2)]);
        let client = source.client();
        let local = FakePartition::new(5);
        {
            let mut state = local.state.lock();
            state.log = [batch(0, 3, 1), batch(3, 2, 1), batch(5, 1, 3)].concat();
            state.log_end = 6;
        }
        let at = At { topic: TOPIC.into(), partition: 0, epoch: LeaderEpoch(3) };
        let compared = Compared {
            client: &client,
            address: "source:9092",
            at: &at,
            topic_id: topic_id(),
            local: &*local,
        };
        let there = SourceBounds { log_start: Offset(0), log_end: Offset(9) };
        for expected in [0, 3, 5] {
            let found = compared.search(there, Offset(expected)).await.unwrap();
            assert_eq!(
                found.agreement,
                Agreement { end: Offset(5), proven: Offset(5), shared: true },
                "from {expected}"
            );
        }
        // Whether a cleaner is behind a difference has to be known before it counts.
        assert!(matches!(compared.search(there, Offset(6)).await, Err(SourceFailure::CouldNotAsk(_))));
        local.state.lock().compacts = true;
        let found = compared.search(there, Offset(6)).await.unwrap();
        assert_eq!(found.agreement.end, Offset(5), "no cleaner changes an epoch");
    }

    /// The source's cleaner has dropped the offsets 3 and 4, which the release at offset 5 calls shared.
    #[tokio::test]
    async fn the_epochs_tell_whether_a_gap_below_the_release_is_shared() {
        let source = FakeSource::new(vec![batch(0, 3, 1), batch(5, 4, 9)]);
        let (client, local) = (source.client(), FakePartition::new(5));
        let at = At { topic: TOPIC.into(), partition: 0, epoch: LeaderEpoch(9) };
        let compared = Compared {
            client: &client,
            address: "source:9092",
            at: &at,
            topic_id: topic_id(),
            local: &*local,
        };
        let there = SourceBounds { log_start: Offset(0), log_end: Offset(9) };
        // The epoch of both offsets here, and at the source -> the cut
        for (here, at_source, cut) in [(1, 1, 5), (2, 2, 5), (2, 1, 3), (1, 2, 3), (3, 2, 3)] {
            {
                let mut state = local.state.lock();
                (state.log, state.log_end) = ([batch(0, 3, 1), batch(3, 2, here)].concat(), 5);
                state.compacts = true;
            }
            source.state.lock().epoch_starts = vec![(1, 0), (at_source, 3), (9, 5)];
            let found = compared.shared_end(there, Offset(5), false).await;
            assert_eq!(found, Ok(Some(Offset(cut))), "{here} {at_source}");
        }
    }
}
