//! `kagami revert`: takes an accident back inside a live Kafka, with the history that a backup has (ADR 177).
//!
//! The *window* is the time of the accident. The command compares the states before and after it, and changes only what
//! nobody has touched since. It keeps no file, so a repetition decides again from the backup and from Kafka.
//!
//! - `keys` appends the earlier records of a compacted topic. `groups` and `acls` take their state from one point.

mod acls;
mod groups;
mod keys;

use std::path::PathBuf;
use std::time::Duration;

use broker_tier::points::reading::interval_ms;
use broker_tier::points::rebuild::{FoundPoint, find};
use clap::{ArgGroup, Args};
use cli_support::admin::observe::now_ms;
use cli_support::failure::Failure;
use cli_support::site::Site;
use cli_support::terminal::{Consent, Progress};
use cli_support::window_bound::Bound;
use cli_support::{dry_run, output};
use common::words::{clock, flag, rfc3339};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::kafka_name::KafkaServers;
use crate::points::failures::unread;
use crate::points::reading::Judged;
use crate::restore::bucket::Bucket;
use crate::restore::kafka::Kafka;
use crate::run::has_stopped;

const PAUSE: Duration = Duration::from_secs(1);
/// A point may wait for its uploads.
const SLACK_MS: i64 = 30_000;

#[derive(Args)]
#[command(
    group(ArgGroup::new("what").args(["topic", "group", "acls"]).required(true).multiple(true)),
    after_help = examples!(
        "kagami revert --from s3://bucket/paris --to kafka.properties --topic customers --since 2026-01-31T09:00:00Z --until 2026-01-31T09:20:00Z",
        "kagami revert --from s3://bucket/paris --to kafka.properties --group billing --since 2026-01-31T09:00:00Z",
    )
)]
pub struct Arguments {
    /// The backup: an s3:// or az:// URL, a directory, or a broker's properties file. May be repeated: later ones win.
    #[arg(long, value_name = "STORE", required = true)]
    from: Vec<PathBuf>,
    #[command(flatten)]
    _key_file: cli_support::store_name::KeyFile,
    /// The Kafka that the backup copies: a client properties file, a name as for --cluster, or HOST:PORT.
    #[arg(long, value_name = "FILE|NAME|HOST:PORT")]
    to: String,
    #[command(flatten)]
    servers: KafkaServers,
    /// Give the keys of this compacted topic their earlier values. With --group, set only its offsets in this topic.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Set the offsets of this group back.
    #[arg(long, value_name = "ID", conflicts_with_all = ["until", "delete_created", "except_keys", "only_corrections"])]
    group: Option<String>,
    /// Add the ACLs that were deleted.
    #[arg(long, conflicts_with_all = ["topic", "group", "except_keys", "only_corrections"])]
    acls: bool,
    /// When the accident began: a time with its zone, the id of a restore point, or offsets such as 0:120,1:98.
    #[arg(long, value_name = "TIME|POINT|OFFSETS", value_parser = Bound::parse)]
    since: Bound,
    /// When it ended. The default is now, but --topic with --yes needs this flag.
    #[arg(long, value_name = "TIME|POINT|OFFSETS", value_parser = Bound::parse)]
    until: Option<Bound>,
    /// Also delete the keys or the ACLs that the accident has created.
    #[arg(long)]
    delete_created: bool,
    /// Leave the keys in this file alone, such as those that were erased on purpose. It has one key on each line.
    #[arg(long, value_name = "FILE")]
    except_keys: Option<PathBuf>,
    /// Take back only what an earlier revert has written inside the window.
    #[arg(long)]
    only_corrections: bool,
    /// Go on although the backup lacks records from before the window. Their keys may then get older values.
    #[arg(long)]
    accept_loss: bool,
    /// If several clusters have written to the bucket: the owner whose points count.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    owner: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

struct Job {
    arguments: Arguments,
    site: Site,
    bucket: Bucket,
    kafka: Kafka,
}

impl Job {
    /// It refuses another Kafka, in which the same names mean other things.
    async fn judge(&self) -> Result<Judged, Failure> {
        let store = self.bucket.objects.store();
        let newest = Box::pin(find(store, self.arguments.owner.as_deref(), None)).await.map_err(unread)?;
        let (cluster_id, mirrors) = (self.kafka.cluster_id().await?, &newest.snapshot.mirrors);
        if !mirrors.values().any(|it| it.source_cluster_id.as_deref() == Some(&cluster_id)) {
            return Err(Failure::refused(format!(
                "this is no backup of the Kafka cluster {cluster_id}. To fill another Kafka, use `kagami restore`"
            )));
        }
        Box::pin(Judged::read(store, newest, None, self.bucket.window_ms)).await
    }

    /// The point that the bound names, or else the last one before it.
    async fn point_at(&self, judged: &Judged, bound: &Bound) -> Result<FoundPoint, Failure> {
        let mut points = judged.history.points.iter().filter(|point| point.content.is_ok());
        let id = match bound {
            Bound::Offsets(_) => {
                return Err(Failure::usage("for a group or ACLs, give a time or a restore point"));
            }
            Bound::Point(id) => Some(*id),
            Bound::Time(time_ms) => {
                points.clone().find(|point| point.time_ms <= *time_ms).map(|point| point.id)
            }
        };
        let found = match id {
            Some(id) => Box::pin(judged.point(self.bucket.objects.store(), id)).await?,
            None => None,
        };
        let oldest = rfc3339(points.next_back().map_or(0, |point| point.time_ms));
        found.ok_or_else(|| {
            Failure::refused(format!(
                "the backup has no restore point for {bound}. Its oldest is of {oldest}"
            ))
        })
    }

    /// Returns when the store has a newer point. If the backup does not run, the user has to add `flags` next time.
    async fn await_point(&self, judged: &Judged, flags: &str) -> Result<(), Failure> {
        let (store, newest, mut progress) = (self.bucket.objects.store(), &judged.newest, Progress::begin());
        let interval_ms = Box::pin(interval_ms(store, &newest.name)).await.map_err(unread)?;
        let due_ms = newest.summary.written_ms.saturating_add_unsigned(interval_ms);
        let limit_ms = due_ms.saturating_add_unsigned(interval_ms).saturating_add(SLACK_MS);
        loop {
            let is_running = now_ms() < limit_ms && !has_stopped(store).await.map_err(unread)?;
            if Box::pin(find(store, self.arguments.owner.as_deref(), None)).await.map_err(unread)?.name
                != newest.name
            {
                return Ok(());
            } else if !is_running {
                return Err(Failure::refused(format!(
                    "no restore point covers the window yet, and the backup does not seem to run. Run your `kagami \
                     backup run` with --once, and repeat this command{flags}. Nothing was changed"
                )));
            }
            progress.show(&format!(
                "Waiting for the restore point that is due at {}, which must cover the window. A restart of the backup \
                 writes one at once.",
                clock(due_ms, now_ms())
            ));
            sleep(PAUSE).await;
        }
    }

    /// With these flags in place of all that choose what to revert.
    fn command(&self, flags: &str) -> String {
        let Arguments { from, to, servers, owner, .. } = &self.arguments;
        let places =
            (from.iter().map(|path| flag("--from", &path.to_string_lossy())).chain([flag("--to", to)]))
                .chain(servers.bootstrap_server.iter().map(|it| flag("--bootstrap-server", it)))
                .chain(cli_support::store_name::KeyFile::flag())
                .chain(owner.iter().map(|it| flag("--owner", it)));
        output::next(format!("kagami revert {} {flags}", Vec::from_iter(places).join(" ")))
    }

    /// The text of the plan is printed. Returns whether to carry it out.
    async fn may_begin(&self, plan: Value, has_work: bool) -> Result<bool, Failure> {
        output::fields(json!({ "revert": plan }));
        if self.arguments.consent.dry_run {
            let line = if has_work { "The revert can begin." } else { "There is nothing to revert." };
            return dry_run::done(line, json!({})).map(|()| false);
        } else if !has_work {
            return output::done("There is nothing to revert. Nothing was changed.", json!({}))
                .map(|()| false);
        }
        let (mut session, name) = (Kafka::session_of(&self.site)?, ("Kafka's name", self.site.name()));
        self.arguments.consent.ask(&mut session, name, (), async |_, ()| Ok(())).await.map(|()| true)
    }
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    arguments.consent.require()?;
    let (topic, group) = (arguments.topic.clone(), arguments.group.clone());
    if topic.is_some() && group.is_none() && arguments.consent.yes && arguments.until.is_none() {
        return Err(Failure::usage(
            "--yes needs --until, because a repetition would also take back all good writes in between. --dry-run prints \
             the command with both ends",
        ));
    }
    let site = arguments.servers.site(&arguments.to, "--to")?;
    let (bucket, kafka) = (Bucket::open(&arguments.from, None)?, Box::pin(Kafka::new(&site)).await?);
    let job = Job { arguments, site, bucket, kafka };
    match (&topic, &group) {
        (_, Some(group)) => Box::pin(groups::revert(&job, group)).await,
        (Some(topic), None) => Box::pin(keys::revert(&job, topic)).await,
        (None, None) => Box::pin(acls::revert(&job)).await,
    }
}
