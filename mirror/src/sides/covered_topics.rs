//! PURE: which topics *fit* a mirror: those that its patterns would add (rules.md#patterns-are-covered). A switchover,
//! a failback or a strict synchronous mirror must also cover fitting topics that have no copy yet, or it would leave
//! them behind. All ask here, so that they agree: the source with `fits_at_source`, and the copy with `Fitting::of`.

use common::config::mirror::MAX_VALUE_BYTES;
use common::config::mirror::synchronous::{MODE, SyncSettings, TOPICS};
use common::config::mirror::topics::{StandingPatterns, filter_of, has_active_patterns, stopped_patterns};
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::operations::MirrorOperation;
use common::metadata::record::ConfigResourceType;
use common::metadata::roles::Role;
use common::metadata::synchronous::{SyncMode, SyncRequest};
use protocol::mirror::patterns::{SyncPatterns, TopicFilter};

use crate::sides::role::role_of;

/// A topic that this cluster only copies never fits: its writes arrive elsewhere.
pub fn fits_at_source(patterns: &StandingPatterns, topic: &TopicImage) -> bool {
    patterns.fits(&topic.name) && (0..topic.partitions.len() as i32).all(|index| topic.is_writable(index))
}

/// In the order of their names.
pub fn fitting_at_source<'a>(image: &'a MetadataImage, patterns: &StandingPatterns) -> Vec<&'a TopicImage> {
    let topics = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    topics.map(|topic| &**topic).filter(|topic| fits_at_source(patterns, topic)).collect()
}

/// What the copy makes of one topic of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// No pattern matches its name.
    Outside,
    Copied,
    /// The mirror is going to create its copy.
    Arrives,
    /// This cluster has that very topic, but does not copy it in this mirror.
    Here,
    /// Its name matches, but no pattern may take it.
    Skipped(&'static str),
}

/// The patterns of one mirror at its copy, compiled once.
pub struct Fitting<'a> {
    image: &'a MetadataImage,
    mirror: &'a str,
    patterns: Option<StandingPatterns>,
}

impl<'a> Fitting<'a> {
    pub fn new(image: &'a MetadataImage, mirror: &'a str, patterns: Option<StandingPatterns>) -> Fitting<'a> {
        Fitting { image, mirror, patterns }
    }

    /// As the mirror acts now. Stopped patterns add nothing.
    pub fn in_force(image: &'a MetadataImage, mirror: &'a str) -> Fitting<'a> {
        Fitting::new(image, mirror, StandingPatterns::in_force(image, mirror))
    }

    pub fn of(&self, name: &str, id: TopicId) -> Fit {
        let image = self.image;
        if let Some(topic) = image.topic(name).filter(|topic| topic.id == id) {
            return if topic.is_copy_in(self.mirror) { Fit::Copied } else { Fit::Here };
        }
        if image.pending_mirror_topics.get(name).is_some_and(|of| **of == *self.mirror) {
            return Fit::Arrives;
        }
        match self.patterns.as_ref().filter(|patterns| patterns.fits(name)) {
            None => Fit::Outside,
            Some(patterns) if patterns.takes(image, name, id) => Fit::Arrives,
            Some(_) => {
                Fit::Skipped(why_skipped(image, name, Some(id)).unwrap_or("another mirror waits for it"))
            }
        }
    }
}

/// At the site that has taken over: the fitting topics that only the old source has.
pub struct OldSource<'a>(Fitting<'a>);

impl<'a> OldSource<'a> {
    /// `None`: the mirror has no patterns, or has not changed sides as a whole.
    pub fn of(image: &'a MetadataImage, mirror: &'a str) -> Option<OldSource<'a>> {
        stopped_patterns(image, mirror)?;
        image.mirrors.get(mirror).filter(|known| known.mode.drill.is_none())?;
        let mut own = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
        let has_taken_over = own.any(|of| *of.mirror == *mirror && of.removed);
        has_taken_over
            .then(|| OldSource(Fitting::new(image, mirror, StandingPatterns::configured(image, mirror))))
    }

    /// For a topic that the old source does not copy itself. If this cluster has deleted the topic, the old source is
    /// merely out of date until it copies again.
    pub fn keeps(&self, name: &str, id: TopicId, has_failed_back: bool) -> bool {
        let image = self.0.image;
        // A push gives its topics other ids at Kafka.
        let is_pushed = image.topic(name).is_some_and(|here| image.pushes.contains_key(&here.id));
        !(is_pushed || image.pending_mirror_topics.contains_key(name))
            && (has_failed_back || !image.deleted_topics.contains(id))
            && matches!(self.0.of(name, id), Fit::Arrives | Fit::Skipped(_))
    }
}

/// For a topic that no pattern takes. `None`: this cluster has that very topic, or waits to create it.
pub fn why_skipped(image: &MetadataImage, name: &str, id: Option<TopicId>) -> Option<&'static str> {
    match (image.topic(name), id) {
        (Some(here), id) => id.filter(|id| *id != here.id).map(|_| "another topic has its name here"),
        _ if image.pending_mirror_topics.contains_key(name) => None,
        (None, None) => Some("the source tells neither its id nor a cluster id"),
        (None, Some(id)) if image.topic_by_id(id).is_some() => Some("another topic has its id here"),
        (None, Some(_)) => Some("it was deleted here, and only `kagami mirror add` brings it back"),
    }
}

/// At the old site, once it is the copy: the fitting topics that still take writes here. Those that the source lacks
/// were left behind.
pub fn unmoved<'a>(image: &'a MetadataImage, mirror: &str) -> Vec<&'a TopicImage> {
    let known = image.mirrors.get(mirror).filter(|known| known.mode.has_rejoined);
    let patterns = known.and_then(|_| StandingPatterns::active(image, mirror));
    let mut topics = patterns.map(|patterns| fitting_at_source(image, &patterns)).unwrap_or_default();
    // Production has deleted such a topic, so it was not left behind.
    let is_deleted = |topic: &TopicImage| topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_some());
    topics.retain(|topic| !is_restored_at_standby(image, mirror, topic.id) && !is_deleted(topic));
    topics
}

/// Production has never written to such a topic, so the topic was not left behind.
pub fn is_restored_at_standby(image: &MetadataImage, mirror: &str, id: TopicId) -> bool {
    // A rebuild restores all topics, also those that were left behind.
    let rebuilt_at = image.rebuilt.as_ref().map(|rebuilt| rebuilt.point_offset);
    image.tiers.restored.contains_key(&id)
        && (role_of(image, mirror).zip(image.topic_by_id(id))).is_some_and(|(role, topic)| {
            role.role == Role::Standby && role.since < topic.created_at && rebuilt_at < Some(topic.created_at)
        })
}

/// The command has no switchover of single topics. It names the topics only so that it needs no permission on others.
pub fn means_whole_mirror(switchover: &MirrorOperation) -> bool {
    switchover.is_all || switchover.note.verb.as_str() == "switchover"
}

/// What a switchover of the whole mirror covers. `None`: only the topics with which it begins.
pub fn patterns_of_switchover(image: &MetadataImage, mirror: &str) -> Option<TopicFilter> {
    filter_of(image, mirror).filter(|_| has_active_patterns(image, mirror))
}

/// What a request of this mirror asks its source to cover. A failover does not change that. A mirror without a
/// synchronous topic can be deleted at any time, and its patterns would then stop new topics for ever.
pub fn patterns_of_request(
    image: &MetadataImage,
    mirror: &str,
    request: &SyncRequest,
) -> Option<SyncPatterns> {
    if request.mode != SyncMode::Strict || request.topics.is_empty() {
        return None;
    }
    let list = image.config(ConfigResourceType::Mirror, mirror).and_then(|values| values.get(TOPICS));
    let sync_topics = list.map_or(".*", |list| list.trim()).to_owned().into();
    Some(SyncPatterns { patterns: filter_of(image, mirror)?, sync_topics })
}

/// The patterns of a strict hold at the source, compiled once.
pub struct Holding {
    patterns: StandingPatterns,
    settings: SyncSettings,
}

impl Holding {
    /// `None`: no mirror can have these patterns.
    pub fn of(wanted: &SyncPatterns) -> Option<Holding> {
        if wanted.sync_topics.len() > MAX_VALUE_BYTES {
            return None;
        }
        let values = [(MODE, SyncMode::Strict.name()), (TOPICS, wanted.sync_topics.as_str())];
        let values = values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = SyncSettings::from_values(&values);
        Some(Holding { patterns: StandingPatterns::of(&wanted.patterns)?, settings })
    }

    pub fn fits(&self, topic: &TopicImage) -> bool {
        fits_at_source(&self.patterns, topic) && self.settings.fits(&topic.name)
    }
}
