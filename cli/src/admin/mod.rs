//! Typed calls to a cluster, for the verbs, the status and the console. No flags are read here, and no page is printed.

pub mod configs;
pub mod older_requests;
pub mod operation;

use protocol::{ErrorCode, StrBytes};

use crate::failure::Failure;

pub const NOTHING_CHANGED: &str = "nothing was changed: ";

pub fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// As `Failure::check`, but an unknown mirror is no failure.
pub fn was_found(what: &str, code: i16, message: Option<&str>) -> Result<bool, Failure> {
    if code == ErrorCode::UnknownMirror.code() {
        return Ok(false);
    }
    Failure::check(what, code, message).map(|()| true)
}
