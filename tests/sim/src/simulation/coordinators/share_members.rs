//! The members of a share group and an operator, with the group's coordinator and a share coordinator. Checks C4, C7,
//! and that every partition gets a state and a reader.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::rc::Rc;

use broker_coordinator::share_states::ShareStateError;
use broker_groups::group::GroupShard;
use broker_groups::group::share::{Draft, Report, Work, conclude};
use broker_groups::share::state::StateShard;
use common::ids::TopicIdPartition;
use protocol::ErrorCode;
use protocol::messages::ShareGroupHeartbeatRequest;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::share_group_state::{Read, Summarize};

use super::Mutation;
use super::group_member::client;
use super::host::Host;
use super::offsets::{CONFIG, group_id};
use super::share_records::ask;
use super::world::{GROUP, Reply, TOPIC, TOPIC_ID, UNKNOWN, World};
use kagami_tests::client::{text, topic_name};

const MEMBERS: usize = 3;
/// Longer than a session.
const LONGEST_STALL_MS: i64 = 60_000;

struct Sharing {
    world: Rc<World>,
    groups: Rc<Host<GroupShard>>,
    states: Rc<Host<StateShard>>,
    assigned: RefCell<[Vec<i32>; MEMBERS]>,
    /// The operator has told the members to leave.
    is_closed: Cell<bool>,
}

pub async fn run(world: Rc<World>) {
    let (groups, states) = (Host::start(&world, "groups"), Host::start(&world, "states"));
    let (assigned, is_closed) = Default::default();
    let sharing = Rc::new(Sharing { world: world.clone(), groups, states, assigned, is_closed });
    (0..MEMBERS).for_each(|seat| world.spawn(sharing.clone().take_part(seat)));
    // The first member of an empty group mends missing states. So in some runs the members stay.
    let (members_stay, mut has_deleted) = (world.chance(300), false);
    while world.has_faults() {
        world.pause(8_000).await;
        let kind = if members_stay { world.between(3, 5) } else { world.between(0, 8) };
        has_deleted |= kind == 0 && sharing.is_closed.get();
        // An operator's command may fail.
        let _ = sharing.operate(kind).await;
    }
    world.heal().await;
    // A new group counts its epochs anew, so a late deletion can take its state. The next first member mends that.
    sharing.is_closed.set(has_deleted);
    world.sleep(LONGEST_STALL_MS).await;
    sharing.is_closed.set(false);
    let is_read = || {
        let assigned = sharing.assigned.borrow();
        let read: BTreeSet<_> = assigned.iter().flatten().collect();
        read.len() == world.partitions() as usize && !assigned.iter().any(Vec::is_empty)
    };
    world.expect("progress", "all members read, and all partitions are read", 10_000, is_read).await;
    for partition in 0..world.partitions() {
        let state = ask(&sharing.states, Read { partition, leader_epoch: 0 }).await;
        world.check(
            "C16",
            state.is_ok(),
            format_args!("members read partition {partition}, which has no state"),
        );
    }
    sharing.groups.fail_over();
    let end = sharing.groups.log.borrow().end();
    world.sleep(6_000).await;
    world.check(
        "C7",
        sharing.groups.log.borrow().end() == end,
        format_args!("a group at rest writes records"),
    );
}

impl Sharing {
    async fn step<R: Debug + Send + 'static>(
        &self,
        step: impl FnOnce(&mut Draft<'_, '_>) -> Result<R, ShareStateError>,
    ) -> Reply<R> {
        let done = self
            .groups
            .run(|shard, soft, at, caller| conclude(shard.draft_share(soft, at, GROUP, step), caller));
        done.await?.map_err(|why| why.code)
    }

    async fn take_part(self: Rc<Self>, seat: usize) {
        let (world, mut epoch) = (&self.world, 0);
        loop {
            world.pause(if world.fault(5) { LONGEST_STALL_MS } else { 3_000 }).await;
            let sent = if self.is_closed.get() || world.fault(30) { -1 } else { epoch };
            let request = ShareGroupHeartbeatRequest::default()
                .with_group_id(group_id())
                .with_member_id(text(&format!("m{seat}")))
                .with_member_epoch(sent)
                .with_subscribed_topic_names((sent == 0).then(|| vec![topic_name(TOPIC)]));
            let there = self.clone();
            let answer = world.call(async move || there.hear(&request).await).await;
            let assigned = &mut self.assigned.borrow_mut()[seat];
            match answer {
                _ if sent < 0 => (epoch, *assigned) = (0, Vec::new()),
                Ok((told, partitions)) => {
                    world.check("C4", told >= epoch, format_args!("the epoch {epoch} becomes {told}"));
                    (epoch, *assigned) = (told, partitions.unwrap_or(assigned.clone()));
                }
                Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                    (epoch, *assigned) = (0, Vec::new())
                }
                Err(error) => {
                    world.check("progress", error == UNKNOWN, format_args!("{error:?} ends a consumer"))
                }
            }
        }
    }

    /// Gives the epoch, and the partitions if the answer tells them.
    async fn hear(self: &Rc<Self>, request: &ShareGroupHeartbeatRequest) -> Reply<(i32, Option<Vec<i32>>)> {
        let heard = self.step(|draft| {
            let heard = draft.heartbeat(request, &client(), &CONFIG.share)?;
            if let Ok(group) = draft.describe() {
                let fits =
                    group.members.iter().all(|member| (1..=group.group_epoch).contains(&member.member_epoch));
                self.world.check("C4", fits, format_args!("{group:?}"));
            }
            Ok(heard)
        });
        let (answer, work) = heard.await?;
        if let Some(work) = work {
            let sharing = self.clone();
            // After a failure a later heartbeat gives out the work again.
            self.world.spawn(async move { sharing.work(work).await.unwrap_or_default() });
        }
        let topics = answer.assignment.map(|assignment| assignment.topic_partitions.into_iter());
        Ok((answer.member_epoch, topics.map(|topics| topics.flat_map(|topic| topic.partitions).collect())))
    }

    async fn work(&self, work: Work) -> Reply<()> {
        let (mut answers, mut report) = (Vec::new(), Report::default());
        for (_, question) in &work.delete {
            answers.push((question.partition, ask(&self.states, question.clone()).await));
        }
        for (_, question) in &work.initialize {
            answers.push((question.partition, ask(&self.states, question.clone()).await));
        }
        for (partition, answer) in answers {
            let Err(code) = answer else { continue };
            if !self.world.has(Mutation::FailedStateCountsAsReady) {
                report.failed.insert(TopicIdPartition::new(TOPIC_ID, partition), code.into());
            }
            if code == ErrorCode::FencedStateEpoch {
                let state = ask(&self.states, Summarize { partition, leader_epoch: -1 }).await;
                report.fenced_by = report.fenced_by.max(state.ok().map(|state| state.state_epoch));
            }
        }
        self.step(|draft| {
            draft.worked(&work, &report);
            Ok(())
        })
        .await
    }

    async fn operate(&self, kind: i64) -> Reply<()> {
        match kind {
            0..=2 => {
                self.work(self.step(|draft| draft.delete_offsets(|_| true)).await?).await?;
                if kind == 0 && self.is_closed.get() {
                    self.step(|draft| draft.delete()).await?;
                }
            }
            3 | 4 => {
                let topic = AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic_name(TOPIC))
                    .with_partitions(vec![
                        AlterShareGroupOffsetsRequestPartition::default().with_start_offset(7),
                    ]);
                self.work(self.step(|draft| draft.alter_offsets(&[topic])).await?).await?;
            }
            5 => self.groups.tell(self.world.add_partition()),
            _ => self.is_closed.set(!self.is_closed.get()),
        }
        Ok(())
    }
}
