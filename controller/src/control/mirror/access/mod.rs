//! The ACLs, quotas and SCRAM credentials that a mirror copies from its source.

pub mod acls;
pub mod credentials;
pub mod quotas;
