//! Finds the objects that the store has lost or damaged, and has the broker upload them again. A daemon leaves that to
//! its background jobs, but `--once` ends before them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use broker_tier::objects::{Objects, Rates};
use broker_tier::points::rebuild::losses::leave_out_lost;
use broker_tier::reader::history::{History, Unread};
use cli_support::failure::Failure;
use common::ids::{Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{PartitionTier, RemoteRange};
use common::words::{some_of, total};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::nodes::Nodes;
use super::{Job, refused};
use crate::points::judge::Verdict;

/// Each look reads so many blocks of about a MiB. That covers a small backup, and a large one in the course of time.
const SAMPLED_BLOCKS: usize = 64;
const LOGS_AT_ONCE: usize = 16;
/// The broker needs some seconds to upload lost records again, from its disk or from Kafka.
const STANDSTILL: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(500);

type Losses = BTreeMap<TopicIdPartition, Vec<RemoteRange>>;

#[derive(Default)]
pub struct Outcome {
    /// The newest point is out of date: it names replaced objects, or does not know of damaged ones.
    pub needs_point: bool,
    pub has_found_loss: bool,
    /// These topics still lack objects.
    pub unrepaired: BTreeSet<TopicId>,
}

pub async fn run(job: &Job, nodes: &Nodes, verdict: &Verdict, reads_all: bool) -> Result<Outcome, Failure> {
    let image = nodes.image();
    let suspects = [verdict.account.damaged.clone(), nodes.backup().known_damage()].concat();
    let (damaged, mut losses) =
        tokio::try_join!(Box::pin(read(job, &image, &suspects, reads_all)), Box::pin(missing(job, &image)))?;
    let is_listed = |id, range: &RemoteRange| {
        losses.get(&id).is_some_and(|all| all.iter().any(|it| it.from <= range.from && range.end <= it.end))
    };
    let damaged = Vec::from_iter(damaged.into_iter().filter(|(id, range)| !is_listed(*id, range)));
    damaged.iter().for_each(|(id, range)| losses.entry(*id).or_default().push(range.clone()));

    // No repair reaches a held topic, so its damage stays known.
    let mut known = verdict.account.damage_in(&image.tiers.held_ranges());
    known.extend(damaged.into_iter().map(|(_, range)| range));
    known.sort_by_key(|range| (range.run.clone(), range.from));
    known.dedup();
    let mut outcome = Outcome { needs_point: known != verdict.account.damaged, ..Outcome::default() };
    nodes.backup().tell(|told| told.account.damaged = known);

    for (id, lost) in &mut losses {
        lost.retain(|range| !verdict.acceptances.has_lost(*id, &(range.from.0..range.end.0)));
        lost.iter().for_each(|range| nodes.backup().upload_again(*id, range.clone()));
    }
    losses.retain(|_, lost| !lost.is_empty());
    if losses.is_empty() {
        return Ok(outcome);
    }
    outcome.has_found_loss = true;
    let names = losses.keys().filter_map(|id| Some(image.topic_by_id(id.topic_id)?.name.clone()));
    println!("The store has lost objects of {}. Uploading them again.", some_of(BTreeSet::from_iter(names)));
    let (mut left, mut moved_at) = (remaining(&image, &losses), Instant::now());
    while !left.is_empty() && moved_at.elapsed() < STANDSTILL {
        sleep(PAUSE).await;
        let now = remaining(&nodes.image(), &losses);
        if now != left {
            (left, moved_at, outcome.needs_point) = (now, Instant::now(), true);
        }
    }
    // A new chain takes as long as its log is, and the next point waits for it.
    outcome.needs_point |= left.keys().any(|id| image.chain(*id).is_some());
    outcome.unrepaired = left.keys().filter(|id| image.chain(**id).is_none()).map(|id| id.topic_id).collect();
    Ok(outcome)
}

/// How many of the lost offsets each log still takes from the same run.
fn remaining(image: &MetadataImage, losses: &Losses) -> BTreeMap<TopicIdPartition, i64> {
    let left = losses.iter().filter_map(|(id, lost)| {
        let log = image.saved(*id)?;
        let ranges = lost
            .iter()
            .flat_map(|it| log.ranges_within(it.from, it.end).into_iter().filter(|now| now.run == it.run));
        Some((*id, total(ranges.map(|range| range.end.0 - range.from.0))))
    });
    left.filter(|(_, offsets)| *offsets > 0).collect()
}

async fn missing(job: &Job, image: &MetadataImage) -> Result<Losses, Failure> {
    let checked = Box::pin(leave_out_lost(&job.store, &mut image.clone(), |_, _| ())).await;
    let losses = checked.map_err(|why| refused(format!("cannot read the backup back: {why}")))?.losses;
    let ranges = |id, gaps: Vec<Range<Offset>>| {
        let log = image.saved(id)?;
        Some((id, gaps.iter().flat_map(|gap| log.ranges_within(gap.start, gap.end)).collect()))
    };
    Ok(losses.into_iter().filter_map(|(id, gaps)| ranges(id, gaps)).collect())
}

/// Reads the `suspects` again, because an operator may have put an object back. Then all blocks, or some at random.
async fn read(
    job: &Job,
    image: &MetadataImage,
    suspects: &[RemoteRange],
    reads_all: bool,
) -> Result<Vec<(TopicIdPartition, RemoteRange)>, Failure> {
    let objects = Objects::new(job.store.clone(), || Rates { copy: i64::MAX, fetch: i64::MAX });
    let random = || uuid::Uuid::new_v4().as_u64_pair().1;
    let mut logs = Vec::from_iter(image.all_saved().filter(|(_, log)| log.has_ranges()));
    logs.sort_by_cached_key(|_| random());
    let (mut reads, blocks) = (Vec::new(), SAMPLED_BLOCKS.div_ceil(logs.len().max(1)));
    for (place, (id, log)) in logs.into_iter().enumerate() {
        let is_own = |it: &&RemoteRange| log.range_at(it.from).is_some_and(|range| range.run == it.run);
        reads.extend(
            suspects
                .iter()
                .filter(is_own)
                .map(|it| (id, log, vec![it.from..it.end.min(log.remote_end)], SAMPLED_BLOCKS)),
        );
        if reads_all || place < SAMPLED_BLOCKS {
            let middle =
                log.log_start.plus((random() % (log.remote_end.0 - log.log_start.0).unsigned_abs()) as i64);
            reads.push((
                id,
                log,
                vec![middle..log.remote_end, log.log_start..middle],
                if reads_all { usize::MAX } else { blocks },
            ));
        }
    }
    let reads = reads.into_iter().map(|(id, log, parts, blocks)| {
        let objects = &objects;
        Box::pin(async move { damage_of(objects, log, parts, blocks).await.map(|all| (id, all)) })
    });
    let found: Vec<_> = stream::iter(reads).buffer_unordered(LOGS_AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flat_map(|(id, all)| all.into_iter().map(move |range| (id, range))).collect())
}

async fn damage_of(
    objects: &Objects,
    tier: &PartitionTier,
    parts: Vec<Range<Offset>>,
    mut blocks: usize,
) -> Result<Vec<RemoteRange>, Failure> {
    let mut damaged = Vec::new();
    for Range { start: mut at, end } in parts {
        while at < end && blocks > 0 {
            let (next, read) = match Box::pin(History { objects, tier }.read_blocks_anew(at, blocks)).await {
                Ok(read) => read,
                Err(Unread::Damaged { run, offsets, .. }) => {
                    damaged.push(RemoteRange { run, from: offsets.start, end: offsets.end });
                    (offsets.end, 1)
                }
                Err(unread) => return Err(refused(format!("cannot read the backup back: {unread}"))),
            };
            (at, blocks) = (next.max(at.plus(1)), blocks - read.max(1));
        }
    }
    Ok(damaged)
}
