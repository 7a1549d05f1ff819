//! How a partition's leader lends records to the members of a share group.

pub mod member;
mod t01_leader_killed;
mod t02_one_broker;
mod t03_log_cut;
