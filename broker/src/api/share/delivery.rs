//! ShareFetch and ShareAcknowledge. Both acknowledge records in the member's session. ShareFetch then acquires more.

use std::collections::BTreeMap;
use std::time::Duration;

use common::ids::TopicIdPartition;
use common::metadata::quotas::Quota;
use common::service::Call;
use protocol::StrBytes;
use protocol::messages::share_delivery::*;
use uuid::Uuid;

use crate::api::BrokerContext;
use crate::api::current_leader::{CurrentLeaders, leads_elsewhere};
use broker_groups::share::delivery::{DeliveryError, FetchLimits, SessionError, SessionRequest};
use broker_mirroring::drill_notes::RecordUse;

const WHOLE_BATCHES: i8 = 0;
const RECORD_LIMIT: i8 = 1;

pub async fn fetch(call: &Call, broker: &BrokerContext, request: ShareFetchRequest) -> ShareFetchResponse {
    try_fetch(call, broker, request).await.unwrap_or_else(|error| ShareFetchResponse {
        error_code: error.code().code(),
        error_message: Some(error.to_string().into()),
        ..Default::default()
    })
}

async fn try_fetch(
    call: &Call,
    broker: &BrokerContext,
    request: ShareFetchRequest,
) -> Result<ShareFetchResponse, SessionError> {
    let mut limits = limits(&request, broker.config.current().fetch_max_bytes)?;
    limits.max_wait = limits.max_wait.min(broker.longest_fetch_wait());
    if let Some(allowance) = broker.node.quotas.fetch_allowance(call) {
        limits.max_bytes = limits.max_bytes.min(allowance.bytes);
        // Else a member could escape its mute by a new connection.
        if allowance.overdrawn && request.share_session_epoch == 0 {
            limits.max_records = 0;
        }
    }
    let request = SessionRequest {
        group: request.group_id,
        member: request.member_id,
        epoch: request.share_session_epoch,
        renews: request.is_renew_ack,
        topics: request.topics,
        forgotten: Some(request.forgotten_topics_data),
    };
    let mut turn = broker.share_delivery.begin(call, request)?;
    // The acknowledgements come first, so that no lock runs while the answer waits for a write.
    let acknowledged = turn.acknowledged().await;
    let fetched = turn.fetch(call, limits).await;
    let bytes = fetched.values().flatten().map(|delivered| delivered.batches.len()).sum();
    broker.node.quotas.charge(call, Quota::FetchedBytes, bytes);
    let read = fetched.iter().filter(|(_, result)| result.as_ref().is_ok_and(|it| !it.batches.is_empty()));
    broker.mirroring.drills.note_use(call, RecordUse::Read, read.map(|(id, _)| id.topic_id));

    let mut errors = Errors { call, broker, leaders: CurrentLeaders::default() };
    let mut partitions = BTreeMap::new();
    let empty =
        |id: TopicIdPartition| FetchedPartition { partition_index: id.partition, ..Default::default() };
    for (id, result) in acknowledged {
        let data = partitions.entry(id).or_insert_with(|| empty(id));
        if let Err(error) = result {
            (data.acknowledge_error_code, data.acknowledge_error_message) =
                errors.tell(id, &error, &mut data.current_leader);
        }
    }
    for (id, result) in fetched {
        let data = partitions.entry(id).or_insert_with(|| empty(id));
        match result {
            Ok(delivered) => {
                (data.records, data.acquired_records) = (delivered.batches.freeze(), delivered.acquired)
            }
            Err(error) => {
                (data.error_code, data.error_message) = errors.tell(id, &error, &mut data.current_leader)
            }
        }
    }
    Ok(ShareFetchResponse {
        acquisition_lock_timeout_ms: turn.lock_ms(),
        responses: by_topic(partitions, |topic_id, partitions| FetchedTopic { topic_id, partitions }),
        node_endpoints: errors.endpoints(),
        ..Default::default()
    })
}

fn limits(request: &ShareFetchRequest, fetch_max_bytes: i32) -> Result<FetchLimits, SessionError> {
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = *request;
    if request.is_renew_ack && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4] {
        return Err(SessionError::Invalid(
            "with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0",
        ));
    }
    Ok(FetchLimits {
        max_wait: Duration::from_millis(max_wait_ms.try_into().unwrap_or(0)),
        min_bytes: min_bytes.try_into().unwrap_or(0),
        max_bytes: max_bytes.min(fetch_max_bytes).try_into().unwrap_or(0),
        max_records: if max_bytes > 0 { max_records.into() } else { 0 },
        completes_batches: match request.share_acquire_mode {
            WHOLE_BATCHES => true,
            RECORD_LIMIT => false,
            _ => return Err(SessionError::Invalid("ShareAcquireMode must be 0 or 1")),
        },
    })
}

pub async fn acknowledge(
    call: &Call,
    broker: &BrokerContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let ShareAcknowledgeRequest { group_id: group, member_id: member, topics, .. } = request;
    let (epoch, renews) = (request.share_session_epoch, request.is_renew_ack);
    let request = SessionRequest { group, member, epoch, renews, topics, forgotten: None };
    let mut turn = match broker.share_delivery.begin(call, request) {
        Ok(turn) => turn,
        Err(error) => {
            let (error_code, error_message) = (error.code().code(), Some(error.to_string().into()));
            return ShareAcknowledgeResponse { error_code, error_message, ..Default::default() };
        }
    };
    let acknowledged = turn.acknowledged().await;
    let mut errors = Errors { call, broker, leaders: CurrentLeaders::default() };
    let partitions = acknowledged.into_iter().map(|(id, result)| {
        let mut data = AcknowledgedPartition { partition_index: id.partition, ..Default::default() };
        if let Err(error) = result {
            (data.error_code, data.error_message) = errors.tell(id, &error, &mut data.current_leader);
        }
        (id, data)
    });
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: turn.lock_ms(),
        responses: by_topic(partitions, |topic_id, partitions| AcknowledgedTopic { topic_id, partitions }),
        node_endpoints: errors.endpoints(),
        ..Default::default()
    }
}

/// The errors of the partitions of one response.
struct Errors<'a> {
    call: &'a Call,
    broker: &'a BrokerContext,
    leaders: CurrentLeaders,
}

impl Errors<'_> {
    /// Returns code and message. If the error sends the member to the partition's leader, sets `leader`.
    fn tell(
        &mut self,
        id: TopicIdPartition,
        error: &DeliveryError,
        leader: &mut LeaderIdAndEpoch,
    ) -> (i16, Option<StrBytes>) {
        let code = error.code();
        self.broker.node.metrics.observe_error(self.call.spec.name, code.name());
        if leads_elsewhere(code) {
            let image = self.broker.replicas.image();
            // The sides can change while a fetch waits. The client must not take a leader epoch of this cluster along.
            let departure = self.broker.moving.departure(self.call, &image);
            let stays = !departure.is_some_and(|departure| departure.takes(&image, id.topic_id));
            let known = stays.then(|| self.leaders.of(&image, id, self.call.listener())).flatten();
            (leader.leader_id, leader.leader_epoch) = known.map_or((-1, -1), |(id, epoch)| (id.0, epoch));
        }
        (code.code(), Some(error.to_string().into()))
    }

    fn endpoints(self) -> Vec<NodeEndpoint> {
        self.leaders.endpoints(|node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack })
    }
}

fn by_topic<P, T>(
    partitions: impl IntoIterator<Item = (TopicIdPartition, P)>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics = BTreeMap::<Uuid, Vec<P>>::new();
    partitions.into_iter().for_each(|(id, data)| topics.entry(id.topic_id.0).or_default().push(data));
    topics.into_iter().map(|(id, partitions)| topic(id, partitions)).collect()
}
