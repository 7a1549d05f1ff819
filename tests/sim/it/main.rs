//! Short runs of the simulation and the fuzzer.

mod fuzzing;
mod simulation;
