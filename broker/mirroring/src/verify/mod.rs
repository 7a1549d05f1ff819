//! `kagami mirror verify` at a leader: compares the log of a copy with its source's, a few batches at a time.
//!
//! A copy has the source's batches byte for byte. But each cluster runs its own cleaner and its own retention, so two
//! correct logs can differ. In a compacted topic, a record that one side lacks is therefore *held* until something
//! *explains* the lack, such as a newer record with its key. What nothing has explained at the end is *missing*.
//!
//! `beginning` asks the source about many small logs at once. `run` reads both logs, and can stop early and report how
//! far it has come. `compare` compares equal batches as bytes, and the others record by record, through `expand`.
//! `compaction` holds and explains records under the `rules` of both cleaners. `head` judges the offsets that the source
//! has below the copy's log start.
//!
//! The invariant: a record counts as equal only if it was read on both sides.

pub mod beginning;
pub mod compaction;
pub mod compare;
pub mod expand;
pub mod head;
pub mod rules;
pub mod run;

pub use run::verify_partition;
