//! Reads both sides of one partition, a few batches at a time.

use std::ops::Range;
use std::time::{Duration, Instant};

use broker_log::patiently;
use broker_log::unpacking::aside;
use bytes::Bytes;
use common::ids::*;
use protocol::api::ApiKey;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::record_batch::{BatchError, batches};
use protocol::{Request, Response};
use thiserror::Error;

use super::beginning::Beginning;
use super::compaction::CompactionRules;
use super::compare::{Comparison, Need, Progress, Side, Tally};
use super::head::{Expected, Head};
use crate::deps::SourceConnection;
use crate::source::SourceClient;
use crate::source::client::naming::fetch_version;
use crate::source::comparing::{Compared, Gap};
use crate::source::lineage::{self, At};
use crate::source::reader::{Absence, Obstacle, Read, Reader, Transport, Wanted};
use crate::state::SourceFailure;

/// Read at once from each side; a batch that is larger comes alone. The source may be far away.
pub(super) const CHUNK_BYTES: usize = 4 * 1024 * 1024;
const LARGEST_ANSWER_BYTES: usize = 128 * 1024 * 1024;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// For a transaction that is open at the source.
const WAIT_AT_END: Duration = Duration::from_secs(1);
/// Beyond `ends_at`. The command waits longer for the answer.
const OVERTIME: Duration = Duration::from_secs(3);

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outside {
    pub head: Head,
    pub before_start_point: i64,
    pub at_source: i64,
    pub here: i64,
}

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
    /// Where either side may have compacted its log.
    pub compaction: Option<CompactionRules>,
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
    beginning: Beginning,
    target: VerifyTarget,
) -> Result<Verified, VerifyError> {
    let Beginning { log, address, own_start, bounds, here, reach, first, mut records, .. } = beginning;
    let (partition, Wanted { at, topic_id, from, .. }) = (log.local, first);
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
        let logs = Compared { client, address: &address, at: &at, topic_id, local: &*partition, ahead: None };
        rules.source_keeps_all =
            logs.first_gap(bounds.log_start..to).await.map_err(text)? != Gap::AtSourceToo;
    }
    let mut source =
        Reader::over(OwnConnection::new(client, &address, topic_id), reach).waiting_at_end(WAIT_AT_END);
    if let Some(end) = target.ends_at {
        source = source.giving_up_after(end.saturating_duration_since(Instant::now()) + OVERTIME);
    }
    let (mut local_next, mut source_next, mut is_throttled) = (from, from, false);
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
        if is_throttled || target.ends_at.is_some_and(|end| Instant::now() >= end) {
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
            if !wants_source || source_next >= ends.1 {
                return Ok(Some(Bytes::new()));
            }
            if let Some(records) = records.take() {
                return Ok(Some(records));
            }
            let wanted = Wanted { at: at.clone(), topic_id, from: source_next, max_bytes: CHUNK_BYTES };
            match source.read(wanted).await? {
                // An open transaction keeps the rest from readers of committed data.
                Read::Absent(Absence::AtEnd(_)) => Ok(Some(Bytes::new())),
                // The command goes on from here, and allows more time if that is needed.
                Read::NotNow(Obstacle::Throttled(_)) if target.ends_at.is_some() => Ok(None),
                read => read.records(source_next).map(|answer| Some(answer.records.unwrap_or_default())),
            }
        };
        let ours = async {
            let more = wants_local && local_next < ends.0;
            if more {
                patiently(|| partition.read(local_next, ends.0, CHUNK_BYTES)).await
            } else {
                Ok(Bytes::new())
            }
        };
        // The source sends while this log is read.
        let (theirs, ours) = tokio::join!(theirs, ours);
        if wants_local {
            let ours = ours.map_err(|error| VerifyError::Records(error.to_string()))?;
            local_next =
                feed(&mut comparison, Side::Local, &ours, local_next).map_err(VerifyError::Records)?;
        }
        if wants_source {
            let Some(theirs) = theirs.map_err(VerifyError::Source)? else {
                is_throttled = true;
                continue;
            };
            source_next =
                feed(&mut comparison, Side::Source, &theirs, source_next).map_err(VerifyError::Records)?;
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

/// Large answers would delay the mirror's other questions.
pub(super) struct OwnConnection<'a> {
    client: &'a SourceClient,
    address: &'a str,
    topic_id: TopicId,
    /// Most logs of a group need none.
    opened: Option<Box<dyn SourceConnection>>,
}

impl<'a> OwnConnection<'a> {
    pub(super) fn new(client: &'a SourceClient, address: &'a str, topic_id: TopicId) -> Self {
        OwnConnection { client, address, topic_id, opened: None }
    }
}

impl Transport for OwnConnection<'_> {
    type Error = String;

    async fn fetch(&mut self, request: FetchRequest) -> Result<FetchResponse, String> {
        let connection = match &mut self.opened {
            Some(connection) => connection,
            none => {
                let client_id = format!("broker-mirror-verifier-{}", self.client.mirror);
                let opened = self.client.open(self.address, &client_id, LARGEST_ANSWER_BYTES).await;
                none.insert(opened.map_err(|why| why.to_string())?.connection)
            }
        };
        let highest = connection.version_of(ApiKey::Fetch).ok_or("no common version of Fetch")?;
        let version = fetch_version(highest, self.topic_id);
        let answer = connection.call(Request::Fetch(request), version, READ_TIMEOUT).await;
        match answer.map_err(|error| error.to_string())? {
            Response::Fetch(answer) => Ok(answer),
            _ => Err("unexpected answer to Fetch".to_owned()),
        }
    }
}
