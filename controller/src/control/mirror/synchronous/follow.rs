//! What any change of the metadata means for requests, proofs and holds. The writer adds these records to the batch of
//! the change, so no image shows a proof that the change has made untrue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::synchronous::{KEYS, SyncSettings};
use common::config::mirror::topics::{EXCLUDE, INCLUDE};
use common::ids::TopicId;
use common::metadata::record::{ConfigResource, ConfigResourceType, CutKind, LeaderRecoveryState};
use common::metadata::synchronous::SyncMode;
use common::metadata::witness::Term;
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::{MIRROR_NAME_CONFIG, MIRROR_STATE_TOPIC};
use common::names::OFFSETS_TOPIC;
use kagami_mirror::sides::covered_topics::patterns_of_request;

use super::hold::pruned;
use super::request::{Proof, renewed, wanted_topics};
use super::terms::{NextPeriod, restored};
use crate::control::mirror::lookup::replayed;

/// They have the journals, and the group offsets that a journal has given up.
const SETTLING_TOPICS: [&str; 2] = [MIRROR_STATE_TOPIC, OFFSETS_TOPIC];

/// A new coordinator replays all that the cleaner has not compacted, and the cleaner leaves the newest segment alone.
const JOURNAL_SEGMENT_BYTES: usize = 8 << 20;

/// What a batch does to one mirror.
#[derive(Default)]
struct Change<'a> {
    sets_keys: bool,
    /// Those that have joined the mirror, or have lost their source.
    topics: Vec<&'a str>,
    /// This cluster may have lost records, or a part of its metadata.
    ends_proof: bool,
    /// A topic that was failed over is deleted, and the source must learn that.
    deletes_topic: bool,
}

#[derive(Default)]
struct Touched<'a> {
    mirrors: BTreeMap<&'a str, Change<'a>>,
    held_topics: BTreeSet<TopicId>,
    is_restored: bool,
}

/// The records that belong in one batch with `records`. `image` is the image before that batch.
/// `fresh` is random, for a request or a hold that needs a new sync period.
pub fn follow(image: &MetadataImage, records: &[MetadataRecord], fresh: Term) -> Vec<MetadataRecord> {
    let mut touched = Touched::default();
    for record in records {
        touched.note(image, record);
    }
    if touched.mirrors.is_empty() && touched.held_topics.is_empty() && !touched.is_restored {
        return Vec::new();
    }
    // The writer refuses records that do not fit.
    let Some(after) = replayed(image, records) else { return Vec::new() };
    let mut following = pruned(&after, &touched.held_topics);
    if touched.is_restored {
        following.extend(restored(&after, fresh));
    }
    for (mirror, change) in &touched.mirrors {
        following.extend(of_mirror(&after, mirror, change, NextPeriod::new(fresh)));
    }
    if following.iter().any(|record| matches!(record, MetadataRecord::SyncRequest { .. })) {
        following.extend(small_segments(&after));
    }
    following
}

/// The journal makes `__mirror_state` a busy topic. An operator's value stays.
fn small_segments(image: &MetadataImage) -> Option<MetadataRecord> {
    let (resource_type, key) = (ConfigResourceType::Topic, "segment.bytes");
    let name = image.topic(MIRROR_STATE_TOPIC)?.name.clone();
    let is_set = image.config(resource_type, &name).is_some_and(|configs| configs.contains_key(key));
    (!is_set).then(|| MetadataRecord::Config {
        resource: ConfigResource { resource_type, name },
        key: key.to_owned(),
        value: Some(JOURNAL_SEGMENT_BYTES.to_string()),
    })
}

impl<'a> Touched<'a> {
    fn note(&mut self, image: &'a MetadataImage, record: &'a MetadataRecord) {
        use MetadataRecord as R;
        let (requests, holds) = (&image.synchronous.requests, &image.synchronous.holds);
        match record {
            R::Config { resource, key, .. }
                if resource.resource_type == ConfigResourceType::Mirror && KEYS.contains(&key.as_str()) =>
            {
                self.of(&resource.name).sets_keys = true;
            }
            _ if requests.is_empty() && holds.is_empty() => {}
            R::Config { resource, key, .. }
                if resource.resource_type == ConfigResourceType::Mirror
                    && (key == INCLUDE || key == EXCLUDE)
                    && requests.contains_key(&resource.name) =>
            {
                self.of(&resource.name);
            }
            // The value of a failover has a suffix, and so names no mirror: a failover changes no request.
            R::Config { resource, key, value: Some(mirror) } if key == MIRROR_NAME_CONFIG => {
                let request = requests.get(mirror.as_str());
                if request.is_some_and(|request| request.mode != SyncMode::Off || !request.leaving.is_empty())
                {
                    self.of(mirror).topics.push(&resource.name);
                }
            }
            R::MirrorSourceGone { topic_id, .. } => {
                if let Some((mirror, topic)) = asked_for(image, *topic_id) {
                    self.of(mirror).topics.push(topic);
                }
            }
            R::PartitionChange { topic_id, change, .. }
                if change.leader_recovery_state == Some(LeaderRecoveryState::Recovering) =>
            {
                if let Some((mirror, _)) = asked_for(image, *topic_id) {
                    self.of(mirror).ends_proof = true;
                } else if image
                    .topic_by_id(*topic_id)
                    .is_some_and(|topic| SETTLING_TOPICS.contains(&&*topic.name))
                {
                    requests.keys().for_each(|mirror| self.of(mirror).ends_proof = true);
                }
            }
            // The quorum was recovered or restored, or its log has become another cluster.
            R::ForgetWriterChains { .. } | R::Cluster { .. } => {
                self.is_restored = true;
                for mirror in requests.keys() {
                    self.of(mirror).ends_proof = true;
                }
            }
            R::RemoveTopic { topic_id } | R::Cut { topic_id, kind: CutKind::Preparing, .. }
                if holds.values().any(|hold| hold.topics.contains_key(topic_id)) =>
            {
                self.held_topics.insert(*topic_id);
            }
            _ => {}
        }
        if let R::RemoveTopic { topic_id } = record
            && let Some((mirror, _)) = asked_for(image, *topic_id)
        {
            self.of(mirror).deletes_topic = true;
        }
    }

    fn of(&mut self, mirror: &'a str) -> &mut Change<'a> {
        self.mirrors.entry(mirror).or_default()
    }
}

/// The names of the mirror and of the topic, if the mirror's request has the topic.
fn asked_for(image: &MetadataImage, id: TopicId) -> Option<(&str, &str)> {
    let topic = image.topic_by_id(id)?;
    let of = topic.mirror.as_ref()?;
    let request = image.synchronous.requests.get(&of.mirror)?;
    (request.topics.get(&id) == Some(&of.association)).then_some((&*of.mirror, &*topic.name))
}

fn of_mirror(
    after: &MetadataImage,
    mirror: &str,
    change: &Change<'_>,
    next_period: NextPeriod,
) -> Vec<MetadataRecord> {
    let Some(mirror) = after.mirrors.get(mirror).map(|known| &known.name) else { return Vec::new() };
    let settings = SyncSettings::of(after, mirror);
    let old = after.synchronous.requests.get(mirror).map(Arc::as_ref);
    if old.is_none() && settings.mode == SyncMode::Off {
        return Vec::new();
    }
    let mut request = old.cloned().unwrap_or_default();
    // The time-out of `off` means nothing, and its change must not need the source.
    if settings.mode != SyncMode::Off {
        request.timeout_ms = settings.timeout_ms;
    }
    request.mode = settings.mode;
    let is_undone = if change.sets_keys {
        wanted_topics(&mut request, mirror, &settings, after.topics.by_id.values().map(Arc::as_ref))
    } else {
        let changed = change.topics.iter().filter_map(|name| after.topic(name));
        wanted_topics(&mut request, mirror, &settings, changed.map(Arc::as_ref))
    };
    request.patterns = patterns_of_request(after, mirror, &request);
    let keeps_period = next_period.offer(after, mirror, &request, false) == request.witness;
    if old == Some(&request) && keeps_period && !change.ends_proof && !change.deletes_topic {
        return Vec::new();
    }
    let proof = if is_undone || change.ends_proof { Proof::Ends } else { Proof::Stays };
    renewed(after, mirror, request, after.offset.0, proof, next_period)
}
