//! A ready standby loses its source, and one of its nodes falls sick. The failover must end, keep each copied record,
//! and leave no producer with a final error. Each case has its own clusters, so a case runs alone as it does in a row.

mod cases;
mod producers;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use protocol::record_batch::batches;
use tokio::process::Command;
use tokio::time::{Instant, sleep_until};

use self::cases::{Case, Targets};
use self::producers::{Producers, Record, batch};
use super::stage::Stage;
use super::{Action, Fault, Node};
use crate::client::{Client, error_name};
use crate::cluster::{ClusterSpec, LinkKind, binary};
use crate::eventually::eventually;
use crate::fault::SECOND_NAME_SERVER_MS;
use crate::interop::mirroring::{self, MIRROR, active_controller, caught_up, kagami};
use crate::interop::note;
use crate::ports::named_cluster_host;
use crate::process::{self, last_lines};
use crate::random::Random;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
const COPIED_RECORDS: usize = 10;
/// For each wait. The command has the same limit by default.
const LIMIT: Duration = Duration::from_secs(60);
/// A controller gives up no broker for its first seconds (ADR 95). That must not count as time of the failover.
const LEAST_AGE: Duration = Duration::from_secs(3);
/// A release build has no fault points, so it needs a real small disk.
const HAS_FAULT_POINTS: bool = cfg!(debug_assertions);

/// From the start of the command.
struct Times {
    last_partition: Duration,
    command: Duration,
}

/// Runs the named cases, or all, and `jobs` of them at once. Prints a line for each, and returns one that sums up.
pub async fn run(seed: u64, names: &[String], jobs: usize) -> Result<String> {
    let cases: Vec<Case> = match names {
        [] => Case::all(seed),
        _ => names.iter().map(|name| Case::parse(name)).collect::<Result<_>>()?,
    };
    let running = cases.iter().map(|case| async move { (case, Box::pin(try_case(seed, case)).await) });
    let mut outcomes = stream::iter(running).buffer_unordered(jobs);
    let (mut passed, mut failed, mut skipped) = (Vec::new(), Vec::new(), 0);
    while let Some((case, outcome)) = outcomes.next().await {
        match outcome {
            Ok(Some(Times { last_partition, command })) => {
                let (last, ended) = (last_partition.as_secs_f64(), command.as_secs_f64());
                note(&format!("{case:<48} last partition {last:4.1} s, command {ended:4.1} s"));
                passed.push((case, last_partition));
            }
            Ok(None) => {
                note(&format!("{case:<48} skipped: it needs a debug build, or the permission to mount"));
                skipped += 1;
            }
            Err(error) => {
                note(&format!("{case:<48} FAILED: {error:#}"));
                failed.push(case.to_string());
            }
        }
    }
    ensure!(failed.is_empty(), "sick nodes: these cases failed: {}", failed.join(","));
    ensure!(!passed.is_empty(), "sick nodes: all cases were skipped");
    let mut line = format!("ok sick nodes: {} passed, {skipped} skipped", passed.len());
    for (is_pair, kind) in [(false, "single case"), (true, "pair")] {
        let of_kind = passed.iter().filter(|(case, _)| case.is_pair() == is_pair);
        if let Some((case, time)) = of_kind.max_by_key(|(_, time)| *time) {
            line += &format!("; slowest {kind} {:.1} s ({case})", time.as_secs_f64());
        }
    }
    Ok(line)
}

/// `None`: this build cannot have the fault.
async fn try_case(seed: u64, case: &Case) -> Result<Option<Times>> {
    let needs_mount = case.fills_disk() && !HAS_FAULT_POINTS;
    if case.silences_name_server() && !HAS_FAULT_POINTS {
        return Ok(None);
    }
    let host = case.silences_name_server().then(named_cluster_host);
    let spec = ClusterSpec { host, ..ClusterSpec::new(3, 3).with_default_times() };
    let mut stage = Stage::start_as(spec, needs_mount).await?;
    if needs_mount && !stage.nodes().has_small_disks {
        return Ok(None);
    }
    let own_seed = case.to_string().bytes().fold(seed, |sum, byte| sum.rotate_left(7) ^ u64::from(byte));
    let outcome = Box::pin(fail_over(&mut stage, case, Random::new(own_seed))).await;
    if outcome.is_err() {
        for node in [stage.cluster.controllers(), stage.cluster.brokers()].concat() {
            note(&format!("{case}, node {node}: {}", last_lines(&stage.cluster.log(node))));
        }
    }
    outcome.map(Some)
}

async fn fail_over(stage: &mut Stage, case: &Case, mut random: Random) -> Result<Times> {
    let mut expected = Box::pin(copy_and_lose_source(stage)).await.context("before the fault")?;
    let targets = draw_targets(stage, &mut random).await?;
    let actions = case.actions(&stage.cluster, targets)?;
    // The command begins at the sick broker, which is the worst order.
    let mut fronts = stage.cluster.links();
    fronts.retain(|link| link.kind == LinkKind::Clients);
    fronts.sort_by_key(|link| link.node != targets.broker);
    let addresses = Vec::from_iter(fronts.into_iter().map(|link| link.front));
    let mut failover = Command::new(binary("kagami")?);
    if case.silences_name_server() {
        stage.cluster.delay_look_ups(SECOND_NAME_SERVER_MS)?;
        failover.env("KAGAMI_FAULTS", stage.cluster.faults(targets.broker).directory());
    }
    for action in actions.iter().copied() {
        match action {
            Action::FillDisk(broker) if HAS_FAULT_POINTS => stage.cluster.faults(broker).fill_disk()?,
            _ => stage.inject(&Fault { action, lasts: Duration::MAX }).await?,
        }
    }

    let producers = Producers::start(&addresses[usize::from(!case.broker_answers())..]);
    let (servers, began) = (addresses.join(","), std::time::Instant::now());
    failover.args(["mirror", "failover", "--bootstrap-server", &servers, "--mirror", MIRROR, "--all"]);
    let ended =
        process::run("the failover", failover, LIMIT * 2).await.and_then(|it| it.success("the failover"));
    let command = began.elapsed();
    ended.with_context(|| format!("{targets:?}"))?;
    let (last_write, acknowledged) = producers.finish().await.with_context(|| format!("{targets:?}"))?;

    expected.extend(acknowledged);
    ensure_served(&addresses[1..].join(","), &expected).await?;
    let is_killed = |id: i32| {
        actions.contains(&Action::Kill(Node::Broker(id)))
            || actions.contains(&Action::Kill(Node::Controller(id)))
    };
    for node in [stage.cluster.controllers(), stage.cluster.brokers()].concat() {
        ensure!(is_killed(node) || stage.cluster.is_running(node), "node {node} ended by itself");
    }
    stage.ensure_no_panic()?;
    Ok(Times { last_partition: last_write.saturating_duration_since(began), command })
}

/// The standby is ready when its source dies. Returns the copied records.
async fn copy_and_lose_source(stage: &mut Stage) -> Result<BTreeSet<Record>> {
    let old_enough = Instant::now() + LEAST_AGE;
    let spec = ClusterSpec::new(1, 1).with("log.retention.ms", "-1").with_default_times();
    let (source, mut client) = mirroring::start(spec).await?;
    client.create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    let mut copied = BTreeSet::new();
    for partition in 0..PARTITIONS {
        for number in 0..COPIED_RECORDS {
            let value = format!("copied/{partition}/{number}");
            // The broker names itself as the leader a moment before it leads.
            let offset = eventually("a write at the source", LIMIT, || async {
                let produced = client.another().produce(TOPIC, partition, batch(&value)).await?;
                ensure!(produced.error_code == 0, "{}", error_name(produced.error_code));
                Ok(Some(produced.base_offset))
            })
            .await?;
            copied.insert((partition, offset, value));
        }
    }
    mirroring::mirror(&stage.cluster, &source.bootstrap(), TOPIC).await?;
    caught_up(&mut client, &mut stage.client, TOPIC, PARTITIONS, LIMIT).await?;
    stage.client.await_isr(TOPIC, 3, LIMIT).await?;
    sleep_until(old_enough).await;
    kagami(&["status", "--bootstrap-server", &stage.cluster.bootstrap(), "--wait"]).await?;
    // All its processes get SIGKILL.
    drop(source);
    Ok(copied)
}

/// Both brokers lead a partition.
async fn draw_targets(stage: &mut Stage, random: &mut Random) -> Result<Targets> {
    let mut leaders = stage.leaders(TOPIC).await?;
    leaders.sort_unstable();
    let broker = random.pick(&leaders).context("no broker leads")?;
    leaders.retain(|id| *id != broker);
    let other_broker = random.pick(&leaders).context("one broker leads all partitions")?;
    let active = active_controller(&stage.cluster).await?;
    let mut followers = stage.cluster.controllers();
    followers.retain(|id| *id != active);
    let follower = random.pick(&followers).context("the quorum has one voter")?;
    Ok(Targets { broker, other_broker, active, follower })
}

/// Each record is at its offset. A new leader may need a moment until it serves them all.
async fn ensure_served(bootstrap: &str, expected: &BTreeSet<Record>) -> Result<()> {
    eventually("all copied and acknowledged records", LIMIT, || async {
        let served = read_all(Client::new(bootstrap)).await?;
        let lost = Vec::from_iter(expected.difference(&served));
        ensure!(lost.is_empty(), "{} are lost, the first is {:?}", lost.len(), lost.first());
        Ok(Some(()))
    })
    .await
}

async fn read_all(mut client: Client) -> Result<BTreeSet<Record>> {
    let mut served = BTreeSet::new();
    for partition in 0..PARTITIONS {
        for fetched in client.fetch_all(TOPIC, partition, 0, None, false).await? {
            // The last batch of an answer may be cut off.
            for read in batches(&fetched.records).map_while(Result::ok) {
                for record in read.records().filter(|_| !read.header.is_control()) {
                    let record = record?;
                    let offset = read.header.base_offset + i64::from(record.offset_delta);
                    let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
                    served.insert((partition, offset, value));
                }
            }
        }
    }
    Ok(served)
}
