//! The end of step 4, and step 5.

use std::collections::BTreeSet;
use std::time::Duration;

use common::mirror::operation::switchover::{Side, fence_for, named};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::check::WayBack;
use super::pair::{PEER_PATIENCE, Pair, Stop, and, pause_since, topic_names};
use super::{left_behind, step_done};
use crate::admin::gather::describe_all;
use crate::admin::history::Ended;
use crate::admin::wait::Standing;
use crate::failure::Failure;
use crate::mirror::cuts::Cuts;
use crate::mirror::rejoin::fail_back;
use crate::{output, words};

/// For so long a broker of either cluster may not have heard of the release or of the new mirror.
const NEWS_TAKE: Duration = Duration::from_secs(5);

/// Gives the time that the pause has lasted, or else the time of the wait.
pub async fn await_release(
    pair: &mut Pair,
    topics: &[TopicStanding],
    paused_at: Option<Instant>,
) -> Result<Duration, Failure> {
    pair.renew();
    let ((_, copy), began) = (pair.names(), Instant::now());
    let names = BTreeSet::from_iter(topic_names(topics));
    let mut left = "the partitions".to_owned();
    loop {
        let partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await;
        if let Ok(partitions) = &partitions {
            let mut waiting =
                partitions.iter().filter(|told| !told.writable && names.contains(&told.topic)).peekable();
            if waiting.peek().is_none() {
                break;
            }
            left = words::some_of(waiting.map(|told| format!("{}-{}", told.topic, told.partition)));
        }
        if pair.copy.time_left().is_zero() {
            let why = format!(
                "{copy} has not shown {left} as writable. The release goes on. Then: {}",
                pair.again()
            );
            return Err(Failure::timed_out(why));
        }
        pause_since(began).await;
    }
    let took = paused_at.unwrap_or(began).elapsed();
    let mut detail = format!("{copy} takes writes");
    if paused_at.is_some() {
        output::fields(json!({ "pause_ms": took.as_millis() as u64 }));
        detail = format!("{detail}. No cluster took any for {}", words::duration(took));
    }
    step_done(4, &detail).await;
    Ok(took)
}

/// The source may cut nothing. So this step also proves that the copy has kept every record.
pub async fn reverse(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
    pause: Duration,
) -> Result<(), Failure> {
    pair.renew();
    let began = Instant::now();
    let result = loop {
        match Box::pin(copy_back(pair, topics, way_back)).await {
            Err(Failure::Refused(_)) if began.elapsed() < NEWS_TAKE => sleep(NEWS_TAKE / 50).await,
            result => break result,
        }
    };
    let ended = || Ended::of(&result);
    pair.renew();
    pair.command
        .ended(&mut pair.copy, &pair.mirror, ended(), pause, if result.is_ok() { "nothing" } else { "" })
        .await;
    pair.command.ended(&mut pair.source, &way_back.mirror, ended(), began.elapsed(), "").await;
    tell_end(pair, topics, way_back, result).await
}

/// `result` counts the partitions that the old source copies.
pub async fn tell_end(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
    result: Result<usize, Failure>,
) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let count = match result {
        Ok(count) => words::number(count),
        Err(failure) => return Err(and(failure, &Box::pin(outlook(pair, topics)).await)),
    };
    step_done(5, &format!("{source} copies from {copy}: {count} of {count} MIRRORING")).await;
    println!("Clients: bootstrap.servers={}", pair.copy.site().bootstrap());
    Box::pin(left_behind::warn(pair, topics, Some(&way_back.mirror))).await;
    Ok(())
}

/// Says who takes writes after step 5 has failed. An `unfence` may have opened the source meanwhile.
async fn outlook(pair: &mut Pair, topics: &[TopicStanding]) -> String {
    let (source, copy) = pair.names();
    pair.go_on_for(PEER_PATIENCE * 3);
    let at_source = match pair.look(Side::Source, named(topics)).await {
        Ok(there) if there.iter().any(|topic| topic.released && topic.fence.is_none()) => {
            let open = there.iter().filter(|topic| topic.released && topic.fence.is_none());
            let undo = output::next(format!(
                "kagami mirror failover {} --mirror {} --undo {} --dry-run",
                pair.copy.site().flags(),
                words::quoted(&pair.mirror),
                words::topic_flag(open.map(|topic| topic.name.as_str()))
            ));
            return format!(
                "BOTH clusters take writes, because another command has lifted the fence at {source}. To go on at \
                 {source}: {undo}. To go on at {copy}, stop the writers at {source}, and add \
                 --force and --topic to: {}",
                pair.failback()
            );
        }
        Ok(_) => "stays read-only",
        Err(_) => "has not told whether it is still read-only",
    };
    format!(
        "{copy} takes writes, and {source} {at_source}. Run the switchover again: {}. If only {source} has some \
         records: {}",
        pair.again(),
        pair.failback()
    )
}

async fn copy_back(pair: &mut Pair, topics: &[TopicStanding], way_back: &WayBack) -> Result<usize, Failure> {
    if pair.arguments.move_clients {
        begin_move(pair, topics).await?;
    }
    create_way_back(pair, way_back).await?;
    let names = topic_names(topics);
    let joined = fail_back(
        &mut pair.source,
        &way_back.mirror,
        &names,
        pair.arguments.older,
        pair.arguments.no_salvage,
        &pair.command.having_seen(pair.source_history_seen),
        &mut |_| {},
    )
    .await?;
    copied_back(pair, &joined.cuts, &joined.standing)
}

pub async fn create_way_back(pair: &mut Pair, way_back: &WayBack) -> Result<(), Failure> {
    if way_back.exists {
        return Ok(());
    }
    let configs = pair.copy.site().mirror_configs_for(pair.source.site())?;
    way_back.filters.create(&mut pair.source, &way_back.mirror, &configs).await
}

pub fn copied_back(pair: &Pair, cuts: &Cuts, standing: &Standing) -> Result<usize, Failure> {
    output::fields(json!({ "older_files": cuts.older.as_value() }));
    for (label, text) in cuts.older.rows() {
        println!("{label} at {}: {text}", pair.source.site().name());
    }
    standing.check().map(|()| standing.partitions)
}

/// The time for the clients begins anew, because an earlier command may have sealed the fence long ago.
async fn begin_move(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Stop> {
    let there = pair.look(Side::Source, named(topics)).await?;
    let fence = there.first().and_then(|topic| fence_for(topic, &pair.copy_id));
    let Some(fence) = fence.filter(|fence| fence.ticket >= 0) else { return Ok(()) };
    let request = AlterFenceRequest {
        action: FenceAction::Seal,
        topics: named(topics),
        version: fence.version,
        ticket: fence.ticket,
        duration_ms: pair.move_clients_ms(),
        ..Default::default()
    };
    pair.alter(Side::Source, request).await.map(drop)
}
