//! `kagami backup run`: one process that backs Kafka up to an object store, and needs no file of ours (ADR 171).
//!
//! The process embeds a controller and a broker. The broker has one mirror of Kafka, uploads all copies, and
//! writes the restore points, as a daemon does. So this folder holds only the steps of an operator:
//!
//! - `origin` decides whether the process begins a backup, goes on with its `directory`, or continues from the store.
//!   The `claim`, a small object that the process rewrites, keeps a second process away.
//! - `nodes` starts both nodes behind mutual TLS, `preflight` names missing permissions, and `mirror` makes the mirror
//!   follow the command line, which is in `choice`.
//! - `watch` orders a point when the copy has caught up (`readiness`), and reports changes (`problems`, `missed`).
//!   The `schedule` says when. `renewal` copies a topic anew, `retention` applies `--keep`, and `repair` uploads lost
//!   objects again.
//! - `tending` holds the topics of incidents (`holding`), and deletes the points that have left the `window`, by a
//!   `believed_time` (ADR 176).
//!
//! The invariant: each step looks at the nodes and the store, and does what is still missing. So a kill needs no
//! recovery, and the directory holds nothing that the store and Kafka cannot give back.

mod advice;
mod believed_time;
mod choice;
mod claim;
mod directory;
mod holding;
mod mirror;
mod missed;
mod nodes;
mod origin;
mod preflight;
mod problems;
mod readiness;
mod renewal;
mod repair;
mod retention;
mod schedule;
mod tending;
mod watch;
mod window;

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_tier::owner_object::OwnerObject;
use broker_tier::paths::owner_key;
use broker_tier::points::folders::{catalog, owner_object};
use broker_tier::store::{self, Store};
use clap::Args;
use cli_support::admin::metadata::all_topics;
use cli_support::admin::observe::now_ms;
use cli_support::arguments::key_values;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::{interrupt, output, store_name};
use common::config::Properties;
use common::config::remote_store::{StoreConfig, StoreKind};
use common::metadata::tier::HELD_LEVEL;
use common::process::daemon::SHUTDOWN_DEADLINE;
use common::words::duration;
use kagami_mirror::reason::evidence::ms;
use tokio::time::{Instant, timeout};

use self::believed_time::BelievedTime;
use self::choice::Choice;
pub use self::claim::has_stopped;
use self::claim::{Claim, Memory};
use self::directory::{Directory, State};
use self::nodes::Nodes;
use self::origin::Origin;
use self::window::{Window, in_words};
use super::store::Place;
use crate::kafka_name::KafkaServers;
use crate::points::MIRROR;

/// For one request to the nodes.
const PATIENCE: Duration = Duration::from_secs(60);
const SHORT_OUTAGE: Duration = Duration::from_secs(10);
/// For the last point. A container gets only a few seconds more to stop.
const LAST_POINT_PATIENCE: Duration = Duration::from_secs(6);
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
    #[command(flatten)]
    _key_file: store_name::KeyFile,
    /// The working directory. It needs room for the compacted topics. If it is lost, the backup continues from the store.
    #[arg(long, value_name = "DIRECTORY")]
    directory: PathBuf,
    /// Copy only the topics with this name or pattern, also those that Kafka gets later; may be repeated.
    #[arg(long = "topic", value_name = "REGEX")]
    topics: Vec<String>,
    /// Leave out the topics with this name or pattern; may be repeated.
    #[arg(long = "exclude", value_name = "REGEX")]
    excluded: Vec<String>,
    /// The time between two restore points.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = length)]
    every: Duration,
    /// Keep records at least so long, such as 90d, even if Kafka deletes them earlier.
    #[arg(long, value_name = "DURATION", value_parser = keeping_time)]
    keep: Option<Duration>,
    /// Keep each restore point so long. The store remembers it [default: 7d].
    #[arg(long, value_name = "DURATION", value_parser = length)]
    window: Option<Duration>,
    /// Copy no ACLs, for a Kafka whose ACLs cannot be read, as at some hosted services.
    #[arg(long)]
    no_acls: bool,
    /// First verify all records in the store, and upload damaged ones again. Without it, each run reads a sample.
    #[arg(long)]
    read_data: bool,
    /// For cron: end after one complete restore point. Exit code 1 if Kafka has deleted records that the backup never got.
    #[arg(long)]
    once: bool,
    /// Go on although a shorter --window, a shorter or missing --keep, or a narrower choice of topics deletes records from the backup.
    #[arg(long)]
    delete_older_records: bool,
    /// Serve /metrics, /livez and /readyz over HTTP at this address, without authentication.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    /// A broker config, such as mirror.source.aws.hosts; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

fn length(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(100 * 366 * 24 * 3_600);
    let length = humantime::parse_duration(text).ok().filter(|length| allowed.contains(length));
    length
        .ok_or("give a time with its unit, such as 30s, 5m or 90d: at least a second, and at most 100 years")
}

fn keeping_time(text: &str) -> Result<Duration, &'static str> {
    let mut units = text.split(|letter: char| !letter.is_ascii_alphabetic());
    match units.any(|unit| matches!(unit, "m" | "min" | "mins" | "minute" | "minutes")) {
        true => Err("m would mean minutes here, and not months. Give days, such as 180d"),
        false => length(text),
    }
}

impl Arguments {
    fn overridden(&self, key: &str) -> Result<Option<i64>, Failure> {
        let value = key_values(&self.overrides)?.into_iter().rfind(|(other, _)| other == key);
        let number = |(_, value): (_, String)| value.trim().parse().ok().filter(|number| *number > 0);
        let wrong = || Failure::usage(format!("--override: {key} must be a number above 0"));
        value.map(|value| number(value).ok_or_else(wrong)).transpose()
    }

    fn window_wish(&self) -> Result<window::Wish, Failure> {
        Ok(window::Wish {
            window: self.window,
            overridden_ms: self.overridden(nodes::WINDOW)?,
            every: (!self.once).then_some(self.every),
            may_shorten: self.delete_older_records,
        })
    }
}

/// What all steps of the process share.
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
    memory: RefCell<Memory>,
    /// When the believed time has last advanced.
    advanced_at: Cell<Instant>,
}

impl Job {
    /// The store has just answered reads, so this waits only briefly.
    async fn check_store(&self) -> Result<(), Failure> {
        let probed = store_name::open_for_outage(self.store.config(), SHORT_OUTAGE).map_err(refused)?;
        Box::pin(store::check(&probed)).await.map_err(refused)
    }

    fn new(arguments: Arguments) -> Result<Job, Failure> {
        let (began, began_ms) = (Instant::now(), now_ms());
        let choice = Choice::new(&arguments.topics, &arguments.excluded, arguments.keep)?;
        nodes::check_arguments(&arguments)?;
        Window::choose(&arguments.window_wish()?, None)?;
        let kafka = arguments.servers.site(&arguments.from, "--from")?;
        let store_keys = advice::store_keys(&arguments)?;
        advice::speak_of_flags(&kafka);
        let config = StoreConfig::for_reading(&store_keys)
            .map_err(|error| Failure::usage(format!("--to: {error}")))?;
        if config.url.kind == StoreKind::Directory {
            directory::check_store(&arguments.directory, Path::new(&config.url.bucket))?;
        }
        directory::check_key_file(&arguments.directory, &config)?;
        let config = StoreConfig { is_read_only: false, ..config };
        // A process that keeps running tries again by itself, and must report an outage meanwhile.
        let store = match arguments.once {
            true => store_name::open(&config),
            false => store_name::open_for_outage(&config, SHORT_OUTAGE),
        };
        let store = store.map_err(refused)?;
        let directory = Directory::lock(&arguments.directory)?;
        let (memory, advanced_at) = (RefCell::default(), Cell::new(began));
        Ok(Job {
            arguments,
            choice,
            kafka,
            store,
            store_keys,
            directory,
            began,
            began_ms,
            memory,
            advanced_at,
        })
    }

    /// The store, for the commands that the process prints.
    fn place(&self) -> Place {
        Place { store: vec![self.arguments.to.clone()], owner: None, _key_file: store_name::KeyFile }
    }

    fn check_command(&self) -> String {
        output::next(format!("kagami backup check {}", self.place().arguments()))
    }

    fn window(&self) -> Window {
        self.memory.borrow().window.unwrap_or_default()
    }

    fn kept_window_ms(&self) -> i64 {
        self.window().kept_ms((!self.arguments.once).then_some(self.arguments.every))
    }

    /// With the believed time as it is now.
    fn memory(&self) -> Memory {
        let (mut memory, passed_ms) = (self.memory.borrow_mut(), ms(self.advanced_at.get().elapsed()));
        self.advanced_at.update(|at| at + Duration::from_millis(passed_ms.unsigned_abs()));
        memory.time = memory.time.map(|time| time.after(passed_ms, now_ms()));
        memory.clone()
    }

    fn believed_time(&self) -> BelievedTime {
        self.memory().time.unwrap_or(BelievedTime::new(0))
    }

    fn terms(&self) -> String {
        let (kept_ms, every) = (self.kept_window_ms(), duration(self.arguments.every));
        let window = match kept_ms < self.window().ms {
            true => {
                format!("The window shortens to {}, to fit a restore point every {every}.", in_words(kept_ms))
            }
            false => format!("Restore points stay for {}.", in_words(kept_ms)),
        };
        let keep =
            self.choice.keep_ms.map(|keep_ms| format!(" Records stay for at least {}.", in_words(keep_ms)));
        window + &keep.unwrap_or_default()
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
    let outcome = tokio::select! {
        outcome = Box::pin(work(&job, &mut claim, &mut nodes)) => Some(outcome),
        () = interrupts.pressed() => None,
        _ = terminate.recv() => None,
    };
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => Box::pin(stop(&job, nodes.as_ref())).await,
    };
    if let Some(nodes) = nodes
        && timeout(SHUTDOWN_DEADLINE, Box::pin(nodes.cluster.shutdown())).await.is_err()
    {
        // The broker may still write, so the claim must not say that it has stopped.
        eprintln!("warning: the shutdown took longer than {SHUTDOWN_DEADLINE:?}, and was cut short");
    } else if let Some(claim) = claim {
        Claim { memory: job.memory(), ..claim }.release(&job.store).await;
    }
    outcome
}

/// After a signal.
async fn stop(job: &Job, nodes: Option<&Nodes>) -> Result<(), Failure> {
    if job.arguments.once {
        let why = "stopped before a complete restore point. The next run goes on from here";
        return Err(Failure::Interrupted(why.to_owned()));
    }
    let mut has_point = false;
    if let Some(backup) = nodes.map(Nodes::backup) {
        backup.tell(|told| (told.is_hasty, has_point) = (true, told.has_begun));
        has_point = has_point && timeout(LAST_POINT_PATIENCE, backup.write_point()).await == Ok(Ok(()));
    }
    let news = match has_point {
        true => "A last restore point has what the backup had copied.",
        false => "What Kafka got after the last restore point is not in the backup yet.",
    };
    println!("Stopping. {news} The next run goes on from here.");
    Ok(())
}

/// If the nodes cannot use the directory, it begins again from the store.
async fn work(job: &Job, claimed: &mut Option<Claim>, started: &mut Option<Nodes>) -> Result<(), Failure> {
    let Err(why) = Box::pin(attempt(job, claimed, started, false)).await? else { return Ok(()) };
    eprintln!("The backup cannot go on from its directory: {why}.");
    if let Some(nodes) = started.take() {
        Box::pin(nodes.cluster.shutdown()).await;
    }
    Box::pin(attempt(job, claimed, started, true)).await?
}

/// The inner error is one that an empty directory ends.
async fn attempt(
    job: &Job,
    claimed: &mut Option<Claim>,
    started: &mut Option<Nodes>,
    is_spoiled: bool,
) -> Result<Result<(), Failure>, Failure> {
    let mut kafka = job.kafka.session(KAFKA_PATIENCE)?;
    let listing = all_topics(&mut kafka).await?;
    let kafka_id = listing.cluster_id.as_deref().ok_or_else(|| Failure::not_told("Kafka's cluster id"))?;
    let (origin, state) = Box::pin(Origin::find(job, kafka_id, is_spoiled)).await?;
    job.memory.replace(state.claim.memory.clone());
    // A full store fails the check too, and only this process can make room in it.
    let unusable = Box::pin(job.check_store()).await.err();
    match (&origin, &unusable) {
        (Origin::Nothing, Some(failure)) => return Err(refused(failure)),
        // Otherwise a kill could leave a claim in the store that the directory takes for another process's.
        (Origin::Directory, _) => job.directory.save(&state)?,
        _ => {}
    }
    let claim = claimed.insert(state.claim.clone());
    if unusable.is_none() {
        claim.write(&job.store).await.map_err(refused)?;
    }

    let chosen = listing.topics.iter().filter(|it| it.name.as_ref().is_some_and(|name| job.choice.has(name)));
    let partitions = chosen.map(|topic| topic.partitions.len()).sum();
    let backing_up = async {
        let nodes = match Box::pin(Nodes::start(job, &origin, &state, partitions)).await? {
            Ok(nodes) => started.insert(nodes),
            Err(damage) => return Ok(Err(damage)),
        };
        let fits = tokio::select! {
            why = nodes.cluster.failed() => Err(refused(why)),
            fits = Box::pin(fits_store(job, nodes)) => fits?,
        };
        if fits.is_err() {
            return Ok(fits);
        }
        tokio::select! {
            why = nodes.cluster.failed() => Err(refused(why)),
            outcome = Box::pin(back_up(job, nodes, kafka, (&origin, state), unusable.is_some())) => outcome.map(Ok),
        }
    };
    tokio::select! {
        outcome = Box::pin(backing_up) => outcome,
        () = claim.keep_writing(&job.store, || job.memory()) => Err(origin::continued_elsewhere(job)),
    }
}

/// The inner error: the directory was put back from a snapshot, so the store has points that it does not know.
async fn fits_store(job: &Job, nodes: &Nodes) -> Result<Result<(), Failure>, Failure> {
    nodes.await_ready().await;
    let image = nodes.image();
    let catalog = Box::pin(catalog(&job.store, &image)).await.map_err(refused)?;
    let is_outdated = catalog.foreign(&image).next().is_some();
    Ok(if is_outdated { Err(refused("the store has restore points that it does not know")) } else { Ok(()) })
}

/// Without this object the broker uploads nothing. Only the backup's points show that this is the right store.
async fn mend_owner(job: &Job, nodes: &Nodes) -> Result<(), Failure> {
    let image = nodes.image();
    let Some(owner) = image.tiers.confirmed_owner() else { return Ok(()) };
    if owner_object(&job.store, owner).await.map_err(refused)?.is_none()
        && Box::pin(catalog(&job.store, &image)).await.map_err(refused)?.of(owner).next().is_some()
    {
        let object = OwnerObject { owner: owner.clone(), adopter: None };
        job.store.put(&owner_key(owner), vec![object.encode().into()]).await.map_err(refused)?;
    }
    Ok(())
}

async fn back_up(
    job: &Job,
    nodes: &Nodes,
    mut kafka: Session,
    (origin, state): (&Origin, State),
    is_store_full: bool,
) -> Result<(), Failure> {
    let mut local = nodes.site.session(PATIENCE)?;
    let configs = mirror::configs(job)?;
    let is_new = !nodes.image().mirrors.contains_key(MIRROR);
    Box::pin(preflight::check(job, &mut local, &mut kafka, &configs, is_new)).await?;
    // Two processes that begin together have both found no claim. The later one has replaced the other's by now.
    if state.claim.is_lost(&job.store).await.map_err(refused)? {
        return Err(origin::continued_elsewhere(job));
    }
    job.directory.save(&state)?;
    local.renew();
    Box::pin(cli_support::admin::features::raise_all(&mut local)).await?;
    nodes.await_image(|image| image.metadata_level() >= HELD_LEVEL).await;
    let has_same_topics = Box::pin(mirror::apply(job, nodes, &mut local, configs)).await?;
    println!("{}\n{}", origin.announcement(job), job.terms());
    let watch = watch::Watch::new(job, nodes, (local, kafka), state, has_same_topics)?;
    Box::pin(watch.run(is_store_full)).await
}
