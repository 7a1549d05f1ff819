//! DeleteMirror.

use common::service::Call;
use protocol::mirror::{DeleteMirrorRequest, DeleteMirrorResponse};

use super::{commands, failure};
use crate::api::ApiContext;
use crate::control::mirror::delete::delete_mirror;
use crate::control::mirror::history;
use crate::control::mirror::topics::stale_requests::{Change, require_unopposed};

pub async fn handle(call: &Call, context: &ApiContext, request: DeleteMirrorRequest) -> DeleteMirrorResponse {
    let mirror = request.mirror_name.to_string();
    let asker = commands::noted_asker(call, &request.command);
    let outcome = context
        .controller
        .write("DeleteMirror", move |op| {
            let mut deleted = delete_mirror(op.image, &mirror)?;
            require_unopposed(op.image, &asker, Change::Delete(&mirror))?;
            deleted.records.push(history::done(op.image, &asker, op.wall_ms, &mirror, "delete", ""));
            Ok(deleted)
        })
        .await;
    let mut response = DeleteMirrorResponse::default();
    if let Err(error) = outcome {
        (response.error_code, response.error_message) = failure(&error);
    }
    response
}
