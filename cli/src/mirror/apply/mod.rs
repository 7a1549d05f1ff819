//! `kagami mirror apply`: creates and alters the mirrors that a TOML file names. It never fails over, pauses or
//! deletes, and it never makes a topic read-only that exists here. It checks all mirrors before it changes any.

pub mod file;
mod retired;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use cli_support::admin::configs::{Stored, configs_of};
use cli_support::admin::gather::describe_all;
use cli_support::failure::Failure;
use cli_support::mirror::check::{Checks, check_source, reaches_source};
use cli_support::mirror::choice::list_mirrors;
use cli_support::mirror::creation::{Purpose, create_mirror};
use cli_support::mirror::selection::Selection;
use cli_support::mirror::wish::{Difference, Wish, in_force, is_connection_key, is_secret};
use cli_support::output;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use cli_support::terminal::Consent;
use common::config::client_file::BOOTSTRAP_SERVERS;
use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, MODE};
use common::words;
use serde_json::{Value, json};

pub use self::retired::is_retired;
use super::add::add_new_topics;
use super::create::stopped_patterns;
use super::exclusion::{self, ConfigConsent, NewlyCopied};
use super::synchronous::tell_of_mode;

const COLUMNS: [&str; 6] = ["mirror", "kind", "name", "in_cluster", "in_file", "action"];
const LEFT_ALONE: &str = "left alone";

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror apply --cluster berlin -f mirrors.toml --dry-run",
    "kagami mirror apply --cluster berlin -f mirrors.toml",
))]
pub struct ApplyArguments {
    #[command(flatten)]
    target: ServerTarget,
    /// A TOML file with a table for each mirror. A table has the keys source, topics and config.
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    overrides: Overrides,
    /// Change nothing. The exit code is 4 if the command would change something.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Args, Clone, Copy)]
pub struct Overrides {
    /// Go on even if a check of a source fails.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    consent: ConfigConsent,
}

/// One thing in which the cluster and the file differ.
#[derive(Clone, Default)]
struct Row {
    mirror: String,
    kind: &'static str,
    name: String,
    in_cluster: Option<String>,
    in_file: Option<String>,
    action: &'static str,
}

impl Row {
    fn new(mirror: &str, kind: &'static str, name: &str, action: &'static str) -> Row {
        Row { mirror: mirror.to_owned(), kind, name: name.to_owned(), action, ..Row::default() }
    }

    fn cells(&self) -> [Option<&str>; 6] {
        let (found, wanted) = (self.in_cluster.as_deref(), self.in_file.as_deref());
        [Some(&self.mirror), Some(self.kind), Some(&self.name), found, wanted, Some(self.action)]
    }
}

/// The checks of the source that must pass. A deployment repeats the command, also while a source is lost.
#[derive(Clone, Copy, PartialEq)]
enum Required {
    All,
    /// The source answers, but some of its brokers may be down.
    AllButConnections,
    Nothing,
}

impl Required {
    /// `is_stopped`: a failover has stopped the patterns, so the command adds no topic.
    async fn of_existing(
        session: &mut Session,
        mirror: &str,
        checks: &Checks,
        changes: &Stored,
        is_stopped: bool,
    ) -> Required {
        if checks.has_reached_source() {
            return if is_stopped { Required::Nothing } else { Required::AllButConnections };
        }
        // If the stored settings work, the fault is in the file.
        let is_file_wrong = (checks.has_found_other_cluster() && changes.contains_key(BOOTSTRAP_SERVERS))
            || (changes.keys().any(|key| is_connection_key(key))
                && reaches_source(session, mirror).await != Some(false));
        if is_file_wrong { Required::All } else { Required::Nothing }
    }
}

struct Plan {
    wish: Wish,
    checks: Checks,
    required: Required,
    /// The keys to set. `None`: the mirror does not exist.
    changes: Option<BTreeMap<String, Option<String>>>,
    newly_copied: Option<NewlyCopied>,
    rows: Vec<Row>,
}

impl Plan {
    async fn make(session: &mut Session, wish: Wish) -> Result<Plan, Failure> {
        let mirror = &wish.mirror;
        let stored = configs_of(session, mirror).await?;
        let mut checks = match check_source(session, mirror, Some(&wish.configs), &wish.patterns).await {
            Err(Failure::TimedOut(why)) if stored.is_some() => {
                session.renew();
                Checks::not_made(why)
            }
            checks => checks?,
        };
        let (mut absent, mut required) = (BTreeSet::new(), Required::All);
        let (mut rows, changes, topics) = match stored {
            None => (vec![Row::new(mirror, "mirror", mirror, "create")], None, BTreeMap::new()),
            Some(stored) => {
                let differences = wish.differences(&stored, checks.has_same_login == Some(true));
                let changes = changes(&wish, &differences);
                if !changes.is_empty() {
                    Box::pin(exclusion::check_alter(session, mirror, &changes)).await?;
                }
                let is_stopped = Box::pin(stopped_patterns(session, mirror)).await?.is_some();
                required =
                    Box::pin(Required::of_existing(session, mirror, &checks, &changes, is_stopped)).await;
                absent = checks.leave_to_patterns(&stored, is_stopped)?;
                let partitions = describe_all(session, Some(mirror)).await?;
                let topics = partitions.into_iter().map(|partition| (partition.topic, partition.writable));
                (config_rows(&wish, &stored, differences), Some(changes), topics.collect())
            }
        };
        rows.extend(topic_rows(&wish, &checks, topics, &absent)?);
        let newly_copied = match &changes {
            Some(changes) => NewlyCopied::ask(session, mirror, changes, ConfigConsent::default()).await?,
            None => None,
        };
        Ok(Plan { wish, checks, required, changes, newly_copied, rows })
    }

    fn actions(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| row.action != LEFT_ALONE)
    }

    async fn carry_out(
        &self,
        session: &mut Session,
        consent: ConfigConsent,
        was_asked: bool,
    ) -> Result<(), Failure> {
        let mirror = &self.wish.mirror;
        match &self.changes {
            None => create_mirror(session, mirror, &self.wish.configs, Purpose::Ordinary).await.map(drop)?,
            Some(changes) if changes.is_empty() => {}
            Some(changes) => {
                exclusion::alter(
                    session,
                    mirror,
                    changes,
                    consent,
                    self.newly_copied.as_ref().filter(|_| was_asked),
                )
                .await?
            }
        }
        add_new_topics(session, mirror, &self.checks, false).await
    }
}

struct Plans(Vec<Plan>);

impl AtStake for Plans {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for plan in &self.0 {
            for Row { mirror, kind, name, action, .. } in plan.actions() {
                stakes.fact(format!("the command would now {action} the {kind} {name} for mirror {mirror}"));
            }
            if let Some(copied) = &plan.newly_copied {
                copied.add_stakes(&plan.wish.mirror, &mut stakes);
            }
        }
        stakes
    }
}

/// The secrets go with each change, because the cluster gives no stored secret to a new address.
fn changes(wish: &Wish, differences: &[Difference]) -> BTreeMap<String, Option<String>> {
    let is_sent =
        |key: &String| differences.iter().any(|difference| difference.key == *key || is_secret(key));
    let sent = wish.configs.iter().filter(|(key, _)| is_sent(key));
    sent.map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
}

fn config_rows(wish: &Wish, stored: &Stored, differences: Vec<Difference>) -> Vec<Row> {
    let row = |key: &str, action| Row::new(&wish.mirror, "config", key, action);
    let set = differences.into_iter().map(|Difference { key, found, wanted }| Row {
        in_cluster: found,
        in_file: Some(wanted),
        ..row(&key, "set")
    });
    let unnamed = stored.keys().filter(|key| !wish.configs.contains_key(*key));
    set.chain(unnamed.map(|key| Row { in_cluster: in_force(stored, key), ..row(key, LEFT_ALONE) })).collect()
}

/// `topics` tells of each topic of the mirror whether it takes writes. The command does not add the topics `absent`.
fn topic_rows(
    wish: &Wish,
    checks: &Checks,
    mut topics: BTreeMap<String, bool>,
    absent: &BTreeSet<String>,
) -> Result<Vec<Row>, Failure> {
    let row = |name: &str, action| Row::new(&wish.mirror, "topic", name, action);
    let new = checks.new_topics().into_iter().filter(|topic| !topics.contains_key(topic.name.as_str()));
    let mut rows: Vec<Row> = new.map(|topic| row(&topic.name, "add")).collect();
    let absent = absent.iter().filter(|name| !topics.contains_key(*name));
    rows.extend(absent.map(|name| Row { in_cluster: Some("absent".to_owned()), ..row(name, LEFT_ALONE) }));
    let writable = checks.topics.iter().flatten().filter(|topic| topic.is_writable_here);
    topics.extend(writable.map(|topic| (topic.name.to_string(), true)));
    if !wish.patterns.is_empty() {
        let named = Selection::new(&wish.patterns)?.choose(topics.keys().map(String::as_str));
        topics.retain(|name, is_writable| *is_writable || !named.contains(name));
    }
    rows.extend(topics.into_iter().map(|(name, is_writable)| Row {
        in_cluster: Some(if is_writable { "writable" } else { "copied" }.to_owned()),
        ..row(&name, LEFT_ALONE)
    }));
    Ok(rows)
}

pub async fn run(arguments: ApplyArguments) -> Result<(), Failure> {
    let wishes = file::read(&arguments.file)?;
    let mut session = arguments.target.session()?;
    let plans = Box::pin(review(&mut session, wishes, arguments.overrides)).await?;
    let changes = plans.iter().flat_map(Plan::actions).count();
    if changes == 0 {
        return output::done("Nothing to change.", json!({ "changed": 0 }));
    }
    if arguments.dry_run {
        let (flags, file) = (session.site().flags(), words::quoted(&arguments.file.to_string_lossy()));
        let consent =
            if arguments.overrides.consent.delete_older_records { " --delete-older-records" } else { "" };
        let next = output::next(format!("kagami mirror apply {flags} -f {file}{consent}"));
        let found = words::count(changes, "difference");
        return Err(Failure::Differs(format!("{found}, nothing was changed. To follow the file: {next}")));
    }
    let changes = Box::pin(carry_out(&mut session, plans, arguments.overrides, arguments.yes)).await?;
    output::done(&format!("Made {}.", words::count(changes, "change")), json!({ "changed": changes }))
}

/// What `follow` would do now, as an action and its object. Prints nothing.
pub async fn preview(session: &mut Session, wish: Wish) -> Result<Vec<(&'static str, String)>, Failure> {
    let plan = Box::pin(Plan::make(session, wish)).await?;
    let step = |row: &Row| {
        let value = row.in_file.as_ref().filter(|value| !value.contains('\n'));
        let value = value.map(|value| format!("={value}")).unwrap_or_default();
        (row.action, format!("{} {}{value} of mirror {}", row.kind, row.name, row.mirror))
    };
    Ok(plan.actions().map(step).collect())
}

/// The work of the verb, for a command that has its own file.
pub async fn follow(
    session: &mut Session,
    wishes: Vec<Wish>,
    overrides: Overrides,
    yes: bool,
) -> Result<(), Failure> {
    let plans = Box::pin(review(session, wishes, overrides)).await?;
    Box::pin(carry_out(session, plans, overrides, yes)).await.map(drop)
}

/// Shows the differences, and refuses if a check fails.
async fn review(
    session: &mut Session,
    wishes: Vec<Wish>,
    overrides: Overrides,
) -> Result<Vec<Plan>, Failure> {
    let (mut plans, mut rows) = (Vec::new(), Vec::new());
    for wish in wishes {
        let mirror = &wish.mirror;
        if Box::pin(is_retired(session, mirror)).await? {
            println!(
                "Mirror {mirror} is not created again, because this cluster has taken over and is production for it. \
                 Remove the mirror from the file. If you do need it, use `kagami mirror create`."
            );
            rows.push(Row {
                in_cluster: Some("deleted".to_owned()),
                ..Row::new(mirror, "mirror", mirror, LEFT_ALONE)
            });
        } else {
            let plan = Plan::make(session, wish).await?;
            rows.extend(plan.rows.clone());
            plans.push(plan);
        }
    }
    let names = list_mirrors(session).await?.into_iter().map(|listed| listed.mirror_name.to_string());
    let unnamed = names.filter(|name| plans.iter().all(|plan| plan.wish.mirror != *name));
    rows.extend(unnamed.map(|name| Row::new(&name, "mirror", &name, LEFT_ALONE)));
    show(&plans, &rows);
    require_sources(&plans, overrides.force)?;
    for plan in &plans {
        if plan.changes.is_some() && plan.checks.topics.is_none() {
            eprintln!(
                "warning: the source of mirror {} could not be checked, so the command compares only its configs. \
                 To see whether the mirror copies, run: {}",
                plan.wish.mirror,
                session.site().status_command()
            );
        }
        let is_set = plan.changes.as_ref().is_none_or(|changes| changes.contains_key(MODE));
        if let Some(mode) = plan.wish.configs.get(MODE).filter(|_| is_set) {
            tell_of_mode(session, Some(mode), plan.wish.configs.get(AUTOMATIC_FAILOVER));
        }
        if let Some(copied) = &plan.newly_copied {
            copied.check(&plan.wish.mirror, overrides.consent)?;
        }
    }
    Ok(plans)
}

/// Gives the number of changes.
async fn carry_out(
    session: &mut Session,
    plans: Vec<Plan>,
    overrides: Overrides,
    yes: bool,
) -> Result<usize, Failure> {
    let consent = Consent { dry_run: false, yes };
    let plans = Box::pin(agree(session, plans, consent, overrides.force)).await?;
    for plan in &plans {
        plan.carry_out(session, overrides.consent, consent.will_ask()).await?;
    }
    Ok(plans.iter().flat_map(Plan::actions).count())
}

fn require_sources(plans: &[Plan], force: bool) -> Result<(), Failure> {
    for plan in plans.iter().filter(|plan| plan.required == Required::All) {
        plan.checks.require_other_cluster(&plan.wish.mirror)?;
    }
    for plan in plans.iter().filter(|_| !force) {
        let unknown = || Failure::refused("the source could not be checked, nothing was changed");
        let verdict = match plan.required {
            Required::All => plan
                .checks
                .verdict()
                .and_then(|()| plan.checks.topics.as_ref().map(|_| ()).ok_or_else(unknown)),
            Required::AllButConnections => plan.checks.verdict_without_connections(),
            Required::Nothing => Ok(()),
        };
        let mirror = &plan.wish.mirror;
        verdict
            .map_err(|why| Failure::refused(format!("mirror {mirror}: {why}. To go on anyway: --force")))?;
    }
    Ok(())
}

/// Asks for the name of each mirror that may lose records. Gives the plans of the last look.
async fn agree(
    session: &mut Session,
    mut plans: Vec<Plan>,
    consent: Consent,
    force: bool,
) -> Result<Vec<Plan>, Failure> {
    let loses = |plan: &&Plan| plan.newly_copied.as_ref().is_some_and(|copied| copied.loss().is_some());
    let mirrors: Vec<String> = plans.iter().filter(loses).map(|plan| plan.wish.mirror.clone()).collect();
    for mirror in mirrors {
        let look_again =
            async |session: &mut Session, Plans(shown)| plan_again(session, shown, force).await.map(Plans);
        plans =
            consent.ask(session, ("the mirror's name", mirror.as_str()), Plans(plans), look_again).await?.0;
    }
    Ok(plans)
}

/// Each plan can go out of date during a question. For example, a topic to add may exist here by now.
async fn plan_again(session: &mut Session, shown: Vec<Plan>, force: bool) -> Result<Vec<Plan>, Failure> {
    let mut plans = Vec::new();
    for plan in shown {
        plans.push(Box::pin(Plan::make(session, plan.wish)).await?);
    }
    require_sources(&plans, force)?;
    Ok(plans)
}

fn show(plans: &[Plan], rows: &[Row]) {
    let is_news = |checks: &Checks| checks.verdict().is_err() || checks.has_gaps();
    for plan in plans.iter().filter(|plan| plan.changes.is_none() || is_news(&plan.checks)) {
        println!("The source of mirror {}:", plan.wish.mirror);
        plan.checks.print();
        println!();
    }
    if !rows.is_empty() {
        let cells = |row: &Row| row.cells().map(|cell| cell.unwrap_or("-").to_owned()).to_vec();
        let headings = COLUMNS.map(|column| column.replace('_', "-"));
        output::print_table(&headings.each_ref().map(String::as_str), rows.iter().map(cells).collect());
    }
    let differences = rows.iter().map(|row| COLUMNS.into_iter().zip(row.cells()).collect::<Value>());
    let sources = plans.iter().map(|plan| {
        let mut source = json!({ "mirror": plan.wish.mirror, "checks": plan.checks.as_value() });
        if let Some(copied) = &plan.newly_copied {
            source["older"] = copied.as_value();
        }
        source
    });
    output::fields(
        json!({ "differences": differences.collect::<Value>(), "sources": sources.collect::<Value>() }),
    );
}
