//! While a standby is about to fail over by itself, it refuses the first member of a group that the mirror copies. The
//! failover must first write the group's last offsets, and a member would block that (ADR 149, W15).

use common::service::Call;
use kagami_mirror::synchronous::settling::{groups_of, to_settle};
use protocol::ErrorCode;
use protocol::messages::GroupId;

use crate::api::BrokerContext;

/// Clients look for the coordinator again, and then repeat their request.
pub const ERROR: ErrorCode = ErrorCode::CoordinatorNotAvailable;
pub const MESSAGE: &str =
    "this cluster is about to take over from its source, and first needs the group's offsets";

pub async fn refuses(call: &Call, broker: &BrokerContext, group: &GroupId) -> bool {
    let image = &*call.image;
    let mut mirrors = Vec::new();
    for (mirror, request) in image.synchronous.requests.iter() {
        if request.agreement().is_some_and(|present| present.is_on()) && !to_settle(image, mirror).is_empty()
        {
            mirrors.push(mirror);
        }
    }
    for mirror in mirrors {
        if broker.groups.has_members(group).await == Ok(false)
            && groups_of(image, mirror).is_ok_and(|groups| groups.is_chosen(group))
            && broker.mirroring.is_takeover_pending(mirror).await
        {
            return true;
        }
    }
    false
}
