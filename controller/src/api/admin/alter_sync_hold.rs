//! AlterSyncHold: a synchronous copy asks this cluster to wait for it, or an operator ends that wait.

use common::security::acl::{Operation, Resource};
use common::service::Call;
use kagami_mirror::synchronous::witness::claims::Side;
use protocol::mirror::synchronous::HoldAction;
use protocol::mirror::{AlterSyncHoldRequest, AlterSyncHoldResponse};

use super::{commands, failure};
use crate::api::{ApiContext, witness_claims};
use crate::control::mirror::synchronous::new_topics::tell_pattern_state;
use crate::control::mirror::synchronous::{alter_claimed_hold, alter_hold, claim_of_request};
use crate::quorum::WriteError;

pub async fn handle(
    call: &Call,
    context: &ApiContext,
    request: AlterSyncHoldRequest,
) -> AlterSyncHoldResponse {
    let (asker, client) = (commands::noted_asker(call, &request.command), call.clone());
    // DESCRIBE only filters the answer, so its denial is no line of the audit log.
    let may = move |operation: Operation, resource: Resource<'_>| match operation {
        Operation::Describe => client.sees(resource),
        _ => client.may(operation, resource),
    };
    let answered = if request.action != HoldAction::Look {
        let wanted = claim_of_request(&context.image(), &request, &asker, &|operation, resource| {
            call.may_quietly(operation, resource)
        });
        let claimed = Box::pin(witness_claims::claim(context, wanted, Side::Source)).await;
        let written = context.controller.write("AlterSyncHold", move |op| {
            alter_claimed_hold(op.image, &request, &asker, op.wall_ms, &may, claimed)
        });
        written.await.map(|committed| committed.response)
    } else if context.controller.is_active() {
        // Each copy looks once a second, and must not keep the writer busy.
        let image = context.image();
        let mut looked = alter_hold(&image, &request, &asker, 0, &may).map(|decided| decided.response);
        if let Ok(answer) = &mut looked {
            tell_pattern_state(&image, &context.settings, answer);
        }
        looked.map_err(WriteError::Refused)
    } else {
        Err(WriteError::NotController)
    };
    answered.unwrap_or_else(|error| {
        let (error_code, error_message) = failure(&error);
        AlterSyncHoldResponse { error_code, error_message, ..Default::default() }
    })
}
