//! Logs in an object store (ADR 104). The bucket lets a log outgrow the disks, and is the cluster's backup.
//!
//! A leader uploads batches as *objects*. Those of one leader epoch form a folder, a *run*. The metadata log lists a
//! partition's *ranges*, each of which says which run serves which offsets. The last range ends at the *remote end*,
//! and the *mark* identifies its last batch. A replica *evicts*, or deletes, the segments that the bucket has. All runs
//! lie in the folder of an *owner*, an id that a cluster draws anew after each recovery of its controllers. A *restore
//! point* is a snapshot of the metadata in the bucket, and the *sweep* deletes the objects that nothing needs.
//!
//! `store` has the calls, and `paths`, `format` and `owner_object` the names and the bytes. `objects` uploads and
//! reads within the broker's memory and rates, and finds an offset's object with `listings` and `serving`. `reader`
//! serves evicted offsets. `proposer` asks the controller to commit a change, and `ownership` checks that the bucket is
//! this cluster's. `sampler`, `examination` and `rollback` look for lost objects. `points` has the restore points and
//! the sweep, `moment` decides where a point ends each log, and `chains` backs up compacted logs. The tasks of each
//! partition are in `replica::tiered`. In a backup, small objects first share `packs`.
//!
//! The invariant: the metadata log alone says which objects form a log, and an object never changes. So a late upload
//! of a deposed leader is only waste, which the sweep deletes.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod backup;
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
pub mod packs;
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
