//! `kagami storage separate`: gives a clone of a cluster's disks its own cluster id, one stopped node at a time.

use broker_metadata::separation::StoppedBroker;
use cli_support::failure::Failure;
use common::config::Properties;
use controller::recovery::StoppedController;

const NOT_DONE: &str = "Nothing was written; repeat the command with --confirm.";

pub async fn run(config: &Properties, cluster_id: &str, confirm: bool) -> Result<(), Failure> {
    common::process::storage::check_cluster_id(cluster_id).map_err(refused)?;
    match config.get("quorum.listener") {
        Some(_) => separate_controller(config, cluster_id, confirm).await,
        None => separate_broker(config, cluster_id, confirm),
    }
}

fn refused(error: impl std::fmt::Display) -> Failure {
    Failure::refused(error.to_string())
}

async fn separate_controller(config: &Properties, cluster_id: &str, confirm: bool) -> Result<(), Failure> {
    let controller = StoppedController::configured(config).map_err(refused)?;
    let (old, directory) = (controller.cluster_id(), controller.directory().display());
    if old == cluster_id {
        println!("{directory} belongs to cluster {cluster_id} already.");
        return Ok(());
    }
    let found = controller.inspect().await.map_err(refused)?;
    let address = controller.separate_address().await.map_err(refused)?;
    let voters: Vec<_> =
        found.voters.iter().map(|(id, address)| format!("{}@{address}", id.node_id)).collect();
    println!("{directory}: cluster {old} becomes {cluster_id}");
    println!("voters {} become {}@{address}", voters.join(","), found.voter.node_id);
    if !confirm {
        println!("{NOT_DONE}");
        return Ok(());
    }
    controller.separate(cluster_id).await.map_err(refused)?;
    println!(
        "Done. Separate the brokers, start this controller, then them. Other controllers of the new cluster begin \
         with new directories (`kagami storage format`) and are added with `kagami quorum add`."
    );
    Ok(())
}

fn separate_broker(config: &Properties, cluster_id: &str, confirm: bool) -> Result<(), Failure> {
    let broker = StoppedBroker::configured(config).map_err(refused)?;
    for (directory, old) in &broker.directories {
        match old == cluster_id {
            true => println!("{} belongs to cluster {cluster_id} already.", directory.display()),
            false => println!("{}: cluster {old} becomes {cluster_id}", directory.display()),
        }
    }
    if !confirm {
        println!("{NOT_DONE}");
        return Ok(());
    }
    broker.separate(cluster_id).map_err(refused)?;
    println!("Done. The records of broker {} stay as they are.", broker.broker_id);
    Ok(())
}
