//! PURE: with `mirror.deleted.topics.retention.ms`, an *orphan* expires: a copy whose topic the source has deleted.
//!
//! No wall clock decides. The mirror's coordinator counts the age by its steady clock, and has it stored in steps. So a
//! restart can delay a deletion by one step, and nothing can bring it forward (ADR 81).

use common::config::mirror::deleted_topics::retention_ms;
use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::mirror_state::SourceGone;
use common::words::{duration_ms, flag};
use protocol::mirror::describe_mirrors::PartitionDetail;

use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode, SEPARATOR};

const STEPS: i64 = 20;
const SHORTEST_STEP_MS: i64 = 1_000;
const LONGEST_STEP_MS: i64 = 3_600_000;
/// The limit for a topic's name, so that the suffix of a restored topic still fits.
const LONGEST_STEM: usize = 230;

/// The rule of one mirror that has the key.
pub struct Expiry<'a> {
    image: &'a MetadataImage,
    mirror: &'a str,
    retention_ms: i64,
    /// Nothing is deleted now.
    pub is_suspended: bool,
}

impl<'a> Expiry<'a> {
    pub fn of(image: &'a MetadataImage, mirror: &'a str) -> Option<Expiry<'a>> {
        let retention_ms = retention_ms(image, mirror)?;
        let mode = &image.mirrors.get(mirror)?.mode;
        let is_suspended = mode.pause.is_some() || mode.drill.is_some() || has_failed_over(image, mirror);
        Some(Expiry { image, mirror, retention_ms, is_suspended })
    }

    pub fn orphans(&self) -> impl Iterator<Item = &'a TopicImage> + use<'a> {
        let mirror = self.mirror;
        self.image.topics.by_id.values().map(|topic| &**topic).filter(move |topic| topic.is_orphan_in(mirror))
    }

    pub fn is_over(&self, age_ms: i64) -> bool {
        age_ms >= self.retention_ms
    }

    /// Whether the controller should hear of this age.
    pub fn is_news(&self, topic: &TopicImage, age_ms: i64) -> bool {
        self.is_over(age_ms)
            || age_ms.saturating_sub(self.image.orphan_ages.age_ms(topic.id)) >= self.step_ms()
    }

    fn step_ms(&self) -> i64 {
        (self.retention_ms / STEPS).clamp(SHORTEST_STEP_MS, LONGEST_STEP_MS)
    }

    /// `None`: the topic is no orphan. One whose name the source uses again is a fault, and expires all the same.
    pub fn warning(&self, topic: &TopicImage) -> Option<Reason> {
        if !topic.is_orphan_in(self.mirror) {
            return None;
        }
        let counted_ms = self.image.orphan_ages.age_ms(topic.id).saturating_add(self.step_ms());
        let detail = match self.retention_ms.saturating_sub(counted_ms) {
            _ if self.is_suspended => {
                "its deletion waits while the mirror is paused, in a drill or failed over".to_owned()
            }
            ..=0 => "it will be deleted as soon as the source confirms the deletion again".to_owned(),
            // The stored age lags by up to one step.
            left_ms => format!(
                "it will be deleted in about {} to {}. Time in which the source is unreachable does not count",
                duration_ms(left_ms),
                duration_ms(left_ms.saturating_add(self.step_ms()))
            ),
        };
        let reason = Reason::new(ReasonCode::CopyExpires, detail).of_topic(topic.name.clone());
        Some(Reason { command: restore_command(self.image, topic), ..reason })
    }

    /// Marks the partitions of an orphan that only warns. Summaries and the readiness check then pass over them.
    pub fn mark(&self, topic: &TopicImage, partitions: &mut [PartitionDetail]) {
        let Some(warning) = self.warning(topic).filter(|_| only_warns(self.image, topic)) else { return };
        let (cause, codes) = (ReasonCode::SourceDeleted.text(), [ReasonCode::SourceDeleted, warning.code]);
        for partition in partitions {
            partition.reason =
                Some(format!("{cause}{SEPARATOR}{}: {}", warning.code.text(), warning.detail).into());
            partition.reason_codes = Some(Vec::from_iter(codes.iter().map(|code| code.name().into())));
        }
    }
}

/// The way to keep the records of an orphan that changes nothing about its mirror. `None`: no restore point has them.
pub fn restore_command(image: &MetadataImage, topic: &TopicImage) -> Option<String> {
    let is_orphan = topic.mirror.as_ref().is_some_and(|of| topic.is_orphan_in(&of.mirror));
    let mut logs = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
    if !is_orphan || !logs.any(|id| image.saved(id).is_some_and(|log| log.has_ranges())) {
        return None;
    }
    let stem = topic.name.get(..LONGEST_STEM).unwrap_or(&topic.name);
    let mut names = (1..=u16::MAX).map(|number| match number {
        1 => format!("{stem}-restored"),
        _ => format!("{stem}-restored-{number}"),
    });
    let (old, new) =
        (flag("--topic", &topic.name), flag("--as", &names.find(|name| image.topic(name).is_none())?));
    Some(format!("kagami topic restore {CLUSTER_FLAGS} {old} {new} --dry-run"))
}

/// If the source has a new topic of the same name, nothing copies that topic. That stays a fault.
pub fn only_warns(image: &MetadataImage, topic: &TopicImage) -> bool {
    topic.mirror.as_ref().is_some_and(|of| {
        !of.removed
            && of.source_gone == Some(SourceGone::Deleted)
            && retention_ms(image, &of.mirror).is_some()
    })
}

/// Topics have failed over, and none is still copied. One topic that has left the mirror does not stop the expiry.
fn has_failed_over(image: &MetadataImage, mirror: &str) -> bool {
    let topics = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    let mut living = topics.filter(|of| *of.mirror == *mirror && of.source_gone.is_none()).peekable();
    living.peek().is_some() && living.all(|of| of.removed)
}
