//! The user of this process. In a container, the platform chooses it, and the operator may not know it.

use std::io;

use rustix::process::{getegid, geteuid};

pub fn is_root() -> bool {
    geteuid().is_root()
}

/// Lets "Permission denied" say to whom. The error keeps its kind.
pub fn named_in(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::PermissionDenied || error.raw_os_error().is_none() {
        return error;
    }
    let (user, group) = (geteuid().as_raw(), getegid().as_raw());
    io::Error::new(error.kind(), format!("{error} for user id {user} with group id {group}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denied_permission_names_the_user_once_and_other_errors_stay() {
        let denied = named_in(named_in(rustix::io::Errno::ACCESS.into()));
        assert_eq!(denied.kind(), io::ErrorKind::PermissionDenied);
        assert_eq!(denied.to_string().matches(&format!("user id {} ", geteuid().as_raw())).count(), 1);
        assert!(!named_in(rustix::io::Errno::NOENT.into()).to_string().contains("user id"));
    }
}
