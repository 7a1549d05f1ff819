//! Looks for the last batch that the log here and the source's have in common, by the headers of both.
//!
//! A source of any kind sends headers in the answer to an ordinary consumer Fetch. The search reads few of them:
//! it goes down in growing steps and then up by halves (`log::truncation::agreement`).

use std::ops::Range;

use broker_log::{Agreement, AgreementSearch, BatchMark, LogRange, MARKS_AT_ONCE, SearchStep, patiently};
use bytes::Bytes;
use common::ids::*;

use super::client::SourceClient;
use super::lineage::{At, epoch_ends};
use super::reader::{Reader, Wanted};
use crate::deps::{LocalPartition, LocalReadError};
use crate::source::policy;
use crate::state::{SourceBounds, SourceFailure, shared_end};

/// Of a partition in one answer: the first batch comes whole, however large it is.
const HEADERS_BYTES: usize = 64 * 1024;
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
    /// The source's batches from an offset, if they were read together with those of other partitions.
    pub ahead: Option<&'a (Offset, Bytes)>,
}

/// What the search found, and whether a cleaner works at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub agreement: Agreement,
    pub source_compacts: bool,
}

/// A source tells only whether it compacts now. Its log shows whether it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    None,
    OnlyHere,
    AtSourceToo,
}

/// `mark` is the first batch that a log has from `offset` on.
fn holds_whole(mark: &BatchMark, offset: Offset) -> bool {
    mark.base_offset <= offset && mark.has_all_records()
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
        let end = shared_end(begin, found, is_doubted);
        // Below an equal batch, a cleaner can have taken records here, or a tombstone at the source.
        if recopy
            && end.is_some()
            && (self.local.compacts() || policy::source_compacts(self.client, &self.at.topic).await?)
        {
            return Ok(Some(Offset::ZERO));
        }
        Ok(end)
    }

    /// Looks at the first record that the cleaner here has removed among the source's offsets `there`.
    pub async fn first_gap(&self, there: Range<Offset>) -> Result<Gap, SourceFailure> {
        let here = self.local.log_range();
        let (mut next, end) = (here.log_start.max(there.start), here.compacted_end.min(there.end));
        while next < end {
            let marks = self.local_marks(next).await?;
            let from = next;
            for mark in &marks {
                if !holds_whole(mark, next) {
                    break;
                }
                next = mark.end_offset();
            }
            if next == from {
                let is_kept =
                    self.source_marks(next, end).await?.first().is_some_and(|it| holds_whole(it, next));
                return Ok(if is_kept { Gap::OnlyHere } else { Gap::AtSourceToo });
            }
            tokio::task::yield_now().await;
        }
        Ok(Gap::None)
    }

    async fn local_marks(&self, from: Offset) -> Result<Vec<BatchMark>, SourceFailure> {
        let marks = patiently(|| self.local.marks(from, MARKS_AT_ONCE)).await;
        marks.map_err(unreadable)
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

    /// What `search` will read first at the source.
    pub fn first_read(&self, there: SourceBounds, expected: Offset) -> Option<Wanted> {
        let search = self.new_search(there, expected, self.local.compacts());
        let SearchStep::Read { from } = search.next_step() else { return None };
        (from < there.log_end).then(|| self.headers(from))
    }

    fn headers(&self, from: Offset) -> Wanted {
        Wanted { at: self.at.clone(), topic_id: self.topic_id, from, max_bytes: HEADERS_BYTES }
    }

    fn new_search(&self, there: SourceBounds, expected: Offset, compacts: bool) -> AgreementSearch {
        let there = LogRange {
            log_start: there.log_start,
            log_end: there.log_end,
            // How far its cleaner has come, a source does not tell.
            compacted_end: if compacts { there.log_end } else { Offset::ZERO },
        };
        AgreementSearch::beginning_at(self.local.log_range(), there, expected)
    }

    async fn search_once(
        &self,
        there: SourceBounds,
        expected: Offset,
        compacts: bool,
    ) -> Result<Agreement, SourceFailure> {
        let mut search = self.new_search(there, expected, compacts);
        for _ in 0..MOST_LOOKS {
            let from = match search.next_step() {
                SearchStep::Found(agreement) => return Ok(agreement),
                SearchStep::Read { from } => from,
            };
            let here = self.local_marks(from).await?;
            search.compare(&here, &self.source_marks(from, there.log_end).await?);
        }
        Err(SourceFailure::CouldNotAsk("its log cannot be compared: the search does not end".to_owned()))
    }

    async fn source_marks(&self, from: Offset, end: Offset) -> Result<Vec<BatchMark>, SourceFailure> {
        if from >= end {
            return Ok(Vec::new());
        }
        let records = match self.ahead.filter(|(at, _)| *at == from) {
            Some((_, records)) => records.clone(),
            None => {
                let reach = self.client.reach_of_copy(&self.at.topic);
                let read = Reader::at(self.client, self.address, reach).read(self.headers(from)).await?;
                let no_records =
                    |why| SourceFailure::CouldNotAsk(format!("its log cannot be compared: {why}"));
                read.unless_denied()?.records(from).map_err(no_records)?.records.unwrap_or_default()
            }
        };
        let marks = BatchMark::of(&records);
        marks.map_err(|error| SourceFailure::CouldNotAsk(format!("its batches: {error}")))
    }
}

fn unreadable(error: LocalReadError) -> SourceFailure {
    SourceFailure::OwnLog(match error {
        LocalReadError::NotNow(why) => format!("the comparison with the source waits: {why}"),
        error => format!(
            "this broker cannot read its own log for the comparison ({error}). If the log is damaged, make another \
             replica the leader"
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::messages::FetchResponse;
    use protocol::record_batch::BatchBuilder;

    use super::*;
    use crate::testing::{FakePartition, FakeSource, TOPIC, batch, next_offset, topic_id};

    const THERE: SourceBounds = SourceBounds { log_start: Offset(0), log_end: Offset(9) };

    struct Logs {
        source: FakeSource,
        client: Arc<SourceClient>,
        at: At,
        local: Arc<FakePartition>,
    }

    impl Logs {
        fn new(here: &[Bytes], there: &[Bytes]) -> Logs {
            let (source, local) = (FakeSource::new(there.to_vec()), FakePartition::new(5));
            local.state.lock().log = here.concat();
            local.state.lock().log_end = here.last().map_or(0, next_offset);
            let at = At { topic: TOPIC.into(), partition: 0, epoch: LeaderEpoch(9) };
            Logs { client: source.client(), source, at, local }
        }

        fn compacted(here: &[Bytes], there: &[Bytes]) -> Logs {
            let logs = Logs::new(here, there);
            logs.local.state.lock().compacts = true;
            logs
        }

        fn compared(&self) -> Compared<'_> {
            let Logs { client, at, local, .. } = self;
            Compared {
                client,
                address: "source:9092",
                at,
                topic_id: topic_id(),
                local: &**local,
                ahead: None,
            }
        }
    }

    #[test]
    fn a_comparison_that_waits_for_the_store_does_not_blame_the_source() {
        let told = unreadable(LocalReadError::NotNow(Default::default())).to_string();
        assert!(told.contains("object store") && !told.contains("could not ask"), "{told}");
    }

    /// A source of any kind: it knows nothing of the question.
    #[tokio::test]
    async fn an_ordinary_fetch_tells_where_two_logs_part() {
        let logs = Logs::new(
            &[batch(0, 3, 1), batch(3, 2, 1), batch(5, 1, 3)],
            &[batch(0, 3, 1), batch(3, 2, 1), batch(5, 4, 2)],
        );
        let compared = logs.compared();
        for expected in [0, 3, 5] {
            let found = compared.search(THERE, Offset(expected)).await.unwrap();
            assert_eq!(
                found.agreement,
                Agreement { end: Offset(5), proven: Offset(5), shared: true },
                "from {expected}"
            );
        }
        // Whether a cleaner is behind a difference has to be known before it counts.
        assert!(matches!(compared.search(THERE, Offset(6)).await, Err(SourceFailure::CouldNotAsk(_))));
        logs.local.state.lock().compacts = true;
        let found = compared.search(THERE, Offset(6)).await.unwrap();
        assert_eq!(found.agreement.end, Offset(5), "no cleaner changes an epoch");
    }

    #[tokio::test]
    async fn a_search_outlasts_empty_answers_and_a_quota() {
        let logs = Logs::new(&[batch(0, 5, 1)], &[batch(0, 5, 1), batch(5, 4, 2)]);
        logs.source.script(|_, state| Ok(state.response(0, state.partition_answer(Bytes::new())).into()));
        logs.source.script(|_, _| Ok(FetchResponse::default().with_throttle_time_ms(5).into()));
        assert_eq!(logs.compared().search(THERE, Offset(5)).await.unwrap().agreement.end, Offset(5));
    }

    /// The source's cleaner has dropped the offsets 3 and 4, which the release at offset 5 calls shared.
    #[tokio::test]
    async fn the_epochs_tell_whether_a_gap_below_the_release_is_shared() {
        // The epoch of both offsets here, and at the source -> the cut
        for (here, at_source, cut) in [(1, 1, 5), (2, 2, 5), (2, 1, 3), (1, 2, 3), (3, 2, 3)] {
            let logs =
                Logs::compacted(&[batch(0, 3, 1), batch(3, 2, here)], &[batch(0, 3, 1), batch(5, 4, 9)]);
            logs.source.state.lock().epoch_starts = vec![(1, 0), (at_source, 3), (9, 5)];
            let found = logs.compared().shared_end(THERE, Offset(5), false).await;
            assert_eq!(found, Ok(Some(Offset(cut))), "{here} {at_source}");
        }
    }

    /// The source was restored, and has written offset 3 again under the same epoch.
    #[tokio::test]
    async fn batches_that_no_cleaner_has_touched_differ_in_a_compacted_topic_too() {
        let other =
            BatchBuilder::new().base_offset(3).leader_epoch(1).record(7, None, Some(b"other")).build();
        let logs =
            Logs::compacted(&[batch(0, 3, 1), batch(3, 1, 1)], &[batch(0, 3, 1), other, batch(4, 5, 1)]);
        assert_eq!(logs.compared().shared_end(THERE, Offset(4), false).await, Ok(Some(Offset(3))));
    }

    #[tokio::test]
    async fn a_recopy_keeps_nothing_of_a_compacted_log() {
        let logs = Logs::compacted(&[batch(0, 5, 1)], &[batch(0, 5, 1), batch(5, 4, 1)]);
        for (recopy, cut) in [(false, 5), (true, 0)] {
            assert_eq!(logs.compared().shared_end(THERE, Offset(5), recopy).await, Ok(Some(Offset(cut))));
        }
    }

    #[tokio::test]
    async fn the_first_gap_here_tells_whether_the_source_has_compacted_too() {
        let whole = [batch(0, 3, 1), batch(3, 2, 1), batch(5, 4, 1)];
        let dropped = [batch(0, 3, 1), batch(5, 4, 1)];
        let rest = BatchBuilder::new().base_offset(3).leader_epoch(1).skip_offsets(1).record(7, None, None);
        let thinned = [batch(0, 3, 1), rest.build(), batch(5, 4, 1)];
        // The log here, the source's log, and the source's log start
        let table: [(&[Bytes], &[Bytes], _, _); 6] = [
            (&whole, &dropped, 0, Gap::None),
            (&dropped, &whole, 0, Gap::OnlyHere),
            (&thinned, &whole, 0, Gap::OnlyHere),
            (&dropped, &whole[2..], 5, Gap::None),
            (&dropped, &thinned, 0, Gap::AtSourceToo),
            (&thinned, &dropped, 0, Gap::AtSourceToo),
        ];
        for (row, (here, there, start, gap)) in table.into_iter().enumerate() {
            let logs = Logs::new(here, there);
            logs.local.state.lock().compacted_end = 9;
            assert_eq!(logs.compared().first_gap(Offset(start)..Offset(9)).await, Ok(gap), "row {row}");
        }
    }
}
