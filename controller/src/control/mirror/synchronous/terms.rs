//! The witness's part of requests and holds (W1, W5 and W12 of ADR 149).

use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncHold;
use common::metadata::witness::{Agreement, Held, Offer, WITNESS_LEVEL};
use protocol::mirror::AlterSyncHoldRequest;
use protocol::mirror::synchronous::WantedHold;

use crate::control::result::ControlError;

/// W1: whether the request may replace this hold.
pub(super) fn follows(wanted: &WantedHold, old: &SyncHold) -> bool {
    let offer = wanted.witness.as_ref().map(Offer::of_wire);
    old.witness.is_none_or(|held| offer.is_some_and(|offer| offer.follows(held.agreement.term)))
}

pub(super) fn held(
    image: &MetadataImage,
    _: &AlterSyncHoldRequest,
    wanted: &WantedHold,
) -> Result<Option<Held>, ControlError> {
    let offered = wanted.witness.as_ref().filter(|_| image.metadata_level() >= WITNESS_LEVEL);
    Ok(offered.map(|wire| Held { agreement: Agreement::of_wire(wire), is_restored: false }))
}
