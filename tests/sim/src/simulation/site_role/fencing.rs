//! `failover --fence-source` at a Kagami source (ADR 90).

use common::metadata::operations::Kind;
use kagami_mirror::sides::source_fence::{self, order};
use protocol::mirror::AlterSiteRoleRequest;
use uuid::Uuid;

use super::network::Link;
use super::site::NAMES;
use super::{Checked, Mutation, World};

const FENCE_FOLLOWS_ORDER: &str =
    "the old source is fenced from the first request until the undo, and no longer";

impl World {
    /// The last episode of a seed.
    pub(super) fn fenced_failover(&mut self, old: usize, new: usize) -> Checked {
        self.note(|| "a failover that fences its source".to_owned());
        self.set_link(Link::Cut);
        (self.is_exclusive, self.stays_open) = (false, None);
        let (site, topics) = (&self.sites[new], self.sites[new].copies());
        let failover = site.half(Uuid::nil(), Kind::Failover, &topics, true);
        let given = Vec::from_iter(order::given(&site.image, &failover, &|_, _| true));
        self.act(new, "orders the fence", Ok(given))?;
        self.fail_over(new)?;
        self.release_failover(new)?;
        let is_restored = self.random.chance(400);
        if is_restored {
            self.restore_any(old)?;
        }
        // The notice may come before the fence, or after it.
        self.set_link(Link::Lossy);
        self.some_rounds()?;
        let mut first = self.fence_request(new)?;
        if !self.is(Mutation::SourceIsNotFenced) {
            self.ask_for_fences(old, &first)?;
        }
        let (writable, fences) = (self.sites[old].writable(), &self.sites[old].image.fences);
        let is_fenced =
            topics.iter().all(|topic| !writable.contains(topic) || fences.contains_key(&topic.topic_id));
        self.require(is_fenced, FENCE_FOLLOWS_ORDER, "a topic still takes writes")?;
        if is_restored {
            return self.settle_after_failover(old, new);
        }
        self.some_rounds()?;
        self.undo(old, new)?;
        self.act(new, "cuts its logs", Ok(self.sites[new].cuts()))?;
        if !self.is(Mutation::UndoKeepsFence) {
            self.act(new, "ends the order", Ok(order::settle(&self.sites[new].image)))?;
        }
        self.ask_for_fences(old, &self.fence_request(new)?)?;
        self.require(
            self.sites[old].image.fences.is_empty(),
            FENCE_FOLLOWS_ORDER,
            "the fence outlives the undo",
        )?;
        if self.is(Mutation::LateFenceWins) {
            first.generation = self.sites[old].role().map_or(0, |role| role.generation) + 1;
        }
        self.ask_for_fences(old, &first)?;
        self.require(
            self.sites[old].image.fences.is_empty(),
            FENCE_FOLLOWS_ORDER,
            "a late request has fenced it",
        )
    }

    fn fence_request(&self, site: usize) -> Checked<AlterSiteRoleRequest> {
        let site = &self.sites[site];
        let order = site.image.fence_orders.get(site.mirror);
        let order = order.ok_or_else(|| self.violation(FENCE_FOLLOWS_ORDER, "the order is gone"))?;
        Ok(source_fence::request(&site.image, site.mirror, order, site.name, true))
    }

    fn ask_for_fences(&mut self, site: usize, request: &AlterSiteRoleRequest) -> Checked {
        let what =
            format!("gets the fence request of generation {} from {}", request.generation, NAMES[1 - site]);
        self.act(site, &what, self.judge(site, request, false).map(|judged| judged.records))
    }
}
