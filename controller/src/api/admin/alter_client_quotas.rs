//! AlterClientQuotas (KIP-546).

use common::service::Call;
use protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use protocol::outcome::altered_quotas;

use super::configs::result_of;
use crate::api::ApiContext;
use crate::control::quota;

pub async fn handle(
    _: &Call,
    context: &ApiContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let asked = request.clone();
    let outcome =
        context.controller.write("AlterClientQuotas", move |op| Ok(quota::alter(op.image, &asked))).await;
    altered_quotas(&request, |index| result_of(&outcome, index))
}
