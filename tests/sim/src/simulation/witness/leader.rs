//! The partition's leader at each site: writes with acks=all, the hold, and the copying.

use common::metadata::witness::Term;
use kagami_mirror::synchronous::witness::claims::{Side, Step};

use super::controller::Proposal;
use super::network::{Answer, Call, Target};
use super::site::{Node, Partition};
use super::{Mutation, World};

const BETWEEN_FETCHES_MS: i64 = 300;

impl World {
    fn replicates(&self, node: Node) -> bool {
        self.leads(node) && self.sites[node.site].has_replicas
    }

    pub(super) fn lead(&mut self, node: Node) {
        let now_ms = self[node].clock_ms;
        if !self.replicates(node) || !self[node].duty.fetch.fires(BETWEEN_FETCHES_MS, now_ms) {
            return;
        }
        match self[node].image.partition {
            Partition::Writable => self.produce(node),
            Partition::Stopping => self.propose(node, Proposal::Release),
            Partition::Mirroring => {
                let (log, request_id) = (&self.sites[node.site].log, self[node].image.request.id);
                let fetch = Call::Fetch { request_id, end: log.len(), last: log.last().copied() };
                self.call(node, Target::Broker(self.leader(1 - node.site)), fetch);
            }
        }
    }

    /// Clients write wherever they can, also at a site that is superseded.
    fn produce(&mut self, node: Node) {
        if self.has_producers && self.admits_clients(node) && !self.is_overdue(node) {
            let (record, waiting) =
                (self.next_serial(), (self.sites[node.site].log.len(), self[node].clock_ms));
            self.sites[node.site].log.push(record);
            self[node].duty.waiting.push_back(waiting);
        }
        if self[node].image.active_hold().is_none_or(|hold| hold.lift.is_some()) {
            self.acknowledge(node, usize::MAX, true);
        }
    }

    /// This covers what no hold stops: reads, offset commits and writes with acks=1.
    pub(super) fn admits_clients(&self, node: Node) -> bool {
        let broker = &self[node];
        let stands_back = |source| broker.watch.stands_back(&source, self.winner(node));
        broker.image.partition == Partition::Writable
            && !broker.image.is_fenced
            && !self.as_source(&broker.image).is_some_and(stands_back)
    }

    fn is_overdue(&self, node: Node) -> bool {
        let broker = &self[node];
        let oldest = broker.duty.waiting.front().zip(broker.image.agreement());
        oldest
            .is_some_and(|((_, since_ms), present)| broker.clock_ms - since_ms >= present.settings.timeout_ms)
    }

    fn acknowledge(&mut self, node: Node, end: usize, is_alone: bool) {
        while let Some(&(offset, _)) = self[node].duty.waiting.front().filter(|(offset, _)| *offset < end) {
            self[node].duty.waiting.pop_front();
            self.check_acknowledgement(node, offset, is_alone);
        }
    }

    pub(super) fn step_of_source(&self, node: Node) -> Step {
        let is_overdue = self.is_overdue(node) && !self.is(Mutation::OverdueRecordWaits);
        let winner = if self.is(Mutation::LiftNeedsNoWin) { Some(Side::Source) } else { self.winner(node) };
        match self.as_source(&self[node].image) {
            Some(source) if is_overdue || !self.is(Mutation::IdleSourceWaits) => {
                self[node].watch.step(&source, winner, is_overdue, self[node].clock_ms)
            }
            _ => Step::Wait,
        }
    }

    /// A fetch also confirms what the copy has. Its last record stands for the check of the leader epoch.
    pub(super) fn serve_fetch(
        &mut self,
        node: Node,
        request_id: i64,
        end: usize,
        last: Option<u32>,
    ) -> Option<Answer> {
        let (copied, rest) = self.sites[node.site].log.split_at_checked(end)?;
        if !self.leads(node) || self[node].image.is_copy() || copied.last().copied() != last {
            return None;
        }
        let records = rest.to_vec();
        let hold = self[node].image.active_hold().map(|hold| (hold.id, hold.held.agreement.term));
        if hold.is_some_and(|(id, _)| request_id >= id) {
            self.acknowledge(node, end, false);
        }
        Some(Answer::Records { from: end, records, hold })
    }

    pub(super) fn take_records(
        &mut self,
        node: Node,
        from: usize,
        records: &[u32],
        hold: Option<(i64, Term)>,
    ) {
        if !self.replicates(node) || !self[node].image.is_copy() || self.sites[node.site].log.len() != from {
            return;
        }
        self.sites[node.site].log.extend(records);
        self.oracle.granted_and_uncopied.take_if(|offset| *offset < from + records.len());
        let broker = &mut self[node];
        broker.duty.caught_up = Some((hold.map(|(id, _)| id), broker.clock_ms));
        broker.duty.arming.caught_up = hold.map(|(_, term)| term);
    }
}
