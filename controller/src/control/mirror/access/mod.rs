//! Stores the ACLs, quotas, group configs and SCRAM credentials that a mirror copies from its source. The broker's
//! `mirror::metadata_sync` explains the jobs that propose them.

pub mod acls;
pub mod credentials;
mod group_configs;
pub mod quotas;
