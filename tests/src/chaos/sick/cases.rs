//! What can be wrong with a node of the standby, and the names of the cases.

use std::fmt;

use anyhow::{Context, Result, ensure};

use crate::chaos::{Action, Node};
use crate::cluster::{Cluster, LinkKind};
use crate::proxy::Link;
use crate::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sickness {
    BrokerDead,
    BrokerFrozen,
    BrokerFull,
    BrokerDeaf,
    BrokerMute,
    BrokerIsolated,
    BrokerUnreachedByBrokers,
    BrokerReachesNoBroker,
    BrokerMissesOneBroker,
    BrokerReachesNoController,
    BrokerMissesActiveController,
    NameServerSilent,
    ControllerDead,
    ControllerFrozen,
    ControllerDeaf,
    ControllerMute,
    ControllerLosesAnswers,
    ControllerUnreachedByBrokers,
    FollowerFrozen,
    FollowerDeaf,
}

use Sickness::*;

const HEALTHY: &str = "healthy";
const OF_BROKERS: [(&str, Sickness); 12] = [
    ("broker-dead", BrokerDead),
    ("broker-frozen", BrokerFrozen),
    ("broker-full", BrokerFull),
    ("broker-deaf", BrokerDeaf),
    ("broker-mute", BrokerMute),
    ("broker-isolated", BrokerIsolated),
    ("broker-unreached-by-brokers", BrokerUnreachedByBrokers),
    ("broker-reaches-no-broker", BrokerReachesNoBroker),
    ("broker-misses-one-broker", BrokerMissesOneBroker),
    ("broker-reaches-no-controller", BrokerReachesNoController),
    ("broker-misses-active-controller", BrokerMissesActiveController),
    // It strikes the controllers and the command too.
    ("name-server-silent", NameServerSilent),
];
const OF_CONTROLLERS: [(&str, Sickness); 8] = [
    ("controller-dead", ControllerDead),
    ("controller-frozen", ControllerFrozen),
    ("controller-deaf", ControllerDeaf),
    ("controller-mute", ControllerMute),
    ("controller-loses-answers", ControllerLosesAnswers),
    ("controller-unreached-by-brokers", ControllerUnreachedByBrokers),
    ("follower-frozen", FollowerFrozen),
    ("follower-deaf", FollowerDeaf),
];
/// Each causes an election. A link has one state at a time, and these leave a sick broker's links as bad as they are.
const ELECTIONS: [Sickness; 3] = [ControllerDead, ControllerFrozen, ControllerDeaf];

/// No sickness, one, or that of a broker and then an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case(Vec<Sickness>);

/// The nodes that a case may strike.
#[derive(Clone, Copy, Debug)]
pub struct Targets {
    pub broker: i32,
    pub other_broker: i32,
    pub active: i32,
    /// A controller that is not active.
    pub follower: i32,
}

fn named() -> impl Iterator<Item = (&'static str, Sickness)> {
    OF_BROKERS.into_iter().chain(OF_CONTROLLERS)
}

impl Case {
    /// Each sickness alone, and each sick broker with an election. The seed chooses what causes the election.
    pub fn all(seed: u64) -> Vec<Case> {
        let mut cases = vec![Case(Vec::new())];
        cases.extend(named().map(|(_, sickness)| Case(vec![sickness])));
        let first = Random::new(seed).below(ELECTIONS.len());
        let elections = ELECTIONS.into_iter().cycle().skip(first);
        // An election would end this sickness.
        let lasting = OF_BROKERS.into_iter().filter(|(_, it)| *it != BrokerMissesActiveController);
        cases.extend(lasting.zip(elections).map(|((_, broker), election)| Case(vec![broker, election])));
        cases
    }

    pub fn parse(name: &str) -> Result<Case> {
        if name == HEALTHY {
            return Ok(Case(Vec::new()));
        }
        let mut parts = Vec::new();
        for part in name.split('+') {
            let (_, sickness) = named().find(|(known, _)| *known == part).with_context(|| {
                let known = Vec::from_iter(named().map(|(known, _)| known)).join(", ");
                format!("there is no case {part:?}. The cases are {HEALTHY}, {known}")
            })?;
            parts.push(sickness);
        }
        let is_covered = match parts[..] {
            [_] => true,
            [broker, election] => {
                OF_BROKERS.iter().any(|(_, it)| *it == broker) && ELECTIONS.contains(&election)
            }
            _ => false,
        };
        ensure!(
            is_covered,
            "{name} is no pair. Name a broker's case, and add +controller-dead, +controller-frozen or +controller-deaf"
        );
        Ok(Case(parts))
    }

    pub fn is_pair(&self) -> bool {
        self.0.len() == 2
    }

    pub fn fills_disk(&self) -> bool {
        self.0.contains(&BrokerFull)
    }

    pub fn silences_name_server(&self) -> bool {
        self.0.contains(&NameServerSilent)
    }

    /// Whether clients get answers from `Targets::broker`.
    pub fn broker_answers(&self) -> bool {
        !matches!(self.0.first(), Some(BrokerDead | BrokerFrozen | BrokerDeaf))
    }

    /// All nodes must still run.
    pub fn actions(&self, cluster: &Cluster, targets: Targets) -> Result<Vec<Action>> {
        let mut actions = Vec::new();
        for sickness in &self.0 {
            actions.extend(sickness.actions(cluster, targets)?);
        }
        Ok(actions)
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = named().filter(|(_, sickness)| self.0.contains(sickness)).map(|(name, _)| name);
        let name = Vec::from_iter(names).join("+");
        f.pad(if name.is_empty() { HEALTHY } else { &name })
    }
}

impl Sickness {
    fn actions(self, cluster: &Cluster, targets: Targets) -> Result<Vec<Action>> {
        let Targets { broker, other_broker, active, follower } = targets;
        let to_broker = |id: i32, link: Link| Action::Break(Node::Broker(id), LinkKind::Brokers, link);
        let to_controller = |id: i32, link: Link| Action::Break(Node::Controller(id), LinkKind::Quorum, link);
        let from_broker = Link::SilentFor { pid: cluster.pid(broker)? };
        let others = cluster.brokers().into_iter().filter(|id| *id != broker);
        let no_broker = others.map(|id| to_broker(id, from_broker));
        let no_controller = cluster.controllers().into_iter().map(|id| to_controller(id, from_broker));
        let unreached = to_broker(broker, Link::Silent);
        Ok(match self {
            BrokerDead => vec![Action::Kill(Node::Broker(broker))],
            BrokerFrozen => vec![Action::Pause(Node::Broker(broker))],
            BrokerFull => vec![Action::FillDisk(broker)],
            BrokerDeaf => {
                vec![unreached, Action::Break(Node::Broker(broker), LinkKind::Clients, Link::Silent)]
            }
            BrokerMute => no_broker.chain(no_controller).collect(),
            BrokerIsolated => no_broker.chain(no_controller).chain([unreached]).collect(),
            BrokerUnreachedByBrokers => vec![unreached],
            BrokerReachesNoBroker => no_broker.collect(),
            BrokerMissesOneBroker => vec![to_broker(other_broker, from_broker)],
            BrokerReachesNoController => no_controller.collect(),
            BrokerMissesActiveController => vec![to_controller(active, from_broker)],
            NameServerSilent => Vec::new(),
            ControllerDead => vec![Action::Kill(Node::Controller(active))],
            ControllerFrozen => vec![Action::Pause(Node::Controller(active))],
            ControllerDeaf => vec![to_controller(active, Link::Silent)],
            ControllerMute => {
                let from_active = Link::SilentFor { pid: cluster.pid(active)? };
                let voters = cluster.controllers().into_iter().filter(|id| *id != active);
                voters.map(|id| to_controller(id, from_active)).collect()
            }
            ControllerLosesAnswers => vec![to_controller(active, Link::NoAnswers)],
            ControllerUnreachedByBrokers => {
                let pids = [cluster.pid(1)?, cluster.pid(2)?, cluster.pid(3)?];
                vec![to_controller(active, Link::SilentForThree { pids })]
            }
            FollowerFrozen => vec![Action::Pause(Node::Controller(follower))],
            FollowerDeaf => vec![to_controller(follower, Link::Silent)],
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_case_can_be_named_and_no_name_asks_for_two_sick_brokers() {
        for case in (0..10).flat_map(Case::all) {
            assert_eq!(Case::parse(&case.to_string()).unwrap(), case);
        }
        for name in ["", "broker", "broker-dead+broker-full", "controller-dead+controller-deaf"] {
            assert!(Case::parse(name).is_err(), "{name}");
        }
    }
}
