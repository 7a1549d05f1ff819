//! The mirror copies ACLs only at intervals, and stops at the take-over. So a switchover asks for one more round.

use cli_support::failure::Failure;
use cli_support::terminal;
use kagami_mirror::operation::switchover::Side;
use kagami_mirror::operation::switchover::checks::{AclVerdict as Verdict, judge_acls};
use protocol::mirror::DescribeDrainRequest;
use protocol::mirror::alter_fence::TopicStanding;
use tokio::time::Instant;

use super::configs::LAST_LOOK;
use crate::mirror::pair::{Pair, Stop, pause_since};

/// Says why the copy may lack ACLs that the source had at `since`. `None`: the switchover may go on.
async fn hindrance(
    pair: &mut Pair,
    topics: &[TopicStanding],
    since: Instant,
) -> Result<Option<String>, Stop> {
    let passed_ms = since.elapsed().as_millis() as i64;
    let request = DescribeDrainRequest { hurry_acls: true, ..Default::default() };
    let answers = Box::pin(pair.ask_brokers(Side::Copy, request)).await?;
    match judge_acls(answers.iter().find_map(|answer| answer.acls.as_ref()), passed_ms) {
        Verdict::Wait(why) => return Box::pin(pair.require_copying(topics)).await.map(|()| Some(why)),
        Verdict::Warn(warning) if pair.acl_warning.as_ref() != Some(&warning) => {
            terminal::clear_progress();
            eprintln!("warning: {warning}");
            pair.acl_warning = Some(warning);
        }
        Verdict::Warn(_) | Verdict::Done => {}
    }
    Ok(None)
}

/// Waits while the source has no fence.
pub async fn await_round(pair: &mut Pair, topics: &[TopicStanding]) -> Result<(), Failure> {
    let (since, mut progress) = (Instant::now(), terminal::Progress::begin());
    while let Some(why) = hindrance(pair, topics, since).await? {
        if pair.copy.time_left() < LAST_LOOK {
            return Err(Failure::timed_out(format!(
                "{why}. Nothing was changed. Remove the cause, or set mirror.acl.include=NONE on the mirror. Then: {}",
                pair.again()
            )));
        }
        progress.show(&why);
        pause_since(since).await;
    }
    terminal::clear_progress();
    Ok(())
}
