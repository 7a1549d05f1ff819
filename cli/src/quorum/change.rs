//! Adds and removes controllers, hands the quorum's leadership to another controller, and unregisters brokers.

use std::time::Duration;

use cli_support::admin::quorum;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;
use common::ids::DirectoryId;
use common::words;
use protocol::error_code::ErrorCode;
use protocol::messages::describe_quorum_response::ReplicaState;
use protocol::messages::{AddRaftVoterRequest, BrokerId, RemoveRaftVoterRequest, UnregisterBrokerRequest};
use protocol::outcome::first_error;
use protocol::quorum::TransferQuorumLeaderRequest;
use protocol::{ApiRequest, Response, StrBytes};
use serde_json::json;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::Controller;
use super::preview::{self, Change};
use super::shrink::Replicas;

const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// Of one request to add a voter; a broker that sends it on waits little longer. It is repeated.
const ADD_PATIENCE_MS: i32 = 8_000;

impl Controller {
    fn directory_id(&self) -> Result<Option<Uuid>, Failure> {
        let Some(text) = &self.directory_id else { return Ok(None) };
        let id = DirectoryId::parse(text).filter(|id| !id.is_zero());
        let id = id.ok_or_else(|| Failure::usage(format!("--directory-id {text} is no directory id")))?;
        Ok(Some(id.0))
    }
}

pub async fn add(controller: Controller, target: AnyTarget, dry_run: bool) -> Result<(), Failure> {
    let mut session = target.session()?;
    let directory_id = match controller.directory_id()? {
        Some(id) => id,
        None => observer(&mut session, controller.node_id).await?,
    };
    if dry_run {
        return preview::voters(&mut session, controller.node_id, Change::Add(directory_id)).await;
    }
    let what = format!("controller {} added", controller.node_id);
    let mut waited = false;
    loop {
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(left_ms(&session).min(ADD_PATIENCE_MS))
            .with_voter_id(controller.node_id)
            .with_voter_directory_id(directory_id);
        let response = session.call(request).await?;
        match (response.error_code, response.error_message) {
            (code, Some(reason))
                if code == ErrorCode::RequestTimedOut.code()
                    && Instant::now() + LOOK_AGAIN < session.deadline() =>
            {
                session.tell(&reason);
                waited = true;
                sleep(LOOK_AGAIN).await;
            }
            // The request before this one was carried out after all.
            (code, _) if waited && code == ErrorCode::DuplicateVoter.code() => {
                return tell_done(&what);
            }
            (code, message) => return conclude("AddRaftVoter", (code, message), &what),
        }
    }
}

/// The directory of the observer with this node id, as soon as it has announced itself.
async fn observer(session: &mut Session, node_id: i32) -> Result<Uuid, Failure> {
    loop {
        let quorum = quorum::ask(session).await?;
        let of_node = |replica: &&ReplicaState| replica.replica_id.0 == node_id;
        if let Some(found) = only_directory(&quorum.observers, node_id)? {
            return Ok(found);
        }
        if let Some(voter) = quorum.current_voters.iter().find(of_node) {
            let directory = DirectoryId(voter.replica_directory_id);
            // A wiped one is a voter by its old directory until the new one shows up.
            let message = format!("controller {node_id} is a voter already, with directory {directory}");
            if Instant::now() + LOOK_AGAIN >= session.deadline() {
                return Err(Failure::refused(message));
            }
            session.tell(&format!("{message}, and none with another one observes"));
        }
        let message = format!(
            "controller {node_id} does not observe the quorum: start it, with the address of a voter in its \
             controller.quorum.voters"
        );
        if Instant::now() + LOOK_AGAIN >= session.deadline() {
            return Err(Failure::timed_out(message));
        }
        session.tell(&message);
        sleep(LOOK_AGAIN).await;
    }
}

/// Of several directories only the operator knows the right one: another may be a copy, or a controller that was
/// removed.
fn only_directory(observers: &[ReplicaState], node_id: i32) -> Result<Option<Uuid>, Failure> {
    let of_node = observers.iter().filter(|observer| observer.replica_id.0 == node_id);
    let directories: Vec<Uuid> = of_node.map(|observer| observer.replica_directory_id).collect();
    if directories.len() <= 1 {
        return Ok(directories.first().copied());
    }
    Err(Failure::refused(format!(
        "several controllers observe the quorum as node {node_id}, with the directories {}. Stop those that you do \
         not want, such as a copy or a removed controller. Or give --directory-id with the directory.id from the \
         meta.properties of the right controller",
        words::some_of(directories.into_iter().map(DirectoryId))
    )))
}

pub async fn remove(controller: Controller, target: AnyTarget, dry_run: bool) -> Result<(), Failure> {
    let mut session = target.session()?;
    let directory_id = match controller.directory_id()? {
        Some(id) => id,
        None => {
            let quorum = quorum::ask(&mut session).await?;
            let voter = quorum.current_voters.iter().find(|voter| voter.replica_id.0 == controller.node_id);
            let found = match voter {
                Some(voter) => Some(voter.replica_directory_id),
                None => only_directory(&quorum.observers, controller.node_id)?,
            };
            found.ok_or_else(|| {
                Failure::refused(format!("controller {} is not a voter", controller.node_id))
            })?
        }
    };
    if dry_run {
        return preview::voters(&mut session, controller.node_id, Change::Remove(directory_id)).await;
    }
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(controller.node_id)
        .with_voter_directory_id(directory_id);
    let what = format!("controller {} removed", controller.node_id);
    change(&mut session, request, what).await
}

pub async fn transfer(node_id: i32, target: AnyTarget, dry_run: bool) -> Result<(), Failure> {
    let mut session = target.session()?;
    if dry_run {
        return preview::voters(&mut session, node_id, Change::Lead).await;
    }
    let timeout_ms = left_ms(&session);
    let request = TransferQuorumLeaderRequest { node_id, timeout_ms };
    change(&mut session, request, format!("controller {node_id} leads")).await
}

pub async fn unregister(node_id: i32, target: AnyTarget, consent: Consent) -> Result<(), Failure> {
    let mut session = target.session()?;
    let replicas = Replicas::of(&mut session, node_id).await;
    replicas.warn(&session, node_id);
    if consent.dry_run {
        return preview::unregister(&mut session, node_id).await;
    }
    if replicas.may_lose_records() {
        let look_again = async |session: &mut Session, _: Replicas| -> Result<Replicas, Failure> {
            Ok(Replicas::of(session, node_id).await)
        };
        consent.ask(&mut session, ("the broker's id", &node_id.to_string()), replicas, look_again).await?;
    }
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node_id));
    let response: Response = session.call(request).await?.into();
    match first_error(&response).unwrap_or((ErrorCode::None.code(), None)) {
        (code, Some(why)) if code == ErrorCode::InvalidRequest.code() => {
            Err(Failure::refused(why.to_string()))
        }
        error => {
            conclude(UnregisterBrokerRequest::KEY.name(), error, &format!("broker {node_id} unregistered"))
        }
    }
}

async fn change<R: ApiRequest>(session: &mut Session, request: R, done: String) -> Result<(), Failure> {
    let response: Response = session.call(request).await?.into();
    let error = first_error(&response).unwrap_or((ErrorCode::None.code(), None));
    conclude(R::KEY.name(), error, &done)
}

fn conclude(name: &str, (code, message): (i16, Option<StrBytes>), done: &str) -> Result<(), Failure> {
    if code == ErrorCode::RequestTimedOut.code() {
        return Err(Failure::timed_out(message.map_or_else(|| name.to_owned(), |why| why.to_string())));
    }
    Failure::check(name, code, message.as_deref())?;
    tell_done(done)
}

fn tell_done(done: &str) -> Result<(), Failure> {
    output::done(done, json!({ "done": done }))
}

fn left_ms(session: &Session) -> i32 {
    i32::try_from(session.time_left().as_millis()).unwrap_or(i32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_does_not_choose_between_two_directories_of_a_node() {
        let observers = [(4, 1), (5, 2), (5, 3)].map(|(node_id, directory)| {
            ReplicaState::default()
                .with_replica_id(BrokerId(node_id))
                .with_replica_directory_id(Uuid::from_u128(directory))
        });
        assert_eq!(only_directory(&observers, 4).unwrap(), Some(Uuid::from_u128(1)));
        assert_eq!(only_directory(&observers, 6).unwrap(), None);
        let told = only_directory(&observers, 5).unwrap_err().to_string();
        let names = |directory| told.contains(&DirectoryId(Uuid::from_u128(directory)).to_string());
        assert!(names(2) && names(3) && told.contains("--directory-id"), "{told}");
    }
}
