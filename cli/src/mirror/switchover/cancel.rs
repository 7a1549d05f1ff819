//! The two ways back from a permanent fence: `switchover --cancel` asks the copy first, and `unfence` needs no answer.

use std::time::Duration;

use clap::Args;
use common::switchover::{Side, named};
use protocol::mirror::alter_fence::{FenceAction, FenceStage, ListedFence};
use protocol::mirror::{AlterFenceRequest, ListMirrorsRequest};
use serde_json::json;

use super::pair::{Pair, topic_names};
use super::survey::{Progress, survey};
use crate::failure::Failure;
use crate::site::Site;
use crate::target::AnyTarget;
use crate::terminal::Consent;
use crate::{output, words};

/// The other cluster is probably lost, and the clients wait.
const PEER_PATIENCE: Duration = Duration::from_secs(3);

pub async fn cancel(pair: &mut Pair) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let (progress, topics) = Box::pin(survey(pair)).await?;
    if progress >= Progress::TakenOver {
        let why = format!(
            "{copy} has taken over already. End this switchover, and then switch back: {}",
            pair.again()
        );
        return Err(Failure::refused(why));
    }
    let (fields, count) = (json!({ "topics": topic_names(&topics) }), words::count(topics.len(), "topic"));
    if pair.arguments.dry_run {
        return output::done(&format!("{source} would take writes to {count}. Nothing was changed."), fields);
    }
    // The fence was read before the withdrawal. So its ticket is void afterwards, and a newer ticket stops the lifting.
    let fence = topics.first().and_then(|topic| topic.fence.clone()).unwrap_or_default();
    for (side, action) in [(Side::Copy, FenceAction::Withdraw), (Side::Source, FenceAction::Lift)] {
        let (version, ticket, topics) = (fence.version, fence.ticket, named(&topics));
        pair.alter(side, AlterFenceRequest { action, version, ticket, topics, ..Default::default() }).await?;
    }
    output::done(&format!("{source} takes writes to {count}, and {copy} stays the copy."), fields)
}

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror unfence --cluster paris --dry-run",
    "kagami mirror unfence --cluster paris --mirror dr --yes"
))]
pub struct UnfenceArguments {
    #[command(flatten)]
    target: AnyTarget,
    /// Only the fence of this mirror, as the other cluster calls the mirror.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// Do not ask the other cluster whether it has taken over.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

/// The other cluster, if that cluster answers and has taken over a fenced topic.
async fn successor(ListedFence { fence, topics }: &ListedFence) -> Option<Site> {
    let peer = Site::named(&fence.peer_name).ok()?;
    let (mirror_name, topics) = (fence.mirror_name.clone(), topics.clone());
    let look = AlterFenceRequest { mirror_name, topics, ..Default::default() };
    let told = peer.session(PEER_PATIENCE).ok()?.change(peer.name(), look).await.ok()?.response;
    let has_taken_over = told.topics.iter().any(|topic| topic.partitions > 0 && topic.copied_from.is_none());
    (told.error_code == 0 && told.cluster_id == fence.peer_cluster_id && has_taken_over).then_some(peer)
}

pub async fn unfence(arguments: UnfenceArguments) -> Result<(), Failure> {
    let UnfenceArguments { target, mirror, force, consent } = arguments;
    consent
        .require()
        .map_err(|_| Failure::usage("unfence can leave two writable clusters. Confirm with --yes"))?;
    let mut session = target.session()?;
    let here = session.site().name().to_owned();
    let response = session.call(ListMirrorsRequest::default()).await?;
    Failure::check(&here, response.error_code, response.error_message.as_deref())?;
    let mut fences = response.fences;
    fences.retain(|ListedFence { fence, topics }| {
        let is_chosen = mirror.as_deref().is_none_or(|name| *fence.mirror_name == *name);
        is_chosen && !topics.is_empty() && !matches!(fence.stage, FenceStage::Moved | FenceStage::Expected)
    });
    let names: Vec<String> =
        fences.iter().flat_map(|it| &it.topics).map(|topic| topic.name.to_string()).collect();
    output::fields(json!({ "topics": names }));
    if fences.is_empty() {
        println!(
            "{here} has no fence that this user may see. A read-only copy needs `kagami mirror failover`."
        );
        return Ok(());
    }
    for listed in fences.iter().filter(|_| !force) {
        if let Some(peer) = Box::pin(successor(listed)).await {
            let (flags, from, mirror) =
                (peer.flags(), session.site().as_from(), words::quoted(&listed.fence.mirror_name));
            let again = output::next(format!("kagami mirror switchover {flags} {from} --mirror {mirror}"));
            return Err(Failure::refused(format!(
                "{} answers and has taken over, so both clusters would take writes. Nothing was changed. To go on \
                 anyway: --force. To end the switchover: {again}",
                peer.name()
            )));
        }
    }
    for ListedFence { fence, topics } in &fences {
        let (peer, since) = (fence.peer_name.as_str(), words::rfc3339(fence.since_ms));
        println!(
            "A switchover to {peer} has fenced {} here since {since}.",
            words::count(topics.len(), "topic")
        );
        println!("  not known    whether {peer} has taken over, and what clients wrote there");
        println!(
            "  not stopped  clients that still reach {peer}. If {peer} answers, use `switchover --cancel`"
        );
    }
    if consent.dry_run {
        println!("Nothing was changed.");
        return Ok(());
    }
    consent.ask("this cluster's name", &here).await?;
    session.renew();
    for ListedFence { fence, topics } in fences {
        let request = AlterFenceRequest {
            action: FenceAction::Lift,
            mirror_name: fence.mirror_name,
            peer_cluster_id: fence.peer_cluster_id,
            peer_name: fence.peer_name,
            topics,
            version: fence.version,
            ticket: fence.ticket,
            ..Default::default()
        };
        let response = session.change(&here, request).await?.response;
        Failure::check(&here, response.error_code, response.error_message.as_deref())?;
    }
    println!("{here} takes writes to {} again.", words::count(names.len(), "topic"));
    Ok(())
}
