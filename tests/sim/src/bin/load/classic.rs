//! Classic groups: heartbeats of many small groups, and the rebalance of a large group.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::{BufMut, Bytes};
use common::client::{Connection, Dialer};
use futures::future::try_join_all;
use protocol::StrBytes;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{GroupId, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};
use serde_json::{Value, json};
use tokio::time::{Instant, interval_at, sleep_until};

use crate::Run;
use crate::bare::BareServer;
use crate::meter::{Meter, percentile_ms};
use crate::wire::{GROUP, call, coordinators, unique};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// So long that the members of one load do not expire while a later load is measured.
const SESSION_TIMEOUT_MS: i32 = 300_000;
const PARTITIONS_A_MEMBER: i32 = 5;

/// Version 0 of a subscription or an assignment begins like this, if it has one topic.
const ONE_TOPIC: &[u8] = b"\0\0\0\0\0\x01\0\x04load";

/// A member is known by its heartbeat, which holds group, member id and generation.
type Member = HeartbeatRequest;

/// The user data holds the generation, so that each JoinGroup is a change and causes a rebalance.
fn join(member: &Member) -> JoinGroupRequest {
    let subscription = [ONE_TOPIC, &4_i32.to_be_bytes(), &member.generation_id.to_be_bytes()].concat();
    let range =
        JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(subscription.into());
    JoinGroupRequest::default()
        .with_group_id(member.group_id.clone())
        .with_member_id(member.member_id.clone())
        .with_session_timeout_ms(SESSION_TIMEOUT_MS)
        .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![range])
}

fn assignment(place: i32) -> Bytes {
    let mut bytes = ONE_TOPIC.to_vec();
    bytes.put_i32(PARTITIONS_A_MEMBER);
    (0..PARTITIONS_A_MEMBER).for_each(|index| bytes.put_i32(place * PARTITIONS_A_MEMBER + index));
    bytes.put_i32(-1);
    bytes.into()
}

async fn join_and_sync(connection: &mut Connection, member: &mut Member) -> Result<()> {
    let joined = call(connection, &join(member), 9).await?;
    member.generation_id = joined.generation_id;
    let assignments = (0..).zip(joined.members).map(|(place, other)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(other.member_id)
            .with_assignment(assignment(place))
    });
    let sync = SyncGroupRequest::default()
        .with_group_id(member.group_id.clone())
        .with_member_id(member.member_id.clone())
        .with_generation_id(member.generation_id)
        .with_assignments(assignments.collect());
    ensure!(!call(connection, &sync, 4).await?.assignment.is_empty(), "a member got no assignment");
    Ok(())
}

/// All members join at once, but the first member not before `last_join`.
async fn rebalance(connections: &mut [Connection], members: &mut [Member], last_join: Instant) -> Result<()> {
    let joins =
        connections.iter_mut().zip(members).enumerate().map(|(place, (connection, member))| async move {
            if place == 0 {
                sleep_until(last_join).await;
            }
            join_and_sync(connection, member).await
        });
    try_join_all(joins).await.map(drop)
}

/// A stable group with a member for each connection.
async fn form(connections: &mut [Connection], group: StrBytes) -> Result<Vec<Member>> {
    let mut members = Vec::new();
    for connection in connections.iter_mut() {
        let mut member = Member::default().with_group_id(GroupId(group.clone()));
        member.member_id = call(connection, &join(&member), 9).await?.member_id;
        // The first rebalance of a group ends by time. Only a later one waits for everybody who has an id.
        if members.is_empty() {
            member.generation_id = call(connection, &join(&member), 9).await?.generation_id;
        }
        members.push(member);
    }
    rebalance(connections, &mut members, Instant::now()).await?;
    Ok(members)
}

/// The members share 50 connections. The broker needs `group.initial.rebalance.delay.ms=0`, or the start takes long.
pub async fn heartbeats(run: &Run) -> Result<Value> {
    const WORKERS: i32 = 50;
    let mut connections = coordinators(run, GROUP, 3 * WORKERS).await?;
    let forming = connections.chunks_mut(3).enumerate().map(|(worker, connections)| async move {
        let mut members = Vec::new();
        for number in 0..run.scaled(10_000) / WORKERS {
            members.extend(form(connections, unique(&format!("small-{worker}-{number}"))).await?);
        }
        anyhow::Ok(members)
    });
    let formed = try_join_all(forming).await?;
    let mut figures = beat(run, Meter::start(run), &formed, &mut connections, true).await?;

    let mut nameless = formed.clone();
    nameless.iter_mut().flatten().for_each(|member| member.group_id = GroupId::default());
    figures["refused at once"] = beat(run, Meter::start(run), &nameless, &mut connections, false).await?;

    let bare = BareServer::start().await?;
    let (dialer, address) = (Dialer::new("load"), bare.address.to_string());
    let mut connections = try_join_all(formed.iter().map(|_| dialer.connect(&address))).await?;
    let mut meter = Meter::start(run);
    meter.server = Some(bare.thread.clone());
    let floor = beat(run, meter, &formed, &mut connections, true).await?;
    figures["bare server"] = json!({"per_second": floor["per_second"], "cores": floor["broker_cores"]});
    Ok(figures)
}

/// Each list of members has one connection. With `must_succeed`, an error in an answer ends the run.
async fn beat(
    run: &Run,
    meter: Meter,
    lists: &[Vec<Member>],
    connections: &mut [Connection],
    must_succeed: bool,
) -> Result<Value> {
    let meter = &meter;
    let workers = (0_u32..).zip(lists).zip(connections).map(|((worker, members), connection)| async move {
        let pause = HEARTBEAT_INTERVAL / members.len() as u32;
        let mut ticks = interval_at(Instant::now() + pause * worker / lists.len() as u32, pause);
        for member in members.iter().cycle() {
            ticks.tick().await;
            let Some(started) = meter.turn() else { break };
            if must_succeed {
                call(connection, member, 4).await?;
            } else {
                connection.call(member.clone().into(), 4).await?;
            }
            meter.done(started);
        }
        Ok(())
    });
    meter.measure(run, 1, workers).await
}

/// From the last JoinGroup to the last answer of SyncGroup.
pub async fn rebalances(run: &Run) -> Result<Value> {
    const WARM_UP: usize = 8;
    let mut connections = coordinators(run, GROUP, run.scaled(200)).await?;
    let mut members = form(&mut connections, unique("large")).await?;
    let mut times = Vec::new();
    for _ in 0..2 * WARM_UP + 1 {
        let last_join = Instant::now() + Duration::from_millis(150);
        rebalance(&mut connections, &mut members, last_join).await?;
        times.push(last_join.elapsed());
    }
    let times = &mut times[WARM_UP..];
    Ok(json!({"p50_ms": percentile_ms(times, 50), "longest_ms": percentile_ms(times, 99)}))
}
