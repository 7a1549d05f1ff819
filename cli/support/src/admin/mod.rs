//! Typed calls to a cluster, for the subcommands (*verbs*), the status and the console. No flags are read here, and no
//! page is printed. A *mirror* copies topics from a source cluster, a *look* is one description of its partitions, and
//! a *release* makes a copied topic writable. A *drill* is a failover for a test, which is undone afterwards.

pub mod configs;
pub mod control;
mod direct_requests;
pub mod drill;
pub mod features;
pub mod gather;
pub mod history;
#[cfg(debug_assertions)]
mod ignored_reasons;
pub mod metadata;
pub mod observe;
pub mod offsets;
pub mod operation;
pub mod quorum;
pub mod settling;
pub mod topic_configs;
pub mod wait;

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

/// Any client of the source chooses group ids, and a terminal obeys control characters.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}
