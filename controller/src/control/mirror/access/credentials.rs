//! PURE: only a client that may create SCRAM users may set up a mirror that copies them from its source (ADR 94).

use common::config::mirror::{redirecting_key, users};
use common::metadata::image::ConfigMap;
use common::security::acl::{Operation, Resource};
use protocol::ErrorCode;

use crate::control::mirror::permissions::May;
use crate::control::result::{ControlError, refuse};

/// Such a mirror creates users. So whoever chooses its users or its source needs the permission to create users.
pub fn check_configs(before: &ConfigMap, after: &ConfigMap, may: May<'_>) -> Result<(), ControlError> {
    let steers = users::STEERING.into_iter().any(|key| before.get(key) != after.get(key))
        || redirecting_key(before, after).is_some();
    if steers && users::copies_any(after) && !may(Operation::Alter, Resource::Cluster) {
        let why = format!(
            "a mirror that copies credentials creates users in this cluster, so get ALTER on the cluster, or remove {}",
            users::INCLUDE
        );
        return refuse(ErrorCode::ClusterAuthorizationFailed, why);
    }
    Ok(())
}
