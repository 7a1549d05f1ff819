//! Finds *leftovers*: group offsets here that the source does not have. The mirror reports them, and marks them so that
//! no failback brings a deleted group back to Kafka, but deletes none (applications.md#group-offsets).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::ids::{Offset, TopicId, TopicIdPartition};
use common::names::OFFSETS_TOPIC;
use futures::future::try_join_all;
use futures::stream::{self, StreamExt};
use kagami_mirror::reason::{BOOTSTRAP, CLUSTER_FLAGS, Reason, ReasonCode};

use super::WRITES_AT_ONCE;
use super::here::Here;
use super::ledger::Ledger;
use super::node::Node;
use super::plan::{Group, Position, Positions};
use super::report::Cause;
use crate::metadata_sync::findings::{MOST_NAMED, printable, shell_word};
use crate::source::SourceClient;

/// Each group with its partitions.
pub type Leftovers = BTreeSet<(Group, Vec<TopicIdPartition>)>;

pub fn of(source: &Positions, here: &Positions) -> Vec<TopicIdPartition> {
    here.keys().filter(|id| !source.contains_key(*id)).copied().collect()
}

/// The rounds have compared the groups with offsets at the source, so this search reads only the other groups.
/// `None`: a coordinator here, or the source, has not answered. The second part has the groups whose offsets the mirror
/// had copied, as the coordinators know since an earlier search. The other groups belong to clients of this cluster.
pub async fn find(
    here: Here<'_>,
    client: &SourceClient,
    config: &MirrorGroups,
    ledger: &Ledger,
) -> Option<(Leftovers, BTreeSet<Group>)> {
    let Some(offsets_topic) = here.image.topic(OFFSETS_TOPIC) else { return Some(Default::default()) };
    let mut coordinators: Vec<_> =
        offsets_topic.partitions.iter().map(|one| one.registration.leader).collect::<Option<_>>()?;
    coordinators.sort_unstable();
    coordinators.dedup();
    let mut asked = Vec::new();
    for id in coordinators {
        asked.push(async move {
            let node = Node::Here(here.peers, id);
            let mut groups = node.list(config).await?.chosen;
            groups.retain(|group| !ledger.has_offsets(group));
            Ok::<_, String>(node.read(groups, here.topics).await)
        });
    }
    let read = try_join_all(asked).await.ok()?;
    let (mut all, mut deleted) = (ledger.leftovers(), BTreeSet::new());
    for (group, positions) in read.into_iter().flatten() {
        let positions = positions.ok()?;
        if positions.values().any(|position| position.is_gone_at_source) {
            deleted.insert(group.clone());
        }
        all.push((group, of(&Positions::new(), &positions)));
    }
    let living = living_topics(here, client, &all).await?;
    all.iter_mut().for_each(|(_, ids)| ids.retain(|id| living.contains(&id.topic_id)));
    Some((all.into_iter().filter(|(_, ids)| !ids.is_empty()).collect(), deleted))
}

/// A source deletes the offsets of a topic with that topic, and the mirror confirms the deletion only later. Such
/// offsets are no leftovers, because they must return with their topic.
async fn living_topics(
    here: Here<'_>,
    client: &SourceClient,
    found: &[(Group, Vec<TopicIdPartition>)],
) -> Option<BTreeSet<TopicId>> {
    let mut ids = BTreeSet::from_iter(found.iter().flat_map(|(_, ids)| ids).map(|id| id.topic_id));
    let name = |id: &TopicId| Some(here.topics.by_id.get(id)?.name.clone());
    let names = Vec::from_iter(ids.iter().filter_map(name));
    if !names.is_empty() {
        let told = client.metadata(Some(&names)).await.ok()?;
        ids.retain(|id| {
            let there = name(id).and_then(|name| told.topics.get(&name));
            there.is_some_and(|there| there.error.is_none() && there.check_id(*id).is_ok())
        });
    }
    Some(ids)
}

/// Tells the coordinators what `told` lacks, so that no failback brings a deleted group back to Kafka (ADR 79).
pub async fn tell_coordinators(here: Here<'_>, found: &Leftovers, told: &mut Leftovers) {
    told.retain(|leftover| found.contains(leftover));
    let gone = Position { is_gone_at_source: true, ..Position::at(Offset::ZERO, Default::default()) };
    let mut calls = Vec::new();
    for leftover in found.iter().filter(|leftover| !leftover.0.is_share && !told.contains(*leftover)) {
        let writes = Vec::from_iter(
            leftover.1.iter().filter(|id| here.topics.has(**id)).map(|id| (*id, gone.clone())),
        );
        calls.push(async move { (leftover, here.write(&leftover.0, &writes, false, BTreeMap::new()).await) });
    }
    let mut answers = stream::iter(calls).buffer_unordered(WRITES_AT_ONCE);
    while let Some((leftover, answer)) = answers.next().await {
        // A group that is in use here is not the source's to delete.
        if !matches!(answer, Err(Cause::NotStored(_))) {
            told.insert(leftover.clone());
        }
    }
}

/// Names the first partition of each topic, with the id of the group.
pub fn reasons(here: Here<'_>, all: &Leftovers, deleted: &BTreeSet<Group>) -> Vec<(Arc<str>, Reason)> {
    let mut found = BTreeMap::new();
    for (group, ids) in all {
        for id in ids {
            let Some(topic) = here.topics.by_id.get(&id.topic_id) else { continue };
            found.entry((group, &topic.name)).or_insert(id.partition);
        }
    }
    let named = found.iter().take(MOST_NAMED);
    let mut reasons = Vec::from_iter(
        named.map(|((group, topic), partition)| (group.id.clone(), reason(group, topic, *partition))),
    );
    if let Some((_, last)) = reasons.last_mut().filter(|_| found.len() > MOST_NAMED) {
        last.detail += &format!(". {} more are not named", found.len() - MOST_NAMED);
    }
    let notes = found.keys().filter(|(group, _)| deleted.contains(*group)).take(MOST_NAMED);
    reasons.extend(notes.map(|(group, topic)| (group.id.clone(), deletion(group, topic))));
    reasons
}

/// Whoever deletes a group wants it to start again, or no longer needs it. Only that person knows which.
fn deletion(group: &Group, topic: &str) -> Reason {
    let detail = printable(&format!("group {}", group.id));
    let command =
        shell_word(&group.id).map(|id| format!("kagami group delete {CLUSTER_FLAGS} --group={id} --dry-run"));
    Reason { command, ..Reason::new(ReasonCode::GroupDeleted, detail).of_topic(topic) }
}

/// The command deletes the group's offsets for the whole topic. The next round writes those that the source has.
fn reason(group: &Group, topic: &str, partition: i32) -> Reason {
    let detail = format!("only this cluster has an offset of group {} for partition {partition}", group.id);
    let tool = if group.is_share { "kafka-share-groups.sh" } else { "kafka-consumer-groups.sh" };
    let command = shell_word(&group.id).map(|id| {
        format!("{tool} --bootstrap-server {BOOTSTRAP} --delete-offsets --group {id} --topic {topic}")
    });
    Reason { command, ..Reason::new(ReasonCode::RemovedAtSource, printable(&detail)).of_topic(topic) }
}
