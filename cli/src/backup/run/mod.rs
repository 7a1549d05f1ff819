//! `kagami backup run`: one process that backs Kafka up to an object store, and needs no file of ours (ADR 171).
//!
//! The process embeds a controller and a broker. The broker has one mirror of Kafka, uploads all copies, writes the
//! restore points and sweeps, exactly as a daemon does. So this folder holds only the steps of an operator:
//!
//! - `origin` decides whether the process begins a backup, goes on with its `directory`, or continues from the store.
//!   The `claim`, a small object that the process rewrites, keeps a second process away.
//! - `nodes` starts both nodes behind mutual TLS, `preflight` names missing permissions, and `mirror` makes the mirror
//!   follow the command line, which is in `choice`.
//! - `watch` orders a point when the copy has caught up (`readiness`), and reports changes (`problems`, `missed`).
//!   `renewal` copies a topic anew, `retention` applies `--keep`, and `lost` reads the objects back for `--once`.
//!
//! The invariant: each step looks at the nodes and the store, and does what is still missing. So a kill needs no
//! recovery, and the directory holds nothing that the store and Kafka cannot give back.

mod advice;
mod choice;
mod claim;
mod directory;
mod lost;
mod mirror;
mod missed;
mod nodes;
mod origin;
mod preflight;
mod problems;
mod readiness;
mod renewal;
mod retention;
mod watch;

use std::path::{Path, PathBuf};
use std::time::Duration;

use broker::tier::store::{self, Store};
use clap::Args;
use common::config::Properties;
use common::config::remote_store::{StoreConfig, StoreKind};
use common::process::daemon::SHUTDOWN_DEADLINE;
use common::words::quoted;
use tokio::time::{Instant, timeout};

use self::choice::Choice;
use self::claim::Claim;
use self::directory::{Directory, State};
use self::nodes::Nodes;
use self::origin::Origin;
use crate::admin::metadata::all_topics;
use crate::failure::Failure;
use crate::kafka_name::KafkaServers;
use crate::session::Session;
use crate::site::Site;
use crate::status::observe::now_ms;
use crate::{interrupt, store_name};

/// Only a backup of this command has a mirror of this name.
const MIRROR: &str = "backup-run";
/// For one request to the nodes.
const PATIENCE: Duration = Duration::from_secs(60);
const KAFKA_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Args)]
#[command(after_help = examples!(
    "kagami backup run --from kafka.properties --to s3://bucket/paris --directory data",
    "kagami backup run --from kafka:9092 --to s3://bucket/paris --directory data --keep 90d --once",
))]
pub struct Arguments {
    /// Kafka: a client properties file, a cluster's name, or HOST:PORT. The backup only reads there.
    #[arg(long, value_name = "FILE|NAME|HOST:PORT")]
    from: String,
    #[command(flatten)]
    servers: KafkaServers,
    /// The store: s3://BUCKET/PREFIX, a directory, or a file with the keys remote.log.store.*.
    #[arg(long, value_name = "STORE")]
    to: PathBuf,
    /// The working directory. It needs room for the compacted topics. If it is lost, the backup continues from the store.
    #[arg(long, value_name = "DIRECTORY")]
    directory: PathBuf,
    /// Copy only the topics with this name or pattern, also those that Kafka gets later; may be repeated.
    #[arg(long = "topic", value_name = "REGEX")]
    topics: Vec<String>,
    /// Leave out the topics with this name or pattern; may be repeated.
    #[arg(long = "exclude", value_name = "REGEX")]
    excluded: Vec<String>,
    /// The time between two restore points, at most a third of the restore window.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = length)]
    every: Duration,
    /// Keep records at least so long, such as 90d, even if Kafka deletes them earlier.
    #[arg(long, value_name = "DURATION", value_parser = length)]
    keep: Option<Duration>,
    /// For cron: end after one complete restore point. Exit code 1 if Kafka has deleted records that the backup never got.
    #[arg(long)]
    once: bool,
    /// Go on although a shorter or missing --keep, or a narrower choice of topics, deletes records from the backup.
    #[arg(long)]
    delete_older_records: bool,
    /// Serve /metrics, /livez and /readyz over HTTP at this address, without authentication.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    /// A broker config, such as remote.log.restore.window.ms; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

fn length(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(100 * 366 * 24 * 3_600);
    let length = humantime::parse_duration(text).ok().filter(|length| allowed.contains(length));
    length
        .ok_or("give a time with its unit, such as 30s, 5m or 90d: at least a second, and at most 100 years")
}

/// What stays the same while the process runs.
struct Job {
    arguments: Arguments,
    choice: Choice,
    kafka: Site,
    store: Store,
    /// The keys `remote.log.store.*`.
    store_keys: Properties,
    directory: Directory,
    began: Instant,
    began_ms: i64,
}

impl Job {
    fn new(arguments: Arguments) -> Result<Job, Failure> {
        let (began, began_ms) = (Instant::now(), now_ms());
        let choice = Choice::new(&arguments.topics, &arguments.excluded, arguments.keep)?;
        nodes::check_arguments(&arguments)?;
        let kafka = arguments.servers.site(&arguments.from, "--from")?;
        let store_keys = advice::store_keys(&arguments)?;
        advice::speak_of_flags(&kafka);
        let config = StoreConfig::for_reading(&store_keys)
            .map_err(|error| Failure::usage(format!("--to: {error}")))?;
        if config.url.kind == StoreKind::Directory {
            directory::check_store(&arguments.directory, Path::new(&config.url.bucket))?;
        }
        let store = store_name::open(&StoreConfig { is_read_only: false, ..config }).map_err(refused)?;
        let directory = Directory::lock(&arguments.directory)?;
        Ok(Job { arguments, choice, kafka, store, store_keys, directory, began, began_ms })
    }

    /// The store, for a command to copy.
    fn store_name(&self) -> String {
        quoted(&self.arguments.to.to_string_lossy())
    }

    /// Brings a topic of an earlier point back, beside the one that Kafka has now.
    fn restore_command(&self, topic: &str, point: Option<i64>) -> String {
        let [name, new_name] = [("--topic", topic.to_owned()), ("--as", format!("{topic}-restored"))]
            .map(|(flag, name)| common::words::flag(flag, &name));
        let point = point.map(|id| format!(" --point {id}")).unwrap_or_default();
        format!(
            "kagami restore --from {} --to kafka-admin.properties {name} {new_name}{point}",
            self.store_name()
        )
    }
}

fn refused(error: impl ToString) -> Failure {
    Failure::refused(error.to_string())
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    common::process::descriptors::raise_limit();
    let mut terminate = interrupt::take_over_sigterm()?;
    let mut interrupts = interrupt::take_over();
    let job = Job::new(arguments)?;
    // The work leaves these two here, because a signal drops it at any point.
    let (mut claim, mut nodes) = (None, None);
    let stopped = || match job.arguments.once {
        true => Err(Failure::Interrupted(
            "stopped before a complete restore point. The next run goes on from here".to_owned(),
        )),
        false => {
            println!(
                "Stopping. What Kafka got after the last restore point is not in the backup yet. The next run goes on \
                 from here."
            );
            Ok(())
        }
    };
    let outcome = tokio::select! {
        outcome = Box::pin(work(&job, &mut claim, &mut nodes)) => outcome,
        () = interrupts.pressed() => stopped(),
        _ = terminate.recv() => stopped(),
    };
    if let Some(nodes) = nodes
        && timeout(SHUTDOWN_DEADLINE, Box::pin(nodes.cluster.shutdown())).await.is_err()
    {
        // The broker may still write, so the claim must not say that it has stopped.
        eprintln!("warning: the shutdown took longer than {SHUTDOWN_DEADLINE:?}, and was cut short");
    } else if let Some(claim) = claim {
        claim.release(&job.store).await;
    }
    outcome
}

async fn work(job: &Job, claimed: &mut Option<Claim>, started: &mut Option<Nodes>) -> Result<(), Failure> {
    let mut kafka = job.kafka.session(KAFKA_PATIENCE)?;
    let listing = all_topics(&mut kafka).await?;
    let kafka_id = listing.cluster_id.as_deref().ok_or_else(|| Failure::not_told("Kafka's cluster id"))?;
    let (origin, state) = Box::pin(Origin::find(job, kafka_id)).await?;
    Box::pin(store::check(&job.store)).await.map_err(refused)?;
    if matches!(origin, Origin::Directory) {
        // Otherwise a kill could leave a claim in the store that the directory takes for another process's.
        job.directory.save(&state)?;
    }
    let claim = claimed.insert(state.claim.clone());
    claim.write(&job.store).await.map_err(refused)?;

    let chosen = listing.topics.iter().filter(|it| it.name.as_ref().is_some_and(|name| job.choice.has(name)));
    let partitions = chosen.map(|topic| topic.partitions.len()).sum();
    let backing_up = async {
        let nodes = started.insert(Box::pin(Nodes::start(job, &origin, &state, partitions)).await?);
        tokio::select! {
            why = nodes.cluster.failed() => Err(refused(why)),
            outcome = Box::pin(back_up(job, nodes, kafka, &origin, state)) => outcome,
        }
    };
    tokio::select! {
        outcome = Box::pin(backing_up) => outcome,
        () = claim.keep_writing(&job.store) => Err(origin::continued_elsewhere(job)),
    }
}

async fn back_up(
    job: &Job,
    nodes: &Nodes,
    mut kafka: Session,
    origin: &Origin,
    state: State,
) -> Result<(), Failure> {
    nodes.await_ready().await;
    let mut local = nodes.site.session(PATIENCE)?;
    let configs = mirror::configs(job)?;
    let is_new = !nodes.image().mirrors.contains_key(MIRROR);
    Box::pin(preflight::check(job, &mut local, &mut kafka, &configs, is_new)).await?;
    // Two processes that begin together have both found no claim. The later one has replaced the other's by now.
    if state.claim.is_lost(&job.store).await.map_err(refused)? {
        return Err(origin::continued_elsewhere(job));
    }
    job.directory.save(&state)?;
    let has_same_topics = Box::pin(mirror::apply(job, nodes, &mut local, configs)).await?;
    println!("{}", origin.announcement(job));
    Box::pin(watch::Watch::new(job, nodes, (local, kafka), state, has_same_topics)?.run()).await
}
