//! The broker that coordinates a group is killed. Another broker goes on with the same members, generation and offsets.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use protocol::{ApiRequest, ErrorCode, Response};
use tokio::time::sleep;

use crate::support::{LIMIT, Side};

const GROUP: &str = "readers";
/// In this version a member joins at once, and names one group in OffsetFetch.
const VERSION: i16 = 3;
const PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

pub fn group() -> GroupId {
    GroupId(text(GROUP))
}

/// Node and address.
pub async fn coordinator(client: &mut Client) -> Result<(i32, String)> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let request = FindCoordinatorRequest::default().with_key(text(GROUP));
        if let Ok(Response::FindCoordinator(found)) = client.call_any(request.into(), VERSION).await
            && found.error_code == 0
        {
            return Ok((found.node_id.0, format!("{}:{}", found.host.as_str(), found.port)));
        }
        ensure!(Instant::now() < deadline, "no coordinator");
        sleep(PAUSE).await;
    }
}

/// Asks the coordinator, and looks for it again where it has moved, as clients do.
pub async fn ask<R: ApiRequest>(
    client: &mut Client,
    request: R,
    code_of: impl Fn(&R::Response) -> i16,
) -> Result<R::Response> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let (_, address) = coordinator(client).await?;
        let version = VERSION.min(R::KEY.spec().max_version);
        if let Ok(answer) = client.call_at(&address, request.clone().into(), version).await {
            let answer = R::Response::try_from(answer).ok().context("the answer to another request")?;
            match ErrorCode::from_code(code_of(&answer)) {
                Some(
                    ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress,
                ) => {}
                Some(ErrorCode::None) => return Ok(answer),
                other => anyhow::bail!("{}: {other:?}", R::KEY.name()),
            }
        }
        ensure!(Instant::now() < deadline, "{} is not answered", R::KEY.name());
        sleep(PAUSE).await;
    }
}

async fn join(client: &mut Client) -> Result<JoinGroupResponse> {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![protocol]);
    ask(client, request, |answer| answer.error_code).await
}

/// The leader gives each member its own id as assignment.
async fn sync(client: &mut Client, joined: &JoinGroupResponse) -> Result<String> {
    let assignments = joined.members.iter().map(|member| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(member.member_id.clone().into())
    });
    let request = SyncGroupRequest::default()
        .with_group_id(group())
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(assignments.collect());
    let answer = ask(client, request, |answer| answer.error_code).await?;
    Ok(String::from_utf8(answer.assignment.to_vec())?)
}

#[tokio::test]
async fn case_22_members_and_offsets_outlive_their_coordinator() -> Result<()> {
    let mut side =
        Side::start(ClusterSpec::new(1, 3).with("group.initial.rebalance.delay.ms", "1000")).await?;
    side.client.create_topic("orders", 1, 3, &[]).await?;
    let bootstrap = side.bootstrap();
    let (mut first, mut second) = (Client::new(&bootstrap), Client::new(&bootstrap));
    // They start together, so that the group has one generation. A coordinator that still loads would separate them.
    let describe = DescribeGroupsRequest::default().with_groups(vec![group()]);
    for client in [&mut first, &mut second] {
        ask(client, describe.clone(), |answer| answer.groups[0].error_code).await?;
    }
    let (one, two) = tokio::try_join!(join(&mut first), join(&mut second))?;
    ensure!(one.generation_id == two.generation_id, "{one:?} {two:?}");
    let assigned = tokio::try_join!(sync(&mut first, &one), sync(&mut second, &two))?;
    ensure!(assigned == (one.member_id.to_string(), two.member_id.to_string()), "{assigned:?}");

    let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![partition.with_committed_metadata(Some(text("seen")))]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(group())
        .with_generation_id_or_member_epoch(one.generation_id)
        .with_member_id(one.member_id.clone())
        .with_topics(vec![topic]);
    ask(&mut first, commit, |answer| answer.topics[0].partitions[0].error_code).await?;

    let (killed, _) = coordinator(&mut first).await?;
    side.kill(killed)?;
    for (client, member) in [(&mut first, &one), (&mut second, &two)] {
        let heartbeat = HeartbeatRequest::default()
            .with_group_id(group())
            .with_generation_id(member.generation_id)
            .with_member_id(member.member_id.clone());
        ask(client, heartbeat, |answer| answer.error_code).await?;
    }
    let (now, _) = coordinator(&mut first).await?;
    ensure!(now != killed, "{killed} was killed");
    let wanted =
        OffsetFetchRequestTopic::default().with_name(topic_name("orders")).with_partition_indexes(vec![0]);
    let fetch = OffsetFetchRequest::default().with_group_id(group()).with_topics(Some(vec![wanted]));
    let found = ask(&mut second, fetch, |answer| answer.error_code).await?;
    let partition = &found.topics[0].partitions[0];
    ensure!(
        (partition.committed_offset, partition.metadata.as_deref()) == (7, Some("seen")),
        "{partition:?}"
    );
    let again = BTreeSet::from([sync(&mut first, &one).await?, sync(&mut second, &two).await?]);
    ensure!(again.len() == 2, "each member keeps what it has: {again:?}");
    Ok(())
}
