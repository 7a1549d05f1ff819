//! `kagami dev`: a cluster of one controller and one broker in this process, for trying things out.

mod isolation;
mod private;

use std::path::{Path, PathBuf};

use broker_tier::store::Store;
use clap::Args;
use cli_backup::embedded::{Ports, Setup};
use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::point_time::PointTime;
use cli_support::store_name::store_in;
use cli_support::{interrupt, output};
use common::config::remote_store::StoreConfig;
use common::config::witness_store;
use common::process::daemon::SHUTDOWN_DEADLINE;
use common::process::properties_file;

#[derive(Args)]
#[command(after_help = examples!("kagami dev", "kagami dev --from broker.properties --port 19092 --directory data"))]
#[command(mut_arg("at", |at| at.requires("from")))]
#[command(mut_arg(cli_support::store_name::KeyFile::ID, |key| key.requires("from")))]
pub struct DevCommand {
    /// Where to keep the data; removed afterwards when absent.
    #[arg(long, value_name = "DIRECTORY")]
    directory: Option<PathBuf>,
    /// The broker's port; the controller's are the two above it.
    #[arg(long, default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=65_533))]
    port: u16,
    /// For a container: the broker listens on 0.0.0.0, without authentication. It still advertises 127.0.0.1.
    #[arg(long)]
    all_interfaces: bool,
    /// A config for both the broker and the controller; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// For automatic failover: take the keys witness.store.* from this file, and ignore its other keys.
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    witness: Option<PathBuf>,
    /// Serve a restore point from this store, and change nothing there. That is an s3:// or az:// URL, a directory, or
    /// a broker's properties file. May be repeated.
    #[arg(long, value_name = "STORE")]
    from: Vec<PathBuf>,
    #[command(flatten)]
    _key_file: cli_support::store_name::KeyFile,
    /// With --from, if several clusters have written to the bucket: the owner whose points count.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, requires = "from")]
    owner: Option<String>,
    /// With --from: this restore point, and not the newest.
    #[arg(long, value_name = "ID", requires = "from")]
    point: Option<i64>,
    #[command(flatten)]
    at: PointTime,
    /// With --from: ask for no password, so that each user of this machine can read the backup.
    #[arg(long, requires = "from")]
    open: bool,
}

pub async fn run(command: DevCommand) -> Result<(), Failure> {
    let temporary;
    let directory = match &command.directory {
        Some(directory) => directory.clone(),
        None => {
            temporary = tempfile::TempDir::with_prefix("kagami-dev-")
                .map_err(|error| cli_backup::embedded::unusable_directory(&std::env::temp_dir(), error))?;
            temporary.path().to_path_buf()
        }
    };
    let ports = Ports::beginning_at(command.port);
    let mut settings = command.witness.as_deref().map(witness_keys).transpose()?.unwrap_or_default();
    settings.extend(key_values(&command.overrides)?);
    let mut setup = Setup::new(&directory, ports, &settings)?;
    if command.all_interfaces {
        setup.listen_on_all_interfaces();
        eprintln!(
            "warning: whoever reaches port {0} can read and change everything. \
             Publish it only on loopback: -p 127.0.0.1:{0}:{0}",
            ports.broker
        );
    }
    let (store, point) = Box::pin(open_backup(&command, &setup, &directory)).await?.unzip();
    let is_private = store.is_some() && !command.open && !command.all_interfaces;
    let client_file =
        is_private.then(|| private::require_password(&mut setup, &directory, ports)).transpose()?;
    let cluster = Box::pin(setup.start(store)).await?;
    println!("broker      {}", cluster.bootstrap);
    println!("controller  {}", cluster.bootstrap_controller);
    println!("cluster id  {}", cluster.cluster_id);
    println!("data        {}", directory.display());
    if let Some(file) = &client_file {
        println!("client file {} (for kcat -F, and for --command-config)", file.display());
    }
    println!("Ctrl-C ends it.");
    if output::is_json() {
        output::print_json(&serde_json::json!({
            "broker": cluster.bootstrap, "controller": cluster.bootstrap_controller,
            "cluster_id": cluster.cluster_id, "directory": directory.to_string_lossy(), "point": point,
            "client_file": client_file.as_deref().map(Path::to_string_lossy),
        }))?;
    }
    let ended = tokio::select! {
        signalled = wait_for_signal() => signalled,
        why = cluster.failed() => Err(Failure::refused(why)),
    };
    // After a failure, one node may wait in vain for the other node.
    if tokio::time::timeout(SHUTDOWN_DEADLINE, Box::pin(cluster.shutdown())).await.is_err() {
        eprintln!("warning: the shutdown took longer than {SHUTDOWN_DEADLINE:?}, and was cut short");
    }
    ended
}

/// The keys come from a file, because `--override` takes no secret.
fn witness_keys(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let file = properties_file::load(path).map_err(|error| Failure::usage(format!("--witness: {error}")))?;
    if file.get(witness_store::URL).is_none_or(|url| url.trim().is_empty()) {
        return Err(Failure::usage(format!(
            "--witness: {} does not set {}",
            path.display(),
            witness_store::URL
        )));
    }
    let keys = file.iter().filter(|(key, _)| key.starts_with("witness.store."));
    Ok(keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Fills the directory from a restore point. Gives the store, which refuses all writes, and the point's id.
async fn open_backup(
    command: &DevCommand,
    setup: &Setup,
    directory: &Path,
) -> Result<Option<(StoreConfig, i64)>, Failure> {
    if command.from.is_empty() {
        return Ok(None);
    }
    let store = store_in(&command.from, "--from")?;
    let opened = Store::open(&store).map_err(|error| Failure::refused(format!("object store: {error}")))?;
    let mut owner = command.owner.clone();
    let point = command.point.or(Box::pin(command.at.in_store(&opened, &mut owner)).await?);
    let mut plan = setup.plan_rebuild(&store, owner, point).await?;
    private::close_directory(directory)?;
    println!("{}\n", plan.content_preview());
    println!(
        "All topics are writable. What you write stays on this machine, and the bucket does not change.\n"
    );
    let point = plan.point_id;
    plan.image = isolation::isolated(plan.image);
    setup.rebuild(plan).await?;
    Ok(Some((store, point)))
}

async fn wait_for_signal() -> Result<(), Failure> {
    let mut terminate = interrupt::take_over_sigterm()?;
    let mut interrupts = interrupt::take_over();
    tokio::select! {
        () = interrupts.pressed() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}
