//! Loopback ports for nodes whose address must be known before they start.
//!
//! A port from `bind` with port 0 is no good for that. As soon as the socket is closed, the kernel may give the same
//! port to any other socket.

use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Below the ports that Linux and macOS give out by themselves.
const PORTS: Range<u32> = 10_000..32_000;
/// Processes that start together begin this far from each other.
const PORTS_OF_A_PROCESS: u32 = 211;

static GIVEN: AtomicU32 = AtomicU32::new(0);

/// The first of `count` ports in a row on which nothing listens. Each call gives other ports.
pub fn unused_ports(count: u8) -> io::Result<u16> {
    let span = PORTS.end - PORTS.start;
    let begin = std::process::id() % span * PORTS_OF_A_PROCESS;
    for _ in 0..100 {
        let given = GIVEN.fetch_add(count.into(), Ordering::Relaxed);
        let first = (PORTS.start + begin.wrapping_add(given) % span) as u16;
        if (first..first + u16::from(count)).all(refuses) {
            return Ok(first);
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

fn refuses(port: u16) -> bool {
    TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), Duration::from_secs(1))
        .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
