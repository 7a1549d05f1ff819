//! Asks the cluster for its brokers, their disks, and the places and sizes of all replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::failure::Failure;
use cli_support::session::Session;
use common::config::HostPort;
use common::metadata::moves::{DRAINED_BROKERS, broker_ids};
use common::words;
use protocol::StrBytes;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeConfigsRequest, ListPartitionReassignmentsRequest,
    MetadataRequest, MetadataResponse,
};
use tokio::time::{Instant, sleep};

use super::disks::{self, Disks};
use super::plan::{Broker, Partition};

pub const BROKER_RESOURCE: i8 = 4;
/// Brokers learn of a new or deleted topic one after the other, so a survey that does not add up is repeated.
const TRIES: usize = 8;
const PAUSE: Duration = Duration::from_millis(250);

/// A topic's name and a partition's number.
pub type Key = (String, i32);

#[derive(Default)]
pub struct Survey {
    /// By id.
    pub brokers: Vec<Broker>,
    pub partitions: Vec<Partition>,
    /// Of the running brokers.
    pub addresses: BTreeMap<i32, String>,
    /// Of the brokers that have answered.
    pub disks: BTreeMap<i32, Disks>,
    pub moving: BTreeMap<Key, OngoingPartitionReassignment>,
    /// For each moving partition, the brokers that have yet to join its ISR.
    pub awaited: BTreeMap<usize, Vec<i32>>,
    pub knows_moves: bool,
    /// The partitions of each broker, also those that it is about to give away.
    pub held: BTreeMap<i32, Vec<usize>>,
    /// Brokers store topics that this user may not describe.
    pub has_hidden_topics: bool,
}

impl Survey {
    pub async fn take(session: &mut Session) -> Result<Survey, Failure> {
        Survey::take_settled(session, true).await
    }

    /// Only the active controller knows the moves. The brokers can report all the rest without it.
    pub async fn take_even_without_quorum(session: &mut Session) -> Result<Survey, Failure> {
        session.go_on_until(Instant::now() + session.time_left() / 4);
        let knows_moves = moving(session).await.is_ok();
        session.renew();
        Survey::take_settled(session, knows_moves).await
    }

    async fn take_settled(session: &mut Session, knows_moves: bool) -> Result<Survey, Failure> {
        let mut survey = Survey::take_once(session, knows_moves).await?;
        for _ in 1..TRIES {
            let lacks_size = |one: &Partition| {
                one.bytes.is_none() && one.leader.is_some_and(|leader| survey.disks.contains_key(&leader))
            };
            if !survey.has_hidden_topics && !survey.partitions.iter().any(lacks_size) {
                break;
            }
            sleep(PAUSE).await;
            session.renew();
            survey = Survey::take_once(session, knows_moves).await?;
        }
        Ok(survey)
    }

    async fn take_once(session: &mut Session, knows_moves: bool) -> Result<Survey, Failure> {
        let mut survey = Survey { knows_moves, ..Survey::default() };
        if knows_moves {
            survey.moving = moving(session).await?;
        }
        let cluster =
            session.call(DescribeClusterRequest::default().with_include_fenced_brokers(true)).await?;
        Failure::check("the brokers", cluster.error_code, cluster.error_message.as_deref())?;
        let mut brokers = BTreeMap::new();
        for one in &cluster.brokers {
            let (id, is_running) = (one.broker_id.0, !one.is_fenced);
            let rack = one.rack.as_deref().map(str::to_owned);
            brokers.insert(id, Broker { id, rack, is_registered: true, is_running, ..Broker::default() });
            if is_running {
                let port = u16::try_from(one.port).unwrap_or_default();
                survey.addresses.insert(id, HostPort::new(one.host.to_string(), port).to_string());
            }
        }
        let topics = topics(session).await?.topics;
        survey.disks = disks::ask(session, &survey.addresses).await;
        session.renew();
        let mut names = BTreeSet::new();
        for topic in &topics {
            let Some(name) = &topic.name else { continue };
            names.insert(name.0.as_str());
            for one in &topic.partitions {
                let key = (name.0.to_string(), one.partition_index);
                let running = survey.moving.get(&key);
                let mut replicas = ids(running.map_or(&one.replica_nodes, |running| &running.replicas));
                for id in &replicas {
                    brokers.entry(*id).or_insert_with(|| Broker { id: *id, ..Broker::default() });
                    survey.held.entry(*id).or_default().push(survey.partitions.len());
                }
                let size_at = |id: &i32| survey.disks.get(id)?.size_of(&key);
                let bytes = replicas.iter().filter_map(size_at).max();
                if let Some(running) = running {
                    replicas.retain(|id| !running.removing_replicas.contains(&BrokerId(*id)));
                    let behind = replicas.iter().copied().filter(|id| {
                        let is_needed = running.adding_replicas.len() < running.removing_replicas.len()
                            || running.adding_replicas.contains(&BrokerId(*id));
                        is_needed && !one.isr_nodes.contains(&BrokerId(*id))
                    });
                    survey.awaited.insert(survey.partitions.len(), behind.collect());
                    for id in ids(&running.adding_replicas) {
                        if let Some(disks) = survey.disks.get_mut(&id) {
                            disks.await_replica(&key, bytes.unwrap_or(0));
                        }
                    }
                }
                let (leader, is_moving) = (Some(one.leader_id.0).filter(|id| *id >= 0), running.is_some());
                survey.partitions.push(Partition {
                    topic: key.0,
                    index: key.1,
                    replicas,
                    leader,
                    bytes,
                    is_moving,
                });
            }
        }
        survey.has_hidden_topics = survey
            .disks
            .values()
            .flat_map(|disks| disks.replicas.keys())
            .any(|key| !names.contains(key.0.as_str()));
        for (id, broker) in &mut brokers {
            broker.room_bytes = survey.disks.get(id).map(Disks::room_bytes).unwrap_or_default();
        }
        survey.brokers = brokers.into_values().collect();
        Ok(survey)
    }

    /// Learns which brokers are drained. That needs one more permission than the rest.
    pub async fn with_marks(mut self, session: &mut Session) -> Result<Survey, Failure> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_resource_name(StrBytes::from_static_str(""))
            .with_configuration_keys(Some(vec![StrBytes::from_static_str(DRAINED_BROKERS)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result =
            session.call(request).await?.results.pop().ok_or_else(|| Failure::not_told(DRAINED_BROKERS))?;
        Failure::check(DRAINED_BROKERS, result.error_code, result.error_message.as_deref())?;
        let drained =
            broker_ids(result.configs.first().and_then(|config| config.value.as_deref()).unwrap_or(""));
        for broker in &mut self.brokers {
            broker.is_drained = drained.contains(&broker.id);
        }
        Ok(self)
    }

    pub fn require_all_topics(&self) -> Result<(), Failure> {
        if !self.has_hidden_topics {
            return Ok(());
        }
        Err(Failure::refused(
            "the brokers store topics that this user cannot see, so their replicas cannot be counted. Use a user with \
             the permission DESCRIBE on all topics",
        ))
    }

    pub fn held_by(&self, id: i32) -> &[usize] {
        self.held.get(&id).map(Vec::as_slice).unwrap_or_default()
    }

    pub fn names(&self, partitions: &[usize]) -> String {
        let mut sorted: Vec<&Partition> = partitions.iter().map(|at| &self.partitions[*at]).collect();
        sorted.sort_by(|one, other| one.topic.cmp(&other.topic).then(one.index.cmp(&other.index)));
        words::some_of(sorted.into_iter().map(Partition::name))
    }
}

pub fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

/// With the internal topics.
pub async fn topics(session: &mut Session) -> Result<MetadataResponse, Failure> {
    session.call(MetadataRequest::default().with_topics(None)).await
}

/// The reassignments that run, as the active controller has them.
pub async fn moving(session: &mut Session) -> Result<BTreeMap<Key, OngoingPartitionReassignment>, Failure> {
    let what = "the running reassignments";
    // `change` asks again while the controllers elect a leader.
    let response = session.change(what, ListPartitionReassignmentsRequest::default()).await?.response;
    Failure::check(what, response.error_code, response.error_message.as_deref())?;
    let mut moving = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            moving.insert((topic.name.0.to_string(), partition.partition_index), partition);
        }
    }
    Ok(moving)
}
