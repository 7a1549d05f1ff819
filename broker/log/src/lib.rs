//! Partition logs on disk, in Kafka's formats, so that Kafka's own tools read them.
//!
//! A [`Log`] is one replica of a partition: its segments, leader epochs and producer state. It is synchronous, and
//! knows nothing of leaders, in-sync replicas or metadata. The caller that holds its lock decides. Batches stay bytes:
//! they are checked once where they enter, written with one `pwrite`, and read as ranges of files.
//!
//! A log has two starts. The *log start* is its first offset, and the *local start* is the first offset on this disk.
//! The offsets between them are *evicted*: only the *remote tier*, an S3 bucket, has them. Reads of them go to a
//! `RemoteLog`, and may answer `NotNow`. A *cut* is a truncation. The *manifest* is a file that lists what a log's
//! folder should hold, and a *missing range* has offsets that the log should hold, but cannot read.
//!
//! The files of this folder open a log, append to it, read it and apply its retention. The rest is in folders:
//!
//! - `segment`: one file of batches, with its indexes.
//! - `batch`: what is inside a batch, and whether a client may send it.
//! - `truncation`: where two logs differ, and how records are saved and removed.
//! - `damage`: how lost or rotten batches are found and replaced.
//! - `tiered`: how a log uploads, evicts and attaches.
//! - `cleaner`: compaction.
//! - `manager`: the [`LogManager`] owns the log directories, opens all logs and does their periodic work.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod aborted;
mod append;
mod batch;
mod checkpoint;
mod cleaner;
mod config;
mod damage;
mod disk;
mod epoch_cache;
mod error;
pub mod invariant;
mod log_start;
mod truncation;
pub mod unpacking;
// The folder is about logs on disk; this file is one log.
#[allow(clippy::module_inception)]
mod log;
mod maintenance;
mod manager;
mod not_now;
mod open;
mod producer_snapshot;
mod producer_state;
pub mod proof;
mod read;
mod remote;
mod retention;
mod segment;
mod shared_log;
mod take_back;
mod tiered;
mod timestamps;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use append::{AppendInfo, AppendOrigin, LeaderAppend};
pub use batch::compression::compress;
pub use batch::compression::{UNPACKED_CEILING_BYTES, unpacked};
pub use batch::record_walk::{RecordPlace, walk_records};
pub use cleaner::{CleanerBound, CleanerMetrics, CleanerSettings, LogCleaner};
pub use config::{LogConfig, TimestampType};
pub use damage::difference::Difference;
pub use damage::missed_markers::{MarkerWatch, Unended, doubted};
pub use damage::recovery::{CorruptSegment, RecoveryReport};
pub use damage::refill;
pub use damage::scrub::Scrub;
pub use damage::scrub_checkpoint::ScrubCheckpoint;
pub use damage::scrub_progress::ScrubProgress;
pub use epoch_cache::EpochCache;
pub use error::{AppendError, LogError, ReadError, RecordError};
pub use log::{Log, OpenState};
pub use manager::directory::{LogDirectory, LogDirectoryFailure};
pub use manager::future::{CopyStep, MoveError, is_movable};
pub use manager::hosted::HostedLogs;
pub use manager::placement::Disk;
pub use manager::reserve::RoomFor;
pub use manager::{FoundLog, LogManager, LogManagerConfig, LogPlacement, PendingCut};
pub use not_now::{MayPass, NotNow, READ_PATIENCE, patiently, patiently_blocking};
pub use producer_state::{
    ActiveProducer, BatchContent, ProducerBatch, ProducerEntry, ProducerState, RememberedBatch,
};
pub use read::{LogSlice, SlicePlace};
pub use remote::{RemoteAborted, RemoteError, RemoteLog};
pub use retention::Retention;
pub use segment::scanner::control_content;
pub use segment::transaction_index::AbortedTransaction;
pub use shared_log::SharedLog;
pub use tiered::base::LocalBase;
pub use tiered::evict::{DueEviction, Eviction};
pub use tiered::pinned::PinnedBatches;
pub use tiered::standing::Standing;
pub use tiered::upload::{Upload, UploadError, UploadSource};
pub use tiered::{Stretch, Tier};
pub use timestamps::{Effort, SearchBudget, TimeSearch, TimeStep, TimestampedOffset};
pub use truncation::agreement::{Agreement, AgreementSearch, LogRange, MARKS_AT_ONCE, SearchStep};
pub use truncation::commits;
pub use truncation::cut_point::stopping_cut;
pub use truncation::marks::{BatchMark, BatchOrigin};
pub use truncation::room::free_for_salvage;
pub use truncation::salvage::{Parts, save_fetched};
pub use truncation::tail::{Tail, TailError};
