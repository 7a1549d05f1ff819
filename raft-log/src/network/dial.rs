//! Tells a port at which nobody listens from one that is slow or unreachable.

use std::io::ErrorKind;

use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};

/// True only if every address of the name refuses: a listener is often bound to one of them. The caller limits the time.
pub async fn refuses_connections(name: impl ToSocketAddrs) -> bool {
    let Ok(addresses) = lookup_host(name).await else { return false };
    let mut refused = false;
    for address in addresses {
        match TcpStream::connect(address).await {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => refused = true,
            _ => return false,
        }
    }
    refused
}
