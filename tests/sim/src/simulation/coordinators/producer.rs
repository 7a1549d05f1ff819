//! C11, C12, C14 and C15: two instances of a read-process-write application fight over one transactional id. Each
//! transaction writes the result of one input to both partitions, and commits the offset behind that input.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use broker_coordinator::CoordinatorRecord;
use broker_groups::group::{Commit, answered};
use broker_groups::transaction::steps::{self, Change};
use broker_groups::transaction::{Ending, Producer, VERSION_2};
use broker_replica::permits::TransactionStep;
use bytes::{Buf as _, Bytes};
use futures::future::join_all;
use protocol::ErrorCode;

use super::Mutation;
use super::offsets::{CONFIG, commit_request, fetch, plain};
use super::transactions::{Brokers, OFFSETS, partitions};
use super::world::{Reply, UNKNOWN, World, reply};

const TIMEOUT_MS: i32 = 10_000;
const ATTEMPTS: usize = 30;

/// One transaction as its client knows the transaction.
#[derive(Debug)]
struct Attempt {
    input: i64,
    asks_commit: bool,
    is_confirmed: bool,
}

pub struct Application {
    world: Rc<World>,
    brokers: Rc<Brokers>,
    owners: RefCell<BTreeMap<Producer, usize>>,
    attempts: RefCell<Vec<Attempt>>,
    /// The offset of the newest confirmed commit.
    confirmed: Cell<i64>,
}

impl Application {
    pub fn new(brokers: &Rc<Brokers>) -> Application {
        let (owners, attempts, confirmed) = Default::default();
        Application { world: brokers.world.clone(), brokers: brokers.clone(), owners, attempts, confirmed }
    }

    /// In version 1 a late request can slip into the next transaction, here as in Kafka. Only C11 and C13 hold then.
    fn is_atomic(&self) -> bool {
        self.brokers.version == VERSION_2 || !self.world.has_late_requests
    }

    pub async fn work(&self, instance: usize, longest_rest_ms: i64) {
        let (world, mut held) = (&self.world, None);
        loop {
            world.pause(longest_rest_ms).await;
            if !world.has_faults() {
                return;
            }
            held = self.init(instance, held.filter(|_| world.chance(700))).await.ok();
            while let Some(producer) = held.filter(|_| world.has_faults()) {
                let Ok(next) = self.transact(instance, producer).await else { break };
                held = Some(next);
            }
        }
    }

    async fn retried<R>(&self, request: impl AsyncFn() -> Reply<R>) -> Reply<R> {
        for _ in 0..ATTEMPTS {
            match request().await {
                Err(UNKNOWN) if self.world.fault(150) => break,
                Err(UNKNOWN | ErrorCode::ConcurrentTransactions | ErrorCode::UnstableOffsetCommit) => {
                    self.world.pause(400).await;
                }
                answer => return answer,
            }
        }
        Err(UNKNOWN)
    }

    async fn init(&self, instance: usize, held: Option<Producer>) -> Reply<Producer> {
        let first_epoch = Producer::LAST_EPOCH - self.world.between(0, 12) as i16;
        let forgets = self.world.has(Mutation::NewEpochIsNotStored);
        let request = async || {
            let asked = self.brokers.step(move |known, given| {
                Ok(match steps::init(known, held, TIMEOUT_MS, given)? {
                    // A new id begins near its last epoch, so that most runs use the epochs up.
                    (Change::Store(mut first), _) if known.is_none() => {
                        first.producer.epoch = first_epoch;
                        (Change::Store(first.clone()), Some(first.producer))
                    }
                    (_, Some(producer)) if forgets => (Change::Keep, Some(producer)),
                    step => step,
                })
            });
            asked.await?.ok_or(ErrorCode::ConcurrentTransactions)
        };
        Ok(self.own(instance, held, self.retried(request).await?))
    }

    fn own(&self, instance: usize, held: Option<Producer>, next: Producer) -> Producer {
        let owner = *self.owners.borrow_mut().entry(next).or_insert(instance);
        let holds =
            owner == instance && held <= Some(next) && (0..=Producer::LAST_EPOCH).contains(&next.epoch);
        self.world.check("C11", holds, format_args!("{instance} had {held:?}, and gets {next:?} of {owner}"));
        next
    }

    async fn next_input(&self) -> Reply<i64> {
        let (least, is_stable) = (self.confirmed.get(), !self.world.has(Mutation::FetchIgnoresPending));
        let offsets = &self.brokers.offsets;
        let found =
            offsets.ask(move |shard, _, at, caller| answered(caller, fetch(shard, at.image, is_stable)));
        let offset = found.await??.committed_offset.max(0);
        let was_asked =
            self.attempts.borrow().iter().rev().any(|it| it.asks_commit && it.input + 1 == offset);
        let holds = !self.is_atomic() || offset >= least && (offset == 0 || was_asked);
        self.world.check("C14", holds, format_args!("the offset is {offset}, and {least} was confirmed"));
        Ok(offset)
    }

    async fn transact(&self, instance: usize, producer: Producer) -> Reply<Producer> {
        let world = &self.world;
        let is_disturbed = world.has_faults();
        let input = self.retried(async || self.next_input().await).await?;
        let number = self.attempts.borrow().len();
        self.attempts.borrow_mut().push(Attempt { input, asks_commit: false, is_confirmed: false });
        world.note(format_args!("{producer:?} begins attempt {number} for input {input}"));
        let writes =
            (0..=OFFSETS).map(|at| self.retried(async move || self.write(at, producer, number, input).await));
        let is_written = join_all(writes).await.iter().all(Result::is_ok);
        if world.fault(30) || is_disturbed && !world.has_faults() {
            // The process dies with an open transaction.
            world.pause(15_000).await;
            return Err(UNKNOWN);
        }
        let asks_commit = is_written && !world.fault(300);
        self.attempts.borrow_mut()[number].asks_commit = asks_commit;
        let ending = if asks_commit { Ending::Commit } else { Ending::Abort };
        let version = if world.has(Mutation::EndKeepsEpoch) { 1 } else { self.brokers.version };
        let request = async || {
            self.brokers.step(move |known, given| steps::end(known, producer, ending, version, given)).await
        };
        let next = self.retried(request).await?;
        if asks_commit {
            self.attempts.borrow_mut()[number].is_confirmed = true;
            self.confirmed.set(self.confirmed.get().max(input + 1));
        }
        Ok(self.own(instance, Some(producer), next))
    }

    async fn write(&self, participant: usize, producer: Producer, attempt: usize, input: i64) -> Reply<()> {
        let brokers = self.brokers.clone();
        if brokers.version < VERSION_2 {
            brokers
                .step(move |known, given| steps::add(known, producer, &partitions(participant), 1, given))
                .await?;
        }
        let serve = async move || {
            let permit = brokers.permit(participant, producer).await?;
            if let Some(host) = brokers.results.get(participant) {
                let key = Bytes::copy_from_slice(&(attempt as u64).to_be_bytes());
                let appended = host.run(|_, _, _, caller| {
                    let mut outcome = answered(caller, ());
                    outcome.records.push(CoordinatorRecord { key, value: Some(Bytes::new()) });
                    outcome.transaction = Some(TransactionStep::Write(permit));
                    outcome
                });
                return appended.await;
            }
            let request = commit_request(0, input + 1);
            let permit = (!brokers.world.has(Mutation::OffsetsCountAtOnce)).then_some(permit);
            let commit = Commit { permit, ..plain(&request) };
            let answer = brokers
                .offsets
                .run(|shard, soft, at, caller| shard.commit(soft, at, commit, &CONFIG, caller));
            reply(answer.await?.topics[0].partitions[0].error_code)
        };
        if self.world.has_late_requests && self.world.fault(40) {
            // The client aborts while its write is on the way.
            let world = self.world.clone();
            self.world.spawn(async move { world.call(serve).await.unwrap_or_default() });
            return Err(ErrorCode::RequestTimedOut);
        }
        self.world.call(serve).await
    }

    /// After the faults a new instance must be able to commit. Then a reader looks at what is committed.
    pub async fn conclude(&self) {
        let world = &self.world;
        let last = async { self.transact(2, self.init(2, None).await?).await }.await;
        world.check("progress", last.is_ok(), format_args!("the last transaction fails: {last:?}"));
        world.expect("C13", "the last transaction has ended", 0, || self.brokers.is_at_rest()).await;
        let next_input = self.next_input().await;
        if !self.is_atomic() {
            return;
        }
        // A set, because a real partition drops a repeated write by its sequence number.
        let [first, second] = self.brokers.results.each_ref().map(|host| {
            let log = host.log.borrow();
            let visible = (0..log.end()).filter(|offset| log.counts(*offset) == Some(true));
            visible.map(|offset| log.0[offset].record.key.clone().get_u64() as usize).collect::<BTreeSet<_>>()
        });
        let attempts = self.attempts.borrow();
        for (number, attempt) in attempts.iter().enumerate() {
            let seen = [first.contains(&number), second.contains(&number)];
            let holds = seen == [attempt.asks_commit; 2] || seen == [attempt.is_confirmed; 2];
            world.check("C12", holds, format_args!("attempt {number}, {attempt:?}, is visible: {seen:?}"));
        }
        let inputs: Vec<i64> = first.iter().map(|number| attempts[*number].input).collect();
        let is_exact = next_input.is_ok_and(|next| inputs.iter().copied().eq(0..next));
        world.check(
            "C15",
            is_exact,
            format_args!("the offset is {next_input:?}, with results of {inputs:?}"),
        );
    }
}
