//! CreateMirror.

use common::service::Call;
use kagami_mirror::reason::sentences::WAY_BACK;
use protocol::mirror::{CreateMirrorRequest, CreateMirrorResponse};

use super::{acls, commands, failure};
use crate::api::ApiContext;
use crate::control::mirror::access::acls::guard_creation;
use crate::control::mirror::create::{NewMirror, create_mirror};
use crate::control::mirror::topics::pause_and_drill;
use crate::control::mirror::{config_checks, history};

pub async fn handle(call: &Call, context: &ApiContext, request: CreateMirrorRequest) -> CreateMirrorResponse {
    let way_back = request.way_back;
    let detail = if way_back { WAY_BACK } else { "" };
    let mirror = NewMirror {
        name: request.mirror_name.map(|name| name.to_string()),
        configs: request
            .config
            .into_iter()
            .map(|config| (config.name.to_string(), config.value.map(|value| value.to_string())))
            .collect(),
    };
    let mirror = guard_creation(mirror, acls::may_create(call));
    let (asker, may) = (commands::asker(call), commands::rights(call));
    let outcome = context
        .controller
        .write("CreateMirror", move |op| {
            let mirror = mirror?;
            let mut created = create_mirror(op.image, op.settings, &mirror, op.random)?;
            let name = mirror.name.unwrap_or_default();
            config_checks::check(op.image, &name, &created.records, &may)?;
            created.records.extend(way_back.then(|| pause_and_drill::of_reverse_mirror(&name)));
            created.records.push(history::done(op.image, &asker, op.wall_ms, &name, "create", detail));
            Ok(created)
        })
        .await;
    let mut response = CreateMirrorResponse::default();
    if let Err(error) = outcome {
        (response.error_code, response.error_message) = failure(&error);
    }
    response
}
