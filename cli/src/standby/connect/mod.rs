//! `kagami standby connect`: gives a running standby (a Kagami cluster that mirrors Kafka) its user at Kafka, the
//! applications' users and its mirrors, as the standby's TOML *file* describes them. Each step looks before it acts, so
//! a repeated command does only what is missing.

mod account;
mod acls;
mod client_files;
mod grants;
mod plan;
mod scope;
mod standing;
mod strimzi;
mod topics;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use cli_support::admin::metadata::brokers;
use cli_support::failure::{Failure, and};
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::terminal::Consent;
use cli_support::{dry_run, first_users, output};
use common::words;
use protocol::mirror::credentials::{ImportOutcome, StoredCredential};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::acls::SPREADS_WITHIN;
use self::plan::{OPEN_KAFKA, Plan};
pub use self::plan::{Row, THIS_MACHINE, as_value, show};
use self::standing::Standing;
use super::file::Standby;
use super::folder::Folder;
use super::kafka::Kafka;
use crate::mirror::apply::{self, Overrides};
use crate::user::import;

const PAUSE: Duration = Duration::from_millis(250);
/// After a failover, Kafka is probably down.
const PATIENCE_AFTER_FAILOVER: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(after_help = examples!(
    "kagami standby connect berlin.toml --dry-run",
    "kagami standby connect berlin.toml --trial --kafka-metadata __cluster_metadata-0",
))]
pub struct ConnectArguments {
    /// The file that describes the standby.
    file: PathBuf,
    /// Connect the trial that `kagami standby up` runs.
    #[arg(long, conflicts_with = "new_password")]
    trial: bool,
    #[command(flatten)]
    options: Options,
    /// Seconds that the command waits for each cluster.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
}

// The flags that `apply` has too.
#[derive(Args)]
pub struct Options {
    /// Import Kafka's SCRAM users from the __cluster_metadata-0 of a Kafka node, or from a copy of it.
    #[arg(long, value_name = "DIRECTORY")]
    kafka_metadata: Option<PathBuf>,
    /// Create the users of this file at the standby. Each line is SCRAM-SHA-512=[name=NAME,password=PASSWORD].
    #[arg(long, value_name = "FILE", conflicts_with = "kafka_metadata")]
    add_scram_file: Option<PathBuf>,
    /// Give the mirror's user at Kafka a new random password.
    #[arg(long)]
    new_password: bool,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    pub consent: Consent,
}

/// What the operator has asked for.
pub struct Task {
    pub standby: Standby,
    cluster: String,
    timeout: Duration,
    /// Of the applications' users.
    credentials: Vec<StoredCredential>,
    metadata_copy: Option<PathBuf>,
    /// The standby's `keys/`, if it has one.
    keys: Option<PathBuf>,
    new_password: bool,
    overrides: Overrides,
    consent: Consent,
    is_trial: bool,
    /// `apply` plans twice. With these two it reports a failover once, and waits for a dead Kafka once.
    has_told_of_move: AtomicBool,
    is_kafka_down: AtomicBool,
}

impl Task {
    pub async fn new(
        standby: Standby,
        keys: Option<PathBuf>,
        options: &Options,
        timeout: Duration,
    ) -> Result<Task, Failure> {
        options.consent.require()?;
        Ok(Task {
            cluster: standby.name.clone(),
            standby,
            timeout,
            credentials: match (&options.kafka_metadata, &options.add_scram_file) {
                (Some(directory), _) => import::read(directory).await?.credentials,
                (None, Some(file)) => first_users::for_import(file)?,
                (None, None) => Vec::new(),
            },
            metadata_copy: options.kafka_metadata.clone(),
            keys,
            new_password: options.new_password,
            overrides: options.overrides,
            consent: options.consent,
            is_trial: false,
            has_told_of_move: AtomicBool::new(false),
            is_kafka_down: AtomicBool::new(false),
        })
    }

    async fn kafka(&self, timeout: Duration) -> Result<Kafka, Failure> {
        let source = &self.standby.source;
        Box::pin(Kafka::open(&source.admin, source.bootstrap.as_deref(), "`bootstrap` in [source]", timeout))
            .await
    }

    /// Without `here`, the standby is not installed yet. `None`: as for `reach_kafka`.
    pub async fn plan(&self, mut here: Option<&mut Session>) -> Result<Option<(Plan<'_>, Kafka)>, Failure> {
        let standing = match &mut here {
            Some(here) => Box::pin(Standing::ask(here, &self.standby)).await?,
            None => Standing::default(),
        };
        output::fields(json!({ "cluster": self.cluster, "left_alone": standing.moved }));
        let Some(mut kafka) = reach_kafka(self, &standing).await? else {
            let why = "the password of the mirror's user was not changed, because the mirrors have failed over, and \
                       Kafka is unreachable or no longer mirrored. Repeat the command without --new-password";
            return if self.new_password { Err(Failure::refused(why)) } else { Ok(None) };
        };
        if let Some(here) = &mut here {
            here.renew();
        }
        let plan = Box::pin(Plan::make(self, standing, here, &mut kafka)).await?;
        Ok(Some((plan, kafka)))
    }

    /// Asks, unless the operator `has_agreed`. Gives the plan that it has carried out.
    pub async fn follow<'a>(
        &'a self,
        plan: Plan<'a>,
        here: &mut Session,
        mut kafka: Kafka,
        has_agreed: bool,
    ) -> Result<Plan<'a>, Failure> {
        let look_again = async |here: &mut Session, _| {
            kafka = self.kafka(self.timeout).await?;
            let standing = Box::pin(Standing::ask(here, &self.standby)).await?;
            Box::pin(Plan::make(self, standing, Some(here), &mut kafka)).await
        };
        let consent = Consent { yes: self.consent.yes || has_agreed, ..self.consent };
        let mut plan = consent.ask(here, ("the standby's name", &self.cluster), plan, look_again).await?;
        let advice = "This concerns only one step: the earlier steps of the plan are done. When the cause is gone, repeat the command";
        Box::pin(carry_out(self, &mut plan, here, &mut kafka)).await.map_err(|why| and(why, advice))?;
        Ok(plan)
    }
}

pub async fn run(arguments: ConnectArguments) -> Result<(), Failure> {
    let mut standby = Standby::read(&arguments.file)?;
    if arguments.trial && standby.drop_witness() {
        eprintln!(
            "note: a trial must not take over production, so it copies asynchronously and has no witness"
        );
    }
    let folder = Folder::new(&arguments.file, &standby, arguments.trial);
    // The trial shares the user of the real standby.
    let keys =
        Some(Folder::new(&arguments.file, &standby, false).path.join("keys")).filter(|keys| keys.exists());
    let task = Task::new(standby, keys, &arguments.options, Duration::from_secs(arguments.timeout)).await?;
    let task = Task { cluster: folder.cluster.clone(), is_trial: arguments.trial, ..task };
    let mut here = Box::pin(reach_standby(&task, &folder, &arguments)).await?;
    let Some((plan, kafka)) = Box::pin(task.plan(Some(&mut here))).await? else {
        return output::done("Nothing was changed.", json!({ "changed": 0 }));
    };
    if plan.standing.mirrors.is_empty() && plan.standing.moved.is_empty() {
        await_brokers(&task, &mut here).await?;
    }
    plan.print();
    if plan.steps().is_empty() {
        let line = if plan.leaves_users {
            "Nothing was changed, but the users in the notes need attention."
        } else {
            "Nothing to change."
        };
        return output::done(line, json!({ "changed": 0 }));
    }
    if task.consent.dry_run {
        return dry_run::done(
            &format!("The plan has {}.", words::count(plan.steps().len(), "change")),
            json!({}),
        );
    }
    let plan = Box::pin(task.follow(plan, &mut here, kafka, false)).await?;
    output::fields(as_value(&plan.steps(), &plan.notes));
    let changes = plan.steps().len();
    let mut line = format!("Made {}.", words::count(changes, "change"));
    if plan.standing.moved.is_empty() {
        let next = output::next(format!("{} --wait", here.site().status_command()));
        line += &format!(" To wait until the standby is ready, run: {next}");
    }
    output::done(&line, json!({ "changed": changes }))
}

/// Gives the first success, or the last failure.
async fn retry<T>(
    patience: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + patience;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(PAUSE).await,
            result => return result,
        }
    }
}

/// `up` may have started a moment ago. It then has no cluster file yet, or its brokers know no user.
async fn reach_standby(
    task: &Task,
    folder: &Folder,
    arguments: &ConnectArguments,
) -> Result<Session, Failure> {
    let patience = task.timeout.min(SPREADS_WITHIN);
    if !arguments.trial && Folder::new(&arguments.file, &task.standby, true).path.exists() {
        eprintln!("note: this connects {}. For the trial, add --trial", task.cluster);
    }
    let site =
        if arguments.trial { retry(patience, async || folder.site()).await? } else { folder.site()? };
    let mut session = site.session(task.timeout)?;
    let reached = match brokers(&mut session).await {
        Err(Failure::Refused(_)) => retry(patience, async || brokers(&mut session).await).await,
        first => first,
    };
    reached.map_err(|why| {
        and(why, &format!("Nothing was changed. Check that the nodes of {} run", task.cluster))
    })?;
    session.renew();
    Ok(session)
}

/// The first mirror creates topics, and these need brokers for their replicas.
async fn await_brokers(task: &Task, here: &mut Session) -> Result<(), Failure> {
    let Standby { nodes, kubernetes, .. } = &task.standby;
    let wanted = nodes
        .as_ref()
        .map(|nodes| nodes.brokers.len())
        .or(kubernetes.as_ref().map(|it| it.brokers))
        .unwrap_or(1);
    retry(task.timeout, async || {
        here.renew();
        let running = brokers(here).await?.len();
        if running >= wanted {
            return Ok(());
        }
        let why = format!("only {running} of the {wanted} brokers of {} run", task.cluster);
        here.tell(&why);
        Err(Failure::timed_out(format!("{why}. Nothing was changed")))
    })
    .await
}

/// `None`: production has moved to the standby, and Kafka is down or retired.
async fn reach_kafka(task: &Task, standing: &Standing) -> Result<Option<Kafka>, Failure> {
    if standing.moved.is_empty() {
        return task.kafka(task.timeout).await.map(Some);
    }
    let is_news = !task.has_told_of_move.swap(true, Ordering::Relaxed);
    for mirror in standing.moved.iter().filter(|_| is_news) {
        println!(
            "Mirror {mirror} has failed over, or is in a drill or a switchover. The command leaves it and the users alone."
        );
    }
    let have_all_moved = standing.moved.len() == task.standby.mirrors.len();
    let is_down = have_all_moved && task.is_kafka_down.load(Ordering::Relaxed);
    if is_down || task.standby.mirrors.keys().all(|name| standing.is_retired(name)) {
        return Ok(None);
    }
    match task.kafka(task.timeout.min(PATIENCE_AFTER_FAILOVER)).await {
        Err(Failure::TimedOut(why)) if have_all_moved => {
            task.is_kafka_down.store(true, Ordering::Relaxed);
            eprintln!(
                "warning: {} is unreachable, so its ACLs were not checked: {why}",
                task.standby.source.name
            );
            Ok(None)
        }
        reached => reached.map(Some),
    }
}

async fn carry_out(
    task: &Task,
    plan: &mut Plan<'_>,
    here: &mut Session,
    kafka: &mut Kafka,
) -> Result<(), Failure> {
    kafka.session.renew();
    plan.account.carry_out(kafka).await?;
    if !plan.account.works() {
        let mut as_mirror = plan.account.site.session(task.timeout)?;
        retry(SPREADS_WITHIN, async || brokers(&mut as_mirror).await).await?;
        plan.acls.protect_other_clients(kafka, &mut as_mirror).await?;
        if plan.acls.is_open {
            plan.notes = vec![OPEN_KAFKA.to_owned()];
            println!("\nThe new user needs fewer permissions, so this is the plan now:");
            plan.print();
        }
    }
    kafka.session.renew();
    plan.acls.carry_out(kafka).await?;
    here.renew();
    let refused = words::some_of(
        import::send(here, &plan.replaced, &plan.imports, false).await?.with(&[ImportOutcome::Refused]),
    );
    if !refused.is_empty() {
        return Err(Failure::refused(format!("{} refuses the credentials of {refused}", task.cluster)));
    }
    if plan.changes_mirrors() {
        println!();
        let mirrors = task.standby.mirrors.iter().filter(|(name, _)| !plan.standing.moved.contains(*name));
        let configs =
            Site::of_file(&task.standby.source.name, plan.account.path.clone())?.mirror_configs()?;
        let wishes = mirrors.map(|(name, entry)| entry.wish_with(name, configs.clone()));
        let mut wishes = wishes.collect::<Result<Vec<_>, _>>()?;
        for wish in &mut wishes {
            plan.add_what_kafka_hides(wish);
        }
        apply::follow(here, wishes, task.overrides, task.consent.yes).await?;
    }
    Ok(())
}
