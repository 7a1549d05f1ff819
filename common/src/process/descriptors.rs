//! How many files and sockets this process may have open.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{info, warn};

/// Where the hard limit is none: what kernels allow at most unless they are told otherwise (`fs.nr_open`).
const NR_OPEN: u64 = 1 << 20;

/// Raises the soft limit to the hard one: the soft one is low for the sake of programs that use `select`, and a
/// broker has a file for each segment that is read and a socket for each client.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(NR_OPEN);
    if limit.current.is_none_or(|soft| soft >= wanted) {
        return;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum: limit.maximum }) {
        Ok(()) => info!(from = limit.current, to = wanted, "limit of open files raised"),
        Err(error) => warn!(%error, limit = limit.current, "limit of open files cannot be raised"),
    }
}

pub fn limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Why a node closes a socket of the reserve.
pub const TOO_FEW: &str = "too few file descriptors are left; raise the limit of open files";

/// Who has opened a connection.
#[derive(Clone, Copy, Debug)]
pub enum Caller {
    Client,
    /// Calls the quorum's listener. Clients must not keep the nodes out.
    Node,
}

/// Whether the node has to close a socket that it has just accepted, to keep descriptors for its files. A controller
/// that cannot open a file stops.
///
/// The kernel gives out the lowest free number. So a high number shows that all lower numbers are in use.
pub fn is_of_reserve(socket: &impl AsRawFd, caller: Caller) -> bool {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return false };
    let reserve = match caller {
        Caller::Client => limit / 8,
        Caller::Node => limit / 16,
    };
    u64::try_from(socket.as_raw_fd()).is_ok_and(|number| number >= limit - reserve)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_becomes_the_hard_one() {
        let before = getrlimit(Resource::Nofile);
        let lowered = before.current.unwrap_or(NR_OPEN) - 1;
        setrlimit(Resource::Nofile, Rlimit { current: Some(lowered), maximum: before.maximum }).unwrap();
        raise_limit();
        let after = getrlimit(Resource::Nofile);
        assert_eq!(after.maximum, before.maximum);
        assert!(after.current > Some(lowered) && after.current >= before.current, "{before:?} {after:?}");
    }
}
