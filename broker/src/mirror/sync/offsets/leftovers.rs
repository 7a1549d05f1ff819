//! The offsets here that the source does not have. The mirror only names them (group-offsets.md#no-deletions).

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::mirror::reason::{BOOTSTRAP, Reason, ReasonCode};
use common::names::OFFSETS_TOPIC;
use futures::future::try_join_all;

use super::here::Here;
use super::node::Node;
use super::plan::{Group, Positions};
use super::source::offsets_at;
use crate::mirror::sync::findings::{MOST_NAMED, printable, shell_word};

/// `at_source` is of a full round. `None`: a coordinator here has not answered.
pub async fn find(
    here: Here<'_>,
    config: &MirrorGroups,
    at_source: &BTreeMap<Group, Positions>,
) -> Option<Vec<(Arc<str>, Reason)>> {
    let Some(offsets_topic) = here.image.topic(OFFSETS_TOPIC) else { return Some(Vec::new()) };
    let mut coordinators: Vec<_> =
        offsets_topic.partitions.iter().map(|one| one.registration.leader).collect::<Option<_>>()?;
    coordinators.sort_unstable();
    coordinators.dedup();
    let asked: Vec<_> = coordinators
        .into_iter()
        .map(|id| offsets_at(Node::Here(here.peers, id), config, here.topics))
        .collect();
    let mut found = BTreeMap::new();
    for (group, positions) in try_join_all(asked).await.ok()?.into_iter().flat_map(|(read, _)| read) {
        let there = at_source.get(&group);
        for id in positions.ok()?.into_keys().filter(|id| there.is_none_or(|there| !there.contains_key(id))) {
            let topic = here.topics.by_id.get(&id.topic_id)?.name.clone();
            found.entry((group.clone(), topic)).or_insert(id.partition);
        }
    }
    let named = found.iter().take(MOST_NAMED);
    let mut reasons = Vec::from_iter(
        named.map(|((group, topic), partition)| (group.id.clone(), reason(group, topic, *partition))),
    );
    if let Some((_, last)) = reasons.last_mut().filter(|_| found.len() > MOST_NAMED) {
        last.detail += &format!(". {} more are not named", found.len() - MOST_NAMED);
    }
    Some(reasons)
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
