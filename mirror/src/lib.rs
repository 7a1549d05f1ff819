//! The rules of mirroring that brokers, controllers and the command share. Only `gate` and `group_survey::client` know
//! of connections. All other modules are pure.

pub mod access;
pub mod acl_command;
pub mod answers;
pub mod borrowing;
pub mod direction;
pub mod evidence;
pub mod expiry;
pub mod fitting;
pub mod gate;
pub mod group_survey;
pub mod hindrance;
pub mod kafka_tools;
pub mod loss;
pub mod operation;
pub mod pairs;
pub mod partitions;
pub mod pause;
pub mod preview;
pub mod readiness;
pub mod reason;
pub mod rebuilt;
pub mod report;
pub mod reverse;
pub mod role;
pub mod salvage_room;
pub mod skipped;
pub mod source_check;
pub mod source_fence;
pub mod stand_in;
pub mod summary;
pub mod synchronous;
pub mod third_site;
pub mod verification;
pub mod withheld;
pub mod witness;
