//! `kagami quorum backup`: writes the committed metadata to a file.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use common::metadata::snapshot;
use protocol::quorum::BackUpMetadataRequest;
use serde_json::json;

use crate::failure::Failure;
use crate::target::AnyTarget;
use crate::{output, words};

/// No backup is so large.
const MOST_BYTES: u64 = 128 << 20;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami quorum backup --cluster berlin --to berlin.snapshot",
    "kagami quorum backup --bootstrap-controller c1:9093 --to berlin.snapshot",
))]
pub struct BackupArgs {
    /// The file. An older file stays until the new file is complete.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Fetch and check the backup, and write nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: AnyTarget,
}

pub async fn run(BackupArgs { to, dry_run, target }: BackupArgs) -> Result<(), Failure> {
    let file = to.display().to_string();
    let directory = to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // The rename would replace a link or a device.
    if !directory.is_dir() || fs::symlink_metadata(&to).is_ok_and(|found| !found.is_file()) {
        return Err(Failure::usage(format!("--to {file}: name an ordinary file in a directory that exists")));
    }
    let mut session = target.session()?;
    let timeout_ms = i32::try_from(session.time_left().as_millis()).unwrap_or(i32::MAX);
    let response = session.call(BackUpMetadataRequest { timeout_ms }).await?;
    Failure::check("backup", response.error_code, response.error_message.as_deref())?;
    let image = snapshot::read(&response.snapshot).map_err(|error| {
        Failure::refused(format!("cannot check the backup ({error}). Use a command of the cluster's version"))
    })?;
    let cluster_id = image.cluster_id.as_deref().ok_or_else(|| Failure::not_told("the cluster id"))?;
    if let Some(why) = obstacle(&to, cluster_id) {
        return Err(Failure::refused(format!(
            "{file} {why}. Nothing was written. Name another file with --to, or move that file away"
        )));
    }
    if !dry_run {
        let written = replace(directory, &to, &response.snapshot);
        written.map_err(|error| Failure::refused(format!("cannot write {file}: {error}")))?;
    }
    let (topics, size) = (image.topics.by_id.len(), response.snapshot.len() as u64);
    let line = format!(
        "{file} {} the metadata of cluster {cluster_id} up to offset {}: {}, {}.",
        if dry_run { "would hold" } else { "holds" },
        image.offset,
        words::count(topics, "topic"),
        words::bytes(size),
    );
    let fields = json!({
        "file": file, "cluster_id": cluster_id, "offset": image.offset.0, "topics": topics, "size_bytes": size,
    });
    output::done(&line, fields)
}

/// Why the backup must not replace the file. It may replace an empty file, and a snapshot of the same cluster.
fn obstacle(path: &Path, cluster_id: &str) -> Option<String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MOST_BYTES).read_to_end(&mut bytes)) {
        Ok(0) => None,
        Ok(_) => match snapshot::read(&bytes).ok().and_then(|image| image.cluster_id) {
            Some(id) => (*id != *cluster_id).then(|| format!("is a backup of another cluster ({id})")),
            None => Some("exists, and is no backup that this command can read".to_owned()),
        },
        Err(error) => (error.kind() != io::ErrorKind::NotFound).then(|| format!("cannot be read ({error})")),
    }
}

/// Only the owner may read the file: without a master key it holds the keys of SCRAM users in clear.
fn replace(directory: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!(".{}.partial", crate::storage::random_uuid()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written =
        file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    File::open(directory)?.sync_all()
}
