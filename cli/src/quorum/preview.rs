//! The dry runs of changes to the quorum. They judge by what the active controller describes.

use cli_support::admin::quorum;
use cli_support::dry_run;
use cli_support::failure::Failure;
use cli_support::session::Session;
use common::words;
use kagami_report::quorum::{is_heard, obstacle_to_leading};
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::quorum::{CONTROLLER_TAG, RUNNING_OBSERVER};
use serde_json::json;
use uuid::Uuid;

#[derive(Clone, Copy)]
pub enum Change {
    Add(Uuid),
    Remove(Uuid),
    Lead,
}

pub async fn voters(session: &mut Session, node_id: i32, change: Change) -> Result<(), Failure> {
    dry_run::require_alter(session, false).await?;
    let outcome = judge(&quorum::ask(session).await?, node_id, change);
    tell(format!("controller {node_id} {}", outcome.as_ref().unwrap_or_else(|why| why)), outcome.is_ok())
}

fn tell(line: String, is_possible: bool) -> Result<(), Failure> {
    if is_possible {
        dry_run::done(&format!("{line}."), json!({ "would": line }))
    } else {
        Err(Failure::refused(line))
    }
}

/// Both texts go on after the controller's name.
fn judge(quorum: &PartitionData, node_id: i32, change: Change) -> Result<String, String> {
    let answers = |node: &ReplicaState| is_heard(quorum, node);
    let is_named = |node: &&ReplicaState| node.replica_id.0 == node_id;
    let observer_with = |directory: Uuid| {
        quorum.observers.iter().filter(is_named).find(|node| node.replica_directory_id == directory)
    };
    if let Change::Remove(directory) = change
        && let Some(observer) = observer_with(directory)
        && observer.unknown_tagged_fields.contains_key(&CONTROLLER_TAG)
    {
        return match answers(observer) {
            true => Err(RUNNING_OBSERVER.to_owned()),
            false => Ok("would be removed: it is an observer that does not answer".to_owned()),
        };
    }
    let mut voters: Vec<&ReplicaState> =
        quorum.current_voters.iter().filter(|voter| !is_named(voter)).collect();
    let done = match (change, quorum.current_voters.iter().find(is_named)) {
        (Change::Lead, _) => {
            return obstacle_to_leading(quorum, node_id)
                .map_or(Ok("would lead".to_owned()), |why| Err(why.to_owned()));
        }
        (Change::Remove(_), Some(_)) if voters.is_empty() => return Err("is the last voter".to_owned()),
        (Change::Remove(directory), Some(voter)) if voter.replica_directory_id == directory => "removed",
        (Change::Remove(_), _) => return Err("is not a voter".to_owned()),
        (Change::Add(directory), Some(voter))
            if voter.replica_directory_id == directory || answers(voter) =>
        {
            return Err("is a voter already".to_owned());
        }
        (Change::Add(directory), _) => {
            voters.push(observer_with(directory).ok_or("does not observe the quorum")?);
            "added"
        }
    };
    let answering = voters.iter().filter(|voter| answers(voter)).count();
    let ids = words::some_of(voters.iter().map(|voter| voter.replica_id.0));
    let after = format!("the voters would be {ids}, and {answering} of {} answer", voters.len());
    if answering * 2 > voters.len() {
        Ok(format!("would be {done}: {after}"))
    } else {
        Err(format!("cannot be {done}: {after}"))
    }
}

pub async fn unregister(session: &mut Session, node_id: i32) -> Result<(), Failure> {
    if session.are_controllers() {
        return Err(Failure::usage("--dry-run: only brokers list the brokers; give --bootstrap-server"));
    }
    let brokers = dry_run::require_alter(session, true).await?.brokers;
    let broker = brokers.iter().find(|broker| broker.broker_id.0 == node_id);
    let fate = match broker {
        None => "is not registered",
        Some(broker) if broker.is_fenced => "would be unregistered",
        Some(_) => "is running. If it has a certificate, it would be barred. If not, stop it first",
    };
    tell(format!("broker {node_id} {fate}"), broker.is_some())
}

#[cfg(test)]
mod tests {
    use protocol::quorum::CAUGHT_UP_ENTRIES;

    use super::*;

    #[test]
    fn a_change_that_would_lose_the_majority_is_refused() {
        let node = |id: i32, heard| {
            ReplicaState::default().with_replica_id(id.into()).with_last_fetch_timestamp(heard)
        };
        let quorum = PartitionData::default()
            .with_leader_id(1.into())
            .with_current_voters(vec![node(1, 9_000), node(2, 8_900), node(3, 100)])
            .with_observers(vec![node(4, 8_900), node(5, -1)]);
        let possible = |change| (1..=6).filter(|id| judge(&quorum, *id, change).is_ok()).collect::<Vec<_>>();
        assert_eq!(possible(Change::Remove(Uuid::nil())), [3]);
        assert_eq!(possible(Change::Add(Uuid::nil())), [4]);
        assert_eq!(possible(Change::Lead), [1, 2]);
        // Those two may be brokers. Of two controllers, the silent one can be removed.
        let controller =
            |id, heard| node(id, heard).with_unknown_tagged_field(CONTROLLER_TAG, Vec::new().into());
        let observed = quorum.clone().with_observers(vec![controller(4, 8_900), controller(5, -1)]);
        assert_eq!([4, 5].map(|id| judge(&observed, id, Change::Remove(Uuid::nil())).is_ok()), [false, true]);
        let behind = quorum.with_high_watermark(CAUGHT_UP_ENTRIES.cast_signed() + 1);
        assert_eq!(judge(&behind, 2, Change::Lead), Err("has not caught up".to_owned()));
    }
}
