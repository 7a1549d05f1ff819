//! The store of a controller that is stopped: what `kagami quorum recover` works on.

mod restore;

use std::io;
use std::path::{Path, PathBuf};

use common::config::{ConfigError, ControllerConfig, Properties};
use common::ids::BrokerId;
use common::metadata::{MetadataImage, snapshot};
use common::network::grpc::{Transport, TransportError};
use common::process::storage::{self, DirectoryLock, MetaProperties, StorageError};
pub use raft_log::VoterId;
use raft_log::recovery::{self, NewerState};
pub use raft_log::recovery::{Plan, Position, RecoveryError, StoppedVoter};
use thiserror::Error;

pub use self::restore::{RestoreError, begin_with};
use crate::control::restore::comparable_end;
pub use crate::control::restore::{Newest, Refusal, Remains};
use crate::quorum::listener::MetadataListener;
use crate::server::{announced_address, configured_voters, voter_id};

#[derive(Debug, Error)]
pub enum StoppedError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the directory is formatted for node {formatted}, node.id is {configured}")]
    NodeId { formatted: i32, configured: i32 },
}

#[derive(Debug, Error)]
pub enum SeparateError {
    #[error(
        "nobody could reach this controller: give quorum.listener a host, or list it in controller.quorum.voters"
    )]
    NoAddress,
    #[error(
        "controller.quorum.voters names other controllers too ({0}), so this is the file of the original and not of a \
         copy. Give the copy a properties file of its own, which names this controller alone"
    )]
    OtherVoters(String),
    #[error(transparent)]
    Quorum(#[from] RecoveryError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A controller's directory that no process uses: this one holds its lock.
#[derive(Debug)]
pub struct StoppedController {
    directory: PathBuf,
    cluster_id: String,
    voter: VoterId,
    /// `controller.quorum.voters`, as far as a properties file was given.
    configured: Vec<(u64, String)>,
    /// Where others will reach this controller, by its properties file.
    address: Option<String>,
    transport: Transport,
    _lock: DirectoryLock,
}

impl StoppedController {
    /// By its properties file.
    pub fn configured(properties: &Properties) -> Result<StoppedController, StoppedError> {
        let (config, _) = ControllerConfig::from_properties(properties)?;
        let meta = storage::load(&config.log_dir)?;
        if meta.node_id != config.node_id.0 {
            return Err(StoppedError::NodeId { formatted: meta.node_id, configured: config.node_id.0 });
        }
        let mut controller = StoppedController::of(&config.log_dir, meta)?;
        controller.configured = configured_voters(&config);
        controller.address = announced_address(&config);
        // The certificate of a copy may name the new cluster already, so the name is not checked here.
        controller.transport = Transport::open(&config.security.quorum, &controller.cluster_id, None)?;
        Ok(controller)
    }

    /// A directory alone, as of another survivor.
    pub fn in_directory(directory: &Path) -> Result<StoppedController, StoppedError> {
        Ok(StoppedController::of(directory, storage::load(directory)?)?)
    }

    fn of(directory: &Path, meta: MetaProperties) -> Result<StoppedController, StorageError> {
        let lock = DirectoryLock::acquire(directory)?;
        let voter = voter_id(&meta);
        Ok(StoppedController {
            directory: directory.to_owned(),
            cluster_id: meta.cluster_id,
            voter,
            configured: Vec::new(),
            address: None,
            transport: Transport::default(),
            _lock: lock,
        })
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Where the only voter of a separated cluster will be. An error: nobody could find it, or the original is there.
    pub async fn separate_address(&self) -> Result<&str, SeparateError> {
        let others = self.configured.iter().filter(|(node_id, _)| *node_id != self.voter.node_id);
        let others: Vec<String> = others.map(|(node_id, address)| format!("{node_id}@{address}")).collect();
        if !others.is_empty() {
            return Err(SeparateError::OtherVoters(others.join(",")));
        }
        let address = self.address.as_deref().ok_or(SeparateError::NoAddress)?;
        recovery::check_address(&self.transport, &self.cluster_id, address).await?;
        Ok(address)
    }

    /// Makes this copy of a controller the only voter of a cluster of its own. Done again it goes on where it ended.
    pub async fn separate(&self, new_cluster_id: &str) -> Result<(), SeparateError> {
        let address = self.separate_address().await?;
        recovery::separate(&self.directory, (&self.cluster_id, new_cluster_id), self.voter, address).await?;
        storage::change_cluster(&self.directory, new_cluster_id)?;
        Ok(())
    }

    pub async fn inspect(&self) -> Result<StoppedVoter, RecoveryError> {
        recovery::inspect(&self.directory, &self.cluster_id, self.voter).await
    }

    /// What stands against the plan; a voter that answers is not lost. Gives the addresses where none was found.
    pub async fn check(&self, plan: &Plan) -> Result<Vec<String>, RecoveryError> {
        let found = self.inspect().await?;
        recovery::check(&found, plan)?;
        recovery::find_living(&self.transport, &self.cluster_id, &found, &self.configured).await
    }

    /// The metadata in this controller's log, to be compared with these snapshots.
    pub async fn metadata(
        &self,
        brokers: &[(BrokerId, MetadataImage)],
    ) -> Result<MetadataImage, RecoveryError> {
        let end_index = comparable_end(&self.inspect().await?, brokers);
        let listener = MetadataListener::new();
        recovery::replay(&self.directory, &self.cluster_id, self.voter, end_index, &*listener).await?;
        if let Some(reason) = listener.failure() {
            return Err(RecoveryError::Io(io::Error::other(reason)));
        }
        let mut image = MetadataImage::clone(&listener.image());
        // The log may end before the record that names the cluster.
        image.cluster_id = Some(self.cluster_id.as_str().into());
        Ok(image)
    }

    /// Makes this one the only voter, as planned. If `newest` is a broker's snapshot, the quorum begins with it.
    pub async fn recover(
        &self,
        plan: &Plan,
        newest: Option<&Newest<'_>>,
        now_ms: i64,
    ) -> Result<StoppedVoter, RecoveryError> {
        self.check(plan).await?;
        let newer = newest.filter(|newest| newest.broker.is_some()).map(|newest| {
            let image = newest.restored(storage::random_uuid().0.as_u64_pair().1);
            NewerState { state: snapshot::write(&image), term: image.term.0 }
        });
        recovery::recover(&self.directory, &self.cluster_id, self.voter, plan, newer, now_ms).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_original_is_not_separated_by_its_own_file() {
        let root = tempfile::tempdir().expect("directory");
        let directory = root.path().join("data");
        storage::format(std::slice::from_ref(&directory), "MkU3OEVBNTcwNTJENDM2Qg", 101, false)
            .expect("formatted");
        let configured = |voters: &str| {
            let text = format!(
                "node.id=101\nlisteners=CONTROLLER://127.0.0.1:0\nquorum.listener=127.0.0.1:0\nlog.dirs={}\n\
                 controller.quorum.voters={voters}\n",
                directory.display()
            );
            StoppedController::configured(&Properties::parse(&text).expect("properties")).expect("stopped")
        };
        let refused =
            configured("101@127.0.0.1:1,102@127.0.0.1:2").separate_address().await.map(str::to_owned);
        assert!(matches!(refused, Err(SeparateError::OtherVoters(others)) if others == "102@127.0.0.1:2"));
        assert_eq!(configured("101@127.0.0.1:1").separate_address().await.expect("a copy"), "127.0.0.1:1");
    }
}
