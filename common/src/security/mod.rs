//! Who may connect and what each client may do: TLS, SASL, ACLs, and secrets at rest.

pub mod authority;
pub mod node_name;
pub mod sealing;
mod secret;

pub use sealing::MasterKeys;
pub use secret::{Secret, is_secret_key};
mod settings;
pub mod tls;
pub use settings::{LISTENER_PREFIX, Settings};
pub mod acl;
pub mod reach;
pub mod sasl;
