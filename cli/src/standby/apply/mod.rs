//! `kagami standby apply`: brings a standby (a Kagami cluster that mirrors Kafka) in line with the TOML file that
//! describes it. Where they differ, it installs the nodes' files, restarts nodes, and sets up the mirrors.
//!
//! It keeps no state (ADR 163). Each machine tells which files differ and what its process has not loaded, and the
//! status tells which nodes the cluster has. `plan` orders the steps, `guards` stops those that would do harm, and
//! `remote` runs the rendered install.sh. So a second run finds exactly what an interrupted run has left.

mod guards;
mod plan;
mod remote;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use cli_support::admin::observe::Observer;
use cli_support::failure::{Failure, and};
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::terminal::{Consent, Progress, is_attended};
use cli_support::{interrupt, output};
use common::client::QUICK;
use common::security::acl::{Acl, Operation, Resource};
use common::words::{count, quoted};
use kagami_mirror::reason::ReasonCode;
use kagami_report::status::finding::Severity;
use kagami_report::status::{Status, report};
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::plan::{Action, Certificates, Machine, Step};
use super::connect::{self, Row, THIS_MACHINE, Task};
use super::file::Standby;
use super::folder::{Folder, site_path};
use super::kafka::broker_config;
use super::keys::{Keys, Renew};
use super::nodes::{self, Node, Role};
use super::{changes, configs, helm, render};
use crate::{acl, status};

const PAUSE: Duration = Duration::from_millis(500);
/// For a cluster's answer, and for the check of a machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// A failure of a node counts if it stays so long. A start causes shorter ones.
const LASTING: Duration = Duration::from_secs(30);
const GO_BACK: &str = "To go back, undo your change of the files or of the package before the next run";
const REPEAT: &str = "The earlier steps are done. To do the rest, repeat the command";
const REPAIR: &str = "Repair the file, in keys/ if it comes from there, and repeat the command. For new \
                      certificates, use `apply --renew`. The nodes load them within a minute";

#[derive(Args)]
#[command(after_help = examples!("kagami standby apply berlin.toml", "kagami standby apply berlin.toml --dry-run"))]
pub struct ApplyArguments {
    /// The standby's file. With --dry-run, the exit code is 4 if the standby differs from it.
    file: PathBuf,
    /// Make new certificates for all nodes. Those that expire within 30 days are renewed anyway.
    #[arg(long)]
    renew: bool,
    #[arg(long, help = render::OVERWRITE_HELP)]
    overwrite: bool,
    /// Seconds that the command waits for each node, and then for the standby to be ready.
    #[arg(long, value_name = "SECONDS", default_value_t = 900, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    #[command(flatten)]
    options: connect::Options,
}

/// The standby's machines and its cluster.
struct Target<'a> {
    nodes: &'a [Node],
    rendered: changes::Plan,
    /// What the nodes get.
    certificates: Vec<Certificates>,
    /// The nodes that still run with their old files.
    outdated: Vec<&'a Node>,
    overwrite: &'static str,
    timeout: Duration,
    session: Session,
    observer: Observer,
}

pub async fn run(arguments: ApplyArguments) -> Result<(), Failure> {
    let (standby, consent) = (Standby::read(&arguments.file)?, arguments.options.consent);
    let command = format!("kagami standby apply {}", quoted(&arguments.file.to_string_lossy()));
    let (folder, nodes) =
        (Folder { command, ..Folder::new(&arguments.file, &standby, false) }, nodes::of(&standby));
    let patience = PATIENCE.min(Duration::from_secs(arguments.timeout));
    let task = Task::new(standby, Some(folder.path.join("keys")), &arguments.options, patience).await?;
    let (standby, name) = (&task.standby, folder.cluster.as_str());
    let _lock = (!consent.dry_run).then(|| render::lock(&folder)).transpose()?;
    let mut target = Target::new(&arguments, standby, &folder, &nodes)?;
    output::fields(json!({ "cluster": name }));

    let machines =
        if standby.nodes.is_some() { Box::pin(target.check_machines(&folder)).await? } else { Vec::new() };
    let is_first = if machines.is_empty() {
        target.rendered.makes_new_cluster()
    } else {
        machines.iter().all(|(_, machine)| machine.is_new)
    };
    let status = Box::pin(target.observer.look(&status::known_source)).await;
    if plan::refuses_password(status.failed_handshake, &machines) {
        let (path, site) = (folder.path.display(), site_path(name)?);
        return Err(Failure::refused(format!(
            "{name} refuses the administrator's password in {path}/keys/admin.password. Nothing was changed. Put the \
             right password into that file. The last one that was rendered is in {} and {path}/admin.properties",
            site.display()
        )));
    }
    let (cluster, refused) = (status.report.as_ref(), target.refused_brokers(&status).await);
    let unchanged = |why: String| Failure::refused(format!("{why}. Nothing was changed"));
    guards::keep_authority(&certificates_in_use(&folder, &nodes, &machines)?, &target.certificates)
        .map_err(unchanged)?;
    guards::keep_bucket(cluster, standby.bucket.as_ref()).map_err(unchanged)?;
    guards::keep_installed_bucket(cluster, &machines).map_err(unchanged)?;
    let failures = guards::failures(&status);
    let failing =
        Vec::from_iter(nodes.iter().filter(|node| guards::fails(&failures, node)).map(|node| node.id));
    let steps = plan::steps(&machines, cluster, &refused, &failing).map_err(unchanged)?;
    if standby.buckets().next().is_some() {
        Box::pin(target.try_stores(&machines)).await?;
    }
    target.outdated =
        steps.iter().filter(|step| step.action == Action::Restart).map(|step| step.node).collect();
    let is_whole = plan::down(cluster, &nodes).is_none();
    let missing = plan::missing(cluster, &nodes);
    let without_vote = plan::without_vote(cluster, &nodes);
    let changes_chart =
        target.rendered.writes().any(|change| [helm::VALUES, helm::SECRETS].contains(&change.name.as_str()));
    let chart = standby.kubernetes.as_ref().filter(|_| changes_chart || missing.is_some());

    let row = |place: &str, action: &str, what: &str| [place, action, what].map(str::to_owned);
    let (mut rows, mut notes) = (Vec::new(), target.notes(&status, &steps, standby));
    // A step may be the repair. Otherwise the command has none.
    let unloaded = not_loaded(&status).filter(|_| steps.is_empty() && chart.is_none());
    notes.extend(unloaded.iter().map(|why| format!("At {name}, {why}.")));
    if let files @ 1.. = target.rendered.writes().count() {
        rows.push(row(THIS_MACHINE, "write", &format!("{} for {name}", count(files, "file"))));
    }
    rows.extend(steps.iter().map(Step::row));
    // A new broker can run without ever reaching the controllers.
    if let Some(why) = missing.as_deref().filter(|_| is_whole && steps.is_empty() && chart.is_none()) {
        rows.push(row(name, "wait", why));
    }
    let own_rows = rows.len();
    if chart.is_some() {
        rows.push(row(name, "helm", "the values and the Secrets, with the commands that you run"));
    } else if !is_whole && !is_first {
        rows.push(row(name, "connect", "what is missing, once all nodes answer"));
    } else if let Some((connection, _)) = Box::pin(task.plan(is_whole.then_some(target.session()))).await? {
        rows.extend(connection.steps());
        notes.extend(connection.notes);
    }
    connect::show(&rows, &notes);
    // A scheduled job may run in a fresh checkout, and the files that it lacks are no change of the standby.
    let owed = rows.iter().filter(|row| row[0] != THIS_MACHINE).count();
    let has_other_nodes = cluster.is_some_and(|cluster| !plan::notes(&nodes, cluster, "").is_empty());
    if consent.dry_run && owed > 0 {
        return Err(Failure::Differs(format!(
            "{name} needs {}. Dry run: nothing was changed",
            count(owed, "step")
        )));
    } else if consent.dry_run && has_other_nodes {
        return Err(Failure::Differs(format!("{name} has other nodes than its file. See the notes")));
    } else if consent.dry_run && unloaded.is_some() {
        return Err(Failure::Differs(format!("{name} has not loaded its files. {REPAIR}")));
    } else if consent.dry_run {
        return output::done("Nothing to change.", json!({ "changed": 0 }));
    } else if owed > 0 {
        consent.ask(target.session(), ("the standby's name", name), (), async |_, ()| Ok(())).await?;
    }

    interrupt::last_line(format!("interrupted. {REPEAT}"));
    render::write(&target.rendered)?;
    if let Some(kubernetes) = chart {
        // The pod of a new controller is ready only when it votes, so Helm would wait in vain.
        render::show_helm_commands(kubernetes, &folder, is_first, without_vote.is_empty());
        show_admissions(&without_vote, name);
        let next = output::next(folder.command.clone());
        return Err(Failure::Differs(format!("{name} needs these commands. After them, run: {next}")));
    }
    for step in &steps {
        let [place, action, what] = step.row();
        println!("{place}: {action} {what}");
        Box::pin(target.carry_out(step)).await.map_err(|why| and(why, REPEAT))?;
    }
    if !steps.is_empty() || missing.is_some() {
        let mut advice = String::new();
        let all_run = |status: &Status| {
            advice = plan::advice(status.report.as_ref(), &machines);
            plan::missing(status.report.as_ref(), &nodes)
        };
        let waited = Box::pin(target.until(all_run)).await;
        waited.map_err(|why| and(why, &format!("{advice}{REPEAT}")))?;
    }
    let shown = rows.split_off(own_rows);
    let is_standby = Box::pin(connect_nodes(&task, target.session(), &shown, &mut rows, &mut notes)).await?;
    output::fields(connect::as_value(&rows, &notes));
    output::fields(json!({ "changed": rows.len() }));
    if !without_vote.is_empty() {
        Box::pin(target.require_votes(&folder)).await?;
    }
    // After a failover, what needs attention is usually at Kafka, and no step of this command helps.
    if is_standby {
        let mut healthy_since = None;
        let is_ready = |status: &Status| {
            healthy_since = status.is_healthy().then(|| healthy_since.unwrap_or_else(Instant::now));
            status::awaited(status, healthy_since.map(|since| since.elapsed()))
        };
        let advice =
            format!("All steps are done, but {name} is not ready. See: kagami status --cluster {name}");
        let ready = Box::pin(target.until(is_ready)).await.map_err(|why| and(why, &advice))?;
        println!("{name} is ready.");
        for warning in ready.findings().iter().filter(|found| found.severity == Severity::Warning) {
            println!("Warning: {}. See: kagami status --cluster {name}", warning.problem);
        }
    }
    let line = if rows.is_empty() {
        "Nothing to change.".to_owned()
    } else {
        format!("Made {}.", count(rows.len(), "change"))
    };
    // The nodes have changed since the plan.
    let now = Box::pin(target.observer.look(&status::known_source)).await;
    if now.of_cluster.iter().any(|found| found.is(ReasonCode::UpgradePossible)) {
        let next = output::next(format!("kagami quorum upgrade --cluster {name}"));
        println!("The metadata level stays as it is. When you trust this version, run: {next}");
    }
    if unloaded.is_some() && not_loaded(&now).is_some() {
        return Err(Failure::Differs(format!("{name} has not loaded its files. {REPAIR}")));
    }
    output::done(&line, json!({}))
}

fn show_admissions(controllers: &[&Node], name: &str) {
    if !controllers.is_empty() {
        println!("When the new controllers run, add them to the quorum:");
    }
    for node in controllers {
        render::show_step(format!("kagami quorum add --cluster {name} --node-id {}", node.id));
    }
}

/// Kubernetes has no machines that could tell, so there the certificates in keys/ stand for those of the pods.
fn certificates_in_use<'a>(
    folder: &Folder,
    nodes: &'a [Node],
    machines: &[(&'a Node, Machine)],
) -> Result<Vec<(&'a Node, Certificates)>, Failure> {
    let mut all =
        Vec::from_iter(machines.iter().filter_map(|(node, it)| Some((*node, it.certificates_in_use()?))));
    for node in nodes.iter().filter(|_| machines.is_empty()) {
        let keystore = changes::read(&folder.path.join(format!("keys/{}.pem", node.name())))?;
        let ca = changes::read(&folder.path.join("ca.pem"))?.unwrap_or_default();
        all.extend(keystore.map(|own| (node, Certificates { own, ca })));
    }
    Ok(all)
}

fn not_loaded(status: &Status) -> Option<String> {
    Some(status.of_cluster.iter().find(|found| found.is(ReasonCode::NodeFilesNotLoaded))?.sentence())
}

/// Without a report, only the status knows the cause, such as an expired certificate.
fn why_no_report(status: &Status) -> Option<String> {
    status.of_cluster.first().filter(|_| status.report.is_none()).map(|found| found.sentence())
}

/// Plans again, because the restarts take time. Adds its steps to `done`, and says whether the cluster is a standby.
async fn connect_nodes(
    task: &Task,
    session: &mut Session,
    shown: &[Row],
    done: &mut Vec<Row>,
    notes: &mut Vec<String>,
) -> Result<bool, Failure> {
    let planned = Box::pin(task.plan(Some(&mut *session))).await.map_err(|why| and(why, REPEAT))?;
    let Some((connection, kafka)) = planned else { return Ok(false) };
    let (steps, is_standby) = (connection.steps(), connection.standing.moved.is_empty());
    let has_agreed = steps.iter().all(|step| step[0] == THIS_MACHINE || shown.contains(step));
    let news = Vec::from_iter(connection.notes.iter().filter(|note| !notes.contains(*note)).cloned());
    match has_agreed {
        true => news.iter().for_each(|note| println!("Note: {note}")),
        false => connect::show(&steps, &news),
    }
    notes.extend(news);
    if !steps.is_empty() {
        done.extend(Box::pin(task.follow(connection, session, kafka, has_agreed)).await?.steps());
    }
    Ok(is_standby)
}

impl<'a> Target<'a> {
    /// Shows the files that would change, and writes none.
    fn new(
        arguments: &ApplyArguments,
        standby: &Standby,
        folder: &Folder,
        nodes: &'a [Node],
    ) -> Result<Target<'a>, Failure> {
        // The operator may keep the CA's key elsewhere. Then a warning names the certificates that expire.
        let unasked = if folder.path.join("keys/ca.key").exists() { Renew::Expiring } else { Renew::None };
        let mut keys = Keys::open(&folder.path, if arguments.renew { Renew::All } else { unasked })?;
        let files = render::Inputs::read(standby)?.files(standby, folder, nodes, &mut keys)?;
        let rendered = render::plan(folder, nodes, &keys, files, arguments.overwrite)?;
        render::review(folder, &rendered)?;
        let (name, path) = (&folder.cluster, site_path(&folder.cluster)?);
        let whole_path = render::absolute(&path)?;
        let site = match rendered.writes().any(|change| change.name == whole_path) {
            true => Site::unwritten(name, path, &configs::of_administrator(nodes, &keys.ca, &keys.password))?,
            false => Site::named(name)?,
        };
        let timeout = Duration::from_secs(arguments.timeout);
        let mut certificates = Vec::new();
        for node in nodes {
            certificates.push(Certificates { own: keys.node_keystore(node)?, ca: keys.ca.clone() });
        }
        Ok(Target {
            nodes,
            rendered,
            certificates,
            outdated: Vec::new(),
            overwrite: if arguments.overwrite { "--overwrite" } else { "" },
            timeout,
            session: site.session(timeout.min(PATIENCE))?,
            observer: Observer::new(&site, QUICK)?,
        })
    }

    fn session(&mut self) -> &mut Session {
        self.session.renew();
        &mut self.session
    }

    async fn check_machines(&self, folder: &Folder) -> Result<Vec<(&'a Node, Machine)>, Failure> {
        let mut advice = "No machine was changed".to_owned();
        if self.rendered.makes_new_cluster() {
            let (name, path) = (&folder.cluster, folder.path.display());
            advice +=
                &format!(". The keys would be new. If {name} exists already, put its keys into {path}/keys");
        }
        let (mut machines, mut progress) = (Vec::new(), Progress::begin());
        for node in self.nodes {
            progress.show(&format!("checking {} at {}", node.name(), node.host));
            let script = remote::installation(&self.rendered, node, &format!("--check {}", self.overwrite));
            let said = remote::run(node, &script, self.timeout.min(PATIENCE))
                .await
                .map_err(|why| and(why, &advice))?;
            let machine = serde_json::from_str(said.lines().last().unwrap_or_default()).map_err(|error| {
                Failure::refused(format!(
                    "{}: the result of install.sh --check is unreadable: {error}. {advice}",
                    node.host
                ))
            })?;
            machines.push((node, machine));
        }
        Ok(machines)
    }

    /// Only a broker's machine has its network and its identity.
    async fn try_stores(&self, machines: &[(&Node, Machine)]) -> Result<(), Failure> {
        let mut progress = Progress::begin();
        for (node, _) in
            machines.iter().filter(|(node, it)| node.role == Role::Broker && it.gets_new_properties())
        {
            progress.show(&format!("trying the store from {}", node.host));
            let script = remote::trial_of_broker(&self.rendered, node);
            let tried = remote::run(node, &script, self.timeout.min(2 * PATIENCE)).await;
            tried.map_err(|why| {
                and(why, "The broker would not work with its new files. Nothing was changed")
            })?;
        }
        Ok(())
    }

    /// A standby of version 0.5.0 has only the brokers of that time as super users.
    async fn refused_brokers(&self, status: &Status) -> Vec<u16> {
        let seen = status.report.iter().flat_map(|cluster| &cluster.nodes);
        let brokers = Vec::from_iter(seen.filter(|seen| seen.role == report::Role::Broker));
        let mut refused = Vec::new();
        for broker in brokers.iter().filter(|broker| broker.trouble.is_none()) {
            let Some(users) =
                broker_config(&self.session, broker.id, &broker.address, configs::SUPER_USERS).await
            else {
                continue;
            };
            let is_refused = |node: &&Node| {
                brokers.iter().any(|other| other.id == i32::from(node.id))
                    && !users.split(';').any(|user| user == principal(node))
            };
            refused.extend(self.nodes.iter().filter(is_refused).map(|node| node.id));
        }
        refused
    }

    fn notes(&self, status: &Status, steps: &[Step<'_>], standby: &Standby) -> Vec<String> {
        let flags = &status.access.flags;
        let cluster = status.report.as_ref();
        let mut notes = cluster.map(|cluster| plan::notes(self.nodes, cluster, flags)).unwrap_or_default();
        notes.extend(why_no_report(status).map(|why| format!("The status is not known: {why}.")));
        if let Some(step) =
            steps.iter().find(|it| it.action == Action::Restart && plan::stops_applications(status, it.node))
        {
            notes.push(format!(
                "{} is the only broker, so the command asks again before it restarts.",
                step.node.name()
            ));
        }
        if standby.kubernetes.is_some() {
            notes.push("The command cannot see whether Helm has the rendered values.".to_owned());
        }
        notes
    }

    /// The operator changes the quorum, and may have done so while this command ran.
    async fn require_votes(&mut self, folder: &Folder) -> Result<(), Failure> {
        let status = Box::pin(self.until(|status| plan::down(status.report.as_ref(), &[]))).await?;
        let without_vote = plan::without_vote(status.report.as_ref(), self.nodes);
        if without_vote.is_empty() {
            return Ok(());
        }
        show_admissions(&without_vote, &folder.cluster);
        Err(Failure::Differs(format!(
            "{} has {} without a vote. After these commands, run: {}",
            folder.cluster,
            count(without_vote.len(), "controller"),
            output::next(folder.command.clone())
        )))
    }

    async fn carry_out(&mut self, step: &Step<'_>) -> Result<(), Failure> {
        let node = step.node;
        let script = match step.action {
            Action::Admit => {
                let acl = Acl::allow(&principal(node), Operation::ClusterAction, Resource::Cluster);
                return acl::create(self.session(), &[acl], |_| ()).await;
            }
            Action::Restart => return Box::pin(self.restart(node)).await,
            Action::Install | Action::Format | Action::Add => {
                remote::installation(&self.rendered, node, self.overwrite)
            }
            Action::Start => remote::start(node),
        };
        remote::run(node, &script, self.timeout).await.map(drop)
    }

    async fn restart(&mut self, node: &Node) -> Result<(), Failure> {
        let (name, unit) = (node.name().to_string(), format!("kagami-{}", node.role.name()));
        // The check does not see a second --config file, so the operator may know better.
        let stays = format!(
            "The check of its files has failed, so {name} was not restarted. {REPAIR}. If only a second --config file \
             is missing from the check, restart {unit} yourself"
        );
        remote::run(node, &remote::check(node), self.timeout).await.map_err(|why| and(why, &stays))?;
        let status = Box::pin(self.await_turn(node)).await?;
        if node.role == Role::Broker && plan::stops_applications(&status, node) {
            let why = format!("{name} is the only broker, and applications cannot write while it restarts");
            if !is_attended() {
                return Err(Failure::Differs(format!(
                    "{why}. --yes does not cover that. {REPEAT} in a terminal, or first run at {}: sudo systemctl restart {unit}",
                    node.host
                )));
            }
            println!("{why}.");
            Consent::default()
                .ask(self.session(), ("the broker's name", &name), (), async |_, ()| Ok(()))
                .await?;
        }
        let advice = format!(
            "{name} has not come back, so no other node was restarted. At {}, read `journalctl -u {unit}`. {GO_BACK}",
            node.host
        );
        remote::run(node, &format!("systemctl restart {unit}"), self.timeout)
            .await
            .map_err(|why| and(why, &advice))?;
        let is_back = |status: &Status| plan::missing(status.report.as_ref(), [node]);
        self.until(is_back).await.map_err(|why| and(why, &advice))?;
        self.outdated.retain(|other| other.id != node.id);
        Ok(())
    }

    /// Waits until the cluster can spare the node, and no node has got worse with the new files.
    async fn await_turn(&mut self, node: &Node) -> Result<Status, Failure> {
        let (nodes, outdated, lasting) = (self.nodes, self.outdated.clone(), LASTING.min(self.timeout / 2));
        let (mut since, mut harm) = (None, None);
        let obstacle = |status: &Status| {
            let (cluster, failures) = (status.report.as_ref(), guards::failures(status));
            if plan::is_out(cluster, node) {
                return None;
            }
            let Some(worse) = guards::worse_node(&failures, nodes, &outdated, node) else {
                since = None;
                let may_repair = guards::fails(&failures, node) && plan::lags_alone(cluster, nodes, node);
                return plan::out_of_sync(cluster, nodes).filter(|_| !may_repair);
            };
            if since.get_or_insert_with(Instant::now).elapsed() < lasting {
                return Some(worse);
            }
            harm = Some(worse);
            None
        };
        let stays = format!("So {} was not restarted", node.name());
        let status = self.until(obstacle).await.map_err(|why| and(why, &stays))?;
        harm.map_or(Ok(status), |why| Err(Failure::refused(format!("{why}. {stays}. {GO_BACK}"))))
    }

    /// Gives the first status in which there is no obstacle.
    async fn until(
        &mut self,
        mut obstacle: impl FnMut(&Status) -> Option<String>,
    ) -> Result<Status, Failure> {
        let (deadline, mut progress) = (Instant::now() + self.timeout, Progress::begin());
        loop {
            let status = Box::pin(self.observer.look(&status::known_source)).await;
            let Some(awaited) = obstacle(&status) else { return Ok(status) };
            let awaited = why_no_report(&status).unwrap_or(awaited);
            if Instant::now() >= deadline {
                return Err(Failure::timed_out(awaited));
            }
            progress.show(&format!("waiting: {awaited}"));
            sleep(PAUSE).await;
        }
    }
}

fn principal(broker: &Node) -> String {
    format!("User:CN={}", broker.name())
}
