//! A switchover in the order of ADR 59, around the real fence and the real comparison of the logs. The main simulation
//! has the faults of its two drivers, so here one driver reads the committed metadata of both sites.

use common::ids::*;
use common::metadata::fences::{Fence, FenceStage};
use controller::control::mirror::sides::fence::alter_fence;
use kagami_mirror::operation::switchover::{Ends, Hindrance, named, partition_end, standing};
use kagami_tests::client::text;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding};
use protocol::mirror::describe_drain::PartitionEnd;
use protocol::mirror::{AlterFenceRequest, DescribeDrainResponse};

use super::faults::is_copy;
use super::log::{end, last_stable_offset};
use super::producers::is_writable;
use super::shards::{Shard, TRANSACTION_SHARDS};
use super::world::{MIRROR, Node, SITES, TOPICS, World, other, partitions};
use super::{Mutation, Situation};

const LONGEST_PAUSE_MS: i64 = 6_000;

/// It moves the writes to `Plan::copy`.
pub struct Switchover {
    /// As the source has them.
    topics: Vec<TopicStanding>,
    began_ms: i64,
    comparison: Option<Comparison>,
    /// The fence's version and the ticket.
    confirmed: Option<(i64, i64)>,
    has_taken_over: bool,
    /// The rest is for the oracle. An unclean election has come since the logs were compared.
    pub may_lose: bool,
    /// A proof stood, and a transaction was unfinished, when the fence was set.
    drains_under_proof: bool,
}

struct Comparison {
    fence_version: i64,
    at_ms: i64,
    /// By `World::number`.
    at: u64,
    copy_ends: Ends,
}

impl Switchover {
    /// When the logs were compared, if the copy has taken over and must have all.
    pub fn promised_at(&self) -> Option<u64> {
        self.comparison.as_ref().filter(|_| self.has_taken_over && !self.may_lose).map(|it| it.at)
    }
}

impl World {
    pub fn fence_at(&self, node: Node, id: TopicIdPartition) -> Option<FenceStage> {
        self.image(node).fence_stage(id.topic_id)
    }

    pub fn switchover_awaits_round(&self) -> bool {
        let comparison = self.switchover.as_ref().and_then(|switchover| switchover.comparison.as_ref());
        comparison.is_some_and(|compared| self.sites[self.plan.copy].round_began_ms <= Some(compared.at_ms))
            && self.plan.has_groups
            && !self.is(Mutation::TakesOverWithoutRound)
    }

    fn fence(&self, site: usize) -> Option<Fence> {
        self.committed(site).fences.get(&TOPICS[0].1).cloned()
    }

    /// Each request names the fence that the source has now.
    fn alter(
        &mut self,
        site: usize,
        action: FenceAction,
        topics: &[TopicStanding],
        ticket: i64,
    ) -> Option<()> {
        let request = AlterFenceRequest {
            action,
            mirror_name: text(MIRROR),
            peer_cluster_id: text(SITES[other(site)]),
            topics: named(topics),
            version: self.fence(other(self.plan.copy)).map_or(-1, |fence| fence.version.0),
            ticket,
            ..Default::default()
        };
        let records = alter_fence(&self.committed(site), &request, self.now_ms).ok()?.records;
        if action == FenceAction::TakeOver {
            self.note_failover(site);
        }
        self.commit(site, records);
        Some(())
    }

    pub fn begin_switchover(&mut self) -> Option<()> {
        let (copy, source) = (self.plan.copy, other(self.plan.copy));
        let (here, there) = (self.committed(copy), self.committed(source));
        if self.switchover.is_some() || !self.is_line_up() || !is_copy(&here, TOPICS[0].1) {
            return None;
        }
        let copies = TOPICS.iter().filter(|(_, id)| is_copy(&here, *id));
        let topics = Vec::from_iter(copies.map(|(name, id)| standing(&there, &text(name), id.0)));
        self.alter(source, FenceAction::Set, &topics, -1)?;
        self.switchover = Some(Switchover {
            topics,
            began_ms: self.now_ms,
            comparison: None,
            confirmed: None,
            has_taken_over: false,
            may_lose: false,
            drains_under_proof: here.synchronous.in_sync.contains_key(MIRROR)
                && self.sites[source].shards.unfinished().next().is_some(),
        });
        Some(())
    }

    /// The pause is over, or a failover has come first. A permanent fence needs `unfence` for that.
    pub fn give_up_switchover(&mut self) {
        let (copy, source) = (self.plan.copy, other(self.plan.copy));
        let Some(Switchover { topics, .. }) = self.switchover.take() else { return };
        let ticket = self.fence(source).and_then(|fence| fence.ticket).unwrap_or(-1);
        self.alter(copy, FenceAction::Withdraw, &topics, ticket);
        self.alter(source, FenceAction::Lift, &topics, ticket);
        self.reached(Situation::SwitchoverIsGivenUp, true);
    }

    pub fn drive_switchover(&mut self) -> Option<()> {
        let (copy, source) = (self.plan.copy, other(self.plan.copy));
        let &Switchover { ref topics, began_ms, confirmed, has_taken_over, .. } = self.switchover.as_ref()?;
        let (topics, fence) = (topics.clone(), self.fence(source)?);
        let version = fence.version.0;
        if fence.stage != FenceStage::Permanent && self.now_ms > began_ms + LONGEST_PAUSE_MS {
            self.give_up_switchover();
            return None;
        }
        if !self.is_line_up() || !self.random.chance(200) {
            return None;
        }
        match (fence.stage, confirmed.filter(|(of, _)| *of == version)) {
            (FenceStage::Closing, _) => {
                self.ends(source, &topics).transactions_have_ended(&topics, version).ok()?;
                self.alter(source, FenceAction::Close, &topics, -1)
            }
            (FenceStage::Closed, Some((_, ticket))) => self.alter(source, FenceAction::Seal, &topics, ticket),
            (FenceStage::Closed, None) => match self.ends(source, &topics).stand_still(&topics, version) {
                Err(Hindrance::OpenTransaction(_)) => self.alter(source, FenceAction::Reopen, &topics, -1),
                _ => self.drain(&topics, version),
            },
            _ if has_taken_over => self.follow_new_source(),
            _ => {
                let image = self.committed(source);
                let topics = topics.iter().map(|topic| standing(&image, &topic.name, topic.topic_id));
                self.alter(copy, FenceAction::TakeOver, &Vec::from_iter(topics), fence.ticket?)?;
                self.switchover.as_mut()?.has_taken_over = true;
                Some(())
            }
        }
    }

    /// The copy compares the logs, awaits a round of group offsets, makes a ticket, and compares its own logs again.
    fn drain(&mut self, topics: &[TopicStanding], fence_version: i64) -> Option<()> {
        let (copy, source) = (self.plan.copy, other(self.plan.copy));
        let (copy_ends, comparison) =
            (self.ends(copy, topics), self.switchover.as_ref()?.comparison.as_ref());
        let Some(compared) = comparison.filter(|known| known.fence_version == fence_version) else {
            let source_ends = self.ends(source, topics);
            source_ends.stand_still(topics, fence_version).ok()?;
            copy_ends.equal(&source_ends, topics).ok()?;
            let comparison = Comparison { fence_version, at_ms: self.now_ms, at: self.number(), copy_ends };
            let switchover = self.switchover.as_mut()?;
            (switchover.comparison, switchover.confirmed) = (Some(comparison), None);
            switchover.may_lose = false;
            return Some(());
        };
        if self.switchover_awaits_round() {
            return None;
        }
        let Some(ticket) = self.fence(copy).map(|mark| mark.version.0) else {
            return self.alter(copy, FenceAction::Expect, topics, -1);
        };
        match copy_ends.unchanged(&compared.copy_ends, topics, ticket) {
            Ok(()) => self.switchover.as_mut()?.confirmed = Some((fence_version, ticket)),
            Err(Hindrance::Changed(_)) => self.switchover.as_mut()?.comparison = None,
            Err(_) => {}
        }
        Some(())
    }

    /// The old source becomes a copy only after it has read the release.
    fn follow_new_source(&mut self) -> Option<()> {
        let (image, old_source) = (self.committed(self.plan.copy), other(self.plan.copy));
        if partitions(&image).iter().all(|id| is_writable(&image, *id)) && self.join(old_source) {
            self.plan.copy = old_source;
            let switchover = self.switchover.take()?;
            self.note_switchover(switchover.drains_under_proof && !switchover.may_lose);
        }
        Some(())
    }

    /// DescribeDrain at each broker. A coordinator that does not answer may have transactions.
    fn ends(&self, site: usize, topics: &[TopicStanding]) -> Ends {
        let is_moved = |id: &TopicIdPartition| topics.iter().any(|topic| topic.topic_id == id.topic_id.0);
        let has_transactions = (0..TRANSACTION_SHARDS).any(|index| {
            self.coordinator(site, Shard::Transactions(index)).is_none_or(|(_, epoch)| {
                let mut statuses = self.sites[site].shards.transactions[index].at(epoch).values();
                statuses.any(|status| self.transactions[status.transaction].partitions.iter().any(is_moved))
            })
        });
        let answer = |node: Node| {
            let image = self.image(node);
            let led = self.broker(node).replicas.iter().filter(|(_, it)| it.state.leads_with_its_isr());
            let partitions = led.filter_map(|(id, replica)| {
                let high_watermark = replica.state.high_watermark();
                let log = PartitionEnd {
                    leader_epoch: replica.state.leader_epoch().0,
                    log_end_offset: end(&replica.log).0,
                    high_watermark: high_watermark.0,
                    last_stable_offset: last_stable_offset(&replica.log, high_watermark).0,
                    last_batch_epoch: replica.log.last().map_or(-1, |record| record.epoch.0),
                    ..Default::default()
                };
                partition_end(&image, *id, log)
            });
            DescribeDrainResponse { has_transactions, partitions: partitions.collect(), ..Default::default() }
        };
        self.nodes(site).into_iter().map(answer).collect()
    }
}
