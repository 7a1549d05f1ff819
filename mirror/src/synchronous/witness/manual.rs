//! PURE: a manual failover must claim the sync period too, or the source could continue beside it (W8). This file says
//! when it must, and has the message with which the controller, which never contacts the bucket, has a broker claim.

use bytes::Bytes;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::{SyncMode, SyncRequest};
use common::metadata::witness::{Agreement, Folder, Mode, Settings, Term};
use protocol::proto::controller::report_mirror_response as wire;

use super::claims::{Side, WitnessView};
use super::operators::claim_of_failover;
use super::sync_period::has_failed_over;
use crate::synchronous::copies;

/// The sync period that was claimed, and its winner. `None`: there was no claim, or it had no result.
pub type Claimed = Option<(Term, Side)>;

/// Whether a failover makes topics writable with which the source may continue alone. A failover of other topics must
/// not claim, because a win stops the source.
pub fn needs_witness(image: &MetadataImage, mirror: &str, moves: impl Fn(&TopicImage) -> bool) -> bool {
    image.synchronous.requests.get(mirror).is_some_and(|request| {
        let topics = if request.topics.is_empty() { &request.leaving } else { &request.topics };
        request.witness.is_some_and(|offer| offer.source_may_lift()) && copies(image, topics).any(moves)
    })
}

/// What a manual failover of this mirror would claim.
pub fn claimable(image: &MetadataImage, mirror: &str) -> Option<Agreement> {
    claim_of_failover(image.synchronous.in_sync.get(mirror)?.witness)
}

/// A failover without a win has weakened the proof. It is as good as in the mode `fallback`.
pub fn has_weakened_proof(image: &MetadataImage, mirror: &str, request: &SyncRequest) -> bool {
    image.synchronous.in_sync.get(mirror).is_some_and(|proof| proof.mode == SyncMode::Fallback)
        && request.witness.is_some_and(|offer| offer.source_may_lift())
        && has_failed_over(image, request)
}

/// After such a failover the brokers keep claiming, or the source would win when the witness returns, and reopen.
pub fn is_claim_outstanding(image: &MetadataImage, agreement: &Agreement) -> bool {
    image.synchronous.requests.iter().any(|(mirror, request)| {
        request.agreement() == Some(*agreement) && has_weakened_proof(image, mirror, request)
    })
}

/// A preview asks this. While the link is down, only the witness can show that the source has continued alone.
pub fn may_win(proof: &Agreement, view: &WitnessView, now_ms: i64) -> bool {
    view.winner(proof.term).map_or(view.is_reachable(proof, now_ms), |winner| winner == Side::Standby)
}

/// The controller's order to claim. It has the whole agreement, so that a broker with old metadata can claim too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimOrder {
    pub agreement: Agreement,
    pub side: Side,
}

impl ClaimOrder {
    pub fn to_wire(self) -> wire::WitnessClaim {
        let Agreement { term: period, settings } = self.agreement;
        wire::WitnessClaim {
            term: Bytes::copy_from_slice(&period.0.to_be_bytes()),
            folder: Bytes::copy_from_slice(&settings.folder.0.to_be_bytes()),
            timeout_ms: settings.timeout_ms,
            is_standby: self.side == Side::Standby,
        }
    }

    pub fn of_wire(wire: &wire::WitnessClaim) -> Option<ClaimOrder> {
        let number = |bytes: &[u8]| bytes.try_into().ok().map(u128::from_be_bytes);
        let (period, folder) = (Term(number(&wire.term)?), Folder(number(&wire.folder)?));
        let settings = Settings { mode: Mode::On, folder, timeout_ms: wire.timeout_ms };
        let side = if wire.is_standby { Side::Standby } else { Side::Source };
        Some(ClaimOrder { agreement: Agreement { term: period, settings }, side })
    }
}

/// The body of the broker's answer.
pub fn answer_of(winner: Side) -> Bytes {
    Bytes::from(match winner {
        Side::Source => "source",
        Side::Standby => "standby",
    })
}

pub fn winner_in(answer: &Bytes) -> Option<Side> {
    [Side::Source, Side::Standby].into_iter().find(|side| answer_of(*side) == *answer)
}
