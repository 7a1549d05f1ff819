//! The one loop that takes an operation of any kind from step to step.

use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::process::fault;
use kagami_mirror::operation::{from_kafka, switchover, to_kafka};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::pairs::guard;
use protocol::mirror::operations::StepProposal;
use tokio::time::{Instant, sleep};
use tracing::info;
use uuid::Uuid;

use super::Driver;
use super::reverse;
use super::switchover::questions::Questions;
use crate::metadata_sync::findings::printable;

/// The leaders usually end an operation sooner, and then nobody needs to know what they wait for.
const ASK_LEADERS_AFTER: Duration = Duration::from_secs(5);
/// Each new reason costs a commit, so a short wait reports none, and a long wait reports few.
const REPORTS_AFTER: Duration = Duration::from_millis(500);
const LONGEST_PARTNER_PATIENCE: Duration = Duration::from_secs(60);

pub enum Turn {
    Propose(Box<StepProposal>),
    /// `None`: the operation already shows what it waits for.
    Wait(Option<Reason>),
}

/// The module of `kagami_mirror::operation` that decides a step.
#[derive(Clone, Copy, PartialEq)]
pub enum Rules {
    /// These also decide the last step of any other kind, in which only the leaders have work left.
    Plain,
    Switchover,
    FromKafka,
    ToKafka,
}

impl Rules {
    pub fn of(operation: &MirrorOperation) -> Rules {
        match (operation.kind, operation.progress.step) {
            (_, Step::Releasing | Step::Preparing) | (Kind::SwitchoverFromKafka, Step::Cancelling) => {
                Rules::Plain
            }
            (Kind::SwitchoverFromKafka, _) => Rules::FromKafka,
            (kind, _) if switchover::runs(kind) => Rules::Switchover,
            (kind, _) if to_kafka::runs(kind) => Rules::ToKafka,
            _ => Rules::Plain,
        }
    }

    /// The pause before the next turn of an operation that has not moved for `stalled`.
    pub fn pause(self, step: Step, stalled: Duration) -> Duration {
        let (share, shortest_ms, longest_ms) = match (self, step) {
            (Rules::Plain, _) => (1, 250, 250),
            (Rules::Switchover, Step::Checking) => (20, 5, 500),
            // The producers wait, or soon will.
            (Rules::Switchover, _) | (Rules::ToKafka, Step::Fenced | Step::Confirmed) => (20, 5, 100),
            (Rules::ToKafka, _) => (20, 50, 2_000),
            // Kafka logs each probe, so a long drain asks seldom.
            (Rules::FromKafka, _) => (10, 10, 500),
        };
        (stalled / share).clamp(Duration::from_millis(shortest_ms), Duration::from_millis(longest_ms))
    }
}

/// What a driver remembers of one operation between two turns.
pub struct Steps<'a> {
    driver: &'a Driver,
    began: Instant,
    questions: Questions<'a>,
    switchover: switchover::Memory,
    from_kafka: from_kafka::Memory,
    to_kafka: to_kafka::Memory,
    /// Grows if only this question times out, because the answer for many topics takes long.
    partner_patience: Duration,
}

impl<'a> Steps<'a> {
    pub fn new(driver: &'a Driver) -> Steps<'a> {
        Steps {
            driver,
            began: Instant::now(),
            questions: Questions::new(driver),
            switchover: Default::default(),
            from_kafka: Default::default(),
            to_kafka: Default::default(),
            partner_patience: reverse::PATIENCE,
        }
    }

    /// Asks all that the next step needs, and stores nothing.
    pub async fn turn(&mut self, operation: &MirrorOperation, image: &MetadataImage) -> Turn {
        if !guard::applies_to(operation) || operation.progress.inheritance.is_some() {
            return self.by_rules(operation, image).await;
        }
        let asking = reverse::ask(&self.driver.mirroring, operation, image, self.partner_patience);
        let Some(answer) = Box::pin(asking).await else {
            // The other checks can tell why the cluster is silent, but must not let an unchecked pair pass.
            match self.by_rules(operation, image).await {
                Turn::Propose(proposal) if proposal.apply || proposal.progress.step != Step::Checking => {}
                turn => return turn,
            }
            self.partner_patience = (self.partner_patience * 2).min(LONGEST_PARTNER_PATIENCE);
            let why = "it has not told which of its mirrors has these topics";
            return Turn::Wait(Some(Reason::new(ReasonCode::SourceSilent, why)));
        };
        match reverse::proposal(operation, image, answer) {
            Some(proposal) => Turn::Propose(Box::new(proposal)),
            None => self.by_rules(operation, image).await,
        }
    }

    async fn by_rules(&mut self, operation: &MirrorOperation, image: &MetadataImage) -> Turn {
        let Steps { driver, began, questions, switchover, from_kafka, to_kafka, .. } = self;
        let (driver, began) = (*driver, *began);
        match Rules::of(operation) {
            Rules::Plain => Box::pin(super::plain::turn(driver, operation, image, began)).await,
            Rules::Switchover => {
                Box::pin(super::switchover::turn(questions, operation, image, switchover, began)).await
            }
            Rules::FromKafka => {
                Box::pin(super::from_kafka::turn(driver, questions, operation, image, from_kafka, began))
                    .await
            }
            Rules::ToKafka => {
                Box::pin(super::to_kafka::turn(driver, operation, image, to_kafka, began)).await
            }
        }
    }
}

/// Ends with the operation.
pub(super) async fn drive(driver: &Driver, id: Uuid) {
    let mut steps = Steps::new(driver);
    let (mut moved_at, mut reported_at) = (Instant::now(), Instant::now());
    while let Some((rules, step)) = driver.operation(id).map(|seen| (Rules::of(&seen), seen.progress.step)) {
        match (rules, step) {
            (Rules::Plain, Step::Checking) => {}
            (Rules::Plain, _) => sleep(ASK_LEADERS_AFTER).await,
            _ => fault::point("switchover.turn", step.name()).await,
        }
        let image = driver.mirroring.cache.image();
        let running = image.operations.get(id).filter(|now| now.is_running() && now.progress.step == step);
        let Some(operation) = running else { continue };
        let waits_for = match Box::pin(steps.turn(operation, &image)).await {
            Turn::Wait(reason) => reason,
            Turn::Propose(proposal) if proposal.progress.inheritance != operation.progress.inheritance => {
                if Box::pin(driver.propose(*proposal)).await.is_ok() {
                    continue;
                }
                None
            }
            Turn::Propose(proposal) if rules == Rules::Plain => {
                fault::point("mirror.operation.propose", operation.kind.name()).await;
                if let Err((_, why)) = Box::pin(driver.propose(*proposal)).await {
                    info!(operation = %id, why, "the step of an operation was not taken");
                }
                None
            }
            Turn::Propose(proposal) => {
                fault::point("switchover.before", place(&proposal)).await;
                let Err((_, why)) = Box::pin(driver.propose(*proposal)).await else {
                    (moved_at, reported_at) = (Instant::now(), Instant::now());
                    continue;
                };
                Some(Reason::new(ReasonCode::NotKnown, format!("the controller has not taken a step: {why}")))
            }
        };
        if waits_for.as_ref().is_some_and(|reason| reason.code == ReasonCode::NewTopic) {
            driver.mirroring.manager.mirrors().hurry_refresh(&operation.mirror);
        }
        // A switchover to Kafka that goes back keeps its cause.
        if let Some(reason) = waits_for.filter(|_| (rules, step) != (Rules::ToKafka, Step::Cancelling))
            && reported_at.elapsed() > REPORTS_AFTER.max(moved_at.elapsed() / 10)
        {
            Box::pin(report_reason(driver, operation, reason)).await;
            reported_at = Instant::now();
        }
        sleep(rules.pause(step, moved_at.elapsed())).await;
    }
}

/// The key of the fault point before a step.
fn place(proposal: &StepProposal) -> String {
    match (&proposal.fence, proposal.progress.state) {
        (Some(request), _) if !proposal.apply => format!("{:?}", request.action),
        (_, State::Running) => format!("{:?}", proposal.progress.step),
        (_, end) => format!("{end:?}"),
    }
}

async fn report_reason(driver: &Driver, operation: &MirrorOperation, reason: Reason) {
    let mut proposal = operation.proposal();
    proposal.progress.reason = Some(Reason { detail: printable(&reason.detail), ..reason }.described());
    if proposal.progress != operation.progress {
        // If this fails, a later turn reports the reason.
        let _ = driver.propose(proposal).await;
    }
}
