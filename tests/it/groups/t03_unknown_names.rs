//! Topics and groups that do not exist. `interop compare` shows that Kafka answers the same.

use anyhow::{Result, bail};
use kagami_tests::client::text;
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use protocol::messages::{DescribeGroupsRequest, OffsetCommitRequest};
use protocol::{ErrorCode, Response};
use uuid::Uuid;

use super::t01_coordinator_killed::{ask, group};
use crate::support::Side;

fn describe() -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(vec![group()])
}

/// The coordinator of the group is loaded.
async fn start() -> Result<Side> {
    let mut side = Side::start(ClusterSpec::new(1, 1).with("offsets.topic.num.partitions", "1")).await?;
    ask(&mut side.client, describe(), |answer| answer.groups[0].error_code).await?;
    Ok(side)
}

#[tokio::test]
async fn case_20_an_unknown_topic_id_fails_only_its_own_offsets() -> Result<()> {
    let mut side = start().await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    let known = side.client.await_leaders("orders", 1).await?;
    let wanted = [(known, ErrorCode::None), (Uuid::max(), ErrorCode::UnknownTopicId)];
    let topics = wanted.map(|(id, _)| {
        OffsetCommitRequestTopic::default().with_topic_id(id).with_partitions(vec![Default::default()])
    });
    let request = OffsetCommitRequest::default().with_group_id(group()).with_topics(topics.to_vec());
    let Response::OffsetCommit(answer) = side.client.call_any(request.into(), 10).await? else {
        bail!("the answer to another request");
    };
    for (id, error) in wanted {
        let topic = answer.topics.iter().find(|topic| topic.topic_id == id);
        assert_eq!(topic.map(|topic| topic.partitions[0].error_code), Some(error.code()));
    }
    Ok(())
}

#[tokio::test]
async fn case_25_a_missing_group_is_dead_and_from_version_6_on_an_error() -> Result<()> {
    let mut side = start().await?;
    for (version, error) in [(5, ErrorCode::None), (6, ErrorCode::GroupIdNotFound)] {
        let Response::DescribeGroups(answer) = side.client.call_any(describe().into(), version).await? else {
            bail!("the answer to another request");
        };
        assert_eq!(
            (answer.groups[0].error_code, &answer.groups[0].group_state),
            (error.code(), &text("Dead"))
        );
    }
    Ok(())
}
