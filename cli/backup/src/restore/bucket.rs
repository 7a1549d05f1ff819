//! The backup's bucket, and the measures of its logs. The store's client refuses each write (ADR 135).

use std::path::PathBuf;

use broker_tier::objects::{ObjectError, Objects, Rates};
use broker_tier::points::ends::first_reaching;
use broker_tier::reader::history::History;
use cli_support::failure::Failure;
use cli_support::store_name::{store_in, window_in};
use common::metadata::image::ConfigMap;

use super::backup::{Ages, Gaps, SavedPartition};
use super::configs::{self, RETENTION_MS};
use super::overdue::GRACE_MS;
use crate::points::failures::{BucketError, unread, unusable};

pub struct Bucket {
    pub objects: Objects,
    pub window_ms: i64,
    /// Whether `measure` finds the ages too, which costs two reads for each log.
    pub finds_ages: bool,
}

impl Bucket {
    pub fn open(files: &[PathBuf], throttle: Option<u64>) -> Result<Bucket, Failure> {
        Bucket::open_named(files, "--from", throttle)
    }

    /// An error says that `argument` has named the store.
    pub fn open_named(files: &[PathBuf], argument: &str, throttle: Option<u64>) -> Result<Bucket, Failure> {
        let store = cli_support::store_name::open(&store_in(files, argument)?).map_err(unusable)?;
        let window_ms = window_in(files);
        let fetch = throttle.and_then(|rate| i64::try_from(rate).ok()).unwrap_or(i64::MAX);
        Ok(Bucket {
            objects: Objects::new(store, move || Rates { copy: i64::MAX, fetch }),
            window_ms,
            finds_ages: true,
        })
    }

    pub async fn measure(
        &self,
        log: &mut SavedPartition,
        configs: &ConfigMap,

        now_ms: i64,
    ) -> Result<(), Failure> {
        let history = History { objects: &self.objects, tier: &log.tier };
        log.size_bytes = history.size_bytes(log.tier.log_start..log.tier.remote_end).await.map_err(unread)?;
        if self.finds_ages {
            log.ages = self.ages(log, configs, now_ms).await?;
        }
        Ok(())
    }

    pub async fn ages(
        &self,
        log: &SavedPartition,
        configs: &ConfigMap,
        now_ms: i64,
    ) -> Result<Ages, Failure> {
        let start = Some(log.start());
        let Some(oldest_ms) = configs::limit(configs, RETENTION_MS).map(|limit| now_ms.saturating_sub(limit))
        else {
            return Ok(Ages { young_from: start, lasting_from: start });
        };
        let lasting_from = self.first_reaching(log, oldest_ms.saturating_add(GRACE_MS)).await?.ok();
        let young_from =
            if lasting_from == start { start } else { self.first_reaching(log, oldest_ms).await?.ok() };
        Ok(Ages { young_from, lasting_from })
    }

    /// Where the first batch begins that reaches this time. The inner error has the start of a damaged place before it.
    pub async fn first_reaching(
        &self,
        log: &SavedPartition,
        time_ms: i64,
    ) -> Result<Result<i64, i64>, Failure> {
        for range in &log.tier.ranges {
            match Box::pin(first_reaching(&self.objects, range, time_ms)).await {
                Ok(None) => {}
                Ok(Some(offset)) => return Ok(Ok(offset.0.max(log.start()))),
                Err(error) if error.is_outage() => return Err(unread(error)),
                Err(ObjectError::Damaged { offsets, .. }) => return Ok(Err(offsets.start.max(range.from).0)),
                Err(_) => return Ok(Err(range.from.0)),
            }
        }
        Ok(Ok(log.end()))
    }

    /// Whether new listings show the point, and all that the log had apart from the `lost` offsets.
    pub async fn still_has(&self, point_key: &str, log: &SavedPartition, lost: &Gaps) -> bool {
        for range in &log.tier.ranges {
            let Ok(gaps) = self.objects.gaps(&range.run, range.from..range.end).await else { return false };
            if !lost.covers(&Gaps::of(gaps.into_iter().map(|gap| gap.start.0..gap.end.0))) {
                return false;
            }
        }
        self.objects.store().get_range(point_key, 0..1).await.is_ok()
    }
}
