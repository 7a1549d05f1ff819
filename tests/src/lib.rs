//! Whole clusters of real processes, for tests: start them, break them, look at what they hold.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![allow(clippy::disallowed_methods)]

pub mod acls;
pub mod azurite;
pub mod bootstrap_listeners;
pub mod chaos;
pub mod client;
pub mod cluster;
pub mod codecs;
pub mod cut_off_leader;
pub mod dance;
pub mod eventually;
pub mod fault;
pub mod foreign;
pub mod fuse;
pub mod group_offset;
pub mod history;
pub mod http;
pub mod idle_groups;
pub mod interop;
pub mod json_schema;
pub mod kafka;
pub mod login;
pub mod long_history;
pub mod moving_leader;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod random;
pub mod raw;
pub mod real_store;
pub mod rebuild;
pub mod remedy;
pub mod restore_point;
pub mod rights;
pub mod s3;
pub mod salvage;
pub mod secured;
pub mod segments;
pub mod site_loss;
pub mod sites;
pub mod small_disk;
pub mod status;
pub mod store_check;
pub mod transactional;
pub mod web;
pub mod witness;
