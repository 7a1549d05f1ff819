//! Failover, with brokers or controllers gone, and as the page on it has it.

mod idle_groups;
#[cfg(debug_assertions)]
mod impaired;
mod t01_controller_port;
pub mod t02_documented;
mod t03_group_offsets;
#[cfg(debug_assertions)]
mod true_offsets;
