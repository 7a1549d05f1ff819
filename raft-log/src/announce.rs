//! A controller announces itself to the leader until the membership has it at its present address. In this way an
//! observer joins, and a voter can move. After a recovery the only voter also announces itself where the others were:
//! an operator may have recovered another survivor too, and then the earlier of the two must stop.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use protocol::proto::raft as wire;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;

use crate::config::VoterId;
use crate::contact::Contact;
use crate::identity::PATIENCE;
use crate::leadership::elect_if_alone;
use crate::membership::Changer;
use crate::network::admission::{Admission, MOVED_KEY, NOT_FOUND, ONLY_VOTERS_MOVE};
use crate::network::peers::{Peers, Use};
use crate::network::{probe, to_wire};
use crate::term::Term;
use crate::type_config::Raft;

const INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);
/// After a recovery one voter is alone in its quorum. It announces itself only in every fourth interval, because no
/// other voter waits for it.
const ROUNDS_ALONE: u32 = 4;

pub(crate) struct Announcer {
    pub me: VoterId,
    pub address: String,
    pub raft: Raft,
    pub peers: Arc<Peers>,
    pub changer: Changer,
    pub admission: Admission,
    pub contact: Contact,
    /// If this controller has heard no leader for so long, the membership may no longer contain it.
    pub silence: Duration,
    /// The last reason in the log why no leader accepts this controller.
    pub told: Mutex<String>,
    /// When the original of this copy last answered.
    pub original_seen: Mutex<Option<Instant>>,
}

impl Announcer {
    pub async fn run(self) {
        self.begin().await;
        let mut round = 0;
        loop {
            sleep(INTERVAL).await;
            self.look_for_original().await;
            round = (round + 1) % ROUNDS_ALONE;
            if !self.is_needed() && (round != 0 || !self.is_alone()) {
                continue;
            }
            if self.raft.server_metrics().borrow_watched().state == ServerState::Leader {
                self.record().await;
            }
            self.announce().await;
        }
    }

    /// A controller with a log may run on a copy of a directory. It takes no part before it has looked for the
    /// original.
    async fn begin(&self) {
        if !self.peers.is_copy() {
            return;
        }
        let wait = self.raft.wait(Some(TIMEOUT));
        drop(wait.metrics(|metrics| metrics.vote.leader_id.term > Term(0), "what is stored").await);
        self.look_for_original().await;
        if !self.peers.is_copy() {
            elect_if_alone(&self.raft, self.me).await;
        }
    }

    /// A copy of a directory still names the address of the original. Where another process answers there as this
    /// controller, this one takes no part: copies of a whole quorum would elect a leader beside the original's.
    async fn look_for_original(&self) {
        let is_copy = match self.changer.address_of(self.me) {
            Some(recorded) if recorded != self.address => {
                let found = self.peers.probe(&recorded, probe::TIMEOUT / 2).await;
                let lives = found.is_ok_and(|found| {
                    found.voter == self.me && found.incarnation != self.peers.me().incarnation
                });
                let mut seen = self.original_seen.lock();
                *seen = lives.then(Instant::now).or(*seen);
                // An original that does not answer may be restarting, or slow.
                seen.is_some_and(|at| at.elapsed() < PATIENCE)
            }
            _ => false,
        };
        self.peers.settle_copy(is_copy);
        self.raft.runtime_config().elect(!is_copy);
    }

    fn is_needed(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let known = metrics.membership_config.get_node(&self.me).map(|node| node.addr.as_str());
        known != Some(self.address.as_str())
            || (metrics.state != ServerState::Leader && !self.contact.within(self.silence))
    }

    /// Whether a recovery has made this controller the only voter.
    fn is_alone(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        self.peers.lineage().number() > 0 && metrics.membership_config.membership().voter_ids().eq([self.me])
    }

    /// A leader that has moved records its own address. Else the other controllers would name the old address.
    async fn record(&self) {
        if self.changer.address_of(self.me).as_ref() == Some(&self.address) {
            return;
        }
        if self.peers.is_copy() {
            return;
        }
        match self.admission.prove(self.peers.me()).await {
            Ok(_) => drop(self.changer.announced(self.me, &self.address).await),
            Err(status) => self.tell(&status),
        }
    }

    /// Calls all controllers that are known. One of them is the leader, or names the leader.
    async fn announce(&self) {
        let mut addresses = self.peers.all_addresses();
        let mut next = 0;
        while let Some(address) = addresses.get(next).cloned() {
            next += 1;
            if address == self.address {
                continue;
            }
            let Ok(mut client) = self.peers.client(&address, Use::Messages) else { continue };
            let mut request = tonic::Request::new(wire::AnnounceRequest {
                cluster_id: self.peers.cluster_id().to_owned(),
                sender: Some(to_wire(self.me)),
                address: self.address.clone(),
                has_log: self.peers.lineage().has_log(),
                recovery: self.peers.lineage().number(),
                incarnation: self.peers.me().incarnation.0,
            });
            if self.changer.address_of(self.me).is_some_and(|recorded| recorded != self.address) {
                request.metadata_mut().insert(MOVED_KEY, MetadataValue::from_static("1"));
            }
            match timeout(TIMEOUT, client.announce(request)).await {
                Ok(Ok(answer)) => {
                    let leader = answer.into_inner().leader_address;
                    if !leader.is_empty() && !addresses.contains(&leader) {
                        addresses.push(leader);
                    }
                }
                Ok(Err(status)) => {
                    self.peers.lineage().heed(&status);
                    self.peers.heed_duplicate(&status);
                    self.tell(&status);
                }
                Err(_) => tracing::debug!(address, "no answer to an announcement"),
            }
        }
    }

    /// If this controller is not found at the address that it announces, or may not move there, a person must act.
    fn tell(&self, status: &tonic::Status) {
        let reason = status.message();
        tracing::debug!(reason, "not announced");
        let mut told = self.told.lock();
        if (reason.contains(NOT_FOUND) || reason.contains(ONLY_VOTERS_MOVE)) && *told != reason {
            reason.clone_into(&mut told);
            tracing::warn!("this controller is not taken in: {reason}");
        }
    }
}
