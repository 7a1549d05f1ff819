//! The requests that restore from the backup in an object store, and the job that writes that backup (ADR 109).
//!
//! A *restore point* is an object with the metadata, the log ends and the group offsets of one moment. It is *listed*
//! in the metadata for the time of the restore *window*. The *sweep* deletes the objects that no log or listed point
//! needs. An *owner* is the id of the cluster's folder in the bucket, and changes when the controllers are restored.
//! That can leave *forgotten* uploads, which the metadata lacks. An earlier folder is swept only once it is *adopted*.
//!
//! Controllers never call the store, so any broker reads the bucket for the operator, and proposes the result. `keeper`
//! writes the points and sweeps, and `findings` serves the status. `find_point` chooses the point for `restore_topic`
//! and `restore_groups`. `rebuilding` serves a cluster that is *rebuilt*: made anew from a point.
//!
//! The invariant: a restore creates a new topic or commits offsets, and never changes the records of an existing topic.

mod adopt_owner;
mod assist_restore;
pub mod backup;
pub mod complete_point;
mod describe_restore_points;
mod find_point;
pub mod findings;
pub mod keeper;
mod orders;
mod present_owner;
mod read_back;
pub mod rebuilding;
mod restore_chains;
mod restore_ends;
mod restore_groups;
mod restore_orphans;
mod restore_topic;
mod restore_warnings;

use std::sync::Arc;
use std::time::Duration;

use common::metadata::tier::TierProposal;
use common::service::Call;
use common::words::duration;
use parking_lot::Mutex;
use protocol::outcome::refuse;
use protocol::{ErrorCode, Request, Response};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

pub use self::keeper::PointFacts;
use self::orders::Orders;
use super::BrokerContext;
use broker_metadata::ChannelError;
use broker_tier::objects::{ObjectError, Objects};
use broker_tier::ownership::OwnerProblem;
use broker_tier::points::reading::ReadError;
use broker_tier::store::StoreError;

/// Each may hold a metadata snapshot and all groups of a point.
const REQUESTS_AT_ONCE: usize = 2;
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(10);
const METADATA_PATIENCE: Duration = Duration::from_secs(5);
/// The controller takes a batch of 24 MiB, and the records of a restore are little larger than its proposal.
const MOST_PROPOSAL_BYTES: usize = 20_000_000;

pub struct Points {
    turns: Semaphore,
    job: Mutex<Option<keeper::Job>>,
    rebuild_trouble: Mutex<Option<String>>,
    /// These two serve `kagami backup run`.
    orders: Orders,
    told: watch::Sender<backup::Told>,
}

impl Default for Points {
    fn default() -> Points {
        Points {
            turns: Semaphore::new(REQUESTS_AT_ONCE),
            job: Mutex::new(None),
            rebuild_trouble: Mutex::new(None),
            orders: Orders::default(),
            told: watch::Sender::default(),
        }
    }
}

struct Refusal {
    code: ErrorCode,
    why: String,
}

impl Refusal {
    fn new(code: ErrorCode, why: impl ToString) -> Refusal {
        Refusal { code, why: why.to_string() }
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Refusal {
        Refusal::new(ErrorCode::KafkaStorageError, error)
    }
}

impl From<OwnerProblem> for Refusal {
    fn from(problem: OwnerProblem) -> Refusal {
        Refusal::new(ErrorCode::KafkaStorageError, problem)
    }
}

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Refusal {
        match error {
            ReadError::Store(error) => error.into(),
            other => Refusal::new(ErrorCode::InvalidRecord, format!("{other}. Choose another point")),
        }
    }
}

impl From<ObjectError> for Refusal {
    fn from(error: ObjectError) -> Refusal {
        match error {
            ObjectError::Damaged { .. } => Refusal::new(
                ErrorCode::InvalidRecord,
                format!("{error}. Choose a point whose partitions end in other objects"),
            ),
            other => Refusal::new(ErrorCode::KafkaStorageError, other),
        }
    }
}

pub(super) async fn answer(call: &Call, broker: &BrokerContext, request: Request) -> Option<Response> {
    let answered = match &request {
        Request::DescribeRestorePoints(asked) => {
            in_turn(broker, asked.timeout_ms, describe_restore_points::handle(call, broker, asked)).await
        }
        Request::RestoreTopic(asked) => {
            in_turn(broker, asked.timeout_ms, restore_topic::handle(broker, asked)).await
        }
        Request::RestoreGroups(asked) => {
            in_turn(broker, asked.timeout_ms, restore_groups::handle(call, broker, asked)).await
        }
        Request::AdoptOwner(asked) => {
            in_turn(broker, asked.timeout_ms, adopt_owner::handle(broker, asked)).await
        }
        Request::AssistRestore(asked) => {
            assist_restore::handle(call, broker, asked).await.map(Response::from)
        }
        _ => return None,
    };
    match answered {
        Ok(response) => Some(response),
        Err(Refusal { code, why }) => refuse(&request, call.version(), code, Some(&why)),
    }
}

fn time_limit(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.clamp(1_000, 3_600_000) as u64)
}

async fn in_turn<T: Into<Response>>(
    broker: &BrokerContext,
    timeout_ms: i32,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<Response, Refusal> {
    let (limit, work) = (time_limit(timeout_ms), Box::pin(work));
    let working = async {
        let _turn = broker.points.turns.acquire().await;
        work.await.map(Into::<Response>::into)
    };
    timeout(limit, working).await.unwrap_or_else(|_| {
        let why =
            format!("the broker has not finished within {}. The object store may be slow", duration(limit));
        Err(Refusal::new(ErrorCode::RequestTimedOut, why))
    })
}

fn objects(broker: &BrokerContext) -> Result<Arc<Objects>, Refusal> {
    broker.replicas.tiering().objects.clone().ok_or_else(|| OwnerProblem::NoStore.into())
}

/// Afterwards this broker's metadata shows the result, unless it is far behind.
async fn propose(broker: &BrokerContext, proposal: TierProposal) -> Result<(), Refusal> {
    if proposal.to_bytes().len() > MOST_PROPOSAL_BYTES {
        let why = format!("the ranges of the topic need more than {MOST_PROPOSAL_BYTES} bytes of metadata");
        return Err(Refusal::new(ErrorCode::PolicyViolation, why));
    }
    let proposals = [proposal];
    let answer = broker.controller.propose_tier(&proposals, CONTROLLER_PATIENCE).await;
    let answer = answer.map_err(|error| match error {
        ChannelError::Refused(why) => {
            Refusal::new(ErrorCode::PolicyViolation, format!("the active controller has refused ({why})"))
        }
        error => Refusal::new(
            ErrorCode::RequestTimedOut,
            format!("the active controller has not answered: {error}"),
        ),
    })?;
    broker.metadata.wait_for(answer.offset, METADATA_PATIENCE).await;
    answer.results.into_iter().try_for_each(|result| result.map_err(|it| Refusal::new(it.code, it.message)))
}
