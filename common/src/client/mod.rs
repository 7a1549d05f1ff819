//! The Kafka client: one connection, how to open it, and a whole cluster. Followers, mirrors, the command and the tests
//! speak to Kafka ports with it. A *login* is SASL authentication. An *issuer* gives credentials that expire: an OAuth
//! token server, AWS or a Kerberos KDC. A *reach* limits the addresses that a mirror may connect to.

mod aws;
mod cluster;
mod connection;
mod current;
mod dialer;
mod error;
mod identity;
mod issuer;
mod kerberos;
mod lease;
mod login;
mod negotiation;
mod portable;
mod reach;
mod security;
mod token;

pub use aws::{MachineIdentity, NoKeys, s3_settings};
pub use cluster::{CallError, Changed, Cluster, NodeKind, QUICK, Reasons, controller_address};
pub use connection::{Connection, LargeAnswers};
pub use current::find_current;
pub use dialer::{Dialer, Timeouts, open as open_socket};
pub use error::ClientError;
pub use identity::NodeIdentity;
pub use login::LoginFailure;
pub use portable::portable_login;
pub use reach::Reach;
pub use security::Security;

pub use crate::network::Staggered;

#[cfg(test)]
mod tests;
