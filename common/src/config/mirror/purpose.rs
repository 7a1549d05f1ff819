//! PURE: `mirror.purpose`, which says whether a mirror feeds a standby or a backup (ADR 172). It changes how the
//! mirror is judged and when the window of a restore point begins (ADR 171), but not what the mirror copies.

use std::collections::BTreeMap;

use crate::config::definition::{ConfigDef, ValueType};

pub const PURPOSE: &str = "mirror.purpose";
pub const BACKUP: &str = "backup";
pub const STANDBY: &str = "standby";

pub(super) const PURPOSE_KEY: ConfigDef = ConfigDef::new(
    PURPOSE,
    ValueType::OneOf(&[STANDBY, BACKUP]),
    Some(STANDBY),
    "With backup, the status leads with the newest complete restore point, and leaves out what only a failover needs, \
     such as users, client limits and the fence.",
);

/// `values` are the configs of a mirror, and may be sealed.
pub fn is_backup(values: &BTreeMap<String, String>) -> bool {
    values.get(PURPOSE).is_some_and(|value| value.trim() == BACKUP)
}
