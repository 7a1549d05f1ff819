//! FetchCommits (ours): a synchronous copy long-polls for the source's decisions to commit, and confirms those it has
//! stored. The markers wait for that, so a failover can finish each transaction as the source decided (ADR 75).

use std::time::Duration;

use common::names::MIRROR_COMMITS_PREFIX;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::ErrorCode;
use protocol::mirror::commits::{FetchCommitsRequest, FetchCommitsResponse};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: FetchCommitsRequest,
) -> FetchCommitsResponse {
    // "Stored" lets the source acknowledge commits, so the right to read them is not enough.
    if let Err(why) = require_copy(call, &request.copy_cluster_id) {
        let error_code = ErrorCode::TopicAuthorizationFailed.code();
        return FetchCommitsResponse { error_code, error_message: Some(why.into()), ..Default::default() };
    }
    let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    broker.transactions.fetch_commits(&broker.metadata, &request, wait.min(broker.longest_fetch_wait())).await
}

/// Only the user of that cluster's synchronous mirrors has these permissions.
pub(super) fn require_copy(call: &Call, copy_cluster_id: &str) -> Result<(), String> {
    let name = format!("{MIRROR_COMMITS_PREFIX}{copy_cluster_id}");
    if [Operation::Read, Operation::Alter].into_iter().all(|right| call.may(right, Resource::Topic(&name))) {
        return Ok(());
    }
    Err(format!("this needs READ and ALTER on the topic prefix {MIRROR_COMMITS_PREFIX}"))
}
