//! Hands the moves of a plan to the controller, and watches them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::terminal::Progress;
use common::metadata::moves::REASSIGNMENT_RATE;
use common::pauses::Pauses;
use common::words;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, BrokerId, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, TopicName,
};
use protocol::{ErrorCode, StrBytes};
use tokio::time::Instant;

use super::plan::Move;
use super::survey::{self, BROKER_RESOURCE, Key, Survey};
use super::{disks, stalls};

/// The controller decides a request in one step, and answers no heartbeat meanwhile.
const MOVES_PER_REQUEST: usize = 5_000;
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The operations of IncrementalAlterConfigs.
#[derive(Clone, Copy)]
pub enum Edit {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// Changes a config of the whole cluster. The inner error: the cluster is too old to have the key.
pub async fn configure(
    session: &mut Session,
    (key, edit, value): (&str, Edit, &str),
    dry_run: bool,
) -> Result<Result<(), Failure>, Failure> {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(edit as i8)
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(text(""))
        .with_configs(vec![config]);
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(dry_run);
    let response = session.change(key, request).await?.response;
    let result = response.responses.first().ok_or_else(|| Failure::not_told(key))?;
    let outcome = Failure::check(key, result.error_code, result.error_message.as_deref());
    if result.error_code == ErrorCode::InvalidConfig.code() { Ok(outcome) } else { outcome.map(Ok) }
}

pub async fn throttle(session: &mut Session, rate: Option<u64>, dry_run: bool) -> Result<(), Failure> {
    let Some(rate) = rate else { return Ok(()) };
    configure(session, (REASSIGNMENT_RATE, Edit::Set, &rate.to_string()), dry_run).await?
}

/// The controller would remove the throttle too, but a command that follows at once must not inherit it.
pub async fn end_throttle(session: &mut Session) -> Result<(), Failure> {
    if !survey::moving(session).await?.is_empty() {
        return Ok(());
    }
    configure(session, (REASSIGNMENT_RATE, Edit::Delete, ""), false).await?
}

/// A broker does not know how large a new replica will become, so it is told the disks that the plan has counted on.
pub async fn choose_directories(
    session: &mut Session,
    survey: &Survey,
    moves: &[Move],
) -> Result<(), Failure> {
    let mut by_broker: BTreeMap<i32, Vec<AlterReplicaLogDir>> = BTreeMap::new();
    // Empty replicas would all get the same disk. The broker spreads them better.
    for one in moves.iter().filter(|one| one.bytes > 0) {
        let partition = &survey.partitions[one.partition];
        for new in &one.new_replicas {
            let Some(disks) = survey.disks.get(&new.broker).filter(|disks| disks.online.len() > 1) else {
                continue;
            };
            let directories = &disks.online[new.disk].directories;
            let topic = AlterReplicaLogDirTopic::default()
                .with_name(TopicName(text(&partition.topic)))
                .with_partitions(vec![partition.index]);
            let directory = AlterReplicaLogDir::default()
                .with_path(text(&directories[one.partition % directories.len()]))
                .with_topics(vec![topic]);
            by_broker.entry(new.broker).or_default().push(directory);
        }
    }
    // The replica does not exist yet, its topic was deleted meanwhile, or its name is too long for this request.
    let harmless = [
        ErrorCode::ReplicaNotAvailable,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InvalidTopicException,
    ]
    .map(|error| error.code());
    for (broker, directories) in by_broker {
        let what = format!("the log directories of broker {broker}");
        for some in directories.chunks(MOVES_PER_REQUEST) {
            session.renew();
            let request = AlterReplicaLogDirsRequest::default().with_dirs(some.to_vec());
            let response = session.call_at(&survey.addresses[&broker], request, session.time_left()).await?;
            let codes = response.results.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
            codes
                .filter(|code| !harmless.contains(code))
                .try_for_each(|code| Failure::check(&what, code, None))?;
        }
    }
    Ok(())
}

pub async fn start(
    session: &mut Session,
    survey: &Survey,
    moves: &[Move],
    rate: Option<u64>,
) -> Result<(), Failure> {
    throttle(session, rate, false).await?;
    for some in moves.chunks(MOVES_PER_REQUEST) {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for one in some {
            let partition = &survey.partitions[one.partition];
            let target = ReassignablePartition::default()
                .with_partition_index(partition.index)
                .with_replicas(Some(one.replicas.iter().copied().map(BrokerId).collect()));
            topics.entry(partition.topic.as_str()).or_default().push(target);
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            ReassignableTopic::default().with_name(TopicName(text(name))).with_partitions(partitions)
        });
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(false)
            .with_topics(topics.collect());
        session.renew();
        let response = session.change("the reassignment", request).await?.response;
        Failure::check("the reassignment", response.error_code, response.error_message.as_deref())?;
        // The controller removes a throttle while nothing moves, and may just have done so.
        throttle(session, rate, false).await?;
        for topic in &response.responses {
            // A topic that was deleted meanwhile needs no move.
            let is_gone = ErrorCode::UnknownTopicOrPartition.code();
            for one in topic.partitions.iter().filter(|one| one.error_code != is_gone) {
                let name = format!("{}-{}", topic.name.0.as_str(), one.partition_index);
                Failure::check(&name, one.error_code, one.error_message.as_deref())?;
            }
        }
    }
    Ok(())
}

/// Waits until none of the partitions moves. It gives up only if nothing has advanced for `patience`.
pub async fn watch(
    session: &mut Session,
    survey: &Survey,
    watched: &BTreeSet<Key>,
    patience: Duration,
) -> Result<(), Failure> {
    let mut progress = Progress::begin();
    let (mut pauses, mut last, mut advanced) =
        (Pauses::between(SHORTEST_PAUSE, LONGEST_PAUSE), None, Instant::now());
    loop {
        session.renew();
        let mut left = survey::moving(session).await?;
        left.retain(|key, _| watched.contains(key));
        if left.is_empty() {
            return Ok(());
        }
        let disks = disks::ask(session, &survey.addresses).await;
        let (mut copied, mut missing) = (0_u64, Some(0_u64));
        for (key, one) in &left {
            let size_at = |id: &BrokerId| disks.get(&id.0)?.size_of(key);
            let whole = one.replicas.iter().filter_map(size_at).max();
            for size in one.adding_replicas.iter().map(|id| size_at(id).unwrap_or(0)) {
                copied = copied.saturating_add(size);
                missing =
                    missing.zip(whole).map(|(sum, whole)| sum.saturating_add(whole.saturating_sub(size)));
            }
        }
        if last.replace((left.len(), copied)) != Some((left.len(), copied)) {
            advanced = Instant::now();
        } else if advanced.elapsed() >= patience {
            return Err(Box::pin(stalled(session, watched, patience)).await);
        }
        progress.show(&format!(
            "{} of {} moved{}",
            words::number(watched.len() - left.len()),
            words::count(watched.len(), "partition"),
            missing.map(|bytes| format!(", {} left to copy", words::bytes(bytes))).unwrap_or_default()
        ));
        pauses.wait().await;
    }
}

async fn stalled(session: &mut Session, watched: &BTreeSet<Key>, patience: Duration) -> Failure {
    session.renew();
    let causes = match Survey::take(session).await {
        Ok(survey) => stalls::explain(&survey, |key| watched.contains(key)).join("\n"),
        Err(failure) => format!("  The cause is not known: {failure}."),
    };
    let time = words::duration(patience);
    Failure::timed_out(format!("the moves have not advanced for {time}.\n{causes}\nNo move was cancelled"))
}

/// Lets the preferred leaders lead. One that is not in sync gets its turn at the controller's own next election.
pub async fn elect(session: &mut Session, partitions: &BTreeSet<Key>) -> Result<(), Failure> {
    for some in Vec::from_iter(partitions).chunks(MOVES_PER_REQUEST) {
        let topics = some.chunk_by(|one, next| one.0 == next.0).map(|keys| {
            TopicPartitions::default()
                .with_topic(TopicName(text(&keys[0].0)))
                .with_partitions(keys.iter().map(|key| key.1).collect())
        });
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(topics.collect()));
        session.renew();
        let response = session.change("the election of leaders", request).await?.response;
        Failure::check("the election of leaders", response.error_code, None)?;
    }
    Ok(())
}
