//! Finds the offsets without a committed record in the topics that keep their offsets. No summary has the markers and
//! the aborted records of a log, so this reads samples.

use std::cell::RefCell;
use std::cmp::Reverse;

use cli_support::failure::Failure;
use cli_support::terminal::Progress;
use futures::{StreamExt, TryStreamExt, stream};

use super::backup::{SavedPartition, SavedTopic};
use super::bucket::Bucket;
use super::kafka::lasting;
use super::records::Records;

/// Each holds a piece of its log.
const READS_AT_ONCE: usize = 16;
/// Of each topic, the longest ones. The others are taken to be like them.
const SAMPLED_PARTITIONS: usize = 8;
const MOST_SAMPLES: i64 = 8;
/// If samples miss so many gaps, the estimate lacks less than half a minute.
const OFFSETS_OF_A_SAMPLE: i64 = 250_000;

impl Bucket {
    /// The offsets without a record in one read from this offset, and where that read ends.
    async fn gaps_at(records: &mut Records<'_>, from: i64) -> Result<Option<(i64, i64)>, Failure> {
        // The restore names the damage, and goes on with the other partitions.
        let Ok(held) = lasting(Box::pin(records.held_from(from, false)).await)? else { return Ok(None) };
        let committed: i64 = held.pieces().iter().map(|piece| i64::from(piece.count)).sum();
        Ok((held.end > from).then_some((held.end - from - committed, held.end)))
    }

    async fn sample(&self, log: &SavedPartition) -> Result<i64, Failure> {
        let (start, offsets) = (log.fillers(), log.end() - log.fillers());
        let samples = (offsets / OFFSETS_OF_A_SAMPLE).clamp(1, MOST_SAMPLES);
        let (mut records, mut share) = (Records::passing_damage(self, log), 0.0);
        for from in (0..samples).map(|number| start + offsets / samples * number) {
            if let Some((gaps, end)) = Bucket::gaps_at(&mut records, from).await? {
                share += gaps as f64 / (end - from) as f64 / samples as f64;
            }
        }
        Ok((share * offsets as f64).ceil() as i64)
    }

    async fn has_gap(&self, log: &SavedPartition) -> Result<bool, Failure> {
        let (mut records, mut from) = (Records::passing_damage(self, log), log.fillers());
        while let Some((gaps, end)) = Bucket::gaps_at(&mut records, from).await? {
            if gaps > 0 {
                return Ok(true);
            }
            from = end;
        }
        Ok(false)
    }

    async fn measure_topic(&self, saved: &mut SavedTopic) -> Result<(), Failure> {
        let mut logs = Vec::from_iter(&mut saved.partitions);
        logs.sort_by_key(|log| Reverse(log.offsets()));
        let (mut pads, mut offsets) = (0.0, 0.0);
        for (place, log) in logs.into_iter().enumerate() {
            let length = (log.end() - log.fillers()) as f64;
            if place < SAMPLED_PARTITIONS {
                log.sampled_pads = Box::pin(self.sample(log)).await?;
                (pads, offsets) = (pads + log.sampled_pads as f64, offsets + length);
            } else {
                log.sampled_pads = (length * pads / offsets) as i64;
            }
        }
        Ok(())
    }

    /// One gap would stop a restore that cannot pad. So with `is_exact`, this reads each topic up to its first gap.
    pub async fn measure_gaps(&self, topics: &mut [SavedTopic], is_exact: bool) -> Result<(), Failure> {
        let progress = RefCell::new(Progress::begin());
        let show =
            |name: &str| progress.borrow_mut().show(&format!("Looking for gaps in the offsets of {name}."));
        let mut kept = Vec::from_iter(topics.iter_mut().filter(|saved| saved.keeps_offsets));
        // Only compaction and lost objects leave a long gap at the start of a log.
        let logs = kept.iter_mut().flat_map(|saved| &mut saved.partitions);
        let firsts =
            stream::iter(logs.filter(|log| log.is_chain || !log.absent.is_empty())).map(async |log| {
                let first = Box::pin(Records::passing_damage(self, log).first()).await?;
                log.first_offset = Some(first.map_or(log.end(), |(offset, _)| offset));
                Ok::<_, Failure>(())
            });
        firsts.buffer_unordered(READS_AT_ONCE).try_collect::<()>().await?;
        let samples = stream::iter(&mut kept).map(async |saved| {
            show(&saved.name);
            Box::pin(self.measure_topic(saved)).await
        });
        samples.buffer_unordered(READS_AT_ONCE).try_collect::<()>().await?;
        kept.retain(|saved| is_exact && saved.partitions.iter().all(|log| log.pads() == 0));
        let logs = kept.into_iter().flat_map(|SavedTopic { name, partitions, .. }| {
            let name = &*name;
            partitions.iter_mut().map(move |log| (name, log))
        });
        let searches = stream::iter(logs).map(async |(name, log)| {
            show(name);
            log.sampled_pads = Box::pin(self.has_gap(log)).await?.into();
            Ok(())
        });
        searches.buffer_unordered(READS_AT_ONCE).try_collect().await
    }
}
