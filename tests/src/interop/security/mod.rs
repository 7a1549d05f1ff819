//! Secured clusters with stock clients, and beside a secured Kafka.

pub mod acls;
mod attempts;
pub mod beside_kafka;
pub mod early_warnings;
pub mod measured;
pub mod mirror;
mod openssl;
pub mod page;
pub mod rights;
pub mod roll;
pub mod sasl;
mod stock;
pub mod tls;
pub mod users;
