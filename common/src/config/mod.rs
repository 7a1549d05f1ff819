//! Configuration: Kafka's property files, and the definition of every key with its type, default,
//! range and whether it may change at run time.
//!
//! A value comes from, in this order: the topic, the broker's dynamic configuration, the dynamic
//! cluster default, the properties file, the default. Kafka's documentation calls the keys of one
//! setting at these levels its synonyms.

pub mod azure;
pub mod bootstrap;
pub mod broker;
mod broker_keys;
pub mod client_file;
pub mod controller;
mod controller_keys;
pub mod definition;
pub mod describe;
pub mod describe_response;
pub mod error;
pub mod groups;
mod in_force;
mod known_keys;
pub mod listener;
pub mod memory;
pub mod mirror;
mod misplaced;
pub mod properties;
pub mod pulses;
mod reader;
pub mod remote_store;
mod resolve;
mod review;
pub mod security;
mod shared_keys;
mod store_url;
pub mod tiering;
pub mod topic;
mod topic_keys;
mod transactions;
pub mod witness_store;

pub use broker::BrokerConfig;
pub use controller::ControllerConfig;
pub use definition::{ConfigDef, Dynamic, ValueType};
pub use error::{ConfigError, Warning};
pub use groups::{
    ConsumerConfig, ConsumerSettings, DeadLetter, GroupConfig, MigrationPolicy, OffsetReset, ShareConfig,
    ShareCoordinatorConfig, ShareSettings,
};
pub use in_force::in_force;
pub use listener::{HostPort, ListenerEndpoint, QuorumVoter, SecurityProtocol};
pub use mirror::MirrorConfig;
pub use misplaced::names_a_secret;
pub use properties::{Properties, PropertiesError};
pub use resolve::{ConfigSource, Resolved, Synonym};
pub use review::Review;
pub use security::SecurityConfig;
pub use tiering::TieringConfig;
pub use topic::{TopicConfig, TopicConfigSources};
pub use transactions::TransactionConfig;
