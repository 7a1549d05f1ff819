//! The records of what this cluster changes at an Apache Kafka source. The broker's `mirror::to_kafka` explains it.

pub mod borrowed_configs;
pub mod pushes;
