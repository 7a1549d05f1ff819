//! PURE: whether the source's clients and settings would work in this cluster.

pub mod access;
pub mod broker_settings;
pub mod older_clients;
pub mod source_check;
