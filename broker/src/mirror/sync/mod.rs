//! The refresh of a mirror: topics, partitions, configs and group offsets brought in line with the source, by the
//! mirror's coordinator alone. The differences are computed by pure code.

pub mod configs;
pub mod offsets;
pub mod refresh;
mod remarks;
pub mod runner;
pub mod topics;
pub mod waiting;
