//! Frozen: the command runs both sides of a switchover for clusters below metadata level 3, which store no operations.
//! At a higher level this only takes up a fence that no running operation owns, such as one from before the upgrade.

pub(super) mod fenced;
