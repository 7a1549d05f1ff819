//! Asks the brokers what an operation would delete and what stands in its way, and puts that into words (ADR 85).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::admin::metadata::metadata;
use cli_support::admin::settling::Settling;
use cli_support::admin::text;
use cli_support::failure::Failure;
use cli_support::findings::paragraph;
use cli_support::session::Session;
use common::process::concurrent::join_all;
use kagami_mirror::operation::dry_run::{Preview, unstored};
use kagami_report::json;
use kagami_report::preview::findings;
use kagami_report::status::command::Access;
use protocol::ErrorCode;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::operations::{Kind, OperationTopic};
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::preview::PreviewReason;
use serde_json::Value;
use uuid::Uuid;

/// Longer than a leader works on its plan.
const PATIENCE: Duration = Duration::from_secs(30);
/// After an election or a restart, a cluster needs a moment until all partitions have leaders.
pub(super) const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// An id of zero is not known.
pub fn request<'a>(kind: Kind, mirror: &str, topics: impl Iterator<Item = (&'a str, Uuid)>) -> Request {
    let topics = topics.map(|(name, topic_id)| OperationTopic { name: text(name), topic_id });
    Request { mirror_name: text(mirror), kind, topics: topics.collect(), ..Default::default() }
}

pub fn request_by_name<'a>(
    kind: Kind,
    mirror: &str,
    topics: impl IntoIterator<Item = &'a String>,
) -> Request {
    request(kind, mirror, topics.into_iter().map(|name| (name.as_str(), Uuid::nil())))
}

/// For a mirror that does not exist yet, this has only the partitions that the asked broker leads.
pub async fn of_one_broker(session: &mut Session, request: &Request) -> Result<Preview, Failure> {
    let response = Box::pin(session.call(request.clone())).await?;
    let what = format!("mirror {}", request.mirror_name.as_str());
    Failure::check(&what, response.error_code, response.error_message.as_deref())?;
    Ok(Preview { summary: response.summary, plan: response.plan })
}

/// The configs of a new mirror hold the source's password. No broker passes them on, so the command asks each leader
/// itself (ADR 34).
pub async fn ask(session: &mut Session, request: &Request) -> Result<Preview, Failure> {
    let mut preview = Box::pin(of_one_broker(session, request)).await?;
    if !request.new_mirror.is_empty() && Box::pin(complete(session, request, &mut preview.plan)).await? {
        preview.judge_again(&unstored(request));
    }
    Ok(preview)
}

/// Asks again for a while if an obstacle may pass.
pub async fn settled(session: &mut Session, request: &Request) -> Result<Preview, Failure> {
    let settling = Settling::begin(session, SETTLES_WITHIN);
    loop {
        let preview = Box::pin(ask(session, request)).await?;
        if !preview.may_change() || !settling.wait().await {
            return Ok(preview);
        }
    }
}

/// Fills in the partitions that the first broker does not lead. If a leader does not answer, they stay unknown.
/// `false`: there are none.
async fn complete(
    session: &mut Session,
    request: &Request,
    topics: &mut [PlannedTopic],
) -> Result<bool, Failure> {
    let mut open = BTreeMap::<_, &mut PlannedPartition>::new();
    for topic in topics {
        let elsewhere =
            topic.partitions.iter_mut().filter(|one| one.error_code == ErrorCode::NotLeaderOrFollower.code());
        open.extend(elsewhere.map(|one| ((topic.topic_id, one.partition_index), one)));
    }
    if open.is_empty() {
        return Ok(false);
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
        let request = Request { only_led_here: true, ..request.clone() };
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
    Ok(true)
}

async fn ask_leader(
    session: &Session,
    address: &str,
    request: Request,
) -> Result<Vec<PlannedTopic>, Failure> {
    let answer = Box::pin(session.call_at(address, request, PATIENCE)).await?;
    Failure::check(address, answer.error_code, answer.error_message.as_deref()).map(|()| answer.plan)
}

/// The JSON field `plan`, as HTTP has it.
pub fn value(request: &Request, preview: &Preview, access: &Access) -> Value {
    json::Plan::of(request.kind, &request.mirror_name, &preview.summary, access).into()
}

fn paragraphs<'a>(
    label: &str,
    request: &Request,
    reasons: impl Iterator<Item = &'a PreviewReason>,
    access: &Access,
) -> Option<String> {
    let all = findings(request.kind, &request.mirror_name, reasons);
    all.into_iter()
        .map(|found| paragraph(label, &found.for_standby_file(access), access))
        .reduce(|text, next| format!("{text}\n{next}"))
}

pub fn warnings(request: &Request, preview: &Preview, access: &Access) -> Option<String> {
    paragraphs("Warning", request, preview.summary.reasons.iter().filter(|one| !one.reason.fails), access)
}

/// `None`: there are none.
pub fn obstacles<'a>(
    request: &Request,
    reasons: impl Iterator<Item = &'a PreviewReason>,
    access: &Access,
) -> Option<String> {
    paragraphs("Obstacle", request, reasons, access)
}

/// Refuses with one paragraph for each cause among `reasons`.
pub fn require_none<'a>(
    request: &Request,
    reasons: impl Iterator<Item = &'a PreviewReason>,
    access: &Access,
) -> Result<(), Failure> {
    let Some(why) = obstacles(request, reasons, access) else { return Ok(()) };
    Err(Failure::refused(format!("the {} cannot begin. Nothing was changed.\n{why}", request.kind.noun())))
}
