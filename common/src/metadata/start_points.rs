//! PURE: a *start point* is the offset at which a copy begins if the operator has chosen to leave out older records. It
//! is stored so that all leaders use the same offset, and nobody takes the missing records for a loss (ADR 66).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::*;

use super::configs::{ConfigResource, ConfigResourceType};
use super::delta::MetadataDelta;
use super::fields::{Field, FieldError, Reader, Writer, fields};
use super::image::MetadataImage;

pub const START_OFFSET: &str = "mirror.start.offset";
pub const EXEMPT_TOPICS: &str = "mirror.start.exempt.topics";
pub const SKIP_OLD_FORMAT: &str = "mirror.start.skip.old.format";

/// The topics that the source had when the start point came into force, each with its number of partitions.
pub type FirstListing = BTreeMap<TopicId, i32>;

/// A value of [`START_OFFSET`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StartFrom {
    #[default]
    Earliest,
    Latest,
    /// Since 1970, so never negative.
    TimeMs(i64),
}

impl StartFrom {
    /// As in ListOffsets.
    pub fn timestamp(self) -> i64 {
        match self {
            StartFrom::Earliest => -2,
            StartFrom::Latest => -1,
            StartFrom::TimeMs(ms) => ms,
        }
    }

    pub fn of_timestamp(timestamp: i64) -> Option<StartFrom> {
        match timestamp {
            -2 => Some(StartFrom::Earliest),
            -1 => Some(StartFrom::Latest),
            0.. => Some(StartFrom::TimeMs(timestamp)),
            _ => None,
        }
    }
}

impl Field for StartFrom {
    fn put(&self, out: &mut Writer) {
        self.timestamp().put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<StartFrom, FieldError> {
        let timestamp = i64::take(input)?;
        StartFrom::of_timestamp(timestamp)
            .ok_or_else(|| FieldError::Unknown(format!("the start {timestamp}")))
    }
}

/// What the operator has asked of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartChoice {
    pub from: StartFrom,
    pub skips_old_format: bool,
}

fields!(StartChoice { from, skips_old_format });

/// What a choice has come to. It outlives its association, because the log does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartPoint {
    pub association: Association,
    pub choice: StartChoice,
    /// The copy owes no record below this offset. 0: it owes all.
    pub offset: Offset,
    /// A higher start point that was replaced. The log begins there until the older records have come. 0: none.
    pub replaced: Offset,
}

fields!(StartPoint { association, choice, offset, replaced });

impl StartPoint {
    pub fn chosen_starts(&self) -> ChosenStarts {
        ChosenStarts([self.offset.0, self.replaced.0])
    }
}

/// The offsets at which a log can begin although nobody has deleted a record of it. 0 fills an empty place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChosenStarts([i64; 2]);

impl ChosenStarts {
    pub fn of_wire(told: &[i64]) -> ChosenStarts {
        ChosenStarts([0, 1].map(|place| told.get(place).map_or(0, |offset| 0.max(*offset))))
    }

    pub fn wire(self) -> Vec<i64> {
        self.0.into_iter().filter(|offset| *offset > 0).collect()
    }

    pub fn contains(self, start: Offset) -> bool {
        start > Offset::ZERO && self.0.contains(&start.0)
    }

    pub fn highest(self) -> Offset {
        Offset(self.0[0].max(self.0[1]))
    }

    /// With an earlier start point, if that was higher.
    pub fn after(self, earlier: Offset) -> ChosenStarts {
        if earlier > self.highest() { ChosenStarts([self.highest().0, earlier.0]) } else { self }
    }

    /// Whether one of them lies above `low`, and at or below `high`.
    pub fn any_within(self, low: Offset, high: Offset) -> bool {
        self.0.iter().any(|start| low.0 < *start && *start <= high.0)
    }
}

impl MetadataImage {
    pub(super) fn set_first_listing(
        &mut self,
        name: &Arc<str>,
        listing: Option<&FirstListing>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let mirror = self.mirrors.get_mut(name).ok_or_else(|| format!("no mirror {name}"))?;
        Arc::make_mut(mirror).first_listing = listing.cloned().map(Arc::new);
        delta.mirrors.insert(name.clone());
        self.touch_copies(name, delta);
        Ok(())
    }

    /// Before a config gets this value. Leaders look at a partition again only if the delta names its topic.
    pub(super) fn note_start_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<&str>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let name = &resource.name;
        if self.configs.get(resource).and_then(|values| values.get(key)).map(String::as_str) == value {
            return Ok(());
        }
        match (resource.resource_type, key) {
            (ConfigResourceType::Mirror, START_OFFSET) => self.set_first_listing(name, None, delta)?,
            (ConfigResourceType::Mirror, EXEMPT_TOPICS | SKIP_OLD_FORMAT) => self.touch_copies(name, delta),
            (ConfigResourceType::Topic, "cleanup.policy") => {
                delta.topics_mirror.extend(self.topic(name).filter(|it| it.mirror.is_some()).map(|it| it.id));
            }
            _ => {}
        }
        Ok(())
    }

    fn touch_copies(&self, mirror: &str, delta: &mut MetadataDelta) {
        let copies = self.topics.by_id.values().filter(|topic| topic.is_copy_in(mirror));
        delta.topics_mirror.extend(copies.map(|topic| topic.id));
    }
}
