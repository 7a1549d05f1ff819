//! `kagami quorum backup`: writes the committed metadata to a file.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use common::metadata::{codec, snapshot};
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
    let damage = examine(&to, cluster_id).map_err(|why| {
        Failure::refused(format!(
            "{file} {why}. Nothing was written. Name another file with --to, or move that file away"
        ))
    })?;
    let kept_as = damage.is_some().then(|| format!("{file}.damaged-{}", crate::storage::random_uuid()));
    if !dry_run {
        let written = replace(directory, &to, &response.snapshot, kept_as.as_deref());
        written.map_err(|error| Failure::refused(format!("cannot write {file}: {error}")))?;
    }
    if let (Some(why), Some(name)) = (damage, &kept_as) {
        let keeps = if dry_run { "would keep" } else { "has kept" };
        eprintln!("warning: the old {file} cannot be read ({why}). This command {keeps} that file as {name}");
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
        "damaged_file": kept_as,
    });
    output::done(&line, fields)
}

/// The backup may replace an empty file, and a snapshot of the same cluster. `Some`: why the file counts as a damaged
/// backup, which must not stop all later backups. The error tells why the command must leave the file alone.
fn examine(path: &Path, cluster_id: &str) -> Result<Option<String>, String> {
    let mut bytes = Vec::new();
    let why = match File::open(path).and_then(|file| file.take(MOST_BYTES).read_to_end(&mut bytes)) {
        Ok(0) => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => error.to_string(),
        Ok(_) => match snapshot::read(&bytes).map(|image| image.cluster_id) {
            Ok(Some(id)) if *id == *cluster_id => return Ok(None),
            Ok(Some(id)) => return Err(format!("is a backup of another cluster ({id})")),
            Ok(None) | Err(_) => "it is damaged, or a newer version has written it".to_owned(),
        },
    };
    // Damage can hit the first byte too. Then only the name tells a backup from a file that --to names by mistake.
    if bytes.first() == Some(&codec::VERSION) || path.extension().is_some_and(|ending| ending == "snapshot") {
        Ok(Some(why))
    } else if bytes.is_empty() {
        Err(format!("cannot be read ({why})"))
    } else {
        Err("exists, and is no backup that this command can read".to_owned())
    }
}

/// Only the owner may read the file: without a master key it holds the keys of SCRAM users in clear.
fn replace(directory: &Path, path: &Path, bytes: &[u8], keep_as: Option<&str>) -> io::Result<()> {
    let temporary = directory.join(format!(".{}.partial", crate::storage::random_uuid()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file
        .write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| keep_as.map_or(Ok(()), |name| fs::rename(path, name)))
        .and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    File::open(directory)?.sync_all()
}
