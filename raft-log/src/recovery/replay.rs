//! What a stopped voter knows, for a caller that compares it with other copies of the state.

use std::io;
use std::path::Path;

use futures::future::BoxFuture;
use openraft::entry::RaftEntry as _;
use openraft::{EntryPayload, LogIdOptionExt as _};

use super::{READ_ENTRIES, RecoveryError, close, open};
use crate::config::{VoterId, quorum_directory};
use crate::listener::Listener;
use crate::snapshot::{self, Snapshots};
use crate::store::{Store, damaged};

/// Gives the listener the voter's snapshot, and the payloads behind it that lie below `end_index`.
pub fn replay<'a>(
    data_dir: &'a Path,
    cluster_id: &'a str,
    voter: VoterId,
    end_index: u64,
    listener: &'a dyn Listener,
) -> BoxFuture<'a, Result<(), RecoveryError>> {
    Box::pin(async move {
        let store = open(data_dir, cluster_id, voter).await?;
        let outcome = feed(&store, data_dir, end_index, listener);
        close(store).await;
        outcome.map_err(RecoveryError::Io)
    })
}

fn feed(store: &Store, data_dir: &Path, end_index: u64, listener: &dyn Listener) -> io::Result<()> {
    let snapshots = Snapshots::open(quorum_directory(data_dir).join("snapshots"), store.clone())?;
    let mut start = 0;
    if let Some((meta, file)) = snapshots.current()
        && let Some(covered) = meta.last_log_id
    {
        let (_, state) = snapshot::read(file.contents.as_ref())?;
        listener
            .load_snapshot(covered.index, covered.committed_leader_id().term.0, &state)
            .map_err(damaged)?;
        start = covered.index + 1;
    }
    let end_index = end_index.min(store.ends().1.next_index());
    while start < end_index {
        let end = end_index.min(start + READ_ENTRIES);
        for entry in store.read(start, end)? {
            let log_id = entry.log_id();
            if let EntryPayload::Normal(payload) = entry.payload {
                listener.commit(log_id.index, log_id.committed_leader_id().term.0, payload.0);
            }
        }
        start = end;
    }
    Ok(())
}
