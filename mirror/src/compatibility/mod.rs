//! PURE: whether the source's clients and settings would work in this cluster.
//!
//! Equal records do not help if applications cannot authenticate after a failover, or meet other limits. By then the
//! source may be lost. So the mirror's coordinator *surveys* the source while it answers, and keeps the *gaps*: what
//! the source has and this cluster may lack.
//!
//! - `access` covers users, authentication, permissions and quotas.
//! - `broker_settings` covers the configs of brokers and groups, and `older_clients` the versions of requests.
//! - `source_check` looks the other way, at whether a mirror could copy from a source.
//!
//! The readiness check compares the gaps with this cluster's present state, so a repair counts without the source.

pub mod access;
pub mod broker_settings;
pub mod older_clients;
pub mod source_check;
