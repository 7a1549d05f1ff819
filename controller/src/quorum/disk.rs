//! Measures the disk of the metadata log, and keeps a reserve on it. A voter that cannot write must exit, and the first
//! write to a full disk of a quiet standby is likely to be its failover (ADR 125). Test writes show that the disk works.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::process::concurrent::spawn_blocking;
use parking_lot::Mutex;
use protocol::mirror::cluster_report::DiskReport;
use protocol::mirror::operations::Kind;
use protocol::proto::controller::DiskProbe;
use protocol::proto::controller::disk_probe::Outcome;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tokio_util::sync::CancellationToken;

use super::MetadataListener;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The large entries of a failover follow its first entry closely.
const LOOK_AT_FULL_DISK_EVERY: Duration = Duration::from_millis(10);
/// The reserve has three parts of this size.
const PART_BYTES: u64 = 32 << 20;
/// On a small disk, a part is the size of the disk divided by this.
const PART_DIVISOR: u64 = 16;
/// One part lies behind the end of this file, where no other program can take it.
const STORE_FILE: &str = "quorum/store/db";
/// The second part is freed when the disk runs full, because snapshots and large entries need new files.
const RESERVE_FILE: &str = "disk.reserve";
/// Another program may take what the second part frees, so the third waits for a failover or a restart.
const FAILOVER_FILE: &str = "failover.reserve";
const BOTH_FILES: &[&str] = &[RESERVE_FILE, FAILOVER_FILE];
const PROBE_FILE: &str = "disk.probe";
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Clone, Copy)]
struct Space {
    size_bytes: u64,
    free_bytes: u64,
}

impl Space {
    fn part_bytes(self) -> u64 {
        PART_BYTES.min(self.size_bytes / PART_DIVISOR)
    }

    fn is_full(self) -> bool {
        self.free_bytes < self.part_bytes()
    }
}

pub struct LogDisk {
    directory: PathBuf,
    /// From the last look, so that no request waits for the disk.
    space: Mutex<Option<Space>>,
    has_warned: AtomicBool,
    /// When the last test write ended, or why it failed.
    probed: Mutex<Option<io::Result<Instant>>>,
}

impl LogDisk {
    /// Call this before the log is opened, which needs free space.
    pub fn open(directory: PathBuf) -> Arc<LogDisk> {
        let disk = LogDisk {
            directory,
            space: Mutex::default(),
            has_warned: AtomicBool::new(false),
            probed: Mutex::default(),
        };
        disk.look(|space| disk.free_one_if_full(space, BOTH_FILES));
        Arc::new(disk)
    }

    /// The reserve never counts as free, so a full disk does not look better once the reserve is freed.
    pub fn report(&self) -> DiskReport {
        let space = *self.space.lock();
        let told = |bytes: Option<u64>| bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1);
        DiskReport {
            path: self.directory.display().to_string().into(),
            is_online: true,
            total_bytes: told(space.map(|space| space.size_bytes)),
            usable_bytes: told(space.map(|space| space.free_bytes)),
        }
    }

    pub fn last_probe(&self) -> DiskProbe {
        if self.space.lock().is_some_and(Space::is_full) {
            return DiskProbe { outcome: Some(Outcome::Fault("its disk is full".to_owned())) };
        }
        let outcome = self.probed.lock().as_ref().map(|probed| match probed {
            Ok(synced) => Outcome::SyncedMsAgo(synced.elapsed().as_millis() as u64),
            Err(error) => Outcome::Fault(format!("cannot write {PROBE_FILE}: {error}")),
        });
        DiskProbe { outcome }
    }

    /// This is a task of its own, so that a slow sync never keeps the reserve from a failover.
    pub async fn keep_probing(self: Arc<LogDisk>, shutdown: CancellationToken) {
        while !shutdown.is_cancelled() {
            let disk = self.clone();
            shutdown.run_until_cancelled(spawn_blocking(move || disk.probe())).await;
            shutdown.run_until_cancelled(tokio::time::sleep(PROBE_EVERY)).await;
        }
    }

    /// The file is overwritten in place, so it takes none of the room that the reserve frees.
    fn probe(&self) {
        let path = self.directory.join(PROBE_FILE);
        let probed = File::options().write(true).create(true).truncate(false).open(&path).and_then(|file| {
            file.write_all_at(b"The controller writes this file to test its disk.\n", 0)?;
            file.sync_data()?;
            Ok(Instant::now())
        });
        let has_failed_before = matches!(*self.probed.lock(), Some(Err(_)));
        if !has_failed_before && let Err(error) = &probed {
            tracing::warn!("the test write to {} has failed: {error}. Check this disk", path.display());
        }
        *self.probed.lock() = Some(probed);
    }

    pub async fn keep_watching(
        self: Arc<LogDisk>,
        metadata: Arc<MetadataListener>,
        shutdown: CancellationToken,
    ) {
        while !shutdown.is_cancelled() {
            let disk = self.clone();
            let is_failing_over = metadata
                .image()
                .operations
                .running()
                .any(|it| it.kind == Kind::Failover && !it.validate_only);
            let _ =
                spawn_blocking(move || disk.look(|space| disk.keep_reserve(space, is_failing_over))).await;
            let is_full = self.space.lock().is_some_and(Space::is_full);
            let pause = if is_full { LOOK_AT_FULL_DISK_EVERY } else { LOOK_EVERY };
            shutdown.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
    }

    fn look(&self, act: impl FnOnce(Space) -> io::Result<()>) {
        if let Err(error) = self.measure().and_then(act)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "cannot reserve disk space in {}: {error}. If this disk runs full, the controller exits",
                self.directory.display()
            );
        }
        let without_reserve = self.measure().ok().map(|space| {
            let freed =
                BOTH_FILES.iter().map(|name| space.part_bytes().saturating_sub(self.allocated_bytes(name)));
            let freed_bytes: u64 = freed.sum();
            Space { free_bytes: space.free_bytes.saturating_sub(freed_bytes), ..space }
        });
        *self.space.lock() = without_reserve;
    }

    fn measure(&self) -> io::Result<Space> {
        let told = statvfs(&self.directory)?;
        if told.f_blocks == 0 {
            return Err(io::Error::other("the file system reports no size"));
        }
        Ok(Space {
            size_bytes: told.f_blocks.saturating_mul(told.f_frsize),
            free_bytes: told.f_bavail.saturating_mul(told.f_frsize),
        })
    }

    fn allocated_bytes(&self, name: &str) -> u64 {
        fs::metadata(self.directory.join(name)).map_or(0, |file| file.blocks() * BLOCK_BYTES)
    }

    fn free_one_if_full(&self, space: Space, names: &[&str]) -> io::Result<()> {
        if space.is_full()
            && let Some(name) = names.iter().find(|name| self.allocated_bytes(name) > 0)
        {
            fs::remove_file(self.directory.join(name))?;
            tracing::warn!(
                "the disk of {} is almost full, so the controller now uses its reserve. Add disk space",
                self.directory.display()
            );
        }
        Ok(())
    }

    fn keep_reserve(&self, space: Space, is_failing_over: bool) -> io::Result<()> {
        let part_bytes = space.part_bytes();
        // All parts must fit with room to spare, or the next look would free a file again.
        if space.free_bytes < 6 * part_bytes {
            return self.free_one_if_full(space, if is_failing_over { BOTH_FILES } else { &[RESERVE_FILE] });
        }
        let store_path = self.directory.join(STORE_FILE);
        let store = fs::metadata(&store_path)?;
        // The slack keeps a growing store from causing an allocation at each look.
        if store.blocks() * BLOCK_BYTES < store.len() + part_bytes - part_bytes / 8 {
            allocate(&File::options().write(true).open(store_path)?, store.len() + part_bytes)?;
        }
        for name in BOTH_FILES.iter().filter(|name| self.allocated_bytes(name) < part_bytes) {
            allocate(&File::create(self.directory.join(name))?, part_bytes)?;
        }
        Ok(())
    }
}

/// Changes neither the length nor the contents, so the store notices nothing, and a copy of the directory stays small.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes)?)
}
