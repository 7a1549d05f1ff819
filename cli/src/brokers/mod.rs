//! `kagami broker`: shows the brokers, moves all replicas off one (*drain*), and spreads the replicas evenly over all
//! (*balance*). A *move* is the reassignment of one partition, and a *plan* lists the moves (ADR 100).

mod disks;
mod leaders;
mod moves;
mod plan;
pub mod preview;
pub mod set_aside;
mod stalls;
pub mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Subcommand};
use cli_support::arguments::rate;
use cli_support::failure::{self, Failure};
use cli_support::session::Session;
use cli_support::target::ServerTarget;
use cli_support::{dry_run, interrupt, output};
use common::metadata::moves::DRAINED_BROKERS;
use common::words;
use serde_json::json;
use tokio::time::sleep;

use self::moves::Edit;
use self::plan::{Goal, Plan};
use self::set_aside::SetAside;
use self::survey::{Key, Survey};

const GOES_ON: &str =
    "The cluster finishes the moves that it has accepted. To go on, run the same command again";
/// A broker learns a little later than the controller that a move has ended.
const LAST_LOOKS: usize = 40;
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Subcommand)]
pub enum BrokerCommand {
    /// Show each broker's rack, state, replicas, leaders and disk space.
    #[command(after_help = examples!(
        "kagami broker list --cluster berlin",
        "kagami broker list --bootstrap-server berlin-1:9092 --json",
    ))]
    List {
        #[command(flatten)]
        target: ServerTarget,
    },
    /// Move all replicas off a broker, and keep new partitions away from it.
    #[command(after_help = examples!(
        "kagami broker drain --cluster berlin --node-id 4 --dry-run",
        "kagami broker drain --cluster berlin --node-id 4 --throttle 50MB",
    ))]
    Drain {
        /// The broker's node.id.
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        node_id: i32,
        /// Let a drained broker get replicas again. This moves nothing.
        #[arg(long, conflicts_with = "throttle")]
        undo: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Spread bytes, replicas and leaders evenly over the brokers, for example after you have added one.
    #[command(after_help = examples!(
        "kagami broker balance --cluster berlin --dry-run",
        "kagami broker balance --cluster berlin --throttle 50MB",
    ))]
    Balance {
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Args)]
pub struct Options {
    /// The bytes a second that each broker may send to new replicas, such as 500kB or 50MB. It ends with the moves.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    throttle: Option<u64>,
    #[arg(long, help = dry_run::HELP)]
    dry_run: bool,
    #[command(flatten)]
    target: ServerTarget,
}

pub async fn run(command: BrokerCommand) -> Result<(), Failure> {
    match command {
        BrokerCommand::List { target } => {
            let mut session = target.session()?;
            let survey = Survey::take_even_without_quorum(&mut session).await?;
            preview::list(&survey.with_marks(&mut session).await?)
        }
        BrokerCommand::Drain { node_id, undo: true, options } => undo(node_id, &options).await,
        BrokerCommand::Drain { node_id, options, .. } => drain(node_id, &options).await,
        BrokerCommand::Balance { options } => balance(&options).await,
    }
}

async fn look(options: &Options) -> Result<(Session, Survey), Failure> {
    let mut session = options.target.session()?;
    dry_run::require_alter(&mut session, false).await?;
    moves::throttle(&mut session, options.throttle, true).await?;
    let survey = Survey::take(&mut session).await?.with_marks(&mut session).await?;
    survey.require_all_topics()?;
    Ok((session, survey))
}

async fn drain(id: i32, options: &Options) -> Result<(), Failure> {
    let (mut session, survey) = look(options).await?;
    let flags = session.site().flags();
    let Some(broker) = survey.brokers.iter().find(|broker| broker.id == id) else {
        let known = words::some_of(survey.brokers.iter().map(|broker| broker.id));
        return Err(Failure::refused(format!("there is no broker {id}. The brokers are {known}")));
    };
    let plan = plan::plan(&survey.brokers, &survey.partitions, Goal::Drain(id));
    if !plan.stuck.is_empty() {
        let why = preview::obstacles(&survey, &plan, &flags);
        preview::show(&survey, &Plan { stuck: plan.stuck, ..Plan::default() });
        return Err(Failure::refused(format!(
            "broker {id} cannot be drained, and nothing was changed.\n{why}"
        )));
    }
    preview::show(&survey, &plan);
    if broker.is_registered {
        let mark = (DRAINED_BROKERS, Edit::Append, &*id.to_string());
        if let Err(too_old) = moves::configure(&mut session, mark, options.dry_run).await? {
            eprintln!("warning: new partitions can still be placed on broker {id}: {too_old}");
        }
    }
    let address = survey.addresses.get(&id);
    if options.dry_run {
        SetAside::ask(&session, id, address).await.report();
        return dry_run::done(&format!("Broker {id} would be drained."), json!({}));
    }
    carry_out(&mut session, &survey, &plan, options).await?;
    require_empty(&mut session, id).await?;
    println!("Broker {id} has no replicas.");
    let set_aside = left_behind(&session, id, address).await;
    set_aside.report();
    if broker.is_registered && set_aside.warning().is_some() {
        let next = output::next(format!("kagami broker drain {flags} --node-id {id}"));
        println!("Keep its disks for now. To check them again while the broker runs: {next}");
    } else if broker.is_registered {
        println!("Its disks have no salvage files and no stray logs.");
        let next = output::next(format!("kagami quorum unregister-broker {flags} --node-id {id}"));
        println!("To remove it for good, stop it and run: {next}");
    }
    Ok(())
}

async fn left_behind(session: &Session, id: i32, address: Option<&String>) -> SetAside {
    for _ in 0..LAST_LOOKS {
        let set_aside = SetAside::ask(session, id, address).await;
        if !set_aside.has_replicas {
            return set_aside;
        }
        sleep(PAUSE).await;
    }
    SetAside::unknown(id, "it has not yet removed its replicas")
}

async fn require_empty(session: &mut Session, id: i32) -> Result<(), Failure> {
    for _ in 0..LAST_LOOKS {
        session.renew();
        let topics = survey::topics(session).await?.topics;
        let mut replicas =
            topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.replica_nodes);
        if replicas.all(|replica| replica.0 != id) {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    Err(Failure::refused(format!(
        "broker {id} still has replicas, because a partition was created or a move was cancelled meanwhile. Run the \
         command again"
    )))
}

async fn undo(id: i32, options: &Options) -> Result<(), Failure> {
    let mut session = options.target.session()?;
    moves::configure(&mut session, (DRAINED_BROKERS, Edit::Subtract, &id.to_string()), options.dry_run)
        .await??;
    if options.dry_run {
        return dry_run::done(&format!("Broker {id} would get new replicas again."), json!({}));
    }
    let next = output::next(format!("kagami broker balance {}", session.site().flags()));
    output::done(&format!("Broker {id} can get replicas again. To fill it, run: {next}"), json!({}))
}

async fn balance(options: &Options) -> Result<(), Failure> {
    let (mut session, survey) = look(options).await?;
    for broker in survey.brokers.iter().filter(|broker| broker.is_registered) {
        let (id, flags) = (broker.id, session.site().flags());
        if broker.is_drained {
            eprintln!(
                "warning: broker {id} is drained, and gets no replicas. To change that, run: kagami broker drain \
                 {flags} --node-id {id} --undo"
            );
        } else if broker.room_bytes.is_empty() {
            eprintln!(
                "warning: broker {id} is left as it is, because it is stopped or has not reported its free space"
            );
        }
    }
    let plan = plan::plan(&survey.brokers, &survey.partitions, Goal::Balance);
    preview::show(&survey, &plan);
    if !plan.stuck.is_empty() {
        let why = preview::obstacles(&survey, &plan, &session.site().flags());
        eprintln!("warning: some replicas stay on drained or unregistered brokers.\n{why}");
    }
    if plan.moves.is_empty() && survey.moving.is_empty() {
        return output::done("No move would improve the balance.", json!({}));
    }
    if options.dry_run {
        return dry_run::done("The brokers would be balanced.", json!({}));
    }
    carry_out(&mut session, &survey, &plan, options).await?;
    output::done("All moves are complete.", json!({}))
}

/// Also waits for the moves that were running, so that a second run takes up the work of a command that has died.
async fn carry_out(
    session: &mut Session,
    survey: &Survey,
    plan: &Plan,
    options: &Options,
) -> Result<(), Failure> {
    let planned = plan.moves.iter().map(|one| &survey.partitions[one.partition]);
    let watched: BTreeSet<Key> =
        planned.map(|one| (one.topic.clone(), one.index)).chain(survey.moving.keys().cloned()).collect();
    if watched.is_empty() {
        return Ok(());
    }
    moves::choose_directories(session, survey, &plan.moves).await?;
    interrupt::last_line(format!("interrupted. {GOES_ON}"));
    let goes_on = |failure| failure::and(failure, GOES_ON);
    moves::start(session, survey, &plan.moves, options.throttle).await.map_err(goes_on)?;
    println!("The cluster has accepted the moves, and finishes them even if this command ends.");
    moves::watch(session, survey, &watched, options.target.common.timeout()).await.map_err(goes_on)?;
    if options.throttle.is_some() {
        moves::end_throttle(session).await?;
    }
    moves::elect(session, &watched).await
}
