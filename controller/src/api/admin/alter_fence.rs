//! AlterFence: sets, seals or lifts the fence with which a switchover stops the writes to topics.

use common::service::Call;
use protocol::mirror::{AlterFenceRequest, AlterFenceResponse};

use super::{commands, failure};
use crate::api::ApiContext;
use crate::control::mirror::sides::fence::{alter_fence, with_history};

pub async fn handle(call: &Call, context: &ApiContext, request: AlterFenceRequest) -> AlterFenceResponse {
    let asker = commands::noted_asker(call, &request.command);
    let written = context.controller.write("AlterFence", move |op| {
        let mut decided = alter_fence(op.image, &request, op.wall_ms)?;
        decided.records = with_history(op.image, &asker, op.wall_ms, &request, decided.records)?;
        Ok(decided)
    });
    written.await.map(|committed| committed.response).unwrap_or_else(|error| {
        let (error_code, error_message) = failure(&error);
        AlterFenceResponse { error_code, error_message, ..Default::default() }
    })
}
