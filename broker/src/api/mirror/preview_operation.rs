//! PreviewMirrorOperation: runs the checks of a failback, a drill or another operation, and shows the operator what it
//! would delete and what would stop it. Nothing is stored, so it works at any metadata level.

use common::metadata::operations::Kind;
use common::security::acl::Resource;
use common::service::Call;
use kagami_mirror::operation::dry_run::{Preview, unstored};
use kagami_mirror::operation::{Observed, Question, preview, source_change};
use kagami_mirror::sides::pairs::guard;
use protocol::ErrorCode;
use protocol::mirror::{PlanMirrorRequest, PreviewMirrorOperationRequest, PreviewMirrorOperationResponse};
use protocol::rights::{self, Verb};

use super::{plan_mirror, text};
use crate::api::BrokerContext;
use broker_mirroring::driver::plain;
use broker_mirroring::driver::reverse::{self, PartnerAnswer};

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: PreviewMirrorOperationRequest,
) -> PreviewMirrorOperationResponse {
    match Box::pin(answer(call, broker, request)).await {
        Ok(Preview { mut summary, plan }) => {
            // A warning can name a topic that the request does not.
            summary.reasons.retain(|one| {
                one.reason.fails
                    || one.reason.topic.as_deref().is_none_or(|name| call.sees(Resource::Topic(name)))
            });
            PreviewMirrorOperationResponse { summary, plan, ..Default::default() }
        }
        Err((code, why)) => PreviewMirrorOperationResponse {
            error_code: code.code(),
            error_message: Some(text(why)),
            ..Default::default()
        },
    }
}

async fn answer(
    call: &Call,
    broker: &BrokerContext,
    request: PreviewMirrorOperationRequest,
) -> Result<Preview, (ErrorCode, String)> {
    let (image, mut operation) = (broker.mirroring.cache.image(), unstored(&request));
    let mut seen = Observed::default();
    if !request.new_mirror.is_empty() {
        let may_create = call.require(Verb::Create, rights::Kind::Mirror, &operation.mirror);
        may_create.map_err(|denied| (denied.code(), denied.to_string()))?;
        // Only the patterns of a failback reach beyond the named topics. Of those, the plan asks the source itself.
        let has_patterns = operation.kind == Kind::Failback && !request.configs.is_empty();
        let listed = if has_patterns && !request.only_led_here {
            let configs = request.new_mirror.clone();
            Box::pin(plan_mirror::source_topics(call, &broker.mirroring, &operation.mirror, configs)).await?
        } else {
            operation.topics.clone()
        };
        seen.source_topics = Some(Ok(listed));
    } else if !image.mirrors.contains_key(&operation.mirror) {
        return Err((ErrorCode::UnknownMirror, format!("there is no mirror '{}'", operation.mirror)));
    }
    let takes_topics = match operation.kind {
        Kind::Resume | Kind::Alter | Kind::ChangeSource => false,
        Kind::Add | Kind::Undo | Kind::Failback | Kind::Drill | Kind::SwitchoverSource => true,
        other => {
            let why = format!("a {} has no preview. Start it as a dry run", other.name());
            return Err((ErrorCode::InvalidRequest, why));
        }
    };
    if takes_topics == operation.topics.is_empty() {
        let why = "a resume, an alter and a change of source take no topics, and each other preview needs at least one";
        return Err((ErrorCode::InvalidRequest, why.to_owned()));
    }
    if operation.kind == Kind::ChangeSource {
        operation.topics = source_change::topics(&image, &operation.mirror);
    } else {
        operation.options.source_cluster_id = protocol::StrBytes::default();
    }
    for asked in operation.topics.iter_mut().filter(|asked| asked.topic_id.is_nil()) {
        asked.topic_id = image.topic(asked.name.as_str()).map(|topic| topic.id.0).unwrap_or_default();
    }
    if guard::applies_to(&operation)
        && request.new_mirror.is_empty()
        && let Some(PartnerAnswer::WouldMerge(reason)) =
            Box::pin(reverse::ask(&broker.mirroring, &operation, &image, reverse::PATIENCE)).await
    {
        return Err((ErrorCode::InvalidRequest, reason.to_string()));
    }
    loop {
        match preview(&operation, &image, &seen) {
            Ok(preview) => return Ok(preview),
            Err(Question::Plan(plan)) => {
                // Such a plan has topics that the request does not name.
                for topic in plan.topics.iter().filter(|_| !takes_topics) {
                    let may_alter = call.require(Verb::AlterConfigs, rights::Kind::Topic, &topic.name);
                    may_alter.map_err(|denied| (denied.code(), denied.to_string()))?;
                }
                let (config, only_led_here) = (request.new_mirror.clone(), request.only_led_here);
                let plan = PlanMirrorRequest { config, only_led_here, ..*plan };
                seen.plan = Some(Ok(Box::pin(plan_mirror::answer(call, broker, plan)).await?.topics));
            }
            Err(question) => {
                let (mirroring, defaults) = (&broker.mirroring, broker.config.current());
                Box::pin(plain::ask(mirroring, defaults, &operation, &image, question, &mut seen)).await;
            }
        }
    }
}
