//! C3 to C7 and C9: members of the classic protocol, of the consumer protocol, or of both come and go.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use broker_groups::group::{GroupShard, answered};
use common::ids::TopicId;
use common::metadata::record::MetadataRecord;
use futures::future::{join, join_all};
use protocol::StrBytes;
use uuid::Uuid;

use super::Mutation;
use super::group_member::{Claim, Member};
use super::host::Host;
use super::offsets::{CONFIG, commit_request, plain};
use super::world::{GROUP, World};

pub const PARTITIONS: i32 = 6;
const SEATS: usize = 3;
/// Longer than every session and every rebalance.
const SESSIONS_END_MS: i64 = 70_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocols {
    Classic,
    Consumer,
    Both,
}

pub struct Groups {
    pub world: Rc<World>,
    pub host: Rc<Host<GroupShard>>,
    pub protocols: Protocols,
    /// What the client in each seat believes.
    claims: RefCell<[Claim; SEATS]>,
    /// By partition and epoch or generation: the last member that was told to read the partition.
    given: RefCell<BTreeMap<(i32, i32), Claim>>,
    is_over: Cell<bool>,
}

pub async fn run(world: Rc<World>) {
    (1..PARTITIONS).for_each(|_| drop(world.add_partition()));
    let protocols = [Protocols::Classic, Protocols::Consumer, Protocols::Both][world.between(0, 2) as usize];
    world.note(format_args!("protocols: {protocols:?}"));
    let host = Host::start(&world, "groups");
    host.holds_callers_ms.set(SESSIONS_END_MS);
    let (claims, given, is_over) = Default::default();
    let groups = Rc::new(Groups { world, host, protocols, claims, given, is_over });
    join(join_all((0..SEATS).map(|seat| groups.fill(seat))), groups.come_to_rest()).await;

    let Groups { world, host, .. } = &*groups;
    if world.chance(500) {
        host.fail_over();
    }
    world.sleep(2 * SESSIONS_END_MS).await;
    let has_members =
        host.run(|shard, soft, _, caller| answered(caller, shard.has_members(soft, GROUP))).await;
    world.check("progress", has_members == Ok(false), format_args!("silent members stay in the group"));
}

impl Groups {
    /// One process after the other.
    async fn fill(self: &Rc<Self>, seat: usize) {
        let world = &self.world;
        let is_static = seat == 0 && world.chance(500);
        let mut member = Member::new(self, seat, is_static);
        while !self.is_over.get() {
            member.step().await;
            self.check_state();
            if !member.claim.owned.is_empty() && world.fault(500) {
                world.spawn(self.clone().commit(member.claim.clone()));
            }
            world.pause(if world.fault(10) { 50_000 } else { 2_000 }).await;
            if world.fault(40) {
                self.claim(seat, &Claim::default());
                if world.chance(800) {
                    member.leave().await;
                }
                world.pause(5_000).await;
                member = Member::new(self, seat, is_static);
            }
        }
    }

    async fn come_to_rest(&self) {
        let Groups { world, host, .. } = self;
        world.heal().await;
        world.sleep(SESSIONS_END_MS).await;
        let is_shared = || {
            let claims = self.claims.borrow();
            let read: BTreeSet<i32> = claims.iter().flat_map(|claim| claim.owned.iter().copied()).collect();
            read.len() == PARTITIONS as usize
                && claims.iter().all(|claim| claim.owned.len() == read.len() / SEATS)
        };
        world.expect("progress", "the members share all partitions evenly", 15_000, is_shared).await;
        host.fail_over();
        let end = host.log.borrow().end();
        host.tell(
            world.apply(MetadataRecord::Topic { topic_id: TopicId(Uuid::max()), name: "other".into() }),
        );
        world.sleep(6_000).await;
        world.check("C7", host.log.borrow().end() == end, format_args!("a group at rest writes records"));
        self.is_over.set(true);
    }

    /// The client in a seat has heard an answer, or has given up its partitions.
    pub fn claim(&self, seat: usize, claim: &Claim) {
        let world = &self.world;
        world.note(format_args!("seat {seat}: {claim:?}"));
        self.claims.borrow_mut()[seat] = claim.clone();
        for partition in &claim.owned {
            let former = self.given.borrow_mut().insert((*partition, claim.epoch), claim.clone());
            let is_same =
                |other: &Claim| other.id == claim.id || other.instance.is_some() && claim.instance.is_some();
            // A group that changes its protocol without members counts its generations anew.
            let holds = self.protocols != Protocols::Classic || former.as_ref().is_none_or(is_same);
            world.check("C5", holds, format_args!("one generation has {former:?} and {claim:?}"));
        }
        // A late request can say that a client has given up what the client got afterwards. The protocol cannot tell.
        let shard = self.host.committed();
        let group = shard.group(GROUP).and_then(|group| group.consumer.as_ref());
        let Some(group) = group.filter(|_| !world.has_late_requests) else { return };
        let (claims, mut read) = (self.claims.borrow(), BTreeSet::new());
        // A client that was removed may read on, but can commit nothing.
        let members = claims.iter().filter(|claim| group.members.contains_key(claim.id.as_str()));
        let is_disjoint = members.flat_map(|claim| &claim.owned).all(|partition| read.insert(*partition));
        world.check("C3", is_disjoint, format_args!("two clients read one partition: {claims:?}"));
    }

    fn check_state(&self) {
        let (world, shard) = (&self.world, self.host.committed());
        let Some(stored) = shard.group(GROUP) else { return };
        let Some(group) = &stored.consumer else { return };
        world.check("C9", stored.classic.is_none(), format_args!("the group has two types"));
        let currents = || group.members.values().map(|member| &member.current);
        let epochs_fit = currents().all(|current| current.epoch <= group.head.epoch)
            && (!group.members.is_empty() || group.head.epoch == group.target.epoch);
        world.check("C4", epochs_fit, format_args!("{group:?}"));
        let mut held = BTreeSet::new();
        let mut partitions =
            currents().flat_map(|current| current.assigned.keys().chain(current.revoking.keys()));
        world.check("C3", partitions.all(|partition| held.insert(*partition)), format_args!("{group:?}"));
    }

    /// The application commits some time after it has read the records.
    async fn commit(self: Rc<Self>, claim: Claim) {
        let partition = claim.owned[self.world.between(1, claim.owned.len() as i64) as usize - 1];
        self.world.pause(10_000).await;
        let host = self.host.clone();
        let asked = host.ask(move |shard, soft, at, caller| {
            let (member_epoch, generation) = epochs(shard, &claim.id);
            let forged =
                member_epoch.or(generation).filter(|_| self.world.has(Mutation::CommitEpochIsNotChecked));
            let request = commit_request(partition, 1)
                .with_member_id(claim.id.clone())
                .with_generation_id_or_member_epoch(forged.unwrap_or(claim.epoch));
            let outcome = shard.commit(soft, at, plain(&request), &CONFIG, caller);
            let given = self.given.borrow();
            let mut later = given.range((partition, claim.epoch + 1)..(partition + 1, 0));
            let successor = later.find(|(_, other)| other.id != claim.id);
            // As in Kafka, a member of a consumer group may commit any partition under its present epoch.
            let is_free = member_epoch == Some(claim.epoch) || self.protocols == Protocols::Both;
            let holds = is_free || successor.is_none() || outcome.records.is_empty();
            self.world.check("C6", holds, format_args!("{claim:?} commits after {successor:?}"));
            outcome
        });
        drop(asked.await);
    }
}

/// The member's epoch in a consumer group, and the stored generation of a classic group.
fn epochs(shard: &GroupShard, member: &StrBytes) -> (Option<i32>, Option<i32>) {
    let Some(group) = shard.group(GROUP) else { return (None, None) };
    let member = group.consumer.as_ref().and_then(|group| group.members.get(member.as_str()));
    (member.map(|member| member.current.epoch), group.classic.as_ref().map(|group| group.generation))
}
