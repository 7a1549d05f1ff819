//! Step 5 alone, because the copy has taken over in an earlier run. The old source's operation has ended since then, or
//! only waits for its leaders. If that source is still fenced, a new operation adopts the fence.

use cli_support::admin::operation::Watched;
use cli_support::failure::{Failure, and};
use cli_support::interrupt::Interrupts;
use kagami_mirror::operation::switchover::Side;
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::operations::Kind;
use uuid::Uuid;

use super::halves::{await_way_back, start_at};
use crate::mirror::pair::Pair;
use crate::mirror::pair::finish::{await_release, create_way_back, tell_end};
use crate::mirror::pair::steps::{DONE_BEFORE, despite, step_done};
use crate::mirror::pair::way_back::WayBack;
use crate::mirror::preflight::survey::{Progress, survey};

pub async fn run(
    pair: &mut Pair,
    progress: Progress,
    topics: &[TopicStanding],
    way_back: &WayBack,
    interrupts: &mut Interrupts,
) -> Result<(), Failure> {
    step_done(2, DONE_BEFORE).await;
    step_done(3, DONE_BEFORE).await;
    let finished = Box::pin(async {
        await_release(pair, topics).await?;
        pair.renew();
        let result = Box::pin(copy_back(pair, progress, topics, way_back)).await;
        Box::pin(tell_end(pair, topics, way_back, result)).await
    });
    despite(interrupts, finished).await
}

async fn copy_back(
    pair: &mut Pair,
    progress: Progress,
    topics: &[TopicStanding],
    way_back: &WayBack,
) -> Result<usize, Failure> {
    create_way_back(pair, way_back).await?;
    if progress == Progress::TakenOver {
        let id = Box::pin(adopt(pair, topics, way_back)).await?;
        return Box::pin(await_way_back(pair, id, topics, way_back)).await;
    }
    // This start only passes the consent on to leaders that wait for room. If none waits, the source refuses it.
    let consented = match pair.arguments.no_salvage {
        true => Box::pin(start_at(pair, Side::Source, pair.command.note().id, topics, way_back)).await,
        false => Ok(()),
    };
    Box::pin(await_way_back(pair, None, topics, way_back)).await.map_err(|failure| match consented {
        Ok(()) => failure,
        Err(why) => and(failure, &format!("The old source has not accepted --no-salvage: {why}")),
    })
}

/// Gives the operation that makes the copies. `None`: it has made them already.
async fn adopt(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
) -> Result<Option<Uuid>, Failure> {
    let id = pair.command.note().id;
    let Err(failure) = Box::pin(start_at(pair, Side::Source, id, topics, way_back)).await else {
        return Ok(Some(id));
    };
    // Another command may have been first.
    let running =
        Box::pin(Watched::running(&mut pair.source, &way_back.mirror, Kind::SwitchoverSource)).await?;
    match running {
        Some(running) => Ok(Some(running.told.id)),
        None if matches!(Box::pin(survey(pair)).await, Ok((Progress::Reversed, _))) => Ok(None),
        None => Err(failure),
    }
}
