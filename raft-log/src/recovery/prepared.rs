//! `kagami storage format --restore --at-next-start`: the restored store waits beside the empty store of a controller
//! that may be running. The next start of that controller puts it in place (ADR 98).

use std::fs;
use std::io;
use std::path::Path;

use futures::future::BoxFuture;
use tokio::task::spawn_blocking;

use super::{Beginning, RecoveryError, check_no_log, restore};
use crate::config::{Identity, RaftLogConfig, quorum_directory};
use crate::error::OpenError;
use crate::store::Store;
use crate::store::disk::sync_directory;
use crate::unknown_data;

// With the dot, `unknown_data` passes over these folders.
const UNFINISHED: &str = ".restoring";
const PREPARED: &str = ".restored";

/// Replaces a restore that was prepared earlier.
pub fn prepare(data_dir: &Path, beginning: Beginning) -> BoxFuture<'_, Result<(), RecoveryError>> {
    Box::pin(async move {
        let (unfinished, prepared) = (data_dir.join(UNFINISHED), data_dir.join(PREPARED));
        remove(&unfinished)?;
        // Half a removal must not look like a prepared restore.
        if prepared.exists() {
            fs::rename(&prepared, &unfinished)?;
            remove(&unfinished)?;
        }
        fs::create_dir(&unfinished)?;
        restore(&unfinished, beginning).await?;
        fs::rename(&unfinished, &prepared)?;
        Ok(sync_directory(data_dir)?)
    })
}

/// Whether a restore waits for the next start.
pub fn is_prepared(data_dir: &Path) -> bool {
    quorum_directory(&data_dir.join(PREPARED)).exists()
}

/// Before the store is opened. Much time may have passed since the command, so its checks are made again.
pub(crate) async fn adopt_prepared(config: &RaftLogConfig) -> Result<(), OpenError> {
    if !is_prepared(&config.data_dir) {
        return Ok(());
    }
    let mut others = config.voters.clone();
    others.retain(|(node_id, _)| *node_id != config.voter.node_id);
    let of_others = check_no_log(&config.transport, &config.cluster_id, &others).await;
    let refusal = of_others.err().map(|error| error.to_string());
    let data_dir = config.data_dir.clone();
    let identity = Identity { cluster_id: config.cluster_id.clone(), voter: config.voter };
    let settled = spawn_blocking(move || settle(&data_dir, &identity, refusal)).await;
    settled.map_err(|error| OpenError::Consensus(error.to_string()))?
}

fn settle(data_dir: &Path, identity: &Identity, mut refusal: Option<String>) -> Result<(), OpenError> {
    let failed = |source| OpenError::Io { path: data_dir.join(PREPARED), source };
    let quorum = quorum_directory(data_dir);
    if quorum.exists() {
        let store = Store::open(&quorum, identity)?;
        if store.has_log() {
            refusal = Some("this controller has a metadata log".to_owned());
        }
        store.close();
    }
    match refusal {
        Some(reason) => tracing::warn!(reason, "the prepared restore is discarded"),
        None => {
            unknown_data::refuse(data_dir)?;
            put_in_place(data_dir).map_err(failed)?;
            tracing::info!("this controller begins with the restored metadata");
        }
    }
    discard(data_dir).map_err(failed)
}

/// After a crash between the two steps, the next start makes the second step.
fn put_in_place(data_dir: &Path) -> io::Result<()> {
    let (quorum, prepared) = (quorum_directory(data_dir), data_dir.join(PREPARED));
    if quorum.exists() {
        fs::rename(&quorum, prepared.join("empty"))?;
    }
    fs::rename(quorum_directory(&prepared), &quorum)?;
    sync_directory(&prepared)?;
    sync_directory(data_dir)
}

fn discard(data_dir: &Path) -> io::Result<()> {
    let unfinished = data_dir.join(UNFINISHED);
    remove(&unfinished)?;
    fs::rename(data_dir.join(PREPARED), &unfinished)?;
    sync_directory(data_dir)?;
    remove(&unfinished)
}

fn remove(folder: &Path) -> io::Result<()> {
    if folder.exists() { fs::remove_dir_all(folder) } else { Ok(()) }
}
