//! What the command checks before a switchover, the planned swap of a mirror's source and copy, stops (*fences*) the
//! source's writes: how far an earlier run has come, and whether the copy could take over. A *round* is one pass of
//! copying ACLs or group offsets, and a *release* makes a copy writable. `switchover` explains the steps.

pub(super) mod acls;
pub(super) mod configs;
pub(super) mod earlier;
pub(super) mod health;
pub(super) mod survey;
