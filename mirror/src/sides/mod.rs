//! PURE: which of two clusters takes the writes. The steps that change this are in [`crate::operation`].
//!
//! A source and its copy share no log, and either can be lost, restored or cut off. After a failover, both could accept
//! writes, or a failback could overwrite the newer side. These rules prevent that, or report it.
//!
//! - `role` says which site is production, and `pairs` keeps each mirror with its own reverse mirror.
//! - `direction` compares the *chains of writers*, which list the clusters that took a topic over, before a failback.
//! - `source_fence` makes an old source refuse writes. At Apache Kafka that takes `borrowed_configs`.
//! - `covered_topics` says which topics a change of sides must cover, and `sources` which mirrors share a source.
//! - `rebuilt` limits what a cluster from a backup may claim, and `third_site` notices that production has moved.
//!
//! Each cluster changes only its own metadata. What it has heard from the other may be old, so no rule compares clocks.

pub mod borrowed_configs;
pub mod covered_topics;
pub mod direction;
pub mod pairs;
pub mod rebuilt;
pub mod role;
pub mod source_fence;
pub mod sources;
pub mod third_site;
