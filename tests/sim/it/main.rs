//! Short runs of the simulation and the fuzzer, and the tests that link a daemon's code and need a server.

mod fuzzing;
mod listing_costs;
mod many_ranges;
mod object_store;
mod packs;
mod remote_reads;
mod simulation;
mod witness_store;
