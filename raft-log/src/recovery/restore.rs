//! `kagami storage format --restore`: a new store begins with a snapshot, and its voter is the whole quorum. A restore
//! counts as a recovery, so the new quorum refuses voters from before.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use common::network::grpc::Transport;
use futures::future::{BoxFuture, join_all};
use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::impls::leader_id_std::LeaderId;
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, Membership};

use super::{PROBE_PATIENCE, Recovered, RecoveryError, close, plan};
use crate::config::{Identity, VoterId, quorum_directory};
use crate::network::probe::{NoAnswer, probe};
use crate::snapshot::Snapshots;
use crate::store::Store;
use crate::term::{self, Term};
use crate::type_config::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};

/// What a new quorum begins with.
#[derive(Debug)]
pub struct Beginning {
    pub cluster_id: String,
    pub voter: VoterId,
    pub address: String,
    /// What the listener loads as its snapshot.
    pub state: Vec<u8>,
    /// The newest term in `state`.
    pub term: u64,
}

/// An error: the directory or one of the configured controllers still has a log.
pub fn check_all_lost<'a>(
    transport: &'a Transport,
    data_dir: &'a Path,
    cluster_id: &'a str,
    configured: &'a [(u64, String)],
) -> BoxFuture<'a, Result<(), RecoveryError>> {
    Box::pin(async move {
        if quorum_directory(data_dir).exists() {
            return Err(RecoveryError::HasStore(quorum_directory(data_dir)));
        }
        check_no_log(transport, cluster_id, configured).await
    })
}

/// An error: one of these controllers has a log.
pub fn check_no_log<'a>(
    transport: &'a Transport,
    cluster_id: &'a str,
    configured: &'a [(u64, String)],
) -> BoxFuture<'a, Result<(), RecoveryError>> {
    Box::pin(async move {
        let asked = configured.iter().map(|(_, address)| async move {
            (address.clone(), probe(transport, address, cluster_id, PROBE_PATIENCE).await)
        });
        join_all(asked).await.into_iter().try_for_each(|(address, answer)| match answer {
            Ok(answer) if answer.has_log => {
                Err(RecoveryError::HasLog { voter: answer.voter.node_id, address })
            }
            Err(NoAnswer::NotAllowed(reason)) => Err(RecoveryError::NotAsked { address, reason }),
            Ok(_) | Err(NoAnswer::NotFound(_)) => Ok(()),
        })
    })
}

pub fn restore(data_dir: &Path, beginning: Beginning) -> BoxFuture<'_, Result<(), RecoveryError>> {
    Box::pin(async move {
        let term = Term(plan::number_above(beginning.term, term::random())?);
        let directory = quorum_directory(data_dir);
        let identity = Identity { cluster_id: beginning.cluster_id.clone(), voter: beginning.voter };
        let opened = tokio::task::spawn_blocking(move || Store::open(&directory, &identity)).await;
        let store = opened.map_err(io::Error::other)??;
        let outcome = write(&store, data_dir, beginning, term).await;
        close(store).await;
        Ok(outcome?)
    })
}

async fn write(store: &Store, data_dir: &Path, beginning: Beginning, term: Term) -> io::Result<()> {
    let Beginning { voter, address, state, .. } = beginning;
    let nodes = BTreeMap::from([(voter, BasicNode::new(address))]);
    let alone = Membership::new(vec![BTreeSet::from([voter])], nodes).map_err(io::Error::other)?;
    begin_with(store, data_dir, state, 1, voter, alone, Recovered::learned(term.0)).await
}

/// Stores `state` as a snapshot at `first_index`, in place of all entries that the log has.
pub(super) async fn begin_with(
    store: &Store,
    data_dir: &Path,
    state: Vec<u8>,
    first_index: u64,
    voter: VoterId,
    alone: Membership<VoterId, BasicNode>,
    recovered: Recovered,
) -> io::Result<()> {
    let term = Term(recovered.number);
    let log_id = |index| LogId::new(LeaderId::new(term, voter).to_committed(), index);
    let last_membership = StoredMembership::new(Some(log_id(first_index)), alone.clone());
    let snapshots = Snapshots::open(quorum_directory(data_dir).join("snapshots"), store.clone())?;
    snapshots
        .save(SnapshotMeta { last_log_id: Some(log_id(first_index)), last_membership }, Box::new(|| state))
        .await?;
    // The log begins behind the snapshot, so each voter that joins gets the snapshot.
    store.drop_upto(log_id(first_index)).await?;
    let entry: Entry = Entry::new(log_id(first_index + 1), EntryPayload::Membership(alone));
    store.recover(recovered, Vote::new(term, voter), entry).await
}
