//! After `failover --fence-source`, a broker keeps trying to make the old source refuse writes. This stores its report
//! of how far it has come (ADR 90).

use protocol::mirror::{ControlMirrorRequest, ControlMirrorResponse};

use super::failure;
use crate::api::ApiContext;
use crate::control::ControllerResult;
use crate::control::mirror::sides::source_fence::noted;

/// Only from a broker itself.
pub async fn note(context: &ApiContext, report: ControlMirrorRequest) -> ControlMirrorResponse {
    let written = context.controller.write("a broker reports a fence", move |op| {
        Ok(ControllerResult::new(noted(op.image, report, op.wall_ms)?, ()))
    });
    let (error_code, error_message) = written.await.err().as_ref().map(failure).unwrap_or_default();
    ControlMirrorResponse { error_code, error_message, ..Default::default() }
}
