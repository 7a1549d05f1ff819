//! Automatic failover. Berlin is the strict copy of paris, and a bucket is the witness of both.

mod fixture;
mod operators;
mod outage;
mod store_check;
mod terms;
