//! Addresses for the servers of a test.
//!
//! Each cluster gets a loopback address of its own, made of the process id and a counter, so that fixed
//! ports on it meet nobody: neither clusters of other test programs nor the kernel's ephemeral ports, which
//! are taken on other addresses.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Result;

static CLUSTERS: AtomicU32 = AtomicU32::new(1);

/// A loopback address that no other cluster on this machine has.
pub fn cluster_host() -> String {
    cluster_address().to_string()
}

/// The same as one hexadecimal number. The product takes that for a name and looks it up, and the system answers
/// without asking a name server.
pub fn named_cluster_host() -> String {
    format!("{:#x}", cluster_address().to_bits())
}

/// Of a `named_cluster_host`: the same number in decimal digits.
pub fn other_name_of(host: &str) -> Result<String> {
    Ok(u32::from_str_radix(host.trim_start_matches("0x"), 16)?.to_string())
}

fn cluster_address() -> Ipv4Addr {
    let process = std::process::id();
    let counter = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    // An address returns after about 2,000 clusters, so even the longest test has ended by then.
    let network = process % 4096 * 8 + counter / 254 % 8;
    Ipv4Addr::new(127, (64 + network / 256) as u8, (network % 256) as u8, (counter % 254 + 1) as u8)
}
