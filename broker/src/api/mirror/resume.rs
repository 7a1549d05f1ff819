//! A paused copy that resumes takes its source's log start and configs, which can delete records. So a broker counts
//! that loss, and refuses a resume that has not accepted it. It also counts before a timed pause ends (ADR 54).

use std::sync::Arc;
use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::mirror_mode::Overdue;
use common::process::concurrent::join_all;
use common::service::Call;
use kagami_mirror::operation::loss::{LossKind, LossKinds, Losses};
use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::plan_mirror::{PlannedTopic, TopicToPlan};
use protocol::mirror::{ControlMirrorRequest, PlanMirrorRequest};
use protocol::rights::{Kind, Verb};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::text;
use crate::api::BrokerContext;
use crate::api::error::ApiError;
use broker_mirroring::plan;

/// A loss can pass: the source answers again, or retention here gives the records up.
const COUNT_AGAIN: Duration = Duration::from_secs(5);

fn copied_topics(image: &MetadataImage, mirror: &str) -> Vec<TopicToPlan> {
    let topics = image.topics.by_id.values();
    let copied = topics.filter(|topic| topic.is_copy_in(mirror));
    copied.map(|topic| TopicToPlan { topic_id: topic.id.0, name: TopicName(text(&*topic.name)) }).collect()
}

async fn plan_resume(
    broker: &BrokerContext,
    mirror: &str,
    topics: Vec<TopicToPlan>,
) -> Result<Vec<PlannedTopic>, (ErrorCode, String)> {
    let request = PlanMirrorRequest { mirror_name: text(mirror), topics, resume: true, ..Default::default() };
    plan::of_mirror(&broker.mirroring, broker.config.current(), request).await
}

/// Refuses a resume whose consent does not cover its loss. The caller has caught up with the controller.
pub async fn check(
    call: &Call,
    broker: &BrokerContext,
    request: &ControlMirrorRequest,
) -> Result<(), ApiError> {
    let (image, mirror) = (broker.mirroring.cache.image(), request.mirror_name.as_str());
    let topics = copied_topics(&image, mirror);
    if !image.is_paused(mirror) || topics.is_empty() {
        return Ok(());
    }
    call.require(Verb::Alter, Kind::Mirror, mirror)?;
    for topic in &topics {
        call.require(Verb::AlterConfigs, Kind::Topic, topic.name.as_str())?;
    }
    let plan = plan_resume(broker, mirror, topics).await.map_err(|(code, why)| ApiError::new(code, why))?;
    let consent = request.consent.as_ref();
    let kinds =
        LossKinds::NONE.with(LossKind::Older, consent.is_some_and(|given| given.delete_older_records));
    let shown = consent.and_then(|given| given.shown.as_deref()).map(Losses::of_following);
    let uncovered = Losses::of_following(&plan).beyond(kinds, shown.as_ref());
    let Some((_, loss)) = uncovered.described().next() else { return Ok(()) };
    let why = format!(
        "the mirror stays paused, because no consent covers the {loss}. To see what would be deleted, run \
         `kagami mirror resume --mirror {mirror} --dry-run`"
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, why))
}

/// The active broker with the lowest id counts for all overdue pauses.
pub async fn count_overdue_pauses(broker: Arc<BrokerContext>, shutdown: CancellationToken) {
    let mut images = broker.mirroring.cache.watch();
    let has_work = |image: &Arc<MetadataImage>| {
        let active = image.brokers.iter().filter(|(_, broker)| broker.is_active()).map(|(id, _)| *id);
        image.mirrors.values().any(|mirror| mirror.mode.overdue.is_some())
            && active.min() == Some(broker.mirroring.broker)
    };
    let counting = async {
        loop {
            let Ok(image) = images.wait_for(has_work).await.map(|image| image.clone()) else { return };
            let mut reports = Vec::new();
            for mirror in image.mirrors.values().filter(|mirror| mirror.mode.overdue.is_some()) {
                reports.push(report_loss(&broker, &image, &mirror.name));
            }
            for why in join_all(reports).await.into_iter().filter_map(Result::err) {
                warn!(why, "the loss of an overdue pause was not reported, so the pause goes on");
            }
            drop(tokio::time::timeout(COUNT_AGAIN, images.wait_for(|image| !has_work(image))).await);
        }
    };
    shutdown.run_until_cancelled(counting).await;
}

async fn report_loss(broker: &BrokerContext, image: &MetadataImage, mirror: &str) -> Result<(), String> {
    let plan = plan_resume(broker, mirror, copied_topics(image, mirror)).await.map_err(|(_, why)| why)?;
    let uncovered = Losses::of_following(&plan).beyond(LossKinds::NONE, None);
    let found = uncovered.described().next().map(|(topic, loss)| Overdue { topic: topic.to_owned(), loss });
    let Overdue { topic, loss } = found.unwrap_or_default();
    let report = ControlMirrorRequest {
        mirror_name: text(mirror),
        action: action::REPORT_LOSS,
        result: text(topic),
        missing: text(loss),
        ..Default::default()
    };
    broker_mirroring::report::report(&broker.mirroring, &broker.controller, report)
        .await
        .map_err(|(_, why)| why)
}
