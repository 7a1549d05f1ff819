//! DescribeShareGroupOffsets. The share coordinators know the start offsets. For the lag of version 1 the leaders of
//! the partitions tell their end offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::*;
use common::process::concurrent::join_all;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use kagami_mirror::operation::tested_topics::are_records_withheld;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::share_group_state::{Summarize, Summary};
use protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest, TopicName,
};
use protocol::{ErrorCode, Response, StrBytes};

use super::{check_length, told, told_denial, topic_id};
use crate::api::BrokerContext;
use crate::api::moving::is_from_mirror;
use broker_coordinator::share_states::{Answers, ShareStateError};

const FIRST_VERSION_WITH_LAG: i16 = 1;
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const LATEST: i64 = -1;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    for wanted in request.groups {
        let mut group = Group { group_id: wanted.group_id.clone(), ..Group::default() };
        match describe(call, broker, wanted).await {
            Ok(topics) => group.topics = topics,
            Err(code) => (group.error_code, group.error_message) = told(&code.into()),
        }
        groups.push(group);
    }
    DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups }
}

async fn describe(
    call: &Call,
    broker: &BrokerContext,
    wanted: DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<Topic>, ErrorCode> {
    check_length(&wanted.group_id)?;
    let mut topics: Vec<(TopicName, Vec<i32>)> = match wanted.topics {
        Some(topics) => topics.into_iter().map(|topic| (topic.topic_name, topic.partitions)).collect(),
        None => {
            let known = broker.groups.share_partitions(&wanted.group_id).await?;
            let named = known.into_iter().filter_map(|(id, indexes)| Some((topic_name(call, id)?, indexes)));
            named.filter(|(name, _)| call.sees(Resource::Topic(name))).collect()
        }
    };
    let denied: Vec<Topic> = topics
        .extract_if(.., |(name, _)| !call.may(Operation::Describe, Resource::Topic(name)))
        .map(|(name, indexes)| denied_topic(name, indexes))
        .collect();
    let mut questions = Vec::new();
    for (name, indexes) in &topics {
        let id = topic_id(call, name);
        let existing =
            indexes.iter().filter(|index| call.image.partition(TopicIdPartition::new(id, **index)).is_some());
        questions.extend(existing.map(|&partition| (id, Summarize { partition, leader_epoch: -1 })));
    }
    let mut summaries: Answers<Summary> =
        broker.share_states.ask(&wanted.group_id.as_str().into(), questions).await;
    // rules.md#drill-at-a-source
    for (id, summary) in summaries.iter_mut().filter(|_| is_from_mirror(call)) {
        let topic = call.image.topic_by_id(id.topic_id);
        if topic.is_some_and(|topic| are_records_withheld(&call.image, topic, id.partition)) {
            *summary = Err(ErrorCode::OffsetNotAvailable.into());
        }
    }
    let ends = match call.version() {
        FIRST_VERSION_WITH_LAG.. => end_offsets(call, broker, &summaries).await,
        _ => Answers::new(),
    };
    let topics = topics.into_iter().map(|(topic_name, indexes)| {
        let id = topic_id(call, &topic_name);
        let ids = indexes.into_iter().map(|index| TopicIdPartition::new(id, index));
        let partitions = ids.map(|id| described(id.partition, summaries.get(&id), ends.get(&id))).collect();
        Topic { topic_name, topic_id: id.0, partitions }
    });
    Ok(topics.chain(denied).collect())
}

fn denied_topic(topic_name: TopicName, indexes: Vec<i32>) -> Topic {
    let (error_code, error_message) = told_denial();
    let denied = Partition { start_offset: -1, error_code, error_message, ..Partition::default() };
    let partitions =
        indexes.into_iter().map(|partition_index| Partition { partition_index, ..denied.clone() });
    Topic { topic_name, partitions: partitions.collect(), ..Topic::default() }
}

fn described(
    partition_index: i32,
    summary: Option<&Result<Summary, ShareStateError>>,
    end: Option<&Result<i64, ShareStateError>>,
) -> Partition {
    let mut partition = Partition { partition_index, start_offset: -1, ..Partition::default() };
    match (summary, end) {
        (Some(Err(why)), _) | (_, Some(Err(why))) => {
            (partition.error_code, partition.error_message) = told(why)
        }
        (Some(Ok(summary)), end) => {
            partition.start_offset = summary.start_offset;
            partition.leader_epoch = summary.leader_epoch;
            if let Some(Ok(end)) = end {
                let finished = summary.start_offset.saturating_add(summary.delivery_complete_count.into());
                partition.lag = end.saturating_sub(finished).max(0);
            }
        }
        // As in Kafka, a partition that does not exist has no offset and no error.
        (None, _) => {}
    }
    partition
}

/// Of the partitions whose lag can be computed.
async fn end_offsets(call: &Call, broker: &BrokerContext, summaries: &Answers<Summary>) -> Answers<i64> {
    let mut ends = Answers::new();
    let mut by_leader = BTreeMap::<BrokerId, Vec<ListOffsetsTopic>>::new();
    for (id, summary) in summaries {
        if !summary
            .as_ref()
            .is_ok_and(|summary| summary.start_offset >= 0 && summary.delivery_complete_count >= 0)
        {
            continue;
        }
        // The error stays unless the leader answers.
        ends.insert(*id, Err(ErrorCode::LeaderNotAvailable.into()));
        let leader = call.image.partition(*id).and_then(|partition| partition.registration.leader);
        if let Some((leader, name)) = leader.zip(topic_name(call, id.topic_id)) {
            let partition =
                ListOffsetsPartition::default().with_partition_index(id.partition).with_timestamp(LATEST);
            let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
            by_leader.entry(leader).or_default().push(topic);
        }
    }
    let calls = by_leader.into_iter().map(|(leader, topics)| {
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics);
        broker.peers.call(leader, request.into(), LEADER_TIMEOUT)
    });
    for response in join_all(calls).await {
        let Ok(Response::ListOffsets(response)) = response else { continue };
        for topic in response.topics {
            for found in topic.partitions {
                let code = ErrorCode::from_peer(found.error_code);
                let id = TopicIdPartition::new(topic_id(call, &topic.name), found.partition_index);
                ends.insert(id, if code.is_none() { Ok(found.offset) } else { Err(code.into()) });
            }
        }
    }
    ends
}

fn topic_name(call: &Call, id: TopicId) -> Option<TopicName> {
    call.image.topic_by_id(id).map(|topic| TopicName(StrBytes::from_string(topic.name.to_string())))
}
