//! `kagami storage format --restore`: all controllers are lost, and a new quorum begins with the newest metadata among
//! a file of `quorum backup` and the brokers' snapshots.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use cli_support::failure::Failure;
use cli_support::output;
use common::config::Properties;
use common::ids::BrokerId;
use common::metadata::{MetadataImage, snapshot};
use common::process::storage::random_uuid;
use common::words;
use controller::recovery::{Remains, begin_with};
use serde_json::json;

/// No broker accepts a larger snapshot.
const MAX_SNAPSHOT_BYTES: u64 = 1 << 30;

#[derive(Args)]
pub struct Restore {
    /// After all controllers are lost: make this controller the only voter, with the metadata of `quorum backup`.
    #[arg(long, value_name = "FILE", group = "identity")]
    #[arg(conflicts_with_all = ["ignore_formatted", "add_scram", "add_scram_file"])]
    restore: Option<PathBuf>,
    /// With --restore or --rebuild-from, if there are several controllers: the node id of the one that is restored.
    #[arg(long, value_name = "ID", conflicts_with = "cluster_id")]
    pub(super) keep: Option<i32>,
    /// With --restore, for each broker: a copy of metadata.snapshot from its first log directory.
    #[arg(long, value_name = "ID=FILE", value_parser = id_and_file, conflicts_with = "cluster_id")]
    broker: Vec<(BrokerId, PathBuf)>,
    /// With --restore: brokers whose disks are gone too.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "cluster_id")]
    lost_broker: Vec<i32>,
    /// With --restore or --rebuild-from: the controller is formatted but has no metadata, and may be running. Its next
    /// start completes the restore.
    #[arg(long, conflicts_with = "cluster_id")]
    pub(super) at_next_start: bool,
}

pub fn id_and_file(text: &str) -> Result<(BrokerId, PathBuf), &'static str> {
    let parsed = text.split_once('=').and_then(|(id, file)| Some((BrokerId(id.parse().ok()?), file.into())));
    parsed.ok_or("write ID=FILE, for example 1=broker-1.snapshot")
}

fn read(path: &Path) -> Result<MetadataImage, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_SNAPSHOT_BYTES).read_to_end(&mut bytes));
    read.map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))?;
    snapshot::read(&bytes)
        .map_err(|error| Failure::refused(format!("{} is no usable snapshot: {error}", path.display())))
}

/// The snapshots that `--broker` names.
pub fn read_brokers(files: &[(BrokerId, PathBuf)]) -> Result<Vec<(BrokerId, MetadataImage)>, Failure> {
    files.iter().map(|(id, file)| Ok((*id, read(file)?))).collect()
}

impl Restore {
    pub async fn run(self, config: &Properties, dry_run: bool) -> Result<(), Failure> {
        let backup = self.restore.ok_or_else(|| Failure::usage("give --cluster-id or --restore"))?;
        let remains = Remains {
            backup: read(&backup)?,
            brokers: read_brokers(&self.broker)?,
            lost_brokers: self.lost_broker.into_iter().map(BrokerId).collect(),
        };
        let newest = remains.newest().map_err(|error| Failure::refused(error.to_string()))?;
        let image = newest.restored(random_uuid().0.as_u64_pair().1);
        let restored = begin_with(config, &image, self.keep, self.at_next_start, dry_run).await;
        let directory = restored.map_err(|error| Failure::refused(error.to_string()))?;

        let (offset, backup_offset) = (newest.image.offset.0, remains.backup.offset.0);
        match newest.broker {
            Some(id) => {
                println!("Broker {id} knows more than the backup: offset {offset}, not {backup_offset}.")
            }
            None => println!("The backup is the newest file: offset {offset}."),
        }
        println!("What the lost controllers committed after offset {offset} is not known, and is given up.");
        println!(
            "Deleted ACLs, old SCRAM passwords and the keys of unregistered brokers can be valid again."
        );
        println!("Keep the lost controllers down. Sealed secrets need the master keys from before.");
        let topics = newest.image.topics.by_id.len();
        let what = format!(
            "the only voter of cluster {}, with {}",
            newest.cluster_id,
            words::count(topics, "topic")
        );
        let line = match dry_run {
            true => format!("Nothing was written. {} would be {what}.", directory.display()),
            false => {
                let next = output::next("kagami runbook quorum-lost".to_owned());
                let (is, start) = if self.at_next_start { ("will be", "Restart") } else { ("is", "Start") };
                format!(
                    "{} {is} {what}.\n{start} this controller, then add the others: {next}",
                    directory.display()
                )
            }
        };
        let restored = json!({
            "offset": offset, "backup_offset": backup_offset, "broker": newest.broker.map(|id| id.0), "topics": topics,
        });
        output::done(&line, json!({ "cluster_id": newest.cluster_id, "restored": restored }))
    }
}
