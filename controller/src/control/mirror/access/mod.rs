//! Stores the ACLs, quotas, group configs and SCRAM credentials that a mirror copies from its source cluster, so that
//! clients still work after a failover. The broker that *coordinates* the mirror reads them there (a *survey*), and
//! proposes changes. The controller checks these, and that whoever sets up the copying could make them by hand.

pub mod acls;
pub mod credentials;
mod group_configs;
pub mod quotas;
