//! A directory as a store, on a local disk or on a share (ADR 173). Each object is a file whose path is its key, and
//! nothing else belongs to the store. So a copy of the folder in a bucket is a valid backup, and the reverse holds too.
//!
//! An object is written and synced under another name, and then renamed (`changes`). Names that begin with a dot are
//! no keys, which hides those files, and also what NFS and file servers put into a folder.
//!
//! A share that is not mounted looks like an empty directory, in which every object seems lost. So once a backup has
//! begun, each call needs the folder of some owner as a proof that this is the store. Without one, it is unreachable.
//!
//! A dead share blocks a system call for ever. So each call runs on a thread of its own, and its caller gives up when
//! no call of that kind has made a step for the time-out, or the call itself for much longer. The thread keeps its
//! turn, which limits their number.

mod changes;
mod pages;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::config::remote_store::StoreConfig;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::{Call, Counters, OTHERS_AT_ONCE, PUTS_AT_ONCE, StoreError};
use crate::paths::owner_of;

pub(super) use pages::Cursor;

/// The time-out is counted in looks, so a pause of this process does not count against the store.
const LOOKS: u32 = 10;
/// A step of a read or a write has at most so many bytes.
const STEP_BYTES: usize = 8 << 20;

/// Calls share the bandwidth, so one of them may stand still for so many time-outs while others move.
const TIMEOUTS_FOR_ONE_STEP: u32 = 30;

thread_local! {
    /// Those of the call that this thread works on.
    static OWN_STEPS: RefCell<Arc<AtomicU64>> = RefCell::default();
}

type Question = Box<dyn Fn() -> bool + Send + Sync>;

pub(super) struct Directory {
    root: PathBuf,
    is_read_only: bool,
    timeout: Duration,
    runtime: Handle,
    counters: Arc<Counters>,
    put_turns: Arc<Semaphore>,
    other_turns: Arc<Semaphore>,
    /// For each kind of call.
    steps: [AtomicU64; 4],
    /// The owner's folder that was last seen here.
    proof: Mutex<Option<PathBuf>>,
    /// Whether the cluster has written to this store, which outlasts a restart.
    pub has_begun: OnceLock<Question>,
    cleaned: Mutex<Option<Instant>>,
    #[cfg(test)]
    faults: tests::Faults,
}

impl Directory {
    pub fn new(config: &StoreConfig, runtime: Handle, counters: Arc<Counters>) -> Directory {
        Directory {
            root: PathBuf::from(&config.url.bucket),
            is_read_only: config.is_read_only,
            timeout: config.timeout,
            runtime,
            counters,
            put_turns: Arc::new(Semaphore::new(PUTS_AT_ONCE)),
            other_turns: Arc::new(Semaphore::new(OTHERS_AT_ONCE)),
            steps: Default::default(),
            proof: Mutex::default(),
            has_begun: OnceLock::new(),
            cleaned: Mutex::default(),
            #[cfg(test)]
            faults: tests::Faults::default(),
        }
    }

    /// Each call passes here, so none can forget a check.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        call: Call,
        work: impl FnOnce(&Directory) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        if self.is_read_only && matches!(call, Call::Put | Call::Delete) {
            return Err(StoreError::ReadOnly);
        }
        self.counters.count_request(call);
        let (turns, this) =
            (if call == Call::Put { &self.put_turns } else { &self.other_turns }, self.clone());
        let working = async {
            let turn = turns.clone().acquire_owned().await;
            let own_steps = Arc::<AtomicU64>::default();
            let of_thread = own_steps.clone();
            let thread = self.runtime.spawn_blocking(move || {
                let _turn = turn;
                OWN_STEPS.set(of_thread);
                this.require_store()?;
                let outcome = work(&this);
                // The share may have gone meanwhile, and then the outcome says nothing about the store.
                this.require_store()?;
                this.moved(call);
                outcome
            });
            tokio::select! {
                biased;
                outcome = thread => outcome.unwrap_or_else(|_| Err(self.away("the call was broken off"))),
                error = self.standstill(&own_steps, self.timeout * TIMEOUTS_FOR_ONE_STEP) => Err(error),
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = working => outcome,
            error = self.standstill(&self.steps[call as usize], self.timeout) => Err(error),
        };
        outcome.inspect_err(|_| self.counters.count_failure(call))
    }

    fn moved(&self, call: Call) {
        self.steps[call as usize].fetch_add(1, Relaxed);
        OWN_STEPS.with_borrow(|steps| steps.fetch_add(1, Relaxed));
    }

    async fn standstill(&self, steps: &AtomicU64, limit: Duration) -> StoreError {
        let (mut seen, mut still) = (steps.load(Relaxed), 0);
        while still < LOOKS {
            tokio::time::sleep(limit / LOOKS).await;
            let now = steps.load(Relaxed);
            (seen, still) = (now, if now == seen { still + 1 } else { 0 });
        }
        self.away(&format!("it has not responded for {} ms", limit.as_millis()))
    }

    fn require_store(&self) -> Result<(), StoreError> {
        // This comes first, so that the folder of a backup that begins just now is found.
        let has_begun = self.has_begun.get().is_some_and(|has_begun| has_begun());
        let known = self.proof.lock().clone();
        if known.as_deref().is_some_and(Path::is_dir) {
            return Ok(());
        }
        match self.find_owner() {
            Ok(Some(folder)) => *self.proof.lock() = Some(folder),
            Ok(None) if has_begun || known.is_some() => {
                return Err(self.away("it holds no backup, although one was begun there"));
            }
            Ok(None) => {}
            Err(error) if is_absent(&error) => return Err(self.away("there is no such directory")),
            Err(error) => return Err(self.failed(&self.root, &error)),
        }
        Ok(())
    }

    /// The directory may also have folders of other users, which nobody here can read.
    fn find_owner(&self) -> io::Result<Option<PathBuf>> {
        for cluster in fs::read_dir(&self.root)? {
            let cluster = cluster?;
            for owner in fs::read_dir(cluster.path()).into_iter().flatten().flatten() {
                let key = format!("{}/{}/", cluster.file_name().display(), owner.file_name().display());
                if owner_of(&key).is_some() {
                    return Ok(Some(owner.path()));
                }
            }
        }
        Ok(None)
    }

    /// Gives fewer bytes than the range has if the object ends earlier.
    pub fn read(&self, key: &str, range: Option<Range<u64>>, most_bytes: usize) -> Result<Bytes, StoreError> {
        let path = self.path(key)?;
        let failed = |error: io::Error| match is_absent(&error) {
            true => StoreError::Missing(path.display().to_string()),
            false => self.failed(&path, &error),
        };
        let (file, size_bytes) = self.open(&path).map_err(failed)?;
        let Range { start, end } = range.unwrap_or(0..size_bytes);
        let length = usize::try_from(end.min(size_bytes).saturating_sub(start)).ok();
        let length = length.filter(|length| *length <= most_bytes);
        let too_long =
            || StoreError::Unexpected(format!("{} is longer than {most_bytes} bytes", path.display()));
        let mut bytes = vec![0; length.ok_or_else(too_long)?];
        for (position, part) in (start..).step_by(STEP_BYTES).zip(bytes.chunks_mut(STEP_BYTES)) {
            file.read_exact_at(part, position).map_err(failed)?;
            self.moved(Call::Get);
        }
        self.counters.count_bytes(Call::Get, bytes.len());
        Ok(bytes.into())
    }

    fn open(&self, path: &Path) -> io::Result<(File, u64)> {
        let found = fs::metadata(path).or_else(|_| {
            // NFS remembers that a name was absent, although another machine may have written it since. It asks the
            // server again when the folder is opened.
            self.folders_above(path).rev().for_each(|folder| drop(fs::read_dir(folder)));
            fs::metadata(path)
        })?;
        // Opening a pipe would block.
        if !found.is_file() {
            return Err(ErrorKind::NotFound.into());
        }
        let file = File::open(path)?;
        let size_bytes = file.metadata()?.len();
        Ok((file, size_bytes))
    }

    /// From the parent up to the root.
    fn folders_above<'a>(&self, path: &'a Path) -> std::vec::IntoIter<&'a Path> {
        Vec::from_iter(path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.root)))
            .into_iter()
    }

    /// No key leads out of the directory.
    fn path(&self, key: &str) -> Result<PathBuf, StoreError> {
        if !key.split('/').all(is_name) {
            return Err(StoreError::Unexpected(format!("{key:?} is no key of an object")));
        }
        Ok(self.root.join(key))
    }

    fn away(&self, why: &str) -> StoreError {
        StoreError::DirectoryUnavailable { path: self.root.display().to_string(), why: why.to_owned() }
    }

    fn failed(&self, path: &Path, error: &io::Error) -> StoreError {
        match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                let named = error
                    .raw_os_error()
                    .map(io::Error::from_raw_os_error)
                    .map(common::process_user::named_in);
                let why = named.as_ref().unwrap_or(error).to_string();
                StoreError::DirectoryPermission { path: path.display().to_string(), why }
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                StoreError::DirectoryFull(self.root.display().to_string())
            }
            _ => self.away(&error.to_string()),
        }
    }
}

/// File systems and NAS keep folders such as `#recycle`, `@eaDir` and `$RECYCLE.BIN`, which often only root may read.
fn is_name(name: &str) -> bool {
    let is_foreign = name.starts_with(['.', '#', '@', '$', '~']) || name == "lost+found";
    !name.is_empty() && !is_foreign && !name.contains(char::is_control)
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
