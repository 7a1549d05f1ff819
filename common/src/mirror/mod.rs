//! PURE: the decisions on mirrors that brokers, controllers and the command share.

pub mod access;
pub mod acl_command;
pub mod borrowing;
pub mod direction;
pub mod expiry;
pub mod fitting;
pub mod group_survey;
pub mod hindrance;
pub mod history;
pub mod kafka_tools;
pub mod loss;
pub mod operation;
pub mod partitions;
pub mod pause;
pub mod preview;
pub mod readiness;
pub mod reason;
pub mod report;
pub mod reverse;
pub mod role;
pub mod source_check;
pub mod stand_in;
pub mod status;
pub mod synchronous;
pub mod verification;
pub mod withheld;
