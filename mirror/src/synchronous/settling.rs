//! PURE: plans the *settling* of synchronous topics before a failover makes them writable. Open transactions that the
//! source had committed, as the journal shows, are committed with their group offsets. The rest are aborted (ADR 75).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::ids::{LeaderEpoch, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::ConfigResourceType;
use common::metadata::settlements::SettledTopic;
pub use common::metadata::settlements::Settlement;
use protocol::mirror::commits::{PartitionTransactions, SettledTransactions, TransactionRange};

use super::journal::{GroupOffset, Journal};
use crate::reason::{Reason, ReasonCode};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// To propose after the offsets are written.
    pub settlement: Settlement,
    /// By group. The group's coordinator keeps an offset that has a higher stamp.
    pub offsets: BTreeMap<Arc<str>, Vec<(TopicIdPartition, GroupOffset)>>,
    /// Its leader has not answered under the epoch of the image. The plan is right all the same, but has no counts.
    pub silent: Option<TopicIdPartition>,
}

/// The topics of the mirror that a failover has yet to settle.
pub fn to_settle<'a>(image: &'a MetadataImage, mirror: &str) -> Vec<&'a TopicImage> {
    let request = image.synchronous.requests.get(mirror).into_iter();
    let ids = request.flat_map(|request| request.topics.keys().chain(request.leaving.keys()));
    let topics = ids.filter_map(|id| image.topic_by_id(*id).map(Arc::as_ref));
    let is_own = |topic: &TopicImage| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror);
    topics.filter(|topic| is_own(topic) && image.needs_settling(topic)).collect()
}

/// The topics of the mirror whose release waits.
pub fn unsettled<'a>(image: &'a MetadataImage, mirror: &str) -> Vec<&'a TopicImage> {
    to_settle(image, mirror).into_iter().filter(|topic| topic.is_failover_accepted()).collect()
}

/// No log of these topics can grow any more, so a plan has exact counts and short lists. A partition without a leader
/// does not hold up the others.
pub fn are_stopped(topics: &[&TopicImage]) -> bool {
    let is_stopped = |partition: &PartitionImage| {
        let cuts = &partition.mirror;
        cuts.stopping_cut.is_some() || cuts.preparing_cut.is_none() || partition.registration.leader.is_none()
    };
    topics.iter().flat_map(|topic| &topic.partitions).all(|partition| is_stopped(partition))
}

/// Read `journal` after `image`, and ask the leaders after that. A dry run gives the topics that a failover would take.
pub fn plan(
    image: &MetadataImage,
    mirror: &str,
    topics: &[&TopicImage],
    journal: &Journal,
    told: &[PartitionTransactions],
) -> Plan {
    let told = BTreeMap::from_iter(told.iter().map(|told| {
        let id = TopicIdPartition::new(TopicId(told.topic_id), told.partition_index);
        ((id, LeaderEpoch(told.leader_epoch)), &told.open)
    }));
    let (mut committed, mut aborted, mut settled) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    let (mut is_counted, mut silent) = (true, None);
    for topic in topics {
        let Some(association) = topic.mirror.as_ref().map(|of| of.association) else { continue };
        let mut commits = BTreeMap::new();
        // Without a PREPARING cut the log has nothing of this association.
        for (index, partition) in
            (0..).zip(&topic.partitions).filter(|(_, it)| it.mirror.preparing_cut.is_some())
        {
            let id = TopicIdPartition::new(topic.id, index);
            let mut decided =
                BTreeMap::from_iter(journal.commits_in(id, association).map(|it| (it.producer_id, it)));
            if let Some(open) = told.get(&(id, partition.registration.leader_epoch)) {
                let (ours, others): (Vec<&TransactionRange>, Vec<_>) = open.iter().partition(|one| {
                    decided.get(&one.producer_id).is_some_and(|it| it.is_same_transaction(one))
                });
                committed.extend(ours.iter().map(|one| one.producer_id));
                aborted.extend(others.iter().map(|one| one.producer_id));
                // Before the cut, the next leader may lack a marker. It compares the whole list with its log.
                if partition.mirror.stopping_cut.is_some() {
                    decided = ours.into_iter().map(|one| (one.producer_id, *one)).collect();
                }
            } else {
                is_counted = false;
                silent = silent.or(partition.registration.leader.map(|_| id));
            }
            commits.extend((!decided.is_empty()).then(|| (index, Vec::from_iter(decided.into_values()))));
        }
        let decided = SettledTopic { association, commits, is_complete: true, awaits_offsets: false };
        settled.insert(topic.id, decided);
    }
    let count = |producers: BTreeSet<i64>| match is_counted {
        true => i32::try_from(producers.len()).unwrap_or(i32::MAX),
        false => -1,
    };
    let mixed = mixed_topics(image, mirror, journal).into_iter().map(|name| name.to_owned().into());
    let transactions = SettledTransactions {
        committed: count(committed),
        aborted: count(aborted),
        mixed_topics: Some(mixed.collect()),
        groups_in_use: Vec::new(),
    };
    let offsets = offsets(image, mirror, &settled, journal);
    Plan { settlement: Settlement { topics: settled, transactions }, offsets, silent }
}

pub fn groups_of(image: &MetadataImage, mirror: &str) -> Result<MirrorGroups, String> {
    let stored = image.config(ConfigResourceType::Mirror, mirror).cloned().unwrap_or_default();
    MirrorGroups::from_values(&stored).map_err(|error| error.to_string())
}

/// Why no partition of the topic takes writes yet.
pub fn obstacle(image: &MetadataImage, topic: &TopicImage) -> Option<Reason> {
    image.awaits_settling(topic).then(|| {
        let price = match image.decided(topic) {
            Some(_) => "Then groups can repeat their input",
            None => "That aborts each open transaction, also if the source has committed it",
        };
        let detail = format!(
            "it needs the coordinators of the mirror and of its groups. If one stays unavailable, repeat the failover \
             with --no-settle. {price}"
        );
        Reason::new(ReasonCode::Settling, detail).of_topic(topic.name.clone())
    })
}

fn is_proven(image: &MetadataImage, mirror: &str, id: TopicId) -> bool {
    let of = image.topic_by_id(id).and_then(|topic| topic.mirror.as_ref());
    let proven = image.synchronous.in_sync.get(mirror).and_then(|in_sync| in_sync.topics.get(&id));
    of.is_some_and(|of| Some(&of.association) == proven)
}

/// A topic that joins or leaves counts too, if it keeps the offsets of a transaction of proven topics from being written.
fn mixed_topics<'a>(image: &'a MetadataImage, mirror: &str, journal: &'a Journal) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::from_iter(journal.mixed_topics().map(|name| &**name));
    for (_, partition, offset) in journal.offsets() {
        let used = || offset.written_topics.iter().copied().chain([partition.topic_id]);
        if used().any(|id| is_proven(image, mirror, id)) {
            names.extend(used().filter_map(|id| image.topic_by_id(id)).map(|topic| &*topic.name));
        }
    }
    names.retain(|name| !image.topic(name).is_some_and(|topic| is_proven(image, mirror, topic.id)));
    names
}

/// Without the proof, the results of an earlier transaction may be missing here. A group must not skip their input.
fn offsets(
    image: &MetadataImage,
    mirror: &str,
    settled: &BTreeMap<TopicId, SettledTopic>,
    journal: &Journal,
) -> BTreeMap<Arc<str>, Vec<(TopicIdPartition, GroupOffset)>> {
    let mut offsets: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (group, partition, offset) in journal.offsets() {
        let mut topics = offset.written_topics.iter().chain([&partition.topic_id]);
        if settled.get(&partition.topic_id).is_some_and(|topic| topic.association == offset.association)
            && topics.all(|id| is_proven(image, mirror, *id))
        {
            offsets.entry(group.clone()).or_default().push((partition, offset.clone()));
        }
    }
    offsets
}

impl Plan {
    /// What the image must have before an offset is written. Otherwise an operator who skips the settling would abort a
    /// transaction whose input a group has passed already.
    pub fn first_step(&self, image: &MetadataImage) -> Option<Settlement> {
        let is_open =
            |id: &TopicId| image.topic_by_id(*id).is_some_and(|topic| image.decided(topic).is_none());
        let mut topics = self.settlement.topics.iter();
        if self.offsets.is_empty() || !topics.any(|(id, topic)| !topic.commits.is_empty() && is_open(id)) {
            return None;
        }
        let mut first = self.settlement.clone();
        first.topics.values_mut().for_each(|topic| topic.awaits_offsets = true);
        Some(first)
    }

    /// The unreadable record may be a part of a transaction whose offsets are in the plan.
    pub fn note_unreadable_record(&mut self) {
        self.offsets.clear();
        self.settlement.topics.values_mut().for_each(|topic| topic.is_complete = false);
        self.settlement.transactions.mixed_topics = None;
    }
}
