//! `kagami quorum recover`: after the majority of the controllers is lost, makes one stopped survivor the only voter.
//! That can give up committed metadata, so the operator must name all voters, and add `--confirm`.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use cli_support::failure::Failure;
use cli_support::output;
use common::ids::{BrokerId, DirectoryId};
use common::process::node_files::NodeFiles;
use controller::recovery::{Newest, Plan, Position, Remains, StoppedController, StoppedVoter, VoterId};
use serde_json::json;

use crate::storage::restore::{id_and_file, read_brokers};

const WITHOUT_SNAPSHOTS: &str = "\
Warning: no snapshot of a broker was given, so the recovery keeps only what this controller knows.
  If this controller has missed a switchover or a failover, the cluster forgets it, and both sites can accept writes.
  To prevent that, copy metadata.snapshot from the first log directory of each broker, and add --broker ID=FILE.";

#[derive(Args)]
#[command(after_help = examples!(
    "kagami quorum recover --config controller.properties --keep 101 --lost 102,103 --dry-run",
    "kagami quorum recover --config controller.properties --keep 101 --lost 102,103 --confirm",
))]
pub struct RecoverArgs {
    #[command(flatten)]
    files: NodeFiles,
    /// The voter that is kept: this controller.
    #[arg(long, value_name = "ID")]
    keep: Option<u64>,
    /// The voters that are lost for good.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', requires = "keep")]
    lost: Vec<u64>,
    /// Another survivor, which must not have newer metadata. Give its directory (of a stopped controller, or a copy),
    /// or the value that this command printed on its machine. It leaves the quorum too.
    #[arg(long, value_name = "ID@TERM:END|DIRECTORY", requires = "keep")]
    survivor: Vec<String>,
    /// For each broker: a copy of metadata.snapshot from its first log directory. The recovery keeps the newest
    /// metadata. Without these files, it can forget a switchover or a failover.
    #[arg(long, value_name = "ID=FILE", value_parser = id_and_file, requires = "keep")]
    broker: Vec<(BrokerId, PathBuf)>,
    /// With --broker: brokers whose disks are gone too.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', requires = "keep")]
    lost_broker: Vec<i32>,
    /// Make the change. It cannot be undone.
    #[arg(long, requires = "keep")]
    confirm: bool,
    /// Write nothing, also with --confirm.
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(arguments: RecoverArgs) -> Result<(), Failure> {
    let properties = crate::storage::load(&arguments.files)?;
    let controller = StoppedController::configured(&properties).map_err(refused)?;
    let found = controller.inspect().await.map_err(refused)?;
    let Some(keep) = arguments.keep else {
        return show(&arguments, controller.cluster_id(), &found, "nothing was written");
    };
    let mut survivors = Vec::new();
    for named in &arguments.survivor {
        survivors.push(position(named, controller.cluster_id()).await?);
    }
    let plan = Plan { keep, lost: arguments.lost.iter().copied().collect(), survivors };
    let missing = controller.check(&plan).await.map_err(refused)?;
    let remains = remains(&arguments, &controller).await?;
    let newest = remains.as_ref().map(choose).transpose()?;
    if arguments.broker.is_empty() {
        eprintln!("{WITHOUT_SNAPSHOTS}");
    }
    if !arguments.confirm || arguments.dry_run {
        for address in missing {
            eprintln!("Not found: {address}");
        }
        let done = "nothing was written; with --confirm this controller would be the only voter";
        return show(&arguments, controller.cluster_id(), &found, done);
    }
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
    let now_ms = i64::try_from(now_ms).unwrap_or(i64::MAX);
    let after = controller.recover(&plan, newest.as_ref(), now_ms).await.map_err(refused)?;
    let done = format!("recovered (recovery {}): this controller is the only voter", after.recovery);
    show(&arguments, controller.cluster_id(), &found, &done)
}

fn refused(error: impl std::fmt::Display) -> Failure {
    Failure::refused(error.to_string())
}

/// The metadata of this controller and of the brokers. `None`: the command line names no broker.
async fn remains(
    arguments: &RecoverArgs,
    controller: &StoppedController,
) -> Result<Option<Remains>, Failure> {
    if arguments.broker.is_empty() && arguments.lost_broker.is_empty() {
        return Ok(None);
    }
    let brokers = read_brokers(&arguments.broker)?;
    let backup = controller.metadata(&brokers).await.map_err(refused)?;
    let lost_brokers = arguments.lost_broker.iter().copied().map(BrokerId).collect();
    Ok(Some(Remains { backup, brokers, lost_brokers }))
}

/// Finds the newest metadata, and says whose it is.
fn choose(remains: &Remains) -> Result<Newest<'_>, Failure> {
    let newest = remains.newest_in_recovery().map_err(refused)?;
    let (offset, own) = (newest.image.offset.0, remains.backup.offset.0);
    match newest.broker {
        Some(id) => println!(
            "The recovery uses the snapshot of broker {id}, which is newer than this controller's metadata: offset \
             {offset}, not {own}."
        ),
        None => println!("No given snapshot is newer than this controller's metadata: offset {offset}."),
    }
    let broker = newest.broker.map(|id| id.0);
    output::fields(json!({ "newest": { "offset": offset, "controller_offset": own, "broker": broker } }));
    Ok(newest)
}

/// How far another survivor reaches: as it was shown, or as its directory says.
async fn position(named: &str, cluster_id: &str) -> Result<Position, Failure> {
    if let Ok(position) = named.parse() {
        return Ok(position);
    }
    let within = |error: &dyn std::fmt::Display| Failure::refused(format!("--survivor {named}: {error}"));
    if !Path::new(named).exists() {
        return Err(Failure::usage(format!(
            "--survivor {named}: there is no such directory, and it is no position ID@TERM:END"
        )));
    }
    let other = StoppedController::in_directory(Path::new(named)).map_err(|error| within(&error))?;
    if other.cluster_id() != cluster_id {
        return Err(within(&format!("it belongs to cluster {}", other.cluster_id())));
    }
    Ok(other.inspect().await.map_err(|error| within(&error))?.position)
}

fn show(arguments: &RecoverArgs, cluster_id: &str, found: &StoppedVoter, done: &str) -> Result<(), Failure> {
    let fate = |node_id: u64| match arguments.keep {
        Some(keep) if keep == node_id => "kept",
        Some(_) if arguments.lost.contains(&node_id) => "lost",
        Some(_) => "survives, given up",
        None => "-",
    };
    let StoppedVoter { voter, position, .. } = found;
    let voters: Vec<_> = found
        .voters
        .iter()
        .map(|(id, address)| {
            json!({
                "node": id.node_id,
                "directory_id": DirectoryId(id.directory_id).to_string(),
                "address": address,
                "fate": fate(id.node_id),
            })
        })
        .collect();
    output::fields(json!({
        "cluster_id": cluster_id,
        "node": voter.node_id,
        "directory_id": DirectoryId(voter.directory_id).to_string(),
        "position": position.to_string(),
        "last_term": position.last_term,
        "log_end_offset": position.end_index,
        "committed_end_offset": found.committed_end_index,
        "term": found.term,
        "recovery": found.recovery,
        "given_up": found.given_up,
        "voters": voters,
        "done": done,
    }));
    println!(
        "Controller {} of cluster {cluster_id}, directory {}",
        voter.node_id,
        DirectoryId(voter.directory_id)
    );
    println!(
        "Log end {}, of term {}; known to be committed below {}; voted last in term {}",
        position.end_index, position.last_term, found.committed_end_index, found.term
    );
    if found.given_up > 0 {
        println!("Given up by recovery {}: it counts only if nothing is left of that", found.given_up);
    }
    println!("For the recovery of another survivor: --survivor {position}");
    let row = |(id, address): &(VoterId, String)| {
        let directory = DirectoryId(id.directory_id).to_string();
        vec![id.node_id.to_string(), directory, address.clone(), fate(id.node_id).to_owned()]
    };
    output::print_table(
        &["voter", "directory-id", "address", "fate"],
        found.voters.iter().map(row).collect(),
    );
    println!("{done}");
    Ok(())
}
