//! PURE: an ACL as a row of a table, and as JSON.

use common::security::acl::Acl;
use serde_json::Value;

/// An ACL, and its origin if the cluster has told the origin.
pub type Row = (Acl, Option<String>);

pub const COLUMNS: [&str; 8] =
    ["type", "name", "pattern", "principal", "host", "operation", "permission", "origin"];

pub fn cells((acl, origin): &Row) -> impl Iterator<Item = Option<&str>> {
    let [name, principal, host] = acl.texts();
    let known = [
        acl.resource_type.name(),
        name,
        acl.pattern.name(),
        principal,
        host,
        acl.operation.name(),
        acl.permission.name(),
    ];
    known.map(Some).into_iter().chain([origin.as_deref()])
}

pub fn value_of(acl: &Acl) -> Value {
    COLUMNS.into_iter().zip(cells(&(acl.clone(), None))).filter(|(_, cell)| cell.is_some()).collect()
}
