//! The tests that link the daemons: the simulation of their pure machines, and the fuzzer of their readers.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![allow(clippy::disallowed_methods)]

pub mod fuzz;
pub mod simulation;
