//! The end of a switchover: waits until the copy is writable and the old source copies it, and prints the result.

use std::collections::BTreeSet;
use std::time::Duration;

use cli_support::admin::gather::{describe_all, settled_verdict};
use cli_support::admin::history::milliseconds;
use cli_support::admin::wait::Standing;
use cli_support::failure::{Failure, and};
use cli_support::output;
use common::words;
use kagami_mirror::operation::switchover::{Side, named};
use protocol::mirror::alter_fence::TopicStanding;
use tokio::time::Instant;

use super::steps::step_done;
use super::way_back::WayBack;
use super::{PEER_PATIENCE, Pair, left_behind, pause_since, topic_names};
use crate::mirror::clients;
use crate::mirror::cuts::Cuts;
use crate::mirror::results::tell;
use crate::mirror::synchronous::await_in_sync;

/// For a release that no operation of this command reports. Gives the time of the wait.
pub async fn await_release(pair: &mut Pair, topics: &[TopicStanding]) -> Result<Duration, Failure> {
    pair.renew();
    let ((_, copy), began) = (pair.names(), Instant::now());
    let names = BTreeSet::from_iter(topic_names(topics));
    let mut left = "the partitions".to_owned();
    loop {
        let partitions = describe_all(&mut pair.copy, Some(&pair.mirror)).await;
        if let Ok(partitions) = &partitions {
            let mut waiting =
                partitions.iter().filter(|one| !one.writable && names.contains(&one.topic)).peekable();
            if waiting.peek().is_none() {
                break;
            }
            left = words::some_of(waiting.map(|one| format!("{}-{}", one.topic, one.partition)));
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
    Ok(tell_release(&copy, None, began).await)
}

/// Step 4. Gives the time that the pause has lasted, or else the time since `began`.
pub async fn tell_release(copy: &str, paused_at: Option<Instant>, began: Instant) -> Duration {
    let took = paused_at.unwrap_or(began).elapsed();
    let mut detail = format!("{copy} takes writes");
    if paused_at.is_some() {
        tell!(Switchover { pause_ms: Some(milliseconds(took)) });
        detail = format!("{detail}. No cluster took any for {}", words::duration(took));
    }
    step_done(4, &detail).await;
    took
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
    let mut listener = Box::pin(clients::open_listener(&mut pair.copy, &pair.mirror)).await;
    if listener.is_some()
        && let Ok(verdict) = settled_verdict(&mut pair.copy, &pair.mirror, |_| true).await
        && clients::has_faulty_listener(&verdict)
    {
        println!("{}", clients::FAULTY);
        listener = None;
    }
    match listener {
        Some(listener) => println!("{}", clients::advice(&listener, &copy, &source).join("\n")),
        None => match Box::pin(clients::bootstrap_servers(&mut pair.copy)).await {
            Some(servers) => println!("Clients: bootstrap.servers={servers}"),
            None => println!("Point the clients to {copy}."),
        },
    }
    Box::pin(left_behind::warn(pair, topics, Some(&way_back.mirror))).await;
    Box::pin(await_in_sync(&mut pair.source, &way_back.mirror)).await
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

pub async fn create_way_back(pair: &mut Pair, way_back: &WayBack) -> Result<(), Failure> {
    if way_back.exists {
        return Box::pin(way_back.filters.pass_on_mode(&mut pair.source, &way_back.mirror)).await;
    }
    let configs = pair.copy.site().mirror_configs_for(pair.source.site())?;
    way_back.filters.create(&mut pair.source, &way_back.mirror, &configs).await
}

pub fn copied_back(pair: &Pair, cuts: &Cuts, standing: &Standing) -> Result<usize, Failure> {
    tell!(Switchover { older_files: cuts.older.as_value() });
    for (label, text) in cuts.older.rows() {
        println!("{label} at {}: {text}", pair.source.site().name());
    }
    standing.check().map(|()| standing.partitions)
}
