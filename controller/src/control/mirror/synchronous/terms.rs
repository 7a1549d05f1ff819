//! In each sync period, a *witness* (a bucket) lets only one site continue alone. This decides when a request or a hold
//! begins a new period, and which periods the source accepts (W1, W5 and W12 of ADR 149).

use common::config::mirror::synchronous::{SyncSettings, automatic_failover_of};
use common::metadata::synchronous::{SyncHold, SyncMode, SyncRequest};
use common::metadata::witness::{Agreement, Folder, Held, Mode, Offer, Renewal, Settings, Term};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::synchronous::witness::eligibility::{refusal_of_hold, refusal_of_mirror};
use kagami_mirror::synchronous::witness::sync_period::has_failed_over;
use protocol::ErrorCode;
use protocol::mirror::AlterSyncHoldRequest;
use protocol::mirror::synchronous::WantedHold;

use super::hold::stored;
use crate::control::result::{ControlError, refuse};
use crate::control::topic::Randomness;

pub fn fresh(random: &mut dyn Randomness) -> Term {
    Term(random.topic_id().0.as_u128())
}

/// What the next sync period of a request is made of, if the request needs one.
#[derive(Clone, Copy)]
pub(super) struct NextPeriod {
    pub fresh: Term,
    /// The source has just shown a hold with this sync period.
    pub held: Option<Term>,
    /// The coordinator has just created the anchor of this folder.
    pub folder: Option<Folder>,
}

impl NextPeriod {
    pub fn new(fresh: Term) -> NextPeriod {
        NextPeriod { fresh, held: None, folder: None }
    }

    /// W1, W5. The mode stays `off` until there is a folder, and `off` forgets the folder.
    pub fn offer(
        self,
        image: &MetadataImage,
        mirror: &str,
        request: &SyncRequest,
        ends_proof: bool,
    ) -> Option<Offer> {
        let old = match (request.witness, self.held, self.folder) {
            (Some(old), ..) => old,
            // This cluster has forgotten its witness, and the source may still use it.
            (None, Some(_), _) => Offer { was_on: true, ..Offer::default() },
            (None, _, Some(_)) => Offer::default(),
            (None, _, None) => return None,
        };
        let mode = automatic_failover_of(image, mirror);
        let folder = self.folder.or(request.agreement().map(|present| present.settings.folder));
        let settings = match folder {
            Some(folder) if mode != Mode::Off && request.mode == SyncMode::Strict => {
                Settings { mode, folder, timeout_ms: request.timeout_ms.into() }
            }
            _ => Settings::default(),
        };
        let has_failed_over = has_failed_over(image, request);
        Some(old.renewed(Renewal { settings, ends_proof, has_failed_over, held: self.held }, self.fresh))
    }
}

/// For the settings that a mirror has, or is about to get.
pub fn require_eligible(
    image: &MetadataImage,
    mirror: &str,
    settings: &SyncSettings,
) -> Result<(), ControlError> {
    refusal_of_mirror(image, mirror, settings).map_or(Ok(()), |why| refuse(ErrorCode::InvalidConfig, why))
}

/// What the source stores of a request.
pub(super) fn held(
    image: &MetadataImage,
    request: &AlterSyncHoldRequest,
    wanted: &WantedHold,
) -> Result<Option<Held>, ControlError> {
    let Some(agreement) = wanted.witness.as_ref().map(Agreement::of_wire) else { return Ok(None) };
    match refusal_of_hold(image, request, wanted, &agreement.settings) {
        Some(why) => refuse(ErrorCode::InvalidRequest, why),
        None => Ok(Some(Held { agreement, is_restored: false })),
    }
}

/// W12: the holds of a quorum that was restored, recovered, rebuilt or separated.
pub(super) fn restored(image: &MetadataImage, fresh: Term) -> Vec<MetadataRecord> {
    let restored = image.synchronous.holds.values().filter_map(|hold| {
        let held = hold.witness?;
        let lift = hold.lift.filter(|_| held.lift_survives_restore() || hold.topics.is_empty());
        Some(stored(SyncHold { lift, witness: Some(held.restored(fresh)), ..SyncHold::clone(hold) }))
    });
    restored.collect()
}

/// W1: whether the request may replace this hold. The sync period no longer matters once neither has a topic.
pub(super) fn follows(wanted: &WantedHold, old: &SyncHold) -> bool {
    let Some(held) = old.witness else { return true };
    match wanted.witness.as_ref().map(Offer::of_wire) {
        Some(offer) => {
            offer.follows(held.agreement.term) || (old.topics.is_empty() && wanted.topics.is_empty())
        }
        // A copy below the level can name no sync period.
        None => old.agreement().is_none(),
    }
}
