//! `kagami storage separate`: a copy of a voter's store becomes the store of the only voter of a cluster of its own.
//! It needs none of the other voters: what stands in this log is what the new cluster knows.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use common::network::grpc::Transport;
use futures::future::BoxFuture;
use openraft::entry::RaftEntry as _;
use openraft::impls::BasicNode;
use openraft::impls::leader_id_std::LeaderId;
use openraft::vote::RaftLeaderId as _;
use openraft::{EntryPayload, Membership};

use super::{Read, RecoveryError, close, fill_gap, inspect, open, read};
use crate::config::{Identity, VoterId};
use crate::error::OpenError;
use crate::network::probe::{NoAnswer, probe};
use crate::store::Store;
use crate::term::{self, Term};
use crate::type_config::{Entry, LogId, Vote};

const PROBE_PATIENCE: Duration = Duration::from_secs(3);
/// Terms between the copy's last one and the new cluster's first: nobody may have voted in those.
const TERMS_AHEAD: u64 = 1_000;

/// Why a copy may not be separated as it is configured: somebody of the original answers at its new address.
pub fn check_address<'a>(
    transport: &'a Transport,
    cluster_id: &'a str,
    address: &'a str,
) -> BoxFuture<'a, Result<(), RecoveryError>> {
    Box::pin(async move {
        match probe(transport, address, cluster_id, PROBE_PATIENCE).await {
            Ok(_) => Err(RecoveryError::AddressInUse(address.to_owned())),
            Err(NoAnswer::NotAllowed(reason)) => {
                Err(RecoveryError::NotAsked { address: address.to_owned(), reason })
            }
            Err(NoAnswer::NotFound(_)) => Ok(()),
        }
    })
}

/// Gives the store the new cluster id, and a membership of this voter alone at `address`. Node id and directory id
/// stay. Done again after a crash in between it ends with the same.
pub fn separate<'a>(
    data_dir: &'a Path,
    (cluster_id, new_cluster_id): (&'a str, &'a str),
    voter: VoterId,
    address: &'a str,
) -> BoxFuture<'a, Result<(), RecoveryError>> {
    Box::pin(async move {
        let store = match open(data_dir, cluster_id, voter).await {
            Ok(store) => store,
            Err(RecoveryError::Open(OpenError::NotOurs { stored_cluster_id, .. }))
                if stored_cluster_id == new_cluster_id =>
            {
                return inspect(data_dir, new_cluster_id, voter).await.map(drop);
            }
            Err(error) => return Err(error),
        };
        let outcome = write(&store, data_dir, new_cluster_id, voter, address).await;
        close(store).await;
        outcome
    })
}

async fn write(
    store: &Store,
    data_dir: &Path,
    cluster_id: &str,
    voter: VoterId,
    address: &str,
) -> Result<(), RecoveryError> {
    let Read { found, covered, .. } = read(store, data_dir, voter)?;
    if found.given_up > 0 {
        return Err(OpenError::GivenUp { path: data_dir.to_owned(), recovery: found.given_up }.into());
    }
    fill_gap(store, covered).await?;
    let highest = found.term.max(found.position.last_term).max(found.recovery);
    let term = Term(highest).after(TERMS_AHEAD, term::random());
    let nodes = BTreeMap::from([(voter, BasicNode::new(address))]);
    let alone = Membership::new(vec![BTreeSet::from([voter])], nodes).map_err(io::Error::other)?;
    let log_id = LogId::new(LeaderId::new(term, voter).to_committed(), found.position.end_index);
    let entry: Entry = Entry::new(log_id, EntryPayload::Membership(alone));
    let identity = Identity { cluster_id: cluster_id.to_owned(), voter };
    store.separate(&identity, Vote::new(term, voter), entry).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::Payload;

    #[tokio::test]
    async fn a_copy_becomes_the_only_voter_of_a_cluster_of_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let me = VoterId { node_id: 1, directory_id: uuid::Uuid::from_u128(1) };
        let other = VoterId { node_id: 2, directory_id: uuid::Uuid::from_u128(2) };
        let original = Identity { cluster_id: "original".into(), voter: me };
        let store = Store::open(&crate::config::quorum_directory(directory.path()), &original).unwrap();
        let ids = BTreeSet::from([me, other]);
        let nodes: BTreeMap<_, _> = ids.iter().map(|id| (*id, BasicNode::new("original:1"))).collect();
        let founding = EntryPayload::Membership(Membership::new(vec![ids], nodes).unwrap());
        let log_id = |index| LogId::new(LeaderId::new(Term(7), other).to_committed(), index);
        let normal = EntryPayload::Normal(Payload(vec![7_u8].into()));
        store.write_durably([Entry::new(log_id(0), founding), Entry::new(log_id(1), normal)]).await.unwrap();
        store.write_vote(&Vote::new(Term(7), other)).await.unwrap();
        close(store).await;

        // The second time as after a crash before `meta.properties` was written.
        for _ in 0..2 {
            separate(directory.path(), ("original", "copy"), me, "copy:1").await.unwrap();
            let found = inspect(directory.path(), "copy", me).await.unwrap();
            assert_eq!(found.voters, [(me, "copy:1".to_owned())]);
            assert_eq!(found.position.end_index, 3, "the log goes on behind what was there");
            assert!(found.term > 7);
        }
        assert!(inspect(directory.path(), "original", me).await.is_err());
    }
}
