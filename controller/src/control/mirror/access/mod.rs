//! The ACLs, quotas, group configs and SCRAM credentials that a mirror copies from its source.

pub mod acls;
pub mod credentials;
mod group_configs;
pub mod quotas;
