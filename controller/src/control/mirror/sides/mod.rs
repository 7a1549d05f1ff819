//! Which of two clusters accepts writes. They share no transaction and no clock, so each stores only its own view.
//!
//! A mirror and its reverse mirror form a *pair*. Each site has a *role* in it: production, standby, or *superseded*
//! after a *notice* that the other site has taken over. Of two claims to production, the higher *generation* wins. A
//! *fence* stops the writes to a topic at the source. In a switchover, the copy stores a *ticket* when it has all
//! records. The source then *seals* its fence, which makes it permanent, and the ticket allows one take-over. A topic's
//! *chain of writers* lists the clusters that have accepted its writes, and so shows the direction of a failback.
//!
//! `role` stores what `kagami_mirror::sides::role` decides. `fence` has the fences and tickets of a switchover, and
//! `coverage` the topics that appear meanwhile. `source_fence` and `detachment` are options of a failover, and
//! `failover_report` records its losses. `writer_epochs` and `last_mirrored` give a later failback its direction and
//! its offsets.
//!
//! The invariant: a switchover never leaves both sites writable (rules.md#one-writable-side). A failover can, because
//! it must work without the source.

pub mod coverage;
pub mod detachment;
pub mod failover_report;
pub mod fence;
pub mod last_mirrored;
pub mod role;
pub mod source_fence;
pub mod writer_epochs;
