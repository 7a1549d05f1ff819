//! What the command checks before a switchover stops any writes: how far an earlier run has come, and whether the copy
//! could take over. `switchover` explains the steps.

pub(super) mod acls;
pub(super) mod configs;
pub(super) mod earlier;
pub(super) mod health;
pub(super) mod survey;
