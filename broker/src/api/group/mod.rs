//! Requests about groups: one file each. `crate::group` decides.

pub mod consumer_group_describe;
pub mod consumer_group_heartbeat;
pub mod delete_groups;
mod deleted_here;
pub mod describe_groups;
pub mod heartbeat;
pub mod join_group;
pub mod leave_group;
pub mod list_groups;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
mod pending_takeover;
pub mod sync_group;

use common::service::Call;
use futures::{StreamExt, stream};
use protocol::{ApiRequest, ErrorCode, Request, Response, StrBytes, outcome};

use super::BrokerContext;
use broker_groups::group::Client;

/// From this version on OffsetCommit and OffsetFetch name topics by their ids.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 10;
/// A request may name a million groups, and each open operation takes memory and a place in a shard's queue.
const GROUPS_AT_ONCE: usize = 256;

/// `None`: a request that is not about groups. Commits and heartbeats go to their handlers directly.
pub async fn answer(call: &Call, broker: &BrokerContext, request: Request) -> Option<Response> {
    use Request as R;
    Some(match request {
        R::OffsetFetch(request) => offset_fetch::handle(call, broker, request).await.into(),
        R::JoinGroup(request) => join_group::handle(call, broker, request).await.into(),
        R::LeaveGroup(request) => leave_group::handle(call, broker, request).await.into(),
        R::SyncGroup(request) => sync_group::handle(call, broker, request).await.into(),
        R::DescribeGroups(request) => describe_groups::handle(call, broker, request).await.into(),
        R::ListGroups(request) => list_groups::handle(call, broker, request).await.into(),
        R::DeleteGroups(request) => delete_groups::handle(call, broker, request).await.into(),
        R::ConsumerGroupDescribe(request) => {
            consumer_group_describe::handle(call, broker, request).await.into()
        }
        R::OffsetDelete(request) => offset_delete::handle(call, broker, request).await.into(),
        other => return Box::pin(super::share::answer(call, broker, other)).await,
    })
}

/// The sender, as descriptions of groups show a member.
pub fn client(call: &Call) -> Client {
    Client {
        id: call.header.client_id.clone().unwrap_or_default(),
        // As Java writes an address.
        host: StrBytes::from_string(format!("/{}", call.session.caller.address.ip())),
    }
}

/// The refusal of a whole request, in the form that its version has.
fn refusal<R: ApiRequest>(call: &Call, request: &R, why: ErrorCode) -> R::Response
where
    R::Response: Default,
{
    let refusal = outcome::refuse(&request.clone().into(), call.version(), why, None);
    refusal.and_then(|refusal| refusal.try_into().ok()).unwrap_or_default()
}

async fn in_order<F: Future>(operations: impl Iterator<Item = F>) -> Vec<F::Output> {
    stream::iter(operations).buffered(GROUPS_AT_ONCE).collect().await
}
