//! A new cluster from a restore point (ADR 133).

pub mod progress;
