//! `kagami quorum backup`: writes the committed metadata to a file.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::target::AnyTarget;
use common::metadata::lineage::History;
use common::metadata::{MetadataImage, codec, snapshot};
use common::words;
use protocol::quorum::BackUpMetadataRequest;
use serde_json::json;

/// No backup is so large.
const MOST_BYTES: u64 = 128 << 20;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami quorum backup --cluster berlin --to berlin.snapshot",
    "kagami quorum backup --bootstrap-controller c1:9093 --to berlin.snapshot",
))]
pub struct BackupArgs {
    /// The file. An older backup is replaced only if the cluster continues its history, and is renamed otherwise.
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
    let old = examine(&to, &image).map_err(|why| {
        Failure::refused(format!(
            "{file} {why}. Nothing was written. Name another file with --to, or move that file away"
        ))
    })?;
    let renamed = |kind: &str| format!("{file}.{kind}-{}", cli_support::identities::random_uuid());
    let damaged_file = matches!(old, Old::Damaged(_)).then(|| renamed("damaged"));
    let other_history_file = matches!(old, Old::OtherHistory { .. }).then(|| renamed("other-history"));
    let kept_as = damaged_file.as_deref().or(other_history_file.as_deref());
    if !dry_run {
        let written = replace(directory, &to, &response.snapshot, kept_as);
        written.map_err(|error| Failure::refused(format!("cannot write {file}: {error}")))?;
    }
    let keeps = if dry_run { "would keep" } else { "has kept" };
    match (old, kept_as) {
        (Old::Damaged(why), Some(name)) => {
            eprintln!(
                "warning: the old {file} cannot be read ({why}). This command {keeps} that file as {name}"
            );
        }
        (Old::OtherHistory { topics }, Some(name)) => eprintln!(
            "warning: the cluster does not continue the history of the old {file}, which has {}. The cluster may have \
             lost its metadata, or have been restored to an earlier time. This command {keeps} that file as {name}",
            words::count(topics, "topic")
        ),
        _ => {}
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
        "damaged_file": damaged_file, "other_history_file": other_history_file,
    });
    output::done(&line, fields)
}

/// What is at the path of the backup. A file that must be kept gets a new name, so that it stops no later backup.
enum Old {
    /// Nothing, or an earlier state of the same metadata log.
    Replaceable,
    Damaged(String),
    /// A cluster that has lost all its disks begins again under the same id, and with higher offsets.
    OtherHistory {
        topics: usize,
    },
}

/// The error tells why the command must leave the file alone.
fn examine(path: &Path, new: &MetadataImage) -> Result<Old, String> {
    let mut bytes = Vec::new();
    let why = match File::open(path).and_then(|file| file.take(MOST_BYTES).read_to_end(&mut bytes)) {
        Ok(0) => return Ok(Old::Replaceable),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Old::Replaceable),
        Err(error) => error.to_string(),
        Ok(_) => match snapshot::read(&bytes) {
            Ok(old) if old.cluster_id == new.cluster_id => {
                return Ok(match new.history(old.offset, old.term) {
                    History::Shared => Old::Replaceable,
                    History::Ahead | History::Other(_) => {
                        Old::OtherHistory { topics: old.topics.by_id.len() }
                    }
                });
            }
            Ok(MetadataImage { cluster_id: Some(id), .. }) => {
                return Err(format!("is a backup of another cluster ({id})"));
            }
            _ => "it is damaged, or a newer version has written it".to_owned(),
        },
    };
    // Damage can hit the first byte too. Then only the name tells a backup from a file that --to names by mistake.
    if bytes.first() == Some(&codec::VERSION) || path.extension().is_some_and(|ending| ending == "snapshot") {
        Ok(Old::Damaged(why))
    } else if bytes.is_empty() {
        Err(format!("cannot be read ({why})"))
    } else {
        Err("exists, and is no backup that this command can read".to_owned())
    }
}

/// Only the owner may read the file: without a master key it holds the keys of SCRAM users in clear.
fn replace(directory: &Path, path: &Path, bytes: &[u8], keep_as: Option<&str>) -> io::Result<()> {
    let temporary = directory.join(format!(".{}.partial", cli_support::identities::random_uuid()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file
        .write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| keep_as.map_or(Ok(()), |name| fs::rename(path, name)))
        .and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    File::open(directory)?.sync_all()
}
