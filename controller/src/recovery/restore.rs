//! `kagami storage format --restore` and `--rebuild-from`: an unformatted controller becomes the only voter of a
//! cluster that has lost all its controllers.

use std::path::PathBuf;

use common::config::{ConfigError, ControllerConfig, Properties};
use common::metadata::{MetadataImage, snapshot};
use common::network::grpc::{Transport, TransportError};
use common::process::storage::{self, DirectoryLock, MetaProperties, StorageError};
use raft_log::recovery::{self, Beginning, RecoveryError};
use thiserror::Error;

use crate::server::{announced_address, configured_voters, voter_id};

#[derive(Debug, Error)]
pub enum RestoreError {
    #[error("--restore needs the properties file of a controller: {0}")]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Quorum(#[from] RecoveryError),
    #[error(
        "{} is formatted already. If a restore has made that directory, start the controller. If the directory has \
         survived, use `kagami quorum recover`. If it is new and has no metadata, add --at-next-start. Otherwise move \
         the directory away",
        .0.display()
    )]
    Formatted(PathBuf),
    #[error("list this controller in controller.quorum.voters, so that the other nodes can reach it")]
    NoAddress,
    #[error(
        "controller.quorum.voters names several controllers, and only one controller may be restored. If that is \
         this controller, add `--keep {0}`. Format the others with --cluster-id"
    )]
    NotChosen(i32),
    #[error(
        "this is controller {own}, and --keep names controller {keep}. Only one controller may be restored: format \
         this controller with --cluster-id, then run `kagami quorum add`"
    )]
    AnotherChosen { own: i32, keep: i32 },
}

impl RestoreError {
    /// Without advice that names `--restore`.
    pub fn in_rebuild(&self) -> String {
        match self {
            RestoreError::Quorum(RecoveryError::HasLog { voter, address }) => format!(
                "controller {voter} answers at {address} and has a metadata log, so that cluster is not lost. For a \
                 rehearsal, give controller.quorum.voters other addresses. To repeat a rebuild, first stop all nodes"
            ),
            other => other.to_string(),
        }
    }
}

/// Gives the controller's directory. A dry run makes the same checks and writes nothing. `keep` is the node id of
/// the controller that the operator wants to restore. With `at_next_start`, its directory may be formatted and in use.
pub async fn begin_with(
    properties: &Properties,
    image: &MetadataImage,
    keep: Option<i32>,
    at_next_start: bool,
    dry_run: bool,
) -> Result<PathBuf, RestoreError> {
    let (config, _) = ControllerConfig::from_properties(properties)?;
    // Two restored controllers found two quorums, and the brokers of the quorum that loses stop. No controller runs
    // yet that could be asked. So the same command line must work on one host only.
    let own = config.node_id.0;
    match keep {
        Some(keep) if keep != own => return Err(RestoreError::AnotherChosen { own, keep }),
        None if config.controller_quorum_voters.len() > 1 => return Err(RestoreError::NotChosen(own)),
        _ => {}
    }
    let (directory, cluster_id) = (config.log_dir.clone(), image.cluster_id.as_deref().unwrap_or_default());
    let formatted = match storage::load(&directory) {
        Err(StorageError::NotFormatted(_)) => None,
        Err(error) => return Err(error.into()),
        Ok(meta) if at_next_start => Some(meta),
        Ok(_) => return Err(RestoreError::Formatted(directory)),
    };
    let address = announced_address(&config).ok_or(RestoreError::NoAddress)?;
    let transport = Transport::open(&config.security.quorum, cluster_id, None)?;
    let mut voters = configured_voters(&config);
    if let Some(meta) = formatted {
        meta.check(&directory, cluster_id, own)?;
        voters.push((voter_id(&meta).node_id, address.clone()));
        recovery::check_no_log(&transport, cluster_id, &voters).await?;
        if !dry_run {
            recovery::prepare(&directory, beginning(image, &meta, address)).await?;
        }
        return Ok(directory);
    }
    recovery::check_all_lost(&transport, &directory, cluster_id, &voters).await?;
    if dry_run {
        return Ok(directory);
    }
    storage::create_dir_durably(&directory)?;
    let _lock = DirectoryLock::acquire(&directory)?;
    let (cluster_id, directory_id) = (cluster_id.to_owned(), storage::random_uuid());
    let meta = MetaProperties { cluster_id, node_id: own, directory_id };
    recovery::restore(&directory, beginning(image, &meta, address)).await?;
    // Last: a formatted directory without a store would found an empty cluster.
    storage::write(&directory, &meta)?;
    Ok(directory)
}

fn beginning(image: &MetadataImage, meta: &MetaProperties, address: String) -> Beginning {
    let (voter, state, term) = (voter_id(meta), snapshot::write(image), image.term.0);
    Beginning { cluster_id: meta.cluster_id.clone(), voter, address, state, term }
}
