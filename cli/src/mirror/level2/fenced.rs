//! Steps 2 to 4 of a switchover: fences the source, waits until the copy has caught up, and lets the copy take over.
//! The command acts for both clusters. On a failure it lifts the fence, unless that is permanent already.

use std::time::Duration;

use cli_support::failure::{Failure, and};
use cli_support::interrupt::Interrupts;
use cli_support::terminal;
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::process::fault;
use common::words;
use kagami_mirror::operation::switchover::checks::NO_ROUND_OF_OFFSETS;
use kagami_mirror::operation::switchover::{Answers, Half, Memory, Next, Question, Side, named};
use kagami_mirror::reason::ReasonCode;
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use tokio::time::{Instant, sleep};

use crate::mirror::pair::steps::{despite, drained_text, fenced_text, step_done};
use crate::mirror::pair::{Pair, Stop, copies_groups, pause_since, require_normal_mode};
use crate::mirror::preflight::acls;
use crate::mirror::preflight::configs::Comparison;
use crate::mirror::preflight::survey::{Progress, survey};

const LIFT_PATIENCE: Duration = Duration::from_secs(3);

struct Run<'a> {
    pair: &'a mut Pair,
    topics: &'a [TopicStanding],
    /// The operation of the source, and that of the copy.
    operations: [(MirrorOperation, Memory); 2],
    began: Instant,
    with_groups: bool,
    configs: Comparison,
    has_fenced: bool,
    waits_for: String,
    may_have_ticket: bool,
}

/// Ends when the copy's controller has begun the release. Gives the start of the pause, if this command saw the start.
pub async fn hand_over(
    pair: &mut Pair,
    progress: Progress,
    topics: &[TopicStanding],
    interrupts: &mut Interrupts,
) -> Result<Option<Instant>, Failure> {
    let with_groups = copies_groups(&mut pair.copy, &pair.mirror).await?;
    let configs = Comparison::new(pair, topics).await?;
    let (began, max_pause) = (Instant::now(), pair.arguments.max_pause);
    pair.go_on_for(max_pause + LIFT_PATIENCE);
    let waits_for = "the source has not confirmed the fence".to_owned();
    // Step 1 has made the checks of both operations.
    let operations =
        [(Kind::SwitchoverSource, Step::Fenced), (Kind::SwitchoverCopy, Step::Ready)].map(|(kind, step)| {
            let mut operation = MirrorOperation { kind, ..Default::default() };
            (operation.progress.step, operation.options.move_clients) = (step, pair.arguments.move_clients);
            (operation, Memory::default())
        });
    let mut run = Run {
        pair,
        topics,
        operations,
        began,
        with_groups,
        configs,
        has_fenced: false,
        waits_for,
        may_have_ticket: false,
    };
    let drained = tokio::select! {
        drained = Box::pin(run.drain()) => Some(drained),
        () = interrupts.pressed() => Some(Err(Failure::Interrupted("interrupted".to_owned()).into())),
        () = sleep(max_pause) => None,
    };
    let late = || Failure::timed_out(format!("after {}, {}", words::duration(max_pause), run.waits_for));
    let mut result = drained.unwrap_or_else(|| Err(late().into()));
    run.pair.renew();
    let has_begun_step_4 = result.is_ok();
    if has_begun_step_4 {
        result = despite(interrupts, Box::pin(run.until(Step::Releasing))).await;
    }
    let failure = match result {
        Ok(()) => return Ok((progress == Progress::NotBegun).then_some(began)),
        Err(Stop::Failed(failure)) => failure,
        Err(Stop::Outdated(why)) => match Box::pin(survey(run.pair)).await {
            Ok((Progress::TakenOver | Progress::Reversed, _)) => {
                return require_normal_mode(&mut run.pair.copy, &run.pair.mirror).await.map(|()| None);
            }
            Ok(_) => Failure::timed_out(why),
            Err(_) => Failure::refused(why),
        },
    };
    let has_no_fence = was_refused_a_fence(progress, run.has_fenced, &failure);
    let outlook = Box::pin(run.give_up(progress, has_begun_step_4, has_no_fence)).await;
    Err(and(failure, &format!("{outlook}. Run the switchover again: {}", run.pair.again())))
}

/// A request without an answer may have set the fence all the same.
fn was_refused_a_fence(progress: Progress, has_fenced: bool, failure: &Failure) -> bool {
    progress == Progress::NotBegun && !has_fenced && matches!(failure, Failure::Refused(_))
}

impl Run<'_> {
    async fn alter(&mut self, side: Side, request: AlterFenceRequest) -> Result<Vec<TopicStanding>, Stop> {
        fault::point("switchover.before", format!("{:?}", request.action)).await;
        self.may_have_ticket |= request.action == FenceAction::Expect;
        self.pair.alter(side, request).await
    }

    async fn drain(&mut self) -> Result<(), Stop> {
        let (topics, duration_ms) = (named(self.topics), self.pair.arguments.max_pause.as_millis() as i64);
        let set = AlterFenceRequest { action: FenceAction::Set, topics, duration_ms, ..Default::default() };
        let fenced = self.alter(Side::Source, set).await?;
        self.has_fenced = true;
        self.waits_for = "the leaders have not told where their logs end".to_owned();
        let since_ms = fenced.first().and_then(|topic| Some(topic.fence.as_ref()?.since_ms));
        step_done(2, &fenced_text(&self.pair.names().0, self.topics, since_ms)).await;
        Box::pin(self.until(Step::Confirmed)).await?;
        step_done(3, &drained_text(self.topics, self.with_groups)).await;
        Ok(())
    }

    /// Gives both operations their turns until the copy has come to that step.
    async fn until(&mut self, step: Step) -> Result<(), Stop> {
        let mut progress = terminal::Progress::begin();
        while self.operations[Side::Copy as usize].0.progress.step != step {
            let there = self.pair.look(Side::Source, named(self.topics)).await?;
            let standings = [there, self.pair.look(Side::Copy, named(self.topics)).await?];
            let has_moved = Box::pin(self.turn(Side::Copy, &standings)).await?
                || Box::pin(self.turn(Side::Source, &standings)).await?;
            if !has_moved {
                progress.show(&self.waits_for);
                pause_since(self.began).await;
            }
        }
        terminal::clear_progress();
        Ok(())
    }

    /// Returns false if that side's operation waits.
    async fn turn(&mut self, side: Side, standings: &[Vec<TopicStanding>; 2]) -> Result<bool, Stop> {
        let (own, other) = (side as usize, 1 - side as usize);
        let ids = [self.pair.source_id.clone(), self.pair.copy_id.clone()];
        let operation = self.operations[own].0.clone();
        let (cluster_id, peer_id) = (ids[own].clone(), ids[other].clone());
        let half =
            Half { operation: &operation, topics: standings[own].clone(), cluster_id, peer_id, image: None };
        let mut answers = Answers::default();
        let proposal = loop {
            let now = Instant::now();
            match half.next(&answers, &mut self.operations[own].1, (now - self.began).as_millis() as i64) {
                Next::Ask(Question::Peer) => {
                    answers.peer = Some(Ok(SwitchoverView {
                        cluster_id: ids[other].clone(),
                        topics: standings[other].clone(),
                        progress: Some(self.operations[other].0.progress.clone()),
                        ..Default::default()
                    }));
                }
                Next::Ask(Question::Ends(Side::Source)) => {
                    answers.source_ends = Some(self.pair.ends(Side::Source, self.topics).await?);
                }
                Next::Ask(Question::Ends(Side::Copy)) => {
                    answers.copy_ends = Some(self.pair.ends(Side::Copy, self.topics).await?);
                }
                Next::Ask(Question::Rounds { within_ms }) => {
                    let since = now - Duration::from_millis(within_ms.unsigned_abs());
                    answers.rounds = Some(Box::pin(self.missing_round(since)).await?.map_or(Ok(()), Err));
                }
                // Steps 1 and 5 of the command ask these.
                Next::Ask(Question::Verdict | Question::WayBack) => return Ok(false),
                Next::Wait(reason) => {
                    if reason.code == ReasonCode::Draining {
                        self.waits_for = reason.detail;
                    }
                    return Ok(false);
                }
                Next::Propose(proposal) => break *proposal,
            }
        };
        if proposal.progress.state != State::Running {
            let why = proposal
                .progress
                .reason
                .as_ref()
                .map(kagami_report::status::verdict::sentence)
                .unwrap_or_default();
            return Err(Stop::Outdated(format!("{why}; {}", self.waits_for)));
        }
        if let Some(request) = proposal.fence {
            self.alter(side, request).await?;
        }
        self.operations[own].0.progress = proposal.progress;
        Ok(true)
    }

    async fn missing_round(&mut self, since: Instant) -> Result<Option<String>, Stop> {
        let has_offsets = !self.with_groups || self.pair.has_copied_offsets(since).await?;
        Ok(match acls::hindrance(self.pair, self.topics, since).await? {
            None if has_offsets => self.configs.clone().hindrance(self.pair).await?,
            None => Some(NO_ROUND_OF_OFFSETS.to_owned()),
            why => why,
        })
    }

    /// Says who takes writes now. A permanent fence stays.
    async fn give_up(&mut self, progress: Progress, has_begun_step_4: bool, has_no_fence: bool) -> String {
        let (source, copy) = self.pair.names();
        let topics = named(self.topics);
        let request = |action| AlterFenceRequest { action, topics: topics.clone(), ..Default::default() };
        let was_sealed = progress == Progress::Sealed;
        self.pair.go_on_for(LIFT_PATIENCE);
        match self.pair.alter(Side::Source, request(FenceAction::Lift)).await {
            Ok(_) => {
                if self.may_have_ticket {
                    // If this request fails, `status` at the copy shows the ticket until the next switchover.
                    let _ = self.pair.alter(Side::Copy, request(FenceAction::Withdraw)).await;
                }
                format!("{source} takes writes again")
            }
            Err(_) if has_no_fence => "This command has set no fence".to_owned(),
            Err(Stop::Outdated(_)) => format!("{source} stays read-only, and {copy} may be read-only too"),
            Err(_) if has_begun_step_4 || was_sealed => format!("{source} and {copy} may both be read-only"),
            Err(_) => format!(
                "{source} did not confirm the end of the fence, but lifts the fence by itself after --max-pause"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_of_the_first_request_proves_that_no_fence_was_set() {
        let refused = Failure::refused("held");
        assert!(was_refused_a_fence(Progress::NotBegun, false, &refused));
        assert!(!was_refused_a_fence(Progress::NotBegun, false, &Failure::timed_out("silent")));
        assert!(!was_refused_a_fence(Progress::NotBegun, true, &refused));
        assert!(!was_refused_a_fence(Progress::Fenced, false, &refused));
    }
}
