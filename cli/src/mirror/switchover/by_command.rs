//! Steps 2 to 5 of a switchover that no operation runs: a cluster stores none, or an earlier run has left a step open.

use std::time::Duration;

use cli_support::admin::history::Ended;
use cli_support::failure::Failure;
use cli_support::interrupt::Interrupts;
use kagami_mirror::operation::switchover::{Side, fence_for, named};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use tokio::time::{Instant, sleep};

use crate::mirror::level2::fenced;
use crate::mirror::pair::finish::{await_release, copied_back, create_way_back, tell_end};
use crate::mirror::pair::steps::{DONE_BEFORE, despite, step_done};
use crate::mirror::pair::way_back::WayBack;
use crate::mirror::pair::{Pair, Stop, topic_names};
use crate::mirror::preflight::survey::Progress;
use crate::mirror::rejoin::fail_back;

/// For so long a broker of either cluster may not have heard of the release or of the new mirror.
const NEWS_TAKE: Duration = Duration::from_secs(5);

pub async fn run(
    pair: &mut Pair,
    progress: Progress,
    topics: &[TopicStanding],
    way_back: &WayBack,
    interrupts: &mut Interrupts,
) -> Result<(), Failure> {
    let mut paused_at = None;
    if progress < Progress::TakenOver {
        paused_at = Box::pin(fenced::hand_over(pair, progress, topics, interrupts)).await?;
    } else {
        step_done(2, DONE_BEFORE).await;
        step_done(3, DONE_BEFORE).await;
    }
    let finished = Box::pin(async {
        let pause = await_release(pair, topics, paused_at).await?;
        Box::pin(reverse(pair, topics, way_back, pause)).await
    });
    despite(interrupts, finished).await
}

/// The source may cut nothing. So this step also proves that the copy has kept every record.
async fn reverse(
    pair: &mut Pair,
    topics: &[TopicStanding],
    way_back: &WayBack,
    pause: Duration,
) -> Result<(), Failure> {
    pair.renew();
    let began = Instant::now();
    let result = loop {
        match Box::pin(copy_back(pair, topics, way_back)).await {
            Err(Failure::Refused(_)) if began.elapsed() < NEWS_TAKE => sleep(NEWS_TAKE / 50).await,
            result => break result,
        }
    };
    let ended = || Ended::of(&result);
    pair.renew();
    pair.command
        .ended(&mut pair.copy, &pair.mirror, ended(), pause, if result.is_ok() { "nothing" } else { "" })
        .await;
    pair.command.ended(&mut pair.source, &way_back.mirror, ended(), began.elapsed(), "").await;
    tell_end(pair, topics, way_back, result).await
}

async fn copy_back(pair: &mut Pair, topics: &[TopicStanding], way_back: &WayBack) -> Result<usize, Failure> {
    if pair.arguments.move_clients {
        begin_move(pair, topics).await?;
    }
    create_way_back(pair, way_back).await?;
    let names = topic_names(topics);
    let joined = fail_back(
        &mut pair.source,
        &way_back.mirror,
        &names,
        pair.arguments.older,
        pair.arguments.no_salvage,
        &pair.command.having_seen(pair.source_history_seen),
        &mut |_| {},
    )
    .await?;
    copied_back(pair, &joined.cuts, &joined.standing)
}

/// The time for the clients begins anew, because an earlier command may have sealed the fence long ago.
async fn begin_move(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Stop> {
    let there = pair.look(Side::Source, named(topics)).await?;
    let fence = there.first().and_then(|topic| fence_for(topic, &pair.copy_id));
    let Some(fence) = fence.filter(|fence| fence.ticket >= 0) else { return Ok(()) };
    let request = AlterFenceRequest {
        action: FenceAction::Seal,
        topics: named(topics),
        version: fence.version,
        ticket: fence.ticket,
        duration_ms: pair.move_clients_ms(),
        ..Default::default()
    };
    pair.alter(Side::Source, request).await.map(drop)
}
