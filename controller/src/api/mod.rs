//! The controller's requests: gRPC from brokers and other controllers at the quorum listener, and Kafka's protocol from
//! admin clients (`admin`). Most files read one kind of request and answer it, and some run a background task.
//!
//! Reads use the committed *image*, which is the cluster's metadata in memory. Changes go to the *writer*, the one task
//! that appends to the metadata log. It runs a function of `control` on the *draft*, which is the image plus
//! uncommitted changes. *Soft state* is only in memory, so a new active controller collects it again.

pub mod admin;
pub mod alter_partition;
mod assign_directories;
pub mod clients;
mod cluster_report;
pub mod connection;
pub mod door;
pub mod failover_reports;
pub mod founding;
mod health;
pub mod lifecycle;
mod log_ends;
pub mod master_keys;
pub mod mirror_reports;
mod own_reasons;
pub mod peers;
pub mod propose_mirror;
mod propose_tier;
pub mod pulses;
pub mod questions;
pub mod quorum_probe;
pub mod relay;
pub mod rivals;
pub mod safe_stop;
pub mod service;
mod source_probe;
pub mod subscribe;
pub mod witness_claims;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clients::Forwarded;
use common::config::ControllerConfig;
use common::ids::{BrokerEpoch, BrokerId, MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::record::Endpoint;
use common::network::Entrances;
use common::network::grpc::Transport;
use common::service::Node;
use mirror_reports::MirrorReports;
use peers::Peers;
use protocol::error_code::ErrorCode;
use protocol::mirror::cluster_report::DiskReport;
use pulses::PulseWatch;
use questions::Questions;
use raft_log::RaftLog;
use rivals::Rivals;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use uuid::Uuid;

use crate::control::ControlSettings;
use crate::control::broker::Sender;
use crate::quorum::disk::LogDisk;
use crate::quorum::{MetadataListener, QuorumController, WriteError};

/// Names the active controller's node id in a refusal of an inactive one; -1: none known.
pub const LEADER_KEY: &str = "kagami-leader";
/// Beside it the voters, `id@address#process` each, the process only where it is known, with commas between: the active
/// one may have been added after the asker's file was written.
pub const MEMBERS_KEY: &str = "kagami-members";

/// What requests are answered from.
pub struct ApiContext {
    pub node: Node,
    pub config: Arc<ControllerConfig>,
    pub settings: ControlSettings,
    pub controller: QuorumController,
    pub listener: Arc<MetadataListener>,
    pub raft: RaftLog,
    pub disk: Arc<LogDisk>,
    pub quorum_probe: quorum_probe::LastSurvey,
    pub reports: MirrorReports,
    pub questions: Questions,
    pub claiming_failovers: witness_claims::ClaimingFailovers,
    pub pulses: PulseWatch,
    pub founding: founding::FoundingWatch,
    pub transport: Transport,
    pub peers: Peers,
    pub rivals: Rivals,
    pub stops: safe_stop::StopWatch,
    pub claims: admin::alter_site_role::Claims,
    pub forwarded: Forwarded,
    /// The offset of the first image that was current since the start. No older image may decide on rights.
    pub acls_known_at: OnceLock<MetadataOffset>,
    /// Where this controller listens for Kafka's protocol.
    pub endpoints: Vec<Endpoint>,
    pub entrances: Entrances,
    pub shutdown: CancellationToken,
}

impl ApiContext {
    pub fn image(&self) -> Arc<MetadataImage> {
        self.listener.image()
    }

    /// Node ids and quorum addresses of the controllers in the membership.
    pub fn members(&self) -> Vec<(i32, String)> {
        let status = self.raft.status();
        let members = status.voters.into_iter().chain(status.observers);
        members
            .filter_map(|member| Some((i32::try_from(member.voter.node_id).ok()?, member.address)))
            .collect()
    }

    /// The membership of a copy has the addresses of the original cluster. A client or a broker that followed them
    /// would act on the original. A copy cannot always tell that it is a copy, so the quorum's acceptance decides.
    fn may_name_others(&self) -> bool {
        self.raft.is_accepted()
    }

    /// Where the controllers listen for Kafka's protocol, as far as it is known and may be told.
    pub async fn controller_endpoints(&self) -> BTreeMap<i32, Vec<Endpoint>> {
        self.endpoints_not_older_than(peers::KEPT_FOR).await
    }

    async fn endpoints_not_older_than(&self, age: Duration) -> BTreeMap<i32, Vec<Endpoint>> {
        let members = if self.may_name_others() { self.members() } else { Vec::new() };
        let peers = self.peers.not_older_than(&members, age).await;
        let mut endpoints: BTreeMap<i32, Vec<Endpoint>> =
            peers.into_iter().map(|(id, peer)| (id, peer.endpoints)).collect();
        endpoints.insert(self.node.id, self.endpoints.clone());
        endpoints
    }

    /// When the first certificate of a controller's listeners expires. Call `controller_endpoints` first, which asks.
    fn certificate_ends_ms(&self, id: i32) -> Option<i64> {
        if id == self.node.id {
            self.entrances.certificate_ends_ms()
        } else {
            self.peers.certificate_ends_ms(id)
        }
    }

    /// Call `controller_endpoints` first, which asks.
    fn disk_of(&self, id: i32) -> Option<DiskReport> {
        if id == self.node.id { Some(self.disk.report()) } else { self.peers.disk(id) }
    }

    /// Every RPC carries the cluster id: a node of another cluster is told so before anything else.
    pub fn check_cluster(&self, cluster_id: &str) -> Result<(), Status> {
        if *cluster_id == *self.node.cluster_id {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "this is cluster {}, not {cluster_id}; see controller.quorum.voters",
            self.node.cluster_id
        )))
    }

    /// The answer of an inactive controller.
    pub fn inactive(&self) -> Status {
        let leader = self.controller.status().borrow().leader;
        let mut status = Status::failed_precondition("this controller is not active");
        let leader = leader.map_or("-1".to_owned(), |leader| leader.to_string());
        if let Ok(value) = leader.parse() {
            status.metadata_mut().insert(LEADER_KEY, value);
        }
        if !self.may_name_others() {
            return status;
        }
        let voters = self.raft.status().voters.into_iter();
        let voters: Vec<_> = voters
            .map(|member| {
                let process = self.raft.incarnation_of(member.voter);
                let process = process.map_or_else(String::new, |process| format!("#{process:x}"));
                format!("{}@{}{process}", member.voter.node_id, member.address)
            })
            .collect();
        if let Ok(value) = voters.join(",").parse() {
            status.metadata_mut().insert(MEMBERS_KEY, value);
        }
        status
    }

    /// Asks the quorum, because a controller that was deposed must not answer from an old image.
    async fn is_still_active(&self) -> bool {
        self.controller.is_active() && self.raft.read_index().await.is_ok()
    }

    /// The quorum's leader, if that is another controller to which requests may go.
    fn other_leader(&self) -> Option<i32> {
        let leader = self.controller.status().borrow().leader?;
        i32::try_from(leader).ok().filter(|leader| *leader != self.node.id && self.may_name_others())
    }

    pub fn check_active(&self) -> Result<(), Status> {
        if self.controller.is_active() { Ok(()) } else { Err(self.inactive()) }
    }

    /// A refusal as a broker gets it: a code, or the news that another controller is active.
    pub fn refused(&self, error: WriteError) -> Result<(i32, String), Status> {
        match error {
            WriteError::Refused(error) if error.code != ErrorCode::NotController => {
                Ok((i32::from(error.code.code()), error.message))
            }
            _ => Err(self.inactive()),
        }
    }
}

fn sender(broker_id: i32, broker_epoch: i64) -> Sender {
    Sender { broker_id: BrokerId(broker_id), broker_epoch: BrokerEpoch(broker_epoch) }
}

fn uuid(bytes: &[u8]) -> Result<Uuid, Status> {
    Uuid::from_slice(bytes).map_err(|_| Status::invalid_argument("an id that has not 16 bytes"))
}

fn topic_id(bytes: &[u8]) -> Result<TopicId, Status> {
    uuid(bytes).map(TopicId)
}
