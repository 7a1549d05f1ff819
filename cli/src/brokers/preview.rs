//! The table of the brokers, and what a plan would change in it.

use std::collections::BTreeMap;

use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use serde_json::{Value, json};

use super::disks::Disks;
use super::plan::{Broker, Obstacle, Plan};
use super::stalls;
use super::survey::Survey;

fn state(broker: &Broker) -> &'static str {
    match (broker.is_registered, broker.is_running) {
        (false, _) => "unregistered",
        (true, false) => "fenced",
        (true, true) => "running",
    }
}

fn bytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), words::bytes)
}

pub fn list(survey: &Survey) -> Result<(), Failure> {
    if let Err(failure) = survey.require_all_topics() {
        eprintln!("warning: {failure}");
    }
    if !survey.knows_moves {
        eprintln!(
            "warning: it is not known whether partitions are moving, because no active controller has reported it. \
             The brokers' states may be out of date. `kagami status` shows whether the quorum works"
        );
    }
    let (mut rows, mut objects) = (Vec::new(), Vec::new());
    for broker in &survey.brokers {
        let held = survey.held_by(broker.id);
        let leaders = held.iter().filter(|at| survey.partitions[**at].leader == Some(broker.id)).count();
        let disks = survey.disks.get(&broker.id);
        let used = disks
            .map(|disks| disks.replicas.values().map(|replica| replica.bytes).fold(0, u64::saturating_add));
        let free = disks.and_then(Disks::free_bytes);
        let mark = match (broker.is_drained, held.is_empty()) {
            (false, _) => "",
            (true, false) => ", draining",
            (true, true) => ", drained",
        };
        rows.push(vec![
            broker.id.to_string(),
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            format!("{}{mark}", state(broker)),
            words::number(held.len()),
            words::number(leaders),
            bytes(used),
            bytes(free),
        ]);
        objects.push(json!({
            "node": broker.id,
            "rack": broker.rack,
            "state": state(broker),
            "drained": broker.is_drained,
            "replicas": held.len(),
            "leaders": leaders,
            "bytes": used,
            "free_bytes": free,
        }));
    }
    if output::is_json() {
        return output::print_json(&Value::Array(objects));
    }
    output::print_table(&["node", "rack", "state", "replicas", "leaders", "size", "free"], rows);
    if !survey.moving.is_empty() {
        println!("Moving now: {}.", words::count(survey.moving.len(), "partition"));
        for cause in stalls::explain(survey, |_| false) {
            println!("{cause}");
        }
    }
    Ok(())
}

/// Indented lines for each cause. Empty if all replicas can move.
pub fn obstacles(survey: &Survey, plan: &Plan, flags: &str) -> String {
    let mut causes: BTreeMap<Obstacle, Vec<usize>> = BTreeMap::new();
    for (at, obstacle) in &plan.stuck {
        causes.entry(*obstacle).or_default().push(*at);
    }
    let lines = causes.iter().map(|(obstacle, partitions)| {
        let could_help = |broker: &&Broker| {
            broker.is_drained
                && broker.is_running
                && partitions.iter().any(|at| !survey.partitions[*at].replicas.contains(&broker.id))
        };
        let (cause, fix) = match (obstacle, survey.brokers.iter().find(could_help)) {
            (Obstacle::NoLeader, _) => ("There is no leader to copy from", without_leader(flags)),
            (Obstacle::UnknownSize, _) => (
                "The leader has not reported the size",
                "If that broker has just died, try again when `kagami broker list` shows it as fenced.\n  \
                 Otherwise check that this command reaches it."
                    .to_owned(),
            ),
            (Obstacle::NoBroker, Some(Broker { id, .. })) => (
                "No other broker can take a replica",
                format!(
                    "Broker {id} is marked as drained. To let it take replicas, run: kagami broker drain {flags} \
                     --node-id {id} --undo"
                ),
            ),
            (Obstacle::NoBroker, None) => (
                "No other running broker in a suitable rack can take a replica",
                "Start or add a broker, or lower the replication factor.".to_owned(),
            ),
            (Obstacle::NoRoom, _) => {
                ("No suitable broker has a disk with enough free space", "Add a broker or disk space.".to_owned())
            }
        };
        format!("  {cause} ({}).\n  {fix}", survey.names(partitions))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// What to do about partitions that cannot move, because they have no leader.
pub fn without_leader(flags: &str) -> String {
    format!(
        "Start the brokers of these partitions. If a broker's disk is gone for good, the records that only it had are \
         lost.\n  In that case, unregister the broker. Then `kagami broker balance {flags}` moves its other \
         replicas.\n  Delete each topic that has lost a partition's only replica, and create it again."
    )
}

#[derive(Clone, Copy)]
struct Share {
    replicas: usize,
    preferred: usize,
    bytes: Option<u64>,
}

const NOTHING: Share = Share { replicas: 0, preferred: 0, bytes: Some(0) };

fn shares(survey: &Survey, layout: &[&Vec<i32>]) -> BTreeMap<i32, Share> {
    let mut shares = BTreeMap::new();
    for (partition, replicas) in survey.partitions.iter().zip(layout) {
        for (slot, id) in replicas.iter().enumerate() {
            let share = shares.entry(*id).or_insert(NOTHING);
            share.replicas += 1;
            share.preferred += usize::from(slot == 0);
            share.bytes = share.bytes.zip(partition.bytes).map(|(sum, more)| sum.saturating_add(more));
        }
    }
    shares
}

pub fn show(survey: &Survey, plan: &Plan) {
    let mut layout: Vec<&Vec<i32>> = survey.partitions.iter().map(|partition| &partition.replicas).collect();
    let before = shares(survey, &layout);
    let mut moves = Vec::new();
    for one in &plan.moves {
        layout[one.partition] = &one.replicas;
        let partition = &survey.partitions[one.partition];
        moves.push(json!({
            "topic": partition.topic,
            "partition": partition.index,
            "from": partition.replicas,
            "to": one.replicas,
            "bytes": one.bytes,
        }));
    }
    let after = shares(survey, &layout);
    let total = plan.moves.iter().map(|one| one.bytes).fold(0, u64::saturating_add);
    output::fields(json!({
        "moves": moves,
        "bytes": total,
        "already_moving": survey.moving.len(),
        "stuck": Vec::from_iter(plan.stuck.iter().map(|(at, _)| survey.partitions[*at].name())),
        "fewer_racks": Vec::from_iter(plan.fewer_racks.iter().map(|at| survey.partitions[*at].name())),
    }));
    if !survey.moving.is_empty() {
        println!("Already moving: {}.", words::count(survey.moving.len(), "partition"));
    }
    if plan.moves.is_empty() {
        return;
    }
    let row = |broker: &Broker| {
        let [old, new] = [&before, &after].map(|shares| shares.get(&broker.id).copied().unwrap_or(NOTHING));
        vec![
            broker.id.to_string(),
            format!("{} -> {}", words::number(old.replicas), words::number(new.replicas)),
            format!("{} -> {}", words::number(old.preferred), words::number(new.preferred)),
            format!("{} -> {}", bytes(old.bytes), bytes(new.bytes)),
        ]
    };
    output::print_table(
        &["node", "replicas", "preferred-leaders", "size"],
        survey.brokers.iter().map(row).collect(),
    );
    println!(
        "The plan changes {}, and copies {} with {}.",
        words::count(plan.moves.len(), "partition"),
        words::count(plan.moves.iter().map(|one| one.new_replicas.len()).sum::<usize>(), "replica"),
        words::bytes(total)
    );
    if !plan.fewer_racks.is_empty() {
        eprintln!(
            "warning: these partitions will be in fewer racks than now, because no other rack has a broker: {}",
            survey.names(&plan.fewer_racks)
        );
    }
}
