//! A model of the handover between the brokers of the standby, after `witness/lookout.rs`.

use kagami_mirror::reason::ReasonCode;
use kagami_mirror::synchronous::witness::handover::{Admission, Handover};
use kagami_mirror::synchronous::witness::standby::{Arming, Finding};
use protocol::mirror::synchronous::DescribedHandover;

use super::network::{Call, Target};
use super::site::{Isr, Node};
use super::{Mutation, World};

/// No metadata has this finding, so only a coordinator that has reached the source knows it.
pub const SURVEYED: Finding = Finding::Reported(ReasonCode::AclsNotCopied);

impl World {
    pub(super) fn known_finding(&self, node: Node) -> Option<Finding> {
        self.finding.filter(|finding| *finding != SURVEYED || self[node].duty.arming.unlifted.is_some())
    }

    pub(super) fn keep_handover(&mut self, node: Node) {
        if self[node].image.leader == node.index {
            self.renew_handover(node);
        } else {
            self.call(node, Target::Broker(node.neighbour()), Call::Handover(self.sites[node.site].isr()));
        }
    }

    fn renew_handover(&mut self, node: Node) {
        let (has_finding, isr) = (self.known_finding(node).is_some(), self.sites[node.site].isr());
        let keeps_old = has_finding && self.is(Mutation::HandoverIsNotWithdrawn);
        let broker = &mut self[node];
        let present = broker.image.request.offer.agreement;
        let made = Handover::of_coordinator(&broker.duty.arming, &present, has_finding, &broker.silence);
        if let Some(handover) = made.filter(|_| !keeps_old) {
            broker.handover = Some((handover, isr));
        }
    }

    fn has_kept_replica(&self, site: usize, then: Isr) -> bool {
        let now = self.sites[site].isr();
        then.into_iter().zip(now).any(|(then, now)| then.is_some() && then == now)
            || self.is(Mutation::HandoverIgnoresReplicas)
            || self.is(Mutation::HandoverSurvivesRestart)
    }

    pub(super) fn tell_handover(&mut self, node: Node) -> Option<DescribedHandover> {
        if self[node].image.leader == node.index && self[node].image.is_copy() {
            self.renew_handover(node);
        }
        let (handover, isr) = self[node].handover?;
        Some(handover.to_wire(self.has_kept_replica(node.site, isr), self[node].clock_ms))
    }

    pub(super) fn take_handover(&mut self, node: Node, asked_ms: i64, mut told: DescribedHandover, isr: Isr) {
        if self.is(Mutation::HandoverRestartsWindow) {
            told.answered_ms_ago = 0;
        }
        let broker = &mut self[node];
        broker.handover =
            Some((Handover::receive(&told, &mut broker.silence, asked_ms, broker.clock_ms), isr));
    }

    /// Only a mutation has stored it.
    pub(super) fn load_handover(&mut self, node: Node, stored: Option<(Handover, Isr)>, stopped_ms: i64) {
        let broker = &mut self[node];
        broker.handover = stored;
        if let Some((handover, _)) = &mut broker.handover {
            handover.answered_ms += broker.clock_ms - stopped_ms;
        }
    }

    pub(super) fn inherited(&self, node: Node) -> Option<Arming> {
        let broker = &self[node];
        let (handover, isr) = broker.handover.filter(|_| !self.is(Mutation::HandoverIsIgnored))?;
        let present = &broker.image.request.offer.agreement;
        handover.inherited(present, self.has_kept_replica(node.site, isr), broker.clock_ms)
    }

    pub(super) fn admission(&self, node: Node, asked_ms: i64) -> Admission {
        let broker = &self[node];
        let Some((handover, _)) = broker.handover else { return Admission::Admit };
        let standby = self.as_standby(node.site, &broker.image);
        match handover.admission(&standby, self.winner(node), &broker.silence, asked_ms, broker.clock_ms) {
            _ if self.is(Mutation::JoinCancelsTakeover) => Admission::Admit,
            Admission::Wait if self.is(Mutation::JoinTrustsOldAnswer) => Admission::Admit,
            admission => admission,
        }
    }
}
