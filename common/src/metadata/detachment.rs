//! PURE: marks a mirror as *detached*, after `failover --detach` or in a clone of a cluster. It only reads its source,
//! and never takes over as production, fences the source or makes it wait. So a test cannot harm production (ADR 123).

use super::delta::MetadataDelta;
use super::fields::codes;
use super::image::MetadataImage;

/// The verb of the history entry that a clone writes for each of its mirrors.
pub const SEPARATE: &str = "separate";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detachment {
    /// By `failover --detach`. It ends when all topics are copies again.
    Failover,
    /// The mirror came with the disks of another cluster. It stays detached until it is deleted.
    Clone,
}

codes!(Detachment { 0 Failover, 1 Clone });

impl MetadataImage {
    pub fn is_detached(&self, mirror: &str) -> bool {
        self.mirrors
            .get(mirror)
            .is_some_and(|known| known.mode.detachment.is_some() || self.history_shows_clone(mirror))
    }

    /// The topics outlive their mirror, and a failback from them would still truncate the records of production.
    pub(super) fn keep_detachment_in_topics(
        &mut self,
        mirror: &str,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        for topic in self.topics.by_id.clone().values() {
            if let Some(of) = topic.mirror.as_ref().filter(|of| *of.mirror == *mirror) {
                self.mark_association(topic.id, of.association, |of| of.was_detached = true, delta)?;
            }
        }
        Ok(())
    }

    /// A clone that was made below metadata level 5 has the mark only in its history.
    fn history_shows_clone(&self, mirror: &str) -> bool {
        let mut origins =
            self.commands.iter().filter(|entry| matches!(entry.verb.as_str(), "create" | SEPARATE));
        origins.rfind(|entry| entry.mirror == mirror).is_some_and(|entry| entry.verb == SEPARATE)
    }
}
