//! Tests of whole logs; those of single parts stand beside the parts.

mod appending;
pub mod bombs;
mod cleaning;
mod cleaning_support;
mod compacted_cuts;
mod crash_points;
mod cut_points;
mod damage;
mod dump;
mod flushing;
mod managing;
mod marking;
mod model;
mod moving;
mod moving_faults;
mod moving_support;
mod reading;
mod recompressing;
mod recovering;
mod replacing;
mod restarting;
mod retaining;
mod salvaging;
mod support;
mod truncating;
mod validating;
