//! PURE: the one migration of stored metadata (ADR 189). The replay of a single record raises any older image to the
//! *floor*, the level of the last release. So only the codec and the replay know lower levels, and they stand here.

use thiserror::Error;

use super::features::{FLOOR_LEVEL, KnownLevels, METADATA_FEATURE};
use super::image::MetadataImage;
use super::record::MetadataRecord;

/// From this level on, the replay remembers deleted topics.
pub(super) const DELETED_TOPICS_LEVEL: i16 = 2;
/// From this level on, the replay keeps the chains of writer epochs.
pub const WRITER_EPOCHS_LEVEL: i16 = 3;
/// From this level on, a role names its mirror at each site.
pub(super) const PAIRS_LEVEL: i16 = 5;
/// From this level on, the codec packs the ranges of a tiered log.
pub(super) const PACKED_LEVEL: i16 = 5;

/// A node must not start beside this peer: it would raise the level, or wait for that, and the peer would stop.
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "the metadata of this node is at level {level}, and {peer} runs a program that cannot read level {FLOOR_LEVEL}. \
     Nothing was changed. Stop all nodes of the cluster, install this version on each, and start them. For a rolling \
     upgrade, first upgrade to 0.7.0, and run `kagami quorum upgrade`"
)]
pub struct OldPeer {
    pub level: i16,
    pub peer: String,
}

pub fn reads_floor(program: &KnownLevels) -> bool {
    program.get(METADATA_FEATURE).is_some_and(|(_, highest)| *highest >= FLOOR_LEVEL)
}

impl MetadataImage {
    /// The image of a cluster that is not yet founded has no level at all.
    pub fn is_below_floor(&self) -> bool {
        !self.features.is_empty() && self.metadata_level() < FLOOR_LEVEL
    }

    /// Older programs read this record, so it can stand in a log of any level.
    pub fn raise_to_floor(&self) -> Option<MetadataRecord> {
        let record = || MetadataRecord::FeatureLevel { name: METADATA_FEATURE.into(), level: FLOOR_LEVEL };
        self.is_below_floor().then(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::features::{METADATA_LEVEL, known_levels};

    #[test]
    fn only_a_founded_cluster_below_the_floor_is_raised() {
        let mut image = MetadataImage::default();
        assert_eq!(image.raise_to_floor(), None);
        for level in 1..=METADATA_LEVEL {
            image.features.insert(METADATA_FEATURE.to_owned(), level);
            assert_eq!(image.raise_to_floor().is_some(), level < FLOOR_LEVEL, "{level}");
        }
    }

    #[test]
    fn a_program_that_tells_no_level_does_not_read_the_floor() {
        let knowing = |highest| KnownLevels::from([(METADATA_FEATURE.to_owned(), (1, highest))]);
        let programs = [KnownLevels::new(), knowing(FLOOR_LEVEL - 1), knowing(FLOOR_LEVEL), known_levels()];
        assert_eq!(programs.each_ref().map(reads_floor), [false, false, true, true]);
    }
}
