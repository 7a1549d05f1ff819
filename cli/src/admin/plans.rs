//! PlanMirror: what a change would delete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::plan_mirror::{
    PlanMirrorRequest, PlanMirrorResponse, PlannedPartition, PlannedTopic, TopicToPlan,
};
use uuid::Uuid;

use super::metadata::metadata;
use super::text;
use crate::failure::Failure;
use crate::session::Session;

/// Longer than a leader works on its plan.
const PATIENCE: Duration = Duration::from_secs(30);

/// An id of zero is not known.
pub fn request_with_ids<'a>(
    mirror: &str,
    topics: impl Iterator<Item = (&'a str, Uuid)>,
) -> PlanMirrorRequest {
    let topics = topics.map(|(name, topic_id)| TopicToPlan { topic_id, name: TopicName(text(name)) });
    PlanMirrorRequest { mirror_name: text(mirror), topics: topics.collect(), ..Default::default() }
}

pub fn request<'a>(mirror: &str, topics: impl Iterator<Item = &'a str>) -> PlanMirrorRequest {
    request_with_ids(mirror, topics.map(|name| (name, Uuid::nil())))
}

/// The answer of one broker. With configs, it has only the partitions that this broker leads.
pub async fn ask(session: &mut Session, request: &PlanMirrorRequest) -> Result<Vec<PlannedTopic>, Failure> {
    topics_of(request, session.call(request.clone()).await?)
}

pub fn topics_of(
    request: &PlanMirrorRequest,
    response: PlanMirrorResponse,
) -> Result<Vec<PlannedTopic>, Failure> {
    let what = format!("mirror {}", request.mirror_name.as_str());
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    Ok(response.topics)
}

/// A plan for a mirror that does not exist yet carries the source's password. No broker passes that request on, so the
/// command asks each leader itself (ADR 34).
pub async fn of_all_leaders(
    session: &mut Session,
    request: &PlanMirrorRequest,
) -> Result<PlanMirrorResponse, Failure> {
    let mut response = session.call(request.clone()).await?;
    if !request.config.is_empty() {
        Box::pin(complete(session, request, &mut response.topics)).await?;
    }
    Ok(response)
}

/// Fills in the partitions that the first broker does not lead. If a leader does not answer, they stay unknown.
async fn complete(
    session: &mut Session,
    request: &PlanMirrorRequest,
    topics: &mut [PlannedTopic],
) -> Result<(), Failure> {
    let mut open = BTreeMap::<_, &mut PlannedPartition>::new();
    for topic in topics {
        let elsewhere =
            topic.partitions.iter_mut().filter(|one| one.error_code == ErrorCode::NotLeaderOrFollower.code());
        open.extend(elsewhere.map(|one| ((topic.topic_id, one.partition_index), one)));
    }
    if open.is_empty() {
        return Ok(());
    }
    let cluster = metadata(session, None).await?;
    let mut led = BTreeMap::<i32, BTreeSet<_>>::new();
    for topic in &cluster.topics {
        for one in &topic.partitions {
            let key = (topic.topic_id, one.partition_index);
            if open.contains_key(&key) {
                led.entry(one.leader_id.0).or_default().insert(key);
            }
        }
    }
    let (session, mut questions) = (&*session, Vec::new());
    for broker in &cluster.brokers {
        let Some(keys) = led.remove(&broker.node_id.0) else { continue };
        let address = format!("{}:{}", broker.host, broker.port);
        let request = PlanMirrorRequest { only_led_here: true, ..request.clone() };
        questions.push(async move { (keys, ask_leader(session, &address, request).await) });
    }
    for (keys, answer) in join_all(questions).await {
        let mut told = BTreeMap::new();
        for topic in answer.iter().flatten() {
            told.extend(topic.partitions.iter().map(|one| ((topic.topic_id, one.partition_index), one)));
        }
        for key in keys {
            let Some(place) = open.remove(&key) else { continue };
            match (told.remove(&key), &answer) {
                (Some(one), _) => place.clone_from(one),
                (None, Ok(_)) => place.error_message = Some(text("its leader has just changed")),
                (None, Err(why)) => place.error_message = Some(text(&format!("its leader: {why}"))),
            }
        }
    }
    Ok(())
}

async fn ask_leader(
    session: &Session,
    address: &str,
    request: PlanMirrorRequest,
) -> Result<Vec<PlannedTopic>, Failure> {
    let answer = session.call_at(address, request, PATIENCE).await?;
    Failure::check(address, answer.error_code, answer.error_message.as_deref())?;
    Ok(answer.topics)
}
