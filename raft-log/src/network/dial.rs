//! Tells a port at which nobody listens from one that is slow or unreachable.

use std::io::ErrorKind;

use common::network::resolver::look_up_anew;
use tokio::net::TcpStream;

/// True only if every address of the name refuses: a listener is often bound to one of them. The caller limits the time.
pub async fn refuses_connections(name: String) -> bool {
    let Ok(addresses) = look_up_anew(&name).await else { return false };
    let mut refused = false;
    for address in addresses {
        match TcpStream::connect(address).await {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => refused = true,
            _ => return false,
        }
    }
    refused
}
