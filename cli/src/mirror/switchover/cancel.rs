//! `switchover --cancel`: ends a switchover before the copy has taken over, while both clusters answer. It withdraws
//! the copy's ticket, and then lifts the fence, so that the source accepts writes again.

use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use kagami_mirror::operation::switchover::{Side, named};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::FenceAction;
use serde_json::json;

use super::halves::{self, Found};
use crate::mirror::pair::{Pair, Stop, stranded, topic_names};
use crate::mirror::preflight::survey::{Progress, survey};

pub async fn cancel(pair: &mut Pair) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let (progress, topics) = Box::pin(survey(pair)).await?;
    let stranded = Box::pin(stranded::find(pair)).await?;
    if progress == Progress::Reversed {
        stranded::require_none(pair, &stranded)?;
    }
    if progress >= Progress::TakenOver {
        let why = format!(
            "{copy} has taken over already. End this switchover, and then switch back: {}",
            pair.again()
        );
        return Err(Failure::refused(why));
    }
    let (fields, count) = (json!({ "topics": topic_names(&topics) }), words::count(topics.len(), "topic"));
    if pair.arguments.dry_run {
        output::done(&format!("{source} would take writes to {count}. Nothing was changed."), fields)?;
        return stranded::require_none(pair, &stranded);
    }
    let found = Box::pin(halves::find(pair)).await?;
    if let Found::Running(id) | Found::OnlyCopy(id) | Found::Leftover(id) = found {
        halves::cancel(&mut pair.copy, id).await?;
    }
    // The fence was read before the withdrawal. So its ticket is void afterwards, and a newer ticket stops the lifting.
    let fence = topics.first().and_then(|topic| topic.fence.clone()).unwrap_or_default();
    for (side, action) in [(Side::Copy, FenceAction::Withdraw), (Side::Source, FenceAction::Lift)] {
        let (version, ticket, topics) = (fence.version, fence.ticket, named(&topics));
        match pair
            .alter(side, AlterFenceRequest { action, version, ticket, topics, ..Default::default() })
            .await
        {
            // The source has sealed meanwhile, and lifts that fence itself.
            Err(Stop::Outdated(_)) if side == Side::Source && matches!(found, Found::Running(_)) => {}
            result => drop(result?),
        }
    }
    if let Found::Running(id) = found {
        halves::cancel(&mut pair.source, id).await?;
    }
    let has_cancelled = progress != Progress::NotBegun || found != Found::Nothing;
    let outcome = match has_cancelled {
        true => format!("{source} takes writes to {count}, and {copy} stays the copy."),
        false => format!(
            "No switchover has begun, so nothing was cancelled: {source} takes writes to {count}. A command that is \
             still in its checks or at its question can go on. Stop it with Ctrl-C."
        ),
    };
    output::fields(json!({ "cancelled": has_cancelled }));
    output::done(&outcome, fields)?;
    stranded::require_none(pair, &stranded)
}
