//! Voters with a listener that notes what it sees, each served on a loopback port of its own.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::network::ports::unused_ports;
use futures::future::join_all;
use raft_log::{
    AppendError, Leadership, Listener, MembershipError, RaftLog, RaftLogConfig, RaftLogError, VoterId,
};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use uuid::Uuid;

pub const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
/// Several elections of a steady quorum fit in.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// State that is the list of all payloads, so that two listeners are equal only if they saw the same.
#[derive(Default)]
pub struct Recorder {
    pub seen: Mutex<Vec<Vec<u8>>>,
    last: Mutex<u64>,
    pub loads: Mutex<usize>,
}

impl Recorder {
    pub fn seen(&self) -> Vec<Vec<u8>> {
        self.seen.lock().unwrap().clone()
    }
}

impl Listener for Recorder {
    fn commit(&self, index: u64, _term: u64, payload: Bytes) {
        let mut last = self.last.lock().unwrap();
        assert!(index > *last, "{index} after {last}");
        *last = index;
        self.seen.lock().unwrap().push(payload.to_vec());
    }

    fn load_snapshot(&self, index: u64, _term: u64, mut data: &[u8]) -> Result<(), String> {
        let mut seen = Vec::new();
        while let Some((length, rest)) = data.split_first_chunk::<4>() {
            let (payload, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
            seen.push(payload.to_vec());
            data = rest;
        }
        *self.last.lock().unwrap() = index;
        *self.seen.lock().unwrap() = seen;
        *self.loads.lock().unwrap() += 1;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut data = Vec::new();
        for payload in self.seen.lock().unwrap().iter() {
            data.extend_from_slice(&(payload.len() as u32).to_be_bytes());
            data.extend_from_slice(payload);
        }
        data
    }

    fn leader_change(&self, _leadership: Leadership) {}
}

pub struct Voter {
    pub log: RaftLog,
    pub recorder: Arc<Recorder>,
    stop: Option<oneshot::Sender<()>>,
    server: JoinHandle<()>,
}

impl Voter {
    pub async fn start(config: RaftLogConfig, address: SocketAddr) -> Voter {
        // Shown with the output of a test that fails.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        drop(tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init());
        let recorder = Arc::new(Recorder::default());
        let log = RaftLog::open(config, recorder.clone()).await.unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(address).unwrap();
        let incoming = TcpIncoming::from(socket.listen(64).unwrap()).with_nodelay(Some(true));
        let (stop, stopped) = oneshot::channel::<()>();
        let server = Server::builder().add_routes(log.service());
        let server = tokio::spawn(async move {
            let stopped = async { drop(stopped.await) };
            server.serve_with_incoming_shutdown(incoming, stopped).await.unwrap();
        });
        Voter { log, recorder, stop: Some(stop), server }
    }

    pub async fn stop(mut self) -> Arc<Recorder> {
        self.log.shutdown().await;
        drop(self.stop.take());
        // It drains: that no call is left hanging is part of the test.
        tokio::time::timeout(PATIENCE, &mut self.server).await.unwrap().unwrap();
        self.recorder
    }
}

pub fn free_addresses(count: usize) -> Vec<SocketAddr> {
    (0..count).map(|_| (Ipv4Addr::LOCALHOST, unused_ports(1).unwrap()).into()).collect()
}

pub struct Quorum {
    pub directories: Vec<TempDir>,
    pub addresses: Vec<SocketAddr>,
    pub ids: Vec<Uuid>,
    pub voters: Vec<Option<Voter>>,
    pub snapshot_every_entries: u64,
    pub snapshot_every_bytes: u64,
    /// How many of them `controller.quorum.voters` lists; the others observe.
    pub listed: usize,
    /// `None`: the default.
    election_timeout_ms: Option<u64>,
}

impl Quorum {
    /// A quorum of `count`, none started.
    pub fn new(count: usize) -> Quorum {
        Quorum {
            directories: (0..count).map(|_| tempfile::tempdir().unwrap()).collect(),
            addresses: free_addresses(count),
            ids: (0..count).map(|_| Uuid::new_v4()).collect(),
            voters: (0..count).map(|_| None).collect(),
            snapshot_every_entries: 10_000,
            snapshot_every_bytes: u64::MAX,
            listed: count,
            election_timeout_ms: None,
        }
    }

    /// For a test that needs one leader throughout. With the default timeout a busy machine alone ends a leader's
    /// lease, or brings an election.
    pub fn steady(count: usize) -> Quorum {
        Quorum { election_timeout_ms: Some(1000), ..Quorum::new(count) }
    }

    pub async fn started_steady(count: usize) -> Quorum {
        let mut quorum = Quorum::steady(count);
        quorum.start_all().await;
        quorum
    }

    pub async fn started(count: usize) -> Quorum {
        let mut quorum = Quorum::new(count);
        quorum.start_all().await;
        quorum
    }

    pub fn config(&self, number: usize) -> RaftLogConfig {
        self.config_in(number, self.directories[number].path())
    }

    pub fn config_in(&self, number: usize, directory: &Path) -> RaftLogConfig {
        let voter = VoterId { node_id: number as u64 + 1, directory_id: self.ids[number] };
        let mut config = RaftLogConfig::new(voter, CLUSTER, directory);
        let listed = self.addresses.iter().take(self.listed);
        config.voters = (1..).zip(listed).map(|(node_id, address)| (node_id, address.to_string())).collect();
        config.address = Some(self.addresses[number].to_string());
        config.snapshot_every_entries = self.snapshot_every_entries;
        config.snapshot_every_bytes = self.snapshot_every_bytes;
        if let Some(timeout_ms) = self.election_timeout_ms {
            config.election_timeout_ms = timeout_ms;
            // As in the defaults. It is also how long the answer to a heartbeat may take.
            config.heartbeat_ms = timeout_ms / 4;
        }
        config
    }

    pub async fn start(&mut self, number: usize) {
        let voter = Voter::start(self.config(number), self.addresses[number]).await;
        self.voters[number] = Some(voter);
    }

    /// Its disk is gone: the next start is with an empty one under a new id.
    pub fn wipe(&mut self, number: usize) {
        assert!(self.voters[number].is_none());
        self.directories[number] = tempfile::tempdir().unwrap();
        self.ids[number] = Uuid::new_v4();
    }

    pub fn id(&self, number: usize) -> VoterId {
        VoterId { node_id: number as u64 + 1, directory_id: self.ids[number] }
    }

    pub async fn add(&self, number: usize) -> Result<(), MembershipError> {
        self.change(self.id(number), true).await
    }

    pub async fn remove(&self, voter: VoterId) -> Result<(), MembershipError> {
        self.change(voter, false).await
    }

    /// Asks the present leader until the change is done, or is refused for a reason that lasts.
    async fn change(&self, voter: VoterId, adds: bool) -> Result<(), MembershipError> {
        let deadline = Instant::now() + PATIENCE;
        let mut may_have_happened = false;
        loop {
            let (leader, _) = self.leader().await;
            let log = &self.voter(leader).log;
            let asked = if adds { log.add_voter(voter, PATIENCE) } else { log.remove_voter(voter, PATIENCE) };
            let Err(error) = asked.await else { return Ok(()) };
            match error {
                MembershipError::Lost => may_have_happened = true,
                MembershipError::AlreadyAVoter(_) | MembershipError::NotAVoter(_) if may_have_happened => {
                    if is_settled(log).await {
                        return Ok(());
                    }
                }
                MembershipError::NotLeader
                | MembershipError::InProgress
                | MembershipError::NoMajority { .. }
                | MembershipError::HandedOver(_)
                | MembershipError::NotHandedOver => {}
                _ => return Err(error),
            }
            if Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Asks the present leader to hand over until `target` leads.
    pub async fn hand_over(&self, target: usize) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (leader, _) = self.leader().await;
            if leader == target {
                return;
            }
            assert!(Instant::now() < deadline, "waited in vain for {target} to lead");
            match self.voter(leader).log.transfer_leader(self.id(target).node_id).await {
                Ok(()) | Err(RaftLogError::NotLeader | RaftLogError::TimedOut) => {}
                // The leader has waited for the target already.
                Err(RaftLogError::Silent(_) | RaftLogError::Behind(_)) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Node ids of the voters, as the leader has them.
    pub async fn voter_ids(&self) -> Vec<u64> {
        let (leader, _) = self.leader().await;
        self.voter(leader).log.status().voters.iter().map(|voter| voter.voter.node_id).collect()
    }

    pub async fn start_all(&mut self) {
        for number in 0..self.voters.len() {
            self.start(number).await;
        }
    }

    pub async fn stop(&mut self, number: usize) -> Arc<Recorder> {
        self.voters[number].take().unwrap().stop().await
    }

    pub async fn stop_all(&mut self) {
        join_all(self.voters.iter_mut().filter_map(Option::take).map(Voter::stop)).await;
    }

    pub fn running(&self) -> impl Iterator<Item = &Voter> {
        self.voters.iter().flatten()
    }

    pub fn voter(&self, number: usize) -> &Voter {
        self.voters[number].as_ref().unwrap()
    }

    /// The voter that leads and is ready, with its term.
    pub async fn leader(&self) -> (usize, u64) {
        eventually("a leader that is ready", || self.newest_leader()).await
    }

    /// An earlier leader may not know yet of the next one.
    fn newest_leader(&self) -> Option<(usize, u64)> {
        let ready = self.voters.iter().enumerate().filter_map(|(number, voter)| {
            let leadership = *voter.as_ref()?.log.leadership().borrow();
            leadership.ready.then_some((number, leadership.term))
        });
        ready.max_by_key(|(_, term)| *term)
    }

    /// Whether the last append, of unknown outcome under `term`, counts. A ready leader of a later term has applied it,
    /// or nobody ever will.
    async fn has_survived(&self, term: u64, payload: &str) -> bool {
        let later = || self.newest_leader().filter(|(_, newest)| *newest > term);
        let (leader, _) = eventually("a leader of a later term", later).await;
        self.voter(leader).recorder.seen().last().is_some_and(|last| last.as_slice() == payload.as_bytes())
    }

    /// Appends whatever happens, each payload until it is acknowledged.
    pub async fn append_all(&self, payloads: impl IntoIterator<Item = String>) {
        for payload in payloads {
            let deadline = Instant::now() + PATIENCE;
            loop {
                let (number, term) = self.leader().await;
                match self.voter(number).log.append(term, payload.clone().into()).await {
                    Ok(_) => break,
                    Err(AppendError::Unknown) if Instant::now() < deadline => {
                        if self.has_survived(term, &payload).await {
                            break;
                        }
                    }
                    Err(AppendError::NotLeader { .. } | AppendError::TermChanged)
                        if Instant::now() < deadline =>
                    {
                        tokio::time::sleep(Duration::from_millis(5)).await;
                    }
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }

    /// All running voters have seen exactly these.
    pub async fn all_saw(&self, expected: &[String]) {
        let expected: Vec<Vec<u8>> = expected.iter().map(|payload| payload.clone().into_bytes()).collect();
        for voter in self.running() {
            eventually("all listeners caught up", || {
                (voter.recorder.seen().len() >= expected.len()).then_some(())
            })
            .await;
            assert!(voter.recorder.seen() == expected, "{} saw something else", voter.log.voter());
        }
    }
}

/// Whether this one leads, and no change of the voters is half done or uncommitted.
async fn is_settled(log: &RaftLog) -> bool {
    // Between the two steps of a change the answer is `InProgress`.
    let nobody = VoterId::default();
    let answer = log.remove_voter(nobody, PATIENCE).await;
    let status = log.status();
    answer == Err(MembershipError::NotAVoter(nobody)) && status.committed_end_index == status.log_end_index
}

pub fn payloads(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

/// Looks again until there is something.
pub async fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
