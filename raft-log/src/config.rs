//! A voter's configuration and identity.

use std::fmt;
use std::path::{Path, PathBuf};

use common::network::grpc::Transport;
use openraft::SnapshotPolicy;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use uuid::Uuid;

use crate::error::OpenError;

/// After a snapshot some of its entries stay in the log: the interval between two snapshots, divided by this. With
/// them a voter that was away for a moment needs no snapshot.
const KEPT_DIVISOR: u64 = 2;

/// Names a voter: its node id and the id of its formatted directory. A controller that comes back with an empty disk
/// has another directory id. So the quorum does not take it for the old voter, whose vote it has lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct VoterId {
    pub node_id: u64,
    pub directory_id: Uuid,
}

impl fmt::Display for VoterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.node_id, self.directory_id.simple())
    }
}

#[derive(Clone, Debug)]
pub struct RaftLogConfig {
    pub voter: VoterId,
    pub cluster_id: String,
    /// `controller.quorum.voters`: node id and `host:port`. It founds the quorum and gives addresses;
    /// the membership itself comes from the log once there is one.
    pub voters: Vec<(u64, String)>,
    /// Where the other controllers reach this one, `host:port`. `None`: not known, so this controller does not announce
    /// itself.
    pub address: Option<String>,
    /// While this holds a reason, empty voters found no quorum.
    pub founding_obstacle: Option<watch::Receiver<Option<String>>>,
    /// Whether this controller, while it leads, gives the place of a voter that has lost its directory to its successor.
    pub auto_join: bool,
    /// How this controller dials the others: in plaintext, or with its certificate.
    pub transport: Transport,
    /// The controller's formatted directory; the log lives in `quorum` below it.
    pub data_dir: PathBuf,
    pub heartbeat_ms: u64,
    /// A follower waits this long to twice as long for a heartbeat before it asks for votes.
    pub election_timeout_ms: u64,
    /// Whether this voter stands before that timeout if the leader refuses the connections of a majority.
    pub elects_early: bool,
    /// The leader forgets an observer that has been silent for so long.
    pub observer_timeout_ms: u64,
    pub snapshot_every_entries: u64,
    /// Large entries bring a snapshot earlier. The log then keeps about twice so many bytes.
    pub snapshot_every_bytes: u64,
    pub max_payload_bytes: usize,
}

impl RaftLogConfig {
    /// A configuration with the defaults of the `quorum.*` keys.
    pub fn new(voter: VoterId, cluster_id: impl Into<String>, data_dir: impl Into<PathBuf>) -> RaftLogConfig {
        RaftLogConfig {
            voter,
            cluster_id: cluster_id.into(),
            voters: Vec::new(),
            address: None,
            founding_obstacle: None,
            auto_join: false,
            transport: Transport::default(),
            data_dir: data_dir.into(),
            heartbeat_ms: 50,
            election_timeout_ms: 200,
            elects_early: true,
            // As in Kafka.
            observer_timeout_ms: 300_000,
            snapshot_every_entries: 10_000,
            snapshot_every_bytes: 256 << 20,
            max_payload_bytes: 8 << 20,
        }
    }

    pub fn quorum_directory(&self) -> PathBuf {
        quorum_directory(&self.data_dir)
    }

    pub(crate) fn consensus(&self) -> Result<openraft::Config, OpenError> {
        let mut node_ids: Vec<u64> = self.voters.iter().map(|(node_id, _)| *node_id).collect();
        node_ids.sort_unstable();
        if node_ids.is_empty() || node_ids.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(OpenError::Config("the list of voters is empty or names a node twice".into()));
        }
        let every = self.snapshot_every_entries.max(1);
        let consensus = openraft::Config {
            cluster_name: self.cluster_id.clone(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_timeout_ms,
            election_timeout_max: self.election_timeout_ms.saturating_mul(2),
            install_snapshot_timeout: 30_000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(every),
            max_in_snapshot_log_to_keep: every / KEPT_DIVISOR,
            replication_lag_threshold: every.saturating_mul(2),
            enable_pre_vote: Some(true),
            // A former leader that starts anew waits for the ordinary election.
            enable_leader_restore: Some(false),
            // A voter whose directory was restored to an older copy gets again what it had acknowledged. Without this
            // the leader believes that it still has it, and sends on behind a hole for ever.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        };
        consensus.validate().map_err(|error| OpenError::Config(error.to_string()))
    }
}

pub(crate) fn quorum_directory(data_dir: &Path) -> PathBuf {
    data_dir.join("quorum")
}

/// What every call between voters carries and is checked against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub cluster_id: String,
    pub voter: VoterId,
}
