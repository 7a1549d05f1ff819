//! The state of a copy.

pub mod answers;
pub mod blocking_brokers;
pub mod failover_report;
pub mod group_survey;
pub mod past_retention;
pub mod readiness;
pub mod verification;
