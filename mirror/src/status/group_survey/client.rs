//! Asks a cluster for its groups: all brokers at once, and each broker for many groups in one request. Only Kafka's
//! own requests are used. A broker that fails hides only its own groups and partitions.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use common::client::{Connection, Dialer};
use common::config::HostPort;
use common::names::OFFSETS_TOPIC;
use common::words::refusal;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::MetadataResponseBroker;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    BrokerId, ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, GroupId,
    ListGroupsRequest, ListOffsetsRequest, MetadataResponse, OffsetFetchRequest, ShareGroupDescribeRequest,
};
use protocol::{ApiKey, ApiRequest, Request, Response};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::status::group_survey::{ByPartition, Group, Member, Side};

/// What a daemon gives one side.
pub const SURVEY_TIME: Duration = Duration::from_secs(20);
const LATEST: i64 = -1;
const GROUPS_IN_A_REQUEST: usize = 100;
/// Kafka 3.0 brought this version.
const FIRST_FETCH_OF_MANY_GROUPS: i16 = 8;
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";

/// `Err`: why something is not known.
pub type Asked<T> = Result<T, String>;

/// A way to the brokers of one cluster.
pub trait Brokers: Sync {
    /// The version in which `call_at` sends an API. `None`: the broker lacks the API.
    fn version_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        key: ApiKey,
    ) -> BoxFuture<'a, Asked<Option<i16>>>;

    fn call_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        request: Request,
    ) -> BoxFuture<'a, Asked<Response>>;
}

/// One connection to each broker.
pub struct Dialled {
    dialer: Dialer,
    idle: Mutex<HashMap<BrokerId, Connection>>,
}

impl Dialled {
    pub fn new(dialer: Dialer) -> Dialled {
        Dialled { dialer, idle: Mutex::default() }
    }

    async fn take(&self, broker: &MetadataResponseBroker) -> Asked<Connection> {
        let idle = self.idle.lock().remove(&broker.node_id);
        match idle {
            Some(connection) => Ok(connection),
            None => self.dialer.connect(&address_of(broker)).await.map_err(|error| error.to_string()),
        }
    }
}

impl Brokers for Dialled {
    fn version_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        key: ApiKey,
    ) -> BoxFuture<'a, Asked<Option<i16>>> {
        Box::pin(async move {
            let connection = self.take(broker).await?;
            let version = connection.version_of(key);
            self.idle.lock().insert(broker.node_id, connection);
            Ok(version)
        })
    }

    fn call_at<'a>(
        &'a self,
        broker: &'a MetadataResponseBroker,
        request: Request,
    ) -> BoxFuture<'a, Asked<Response>> {
        Box::pin(async move {
            let mut connection = self.take(broker).await?;
            let response = connection.call_latest(request).await.map_err(|error| error.to_string())?;
            self.idle.lock().insert(broker.node_id, connection);
            Ok(response)
        })
    }
}

fn address_of(broker: &MetadataResponseBroker) -> String {
    HostPort::new(broker.host.to_string(), u16::try_from(broker.port).unwrap_or_default()).to_string()
}

#[derive(Clone, Copy)]
struct Link<'a> {
    brokers: &'a (dyn Brokers + 'a),
    broker: &'a MetadataResponseBroker,
}

impl Link<'_> {
    async fn ask<R: ApiRequest>(self, request: R) -> Asked<R::Response> {
        let response = self.brokers.call_at(self.broker, request.into()).await?;
        R::Response::try_from(response)
            .map_err(|_| format!("{} has answered another request", address_of(self.broker)))
    }
}

/// The three answers that describe groups have the same fields in different types.
macro_rules! take_members {
    ($side:expr, $answer:expr) => {
        for group in $answer.groups {
            let members = group.members.iter().map(|member| Member {
                id: member.member_id.to_string(),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
            });
            if let Some(known) = told_group($side, &group.group_id, "members", group.error_code) {
                known.members = Some(members.collect());
            }
        }
    };
}

/// `metadata` has all topics. `only`: one group in place of all. The side has no name yet.
pub async fn side(
    brokers: &dyn Brokers,
    metadata: &MetadataResponse,
    only: Option<&str>,
    deadline: Instant,
) -> Side {
    let names =
        metadata.topics.iter().filter_map(|topic| Some((topic.topic_id, topic.name.as_ref()?.as_str())));
    let asker = Asker { brokers, deadline, metadata, topic_names: names.collect() };

    let mut side = Side { is_whole: true, ..Side::default() };
    if lacks_coordinators(metadata) {
        side.is_whole = false;
        side.troubles.insert("some groups have no coordinator".to_owned());
    }
    let asked: Vec<_> = metadata.brokers.iter().map(|broker| asker.groups_at(broker, only)).collect();
    for part in join_all(asked).await {
        join(&mut side, part);
    }
    // The ends come after the offsets, so that no end is older than its offset.
    let offsets = side.groups.values().filter_map(|group| group.offsets.as_ref());
    let read: BTreeSet<String> = offsets.flat_map(|offsets| offsets.keys().cloned()).collect();
    let asked: Vec<_> = metadata.brokers.iter().map(|broker| asker.ends_at(broker, &read)).collect();
    for part in join_all(asked).await {
        join(&mut side, part);
    }
    side
}

fn lacks_coordinators(metadata: &MetadataResponse) -> bool {
    let topics = metadata.topics.iter();
    let topics =
        topics.filter(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == OFFSETS_TOPIC));
    metadata.brokers.is_empty()
        || topics.flat_map(|topic| &topic.partitions).any(|partition| partition.leader_id.0 < 0)
}

/// While a coordinator moves, two brokers may list a group. The broker that has told the offsets counts.
fn join(side: &mut Side, part: Side) {
    side.is_whole &= part.is_whole;
    side.troubles.extend(part.troubles);
    for (id, group) in part.groups {
        if side.groups.get(&id).is_none_or(|earlier| earlier.offsets.is_none()) {
            side.groups.insert(id, group);
        }
    }
    for (topic, ends) in part.ends {
        side.ends.entry(topic).or_default().extend(ends);
    }
}

struct Asker<'a> {
    brokers: &'a (dyn Brokers + 'a),
    deadline: Instant,
    metadata: &'a MetadataResponse,
    topic_names: HashMap<Uuid, &'a str>,
}

impl Asker<'_> {
    async fn in_time(&self, address: &str, work: impl Future<Output = Asked<()>>) -> Asked<()> {
        timeout_at(self.deadline, work).await.unwrap_or_else(|_| Err(format!("{address}: timed out")))
    }

    /// What the broker has told before a failure stays.
    async fn groups_at(&self, broker: &MetadataResponseBroker, only: Option<&str>) -> Side {
        let (address, mut side) = (address_of(broker), Side::default());
        let link = Link { brokers: self.brokers, broker };
        let ended = self.in_time(&address, Box::pin(self.read_groups(link, only, &mut side))).await;
        side.troubles.extend(ended.err());
        side
    }

    async fn read_groups(&self, link: Link<'_>, only: Option<&str>, side: &mut Side) -> Asked<()> {
        let listed = link.ask(ListGroupsRequest::default()).await?;
        if listed.error_code != 0 {
            return Err(refusal(&address_of(link.broker), listed.error_code, None));
        }
        side.is_whole = true;
        for group in listed.groups {
            if only.is_none_or(|only| only == group.group_id.as_str()) {
                side.groups
                    .insert(group.group_id.to_string(), as_listed(&group.group_type, &group.group_state));
            }
        }
        self.read_offsets(link, side).await?;
        read_members(link, side).await
    }

    async fn read_offsets(&self, link: Link<'_>, side: &mut Side) -> Asked<()> {
        let takes_many = self.brokers.version_at(link.broker, ApiKey::OffsetFetch).await?
            >= Some(FIRST_FETCH_OF_MANY_GROUPS);
        for ids in batches(side, |group| group.kind != SHARE) {
            if takes_many {
                self.committed_of_many(link, ids, side).await?;
                continue;
            }
            for id in ids {
                self.committed_of_one(link, id, side).await?;
            }
        }
        for ids in batches(side, |group| group.kind == SHARE) {
            self.start_offsets(link, ids, side).await?;
        }
        Ok(())
    }

    async fn committed_of_many(&self, link: Link<'_>, ids: Vec<GroupId>, side: &mut Side) -> Asked<()> {
        let all_of = |id: GroupId| OffsetFetchRequestGroup::default().with_group_id(id).with_topics(None);
        let request = OffsetFetchRequest::default().with_groups(ids.into_iter().map(all_of).collect());
        for group in link.ask(request).await?.groups {
            let told = group.topics.iter().flat_map(|topic| {
                let name = self.name_of(&topic.name, topic.topic_id);
                let partitions = topic.partitions.iter();
                partitions.map(move |one| (name, one.partition_index, one.committed_offset, one.error_code))
            });
            take_offsets(side, &group.group_id, group.error_code, told);
        }
        Ok(())
    }

    async fn committed_of_one(&self, link: Link<'_>, id: GroupId, side: &mut Side) -> Asked<()> {
        let request = OffsetFetchRequest::default().with_group_id(id.clone()).with_topics(None);
        let answer = link.ask(request).await?;
        let told = answer.topics.iter().flat_map(|topic| {
            let (name, partitions) = (Some(topic.name.as_str()), topic.partitions.iter());
            partitions.map(move |one| (name, one.partition_index, one.committed_offset, one.error_code))
        });
        take_offsets(side, &id, answer.error_code, told);
        Ok(())
    }

    async fn start_offsets(&self, link: Link<'_>, ids: Vec<GroupId>, side: &mut Side) -> Asked<()> {
        let all_of = |id: GroupId| {
            DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None)
        };
        let request =
            DescribeShareGroupOffsetsRequest::default().with_groups(ids.into_iter().map(all_of).collect());
        for group in link.ask(request).await?.groups {
            let told = group.topics.iter().flat_map(|topic| {
                let name = self.name_of(&topic.topic_name, topic.topic_id);
                let partitions = topic.partitions.iter();
                partitions.map(move |one| (name, one.partition_index, one.start_offset, one.error_code))
            });
            take_offsets(side, &group.group_id, group.error_code, told);
        }
        Ok(())
    }

    /// The newest OffsetFetch tells only the id. `None`: the topic was made a moment ago.
    fn name_of<'a>(&'a self, name: &'a str, id: Uuid) -> Option<&'a str> {
        if name.is_empty() { self.topic_names.get(&id).copied() } else { Some(name) }
    }

    async fn ends_at(&self, broker: &MetadataResponseBroker, topics: &BTreeSet<String>) -> Side {
        let (address, mut side) = (address_of(broker), Side { is_whole: true, ..Side::default() });
        let request = request_for_ends(self.metadata, broker.node_id, topics);
        if !request.topics.is_empty() {
            let link = Link { brokers: self.brokers, broker };
            let ended = self.in_time(&address, Box::pin(self.read_ends(link, request, &mut side))).await;
            side.troubles.extend(ended.err());
        }
        side
    }

    async fn read_ends(&self, link: Link<'_>, request: ListOffsetsRequest, side: &mut Side) -> Asked<()> {
        for topic in link.ask(request).await?.topics {
            let ends = side.ends.entry(topic.name.to_string()).or_default();
            for told in topic.partitions {
                if told.error_code != 0 {
                    side.troubles.insert(refusal("the ends of some partitions", told.error_code, None));
                } else if told.offset >= 0 {
                    ends.insert(told.partition_index, told.offset);
                }
            }
        }
        Ok(())
    }
}

/// Older brokers tell no type, and the oldest tell no state.
fn as_listed(kind: &str, state: &str) -> Group {
    Group {
        kind: if kind.is_empty() { CLASSIC.to_owned() } else { kind.to_ascii_lowercase() },
        state: (!state.is_empty()).then(|| state.to_owned()),
        members: state.eq_ignore_ascii_case("empty").then(Vec::new),
        offsets: None,
    }
}

fn batches(side: &Side, is_wanted: impl Fn(&Group) -> bool) -> Vec<Vec<GroupId>> {
    let wanted = side.groups.iter().filter(|(_, group)| is_wanted(group));
    let ids: Vec<GroupId> = wanted.map(|(id, _)| GroupId(id.clone().into())).collect();
    ids.chunks(GROUPS_IN_A_REQUEST).map(<[GroupId]>::to_vec).collect()
}

fn with_members(side: &Side, kind: &str) -> Vec<Vec<GroupId>> {
    batches(side, |group| group.kind == kind && group.members.is_none())
}

/// The members of a streams group stay unknown, because this program lacks that request.
async fn read_members(link: Link<'_>, side: &mut Side) -> Asked<()> {
    for ids in with_members(side, CLASSIC) {
        let answer = link.ask(DescribeGroupsRequest::default().with_groups(ids)).await?;
        take_members!(side, answer);
    }
    for ids in with_members(side, CONSUMER) {
        let answer = link.ask(ConsumerGroupDescribeRequest::default().with_group_ids(ids)).await?;
        take_members!(side, answer);
    }
    for ids in with_members(side, SHARE) {
        let answer = link.ask(ShareGroupDescribeRequest::default().with_group_ids(ids)).await?;
        take_members!(side, answer);
    }
    Ok(())
}

/// The group, if the answer for it has no error. One error of many groups is noted once.
fn told_group<'a>(side: &'a mut Side, id: &str, what: &str, error_code: i16) -> Option<&'a mut Group> {
    if error_code != 0 {
        side.troubles.insert(refusal(&format!("the {what} of some groups"), error_code, None));
        return None;
    }
    side.groups.get_mut(id)
}

/// `told` has topic, partition, offset and error code.
fn take_offsets<'a>(
    side: &mut Side,
    id: &str,
    mut error_code: i16,
    told: impl Iterator<Item = (Option<&'a str>, i32, i64, i16)>,
) {
    let mut offsets: ByPartition<i64> = BTreeMap::new();
    for (topic, partition, offset, of_partition) in told {
        if of_partition != 0 {
            error_code = of_partition;
        } else if let Some(topic) = topic.filter(|_| offset >= 0) {
            offsets.entry(topic.to_owned()).or_default().insert(partition, offset);
        }
    }
    if let Some(group) = told_group(side, id, "offsets", error_code) {
        group.offsets = Some(offsets);
    }
}

fn request_for_ends(
    metadata: &MetadataResponse,
    leader: BrokerId,
    topics: &BTreeSet<String>,
) -> ListOffsetsRequest {
    let asked = metadata.topics.iter().filter_map(|topic| {
        let name = topic.name.clone().filter(|name| topics.contains(name.as_str()))?;
        let own = topic.partitions.iter().filter(|partition| partition.leader_id == leader);
        let latest = ListOffsetsPartition::default().with_timestamp(LATEST);
        let partitions: Vec<_> =
            own.map(|partition| latest.clone().with_partition_index(partition.partition_index)).collect();
        (!partitions.is_empty())
            .then(|| ListOffsetsTopic::default().with_name(name).with_partitions(partitions))
    });
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(asked.collect())
}
