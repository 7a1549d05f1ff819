//! One voter's durable state in sled: its log, and its *marks*, which are single values such as the vote.
//!
//! Raft needs each acknowledged write to survive a power cut. sled alone does not sync all its files, and can take
//! damage for a write that a crash has cut short. So this store syncs the files itself, and puts a *manifest* into each
//! batch, which says what the store should hold.
//!
//! `log` is the store as openraft sees it, and `memory` caches the log's tail. `writer` is the only thread that writes.
//! `keys` and `format` define the bytes. `database` is what the store needs of sled, which `disk`, `blobs` and `guard`
//! provide. At each start, `open` compares the store with its `manifest`.
//!
//! The invariant: a write is acknowledged only when it is durable, and a store that is found to lack one does not open.

mod blobs;
pub(crate) mod database;
pub(crate) mod disk;
pub(crate) mod format;
mod guard;
pub(crate) mod keys;
mod log;
pub(crate) mod manifest;
mod memory;
pub(crate) mod open;
pub(crate) mod writer;

#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use openraft::entry::RaftEntry as _;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot, watch};

use crate::config::{Identity, VoterId};
use crate::error::OpenError;
use crate::recovery::Recovered;
use crate::store::database::Database;
use crate::store::format::{FormatError, Stored};
use crate::store::memory::Memory;
use crate::store::writer::Job;
use crate::type_config::{Entry, LogId, Vote};

pub(crate) use disk::CREATED_MARK;
pub(crate) use keys::crc;

/// One voter's store. Clones share it; it is closed once, for all of them.
#[derive(Clone)]
pub(crate) struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    path: PathBuf,
    memory: RwLock<Memory>,
    /// `None` after [`Store::close`]: another owner may use the directory then, even if clones of this store are left.
    database: RwLock<Option<Arc<dyn Database>>>,
    queue: Mutex<Option<mpsc::UnboundedSender<Job>>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    /// First index that is not known to be on disk.
    durable_end: Arc<AtomicU64>,
    failure: watch::Receiver<Option<String>>,
}

impl Store {
    /// Opens or creates the store in `directory`, checks every byte of it and starts its writer.
    pub fn open(directory: &Path, identity: &Identity) -> Result<Store, OpenError> {
        open::open(directory, identity)
    }

    /// For a recovery: also where this voter was given up by an earlier one.
    pub fn open_stopped(directory: &Path, identity: &Identity) -> Result<Store, OpenError> {
        open::open_any(directory, identity)
    }

    /// The voters that this voter agreed on at the first start of the quorum. Empty: it has not yet agreed.
    pub fn founding(&self) -> Vec<VoterId> {
        self.shared.memory.read().founding.clone()
    }

    /// True once this voter belongs to a quorum: it has a log, or has voted.
    pub fn has_log(&self) -> bool {
        let memory = self.shared.memory.read();
        memory.last.is_some() || memory.vote.is_some()
    }

    pub async fn save_founding(&self, voters: Vec<VoterId>) -> io::Result<()> {
        self.put(keys::FOUNDING, &voters).await?;
        self.shared.memory.write().founding = voters;
        Ok(())
    }

    /// An error: entries are missing. Each committed entry must be in the log or in the snapshot, whose last entry is
    /// `covered`.
    pub fn check_complete(&self, covered: Option<LogId>) -> io::Result<()> {
        let memory = self.shared.memory.read();
        if memory.committed > memory.last.max(covered) {
            return Err(damaged("entries that were committed are missing at the end of the log"));
        }
        if memory.purged > covered {
            return Err(damaged("entries were removed from the log that are in no snapshot"));
        }
        Ok(())
    }

    pub fn snapshot_name(&self) -> Option<String> {
        self.shared.memory.read().snapshot_name.clone()
    }

    pub async fn save_snapshot_name(&self, name: String) -> io::Result<()> {
        self.put(keys::SNAPSHOT, &name).await?;
        self.shared.memory.write().snapshot_name = Some(name);
        Ok(())
    }

    /// The last recovery that this voter belongs to.
    pub fn recovered(&self) -> Option<Recovered> {
        self.shared.memory.read().recovered.clone()
    }

    /// Its number; 0: there was none.
    pub fn recovery(&self) -> u64 {
        self.shared.memory.read().recovered.as_ref().map_or(0, |recovered| recovered.number)
    }

    /// The leader that takes this empty voter in has named the last recovery of its quorum.
    pub async fn save_recovered(&self, recovered: Recovered) -> io::Result<()> {
        self.put(keys::RECOVERED, &recovered).await?;
        self.shared.memory.write().recovered = Some(recovered);
        Ok(())
    }

    /// A recovery has given this voter up. From now on its store opens only for a later recovery.
    pub async fn save_given_up(&self, recovery: u64) -> io::Result<()> {
        self.put(keys::GIVEN_UP, &recovery).await?;
        self.shared.memory.write().given_up = Some(recovery);
        Ok(())
    }

    /// Number of the recovery that gave this voter up; 0: none, or this voter belongs to a later one.
    pub fn given_up(&self) -> u64 {
        let given_up = self.shared.memory.read().given_up.unwrap_or_default();
        if given_up > self.recovery() { given_up } else { 0 }
    }

    /// Writes what a recovery changes: its mark, a vote above all others, and the new membership at the end of the log.
    /// A crash leaves all of these or none.
    pub async fn recover(&self, recovered: Recovered, vote: Vote, membership: Entry) -> io::Result<()> {
        let mark = (keys::RECOVERED, keys::seal(keys::RECOVERED, &recovered));
        self.begin_anew(mark, vote, membership).await?;
        self.shared.memory.write().recovered = Some(recovered);
        Ok(())
    }

    /// Makes this copy of a store the store of a voter in another cluster. A crash leaves all changes or none.
    pub async fn separate(&self, identity: &Identity, vote: Vote, membership: Entry) -> io::Result<()> {
        let mark = (keys::IDENTITY, keys::seal(keys::IDENTITY, identity));
        self.begin_anew(mark, vote, membership).await
    }

    async fn begin_anew(
        &self,
        mark: (&'static [u8], Vec<u8>),
        vote: Vote,
        membership: Entry,
    ) -> io::Result<()> {
        let first_index = membership.log_id().index;
        let log_end = self.shared.memory.read().end_index();
        if first_index != log_end {
            return Err(damaged(format!("the log ends at {log_end}: entry {first_index} does not follow")));
        }
        let end_index = first_index + 1;
        let marks = vec![(keys::VOTE, keys::seal(keys::VOTE, &vote)), mark];
        let writes = keys::encode_entry(first_index, &membership)?;
        let (done, waiter) = oneshot::channel();
        self.send(Job::Together { marks, writes, first_index, end_index, done })?;
        wait(waiter).await?;
        self.shared.durable_end.store(end_index, Ordering::Release);
        let mut memory = self.shared.memory.write();
        memory.vote = Some(vote);
        memory.push(membership, end_index);
        Ok(())
    }

    /// Holds the reason once a write has failed. Nothing is written after that, because the disk may have dropped what
    /// came before, and a later success would hide it.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.shared.failure.clone()
    }

    /// Waits until all jobs are written, ends the writer, and frees the directory for another owner.
    pub fn close(&self) {
        drop(self.shared.queue.lock().take());
        let writer = self.shared.writer.lock().take();
        if let Some(writer) = writer
            && writer.join().is_err()
        {
            tracing::error!(path = %self.shared.path.display(), "the quorum's writer thread panicked");
        }
        drop(self.shared.database.write().take());
    }

    async fn put(&self, name: &'static [u8], value: &impl Stored) -> io::Result<()> {
        let (done, waiter) = oneshot::channel();
        self.send(Job::Put { name, value: keys::seal(name, value), done })?;
        wait(waiter).await
    }

    fn send(&self, job: Job) -> io::Result<()> {
        let queue = self.shared.queue.lock();
        queue.as_ref().and_then(|queue| queue.send(job).ok()).ok_or_else(closed)
    }

    fn durable_end(&self) -> u64 {
        self.shared.durable_end.load(Ordering::Acquire)
    }
}

async fn wait(waiter: oneshot::Receiver<io::Result<()>>) -> io::Result<()> {
    waiter.await.unwrap_or_else(|_| Err(closed()))
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the quorum's store is closed")
}

pub(crate) fn damaged(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// `value` names what was read. What a newer program has written is not damaged.
pub(crate) fn unreadable(value: String, error: FormatError) -> io::Error {
    let kind = match error {
        FormatError::Newer(_) => io::ErrorKind::Unsupported,
        _ => io::ErrorKind::InvalidData,
    };
    io::Error::new(kind, format!("{value}: {error}"))
}
