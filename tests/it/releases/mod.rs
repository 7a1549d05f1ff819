//! What a release stored or promised still holds.

mod armed;
mod backup;
mod backup_run;
mod bucket;
mod data;
pub mod fixture;
mod floor;
mod interface;
mod migration;
mod mirror_state;
mod rebuild;
mod restore;
mod true_answers;
mod verbs;
mod wipes;
