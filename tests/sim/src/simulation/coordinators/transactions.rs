//! The brokers' side of transactions: a coordinator, two partitions of results, and the shard with the offsets.
//! Checks C12 and C13. `producer.rs` has the clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;

use broker_coordinator::{At, Event, Outcome, ReplayError, Replayed, Shard, StoredRecord};
use broker_groups::group::{GroupShard, end_transaction};
use broker_groups::transaction::steps::{self, Deadline, Given, Step};
use broker_groups::transaction::{
    Ending, Entry, Partitions, Producer, Status, Transaction, TransactionShard, VERSION_2,
};
use broker_replica::permits::{self, Intent, Marker, Permit};
use common::ids::*;
use common::metadata::features::TRANSACTION_FEATURE;
use common::metadata::record::MetadataRecord;
use futures::future::{join, join_all};
use protocol::ErrorCode;
use protocol::messages::TransactionalId;
use protocol::record_batch::EndTxnMarker;

use super::Mutation;
use super::host::{Host, Hosted};
use super::producer::Application;
use super::world::{Reply, TOPIC, World};
use kagami_tests::client::topic_name;

/// The participants 0 and 1 are the partitions of results.
pub const OFFSETS: usize = 2;

/// An ordinary partition has no state beside its log.
#[derive(Clone, Default, PartialEq)]
pub struct Results;

impl Hosted for Results {}

impl Shard for Results {
    type Soft = ();
    type Timer = Infallible;

    fn replay(&mut self, _: &StoredRecord<'_>) -> Result<Replayed, ReplayError> {
        Ok(Replayed::Taken)
    }

    fn event(&self, _: &mut (), _: Event<Infallible>, _: &mut At<'_, Infallible>) -> Outcome {
        Outcome::default()
    }
}

pub struct Brokers {
    pub world: Rc<World>,
    /// The transaction version that the producers speak.
    pub version: i16,
    pub results: [Rc<Host<Results>>; 2],
    pub offsets: Rc<Host<GroupShard>>,
    coordinator: Rc<Host<TransactionShard>>,
    /// By the offset of its record: each decision for which markers have left.
    decisions: RefCell<BTreeMap<Offset, Arc<Entry>>>,
}

fn id() -> TransactionalId {
    TransactionalId("pay".into())
}

pub fn partitions(participant: usize) -> Partitions {
    Partitions::from([(topic_name(TOPIC), participant as i32)])
}

fn in_log(producer: Producer) -> permits::Producer {
    permits::Producer { id: ProducerId(producer.id), epoch: ProducerEpoch(producer.epoch) }
}

pub async fn run(world: Rc<World>) {
    let version = world.between(1, 2) as i16;
    world.note(format_args!("the producers speak version {version}"));
    let level = world.between(version.into(), 2) as i16;
    world.apply(MetadataRecord::FeatureLevel { name: TRANSACTION_FEATURE.to_owned(), level });
    let brokers = Rc::new(Brokers {
        world: world.clone(),
        version,
        results: ["results-0", "results-1"].map(|name| Host::start(&world, name)),
        offsets: Host::start(&world, "offsets"),
        coordinator: Host::start(&world, "transactions"),
        decisions: RefCell::default(),
    });
    world.spawn(brokers.clone().finish());
    world.spawn(brokers.clone().enforce_deadlines());
    let application = Application::new(&brokers);
    join(application.work(0, 300), application.work(1, 60_000)).await;
    world.heal().await;
    world.expect("C13", "all transactions have ended", 1_000, || brokers.is_at_rest()).await;
    application.conclude().await;
}

impl Brokers {
    /// A request to the coordinator.
    pub async fn step<R: Debug + Send + 'static>(
        &self,
        step: impl Fn(Option<&Transaction>, Given) -> Step<R> + 'static,
    ) -> Reply<R> {
        let world = self.world.clone();
        let asked = self
            .coordinator
            .ask(move |shard, _, at, caller| shard.step(&id(), Some(world.unique()), at, caller, &step));
        asked.await?.map_err(|error| error.code())
    }

    /// What the leader of a participant does before a write.
    pub async fn permit(&self, participant: usize, producer: Producer) -> Reply<Permit> {
        let has_own_epoch = self.version == VERSION_2;
        let intent = Intent { producer: in_log(producer), sequence: None, has_own_epoch };
        let permit = match self.results.get(participant) {
            Some(host) => host.permit(intent)?,
            None => self.offsets.permit(intent)?,
        };
        if !permit.opens_transaction() || self.world.has(Mutation::WriteIsNotVerified) && !has_own_epoch {
            return Ok(permit);
        }
        let asked = partitions(participant);
        if has_own_epoch {
            self.step(move |known, given| steps::add(known, producer, &asked, VERSION_2, given)).await?;
        } else if !self.step(move |known, _| steps::verify(known, producer, &asked)).await?.is_empty() {
            return Err(ErrorCode::TransactionAbortable);
        }
        if self.world.fault(100) {
            // A marker may overtake the write.
            self.world.pause(2_000).await;
        }
        Ok(permit)
    }

    /// By participant.
    fn open_transactions(&self) -> [Vec<ProducerId>; 3] {
        [
            self.results[0].open_transactions(),
            self.results[1].open_transactions(),
            self.offsets.open_transactions(),
        ]
    }

    pub fn is_at_rest(&self) -> bool {
        let has_ended = |known: &Transaction| matches!(known.status, Status::Empty | Status::Complete(_));
        self.coordinator.committed().get(&id()).is_none_or(has_ended)
            && self.open_transactions().iter().all(Vec::is_empty)
    }

    fn check_open_transactions(&self) {
        let shard = self.coordinator.committed();
        let known = shard.get(&id());
        for (participant, producers) in self.open_transactions().into_iter().enumerate() {
            for open in producers {
                let is_known = known.is_some_and(|known| {
                    known.producer.id == open.0
                        && known.partitions.iter().any(|(_, at)| *at == participant as i32)
                });
                self.world.check(
                    "C13",
                    is_known,
                    format_args!("{open:?} is open in {participant}, with {known:?}"),
                );
            }
        }
    }

    async fn enforce_deadlines(self: Rc<Self>) {
        while !self.world.has(Mutation::TransactionsNeverTimeOut) {
            for deadline in [Deadline::Timeout, Deadline::Expiry { after_ms: 20_000 }] {
                self.world.pause(2_000).await;
                let enforced = self.coordinator.run(|shard, _, at, caller| {
                    shard.step(&id(), None, at, caller, |known, given| deadline.enforce(known, given))
                });
                // The next round tries again.
                drop(enforced.await);
            }
        }
    }

    /// Each leader of the coordinator takes up each decision once.
    async fn finish(self: Rc<Self>) {
        let Brokers { world, coordinator, .. } = &*self;
        let (mut epoch, mut from) = (0, Offset(0));
        loop {
            world.pause(150).await;
            self.check_open_transactions();
            if epoch != coordinator.epoch.get() && !world.has(Mutation::LoadForgetsDecisions) {
                from = Offset(0);
            }
            epoch = coordinator.epoch.get();
            let is_early = world.has(Mutation::MarkerLeavesEarly);
            let shard = if is_early { Arc::new(coordinator.appended()) } else { coordinator.committed() };
            for entry in shard.prepared_from(from) {
                from = entry.offset.plus(1);
                world.spawn(self.clone().complete(entry.clone(), epoch));
            }
        }
    }

    async fn complete(self: Rc<Self>, entry: Arc<Entry>, epoch: i32) {
        let (world, decided) = (&self.world, &entry.transaction);
        let former = self.decisions.borrow_mut().insert(entry.offset, entry.clone());
        let stays = former.as_ref().is_none_or(|former| former.transaction.status == decided.status);
        world.check("C12", stays, format_args!("{former:?} has become {decided:?}"));
        let marker = Marker {
            producer: in_log(decided.producer),
            end: EndTxnMarker {
                committed: decided.status == Status::Prepare(Ending::Commit),
                coordinator_epoch: if world.has(Mutation::DeposedCoordinatorMarks) { 0 } else { epoch },
            },
            raises_epoch: decided.version >= VERSION_2 && !world.has(Mutation::LateMarkerIsTaken),
        };
        if world.fault(100) {
            // The coordinator loses its partition just now. Chance alone seldom hits this moment.
            self.coordinator.fail_over();
            world.pause(if world.chance(500) { 3_000 } else { 1 }).await;
        }
        join_all(decided.partitions.iter().map(|(_, index)| self.mark(*index as usize, marker, epoch))).await;
        while self.coordinator.epoch.get() == epoch
            && self.coordinator.run(|shard, _, at, caller| shard.complete(&entry, at, caller)).await.is_err()
        {
            world.pause(500).await;
        }
    }

    /// A coordinator hears late that it was replaced, so its last attempt may come after its successor's marker.
    async fn mark(&self, participant: usize, marker: Marker, epoch: i32) {
        loop {
            let written = match self.results.get(participant) {
                Some(host) => host.ask(move |_, _, _, caller| end_transaction(marker, caller)).await,
                None => self.offsets.ask(move |_, _, _, caller| end_transaction(marker, caller)).await,
            };
            if written.is_ok()
                || self.coordinator.epoch.get() != epoch
                || self.world.has(Mutation::MarkerIsSentOnce)
            {
                return;
            }
            self.world.pause(if self.world.fault(200) { 6_000 } else { 300 }).await;
        }
    }
}
