//! PURE: settling. Before a failover releases a synchronous topic, the journal tells which open transactions commit,
//! and which group offsets belong to them (ADR 75).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::mirror::commits::{PartitionTransactions, SettledTransactions};

use super::journal::{GroupOffset, Journal};
use crate::ids::{LeaderEpoch, TopicId, TopicIdPartition};
use crate::metadata::MetadataImage;
use crate::metadata::image::{PartitionImage, TopicImage};
use crate::metadata::settlements::SettledTopic;

/// What the mirror's coordinator proposes, after it has written the offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settlement {
    pub topics: BTreeMap<TopicId, SettledTopic>,
    pub transactions: SettledTransactions,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub settlement: Settlement,
    /// By group. The group's coordinator keeps an offset that has a higher stamp.
    pub offsets: BTreeMap<Arc<str>, Vec<(TopicIdPartition, GroupOffset)>>,
}

/// The topics of the mirror whose release waits.
pub fn unsettled<'a>(image: &'a MetadataImage, mirror: &str) -> Vec<&'a TopicImage> {
    let request = image.synchronous.requests.get(mirror).into_iter();
    let ids = request.flat_map(|request| request.topics.keys().chain(request.leaving.keys()));
    ids.filter_map(|id| image.topic_by_id(*id).map(Arc::as_ref)).filter(|it| image.awaits_settling(it)).collect()
}

/// No log of these topics can grow any more. A partition without a leader does not hold up the others.
pub fn are_stopped(topics: &[&TopicImage]) -> bool {
    let is_stopped = |partition: &PartitionImage| {
        let cuts = &partition.mirror;
        cuts.stopping_cut.is_some() || cuts.preparing_cut.is_none() || partition.registration.leader.is_none()
    };
    topics.iter().flat_map(|topic| &topic.partitions).all(|partition| is_stopped(partition))
}

/// Read `journal` after `image`, and ask the leaders after that. `Err`: a leader has not answered under the epoch of
/// `image`. A dry run gives the topics that a failover would take.
pub fn plan(
    image: &MetadataImage,
    mirror: &str,
    topics: &[&TopicImage],
    journal: &Journal,
    told: &[PartitionTransactions],
) -> Result<Plan, TopicIdPartition> {
    let told: BTreeMap<_, _> = told
        .iter()
        .map(|told| {
            let id = TopicIdPartition::new(TopicId(told.topic_id), told.partition_index);
            ((id, LeaderEpoch(told.leader_epoch)), told)
        })
        .collect();
    let (mut committed, mut aborted, mut settled) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    for topic in topics {
        let Some(association) = topic.mirror.as_ref().map(|of| of.association) else { continue };
        let mut commits = BTreeMap::new();
        // Without a PREPARING cut the log has nothing of this association.
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, it)| it.mirror.preparing_cut.is_some()) {
            let id = TopicIdPartition::new(topic.id, index);
            let mut decided = BTreeSet::from_iter(journal.commits_in(id, association));
            // A later leader compares the whole list with its log.
            if partition.registration.leader.is_some() {
                let open = &told.get(&(id, partition.registration.leader_epoch)).ok_or(id)?.open;
                for one in open {
                    if decided.contains(one) { &mut committed } else { &mut aborted }.insert(one.producer_id);
                }
                decided = open.iter().copied().filter(|one| decided.contains(one)).collect();
            }
            commits.extend((!decided.is_empty()).then(|| (index, Vec::from_iter(decided))));
        }
        settled.insert(topic.id, SettledTopic { association, commits, is_complete: true });
    }
    let count = |producers: BTreeSet<i64>| i32::try_from(producers.len()).unwrap_or(i32::MAX);
    let is_proven = |name: &str| image.topic(name).is_some_and(|topic| is_proven(image, mirror, topic.id));
    let mixed = journal.mixed_topics().filter(|name| !is_proven(name)).map(|name| name.to_string().into());
    let transactions = SettledTransactions {
        committed: count(committed),
        aborted: count(aborted),
        mixed_topics: Some(mixed.collect()),
        groups_in_use: Vec::new(),
    };
    let offsets = offsets(image, mirror, &settled, journal);
    Ok(Plan { settlement: Settlement { topics: settled, transactions }, offsets })
}

fn is_proven(image: &MetadataImage, mirror: &str, id: TopicId) -> bool {
    let of = image.topic_by_id(id).and_then(|topic| topic.mirror.as_ref());
    let proven = image.synchronous.in_sync.get(mirror).and_then(|in_sync| in_sync.topics.get(&id));
    of.is_some_and(|of| Some(&of.association) == proven)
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

impl Settlement {
    /// For an operator who cannot wait for the journal. Every open transaction gets an ABORT.
    pub fn skipped(topics: &[&TopicImage]) -> Settlement {
        let topics = topics.iter().filter_map(|topic| {
            let association = topic.mirror.as_ref()?.association;
            Some((topic.id, SettledTopic { association, commits: BTreeMap::new(), is_complete: false }))
        });
        let transactions = SettledTransactions { committed: 0, ..Default::default() };
        Settlement { topics: topics.collect(), transactions }
    }

    /// The group has kept offsets of its own.
    pub fn note_group_in_use(&mut self, group: &str) {
        self.topics.values_mut().for_each(|topic| topic.is_complete = false);
        self.transactions.groups_in_use.push(group.to_owned().into());
    }
}
