//! The refresh of a mirror: topics, partitions, configs, group offsets and ACLs brought in line with the source, by
//! the mirror's coordinator alone. The differences are computed by pure code.

pub mod acls;
mod agreement;
pub mod configs;
pub mod offsets;
pub mod refresh;
mod remarks;
pub mod runner;
pub mod topics;
pub mod waiting;
