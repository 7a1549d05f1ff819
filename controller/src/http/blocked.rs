//! After a failover: asks which topics take no writes because of the old source (ADR 169).

use common::client::QUICK;
use common::metadata::MetadataImage;
use common::process::clock::{Clock, SystemClock};
use common::process::concurrent::join_all;
use kagami_report::json::BlockedTopics;
use kagami_report::status::blocked::{ASK_AGAIN, Aftermath, Blocked};
use kagami_report::status::command::Access;
use protocol::mirror::{DescribeMirrorsRequest, ListMirrorsRequest};
use tokio::time::{Instant, sleep};

use super::Client;
use super::error::ApiError;

fn access() -> Access {
    let flags = "--bootstrap-server HOST:PORT".to_owned();
    Access { name: "this cluster".to_owned(), flags, ..Access::default() }
}

pub fn as_json(all: &[Blocked]) -> Vec<BlockedTopics> {
    all.iter().map(|one| BlockedTopics::of(one, &access())).collect()
}

/// A client can ask for an operation long after its end. What has begun since must not turn it into a failure.
fn may_be_blocked(image: &MetadataImage, revision: i64) -> bool {
    // An operation that the log could not store has no revision.
    let is_older = |offset: i64| revision <= 0 || offset <= revision;
    let mut held = image.synchronous.holds.values().flat_map(|hold| hold.topics.values());
    image.offset.0 < revision
        || held.any(|topic| is_older(topic.since.0))
        || image.fences.values().any(|fence| is_older(fence.version.0))
}

/// `revision` is the metadata offset of the failover's newest record.
pub async fn after_failover(client: &Client, mirror: &str, topics: &[String], revision: i64) -> Vec<Blocked> {
    if !may_be_blocked(&client.context.image(), revision) {
        return Vec::new();
    }
    ask(client, mirror, topics).await.unwrap_or_else(|error| vec![Blocked::not_checked(&error.message)])
}

async fn ask(client: &Client, mirror: &str, topics: &[String]) -> Result<Vec<Blocked>, ApiError> {
    let (began, here) = (Instant::now(), access());
    let listed = client.ask(ListMirrorsRequest::default()).await?;
    let own = listed.mirrors.iter().find(|listed| listed.mirror_name.as_str() == mirror);
    let Some(source_id) = own.and_then(|own| own.source_cluster_id.as_deref()) else { return Ok(Vec::new()) };
    let aftermath = Aftermath { source_id, source_name: None, topics, fences: &listed.fences, here: &here };
    let question = DescribeMirrorsRequest { summary_only: true, include_served: true, ..Default::default() };
    loop {
        let (waited, mut asked) = (began.elapsed(), Vec::new());
        for id in client.brokers()? {
            asked.push(client.ask_broker(id, question.clone(), QUICK));
        }
        let mut answers = Vec::from_iter(join_all(asked).await.into_iter().flatten());
        if answers.is_empty() {
            answers.push(client.ask(question.clone()).await?);
        }
        match aftermath.judge(answers, waited, SystemClock::new().now_ms()) {
            Some(blocked) => return Ok(blocked),
            None => sleep(ASK_AGAIN).await,
        }
    }
}
