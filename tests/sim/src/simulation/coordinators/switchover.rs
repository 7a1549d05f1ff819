//! C21: the drain of an asynchronous switchover, again and again. The copy's half of the operation and the group's
//! coordinator at the copy are real. The source and the rounds are models, and each coordinator can have old metadata.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use broker_groups::group::{GroupShard, answered};
use common::ids::*;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::operations::{Kind, MirrorOperation, Progress, Step};
use common::metadata::record::{ConfigResource, ConfigResourceType, MetadataRecord};
use kagami_mirror::operation::switchover::{Answers, Ends, Half, Memory, Next, Question, Side};
use protocol::mirror::alter_fence::{DescribedFence, FenceAction, TopicStanding};
use protocol::mirror::describe_drain::{KnownCoordinator, PartitionEnd, SwitchoverView};
use protocol::mirror::{CopiedOffsets, DescribeDrainResponse};

use super::Mutation;
use super::host::Host;
use super::offsets::{CONFIG, commit_request, fetch, plain};
use super::world::{Reply, TOPIC, TOPIC_ID, World, reply};

const LONGEST_PAUSE_MS: i64 = 10_000;
/// How far a coordinator can be behind in the metadata, and how long a marker or a round can stall.
const LAG_MS: i64 = 2_000;

#[derive(Default)]
struct Source {
    /// Stage and version.
    fence: Cell<Option<(FenceStage, i64)>>,
    /// Until then the transaction coordinator lets transactions begin.
    hears_fence_ms: Cell<i64>,
    /// Each transaction writes one result, and commits the new log end as the group's offset.
    log_end: Cell<i64>,
    offset: Cell<i64>,
    has_transaction: Cell<bool>,
}

struct Sites {
    world: Rc<World>,
    source: Source,
    /// The group's coordinator at the copy.
    host: Rc<Host<GroupShard>>,
    association: i64,
    /// Committed at the copy. The group's coordinator has not received them yet.
    unheard: RefCell<VecDeque<MetadataRecord>>,
    ticket: Cell<Option<i64>>,
    full_round_began_ms: Cell<Option<i64>>,
}

pub async fn run(world: Rc<World>) {
    world.apply(MetadataRecord::Config {
        resource: ConfigResource { resource_type: ConfigResourceType::Topic, name: TOPIC.into() },
        key: "mirror.name".into(),
        value: Some("m".into()),
    });
    let (source, unheard, ticket, full_round_began_ms) = Default::default();
    let (host, association) = (Host::start(&world, "offsets"), world.image().offset.0);
    let sites = Rc::new(Sites {
        world: world.clone(),
        source,
        host,
        association,
        unheard,
        ticket,
        full_round_began_ms,
    });
    world.spawn(sites.clone().transact());
    world.spawn(sites.clone().deliver_metadata());
    world.spawn(sites.clone().copy_offsets());
    while world.has_faults() {
        world.pause(3_000).await;
        sites.switch_over().await;
    }
    world.heal().await;
    let has_drained = sites.switch_over().await || sites.switch_over().await;
    world.check("progress", has_drained, format_args!("no drain ends after the last fault"));
}

impl Sites {
    /// Usually short.
    async fn stall(&self) {
        self.world.pause(if self.world.fault(300) { LAG_MS } else { 30 }).await;
    }

    fn stage(&self) -> Option<FenceStage> {
        self.source.fence.get().map(|(stage, _)| stage)
    }

    fn set_stage(&self, stage: FenceStage) {
        self.source.fence.set(Some((stage, self.world.unique())));
    }

    async fn transact(self: Rc<Self>) {
        let source = &self.source;
        loop {
            self.world.pause(300).await;
            if self.stage().is_some() && self.world.now_ms() >= source.hears_fence_ms.get() {
                continue;
            }
            source.has_transaction.set(true);
            self.world.pause(30).await;
            while self.stage() == Some(FenceStage::Closed) {
                self.world.sleep(50).await;
            }
            source.log_end.set(source.log_end.get() + 1);
            // The marker for `__consumer_offsets` comes last.
            self.stall().await;
            source.offset.set(source.log_end.get());
            source.has_transaction.set(false);
        }
    }

    async fn deliver_metadata(self: Rc<Self>) {
        loop {
            self.stall().await;
            for record in self.unheard.take() {
                self.host.tell(self.world.apply(record));
            }
        }
    }

    fn metadata_offset(&self) -> i64 {
        self.world.image().offset.0 + self.unheard.borrow().len() as i64
    }

    fn set_ticket(&self, is_set: bool) {
        self.ticket.set(is_set.then(|| self.metadata_offset() + 1));
        let fence = self.ticket.get().map(|ticket| Fence {
            stage: FenceStage::Expected,
            version: MetadataOffset(ticket),
            ticket: None,
            mirror: "m".into(),
            peer_cluster_id: "source".into(),
            peer_name: "source".into(),
            since_ms: 0,
            until_ms: None,
        });
        self.unheard.borrow_mut().push_back(MetadataRecord::Fence { topic_id: TOPIC_ID, fence });
    }

    /// Rounds overlap, because a deposed coordinator of the mirror goes on.
    async fn copy_offsets(self: Rc<Self>) {
        loop {
            self.world.pause(400).await;
            let (this, began_ms) = (self.clone(), self.world.now_ms());
            self.world.spawn(async move {
                if this.round().await.is_ok() {
                    this.full_round_began_ms.set(this.full_round_began_ms.get().max(Some(began_ms)));
                }
            });
        }
    }

    async fn offset_here(&self) -> Reply<i64> {
        let found = self.host.run(|shard, _, at, caller| answered(caller, fetch(shard, at.image, false)));
        Ok(found.await??.committed_offset)
    }

    async fn round(&self) -> Reply<()> {
        let (world, offset, ticket) = (&self.world, self.source.offset.get(), self.ticket.get());
        let metadata_offset =
            if world.has(Mutation::LateRoundPassesTicket) { i64::MAX } else { self.metadata_offset() };
        while ticket > Some(world.image().offset.0) && !world.has(Mutation::LastRoundTrustsOldMetadata) {
            world.sleep(5).await;
        }
        if self.offset_here().await? == offset {
            return Ok(());
        }
        self.stall().await;
        let (mut request, association) = (commit_request(0, offset), self.association);
        request.topics[0].unknown_tagged_fields =
            CopiedOffsets { association, metadata_offset, idle_ms: 0 }.tagged_fields();
        let asked = self
            .host
            .ask(move |shard, soft, at, caller| shard.commit(soft, at, plain(&request), &CONFIG, caller));
        reply(asked.await?.topics[0].partitions[0].error_code)
    }

    /// The copy has no lag.
    fn leader_tells(&self, fence_version: i64) -> DescribeDrainResponse {
        let end = self.source.log_end.get();
        let end = PartitionEnd {
            fence_version,
            log_end_offset: end,
            high_watermark: end,
            last_stable_offset: end,
            is_prepared: true,
            ..Default::default()
        };
        DescribeDrainResponse { partitions: vec![end], ..Default::default() }
    }

    fn source_ends(&self) -> Ends {
        let (world, version) = (&self.world, self.source.fence.get().map_or(-1, |(_, version)| version));
        let answers = !world.fault(200);
        let is_this_broker = answers || world.has(Mutation::DrainIgnoresSilentCoordinator);
        let is_ignored =
            world.has(Mutation::DrainIgnoresLateTransaction) && self.stage() == Some(FenceStage::Closed);
        Ends::from_iter([DescribeDrainResponse {
            has_transactions: answers && self.source.has_transaction.get() && !is_ignored,
            transaction_coordinators: vec![KnownCoordinator { leader_epoch: 0, is_this_broker }],
            ..self.leader_tells(version)
        }])
    }

    /// The source's half. Its change takes effect a little after its question.
    async fn turn_at_source(&self) {
        let has_ended = self.source_ends().transactions_have_ended(&[], 0).is_ok();
        self.world.pause(200).await;
        match self.stage() {
            Some(FenceStage::Closing) if has_ended => self.set_stage(FenceStage::Closed),
            Some(FenceStage::Closed) if !has_ended && self.ticket.get().is_none() => {
                self.set_stage(FenceStage::Closing)
            }
            // The source has not seen the ticket yet, and a coordinator with old metadata has taken over.
            Some(FenceStage::Closed) if self.ticket.get().is_some() && self.world.fault(200) => {
                self.source.hears_fence_ms.set(self.world.now_ms() + self.world.between(0, LAG_MS));
                self.set_stage(FenceStage::Closing)
            }
            _ => {}
        }
    }

    fn view_of_source(&self) -> SwitchoverView {
        let fence = self.source.fence.get().map(|(stage, version)| DescribedFence {
            stage,
            version,
            peer_cluster_id: "copy".into(),
            ..Default::default()
        });
        let topics = vec![TopicStanding { partitions: 1, released: true, fence, ..Default::default() }];
        SwitchoverView { cluster_id: "source".into(), topics, ..Default::default() }
    }

    /// True: the copy has confirmed its ticket.
    fn turn_at_copy(&self, progress: &mut Progress, memory: &mut Memory) -> bool {
        if self.world.has(Mutation::TicketOutlivesReopening) {
            progress.fence_version = self.source.fence.get().map_or(-1, |(_, version)| version);
        }
        let operation =
            &MirrorOperation { kind: Kind::SwitchoverCopy, progress: progress.clone(), ..Default::default() };
        let ticket = self.ticket.get();
        let fence = ticket.map(|version| DescribedFence {
            stage: FenceStage::Expected,
            version,
            ..Default::default()
        });
        let topic =
            TopicStanding { partitions: 1, copied_from: Some("source".into()), fence, ..Default::default() };
        let half = Half {
            operation,
            topics: vec![topic],
            cluster_id: "copy".into(),
            peer_id: "source".into(),
            image: None,
        };
        let (mut answers, now_ms) = (Answers::default(), self.world.now_ms());
        loop {
            match half.next(&answers, memory, now_ms) {
                Next::Ask(Question::Peer) => answers.peer = Some(Ok(self.view_of_source())),
                Next::Ask(Question::Ends(Side::Source)) => answers.source_ends = Some(self.source_ends()),
                Next::Ask(Question::Ends(Side::Copy)) => {
                    answers.copy_ends = Some(Ends::from_iter([self.leader_tells(ticket.unwrap_or(-1))]));
                }
                Next::Ask(Question::Rounds { within_ms }) => {
                    let is_new = self.full_round_began_ms.get() > Some(now_ms - within_ms);
                    answers.rounds = Some(if is_new { Ok(()) } else { Err(String::new()) });
                }
                Next::Ask(Question::Verdict | Question::WayBack) | Next::Wait(_) => return false,
                Next::Propose(proposal) => {
                    if let Some(request) = &proposal.fence {
                        self.set_ticket(request.action == FenceAction::Expect);
                    }
                    *progress = proposal.progress;
                    return progress.step == Step::Confirmed;
                }
            }
        }
    }

    /// Judges the group at the moment of a take-over, and then gives the writes back. False: the pause has ended first.
    async fn switch_over(&self) -> bool {
        let (world, mut memory) = (&self.world, Memory::default());
        let mut progress = Progress { step: Step::Ready, ..Default::default() };
        let (until_ms, mut is_confirmed) = (world.now_ms() + LONGEST_PAUSE_MS, false);
        self.source.hears_fence_ms.set(world.now_ms() + if world.fault(500) { LAG_MS } else { 0 });
        self.set_stage(FenceStage::Closing);
        while !is_confirmed && world.now_ms() < until_ms {
            self.turn_at_source().await;
            is_confirmed = self.turn_at_copy(&mut progress, &mut memory);
        }
        if is_confirmed {
            self.stall().await;
            if let Ok(offset) = self.offset_here().await {
                let results = self.source.log_end.get();
                world.check(
                    "C21",
                    offset == results,
                    format_args!("the group is at {offset}, after {results} results"),
                );
            }
        }
        self.source.fence.set(None);
        self.set_ticket(false);
        is_confirmed
    }
}
