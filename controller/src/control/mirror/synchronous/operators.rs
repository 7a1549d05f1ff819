//! PURE: a *witness* is a bucket that lets only the first of two sites continue alone. A manual failover and
//! `unsync --force` ask it too. Without its grant both sites could accept writes, so the operator must explicitly
//! accept that risk (W8 of ADR 149).

use std::collections::HashSet;
use std::sync::Arc;

use common::config::mirror::synchronous::AUTOMATIC_FAILOVER;
use common::metadata::operations::MirrorOperation;
use common::metadata::synchronous::{InSync, SyncHold, SyncMode};
use common::metadata::witness::Held;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::manual::{Claimed, claimable, needs_witness};
use kagami_mirror::synchronous::witness::operators::{Assurance, may_unsync, risks_two_writers};
use protocol::ErrorCode;
use protocol::mirror::AlterSyncHoldRequest;
use protocol::mirror::preview::PreviewReason;

use crate::control::mirror::history;
use crate::control::result::{ControlError, refuse};

const NO_RESULT: &str = "no broker could claim the witness in time";
const NO_PROOF: &str = "this copy is not in sync, so it cannot claim the witness";

/// Why a failover of these topics needs the consent to two writers.
pub fn risk_of_failover<'a>(
    image: &MetadataImage,
    mirror: &str,
    topics: impl Iterator<Item = &'a str>,
    claimed: Claimed,
) -> Option<Reason> {
    let offer = image.synchronous.requests.get(mirror)?.witness?;
    let named = HashSet::<&str>::from_iter(topics);
    let proof = claimable(image, mirror);
    let won = claimed.filter(|(_, winner)| *winner == Side::Standby).map(|(period, _)| period);
    if !risks_two_writers(&offer, proof, won)
        || !needs_witness(image, mirror, |topic| named.contains(&*topic.name))
    {
        return None;
    }
    let cause = match proof {
        None => NO_PROOF,
        Some(proof) if claimed == Some((proof.term, Side::Source)) => "the source has claimed it first",
        Some(_) => NO_RESULT,
    };
    let detail = format!(
        "{cause}. The source may continue alone, so both clusters could accept writes, and acknowledged records may be \
         missing in this cluster. Make sure that the source stays down, or that no client reaches it. A source that \
         only stands back can reopen by itself. Then repeat the failover with --fence-source, and \
         add --accept-two-writers"
    );
    Some(Reason::new(ReasonCode::WitnessNotWon, detail))
}

/// The last check of a failover, whose records are `changes`.
pub fn admit_failover(
    image: &MetadataImage,
    operation: &mut MirrorOperation,
    claimed: Claimed,
    changes: &mut Vec<MetadataRecord>,
) -> Result<(), Refusal> {
    let topics = operation.topics.iter().map(|topic| topic.name.as_str());
    let Some(risk) = risk_of_failover(image, &operation.mirror, topics, claimed) else { return Ok(()) };
    if operation.validate_only {
        let warning = warning_of_dry_run(image, &operation.mirror);
        operation.progress.plan.get_or_insert_default().reasons.push(warning);
    } else if operation.consent.two_writers {
        history::note_consent(changes, "accepts two writers");
        changes.extend(weakened_proof(image, &operation.mirror));
    } else {
        return Err(risk.into());
    }
    Ok(())
}

fn warning_of_dry_run(image: &MetadataImage, mirror: &str) -> PreviewReason {
    let detail = match claimable(image, mirror) {
        Some(_) => {
            "a dry run claims nothing. If the failover does not win its claim, it needs the consent to two \
                    writers, and cannot prove that nothing is lost"
                .to_owned()
        }
        None => format!("{NO_PROOF}. The failover needs the consent to two writers"),
    };
    let mut reason = Reason::new(ReasonCode::WitnessNotWon, detail).described();
    reason.fails = false;
    PreviewReason { reason, may_pass: false }
}

/// Without a win, the proof says only as much as in the mode `fallback`, so nobody reports `nothing_lost`. It does not
/// end, because the settling needs it to give groups the offsets of committed transactions.
fn weakened_proof(image: &MetadataImage, mirror: &Arc<str>) -> Option<MetadataRecord> {
    let proof = InSync::clone(image.synchronous.in_sync.get(mirror)?);
    let proof = InSync { mode: SyncMode::Fallback, witness: None, ..proof };
    Some(MetadataRecord::InSync { mirror: mirror.clone(), in_sync: Some(Arc::new(proof)) })
}

/// The witness has no say over a hold under which nothing waits.
pub fn contested(hold: &SyncHold) -> Option<Held> {
    hold.witness.filter(|_| hold.lift.is_none() && !hold.topics.is_empty())
}

/// Returns whether the witness has granted the lift.
pub fn admit_unsync(
    hold: &SyncHold,
    request: &AlterSyncHoldRequest,
    claimed: Claimed,
) -> Result<bool, ControlError> {
    let Some(held) = contested(hold).filter(|_| !request.validate_only) else {
        return Ok(hold.lift.is_some_and(|lift| lift.is_granted));
    };
    let assurance = match (request.despite_failover(), request.standby_is_disarmed) {
        (true, _) => Assurance::DespiteFailover,
        (_, true) => Assurance::StandbyIsDisarmed,
        (_, false) => Assurance::Nothing,
    };
    let winner = claimed.filter(|(period, _)| *period == held.agreement.term).map(|(_, winner)| winner);
    if may_unsync(&held, winner, assurance) {
        return Ok(winner == Some(Side::Source));
    }
    let (copy, mirror) = (&hold.copy_cluster_id, &hold.mirror);
    let why = if winner.is_some() {
        format!(
            "the witness has granted cluster {copy} the failover of mirror '{mirror}', so both clusters could accept \
             writes. If that cluster runs, move the clients there, and fail back. If it is lost, or production must \
             stay at this cluster, keep the clients away from cluster {copy} until you have undone its failover, \
             and add --despite-failover"
        )
    } else {
        let cause = if held.is_restored { "a restored cluster cannot claim the witness" } else { NO_RESULT };
        format!(
            "{cause}, so cluster {copy} may still fail over by itself, without the records that this cluster accepts \
             alone. Set {AUTOMATIC_FAILOVER}=off on its mirror '{mirror}', or stop all its nodes. Then check that it \
             has not failed over, and add --standby-is-disarmed"
        )
    };
    refuse(ErrorCode::PolicyViolation, why)
}
