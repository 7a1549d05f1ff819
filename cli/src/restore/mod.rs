//! `kagami restore`: from a backup's bucket into an unmodified Apache Kafka, the *target* (ADR 158).
//!
//! The command starts no node. It reads a *restore point*, the backup of one moment, and produces each partition with
//! the state machine of a failback to Kafka (the *push*). That machine stores which batches it sends next (a *window*),
//! here in a file. So a repeated command reads at Kafka what has arrived, and goes on from there.
//!
//! - `bucket` reads the `backup`, and `survey` looks at the target. `plan` and `configs` decide, for `screen`.
//! - `steps` carries the plan out, and `state` remembers how far it has come.
//! - `topics` borrows and gives back the configs. `fillers` advances an empty log. `push` sends the `records`, and
//!   `compare` reads them back. `groups` and `access` come last.
//! - `kafka` has the connections, and `meter` the line of progress.

mod access;
mod backup;
mod bucket;
mod compare;
mod configs;
mod fillers;
mod groups;
mod kafka;
mod meter;
mod plan;
mod push;
mod records;
mod screen;
mod state;
mod steps;
mod survey;
#[cfg(test)]
mod tests;
mod topics;

use std::path::{Path, PathBuf};

use clap::Args;
use common::config::mirror::start::since_epoch_ms;
use common::names::is_valid_topic_name;
use common::process::clock::{Clock, SystemClock};
use serde_json::json;

use self::backup::Choice;
use self::bucket::Bucket;
use self::kafka::Kafka;
use self::plan::Plan;
use self::state::{Directory, Job};
use self::steps::Steps;
use crate::failure::{self, Failure};
use crate::session::Session;
use crate::site::Site;
use crate::terminal::Consent;
use crate::{command_config, dry_run, interrupt, output};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami restore --from broker.properties --to kafka-admin.properties --same-offsets",
    "kagami restore --from broker.properties --to paris --topic orders --as orders-restored --dry-run",
))]
pub struct Arguments {
    /// A properties file that names the bucket, such as that of the backup's broker. May be repeated: later files win.
    #[arg(long, value_name = "FILE", required = true)]
    from: Vec<PathBuf>,
    /// Apache Kafka 3.6 or later: a client properties file with bootstrap.servers, or a name as for --cluster.
    #[arg(long, value_name = "FILE|NAME")]
    to: String,
    /// Only this topic. May be repeated. The default is all topics.
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// With one --topic: the name that the topic gets at Kafka.
    #[arg(long = "as", value_name = "NAME", requires = "topics")]
    new_name: Option<String>,
    /// With --topic: end each partition before its first batch that reaches this time, such as 2026-01-31T09:00:00Z.
    #[arg(long, value_name = "TIME", requires = "topics")]
    before: Option<String>,
    /// Give each record its old offset. A compacted topic keeps its offsets only if --topic names it.
    #[arg(long)]
    same_offsets: bool,
    /// The restore point, from `kagami remote points --config FILE`. The default is the newest one that has the topics.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i64).range(0..))]
    point: Option<i64>,
    /// If several clusters have written to the bucket: the owner whose points count.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    owner: Option<String>,
    /// Where the command notes its progress, so that a repetition continues [default: below ~/.local/state/kagami].
    #[arg(long, value_name = "DIRECTORY")]
    directory: Option<PathBuf>,
    /// The bytes a second that the command reads from the bucket, such as 500kB or 50MB.
    #[arg(long, value_name = "RATE", value_parser = crate::brokers::rate)]
    throttle: Option<u64>,
    /// Do not read the restored records back from Kafka to compare them with the backup.
    #[arg(long)]
    no_compare: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Arguments {
    fn choice(&self) -> Result<Choice, Failure> {
        let mut topics = self.topics.clone();
        topics.sort();
        topics.dedup();
        if let Some(name) = topics.iter().chain(&self.new_name).find(|name| !is_valid_topic_name(name)) {
            return Err(Failure::usage(format!("{name:?} is not the name of a topic")));
        }
        if self.new_name.is_some() && topics.len() > 1 {
            return Err(Failure::usage("--as needs exactly one --topic"));
        }
        let wrong = || Failure::usage("--before: give a time with its zone, such as 2026-01-31T09:00:00Z");
        let before_ms = self.before.as_deref().map(|time| since_epoch_ms(time).ok_or_else(wrong));
        Ok(Choice {
            new_name: self.new_name.clone().filter(|name| !topics.contains(name)),
            topics,
            before_ms: before_ms.transpose()?,
            same_offsets: self.same_offsets,
        })
    }

    fn site(&self) -> Result<Site, Failure> {
        let path = Path::new(&self.to);
        if !(path.is_file() || self.to.contains('/') || self.to.ends_with(".properties")) {
            return Site::parse(&self.to, "--to");
        }
        let addresses = command_config::addresses(path, "--to")?;
        let addresses =
            addresses.ok_or_else(|| Failure::usage(format!("--to: {} lacks bootstrap.servers", self.to)))?;
        Ok(Site::at(addresses).with_client_file(Some(path)))
    }
}

fn refuse_for(obstacles: &[String]) -> Result<(), Failure> {
    if obstacles.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!("nothing was changed:\n  {}", obstacles.join("\n  "))))
}

pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let (choice, site, consent) = (arguments.choice()?, arguments.site()?, arguments.consent);
    consent.require()?;
    let bucket = Bucket::open(&arguments.from, arguments.throttle)?;
    let kafka = Kafka::new(&site)?;
    let cluster_id = kafka.cluster_id().await?;
    let directory = Directory::new(arguments.directory.as_deref(), &cluster_id, &choice);

    let (mut earlier, anew) = (directory.job()?, directory.how_to_begin_anew());
    let are_deleted = Box::pin(topics::are_all_deleted(&kafka, &directory)).await?;
    let abandoned = earlier.take_if(|job| are_deleted && job.cluster_id == cluster_id);
    let (mut owner, mut point) = (arguments.owner.clone(), arguments.point);
    if let Some(job) = &earlier {
        let is_same = job.cluster_id == cluster_id
            && job.choice == choice
            && point.is_none_or(|point| point == job.point)
            && owner.as_ref().is_none_or(|owner| *owner == job.owner);
        if !is_same {
            return Err(Failure::refused(format!(
                "an unfinished restore from point {} had other flags or another target. To finish it, repeat its \
                 command. {anew}",
                job.point
            )));
        }
        (owner, point) = (Some(job.owner.clone()), Some(job.point));
    }
    let now_ms = SystemClock::new().now_ms();
    let backup = Box::pin(bucket.read(&choice, owner.as_deref(), point, now_ms)).await;
    let backup = backup.map_err(|why| if earlier.is_some() { failure::and(why, &anew) } else { why })?;
    let mut target = Box::pin(survey::take(&kafka, &site, &backup, &choice)).await?;
    for (saved, there) in backup.topics.iter().zip(&mut target.topics) {
        let state = directory.topic(&saved.new_name)?;
        there.begun = state.filter(|state| earlier.is_some() && state.id.is_some() && state.id == there.id);
    }
    target.began_empty = earlier.as_ref().map_or(target.began_empty, |job| job.began_empty);

    let plan = Plan::of(&backup, &target, &choice);
    if let Some(Job { point, .. }) = &earlier {
        println!("This continues an unfinished restore from point {point}, not a newer one.\n{anew}.\n");
    } else if let Some(Job { point, .. }) = &abandoned {
        println!("This restore begins anew. The topics of an unfinished one (point {point}) were deleted.\n");
    }
    println!("{}\n", screen::preview(&plan, now_ms));
    output::fields(json!({ "restore": screen::value(&plan) }));
    refuse_for(&plan.obstacles)?;
    if consent.dry_run {
        access::print_commands(&plan);
        return dry_run::done("The restore can begin.", json!({}));
    }
    let mut session = Kafka::session_of(&site)?;
    let look_again = async |_: &mut Session, ()| {
        let busy = Box::pin(survey::busy_groups(&kafka, &backup)).await?;
        refuse_for(&plan.subscribers(&busy))
    };
    consent.ask(&mut session, ("the target's name", site.name()), (), look_again).await?;

    let job = match earlier {
        Some(job) => job,
        None => Job {
            cluster_id,
            choice: choice.clone(),
            owner: backup.owner.clone(),
            point: backup.point,
            began_empty: target.began_empty,
            producer_id: kafka.new_producer_id().await?,
        },
    };
    let _lock = directory.begin(&job, abandoned.as_ref())?;
    interrupt::last_line("interrupted. To continue the restore, repeat the command".to_owned());
    let steps = Steps {
        kafka: &kafka,
        bucket: &bucket,
        directory: &directory,
        plan: &plan,
        producer_id: job.producer_id,
        compares: !arguments.no_compare,
    };
    Box::pin(steps.run()).await?;
    directory.remove()
}
