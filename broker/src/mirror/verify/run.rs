//! Reads both sides of one partition, a few batches at a time.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::ids::*;
use protocol::api::ApiKey;
use protocol::messages::FetchRequest;
use protocol::record_batch::{BatchError, batches};
use protocol::{ErrorCode, Request, Response};
use thiserror::Error;

use crate::mirror::deps::{LocalPartition, SourceConnection};
use crate::mirror::fetcher::session::{Limits, SourceSession, Wanted};
use crate::mirror::fetcher::size::after_misses;
use crate::mirror::source::comparing::{Compared, Gap};
use crate::mirror::source::lineage::{self, At};
use crate::mirror::source::{SourceClient, replicated};
use crate::mirror::state::{SourceFailure, SourceLeader};
use crate::unpacking::aside;

use super::compaction::CompactionRules;
use super::compare::{Comparison, Need, Progress, Side, Tally};
use super::head::{Expected, Head};

/// Read at once from each side; a batch that is larger comes alone. The source may be far away.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;
const LARGEST_ANSWER_BYTES: usize = 128 * 1024 * 1024;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Empty answers in a row where data was promised.
const EMPTY_ANSWERS: u32 = 10;

#[derive(Clone, Debug)]
pub struct Verified {
    pub from: Offset,
    pub to: Offset,
    pub tally: Tally,
    /// There was no time for the rest, up to here.
    pub until: Option<Offset>,
    pub outside: Outside,
    pub has_more_here: bool,
}

/// The offsets that lie outside the compared range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outside {
    pub head: Head,
    pub before_start_point: i64,
    pub at_source: i64,
    pub here: i64,
}

/// Why a partition could not be compared.
#[derive(Debug, Error)]
pub enum VerifyError {
    /// The source could not be asked, or refused.
    #[error("the source: {0}")]
    Source(String),
    /// What was read on one of the sides cannot be compared.
    #[error("{0}")]
    Records(String),
}

#[derive(Clone, Debug)]
pub struct VerifyTarget {
    pub id: TopicIdPartition,
    pub topic: Arc<str>,
    /// Where either side may have compacted its log.
    pub compaction: Option<CompactionRules>,
    /// Goes on where an earlier comparison ended.
    pub from: Option<Offset>,
    /// A released copy is compared up to here: what comes after was written by clients. Or up to where an earlier
    /// comparison was to go.
    pub until: Option<Offset>,
    /// Then it tells how far it has come.
    pub ends_at: Option<Instant>,
    /// The copy owes no record below this offset.
    pub start_point: Offset,
    pub expected_by_source: Expected,
    pub expected_here: Expected,
}

/// Compares from the higher log start to the lower end: what the source serves to readers of committed
/// data, and what is on all in-sync replicas here.
pub async fn verify_partition(
    client: &SourceClient,
    partition: Arc<dyn LocalPartition>,
    target: VerifyTarget,
) -> Result<Verified, VerifyError> {
    let metadata = client.metadata(Some(std::slice::from_ref(&target.topic))).await.map_err(text)?;
    let leader = metadata.leader_of(&target.topic, target.id).map_err(text)?;
    let address = leader.address();
    let at = At { topic: target.topic.clone(), partition: target.id.partition, epoch: leader.epoch };
    // Read before the source's log start, because the copy follows that start at any moment.
    let own_start = partition.status().log_start_offset;
    let bounds = lineage::bounds(client, &address, std::slice::from_ref(&at)).await.into_iter().next();
    let bounds = bounds.ok_or_else(|| VerifyError::Source("it told no offsets".to_owned()))?.map_err(text)?;
    let here = partition.status();
    let from = here.log_start_offset.max(bounds.log_start).max(target.from.unwrap_or(Offset::ZERO));
    let mut to = here.high_watermark.min(bounds.log_end);
    if let Some(until) = target.until {
        to = to.min(until);
    }
    let lacking = bounds.log_start.max(target.start_point)..own_start.min(bounds.log_end);
    let chosen_end = target.start_point.min(lacking.end);
    let head = head_of(client, &address, &at, lacking, &target).await.map_err(text)?;
    let offsets = |from: Offset, to: Offset| (to.0 - from.0).max(0);
    let before_start_point = offsets(bounds.log_start, chosen_end);
    let told = offsets(from, to) + head.missing + head.expired_here + before_start_point;
    let outside = Outside {
        head,
        before_start_point,
        at_source: (offsets(bounds.log_start, bounds.log_end) - told).max(0),
        here: offsets(here.log_start_offset, here.high_watermark) - offsets(from, to),
    };
    if from >= to {
        return Ok(Verified {
            from,
            to: from,
            tally: Tally::default(),
            until: None,
            outside,
            has_more_here: false,
        });
    }
    let mut compaction = target.compaction;
    if let Some(rules) = compaction.as_mut().filter(|rules| rules.source_keeps_all) {
        let logs =
            Compared { client, address: &address, at: &at, topic_id: target.id.topic_id, local: &*partition };
        rules.source_keeps_all =
            logs.first_gap(bounds.log_start..to).await.map_err(text)? != Gap::AtSourceToo;
    }
    let client_id = format!("broker-mirror-verifier-{}", client.mirror);
    let opened = client.open(&address, &client_id, LARGEST_ANSWER_BYTES).await.map_err(text)?;
    let mut source = SourceReader {
        connection: opened.connection,
        leader,
        target: target.clone(),
        next: from,
        misses: 0,
        reads_replicated: client.reads_replicated(&target.topic),
        reads_committed: partition.unended_transactions().is_empty(),
    };
    let mut local_next = from;
    let mut comparison = Comparison::new(from.0, to.0, compaction);
    let ends = match target.compaction {
        Some(_) => (here.high_watermark, bounds.log_end),
        None => (to, to),
    };
    loop {
        let need;
        (need, comparison) = aside(move || (comparison.advance(), comparison)).await;
        if need.map_err(VerifyError::Records)? == Need::Done {
            break;
        }
        if target.ends_at.is_some_and(|end| Instant::now() >= end) {
            let Progress { to: reached, tally } = comparison.settled();
            return Ok(Verified {
                from,
                to: Offset(reached),
                tally,
                until: Some(to),
                outside,
                has_more_here: comparison.has_more_here,
            });
        }
        let (wants_local, wants_source) = (comparison.wants(Side::Local), comparison.wants(Side::Source));
        let theirs = async {
            let more = wants_source && source.next < ends.1;
            if more { source.read().await } else { Ok(Bytes::new()) }
        };
        let ours = async {
            let more = wants_local && local_next < ends.0;
            if more { partition.read(local_next, ends.0, CHUNK_BYTES) } else { Ok(Bytes::new()) }
        };
        // The source sends while this log is read.
        let (theirs, ours) = tokio::join!(theirs, ours);
        if wants_local {
            let ours = ours.map_err(|error| VerifyError::Records(error.to_string()))?;
            local_next =
                feed(&mut comparison, Side::Local, &ours, local_next).map_err(VerifyError::Records)?;
        }
        if wants_source {
            let theirs = theirs.map_err(VerifyError::Source)?;
            source.next =
                feed(&mut comparison, Side::Source, &theirs, source.next).map_err(VerifyError::Records)?;
        }
    }
    Ok(Verified {
        from,
        to,
        tally: comparison.tally(),
        until: None,
        outside,
        has_more_here: comparison.has_more_here,
    })
}

/// `lacking`: the offsets that the source has from the copy's start point up to the copy's log start.
async fn head_of(
    client: &SourceClient,
    address: &str,
    at: &At,
    lacking: Range<Offset>,
    target: &VerifyTarget,
) -> Result<Head, SourceFailure> {
    let end = lacking.end;
    let first_since = |oldest_ms: i64| async move {
        lineage::offset_for_time(client, address, at, oldest_ms).await.map(|first| first.unwrap_or(end))
    };
    let first = match target.expected_by_source {
        _ if lacking.is_empty() => end,
        Expected::FromItsOwnStart => end,
        Expected::All => lacking.start,
        Expected::Since(oldest_ms) => first_since(oldest_ms).await?.max(lacking.start),
    };
    let first_kept_here = match target.expected_here {
        _ if first >= end => end,
        Expected::FromItsOwnStart => end,
        Expected::All => first,
        // Records without a timestamp do not tell their age.
        Expected::Since(_) if first_since(0).await? >= end => first,
        Expected::Since(oldest_ms) => first_since(oldest_ms).await?,
    };
    Ok(Head::of(first..end, first_kept_here))
}

fn text(failure: SourceFailure) -> VerifyError {
    VerifyError::Source(failure.to_string())
}

/// Hands whole batches over; none left means that the side has ended. Returns the offset behind them.
fn feed(comparison: &mut Comparison, side: Side, bytes: &Bytes, next: Offset) -> Result<Offset, String> {
    let mut after = next;
    for batch in batches(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Incomplete { .. }) => break,
            Err(error) => return Err(error.to_string()),
        };
        if batch.header.next_offset() <= after.0 {
            return Err(format!("a batch up to {} where {after} is next", batch.header.last_offset()));
        }
        after = Offset(batch.header.next_offset());
        comparison.push(side, batch.header, bytes.slice_ref(batch.bytes));
    }
    if after == next {
        comparison.end(side);
    }
    Ok(after)
}

struct SourceReader {
    connection: Box<dyn SourceConnection>,
    leader: SourceLeader,
    target: VerifyTarget,
    next: Offset,
    /// Reads that the source has given up, as Kafka does if its remote storage is slow.
    misses: u32,
    reads_replicated: bool,
    /// A copy that was synchronous can still hold a transaction that is open at the source.
    reads_committed: bool,
}

impl SourceReader {
    async fn read(&mut self) -> Result<Bytes, String> {
        let mut is_withheld = false;
        for _ in 0..EMPTY_ANSWERS {
            let (records, last_stable) = self.fetch().await?;
            if !records.is_empty() {
                return Ok(records);
            }
            is_withheld = self.next < last_stable;
            self.misses += u32::from(is_withheld);
        }
        if is_withheld {
            return Err(format!("it has records from offset {} on, and sends none", self.next));
        }
        // An open transaction keeps the rest from readers of committed data.
        Ok(Bytes::new())
    }

    /// Also gives the source's last stable offset.
    async fn fetch(&mut self) -> Result<(Bytes, Offset), String> {
        let version = self.connection.version_of(ApiKey::Fetch).ok_or("no common version of Fetch")?;
        let version = crate::mirror::source::client::naming::fetch_version(version, self.target.id.topic_id);
        let wanted = Wanted {
            id: self.target.id,
            topic: self.target.topic.clone(),
            offset: self.next,
            source_epoch: self.leader.epoch,
            max_bytes: i32::try_from(after_misses(CHUNK_BYTES, self.misses)).unwrap_or(i32::MAX),
        };
        let limits = Limits { max_wait_ms: 100, min_bytes: 1, max_bytes: wanted.max_bytes };
        let mut session = SourceSession::default();
        session.want(wanted);
        let request = without_session(session.request(limits, version));
        let request = match self.reads_replicated {
            true => replicated::fetch(request),
            false => request.with_isolation_level(self.reads_committed.into()),
        };
        let answer = self.connection.call(Request::Fetch(request), version, READ_TIMEOUT).await;
        let answer = match answer.map_err(|error| error.to_string())? {
            Response::Fetch(answer) => answer,
            _ => return Err("unexpected answer to Fetch".to_owned()),
        };
        let error = |code: i16| {
            ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned())
        };
        if answer.error_code != 0 {
            return Err(error(answer.error_code));
        }
        let partition = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or("the answer leaves the partition out")?;
        if partition.error_code != 0 {
            return Err(error(partition.error_code));
        }
        Ok((partition.records.unwrap_or_default(), Offset(partition.last_stable_offset)))
    }
}

/// A full request that opens no session.
fn without_session(mut request: FetchRequest) -> FetchRequest {
    request.session_id = 0;
    request.session_epoch = -1;
    request
}
