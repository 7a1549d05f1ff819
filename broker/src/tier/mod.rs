//! Logs in an object store (ADR 104). The metadata log alone says which objects form a log, and objects never change.
//!
//! - `store`: the calls of an S3 server, on the tier's own runtime.
//! - `paths`, `format` and `owner_object`: the names and the bytes in the bucket.
//! - `serving` and `listings`: which object of a run serves which offsets. `inventory`: what a leader has listed.
//! - `objects`: uploads and reads of a log's objects, within the broker's memory and rates.
//! - `reader`: reads of evicted offsets, for all readers of a log. `sampler`: the test reads.
//! - `proposer` and `ownership`: what a broker asks the controller, and whether the bucket is this cluster's.
//! - `chains`: the backups of compacted logs.
//! - `points`: restore points, and the sweep. `moment`: where a point ends each log.
//! - `past_retention`: the records of a point that a rebuilt cluster would delete at once.

pub mod base_note;
mod batch_search;
pub mod chains;
pub mod examination;
mod flights;
pub mod format;
pub mod inventory;
mod listings;
mod lru;
pub mod marks;
pub mod memory;
pub mod moment;
pub mod objects;
pub mod owner_object;
pub mod ownership;
pub mod past_retention;
pub mod paths;
pub mod points;
pub mod proposer;
pub mod reader;
mod rollback;
pub mod sampler;
pub mod serving;
pub mod store;
mod throttle;
mod tiering;

pub use tiering::{Tiering, upkeep_interval};
