//! Tells the operator why reassignments do not advance, such as a stopped broker or a full disk, and what to do.

use std::collections::BTreeMap;

use protocol::messages::describe_log_dirs_response::MoveObstacle;

use super::survey::{Key, Survey};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause<'a> {
    NoLeader,
    Stopped(i32),
    NoRoom { broker: i32, directory: &'a str },
    LostObject,
    AwaitsStore(i32),
    LogOffline(i32),
    NoAnswer(i32),
    NotCreated(i32),
    Unknown,
}

impl Cause<'_> {
    /// What is wrong, and what to do.
    fn explain(self) -> (String, &'static str) {
        match self {
            Cause::NoLeader => {
                ("There is no leader to copy from".to_owned(), "Start the brokers of these partitions.")
            }
            Cause::Stopped(broker) => (format!("Broker {broker} is not running"), "Start it, or drain it."),
            Cause::NoRoom { broker, directory } => (
                format!("Broker {broker} has too little free space on the disk of {directory}"),
                "Free or add space on that disk. The move then continues by itself.",
            ),
            Cause::LostObject => (
                "The bucket has lost an object that the move needs".to_owned(),
                "Keep the old brokers, which may have the last copy. `kagami status` shows the offsets and the repair.",
            ),
            Cause::AwaitsStore(broker) => (
                format!("Broker {broker} is waiting for the object store"),
                "`kagami status` shows whether the store can be reached.",
            ),
            Cause::LogOffline(broker) => (
                format!("The replica on broker {broker} is offline after a storage error"),
                "The broker's log names the error.",
            ),
            Cause::NoAnswer(broker) => (
                format!("The cause is not known, because broker {broker} has not answered"),
                "Check that this command reaches it.",
            ),
            Cause::NotCreated(broker) => (
                format!("Broker {broker} has not created its replica"),
                "Check that its log directories are online and have free space.",
            ),
            Cause::Unknown => (
                "No broker reports a cause".to_owned(),
                "Check that no throttle is too low, and that the brokers reach each other.",
            ),
        }
    }
}

fn cause_at<'a>(survey: &'a Survey, key: &Key, broker: i32) -> Cause<'a> {
    if !survey.addresses.contains_key(&broker) {
        return Cause::Stopped(broker);
    }
    let Some(disks) = survey.disks.get(&broker) else { return Cause::NoAnswer(broker) };
    let Some(replica) = disks.replicas.get(key) else { return Cause::NotCreated(broker) };
    match replica.obstacle {
        Some(MoveObstacle::NoRoom) => {
            Cause::NoRoom { broker, directory: &disks.online[replica.disk].directories[0] }
        }
        Some(MoveObstacle::LostObject) => Cause::LostObject,
        Some(MoveObstacle::AwaitsStore) => Cause::AwaitsStore(broker),
        Some(MoveObstacle::LogOffline) => Cause::LogOffline(broker),
        None => Cause::Unknown,
    }
}

/// Indented lines for each cause. A move that is not known to be stalled is named only with a definite cause.
pub fn explain(survey: &Survey, is_stalled: impl Fn(&Key) -> bool) -> Vec<String> {
    let mut causes: BTreeMap<Cause<'_>, Vec<usize>> = BTreeMap::new();
    for (at, awaited) in &survey.awaited {
        let partition = &survey.partitions[*at];
        let key = (partition.topic.clone(), partition.index);
        let cause = partition.leader.map_or(Cause::NoLeader, |leader| {
            awaited
                .iter()
                .map(|id| cause_at(survey, &key, *id))
                .fold(cause_at(survey, &key, leader), Ord::min)
        });
        if is_stalled(&key) || !matches!(cause, Cause::NoAnswer(_) | Cause::NotCreated(_) | Cause::Unknown) {
            causes.entry(cause).or_default().push(*at);
        }
    }
    let lines = causes.into_iter().map(|(cause, partitions)| {
        let (what, fix) = cause.explain();
        format!("  {what} ({}).\n  {fix}", survey.names(&partitions))
    });
    lines.collect()
}
