//! Frozen: the command itself runs a switchover (a planned swap of source and copy) for clusters below metadata level
//! 3, which cannot store it as an operation. At a higher level this only takes up a *fence*, the block on the source's
//! writes, that no running operation owns, such as one from before the upgrade.

pub(super) mod fenced;
