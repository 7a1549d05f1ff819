//! IncrementalAlterConfigs, and AlterConfigs, which replaces all configs of a resource.
//!
//! A request that is empty, or of which the gate has left nothing, stays out of the writer's queue: heartbeats wait
//! there. A broker that asks so for the offset still learns of each change that the controller has confirmed.

use common::service::Call;
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};

use super::{acls, commands, failure, refusal};
use crate::api::ApiContext;
use crate::control::ControllerResult;
use crate::control::config::{AlterResource, AlterResults, Change, incremental_alter, legacy_alter};
use crate::control::mirror::access::acls::guard_change;
use crate::control::mirror::{config_checks, history};
use crate::quorum::{Committed, OperationContext, WriteError};

type Decided = ControllerResult<AlterResults>;

/// The checks for mirrors look at records. So a request that only validates keeps its records until here.
fn completion<C>(
    call: &Call,
    validate_only: bool,
) -> impl FnOnce(&OperationContext<'_>, &[AlterResource<C>], Decided) -> Decided + Send + use<C> {
    let (asker, may, may_create_acls) =
        (commands::asker(call), commands::rights(call), acls::may_create(call));
    move |op, resources, decided| {
        let decided = guard_change(op.image, resources, decided, may_create_acls);
        let decided = config_checks::guard_own_retention(op.image, resources, decided);
        let mut decided = config_checks::guard_change(op.image, resources, decided, &may);
        if validate_only {
            decided.records.clear();
        }
        history::note_alterations(op.image, &asker, op.wall_ms, &mut decided.records);
        decided
    }
}

pub async fn incremental(
    call: &Call,
    context: &ApiContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    if request.resources.is_empty() {
        return IncrementalAlterConfigsResponse::default();
    }
    let complete = completion(call, request.validate_only);
    let resources: Vec<AlterResource<Change>> = request
        .resources
        .iter()
        .map(|resource| AlterResource {
            resource_type: resource.resource_type,
            name: resource.resource_name.to_string(),
            changes: resource
                .configs
                .iter()
                .map(|config| Change {
                    key: config.name.to_string(),
                    operation: config.config_operation,
                    value: config.value.as_ref().map(|value| value.to_string()),
                })
                .collect(),
        })
        .collect();
    let outcome = context
        .controller
        .write("IncrementalAlterConfigs", move |op| {
            let decided = incremental_alter(op.image, op.settings, &resources);
            Ok(complete(op, &resources, decided))
        })
        .await;
    let responses = request
        .resources
        .into_iter()
        .enumerate()
        .map(|(index, resource)| {
            let (code, message) = result_of(&outcome, index);
            incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(message)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
        })
        .collect();
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

pub async fn legacy(call: &Call, context: &ApiContext, request: AlterConfigsRequest) -> AlterConfigsResponse {
    if request.resources.is_empty() {
        return AlterConfigsResponse::default();
    }
    let complete = completion(call, request.validate_only);
    let resources: Vec<AlterResource<(String, Option<String>)>> = request
        .resources
        .iter()
        .map(|resource| AlterResource {
            resource_type: resource.resource_type,
            name: resource.resource_name.to_string(),
            changes: resource
                .configs
                .iter()
                .map(|config| (config.name.to_string(), config.value.as_ref().map(|value| value.to_string())))
                .collect(),
        })
        .collect();
    let outcome = context
        .controller
        .write("AlterConfigs", move |op| {
            let decided = legacy_alter(op.image, op.settings, &resources);
            Ok(complete(op, &resources, decided))
        })
        .await;
    let responses = request
        .resources
        .into_iter()
        .enumerate()
        .map(|(index, resource)| {
            let (code, message) = result_of(&outcome, index);
            alter_configs_response::AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(message)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
        })
        .collect();
    AlterConfigsResponse::default().with_responses(responses)
}

pub(super) fn result_of(
    outcome: &Result<Committed<AlterResults>, WriteError>,
    index: usize,
) -> (i16, Option<protocol::StrBytes>) {
    match outcome {
        Ok(committed) => match committed.response.get(index) {
            Some(Err(error)) => refusal(error),
            _ => (0, None),
        },
        Err(error) => failure(error),
    }
}
