//! `kagami storage format --rebuild-from`: all nodes are lost, and a new cluster begins with a *restore point*, the
//! backup of one moment in the bucket. The command reads it, previews it, and writes the first controller's metadata.
//! The broker's `tier::points::rebuild` and the controller's `control::rebuild` explain the two parts of the work.

mod preview;

use std::collections::BTreeMap;
use std::path::PathBuf;

use broker::tier::past_retention;
use broker::tier::points::rebuild::losses::{Losses, leave_out_lost};
use broker::tier::points::rebuild::{FoundPoint, defaults, find, whole_point};
use broker::tier::store::Store;
use clap::Args;
use common::config::remote_store::StoreConfig;
use common::config::{ControllerConfig, Properties};
use common::ids::{BrokerId, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::RestorePoint;
use common::process::clock::{Clock, SystemClock};
use common::process::{properties_file, storage};
use common::security::sealing;
use common::words::{count, flag, number, some_of};
use controller::control::rebuild::{Layout, NewSecrets, SavedCluster, first_image};
use controller::recovery::begin_with;
use serde_json::json;

use self::preview::Preview;
pub use self::preview::shortfalls;
use super::first_users::FirstUsers;
use super::restore::Restore;
use crate::failure::Failure;
use crate::point_time::PointTime;
use crate::terminal::Progress;
use crate::{output, store_name};

const OTHER_WAYS: [&str; 2] = ["cluster_id", "restore"];

#[derive(Args)]
#[command(mut_arg("at", |at| at.conflicts_with_all(OTHER_WAYS)))]
#[command(mut_arg(store_name::KeyFile::ID, |key| key.conflicts_with_all(OTHER_WAYS)))]
pub struct Rebuild {
    /// After all nodes are lost: make this controller the only voter, with a restore point from this store. That is
    /// an s3:// or az:// URL, a directory, or a broker's properties file. May be repeated: later ones win.
    #[arg(long, value_name = "STORE", group = "identity")]
    #[arg(conflicts_with_all = ["ignore_formatted", "broker", "lost_broker"])]
    rebuild_from: Vec<PathBuf>,
    #[command(flatten)]
    _key_file: store_name::KeyFile,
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

#[derive(Default)]
pub struct Wanted {
    pub owner: Option<String>,
    pub point: Option<i64>,
    pub brokers: Vec<BrokerId>,
    pub replication_factor: Option<i16>,
    /// Also without a new user.
    pub may_drop_secrets: bool,
    pub users: FirstUsers,
}

/// A rebuild of which nothing is written yet.
pub struct Plan {
    pub cluster_id: String,
    pub image: MetadataImage,
    pub point_id: i64,
    pub time_ms: i64,
    /// These two are from the new controller's file.
    backs_up_compacted: bool,
    tiers_new_topics: bool,
    preview: Preview,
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
        // `kagami dev --from` lifts the retention, so only a rebuild needs this estimate.
        let (snapshot, now_ms) = (&plan.preview.found.snapshot, SystemClock::new().now_ms());
        let estimate = Box::pin(past_retention::in_point(&store, snapshot, now_ms)).await;
        plan.preview.past_retention = estimate;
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

/// The store that these URLs, directories or files name, for reading only. `flag` has given the names.
pub fn store_in(names: &[PathBuf], flag: &str) -> Result<StoreConfig, Failure> {
    let mut properties = store_name::properties(names, flag)?;
    if let Some(warning) = common::process::cgroup::memory_limit().fit(&mut properties) {
        eprintln!("warning: {warning}");
    }
    StoreConfig::for_reading(&properties).map_err(|error| refused(format!("{flag}: {error}")))
}

/// How long the brokers with these files keep restore points.
pub fn window_in(files: &[PathBuf]) -> i64 {
    const WINDOW: &str = "remote.log.restore.window.ms";
    const DEFAULT_WINDOW_MS: i64 = 3 * 24 * 3_600_000;
    let load = |path: &PathBuf| store_name::look_at(path, properties_file::load).ok()?.ok();
    let window = |path| load(path)?.get(WINDOW)?.trim().parse::<i64>().ok();
    files.iter().rev().find_map(window).unwrap_or(DEFAULT_WINDOW_MS)
}

impl Plan {
    /// `properties` are those of the new controller.
    pub async fn read(store: &Store, properties: &Properties, wanted: &Wanted) -> Result<Plan, Failure> {
        let (config, _) = ControllerConfig::from_properties(properties).map_err(|error| {
            refused(format!("--config must be the properties file of a controller: {error}"))
        })?;
        let (keys, url) = (sealing::load(properties).map_err(refused)?, store.config().url.to_string());
        let found = Box::pin(find(store, wanted.owner.as_deref(), wanted.point)).await;
        let mut found = found.map_err(|error| refused(format!("{url}: {error}")))?;
        let cluster_id = found.name.owner.cluster_id.to_string();
        storage::check_cluster_id(&cluster_id).map_err(refused)?;
        let users = wanted.users.sealed(&cluster_id, &keys)?;

        let mut progress = Progress::begin();
        let checking = leave_out_lost(store, &mut found.snapshot, |checked, all| {
            progress.show(&format!(
                "Checked the objects of {} of {}.",
                number(checked),
                count(all, "partition")
            ));
        });
        let checked = Box::pin(checking).await.map_err(|error| refused(format!("{url}: {error}")))?;
        let mut whole = None;
        if !checked.losses.is_empty() {
            progress.show("Looking for an older point that lacks no object.");
            whole = Box::pin(whole_point::before(store, &found, &checked.losses)).await;
        }

        let unlimited = defaults::set_on_topics(&mut found.snapshot);
        let (name, time_ms) = (found.name.clone(), found.summary.written_ms);
        let saved = SavedCluster {
            point: RestorePoint {
                owner: name.owner,
                offset: name.offset,
                term: name.term,
                listed_ms: time_ms,
            },
            snapshot: found.snapshot.clone(),
            has_groups: found.groups > 0,
            complete_ms: complete_ms(&found, &checked.losses),
            url: url.into(),
        };
        let layout = Layout {
            brokers: wanted.brokers.clone(),
            replication_factor: wanted.replication_factor,
            controllers: config
                .controller_quorum_voters
                .iter()
                .map(|voter| voter.node_id)
                .chain([config.node_id.0])
                .collect(),
            min_insync_replicas: config.min_insync_replicas,
        };
        let secrets = NewSecrets { keys, may_drop: wanted.may_drop_secrets || users.count() > 0, users };
        let (random, wall_ms) = (storage::random_uuid().0.as_u64_pair().1, SystemClock::new().now_ms());
        let (image, dropped_secrets) =
            first_image(saved, &layout, &secrets, random, wall_ms).map_err(refused)?;
        Ok(Plan {
            cluster_id,
            image,
            point_id: found.id,
            time_ms,
            backs_up_compacted: config.backs_up_compacted,
            tiers_new_topics: config.tier_new_topics,
            preview: Preview::new(found, &checked, whole, dropped_secrets, unlimited, wall_ms),
        })
    }

    /// Formats the directory of a cluster's only controller.
    pub async fn write(&self, properties: &Properties) -> Result<(), Failure> {
        begin_with(properties, &self.image, None, false, false).await.map(drop).map_err(refused)
    }
}

/// For the report of a later failover.
fn complete_ms(found: &FoundPoint, losses: &Losses) -> BTreeMap<TopicId, Vec<Option<i64>>> {
    let copies = found.snapshot.topics.by_id.values().filter(|topic| topic.mirror.is_some());
    let times = copies.filter_map(|topic| {
        let moment = found.moment_of(topic.id)?;
        let ids = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
        Some((
            topic.id,
            Vec::from_iter(ids.map(|id| moment.complete_ms_of(id).filter(|_| !losses.contains_key(&id)))),
        ))
    });
    times.collect()
}
