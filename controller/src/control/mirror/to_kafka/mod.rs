//! What this cluster changes at an Apache Kafka source.

pub mod borrowed_configs;
pub mod pushes;
