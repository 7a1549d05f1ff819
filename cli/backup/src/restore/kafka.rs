//! The connections to the target. `Failure::TimedOut` stands here for each error that is worth a retry.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use broker_mirroring::to_kafka::push::{Event, Lines, Load, Route, Target, Want};
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::{CLIENT_ID, Site};
use common::client::{Connection, Dialer};
use common::config::HostPort;
use common::ids::LeaderEpoch;
use common::words::some_of;
use futures::{StreamExt, TryStreamExt, stream};
use kagami_mirror::reason::Reason;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::{FetchRequest, InitProducerIdRequest, MetadataRequest, MetadataResponse, TopicName};
use protocol::{ApiKey, ApiRequest, ErrorCode};
use tokio::sync::{Mutex, OnceCell, Semaphore};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::combined::Combined;
use super::configs::Changes;

/// After so long without progress the command ends, and a repetition continues.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// For a request that waits at Kafka. It is below the time after which the client gives up.
pub const TIMEOUT_MS: i32 = 20_000;
const ANSWER_TIME: Duration = Duration::from_secs(60);
/// After this time the command says what it waits for.
const SILENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// Each has a connection of its own.
const REQUESTS_AT_A_BROKER: usize = 32;
const ENDS_AT_ONCE: usize = 512;
const FETCH_BY_ID: i16 = 13;
const LASTING: [ErrorCode; 8] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::UnsupportedCompressionType,
    ErrorCode::PolicyViolation,
];

/// Each with the lowest version that will do. Metadata has the ids of topics since version 10.
const NEEDED: [(ApiKey, i16); 12] = [
    (ApiKey::Metadata, 10),
    (ApiKey::CreateTopics, 5),
    (ApiKey::DescribeConfigs, 1),
    (ApiKey::IncrementalAlterConfigs, 0),
    (ApiKey::InitProducerId, 0),
    (ApiKey::Produce, 3),
    (ApiKey::Fetch, 4),
    (ApiKey::ListOffsets, 1),
    (ApiKey::ListGroups, 0),
    (ApiKey::FindCoordinator, 0),
    (ApiKey::OffsetFetch, 2),
    (ApiKey::OffsetCommit, 2),
];
/// Only some restores need these.
const OPTIONAL: [ApiKey; 11] = [
    ApiKey::AddPartitionsToTxn,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::DeleteRecords,
    ApiKey::DescribeAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::DescribeCluster,
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::WriteTxnMarkers,
];

type Validation = Rc<OnceCell<CreatableTopicResult>>;

pub struct Kafka {
    site: Site,
    /// The highest that one of the brokers serves.
    versions: BTreeMap<ApiKey, i16>,
    /// When some part of the restore has last advanced, or when Kafka has promised that one can.
    advanced: Cell<Instant>,
    told: Cell<Option<Instant>>,
    turn: Cell<usize>,
    /// By the replicas and the configs of a new topic.
    pub validations: RefCell<HashMap<(i16, Changes), Validation>>,
    session: Mutex<Session>,
    dialer: Dialer,
    lines: Lines,
    /// By address.
    brokers: RefCell<HashMap<String, Rc<Broker>>>,
    /// By topic: the newest answer that named its leaders.
    leaders: RefCell<HashMap<String, Rc<TopicAnswer>>>,
    topics: Combined<String, Rc<TopicAnswer>>,
    addresses: Combined<(), Vec<String>>,
    /// The second of each pair only validates.
    pub creations: [Combined<CreatableTopic, CreatableTopicResult>; 2],
    pub alterations: [Combined<AlterConfigsResource, AlterConfigsResourceResponse>; 2],
    pub coordinators: Combined<String, Coordinator>,
    /// The ids of the topics that Kafka has shown.
    seen: RefCell<HashSet<Uuid>>,
}

#[derive(Default)]
pub struct Broker {
    idle: RefCell<Vec<Connection>>,
    turns: Turns,
    /// Whether it has this partition of the topic with this id.
    id_checks: Combined<(Uuid, i32), bool>,
    pub descriptions: Combined<String, DescribeConfigsResult>,
    pub offsets: Combined<String, OffsetFetchResponseGroup>,
}

struct Turns(Semaphore);

impl Default for Turns {
    fn default() -> Turns {
        Turns(Semaphore::new(REQUESTS_AT_A_BROKER))
    }
}

pub struct TopicAnswer {
    pub topic: MetadataResponseTopic,
    brokers: Rc<Vec<MetadataResponseBroker>>,
}

/// One partition at Kafka.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub topic: &'a str,
    pub topic_id: Uuid,
    pub partition: i32,
}

pub struct Ends {
    pub log_start: i64,
    pub log_end: i64,
    pub high_watermark: i64,
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

pub fn address(host: &str, port: i32) -> String {
    HostPort::new(host, u16::try_from(port).unwrap_or_default()).to_string()
}

/// The codes of the push speak of a mirror's source, so only the detail is shown.
pub fn passing(reason: Reason) -> Failure {
    Failure::timed_out(reason.detail)
}

pub fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    match ErrorCode::from_peer(code) {
        ErrorCode::None => Ok(()),
        error if error.retriable() => Err(Failure::timed_out(Failure::words(what, code, message))),
        _ => Err(Failure::code(what, code, message)),
    }
}

/// The inner error is a lasting failure, which concerns one entry of the account. A stall ends the whole command.
pub fn lasting<T>(result: Result<T, Failure>) -> Result<Result<T, String>, Failure> {
    match result {
        Err(stall @ Failure::TimedOut(_)) => Err(stall),
        other => Ok(other.map_err(|failure| failure.to_string())),
    }
}

/// Kafka refuses a write again and again, until somebody changes a permission or a config.
pub fn lasting_refusal(sent: &Event) -> Option<ErrorCode> {
    let Event::Sent { answers, .. } = sent else { return None };
    answers.iter().find_map(|it| it.err()).filter(|error| LASTING.contains(error))
}

pub async fn ends(route: &Route) -> Result<Ends, Failure> {
    match route.ask(Want::Ends).await.map_err(passing)? {
        Event::Ends { log_start, log_end, high_watermark } => Ok(Ends { log_start, log_end, high_watermark }),
        _ => Err(Failure::not_told("the end of a partition")),
    }
}

impl Kafka {
    pub fn session_of(site: &Site) -> Result<Session, Failure> {
        Session::new(site, ANSWER_TIME, CLIENT_ID)
    }

    /// Refuses a target that lacks a request, because the restore would find that only after its first writes.
    pub async fn new(site: &Site) -> Result<Kafka, Failure> {
        let dialer = Dialer { security: site.security()?, ..Dialer::new(CLIENT_ID) };
        let mut kafka = Kafka {
            site: site.clone(),
            versions: BTreeMap::new(),
            advanced: Cell::new(Instant::now()),
            told: Cell::default(),
            turn: Cell::default(),
            validations: RefCell::default(),
            session: Mutex::new(Kafka::session_of(site)?),
            lines: Lines::new(dialer.clone()),
            dialer,
            brokers: RefCell::default(),
            topics: Combined::default(),
            addresses: Combined::default(),
            creations: Default::default(),
            alterations: Default::default(),
            coordinators: Combined::default(),
            leaders: RefCell::default(),
            seen: RefCell::default(),
        };
        // The first request tells at once if no broker answers.
        kafka.brokers().await?;
        let connection = kafka.patiently(async || kafka.connect(&kafka.any_broker().await?).await).await?;
        let keys = NEEDED.into_iter().map(|(key, _)| key).chain(OPTIONAL);
        kafka.versions = keys.filter_map(|key| Some((key, connection.version_of(key)?))).collect();
        let lacking = NEEDED.into_iter().filter(|(key, lowest)| kafka.version(*key) < Some(*lowest));
        let lacking = some_of(lacking.map(|(key, lowest)| match kafka.version(key) {
            Some(_) => format!("version {lowest} of {}", key.name()),
            None => key.name().to_owned(),
        }));
        if !lacking.is_empty() {
            return Err(Failure::refused(format!(
                "the target does not serve {lacking}, so no restore could finish. Nothing was changed"
            )));
        }
        Ok(kafka)
    }

    /// `None`: the target lacks the API.
    pub fn version(&self, key: ApiKey) -> Option<i16> {
        self.versions.get(&key).copied()
    }

    pub fn unserved(&self) -> Vec<ApiKey> {
        OPTIONAL.into_iter().filter(|key| self.version(*key).is_none()).collect()
    }

    pub fn advances_in(&self, wait: Duration) {
        self.advanced.set(self.advanced.get().max(Instant::now() + wait));
    }

    /// One part of the restore may wait behind all the others.
    pub fn has_patience(&self, waiting_since: Instant) -> bool {
        waiting_since.max(self.advanced.get()).elapsed() < PATIENCE
    }

    /// Repeats the attempt while its trouble may pass.
    pub async fn patiently<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (began, mut has_told) = (Instant::now(), false);
        loop {
            match attempt().await {
                Err(Failure::TimedOut(why)) if self.has_patience(began) => {
                    if began.elapsed() > SILENCE && !std::mem::replace(&mut has_told, true) && self.may_tell()
                    {
                        eprintln!("kagami: {why}; trying again");
                    }
                }
                other => return other,
            }
            sleep(PAUSE).await;
        }
    }

    /// Hundreds of topics can wait for one cause.
    fn may_tell(&self) -> bool {
        let is_due = self.told.get().is_none_or(|told| told.elapsed() > SILENCE);
        self.told.set(if is_due { Some(Instant::now()) } else { self.told.get() });
        is_due
    }

    /// Kafka answers nothing else on a connection for as long as it throttles a request there.
    pub async fn ask_apart<R: ApiRequest>(&self, request: R) -> Result<R::Response, Failure> {
        Box::pin(Kafka::session_of(&self.site)?.call(request)).await
    }

    pub async fn any_broker(&self) -> Result<String, Failure> {
        let brokers = self.brokers().await?;
        // The last one may be down.
        let turn = self.turn.replace(self.turn.get().wrapping_add(1));
        let address = turn.checked_rem(brokers.len()).map(|index| brokers[index].clone());
        address.ok_or_else(|| Failure::timed_out("the target names no broker"))
    }

    /// Asks any broker.
    pub async fn ask<R: ApiRequest>(&self, request: R) -> Result<R::Response, Failure> {
        let deadline = Instant::now() + ANSWER_TIME;
        let mut session = self.session.lock().await;
        session.go_on_until(deadline);
        Box::pin(session.call(request)).await
    }

    pub fn broker(&self, address: &str) -> Rc<Broker> {
        self.brokers.borrow_mut().entry(address.to_owned()).or_default().clone()
    }

    async fn connect(&self, address: &str) -> Result<Connection, Failure> {
        let idle = self.broker(address).idle.borrow_mut().pop().filter(Connection::is_usable);
        let Some(connection) = idle else {
            return Box::pin(self.dialer.connect(address)).await.map_err(|error| match error.is_distrust() {
                true => Failure::refused(error.to_string()),
                false => Failure::timed_out(error.to_string()),
            });
        };
        Ok(connection)
    }

    /// Asks one broker, in this version at most.
    pub async fn ask_at<R: ApiRequest>(
        &self,
        address: &str,
        request: R,
        version: i16,
    ) -> Result<R::Response, Failure> {
        let broker = self.broker(address);
        let _turn = broker.turns.0.acquire().await;
        let mut connection = self.connect(address).await?;
        let lacks = || Failure::refused(format!("{address} does not serve {}", R::KEY.name()));
        let version = connection.version_of(R::KEY).ok_or_else(lacks)?.min(version);
        let response = Box::pin(connection.call(request.into(), version)).await;
        let response = response.map_err(|error| Failure::timed_out(error.to_string()))?;
        broker.idle.borrow_mut().push(connection);
        R::Response::try_from(response).map_err(|_| lacks())
    }

    /// `None` asks for all topics.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, Failure> {
        let asked = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(topics.map(|topics| topics.iter().map(asked).collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(topics.is_some());
        self.ask(request).await
    }

    pub async fn cluster_id(&self) -> Result<String, Failure> {
        let told = self.metadata(Some(&[])).await?.cluster_id;
        told.map(|id| id.to_string()).ok_or_else(|| Failure::not_told("the target's cluster id"))
    }

    pub async fn topic(&self, name: &str) -> Result<Rc<TopicAnswer>, Failure> {
        let send = async |names: Vec<String>| {
            let asked = BTreeSet::from_iter(names.iter().map(String::as_str));
            let MetadataResponse { brokers, topics, .. } =
                self.metadata(Some(&Vec::from_iter(asked))).await?;
            let (brokers, mut answers) = (Rc::new(brokers), HashMap::new());
            for topic in topics {
                let name = topic.name.as_ref().map(|name| name.to_string());
                answers.insert(
                    name.unwrap_or_default(),
                    Rc::new(TopicAnswer { topic, brokers: brokers.clone() }),
                );
            }
            Ok(names.iter().map(|name| answers.get(name).cloned()).collect())
        };
        self.topics.ask(name.to_owned(), 1, send).await
    }

    /// The addresses of those that run.
    pub async fn brokers(&self) -> Result<Vec<String>, Failure> {
        let send = async |askers: Vec<()>| {
            let told = self.metadata(Some(&[])).await?;
            Ok(vec![Some(told.brokers.iter().map(|it| address(&it.host, it.port)).collect()); askers.len()])
        };
        self.addresses.ask((), 0, send).await
    }

    pub async fn new_producer_id(&self) -> Result<i64, Failure> {
        self.patiently(async || {
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let told = self.ask(request.with_transaction_timeout_ms(i32::MAX)).await?;
            check("a producer id", told.error_code, None).map(|()| told.producer_id.0)
        })
        .await
    }

    /// From now on, an answer without this topic means that it was deleted.
    pub fn note_seen(&self, topic_id: Uuid) {
        self.seen.borrow_mut().insert(topic_id);
    }

    /// The next question for a leader of this topic goes to Kafka.
    pub fn forget_leaders(&self, topic: &str) {
        self.leaders.borrow_mut().remove(topic);
    }

    /// The address of the leader, and the push's way to it.
    pub async fn route(&self, place: Place<'_>) -> Result<(String, Route), Failure> {
        let Place { topic, topic_id, partition } = place;
        let known = self.leaders.borrow().get(topic).cloned();
        let told = match known {
            Some(told) => told,
            None => self.topic(topic).await?,
        };
        self.forget_leaders(topic);
        let found = &told.topic;
        let is_unknown = found.error_code == ErrorCode::UnknownTopicOrPartition.code();
        if is_unknown || (found.error_code == 0 && found.topic_id != topic_id) {
            // Right after its creation, a broker can lack the topic, or show the one that had its name before.
            return Err(match self.seen.borrow().contains(&topic_id) {
                true => Failure::refused("somebody has deleted the topic at the target. Repeat the command"),
                false => Failure::timed_out(format!("the target does not show {topic}")),
            });
        }
        check(topic, found.error_code, None)?;
        self.note_seen(topic_id);
        let led = found.partitions.iter().find(|it| it.partition_index == partition).and_then(|it| {
            Some((told.brokers.iter().find(|broker| broker.node_id == it.leader_id)?, it.leader_epoch))
        });
        let (leader, epoch) =
            led.ok_or_else(|| Failure::timed_out(format!("{topic}-{partition} has no leader")))?;
        let address = address(&leader.host, leader.port);
        let route = self
            .lines
            .route(&address, Target { topic: topic.into(), partition, leader_epoch: LeaderEpoch(epoch) });
        self.leaders.borrow_mut().insert(topic.to_owned(), told.clone());
        Ok((address, route))
    }

    /// Repeats the attempt at the partition's leader while its trouble may pass.
    pub async fn at_leader<T>(
        &self,
        place: Place<'_>,
        mut attempt: impl AsyncFnMut(&str, &Route) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.patiently(async || {
            let (address, route) = self.route(place).await?;
            attempt(&address, &route).await.inspect_err(|_| self.forget_leaders(place.topic))
        })
        .await
    }

    /// A write would also reach a new topic of this name. So a Fetch that gets no records first checks the id.
    async fn has_id(&self, address: &str, place: Place<'_>) -> Result<bool, Failure> {
        let send = async |places: Vec<(Uuid, i32)>| {
            let mut asked = BTreeMap::<Uuid, Vec<FetchPartition>>::new();
            for (id, partition) in &places {
                asked
                    .entry(*id)
                    .or_default()
                    .push(FetchPartition::default().with_partition(*partition).with_fetch_offset(i64::MAX));
            }
            let asked = asked
                .into_iter()
                .map(|(id, all)| FetchTopic::default().with_topic_id(id).with_partitions(all));
            let answer = self
                .ask_at(address, FetchRequest::default().with_topics(asked.collect()), FETCH_BY_ID)
                .await?;
            let codes = [ErrorCode::UnknownTopicId, ErrorCode::InconsistentTopicId].map(ErrorCode::code);
            let gone = answer
                .responses
                .iter()
                .filter(|it| it.partitions.iter().any(|it| codes.contains(&it.error_code)));
            let gone = HashSet::<Uuid>::from_iter(gone.map(|topic| topic.topic_id));
            Ok(places.iter().map(|(id, _)| Some(!gone.contains(id))).collect())
        };
        self.broker(address).id_checks.ask((place.topic_id, place.partition), 1, send).await
    }

    /// Gives `Event::Sent`.
    pub async fn send(&self, place: Place<'_>, loads: VecDeque<Load>) -> Result<Event, Failure> {
        let (address, route) = self.route(place).await?;
        let can_check = self.version(ApiKey::Fetch) >= Some(FETCH_BY_ID);
        if can_check && !loads.is_empty() && !Box::pin(self.has_id(&address, place)).await? {
            return Err(Failure::timed_out(format!("{address} does not know the topic's id")));
        }
        route.ask(Want::Send(loads)).await.map_err(passing)
    }

    /// Of the partitions of the topic with this id.
    pub async fn ends(&self, topic: &str, topic_id: Uuid, partitions: usize) -> Result<Vec<Ends>, Failure> {
        // A new answer checks the id.
        self.forget_leaders(topic);
        let ends_of = |partition: i32| {
            let place = Place { topic, topic_id, partition };
            Box::pin(self.at_leader(place, async |_: &str, route: &Route| ends(route).await))
        };
        stream::iter((0..).take(partitions)).map(ends_of).buffered(ENDS_AT_ONCE).try_collect().await
    }
}
