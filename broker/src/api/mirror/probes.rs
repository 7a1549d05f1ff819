//! The controllers' test writes and the test connections to the bootstrap listeners, as evidence and as reasons.

use kagami_mirror::evidence::{Evidence, EvidenceKind, Observation};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::reason::DescribedReason;

use crate::api::BrokerContext;

pub(super) fn evidence(broker: &BrokerContext) -> Vec<Evidence> {
    let pairs = broker.moving.pairs();
    let of_listeners =
        pairs.iter().map(|pair| pair.last_probe().0).chain(pairs.is_empty().then_some(Observation::NotUsed));
    let of_controllers = EvidenceKind::ControllerWrite.with(broker.controller.pulses.controller_write().0);
    of_listeners.map(|seen| EvidenceKind::ListenerProbe.with(seen)).chain([of_controllers]).collect()
}

/// `observed` is the mirror's evidence. A mirror without a copy needs no failover.
pub(super) fn faults_of_mirror(broker: &BrokerContext, observed: &[Evidence]) -> Vec<DescribedReason> {
    let mut faults = faults_of_listeners(broker);
    if !observed.contains(&EvidenceKind::ControllerWrite.with(Observation::NotUsed))
        && let (_, Some(why)) = broker.controller.pulses.controller_write()
    {
        faults.push(Reason::new(ReasonCode::QuorumCannotWrite, why).reported());
    }
    faults
}

pub(super) fn faults_of_listeners(broker: &BrokerContext) -> Vec<DescribedReason> {
    let faults = broker.moving.pairs().iter().filter_map(|pair| {
        let why = pair.last_probe().1?;
        let detail = format!("{} at broker {}: {why}", pair.config.name, broker.node.id);
        Some(Reason::new(ReasonCode::ListenerFaulty, detail).reported())
    });
    faults.collect()
}
