//! Transactions on real processes.

mod t01_coordinator_killed;
mod t02_one_broker;
mod unused_standby;
