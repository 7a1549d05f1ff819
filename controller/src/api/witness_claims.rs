//! Before a manual failover or `unsync --force`, has the brokers *claim* the witness, a bucket that lets only the first
//! of two sites continue alone (W8 of ADR 149). A claim cannot be taken back, so only a request that would otherwise
//! pass may make one.

use std::time::Duration;

use common::metadata::witness::Agreement;
use common::process::fault;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::manual::{ClaimOrder, Claimed, claimable};
use kagami_mirror::synchronous::witness::operators::CLAIM_PATIENCE_MS;
use tokio::sync::{RwLock, RwLockReadGuard};

use super::ApiContext;
use crate::control::ControllerResult;
use crate::quorum::OperationContext;

const PATIENCE: Duration = Duration::from_millis(CLAIM_PATIENCE_MS.unsigned_abs());

/// The manual failovers that are between their claim and their commit.
#[derive(Default)]
pub struct ClaimingFailovers(RwLock<()>);

impl ClaimingFailovers {
    /// W5: the coordinator can find an operator's claim. Its report must not end the sync period before that failover.
    pub async fn await_decided(&self) {
        fault::point("witness.term.spent", "any").await;
        drop(self.0.write().await);
    }
}

/// `lacks_only_win` tries the failover on the draft. The caller keeps the guard until the failover is decided.
pub(super) async fn for_failover<'a>(
    context: &'a ApiContext,
    mirror: &str,
    lacks_only_win: impl FnOnce(&mut OperationContext<'_>) -> bool + Send + 'static,
) -> (Claimed, Option<RwLockReadGuard<'a, ()>>) {
    if claimable(&context.image(), mirror).is_none() {
        return (None, None);
    }
    let (guard, name) = (context.claiming_failovers.0.read().await, mirror.to_owned());
    let tried = context.controller.write("ClaimWitness", move |op| {
        let is_needed = lacks_only_win(op);
        Ok(ControllerResult::unchanged(claimable(op.image, &name).filter(|_| is_needed)))
    });
    let agreement = tried.await.ok().and_then(|tried| tried.response);
    let claimed = claim(context, agreement, Side::Standby).await;
    fault::point("witness.failover.claimed", mirror).await;
    (claimed, Some(guard))
}

/// Asks all brokers at once, because some may be frozen, or cut off from the witness.
pub(super) async fn claim(context: &ApiContext, agreement: Option<Agreement>, side: Side) -> Claimed {
    let order = ClaimOrder { agreement: agreement?, side };
    // A site without its quorum could not use a win.
    if !context.is_still_active().await {
        return None;
    }
    let (image, mut answers) = (context.image(), FuturesUnordered::new());
    for (id, _) in image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
        answers.push(context.questions.claim(*id, order, PATIENCE));
    }
    loop {
        if let Some(winner) = answers.next().await? {
            return Some((order.agreement.term, winner));
        }
    }
}
