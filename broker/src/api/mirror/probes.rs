//! Gives the readiness check the results of two regular tests: whether the controllers can write, and whether each
//! bootstrap listener, by which clients find the production site, is open or closed as it should be.

use common::config::bootstrap::BootstrapListener;
use common::metadata::MetadataImage;
use kagami_mirror::reason::evidence::{Evidence, EvidenceKind, Observation};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::reason::DescribedReason;

use crate::api::BrokerContext;
use crate::api::moving::ListenerPair;

pub(super) fn evidence(broker: &BrokerContext) -> Vec<Evidence> {
    let mut evidence = evidence_of_listeners(broker, |_| true);
    evidence.push(EvidenceKind::ControllerWrite.with(broker.controller.pulses.controller_write().0));
    evidence
}

pub(super) fn evidence_of_listeners(
    broker: &BrokerContext,
    counts: impl Fn(&ListenerPair) -> bool,
) -> Vec<Evidence> {
    let pairs = broker.moving.pairs().iter().filter(|pair| counts(pair));
    let mut observed = Vec::from_iter(pairs.map(|pair| pair.last_probe().0));
    if observed.is_empty() {
        observed.push(Observation::NotUsed);
    }
    observed.into_iter().map(|seen| EvidenceKind::ListenerProbe.with(seen)).collect()
}

/// `observed` is the mirror's evidence. A mirror without a copy needs no failover.
pub(super) fn faults_of_mirror(
    broker: &BrokerContext,
    image: &MetadataImage,
    mirror: &str,
    observed: &[Evidence],
) -> Vec<DescribedReason> {
    let mut faults = faults_of_listeners(broker, |pair| pair.follows_mirror(image, mirror));
    if !observed.contains(&EvidenceKind::ControllerWrite.with(Observation::NotUsed))
        && let (_, Some(why)) = broker.controller.pulses.controller_write()
    {
        faults.push(Reason::new(ReasonCode::QuorumCannotWrite, why).reported());
    }
    faults
}

pub fn faults_of_listeners(
    broker: &BrokerContext,
    counts: impl Fn(&ListenerPair) -> bool,
) -> Vec<DescribedReason> {
    let faults = broker.moving.pairs().iter().filter(|pair| counts(pair)).filter_map(|pair| {
        let why = pair.last_probe().1.or_else(|| fault_of_mechanisms(broker, &pair.config))?;
        let detail = format!("{} at broker {}: {why}", pair.config.name, broker.node.id);
        Some(Reason::new(ReasonCode::ListenerFaulty, detail).reported())
    });
    faults.collect()
}

/// A client uses one SASL mechanism at both listeners, and a test connection ends before SASL.
fn fault_of_mechanisms(broker: &BrokerContext, listener: &BootstrapListener) -> Option<&'static str> {
    let config = broker.config.current();
    let own = &config.security.sasl.get(&listener.name)?.mechanisms;
    let ordinary = &config.security.sasl.get(&listener.hands_out)?.mechanisms;
    let share_one = own.iter().any(|one| ordinary.iter().any(|other| one.mechanism == other.mechanism));
    (!share_one).then_some(
        "it sends clients to a listener that offers none of its SASL mechanisms. Give both listeners the same \
         sasl.enabled.mechanisms, and restart the broker",
    )
}
