//! A copy behaves as its source does.

mod brokers;
mod configs;
mod differences;
mod first_use;
mod quotas;
mod replicas;
