//! ListOpenTransactions (ours): the leaders of a synchronous copy tell the mirror's coordinator which transactions have
//! no marker yet. A failover must commit or abort these as the source had decided (ADR 75).

use std::collections::BTreeSet;

use common::ids::*;
use common::service::Call;
use protocol::mirror::commits::{ListOpenTransactionsRequest, ListOpenTransactionsResponse};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ListOpenTransactionsRequest,
) -> ListOpenTransactionsResponse {
    let asked = BTreeSet::from_iter(request.topics.into_iter().map(TopicId));
    let topics = asked.into_iter().filter_map(|id| call.image.topic_by_id(id));
    let ids = topics.flat_map(|topic| {
        (0..topic.partitions.len() as i32).map(move |index| TopicIdPartition::new(topic.id, index))
    });
    let led = ids.filter_map(|id| broker.replicas.partition(id)?.open_transactions().ok());
    ListOpenTransactionsResponse { partitions: led.collect(), ..Default::default() }
}
