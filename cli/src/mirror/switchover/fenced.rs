//! Steps 2 to 4: sends the requests of `common::switchover`, and lifts the fence if the drain fails.

use std::time::Duration;

use common::process::fault;
use common::switchover::{Side, Step, Switchover, named};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, FenceStage, TopicStanding};
use tokio::time::{Instant, sleep};

use super::check::{copies_groups, require_normal_mode};
use super::configs::Comparison;
use super::pair::{Pair, Stop, and, partition_count, pause_since};
use super::survey::{Progress, survey};
use super::{acls, step_done};
use crate::failure::Failure;
use crate::interrupt::Interrupts;
use crate::{terminal, words};

const LIFT_PATIENCE: Duration = Duration::from_secs(3);

struct Run<'a> {
    pair: &'a mut Pair,
    machine: Switchover,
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
    let mut run = Run { pair, machine: Switchover::new(topics.to_vec()), waits_for, may_have_ticket: false };
    let drained = tokio::select! {
        drained = Box::pin(run.drain(began, with_groups, configs)) => Some(drained),
        () = interrupts.pressed() => Some(Err(Failure::Interrupted("interrupted".to_owned()).into())),
        () = sleep(max_pause) => None,
    };
    let late = || Failure::timed_out(format!("after {}, {}", words::duration(max_pause), run.waits_for));
    let mut result = drained.unwrap_or_else(|| Err(late().into()));
    run.pair.renew();
    let has_begun_step_4 = result.is_ok();
    if has_begun_step_4 {
        result = despite(interrupts, Box::pin(run.seal_and_take_over())).await;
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
    let has_no_fence = was_refused_a_fence(progress, run.machine.step, &failure);
    let outlook = Box::pin(run.give_up(progress, has_begun_step_4, has_no_fence)).await;
    Err(and(failure, &format!("{outlook}. Run the switchover again: {}", run.pair.again())))
}

/// A request without an answer may have set the fence all the same.
fn was_refused_a_fence(progress: Progress, step: Step, failure: &Failure) -> bool {
    progress == Progress::NotBegun
        && step == Step::Ask(Side::Source, FenceAction::Set)
        && matches!(failure, Failure::Refused(_))
}

/// From step 4 on, an end in the middle would leave both clusters read-only.
pub async fn despite<T>(interrupts: &mut Interrupts, mut work: impl Future<Output = T> + Unpin) -> T {
    loop {
        tokio::select! {
            result = &mut work => return result,
            () = interrupts.pressed() => eprintln!("kagami: the hand-over has begun, so the switchover goes on"),
        }
    }
}

pub fn drained_text(topics: &[TopicStanding], with_groups: bool) -> String {
    let count = words::number(partition_count(topics));
    let groups = if with_groups { "group offsets copied" } else { "this mirror copies no group offsets" };
    format!("{count} of {count} log ends are equal and stand still; {groups}")
}

/// Waits for a full round that begins after this call.
pub async fn copy_offsets(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Stop> {
    let since = Instant::now();
    while !pair.has_copied_offsets(since).await? {
        pause_since(since).await;
        pair.require_copying(topics).await?;
    }
    Ok(())
}

impl Run<'_> {
    async fn ask(&mut self, side: Side, action: FenceAction) -> Result<(), Stop> {
        fault::point("switchover.before", format!("{action:?}")).await;
        self.may_have_ticket |= action == FenceAction::Expect;
        let duration_ms = match action {
            FenceAction::Set => self.pair.arguments.max_pause.as_millis() as i64,
            _ => self.pair.move_clients_ms(),
        };
        let topics =
            self.pair.alter(side, AlterFenceRequest { duration_ms, ..self.machine.request(action) }).await?;
        self.machine
            .answered(topics)
            .map_err(|_| Stop::Outdated(format!("the fence was lifted; {}", self.waits_for)))
    }

    async fn drain(&mut self, began: Instant, with_groups: bool, configs: Comparison) -> Result<(), Stop> {
        self.ask(Side::Source, FenceAction::Set).await?;
        let ((source, _), since_ms) = (self.pair.names(), self.machine.fence.since_ms);
        let (topics, since) = (words::count(self.machine.topics.len(), "topic"), words::rfc3339(since_ms));
        self.waits_for = "the leaders have not told where their logs end".to_owned();
        step_done(
            2,
            &format!("{source} refuses writes to {topics} since {since}; producers wait and try again"),
        )
        .await;
        while self.machine.step != Step::Ask(Side::Source, FenceAction::Seal) {
            Box::pin(self.await_copy(began, with_groups, configs.clone())).await?;
            Box::pin(self.take_ticket()).await?;
        }
        step_done(3, &drained_text(&self.machine.topics, with_groups)).await;
        Ok(())
    }

    async fn await_copy(
        &mut self,
        began: Instant,
        with_groups: bool,
        mut configs: Comparison,
    ) -> Result<(), Stop> {
        let mut progress = terminal::Progress::begin();
        while self.machine.step != Step::CopyOffsets {
            if let Step::Ask(side, action) = self.machine.step {
                self.ask(side, action).await?;
            }
            let there = self.pair.ends(Side::Source, &self.machine.topics).await?;
            let here = self.pair.ends(Side::Copy, &self.machine.topics).await?;
            if let Err(hindrance) = self.machine.drained(&there, &here) {
                self.waits_for = hindrance.to_string();
                progress.show(&self.waits_for);
                pause_since(began).await;
            }
        }
        // Step 1 has waited for the configs. So this loop waits only for a change since then.
        self.waits_for = "the brokers have not told the configs of the topics".to_owned();
        while let Some(why) = configs.hindrance(self.pair).await? {
            self.waits_for = why;
            progress.show(&self.waits_for);
            pause_since(began).await;
        }
        self.waits_for = "the brokers have not told of the ACLs".to_owned();
        let since = Instant::now();
        while let Some(why) = acls::hindrance(self.pair, &self.machine.topics, since).await? {
            self.waits_for = why;
            progress.show(&self.waits_for);
            pause_since(since).await;
        }
        terminal::clear_progress();
        self.waits_for = "no full round of group offsets has ended".to_owned();
        if with_groups {
            copy_offsets(self.pair, &self.machine.topics).await?;
        }
        self.machine.offsets_copied();
        Ok(())
    }

    /// Ends when the leaders of the copy have confirmed the ticket, or when the drain must begin anew.
    async fn take_ticket(&mut self) -> Result<(), Stop> {
        self.waits_for = "the copy has not confirmed the ticket".to_owned();
        let (since, mut progress) = (Instant::now(), terminal::Progress::begin());
        while let Step::Ask(Side::Copy, action) = self.machine.step {
            self.ask(Side::Copy, action).await?;
            let here = self.pair.ends(Side::Copy, &self.machine.topics).await?;
            if let Err(hindrance) = self.machine.confirmed(&here) {
                self.waits_for = hindrance.to_string();
                progress.show(&self.waits_for);
                pause_since(since).await;
            }
        }
        Ok(())
    }

    async fn seal_and_take_over(&mut self) -> Result<(), Stop> {
        while let Step::Ask(side, action) = self.machine.step {
            self.ask(side, action).await?;
        }
        Ok(())
    }

    /// Says who takes writes now. A permanent fence stays.
    async fn give_up(&mut self, progress: Progress, has_begun_step_4: bool, has_no_fence: bool) -> String {
        let (source, copy) = self.pair.names();
        let topics = named(&self.machine.topics);
        let request = |action| AlterFenceRequest { action, topics: topics.clone(), ..Default::default() };
        let was_sealed = progress == Progress::Sealed || self.machine.fence.stage == FenceStage::Permanent;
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
        let (set, refused) = (Step::Ask(Side::Source, FenceAction::Set), Failure::refused("held"));
        assert!(was_refused_a_fence(Progress::NotBegun, set, &refused));
        assert!(!was_refused_a_fence(Progress::NotBegun, set, &Failure::timed_out("silent")));
        assert!(!was_refused_a_fence(Progress::NotBegun, Step::Drain, &refused));
        assert!(!was_refused_a_fence(Progress::Fenced, set, &refused));
    }
}
