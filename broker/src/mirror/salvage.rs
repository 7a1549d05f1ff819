//! Saves the records of cuts away from the manager's task, and remembers the result for DescribeMirrors
//! (rules.md#saved-before-the-cut).

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::*;
use common::metadata::record::CutKind;
use common::process::concurrent::spawn_blocking;
use parking_lot::Mutex;
use protocol::mirror::cut_detail::{CutDetail, SavedOlder};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::state::{NotSaved, SourceBounds, Token};
use crate::log::{SharedLog, Tail};

/// Files that are written at the same time. Their syncs share the commits of the file system.
const AT_ONCE: usize = 16;

#[derive(Clone, Debug, Default)]
pub struct SalvageConfig {
    /// `mirror.salvage.dir`.
    pub directory: PathBuf,
    /// `mirror.salvage.timeout.ms`.
    pub timeout: Duration,
}

/// The cut that a machine is about to propose.
#[derive(Clone, Copy)]
pub struct Wanted {
    pub token: Token,
    pub kind: CutKind,
    pub offset: Offset,
    pub later_source: Option<SourceBounds>,
    /// The machine goes on without a file, so a disk that hangs must not hold the machine.
    pub is_optional: bool,
}

pub struct Salvage {
    config: SalvageConfig,
    /// A failback can copy whole logs. A failover does not queue behind such copies.
    optional_turns: Arc<Semaphore>,
    needed_turns: Arc<Semaphore>,
    /// The newest attempt for each partition that this broker has led.
    attempts: Mutex<HashMap<TopicIdPartition, (Wanted, CutDetail)>>,
}

impl Salvage {
    pub fn new(mut config: SalvageConfig) -> Salvage {
        // Operators read the path on another machine.
        config.directory = std::path::absolute(&config.directory).unwrap_or(config.directory);
        let turns = || Arc::new(Semaphore::new(AT_ONCE));
        Salvage { config, optional_turns: turns(), needed_turns: turns(), attempts: Mutex::default() }
    }

    pub fn directory(&self) -> &Path {
        &self.config.directory
    }

    /// Before a topic is deleted here. If the future is dropped, the copying ends.
    pub async fn save_whole(
        &self,
        log: &Arc<SharedLog>,
        association: Association,
    ) -> Result<CutDetail, String> {
        let tail = Tail::behind(log, Offset::ZERO);
        if tail.is_empty() {
            return Ok(tail.uncounted());
        }
        let turn = self.optional_turns.clone().acquire_owned().await;
        let saved = self.write_file(&tail, association, turn.ok()).await?;
        let (topic, partition, file) = (log.topic(), log.id().partition, saved.file.as_deref());
        info!(%topic, partition, records = saved.records, file, "saved a whole log");
        Ok(self.with_directory(&tail, saved))
    }

    async fn write_file(
        &self,
        tail: &Tail,
        association: Association,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Result<CutDetail, String> {
        let (tail, directory, stop) = (tail.clone(), self.config.directory.clone(), CancellationToken::new());
        let _stops = stop.clone().drop_guard();
        let saving = spawn_blocking(move || {
            // A thread that hangs keeps its turn, so the number of such threads is bounded.
            let _turn = turn;
            tail.save(&directory, association, &stop).map_err(|error| error.to_string())
        });
        saving.await.map_err(|error| error.to_string())?
    }

    /// Counts a tail for a preview. Blocks.
    pub fn preview(&self, tail: &Tail, until: Instant) -> CutDetail {
        self.with_directory(tail, tail.count(until))
    }

    fn with_directory(&self, tail: &Tail, detail: CutDetail) -> CutDetail {
        let directory = tail.goes().then(|| self.config.directory.display().to_string().into());
        CutDetail { directory, ..detail }
    }

    /// `None`: an earlier process of this broker has made that cut.
    pub fn attempt(
        &self,
        id: TopicIdPartition,
        association: Association,
        kind: CutKind,
    ) -> Option<CutDetail> {
        let attempts = self.attempts.lock();
        let (wanted, detail) = attempts.get(&id)?;
        (wanted.token.association == association && wanted.kind == kind).then(|| detail.clone())
    }

    /// For a partition whose topic was deleted.
    pub fn forget(&self, id: TopicIdPartition) {
        self.attempts.lock().remove(&id);
    }

    /// As `save`, if the cut takes nothing: that needs no task. `false`: `save` is due.
    pub fn finds_nothing(&self, log: &Arc<SharedLog>, wanted: Wanted) -> bool {
        let tail = tail_of(log, wanted);
        let is_nothing = tail.is_empty() && wanted.later_source.is_none();
        let mut attempts = self.attempts.lock();
        // The file of an earlier attempt for the same cut stays known.
        let has_older = |(_, earlier): &(Wanted, CutDetail)| earlier.older.is_some();
        if !is_nothing || attempts.get(&log.id()).is_some_and(has_older) {
            return false;
        }
        attempts.insert(log.id(), (wanted, tail.uncounted()));
        true
    }

    /// If the future is dropped, the copying ends.
    pub async fn save(&self, log: &Arc<SharedLog>, wanted: Wanted, now_ms: i64) -> Result<(), NotSaved> {
        let is_failover = wanted.kind == CutKind::Stopping;
        let tail = tail_of(log, wanted);
        let repeated = self.repeated(log.id(), wanted, &tail.uncounted()).unwrap_or_default();
        // If the source's log start has risen since that file, the copy follows as every copy does.
        let older = repeated.older.clone().filter(|older| older.file.is_some());
        let mut detail = match repeated.file {
            Some(_) => repeated,
            None if tail.is_empty() => tail.uncounted(),
            None => self.with_directory(&tail, self.save_part(log, &tail, wanted).await),
        };
        detail.stays |= is_failover && detail.not_saved.is_some();
        detail.older = match (older, wanted.later_source) {
            (None, Some(source)) if wanted.is_optional || detail.not_saved.is_none() => {
                self.save_older(log, source, wanted, now_ms).await
            }
            (older, _) => older,
        };
        let why = why_not_saved(&detail).map(str::to_owned);
        let earlier = self.attempts.lock().insert(log.id(), (wanted, detail));
        let Some(why) = why else { return Ok(()) };
        if wanted.is_optional || earlier.is_none_or(|(_, earlier)| why_not_saved(&earlier).is_none()) {
            let (topic, partition) = (log.topic(), log.id().partition);
            warn!(%topic, partition, why, "could not save the records of a cut");
        }
        Err(NotSaved { why, log_end: tail.log_end() })
    }

    /// The earlier attempt for the same cut. A machine repeats its steps for as long as the controller does not answer.
    fn repeated(&self, id: TopicIdPartition, wanted: Wanted, now: &CutDetail) -> Option<CutDetail> {
        let key = |wanted: &Wanted, detail: &CutDetail| {
            (
                wanted.token.leadership,
                wanted.token.association,
                wanted.kind,
                detail.first_offset,
                detail.offsets,
            )
        };
        let attempts = self.attempts.lock();
        let (earlier, detail) = attempts.get(&id)?;
        (key(earlier, detail) == key(&wanted, now)).then(|| detail.clone())
    }

    async fn save_older(
        &self,
        log: &Arc<SharedLog>,
        source: SourceBounds,
        wanted: Wanted,
        now_ms: i64,
    ) -> Option<SavedOlder> {
        let shared = log.clone();
        let find = move || {
            let found = Tail::older(&shared, wanted.offset, source.log_start..source.log_end, now_ms);
            found.map_err(|error| error.to_string())
        };
        Some(match spawn_blocking(find).await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(older) => {
                let CutDetail { records, file, not_saved, .. } = self.save_part(log, &older?, wanted).await;
                SavedOlder { records, file, not_saved }
            }
            Err(why) => SavedOlder { not_saved: Some(why.into()), ..SavedOlder::default() },
        })
    }

    async fn save_part(&self, log: &SharedLog, part: &Tail, wanted: Wanted) -> CutDetail {
        let detail = Box::pin(self.count_and_save(part, wanted)).await;
        if let Some(file) = detail.file.as_deref() {
            let (topic, partition) = (log.topic(), log.id().partition);
            info!(%topic, partition, records = detail.records, file, "saved the records of a cut");
        }
        detail
    }

    async fn count_and_save(&self, tail: &Tail, wanted: Wanted) -> CutDetail {
        let mut counted = tail.uncounted();
        let limit = self.config.timeout;
        let work = async {
            let turns = if wanted.is_optional { &self.optional_turns } else { &self.needed_turns };
            let turn = turns.clone().acquire_owned().await;
            if wanted.is_optional {
                // The operator gets the numbers even if no file comes about.
                let (tail, until) = (tail.clone(), Instant::now() + limit);
                counted =
                    spawn_blocking(move || tail.count(until)).await.map_err(|error| error.to_string())?;
            }
            if !tail.goes() {
                return Ok(counted.clone());
            }
            self.write_file(tail, wanted.token.association, turn.ok()).await
        };
        let too_slow =
            |_| Err(format!("saving took more than {} ms (mirror.salvage.timeout.ms)", limit.as_millis()));
        let result: Result<CutDetail, String> = match wanted.is_optional {
            true => tokio::time::timeout(limit, work).await.unwrap_or_else(too_slow),
            false => work.await,
        };
        result.unwrap_or_else(|why| CutDetail { not_saved: tail.goes().then(|| why.into()), ..counted })
    }
}

/// Reads no file.
fn tail_of(log: &Arc<SharedLog>, wanted: Wanted) -> Tail {
    let is_failover = wanted.kind == CutKind::Stopping;
    let of_failover = is_failover.then(|| Tail::of_failover(log, Some(wanted.offset)).ok()).flatten();
    of_failover.unwrap_or_else(|| Tail::behind(log, wanted.offset))
}

fn why_not_saved(detail: &CutDetail) -> Option<&str> {
    detail.not_saved.as_deref().or_else(|| detail.older.as_ref()?.not_saved.as_deref())
}
