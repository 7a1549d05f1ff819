//! Tasks in one thread, a clock that moves when no task can go on, a network with faults, and the metadata.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use common::ids::*;
use common::metadata::record::{LeaderRecoveryState, MetadataRecord, PartitionRegistration};
use common::metadata::{MetadataBatch, MetadataDelta, MetadataImage};
use futures::StreamExt as _;
use futures::channel::oneshot;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use protocol::ErrorCode;
use uuid::Uuid;

use super::Mutation;
use crate::simulation::Outcome;
use crate::simulation::random::Random;
use crate::simulation::world::Violation;

pub const GROUP: &str = "g";
pub const TOPIC: &str = "t";
pub const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(77));
pub const BROKER: BrokerId = BrokerId(1);
/// The caller does not know what has become of its request.
pub const UNKNOWN: ErrorCode = ErrorCode::CoordinatorNotAvailable;
pub const LONGEST_DELAY_MS: i64 = 8_000;
const FAULTS_MS: i64 = 120_000;
/// After the faults, for each condition that has to come true.
const PATIENCE_MS: i64 = 300_000;
const LONGEST_RUN_MS: i64 = 3_600_000;

pub type Reply<R> = Result<R, ErrorCode>;

pub fn reply(code: i16) -> Reply<()> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code).expect("a known error")) }
}

pub struct World {
    /// A request may arrive twice, or after its sender has given up. Otherwise messages are only slow or lost.
    pub has_late_requests: bool,
    /// In thousandths, for each kind of fault of a message.
    message_faults: u32,
    mutation: Option<Mutation>,
    is_traced: bool,
    random: RefCell<Random>,
    numbers: Cell<i64>,
    /// By time, and then in the order of their calls.
    sleepers: RefCell<BTreeMap<(i64, i64), oneshot::Sender<()>>>,
    spawned: RefCell<Vec<LocalBoxFuture<'static, ()>>>,
    image: RefCell<Arc<MetadataImage>>,
    outcome: RefCell<Outcome>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// The topic has one partition.
    pub fn new(seed: u64, mutation: Option<Mutation>, is_traced: bool) -> Rc<World> {
        let mut random = Random::new(seed);
        let world = World {
            has_late_requests: random.chance(500),
            message_faults: random.between(5, 70) as u32,
            mutation,
            is_traced,
            random: RefCell::new(random),
            numbers: Cell::default(),
            sleepers: RefCell::default(),
            spawned: RefCell::default(),
            image: RefCell::default(),
            outcome: RefCell::new(Outcome {
                seed,
                steps: 0,
                simulated_ms: 0,
                violation: None,
                trace: Vec::new(),
            }),
        };
        world.apply(MetadataRecord::Topic { topic_id: TOPIC_ID, name: TOPIC.into() });
        world.add_partition();
        Rc::new(world)
    }

    /// Ends with `main`, or with the first violation.
    pub fn run(&self, main: LocalBoxFuture<'static, ()>) -> Outcome {
        let ended = catch_unwind(AssertUnwindSafe(|| self.run_tasks(main)));
        self.check("panic", ended.is_ok(), format_args!("the message stands above"));
        // Tasks hold the world.
        self.spawned.take();
        self.outcome.borrow().clone()
    }

    fn run_tasks(&self, main: LocalBoxFuture<'static, ()>) {
        let is_over = Cell::new(false);
        let mut tasks: FuturesUnordered<LocalBoxFuture<'_, ()>> = FuturesUnordered::new();
        tasks.push(Box::pin(async {
            main.await;
            is_over.set(true);
        }));
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(woken.clone());
        while !is_over.get() && self.outcome.borrow().violation.is_none() {
            self.spawned.take().into_iter().for_each(|task| tasks.push(task));
            woken.0.store(false, Ordering::Relaxed);
            let polled = tasks.poll_next_unpin(&mut Context::from_waker(&waker));
            if polled != Poll::Pending || woken.0.load(Ordering::Relaxed) || !self.spawned.borrow().is_empty()
            {
                continue;
            }
            let next = self.sleepers.borrow_mut().pop_first();
            let Some(((at_ms, _), sleeper)) = next.filter(|_| self.now_ms() < LONGEST_RUN_MS) else {
                return self.check("C8", false, format_args!("a client waits for ever"));
            };
            let mut outcome = self.outcome.borrow_mut();
            (outcome.simulated_ms, outcome.steps) = (at_ms, outcome.steps + 1);
            // The sleeper may have been dropped.
            let _ = sleeper.send(());
        }
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.spawned.borrow_mut().push(Box::pin(task));
    }

    pub fn now_ms(&self) -> i64 {
        self.outcome.borrow().simulated_ms
    }

    pub async fn sleep(&self, duration_ms: i64) {
        let (sleeper, woken) = oneshot::channel();
        self.sleepers.borrow_mut().insert((self.now_ms() + duration_ms, self.unique()), sleeper);
        woken.await.expect("the world outlives its tasks");
    }

    pub async fn pause(&self, longest_ms: i64) {
        self.sleep(self.between(1, longest_ms)).await;
    }

    pub fn has_faults(&self) -> bool {
        self.now_ms() < FAULTS_MS
    }

    /// Waits until the last late request has arrived.
    pub async fn heal(&self) {
        self.sleep((FAULTS_MS + 2 * LONGEST_DELAY_MS - self.now_ms()).max(0)).await;
    }

    /// The condition has to come true, and to stay true for `lasting_ms`.
    pub async fn expect(&self, rule: &'static str, what: &str, lasting_ms: i64, is_so: impl Fn() -> bool) {
        let (begin_ms, mut since_ms) = (self.now_ms(), self.now_ms());
        while self.now_ms() < begin_ms + PATIENCE_MS {
            if !is_so() {
                since_ms = self.now_ms();
            } else if self.now_ms() - since_ms >= lasting_ms {
                return;
            }
            self.sleep(250).await;
        }
        self.check(rule, false, format_args!("not true long after the last fault: {what}"));
    }

    /// Each number is higher than the numbers before.
    pub fn unique(&self) -> i64 {
        self.numbers.replace(self.numbers.get() + 1)
    }

    pub fn between(&self, low: i64, high: i64) -> i64 {
        self.random.borrow_mut().between(low, high)
    }

    pub fn chance(&self, thousandths: u32) -> bool {
        self.random.borrow_mut().chance(thousandths)
    }

    pub fn fault(&self, thousandths: u32) -> bool {
        self.has_faults() && self.chance(thousandths)
    }

    pub fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn note(&self, line: Arguments<'_>) {
        if self.is_traced {
            let line = format!("{:>7} {line}", self.now_ms());
            self.outcome.borrow_mut().trace.push(line);
        }
    }

    pub fn check(&self, rule: &'static str, holds: bool, detail: Arguments<'_>) {
        if !holds && self.mutation.is_none_or(|mutation| mutation.invariant() == rule) {
            self.outcome.borrow_mut().violation.get_or_insert(Violation { rule, detail: detail.to_string() });
        }
    }

    /// A request over the network. `serve` runs at the receiver: never, once or twice.
    pub async fn call<R: 'static>(self: &Rc<Self>, serve: impl AsyncFn() -> Reply<R> + 'static) -> Reply<R> {
        let serve = Rc::new(serve);
        if self.has_late_requests && self.fault(self.message_faults) {
            let (world, serve) = (self.clone(), serve.clone());
            self.spawn(async move {
                world.sleep(world.long_delay_ms()).await;
                world.note(format_args!("a late request arrives"));
                drop((*serve)().await);
            });
            if self.chance(500) {
                return Err(UNKNOWN);
            }
        }
        self.travel().await?;
        let answer = (*serve)().await;
        self.travel().await?;
        answer
    }

    async fn travel(&self) -> Reply<()> {
        self.pause(if self.fault(self.message_faults) { self.long_delay_ms() } else { 5 }).await;
        if self.fault(self.message_faults) { Err(UNKNOWN) } else { Ok(()) }
    }

    fn long_delay_ms(&self) -> i64 {
        self.between(1, LONGEST_DELAY_MS >> self.between(0, 4))
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.borrow().clone()
    }

    pub fn apply(&self, record: MetadataRecord) -> MetadataDelta {
        self.note(format_args!("{record:?}"));
        let (mut shared, mut delta) = (self.image.borrow_mut(), MetadataDelta::default());
        let image = Arc::make_mut(&mut *shared);
        let (term, offset, records) = (image.term, image.offset.next(), vec![record]);
        let batch = MetadataBatch { term, offset, predecessor_term: term, timestamp_ms: 0, records };
        image.apply(&batch, &mut delta).expect("a record that fits the image");
        delta
    }

    pub fn partitions(&self) -> i32 {
        self.image().topic(TOPIC).map_or(0, |topic| topic.partitions.len() as i32)
    }

    /// Of partition 0.
    pub fn leader_epoch(&self) -> i32 {
        self.image().topic(TOPIC).expect("the topic").partitions[0].registration.leader_epoch.0
    }

    pub fn add_partition(&self) -> MetadataDelta {
        let registration = PartitionRegistration {
            leader: Some(BROKER),
            leader_epoch: LeaderEpoch(0),
            leader_recovery_state: LeaderRecoveryState::Recovered,
            partition_epoch: PartitionEpoch(0),
            replicas: vec![BROKER],
            isr: vec![BROKER],
            directories: vec![DirectoryId::ZERO],
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
        };
        self.apply(MetadataRecord::Partition {
            topic_id: TOPIC_ID,
            partition: self.partitions(),
            registration,
        })
    }
}
