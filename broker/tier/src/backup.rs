//! What the partitions of `kagami backup run` do otherwise than those of a daemon (ADR 176).
//!
//! - Their retention counts by a time that the process believes, and not by the machine's clock.
//! - Their log starts stand still while a restore point is written. Otherwise a record that Kafka Streams processes and
//!   purges meanwhile would be in neither its input nor its output.
//! - A log that is about to be emptied asks for a point before and after that.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, watch};
use tokio::time::timeout;

/// The writer may be resting after a failure, or may not have begun.
const RESCUE_PATIENCE: Duration = Duration::from_secs(5);

/// A point outside the interval. Each kind is granted once between two regular points.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extra {
    #[default]
    Spent,
    Allowed,
    Wanted,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Extras {
    /// Before a log drops records that no point has.
    pub rescue: Extra,
    /// After a topic was emptied or deleted, so that the check knows of it.
    pub report: Extra,
}

#[derive(Default)]
pub struct BackupRules {
    /// 0 until the process has told it.
    believed_ms: AtomicI64,
    starts: RwLock<()>,
    pub extras: watch::Sender<Extras>,
}

impl Extra {
    fn want(&mut self) -> bool {
        let is_new = *self == Extra::Allowed;
        *self = if is_new { Extra::Wanted } else { *self };
        is_new
    }

    /// A point begins. Returns whether it was wanted.
    pub fn spend(&mut self) -> bool {
        let is_wanted = *self == Extra::Wanted;
        *self = if is_wanted { Extra::Spent } else { *self };
        is_wanted
    }

    pub fn renew(&mut self) {
        *self = if *self == Extra::Spent { Extra::Allowed } else { *self };
    }
}

impl BackupRules {
    pub fn believe(&self, now_ms: i64) {
        self.believed_ms.store(now_ms, Ordering::Relaxed);
    }

    pub fn believed_ms(&self) -> i64 {
        self.believed_ms.load(Ordering::Relaxed)
    }

    /// For the writer of a point, which thereby grants the extra points that are wanted.
    pub async fn freeze_starts(&self) -> RwLockWriteGuard<'_, ()> {
        let frozen = self.starts.write().await;
        self.extras.send_if_modified(|extras| extras.rescue.spend() | extras.report.spend());
        frozen
    }

    /// A leader commits a log start while it has the result.
    pub async fn may_move_start(&self, needs_rescue: bool) -> RwLockReadGuard<'_, ()> {
        if needs_rescue {
            self.extras.send_if_modified(|extras| extras.rescue.want());
            let mut extras = self.extras.subscribe();
            let _ = timeout(RESCUE_PATIENCE, extras.wait_for(|it| it.rescue != Extra::Wanted)).await;
        }
        self.starts.read().await
    }

    pub fn want_report(&self) {
        self.extras.send_if_modified(|extras| extras.report.want());
    }
}
