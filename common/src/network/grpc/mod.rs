//! The *quorum's channel*: the gRPC connections from controllers and brokers to a controller, which carry Raft and the
//! metadata, in plaintext or with mutual TLS. The library tonic provides gRPC.

mod link;
mod mutual_tls;
mod peer;
mod transport;

use tonic::transport::Endpoint;

pub use self::link::Link;
pub use self::mutual_tls::DialError;
pub use self::peer::{Naming, Peer};
pub use self::transport::{Transport, TransportError};
pub use crate::security::node_name::NodeName;

/// In the metadata of a refusal: the calling broker was unregistered, and its key is barred.
pub const BARRED_KEY: &str = "kagami-barred";
/// In the metadata of Identify, with the caller's node id: the caller is a broker that has no metadata (ADR 98).
pub const EMPTY_BROKER_KEY: &str = "kagami-empty-broker";
/// The same for a broker that has metadata.
pub const BROKER_WITH_METADATA_KEY: &str = "kagami-broker-with-metadata";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{address}' is not an address of the form host:port: {reason}")]
pub struct BadAddress {
    pub address: String,
    pub reason: String,
}

/// How to reach the node at `address` (`host:port`). Time-outs depend on the caller, so the caller sets them.
pub fn endpoint(address: &str) -> Result<Endpoint, BadAddress> {
    let bad = |reason: String| BadAddress { address: address.to_owned(), reason };
    let endpoint =
        Endpoint::from_shared(format!("http://{address}")).map_err(|error| bad(error.to_string()))?;
    if endpoint.uri().port_u16().is_none() {
        return Err(bad("it has no port".to_owned()));
    }
    Ok(endpoint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        assert_eq!(endpoint("controller-1:9093").unwrap().uri().authority().unwrap(), "controller-1:9093");
        assert_eq!(endpoint("[::1]:9093").unwrap().uri().port_u16(), Some(9093));
        for address in ["", "a b:1", "a:port", "a"] {
            assert_eq!(endpoint(address).unwrap_err().address, address);
        }
    }
}
