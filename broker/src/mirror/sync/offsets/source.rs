//! What a round asks the source: its groups, their offsets, and then where its partitions end.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::ids::*;
use common::names::OFFSETS_TOPIC;
use futures::future::join_all;
use protocol::ErrorCode;
use protocol::messages::ListGroupsRequest;
use protocol::messages::list_offsets_request::ListOffsetsPartition;

use super::barrier::Ends;
use super::node::{Node, Read, check};
use super::plan::{Group, Positions, Topics};
use super::report::{Cause, Round};
use crate::mirror::source::metadata::newest_leader;
use crate::mirror::source::{SourceClient, ends, sight};

/// The address of the broker that has told a group's offsets. Empty if the source has one broker.
pub type Coordinators = BTreeMap<Group, Arc<str>>;

/// The groups that have offsets for the mirror's topics. A broker that fails hides only the groups that it coordinates.
pub async fn offsets(
    client: &SourceClient,
    config: &MirrorGroups,
    topics: &Topics,
    round: &mut Round,
) -> Result<(BTreeMap<Group, Positions>, Coordinators), String> {
    let metadata = client.metadata(Some(&[OFFSETS_TOPIC.into()])).await.map_err(|why| why.to_string())?;
    let has_coordinators = metadata
        .topics
        .get(OFFSETS_TOPIC)
        .is_none_or(|topic| topic.partitions.values().all(|partition| partition.leader.is_some()));
    if !has_coordinators || metadata.brokers.is_empty() {
        round.listing_failure = Some("some groups of the source have no coordinator".to_owned());
    }
    let addresses: Vec<Arc<str>> =
        metadata.brokers.values().map(|(host, port)| format!("{host}:{port}").into()).collect();
    let asked: Vec<_> =
        addresses.iter().map(|address| offsets_at(Node::Source(client, address), config, topics)).collect();
    let (mut found, mut coordinators) = (BTreeMap::new(), Coordinators::new());
    for (answer, address) in join_all(asked).await.into_iter().zip(&addresses) {
        let (read, excluded) = answer.unwrap_or_else(|why| {
            round.listing_failure = Some(format!("{address} did not list its groups: {why}"));
            Default::default()
        });
        round.left_alone.extend(excluded.into_iter().map(|group| (Cause::Excluded, group.id)));
        for (group, positions) in read {
            match positions {
                Ok(positions) if positions.is_empty() => {}
                Ok(positions) => {
                    coordinators.extend((addresses.len() > 1).then(|| (group.clone(), address.clone())));
                    found.insert(group, positions);
                }
                Err(why) => round.left_alone.extend([(Cause::NotRead(why), group.id)]),
            }
        }
    }
    Ok((found, coordinators))
}

/// The source has shown all of these topics, and need not prove that again before this time.
#[derive(Default)]
pub struct Sight {
    names: Vec<Arc<str>>,
    until_ms: i64,
}

impl Sight {
    /// The proof lists every partition. So it holds the longer, the more partitions the mirror has.
    const PARTITIONS_PER_MS: i64 = 2;
    const LONGEST_MS: i64 = 5_000;

    pub async fn check(&mut self, client: &SourceClient, topics: &Topics, now_ms: i64, round: &mut Round) {
        // A source that hides the offsets topic also hides that a coordinator is missing.
        let names = topics.by_id.values().map(|topic| topic.name.clone()).chain([OFFSETS_TOPIC.into()]);
        let names: Vec<Arc<str>> = names.collect();
        let is_proved = now_ms < self.until_ms && names == self.names;
        if let Err(why) = sight::check(client, if is_proved { &[] } else { &names }).await {
            round
                .listing_failure
                .get_or_insert(format!("the source may have more offsets than it shows: {why}"));
        } else if !is_proved {
            let partitions: i64 = topics.by_id.values().map(|topic| i64::from(topic.partitions)).sum();
            let holds_ms = Sight::LONGEST_MS.min(partitions / Sight::PARTITIONS_PER_MS);
            *self = Sight { names, until_ms: now_ms + holds_ms };
        }
    }
}

/// A broker lists the groups that it coordinates. Gives the offsets of the chosen groups, and the other groups.
async fn offsets_at(
    node: Node<'_>,
    config: &MirrorGroups,
    topics: &Topics,
) -> Result<(Read, Vec<Group>), String> {
    let listed = node.ask(ListGroupsRequest::default()).await?;
    check(listed.error_code)?;
    let (chosen, excluded): (Vec<Group>, Vec<Group>) = listed
        .groups
        .iter()
        .map(|listed| Group {
            id: listed.group_id.as_str().into(),
            is_share: listed.group_type.eq_ignore_ascii_case("share"),
        })
        .partition(|group| config.is_chosen(&group.id));
    Ok((node.read(chosen, topics).await, excluded))
}

/// Also of partitions that the source has added, and that do not exist here yet.
///
/// The believed broker may be a deposed leader that does not know it, and that tells an old end. So the `coordinators`
/// that have told the new offsets name the leaders too.
pub async fn ends(client: &SourceClient, topics: &Topics, coordinators: &[&str]) -> Result<Ends, String> {
    let names: Vec<Arc<str>> = topics.by_id.values().map(|topic| topic.name.clone()).collect();
    let answers = client.metadata_with(&names, coordinators).await.map_err(|why| why.to_string())?;
    let mut ends = Ends::new();
    let mut by_leader: BTreeMap<String, BTreeMap<Arc<str>, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for (topic_id, topic) in &topics.by_id {
        let there = answers.iter().filter_map(|answer| answer.topics.get(&topic.name));
        let there = there.map(|there| there.partitions.len()).max().unwrap_or(0);
        for index in 0..topic.partitions.max(i32::try_from(there).unwrap_or(0)) {
            let id = TopicIdPartition::new(*topic_id, index);
            ends.insert(id, None);
            // This also compares the topic's id, which old sources do not tell with the offsets.
            let Some(leader) = newest_leader(&answers, &topic.name, id) else { continue };
            let wanted = ends::of(index, leader.epoch);
            let of_leader = by_leader.entry(leader.address()).or_default();
            of_leader.entry(topic.name.clone()).or_default().push(wanted);
        }
    }
    let asked: Vec<_> = by_leader
        .iter()
        .map(|(address, wanted)| Node::Source(client, address).ask(ends::request(wanted)))
        .collect();
    for topic in join_all(asked).await.into_iter().flatten().flat_map(|answer| answer.topics) {
        let Some(topic_id) = topics.id_of(&topic.name, TopicId::ZERO.0) else { continue };
        for told in topic.partitions {
            let is_told = told.error_code == ErrorCode::None.code() && told.offset >= 0;
            let id = TopicIdPartition::new(topic_id, told.partition_index);
            ends.entry(id).and_modify(|end| *end = is_told.then_some(Offset(told.offset)));
        }
    }
    Ok(ends)
}
