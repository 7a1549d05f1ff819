//! What would be lost with a node: `kagami quorum check-shrink`, and the look before a broker is unregistered.

use clap::Args;
use cli_support::admin::quorum;
use cli_support::failure::Failure;
use cli_support::output;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use cli_support::target::ServerTarget;
use common::config::HostPort;
use common::words;
use serde_json::json;
use tokio::time::Instant;

use crate::brokers::preview::without_leader;
use crate::brokers::set_aside::SetAside;
use crate::brokers::survey::{self, Survey};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami quorum check-shrink --cluster berlin --keep-brokers 1,2,3 --keep-controllers 101,102,103",
    "kagami quorum check-shrink --bootstrap-server berlin-1:9092 --keep-brokers 1 --keep-controllers 101",
))]
pub struct ShrinkArgs {
    /// The node ids of the brokers that stay, separated by commas.
    #[arg(long, value_name = "IDS", value_delimiter = ',', required = true)]
    keep_brokers: Vec<i32>,
    /// The node ids of the controllers that stay, separated by commas.
    #[arg(long, value_name = "IDS", value_delimiter = ',', required = true)]
    keep_controllers: Vec<i32>,
    #[command(flatten)]
    target: ServerTarget,
}

pub async fn check(arguments: ShrinkArgs) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    let survey = Survey::take(&mut session).await?;
    let quorum = quorum::ask(&mut session).await?;
    let flags = session.site().flags();
    let leaving = Vec::from_iter(
        survey.brokers.iter().map(|one| one.id).filter(|id| !arguments.keep_brokers.contains(id)),
    );
    if !leaving.is_empty() {
        survey.require_all_topics()?;
    }
    let brokers = Vec::from_iter(leaving.iter().copied().filter(|id| !survey.held_by(*id).is_empty()));
    let voters = quorum.current_voters.iter().map(|voter| voter.replica_id.0);
    let controllers = Vec::from_iter(voters.filter(|id| !arguments.keep_controllers.contains(id)));
    output::fields(json!({ "brokers": brokers, "controllers": controllers }));
    let mut reasons = Vec::new();
    for id in brokers {
        let held = survey.held_by(id);
        let count = words::count(held.len(), "replica");
        reasons.push(format!("Broker {id} still has {count} ({}).", survey.names(held)));
        let leaderless =
            Vec::from_iter(held.iter().copied().filter(|at| survey.partitions[*at].leader.is_none()));
        if leaderless.is_empty() {
            let next = output::next(format!("kagami broker drain {flags} --node-id {id}"));
            reasons.push(format!("First run: {next}"));
        } else {
            reasons.push(format!("It cannot be drained without a leader for {}.", survey.names(&leaderless)));
            reasons.push(without_leader(&flags));
        }
    }
    let mut disks_to_keep = Vec::new();
    for broker in survey.brokers.iter().filter(|one| one.is_registered && leaving.contains(&one.id)) {
        let id = broker.id;
        let set_aside = SetAside::ask(&session, id, survey.addresses.get(&id)).await;
        let Some(warning) = set_aside.warning() else { continue };
        disks_to_keep.push(id);
        // Shrinking deletes no disk, and a broker that was scaled away must not block each later upgrade.
        match set_aside.folders.is_empty() {
            true => eprintln!("warning: {warning}"),
            false => reasons.push(warning),
        }
    }
    output::fields(json!({ "disks_to_keep": disks_to_keep }));
    for id in controllers {
        let next = output::next(format!("kagami quorum remove {flags} --node-id {id}"));
        reasons.push(format!("Controller {id} still votes. First run: {next}"));
    }
    if reasons.is_empty() {
        return output::done("No other broker has a replica, and no other controller votes.", json!({}));
    }
    Err(Failure::refused(format!(
        "the cluster cannot shrink to these nodes yet.\n  {}",
        reasons.join("\n  ")
    )))
}

/// The partitions that name a broker, and the other records on its disks.
pub struct Replicas {
    all: Vec<String>,
    /// No other replica is in sync.
    only: Vec<String>,
    /// Why the lists are not known.
    unknown: Option<String>,
    is_running: bool,
    set_aside: SetAside,
}

impl AtStake for Replicas {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for name in &self.only {
            stakes.fact(format!("the broker has the only in-sync replica of {name}"));
        }
        if self.unknown.is_some() {
            stakes.fact("the broker's replicas are not known".to_owned());
        }
        if self.set_aside.warning().is_some() {
            stakes.fact("the broker's disks may have the only copy of some records".to_owned());
        }
        stakes
    }
}

impl Replicas {
    /// This never fails: the key of a stolen broker must be revoked even if no broker answers.
    pub async fn of(session: &mut Session, id: i32) -> Replicas {
        let answer = if session.are_controllers() {
            Err(Failure::refused("only brokers list them, so give --bootstrap-server to see them"))
        } else {
            session.go_on_until(Instant::now() + session.time_left() / 4);
            survey::topics(session).await
        };
        session.renew();
        let address =
            answer.iter().flat_map(|answer| &answer.brokers).find(|one| one.node_id.0 == id).map(|one| {
                HostPort::new(one.host.to_string(), u16::try_from(one.port).unwrap_or_default()).to_string()
            });
        let unknown = answer.as_ref().err().map(Failure::to_string);
        let set_aside = match unknown {
            Some(_) => SetAside::unknown(id, "this command has not learned its address"),
            None => SetAside::ask(session, id, address.as_ref()).await,
        };
        session.renew();
        let mut replicas =
            Replicas { all: Vec::new(), only: Vec::new(), unknown, is_running: address.is_some(), set_aside };
        for topic in answer.iter().flat_map(|answer| &answer.topics) {
            let Some(name) = &topic.name else { continue };
            for one in topic.partitions.iter().filter(|one| survey::ids(&one.replica_nodes).contains(&id)) {
                let name = format!("{}-{}", name.0.as_str(), one.partition_index);
                if one.isr_nodes.iter().all(|member| member.0 == id) {
                    replicas.only.push(name.clone());
                }
                replicas.all.push(name);
            }
        }
        replicas
    }

    pub fn may_lose_records(&self) -> bool {
        self.unknown.is_some() || !self.only.is_empty() || self.set_aside.warning().is_some()
    }

    pub fn warn(&self, session: &Session, id: i32) {
        self.set_aside.report();
        if let Some(why) = &self.unknown {
            eprintln!("warning: it is not known whether broker {id} still has replicas: {why}");
            return;
        }
        if self.is_running {
            eprintln!(
                "warning: broker {id} is running. Drain it and stop it first. The controller unregisters a running \
                 broker only if it has a node certificate, whose keys it then blocks"
            );
        }
        output::fields(json!({ "replicas": self.all, "only_replicas": self.only }));
        if !self.all.is_empty() {
            eprintln!(
                "warning: broker {id} still has {} ({}). To move them to other brokers, run: kagami broker drain {} \
                 --node-id {id}",
                words::count(self.all.len(), "replica"),
                words::some_of(&self.all),
                session.site().flags()
            );
        }
        if !self.only.is_empty() {
            eprintln!(
                "warning: no other broker has an in-sync replica of {}. Their records can be lost with the disk of \
                 broker {id}",
                words::some_of(&self.only)
            );
        }
    }
}
