//! What the status and the metrics show of automatic failover (ADR 149, W13): whether the standby would take over now,
//! whether this broker reaches the witness, and whether it refuses clients because the standby may have taken over.

use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::synchronous::SyncHold;
use common::metadata::witness::Agreement;
use kagami_mirror::synchronous::arming::described_arming;
use kagami_mirror::synchronous::witness::holds::source_of;
use kagami_mirror::synchronous::witness::manual::{claimable, may_win};
use protocol::mirror::arming::{ArmingState, DescribedArming, DescribedWatch, StandBack, WitnessContact};
use tokio::time::timeout;

use super::text;
use crate::api::BrokerContext;
use broker_mirroring::Mirroring;

/// An error of the store can name its address and its bucket.
const HIDDEN: &str = "(the details need DESCRIBE on the cluster)";
/// The preview comes before each failover, so a witness that hangs may delay it only briefly.
const PREVIEW_PATIENCE: Duration = Duration::from_secs(1);

/// `None`: the mode is off, or the whole mirror has failed over. Then the metadata tell all.
pub fn of_standby(
    mirroring: &Mirroring,
    image: &MetadataImage,
    mirror: &str,
    sees_cluster: bool,
) -> Option<DescribedArming> {
    let described = described_arming(image, mirror).filter(|it| it.state != ArmingState::FailedOver)?;
    let (state, detail) = mirroring.arming(image, mirror).unwrap_or_default();
    let agreement = image.synchronous.requests.get(mirror).and_then(|request| request.agreement());
    Some(DescribedArming {
        state,
        detail: if sees_cluster || detail.is_empty() { text(detail) } else { text(HIDDEN) },
        contact: agreement.map(|agreement| contact(mirroring, &agreement, sees_cluster)),
        has_source_lost_witness: agreement
            .is_some_and(|it| it.is_on() && mirroring.witness.is_lost_at_source(&it)),
        is_successor: mirroring.is_successor(image, mirror),
        successor_lack: mirroring.successor_lack(image, mirror).map(text),
        ..described
    })
}

/// Whether a manual failover could win its claim. A preview reads the witness again, because the source may have won
/// since the last probe.
pub async fn could_win(mirroring: &Mirroring, image: &MetadataImage, mirror: &str, is_preview: bool) -> bool {
    let (witness, Some(proof)) = (&mirroring.witness, claimable(image, mirror)) else { return false };
    let is_open = || may_win(&proof, &witness.view(&proof), mirroring.clock.steady_ms());
    if is_preview && is_open() && witness.view(&proof).winner(proof.term).is_none() {
        let has_ended = timeout(PREVIEW_PATIENCE, witness.probe(&proof)).await.is_ok();
        return has_ended && witness.last_error(&proof).is_none() && is_open();
    }
    is_open()
}

pub fn of_source(
    broker: &BrokerContext,
    image: &MetadataImage,
    hold: &SyncHold,
    sees_cluster: bool,
) -> Option<DescribedWatch> {
    let agreement = source_of(image, hold).and(hold.agreement())?;
    let stand_back = broker.moving.standing_back.cause(hold);
    Some(DescribedWatch {
        only_observes: !agreement.is_on(),
        stand_back,
        contact: contact(&broker.mirroring, &agreement, sees_cluster),
        has_lost_witness: stand_back == StandBack::No
            && agreement.is_on()
            && broker.mirroring.witness.is_lost(&agreement),
    })
}

fn contact(mirroring: &Mirroring, agreement: &Agreement, sees_cluster: bool) -> WitnessContact {
    let witness = &mirroring.witness;
    let is_reachable = witness.view(agreement).is_reachable(agreement, mirroring.clock.steady_ms());
    let trouble = (!is_reachable).then(|| match witness.last_error(agreement) {
        Some(error) if sees_cluster => text(error.to_string()),
        Some(_) => text(HIDDEN),
        None => text("the store has not answered"),
    });
    WitnessContact { broker_id: mirroring.broker.0, trouble }
}
