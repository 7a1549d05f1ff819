//! What is known of the other controllers: where they are, who has answered, and the connections to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::network::grpc::{BadAddress, Transport, endpoint};
use parking_lot::Mutex;
use protocol::proto::raft::raft_client::RaftClient;
use tonic::transport::Channel;

use crate::config::VoterId;
use crate::identity::Incarnation;
use crate::lineage::Lineage;
use crate::network::addresses::Addresses;
use crate::network::admission::{DUPLICATE_KEY, Process, TELL_AGAIN};
use crate::network::message_limit_bytes;
use crate::network::probe::{ProbeAnswer, probe};
use crate::network::silence::Silence;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// A peer that has vanished without a word is noticed after interval + timeout.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The default of 64 KiB would make a batch wait for several round trips.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// A connection that leads to another process than the wanted one is made anew so often.
const REDIAL_AFTER: Duration = Duration::from_secs(2);

/// Connections to the other voters: made when first used, then kept while the right process answers.
pub(crate) struct Peers {
    transport: Transport,
    cluster_id: String,
    /// This one.
    me: Process,
    lineage: Lineage,
    pub(super) addresses: Mutex<Addresses>,
    /// Those of the members that vote.
    voters: Mutex<BTreeSet<VoterId>>,
    is_copy: AtomicBool,
    /// Until this process has looked for an original, `is_copy` is only a precaution.
    has_looked: AtomicBool,
    /// When a log line has told of another process with this identity.
    duplicate_told: Mutex<Option<Instant>>,
    message_limit_bytes: usize,
    channels: Mutex<HashMap<(String, Use), (Channel, Instant)>>,
    pub(super) silence: Silence,
}

/// Snapshots have a connection of their own, so that heartbeats never wait behind them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Use {
    Messages,
    Snapshots,
}

impl Peers {
    pub fn new(
        transport: Transport,
        cluster_id: String,
        me: Process,
        lineage: Lineage,
        voters: &[(u64, String)],
        max_payload_bytes: usize,
    ) -> Arc<Peers> {
        Arc::new(Peers {
            transport,
            cluster_id,
            me,
            lineage,
            addresses: Mutex::new(Addresses::new(voters)),
            voters: Mutex::default(),
            is_copy: AtomicBool::new(false),
            has_looked: AtomicBool::new(false),
            duplicate_told: Mutex::default(),
            message_limit_bytes: message_limit_bytes(max_payload_bytes),
            channels: Mutex::default(),
            silence: Silence::default(),
        })
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn me(&self) -> &Process {
        &self.me
    }

    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// An address that is none gives an error at each call, as an unreachable peer does.
    pub fn client(&self, address: &str, purpose: Use) -> Result<RaftClient<Channel>, BadAddress> {
        let mut channels = self.channels.lock();
        let key = (address.to_owned(), purpose);
        let channel = match channels.get(&key) {
            Some((channel, _)) => channel.clone(),
            None => {
                let endpoint = endpoint(address)?
                    .connect_timeout(CONNECT_TIMEOUT)
                    .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
                    .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
                    .keep_alive_while_idle(true)
                    .initial_stream_window_size(STREAM_WINDOW_BYTES)
                    .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
                channels.entry(key).or_insert((self.transport.channel(&endpoint), Instant::now())).0.clone()
            }
        };
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(self.message_limit_bytes)
            .max_encoding_message_size(self.message_limit_bytes))
    }

    /// Another process has answered there. The name may have a new address by now, and only a new connection finds it.
    pub(super) fn redial(&self, address: &str) {
        self.channels.lock().retain(|(to, _), (_, made)| to != address || made.elapsed() < REDIAL_AFTER);
    }

    /// Asks who listens at the address. An error is for people.
    pub async fn probe(&self, address: &str, patience: Duration) -> Result<ProbeAnswer, String> {
        probe(&self.transport, address, &self.cluster_id, patience).await.map_err(|error| error.to_string())
    }

    pub fn set_members(&self, members: BTreeMap<VoterId, String>, voters: BTreeSet<VoterId>) {
        self.addresses.lock().set_members(members);
        *self.voters.lock() = voters;
    }

    /// What a called controller says of a recovery counts if it is a voter: an observer may have come from
    /// another quorum, and a leader must not end for that.
    pub(super) fn heed(&self, target: VoterId, status: &tonic::Status) {
        self.heed_duplicate(status);
        if self.voters.lock().contains(&target) {
            self.lineage.heed(status);
        }
    }

    /// Tells of another process with this identity. This one goes on: it may be the original.
    pub fn heed_duplicate(&self, status: &tonic::Status) {
        let mut told = self.duplicate_told.lock();
        if status.metadata().contains_key(DUPLICATE_KEY) && told.is_none_or(|at| at.elapsed() >= TELL_AGAIN) {
            *told = Some(Instant::now());
            tracing::error!("another controller refuses this process: {}", status.message());
        }
    }

    pub fn all_addresses(&self) -> Vec<String> {
        self.addresses.lock().all()
    }

    /// Where this controller may be, the recorded address first.
    pub fn addresses_of(&self, voter: VoterId) -> Vec<String> {
        self.addresses.lock().of(voter).into_iter().map(str::to_owned).collect()
    }

    /// It has answered there.
    pub fn prove(&self, voter: VoterId, address: &str) {
        self.addresses.lock().prove(voter, address);
    }

    /// The process that answered calls from here last, and how long ago.
    pub fn who_answered(&self, voter: VoterId) -> Option<(Incarnation, Duration)> {
        self.silence.who_answered(voter)
    }

    /// Whether this process runs on a copy of a directory, and the original lives.
    pub fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    pub fn set_copy(&self, is_copy: bool) {
        self.is_copy.store(is_copy, Ordering::Relaxed);
    }

    /// The result of a look for the original.
    pub fn settle_copy(&self, is_copy: bool) {
        self.set_copy(is_copy);
        self.has_looked.store(true, Ordering::Release);
    }

    /// As `is_copy`, but `None` while that is only a precaution.
    pub fn copy_verdict(&self) -> Option<bool> {
        let has_looked = self.has_looked.load(Ordering::Acquire);
        let is_copy = self.is_copy();
        (has_looked || !is_copy).then_some(is_copy)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::config::Identity;
    use crate::recovery::Recovered;
    use crate::store::Store;
    use crate::term::Term;
    use crate::type_config::Vote;

    #[tokio::test]
    async fn a_recovery_that_an_observer_tells_of_ends_no_leader() {
        let voter = |node_id| VoterId { node_id, directory_id: Uuid::nil() };
        let identity = |node_id| Identity { cluster_id: "test".into(), voter: voter(node_id) };
        let directory = tempfile::tempdir().unwrap();
        let open =
            |node_id: u64| Store::open(&directory.path().join(node_id.to_string()), &identity(node_id));
        let (ours, theirs) = (open(1).unwrap(), open(3).unwrap());
        ours.write_vote(&Vote::new(Term(1), voter(1))).await.unwrap();
        theirs.save_recovered(Recovered::learned(9)).await.unwrap();
        let refusal = Lineage::new(theirs.clone()).check_announced(0).unwrap_err();

        let lineage = Lineage::new(ours.clone());
        let me = Process { voter: voter(1), incarnation: Incarnation(1), address: String::new() };
        let peers = Peers::new(Transport::default(), "test".into(), me, lineage.clone(), &[], 1 << 20);
        let members = (1..=3).map(|node_id| (voter(node_id), "host:1".to_owned()));
        peers.set_members(members.collect(), [1, 2].map(voter).into());
        for (node_id, given_up) in [(3, None), (4, None), (2, Some(9))] {
            peers.heed(voter(node_id), &refusal);
            assert_eq!(*lineage.given_up().borrow(), given_up, "controller {node_id}");
        }
        ours.close();
        theirs.close();
    }
}
