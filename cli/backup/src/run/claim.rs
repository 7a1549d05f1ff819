//! The object `running`, which names the process that writes the backup. That process rewrites it regularly.
//!
//! Each start raises the *generation* of the claim. A process that finds a later generation than its own gives up, and
//! one that finds an earlier generation overwrites it. So the newest start wins, without clocks or conditional writes.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use broker_tier::store::{Store, StoreError};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::believed_time::BelievedTime;
use super::window::Window;

const KEY: &str = broker_tier::paths::CLAIM;
const MOST_BYTES: usize = 1 << 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
const LONGEST_WATCH: Duration = Duration::from_secs(30);
/// A process that has missed so many writes counts as stopped.
const MISSED_WRITES: u32 = 3;
const LOOK_PAUSE: Duration = Duration::from_millis(500);
const RELEASE_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Claim {
    /// Of the embedded nodes. It names the backup, and stays when the backup is continued.
    pub cluster_id: String,
    pub generation: u64,
    /// Random for each start.
    pub process: String,
    pub writes: u64,
    pub pause_ms: u64,
    pub has_stopped: bool,
    /// `--keep`, which must outlive the directory.
    pub keep_ms: Option<i64>,
    #[serde(default)]
    pub memory: Memory,
}

/// What else must outlive the directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Memory {
    pub window: Option<Window>,
    pub time: Option<BelievedTime>,
    /// The working directory. If that one is out of date, it was put back from a snapshot.
    pub directory: Option<PathBuf>,
    /// The values of `--topic` that have ever matched a topic.
    pub matched: BTreeSet<String>,
}

pub async fn has_stopped(store: &Store) -> Result<bool, StoreError> {
    Ok(Claim::read(store).await?.is_some_and(|claim| claim.has_stopped))
}

impl Claim {
    pub fn after(
        earlier: Option<&Claim>,
        cluster_id: String,
        every: Duration,
        keep_ms: Option<i64>,
    ) -> Claim {
        Claim {
            cluster_id,
            generation: earlier.map_or(0, |claim| claim.generation).saturating_add(1),
            process: cli_support::identities::random_uuid(),
            pause_ms: every.min(LONGEST_PAUSE).as_millis() as u64,
            keep_ms,
            ..Claim::default()
        }
    }

    /// `None`: the object is missing or damaged.
    pub async fn read(store: &Store) -> Result<Option<Claim>, StoreError> {
        match store.get(KEY, MOST_BYTES).await {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(StoreError::Missing(_) | StoreError::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub async fn write(&self, store: &Store) -> Result<(), StoreError> {
        store.put(KEY, vec![serde_json::json!(self).to_string().into()]).await
    }

    pub fn yields_to(&self, found: &Claim) -> bool {
        found.process != self.process
            && (found.generation >= self.generation || found.cluster_id != self.cluster_id)
    }

    pub async fn is_lost(&self, store: &Store) -> Result<bool, StoreError> {
        Ok(Claim::read(store).await?.is_some_and(|found| self.yields_to(&found)))
    }

    /// Ends when another process has the claim. The broker reports a store that fails.
    pub async fn keep_writing(&mut self, store: &Store, memory: impl Fn() -> Memory) {
        let store = &store.without_retries();
        loop {
            sleep(Duration::from_millis(self.pause_ms)).await;
            // After an outage, the process should learn of a successor before it writes another point.
            loop {
                match self.is_lost(store).await {
                    Ok(true) => return,
                    Ok(false) => break,
                    Err(_) => sleep(LOOK_PAUSE).await,
                }
            }
            (self.writes, self.memory) = (self.writes + 1, memory());
            let _ = self.write(store).await;
        }
    }

    /// Only spares the next process its wait, so a failure does no harm.
    pub async fn release(self, store: &Store) {
        let releasing = async {
            if self.is_lost(store).await.is_ok_and(|is_lost| !is_lost) {
                let _ = Claim { has_stopped: true, ..self }.write(store).await;
            }
        };
        let _ = timeout(RELEASE_PATIENCE, releasing).await;
    }
}

/// For how long the object must stay as it is before its process counts as stopped.
pub fn watching_time(found: Option<&Claim>) -> Duration {
    match found {
        Some(claim) if claim.has_stopped => Duration::ZERO,
        Some(claim) => Duration::from_millis(claim.pause_ms).min(LONGEST_PAUSE) * MISSED_WRITES,
        None => LONGEST_WATCH,
    }
}

pub async fn changes_within(
    store: &Store,
    found: Option<&Claim>,
    time: Duration,
) -> Result<bool, StoreError> {
    let end = Instant::now() + time;
    loop {
        let is_last = Instant::now() >= end;
        let has_changed = Claim::read(store).await?.as_ref() != found;
        if has_changed || is_last {
            return Ok(has_changed);
        }
        sleep(LOOK_PAUSE.min(end.saturating_duration_since(Instant::now()))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(earlier: Option<&Claim>) -> Claim {
        Claim::after(earlier, "backup".to_owned(), Duration::from_secs(300), None)
    }

    #[test]
    fn the_newest_start_keeps_the_claim_whoever_has_written_last() {
        let first = after(None);
        let (second, rival) = (after(Some(&first)), after(Some(&first)));
        assert!(first.yields_to(&second) && !second.yields_to(&first));
        assert!(second.yields_to(&rival) && !second.yields_to(&Claim { writes: 7, ..second.clone() }));
        assert!(second.yields_to(&Claim { cluster_id: "another".to_owned(), ..first }));
    }

    #[test]
    fn no_object_makes_a_process_wait_for_more_than_30_seconds() {
        let seconds = |claim: Option<Claim>| watching_time(claim.as_ref()).as_secs();
        assert_eq!([seconds(None), seconds(Some(after(None)))], [30, 30]);
        assert_eq!(seconds(Some(Claim { pause_ms: u64::MAX, ..after(None) })), 30);
        assert_eq!(seconds(Some(Claim { has_stopped: true, ..after(None) })), 0);
    }
}
