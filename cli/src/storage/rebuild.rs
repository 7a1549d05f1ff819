//! `kagami storage format --rebuild-from`: all nodes are lost, and a new cluster begins with a *restore point*, the
//! backup of one moment in the bucket. The command reads it, previews it, and writes the first controller's metadata.

use std::path::PathBuf;

use broker_tier::store::Store;
use clap::Args;
use cli_backup::rebuild::{Plan, Wanted};
use cli_support::failure::Failure;
use cli_support::first_users::FirstUsers;
use cli_support::output;
use cli_support::point_time::PointTime;
use cli_support::store_name::KeyFile;
use cli_support::store_name::store_in;
use common::config::Properties;
use common::ids::BrokerId;
use common::words::{flag, some_of};
use controller::recovery::begin_with;
use serde_json::json;

use super::restore::Restore;

const OTHER_WAYS: [&str; 2] = ["cluster_id", "restore"];

#[derive(Args)]
#[command(mut_arg("at", |at| at.conflicts_with_all(OTHER_WAYS)))]
#[command(mut_arg(KeyFile::ID, |key| key.conflicts_with_all(OTHER_WAYS)))]
pub struct Rebuild {
    /// After all nodes are lost: make this controller the only voter, with a restore point from this store. That is
    /// an s3:// or az:// URL, a directory, or a broker's properties file. May be repeated: later ones win.
    #[arg(long, value_name = "STORE", group = "identity")]
    #[arg(conflicts_with_all = ["ignore_formatted", "broker", "lost_broker"])]
    rebuild_from: Vec<PathBuf>,
    #[command(flatten)]
    _key_file: KeyFile,
    /// With --rebuild-from, if several clusters have written to the bucket: the owner whose point is taken.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, conflicts_with_all = OTHER_WAYS)]
    owner: Option<String>,
    /// With --rebuild-from: the restore point. The default is the newest one that can be read.
    #[arg(long, value_name = "ID", conflicts_with_all = OTHER_WAYS)]
    point: Option<i64>,
    #[command(flatten)]
    at: PointTime,
    /// With --rebuild-from: the node ids of the new brokers. The default is those of the lost cluster.
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with_all = OTHER_WAYS)]
    brokers: Vec<i32>,
    /// With --rebuild-from: the replication factor of all topics, including the internal ones. By default each topic
    /// keeps its own, and a copy gets that of its source as far as the brokers allow.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..), conflicts_with_all = OTHER_WAYS)]
    replication_factor: Option<i16>,
}

fn refused(error: impl ToString) -> Failure {
    Failure::refused(error.to_string())
}

impl Rebuild {
    pub fn is_asked(&self) -> bool {
        !self.rebuild_from.is_empty()
    }

    pub async fn run(
        self,
        config: &Properties,
        quorum: &Restore,
        users: FirstUsers,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let Rebuild { rebuild_from, mut owner, point, at, brokers, replication_factor, .. } = self;
        let store = Store::open(&store_in(&rebuild_from, "--rebuild-from")?).map_err(refused)?;
        let point = point.or(Box::pin(at.in_store(&store, &mut owner)).await?);
        let brokers = brokers.into_iter().map(BrokerId).collect();
        let wanted = Wanted { owner, point, brokers, replication_factor, may_drop_secrets: false, users };
        let mut plan = Plan::read(&store, config, &wanted).await?;
        plan.estimate_past_retention(&store).await;
        let begun = begin_with(config, &plan.image, quorum.keep, quorum.at_next_start, dry_run).await;
        // A dry run on a machine of the living cluster still shows what the backup has.
        if dry_run || begun.is_ok() {
            println!("{}\n", plan.preview());
        }
        let directory = begun.map_err(|error| refused(error.in_rebuild()))?;
        let (directory, cluster_id) = (directory.display(), &plan.cluster_id);
        let line = if dry_run {
            format!("Nothing was written. {directory} would be the only voter of cluster {cluster_id}.")
        } else {
            let (is, start) = if quorum.at_next_start { ("will be", "Restart") } else { ("is", "Start") };
            format!(
                "{directory} {is} the only voter of cluster {cluster_id}.\n{start} this controller. Then start the \
                 brokers ({}) on empty directories that were formatted with {}.\nAll steps: {}",
                some_of(plan.image.awaited_by_rebuild()),
                flag("--cluster-id", cluster_id),
                output::next("kagami runbook cluster-lost".to_owned())
            )
        };
        output::done(&line, json!({ "cluster_id": cluster_id, "rebuilt": plan.value() }))
    }
}
