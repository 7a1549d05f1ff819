//! `kagami mirror switchover`: source and copy exchange their roles (docs/two-sites/switch.md).
//!
//! The command prints five steps. (1) It checks that the copy could take over. (2) The source *fences* its topics: it
//! refuses writes. (3) The copy catches up. (4) The copy stores a *ticket* for one takeover, the source *seals* its
//! fence, which makes it permanent, and the copy becomes writable. (5) The old source becomes a copy in the reverse
//! mirror (`WayBack`). Until the seal, the source lifts its fence by itself after `--max-pause`.
//!
//! - `check` is step 1. In `halves`, the command then starts one stored operation at each cluster, and only watches.
//!   `last_step` is for a copy that has taken over before. `super::round_trip` covers Apache Kafka.
//! - `writers_stopped` works without a fence. `cancel` and `unfence` lift a permanent fence, and `overrule` makes a
//!   cluster production again that has no fence.
//!
//! Behind a fence no acknowledged record is lost, and at most one cluster accepts writes, unless an operator forces it.

mod cancel;
mod check;
mod halves;
mod last_step;
mod overrule;
mod unfence;
mod writers_stopped;

use cli_support::failure::Failure;
use cli_support::interrupt;
use protocol::ApiKey;

use self::halves::Found;
pub use self::unfence::{UnfenceArguments, unfence};
use super::pair::{Pair, SwitchoverArguments, require_normal_mode, stranded};
use super::preflight::survey::{self, Progress};
use super::round_trip;
use super::swapped::Given;
use crate::mirror::results::tell;

pub async fn switchover(arguments: SwitchoverArguments) -> Result<(), Failure> {
    tell!(Switchover { steps_done: 0, pause_ms: None, reverse_mirror: None });
    let mut copy = arguments.target.session()?;
    let source = arguments.source.site()?.session(arguments.target.common.timeout())?;
    if round_trip::is_kafka(&mut copy).await? {
        return Box::pin(round_trip::go_home(arguments, copy, source)).await;
    }
    let given = Given::switchover(&arguments, copy.site(), source.site());
    let mut pair = given.explain(Box::pin(Pair::open(arguments, copy, source)).await).await?;
    let needs_kafkas_fence = pair.source.lacks(ApiKey::ListMirrors) && !pair.arguments.writers_stopped;
    if needs_kafkas_fence {
        return Box::pin(round_trip::leave(pair)).await;
    }
    if pair.arguments.force {
        return Err(Failure::usage("--force is only for a switchover from or to Apache Kafka"));
    }
    if pair.arguments.cancel {
        return Box::pin(cancel::cancel(&mut pair)).await;
    }
    if pair.arguments.writers_stopped {
        return Box::pin(writers_stopped::switch(&mut pair)).await;
    }
    // The survey takes a drill for a failover, and would advise a failback.
    require_normal_mode(&mut pair.copy, &pair.mirror).await?;
    let (progress, topics) = Box::pin(survey::survey(&mut pair)).await?;
    if progress == Progress::Reversed {
        given.warn().await;
    }
    let found = Box::pin(halves::find(&mut pair)).await?;
    let is_running = matches!(found, Found::Running(_));
    let mut progress = if is_running { progress.max(Progress::Fenced) } else { progress };
    let stranded = Box::pin(stranded::find(&mut pair)).await?;
    let way_back = Box::pin(check::check(&mut pair, progress, &topics)).await?;
    if pair.arguments.dry_run {
        check::show_steps(&pair, progress, &topics);
        return stranded::require_none(&pair, &stranded);
    }
    // These topics get a message of their own.
    pair.known_to_stay.extend(stranded.values().flatten().cloned());
    let mut interrupts = interrupt::take_over();
    if !is_running {
        // Another command may have done all steps during step 1.
        progress = Box::pin(survey::survey(&mut pair)).await?.0;
    }
    if progress == Progress::Reversed || (progress == Progress::TakenOver && !is_running) {
        Box::pin(last_step::run(&mut pair, progress, &topics, &way_back, &mut interrupts)).await?;
    } else {
        // The new operations adopt a fence that none owns.
        let adopts = !is_running && progress != Progress::NotBegun;
        Box::pin(halves::run(&mut pair, found, adopts, &topics, &way_back, &mut interrupts)).await?;
    }
    stranded::require_none(&pair, &stranded)
}
