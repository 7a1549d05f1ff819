//! Partition logs on disk, in Kafka's formats, so that Kafka's own tools read them.
//!
//! A [`Log`] is one partition's replica: segments, indexes, leader epochs and producer state. It is synchronous and
//! knows nothing of leaders, in-sync replicas or metadata; the caller that holds its lock decides. The [`LogManager`]
//! owns the log directories, opens every log at start, and does the periodic work (flush, checkpoints, retention) for
//! all logs from one place. The [`cleaner`] compacts the logs that were written.
//! compacts those that were written.
//!
//! Batches stay bytes: they are checked where they enter ([`validator`] for clients' batches, header
//! and CRC for copied ones), written with one `pwrite`, and read as ranges of files.

mod aborted;
mod agreement;
mod append;
mod batch_reader;
mod checkpoint;
mod checkpoints;
mod cleaner;
pub mod commits;
mod compression;
mod config;
mod cut_checkpoint;
mod cut_point;
mod damaged_tail;
mod difference;
mod directory;
mod disk;
mod epoch_cache;
mod error;
mod future;
mod index_file;
mod lazy_file;
mod log_start;
mod lost_end;
mod manifest;
mod manifest_writer;
mod missing;
mod scrub;
// The folder is about logs on disk; this file is one log.
#[allow(clippy::module_inception)]
mod log;
mod lost;
mod maintenance;
mod manager;
mod marks;
mod missed_markers;
mod offset_index;
mod open;
mod partition_metadata;
mod producer_snapshot;
mod producer_state;
pub mod proof;
mod read;
mod recent_batches;
mod recompress;
mod record_walk;
mod recovery;
pub mod refill;
mod reopened;
mod replaced_files;
mod retention;
mod room;
mod salvage;
mod scanner;
mod segment;
mod shared_log;
mod startup;
mod tail;
mod take_back;
mod take_over;
mod time_index;
mod timestamps;
mod transaction_index;
mod truncate;
mod upkeep;
mod validator;

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::bombs;

pub use agreement::{Agreement, AgreementSearch, LogRange, MARKS_AT_ONCE, SearchStep};
pub use append::{AppendInfo, AppendOrigin, LeaderAppend};
pub use cleaner::{CleanerMetrics, CleanerSettings, LogCleaner};
pub(crate) use compression::compress;
pub use compression::{UNPACKED_CEILING_BYTES, unpacked};
pub use config::{LogConfig, TimestampType};
pub use cut_point::stopping_cut;
pub use difference::Difference;
pub use directory::{LogDirectory, LogDirectoryFailure};
pub use epoch_cache::EpochCache;
pub use error::{AppendError, LogError, ReadError, RecordError};
pub use future::{CopyStep, MoveError, is_movable};
pub use log::{Log, OpenState};
pub use manager::{FoundLog, LogManager, LogManagerConfig, LogPlacement, PendingCut};
pub use marks::{BatchMark, BatchOrigin};
pub use missed_markers::{MarkerWatch, Unended, doubted};
pub use producer_state::{
    ActiveProducer, BatchContent, ProducerBatch, ProducerEntry, ProducerState, RememberedBatch,
};
pub use read::LogSlice;
pub use recovery::{CorruptSegment, RecoveryReport};
pub use retention::Retention;
pub use salvage::save_fetched;
pub use scrub::Scrub;
pub use shared_log::SharedLog;
pub use tail::{Tail, TailError};
pub use timestamps::{Effort, SearchBudget, TimeSearch, TimeStep, TimestampedOffset};
pub use transaction_index::AbortedTransaction;
