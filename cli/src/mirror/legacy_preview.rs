//! Previews what an operation would delete, at older brokers that lack PreviewMirrorOperation. The command gets the
//! facts of each partition with PlanMirror, and judges them with the functions that newer brokers run.

use std::collections::BTreeSet;

use common::mirror_state::MirrorState;
use kagami_mirror::operation::dry_run::{Preview, summary, unstored};
use kagami_mirror::operation::following::{EXCLUDE, no_longer_excluded};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::messages::TopicName;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::operations::Kind;
use protocol::mirror::plan_mirror::{PlanMirrorRequest, TopicToPlan};

use crate::admin::configs::configs_of;
use crate::admin::gather::{describe_all, look_at};
use crate::admin::operation::has_level;
use crate::admin::text;
use crate::failure::Failure;
use crate::session::Session;

/// For a resume and an alter, the topics are still missing.
pub fn plan_request(request: &Request) -> PlanMirrorRequest {
    let topics = request
        .topics
        .iter()
        .map(|one| TopicToPlan { topic_id: one.topic_id, name: TopicName(one.name.clone()) });
    PlanMirrorRequest {
        mirror_name: request.mirror_name.clone(),
        topics: topics.collect(),
        recopy: request.consent.recopy,
        only_led_here: request.only_led_here,
        undo: request.kind == Kind::Undo,
        include_cuts: matches!(request.kind, Kind::Undo | Kind::Failback),
        config: request.new_mirror.clone(),
        resume: matches!(request.kind, Kind::Resume | Kind::Alter),
        drill: request.kind == Kind::Drill,
        ..Default::default()
    }
}

pub async fn preview(session: &mut Session, request: &Request) -> Result<Preview, Failure> {
    let (operation, mut plan) = (unstored(request), plan_request(request));
    let mirror = request.mirror_name.as_str();
    if request.kind == Kind::Drill {
        let obstacles = unhealthy(session, request).await?;
        if !obstacles.is_empty() {
            return Ok(Preview { summary: summary(&[], &obstacles), plan: Vec::new() });
        }
    }
    if request.kind == Kind::Add {
        plan.include_cuts = has_level(session, 2).await?;
    }
    if plan.resume {
        let look = look_at(session, mirror, NO_CUTS).await?;
        let copies = look.partitions.iter().filter(|one| one.partition >= 0 && !one.writable);
        let names = BTreeSet::from_iter(copies.map(|one| one.topic.as_str()));
        let topic = |name: &str| TopicToPlan { name: TopicName(text(name)), ..Default::default() };
        plan.topics = names.into_iter().map(topic).collect();
    }
    if let Some(new) = operation.configs.get(EXCLUDE) {
        let old = configs_of(session, mirror).await?.and_then(|mut stored| stored.remove(EXCLUDE)?);
        let keys = no_longer_excluded(old, new.clone()).map_err(Failure::refused)?;
        plan.only_configs = keys.into_iter().map(text).collect();
    }
    let response = session.call(plan).await?;
    Failure::check(&format!("mirror {mirror}"), response.error_code, response.error_message.as_deref())?;
    Ok(Preview::of(&operation, response.topics))
}

/// These brokers would begin a drill of any copy.
async fn unhealthy(session: &mut Session, request: &Request) -> Result<Vec<Refusal>, Failure> {
    let described = describe_all(session, Some(request.mirror_name.as_str())).await?;
    let mut open = BTreeSet::from_iter(request.topics.iter().map(|topic| topic.name.as_str()));
    let mut obstacles = Vec::new();
    for one in described.iter().filter(|one| one.state != MirrorState::Mirroring.name() || one.source_silent)
    {
        if open.remove(one.topic.as_str()) {
            let why =
                format!("{}-{}: {}", one.topic, one.partition, one.reason.as_ref().unwrap_or(&one.state));
            obstacles.push(Reason::new(ReasonCode::NotReady, why).of_topic(one.topic.as_str()).into());
        }
    }
    Ok(obstacles)
}
