//! What the verbs of `kagami mirror` share with `standby`, `group` and the backup: they choose a mirror and its topics,
//! check its source, create it, and alter it.

pub mod alteration;
pub mod check;
pub mod choice;
pub mod creation;
pub mod selection;
pub mod wish;
