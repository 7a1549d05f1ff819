//! AssistRestore: the broker that writes or restores a point asks another broker for its part. Group coordinators read
//! or commit offsets, and partition leaders report where their logs end and upload up to there.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::{BrokerId, MetadataOffset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::process::concurrent::{join_all, spawn_blocking};
use common::service::Call;
use common::words::refusal;
use protocol::restore::{AssistRestoreRequest, AssistRestoreResponse, NotedEnd, SavedEnd};
use protocol::{ErrorCode, Response};
use tokio::time::{Instant, sleep};

use super::{METADATA_PATIENCE, Refusal};
use crate::api::BrokerContext;
use broker_log::SharedLog;
use broker_tier::moment::saved_partitions;
use broker_tier::points::format::SavedGroup;

/// Their commits share the batches of the coordinators' logs.
const GROUPS_AT_ONCE: usize = 128;
const LOADING_PATIENCE: Duration = Duration::from_secs(5);
pub(super) const LOADING_PAUSE: Duration = Duration::from_millis(50);

/// Also for this broker itself.
pub(super) async fn ask(
    broker: &BrokerContext,
    id: BrokerId,
    request: AssistRestoreRequest,
    patience: Duration,
) -> Result<AssistRestoreResponse, String> {
    match broker.peers.call(id, request.into(), patience).await? {
        Response::AssistRestore(answer) if answer.error_code == 0 => Ok(answer),
        Response::AssistRestore(answer) => {
            Err(refusal(&format!("broker {id}"), answer.error_code, answer.error_message.as_deref()))
        }
        _ => Err(format!("broker {id} has answered another request")),
    }
}

pub(super) async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: &AssistRestoreRequest,
) -> Result<AssistRestoreResponse, Refusal> {
    if !call.session.is_meant_for_this_node() {
        let why = "only the brokers of this cluster may send this request";
        return Err(Refusal::new(ErrorCode::RebootstrapRequired, why));
    }
    if !broker.metadata.wait_for(MetadataOffset(request.metadata_offset), METADATA_PATIENCE).await {
        return Err(Refusal::new(ErrorCode::RequestTimedOut, "its metadata is behind"));
    }
    let results = commit(broker, &request.commit, request.validate_only).await?;
    let mut response = AssistRestoreResponse { results, ..Default::default() };
    if let Some(asked) = &request.read {
        let page =
            broker.groups.saved_page(&broker.share_states, asked.partition_index, asked.after.clone()).await;
        let page = page.map_err(|code| Refusal::new(code, code.message()))?;
        response.metadata_offset = page.metadata_offset.0;
        (response.groups, response.continues_after) = (page.groups.into(), page.continues_after);
    }
    if request.counts_incomplete {
        let (image, logs) = (broker.metadata.image(), broker.replicas.log_manager().logs());
        response.incomplete_partitions =
            logs.iter().filter(|log| is_incomplete(broker, &image, log)).count() as i32;
    }
    if request.notes_ends {
        response.noted = note_ends(broker, request.interval_ms);
    }
    if !request.save.is_empty() {
        response.saved = save_ends(broker, request).await?;
        broker.replicas.tiering().proposer.hurry();
    }
    if request.notes_ends || !request.save.is_empty() {
        response.metadata_offset = broker.replicas.image().offset.0;
    }
    Ok(response)
}

pub(super) fn id_of(noted: &NotedEnd) -> TopicIdPartition {
    TopicIdPartition::new(TopicId(noted.topic_id), noted.partition_index)
}

fn note_ends(broker: &BrokerContext, interval_ms: i64) -> Vec<NotedEnd> {
    // The writer asks again while a copy is not current.
    broker.mirroring.manager.hurry_confirmations();
    let copied = |id: TopicIdPartition| {
        let now_ms = broker.mirroring.clock.steady_ms();
        let reading = broker.mirroring.manager.view().get(id)?.lag.reading(now_ms);
        Some((reading.destination?, now_ms.saturating_sub(reading.confirmed_ms?).max(0)))
    };
    let ids = saved_partitions(&broker.metadata.image()).into_iter();
    ids.filter_map(|id| broker.replicas.partition(id)?.note_end(interval_ms, copied(id))).collect()
}

async fn save_ends(broker: &BrokerContext, request: &AssistRestoreRequest) -> Result<Vec<SavedEnd>, Refusal> {
    let (replicas, interval_ms, is_last) = (broker.replicas.clone(), request.interval_ms, request.is_last);
    let ends = BTreeMap::from_iter(request.save.iter().map(|noted| (id_of(noted), noted.clone())));
    let save = move |(id, noted): (TopicIdPartition, NotedEnd)| {
        let saved = replicas.partition(id)?.save_end(&noted, interval_ms, is_last)?;
        Some(SavedEnd { topic_id: noted.topic_id, partition_index: id.partition, ..saved })
    };
    let saved = spawn_blocking(move || Vec::from_iter(ends.into_iter().filter_map(save))).await;
    saved.map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error))
}

async fn commit(broker: &BrokerContext, mut bytes: &[u8], validate_only: bool) -> Result<Vec<i16>, Refusal> {
    let (mut results, until) = (Vec::new(), Instant::now() + LOADING_PATIENCE);
    while !bytes.is_empty() {
        let mut groups = Vec::new();
        while !bytes.is_empty() && groups.len() < GROUPS_AT_ONCE {
            let group = SavedGroup::take(&mut bytes);
            groups.push(
                group.map_err(|_| Refusal::new(ErrorCode::InvalidRequest, "the groups are unreadable"))?,
            );
        }
        let asked: Vec<_> = groups.iter().map(|group| restore(broker, group, validate_only, until)).collect();
        let answers = join_all(asked).await;
        results.extend(answers.into_iter().map(|answer| answer.err().unwrap_or(ErrorCode::None).code()));
    }
    Ok(results)
}

/// A coordinator may still be loading, for example because this restore has created its topic.
async fn restore(
    broker: &BrokerContext,
    group: &SavedGroup,
    validate_only: bool,
    until: Instant,
) -> Result<(), ErrorCode> {
    loop {
        match broker.groups.restore(&broker.share_states, group, validate_only).await {
            Err(ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator)
                if Instant::now() < until => {}
            other => return other,
        }
        sleep(LOADING_PAUSE).await;
    }
}

/// After a recovery the metadata can lack commits on which the leader has evicted, or the whole tier.
fn is_incomplete(broker: &BrokerContext, image: &MetadataImage, log: &SharedLog) -> bool {
    let leader = image.partition(log.id()).and_then(|partition| partition.registration.leader);
    if leader != Some(broker.replicas.broker_id()) {
        return false;
    }
    let (has_evicted, local_start) = {
        let log = log.read();
        (log.has_evicted(), log.local_start_offset())
    };
    let Some(tier) = image.tier(log.id()) else { return has_evicted };
    (has_evicted && local_start > tier.remote_end)
        || broker.replicas.partition(log.id()).is_none_or(|replica| replica.damage().is_some())
}
