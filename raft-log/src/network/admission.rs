//! Whether a caller is the living process of its identity (`identity`), and whether a controller is where it says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::process::task::spawn_on;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::config::VoterId;
use crate::identity::{Claim, Incarnation, PATIENCE, Processes, Refusal};
use crate::network::peers::Peers;
use crate::network::probe::{self, ProbeAnswer};

/// With a refusal: another process has the caller's identity.
pub(crate) const DUPLICATE_KEY: &str = "kagami-duplicate";

/// Part of the reason why an announced address does not count.
pub(crate) const NOT_FOUND: &str = "is not found at";

/// With an announcement: the caller's own log records another address for the caller. So the caller has moved, or
/// runs on a copy of a directory.
pub(crate) const MOVED_KEY: &str = "kagami-moved";

/// Part of the reason why such a caller does not count.
pub(crate) const ONLY_VOTERS_MOVE: &str = "only a voter may take its directory to another address";

/// Between two log lines about the same refused process.
pub(crate) const TELL_AGAIN: Duration = Duration::from_secs(60);

/// By the header of a call.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub voter: VoterId,
    pub incarnation: Incarnation,
    /// Only to name it: nothing has proved that it is there.
    pub address: String,
}

#[derive(Clone)]
pub(crate) struct Admission(Arc<Inner>);

struct Inner {
    peers: Arc<Peers>,
    begin: Instant,
    processes: Mutex<Processes>,
    /// When a log line has told of a refusal.
    told: Mutex<BTreeMap<VoterId, Instant>>,
}

impl Admission {
    pub fn new(peers: Arc<Peers>) -> Admission {
        let (processes, told) = (Mutex::default(), Mutex::default());
        Admission(Arc::new(Inner { peers, begin: Instant::now(), processes, told }))
    }

    pub async fn check(&self, caller: &Process) -> Result<(), Status> {
        let claim = self.0.processes.lock().called(caller.voter, caller.incarnation, self.0.begin.elapsed());
        match claim {
            Claim::Holds => Ok(()),
            Claim::Refused(why) => Err(refusal(caller, &why)),
            Claim::Ask => {
                // A caller that waits no longer must not end the search: its next call needs the result.
                let (this, asked) = (self.clone(), caller.clone());
                let decided =
                    spawn_on(&Handle::current(), "quorum-identity", async move { this.0.ask(&asked).await });
                let decided = decided.await;
                let decided = decided.map_err(|error| Status::internal(error.to_string()))?;
                decided.map_err(|why| refusal(caller, &why))
            }
        }
    }

    /// The process that was last heard as that voter. A leader hears answers. A follower hears only the leader's calls.
    pub fn process_of(&self, voter: VoterId) -> Option<Incarnation> {
        let called = self.0.processes.lock().last_caller(voter);
        let called = called.map(|(incarnation, at)| (incarnation, self.0.begin.elapsed().saturating_sub(at)));
        let signs = self.0.peers.who_answered(voter).into_iter().chain(called);
        let newest = signs.min_by_key(|(_, ago)| *ago).filter(|(_, ago)| *ago < PATIENCE);
        newest.map(|(incarnation, _)| incarnation)
    }

    /// A copy of a living controller has no say: with its vote, a copy of the quorum would get a leader.
    pub fn check_me(&self) -> Result<(), Status> {
        if self.0.peers.is_copy() {
            return Err(Status::unavailable("this process runs on a copy of a controller that lives"));
        }
        Ok(())
    }

    /// It may be called there.
    pub fn keep_address(&self, caller: &Process) {
        self.0.peers.prove(caller.voter, &caller.address);
    }

    /// A controller says that it has moved, or observes. It counts once it has answered there.
    pub async fn prove(&self, caller: &Process) -> Result<ProbeAnswer, Status> {
        let Process { voter, incarnation, address } = caller;
        let found = match self.0.peers.probe(address, probe::TIMEOUT / 2).await {
            Ok(found) if (found.voter, found.incarnation) == (*voter, *incarnation) => return Ok(found),
            Ok(found) => format!("process {} of controller {} answers there", found.incarnation, found.voter),
            Err(reason) => reason,
        };
        Err(Status::unavailable(format!(
            "controller {voter} {NOT_FOUND} {address:?}, which it announces ({found}): check its quorum.listener and \
             its entry in controller.quorum.voters"
        )))
    }
}

impl Inner {
    async fn ask(&self, caller: &Process) -> Result<(), Refusal> {
        let addresses = self.peers.addresses_of(caller.voter);
        if addresses.is_empty() {
            // An observer that nobody knows yet has no say, and is looked for when it announces itself.
            return Ok(());
        }
        let answers = addresses.into_iter().map(|address| async move {
            let answer = self.peers.probe(&address, probe::TIMEOUT / 2).await.ok()?;
            (answer.voter == caller.voter).then_some((address, answer.incarnation))
        });
        let answered: Vec<_> = join_all(answers).await.into_iter().flatten().collect();
        let now = self.begin.elapsed();
        let heard = self.peers.who_answered(caller.voter);
        let heard = heard.map(|(incarnation, ago)| (incarnation, now.saturating_sub(ago)));
        let decided = self.processes.lock().decide(caller.voter, caller.incarnation, &answered, heard, now);
        decided.inspect_err(|why| self.tell(caller, why))
    }

    /// Now and then: the refused process calls on.
    fn tell(&self, caller: &Process, why: &Refusal) {
        let mut told = self.told.lock();
        if told.get(&caller.voter).is_none_or(|at| at.elapsed() >= TELL_AGAIN) {
            told.insert(caller.voter, Instant::now());
            tracing::warn!("a controller is refused: {}", words(caller, why));
        }
    }
}

fn words(caller: &Process, why: &Refusal) -> String {
    let Process { voter, incarnation, address } = caller;
    let caller = format!("process {incarnation} at {address:?}");
    match why {
        Refusal::Held { by, address: Some(address) } => format!(
            "two processes have the identity of controller {voter}: process {by} at {address}, and {caller}. The second \
             one is refused. One of the two runs on a copy of the other's directory: stop the copy"
        ),
        Refusal::Held { by, address: None } => format!(
            "controller {voter} was process {by} a moment ago, and {caller} calls for it now. If the controller has \
             moved, it is heard after {} s without the earlier process. If not, one of the two runs on a copy of the \
             other's directory: stop the copy",
            PATIENCE.as_secs()
        ),
        Refusal::NotFound => format!(
            "controller {voter} is not found where it should be, and {caller} calls for it: it is heard after {} s, if \
             nobody else is there by then",
            PATIENCE.as_secs()
        ),
    }
}

fn refusal(caller: &Process, why: &Refusal) -> Status {
    match why {
        Refusal::NotFound | Refusal::Held { address: None, .. } => Status::unavailable(words(caller, why)),
        Refusal::Held { address: Some(_), .. } => {
            let mut status = Status::already_exists(words(caller, why));
            status.metadata_mut().insert(DUPLICATE_KEY, MetadataValue::from_static("1"));
            status
        }
    }
}
