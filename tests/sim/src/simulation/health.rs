//! What brokers report of their links, and what the product's `control` makes of it (ADR 96). A link counts as silent
//! from the moment at which it breaks, so hand-overs come sooner and more often than in the product.

use controller::control::broker::Sender;
use controller::control::hand_over::hand_over;
use controller::control::health::HealthReport;

use super::event::Node;
use super::quorum::Reply;
use super::world::World;

impl World {
    pub(super) fn report_health(&mut self, cluster: usize) {
        let nodes = Vec::from_iter((0..self.profile.brokers).map(|broker| Node { cluster, broker }));
        let reports = Vec::from_iter(nodes.iter().filter_map(|node| self.health_of(*node, &nodes)));
        let now_ms = self.now_ms as u64;
        let Some(active) = &mut self.clusters[cluster].active else { return };
        for (sender, report) in reports {
            active.health.take(sender, report, now_ms);
        }
        let records = active.health.decide(active.draft.image(), now_ms);
        if !records.is_empty() {
            self.run_operation(cluster, records, None, Reply::Nothing);
        }
        let it = &self.clusters[cluster];
        let Some(active) = &it.active else { return };
        let records = hand_over(active.draft.image(), &it.settings);
        if !records.is_empty() {
            self.run_operation(cluster, records, None, Reply::Nothing);
        }
    }

    fn is_awake(&self, node: Node) -> bool {
        self.broker(node).up && self.broker(node).paused_until_ms <= self.now_ms
    }

    fn health_of(&self, node: Node, all: &[Node]) -> Option<(Sender, HealthReport)> {
        let reaches_controller = self.is_awake(node) && !self.broken_controller_links.contains(&node);
        let broker_epoch = self.broker(node).epoch.filter(|_| reaches_controller)?;
        let is_silent = |other: &&Node| {
            let ways = [(node, **other), (**other, node)];
            !self.is_awake(**other) || ways.iter().any(|way| self.broken_links.contains(way))
        };
        let silent = all.iter().filter(|other| **other != node).filter(is_silent);
        let report =
            HealthReport { silent_brokers: silent.map(|other| other.id()).collect(), ..Default::default() };
        Some((Sender { broker_id: node.id(), broker_epoch }, report))
    }
}
