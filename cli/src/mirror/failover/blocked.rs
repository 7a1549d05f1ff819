//! After a failover: asks which topics take no writes because of the old source, and tells the operator (ADR 169).

use cli_support::admin::metadata::{address_of, brokers, listing};
use cli_support::failure::Failure;
use cli_support::session::Session;
use cli_support::site::Site;
use cli_support::{findings, output};
use common::client::QUICK;
use common::process::clock::{Clock, SystemClock};
use kagami_report::json::BlockedTopics;
use kagami_report::status::blocked::{ASK_AGAIN, Aftermath, Blocked};
use kagami_report::status::command::Access;
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{FailedOver, Preview};

impl FailedOver {
    /// Empty while a partition is not writable. Cannot fail, because the report of the failover must follow.
    pub async fn blocked(&self, session: &mut Session) -> Vec<Blocked> {
        if !self.standing.left.is_empty() {
            return Vec::new();
        }
        self.before.blocked(session).await
    }
}

impl Preview {
    /// Also for a dry run, because a failover changes nothing about these topics.
    pub async fn blocked(&self, session: &mut Session) -> Vec<Blocked> {
        session.renew();
        let asked = Box::pin(ask(session, self)).await;
        asked.unwrap_or_else(|failure| vec![Blocked::not_checked(&failure.to_string())])
    }
}

async fn ask(session: &mut Session, before: &Preview) -> Result<Vec<Blocked>, Failure> {
    let (head, began, here) = (&before.look.head, Instant::now(), session.site().access());
    let Some(source_id) = head.source_cluster_id.as_deref() else { return Ok(Vec::new()) };
    let source = head.source_bootstrap.as_deref().and_then(Site::known_at);
    let (source_name, fences) = (source.as_ref().map(Site::name), listing(session, "fences").await?.fences);
    let aftermath =
        Aftermath { source_id, source_name, topics: &before.topics, fences: &fences, here: &here };
    let question = DescribeMirrorsRequest { summary_only: true, include_served: true, ..Default::default() };
    loop {
        // A short --timeout must not turn a blocked topic into a mere doubt.
        session.renew();
        let (waited, first) = (began.elapsed(), session.call(question.clone()).await?);
        let mut answers = Vec::new();
        if aftermath.needs_all_brokers(&first) {
            answers = Box::pin(ask_all_brokers(session, &question)).await?;
        }
        if answers.is_empty() {
            answers.push(first);
        }
        match aftermath.judge(answers, waited, SystemClock::new().now_ms()) {
            Some(blocked) => return Ok(blocked),
            None => sleep(ASK_AGAIN).await,
        }
    }
}

/// Empty if none answers, or if the user may not ask them through a controller.
async fn ask_all_brokers(
    session: &mut Session,
    question: &DescribeMirrorsRequest,
) -> Result<Vec<DescribeMirrorsResponse>, Failure> {
    if session.are_controllers() {
        let answer = session.call(DescribeMirrorsRequest { ask_brokers: true, ..question.clone() }).await?;
        let has_answered = answer.cluster.iter().flat_map(|it| &it.brokers).any(|it| it.trouble.is_none());
        return Ok(Vec::from_iter(has_answered.then_some(answer)));
    }
    let addresses = Vec::from_iter(brokers(session).await?.iter().map(address_of));
    let answers = session.call_each(&addresses, question, QUICK).await;
    Ok(answers.into_iter().flatten().map(|(answer, _)| answer).collect())
}

/// The field `blocked` of the JSON output.
pub fn note(all: &[Blocked], here: &Access) {
    output::fields(json!({ "blocked": Vec::from_iter(all.iter().map(|one| BlockedTopics::of(one, here))) }));
}

/// The last thing that the operator reads.
pub fn tell(all: &[Blocked], here: &Access) {
    note(all, here);
    for one in all {
        println!("\n{}", findings::paragraph(one.finding.severity.label(), &one.finding, here));
        if let Some(command) = one.finding.remedy.first() {
            output::next(command.line(here));
        }
    }
}

pub fn require_none(all: &[Blocked], here: &Access) -> Result<(), Failure> {
    let Some(Blocked { finding, .. }) = all.iter().find(|one| one.fails()) else { return Ok(()) };
    let command = finding.remedy.first().map(|command| format!(" Run: {}", command.line(here)));
    Err(Failure::refused(format!(
        "{}. Fix: {}{}",
        finding.sentence(),
        finding.advice,
        command.unwrap_or_default()
    )))
}
