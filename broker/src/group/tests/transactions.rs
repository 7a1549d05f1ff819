//! Offsets that producers commit in transactions.

use bytes::Bytes;
use common::ids::*;
use proptest::prelude::*;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use protocol::record_batch::{EndTxnMarker, batches, read_end_txn_marker};

use super::offsets::{RETENTION_MS, commit, of_member};
use super::*;
use crate::coordinator::testing::topic_id;
use crate::group::offsets::{Commit, tombstone};
use crate::group::pending::end_transaction;
use crate::group::service::answered;
use crate::replica::permits::{Intent, Marker, Permits, Producer};

const UNSTABLE: Result<i64, ErrorCode> = Err(ErrorCode::UnstableOffsetCommit);

fn producer(id: i64) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(0) }
}

/// The methods that send leave the append to the caller.
impl Coordinator {
    fn send_offsets(
        &mut self,
        id: Option<i64>,
        request: &OffsetCommitRequest,
    ) -> Answered<OffsetCommitResponse> {
        let intent = id.map(|id| Intent { producer: producer(id), sequence: None, has_own_epoch: false });
        let permit = intent.map(|intent| Permits::default().give(intent, None, LeaderEpoch(0)).unwrap());
        self.leader.run(|shard, soft, at, caller| {
            shard.commit(soft, at, Commit { request, version: 3, permit }, &self.config, caller)
        })
    }

    fn commit_in(&mut self, id: i64, request: OffsetCommitRequest) -> ErrorCode {
        let mut answered = self.send_offsets(Some(id), &request);
        self.settle();
        error(now(&mut answered).topics[0].partitions[0].error_code)
    }

    fn send_marker(&mut self, id: i64, committed: bool) -> Answered<()> {
        let end = EndTxnMarker { committed, coordinator_epoch: 0 };
        let marker = Marker { producer: producer(id), end, raises_epoch: false };
        self.leader.run(|_, _, _, caller| end_transaction(marker, caller))
    }

    fn end_of(&mut self, id: i64, committed: bool) {
        let mut answered = self.send_marker(id, committed);
        assert!(waits(&mut answered), "the marker is not replicated yet");
        self.settle();
        now(&mut answered);
    }

    fn send_fetch(&mut self, require_stable: bool) -> Answered<Result<i64, ErrorCode>> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(TopicName("t".into()))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_topics(Some(vec![topic]));
        self.leader.run(|shard, _, at, caller| {
            let found = shard.fetch(at.image, &request, require_stable).topics.remove(0).partitions.remove(0);
            let why = error(found.error_code);
            answered(caller, if why.is_none() { Ok(found.committed_offset) } else { Err(why) })
        })
    }

    fn fetched(&mut self, require_stable: bool) -> Result<i64, ErrorCode> {
        let mut answered = self.send_fetch(require_stable);
        self.settle();
        now(&mut answered)
    }
}

#[test]
fn case_50_a_producer_commits_under_the_generation_of_its_consumer() {
    let mut coordinator = Coordinator::new();
    let member = coordinator.stable(vec![joining("")]).remove(0);
    let under = |generation| of_member(commit("t", 1, 5), &member.member_id, generation);
    let records = coordinator.leader.log.len();
    assert_eq!(coordinator.commit_in(1, under(member.generation_id - 1)), ErrorCode::IllegalGeneration);
    assert_eq!((coordinator.leader.log.len(), coordinator.fetched(true)), (records, Ok(-1)));
    assert_eq!(coordinator.commit_in(1, under(member.generation_id)), ErrorCode::None);
    assert_eq!(
        coordinator.commit_in(2, commit("t", 1, 5)),
        ErrorCode::None,
        "a producer that names no member"
    );
}

#[test]
fn case_51_an_offset_is_unstable_until_its_transaction_ends() {
    for (committed, afterwards) in [(true, 9), (false, 5)] {
        let mut coordinator = Coordinator::new();
        coordinator.commit(commit("t", 1, 5));
        coordinator.commit_in(2, commit("other", 2, 7));
        assert_eq!(coordinator.fetched(true), Ok(5), "the transaction is about another partition");
        coordinator.commit_in(1, commit("t", 1, 9));
        assert_eq!((coordinator.fetched(true), coordinator.fetched(false)), (UNSTABLE, Ok(5)));
        coordinator.end_of(1, committed);
        assert_eq!(coordinator.fetched(true), Ok(afterwards));
    }
}

#[test]
fn an_open_transaction_keeps_its_group_from_expiring() {
    let mut coordinator = Coordinator::new();
    coordinator.commit(commit("t", 1, 5));
    coordinator.leader.wait_ms(RETENTION_MS);
    coordinator.commit_in(1, commit("t", 1, 9));
    coordinator.expire();
    coordinator.end_of(1, true);
    assert_eq!(coordinator.fetched(true), Ok(9));
}

fn forget_topic(coordinator: &mut Coordinator) {
    let _no_answer: Answered<()> =
        coordinator.leader.run(|shard, _, at, _| shard.forget_topic(at, &"t".into(), topic_id(1)));
}

#[test]
fn deletions_take_the_offsets_of_open_transactions_too() {
    let deletions: [fn(&mut Coordinator); 3] = [
        forget_topic,
        |coordinator| assert_eq!(coordinator.delete_offset("t").1, Some(ErrorCode::None)),
        |coordinator| {
            let group = GroupId(GROUP.into());
            drop(coordinator.leader.run(|shard, soft, _, caller| shard.delete(soft, &group, caller)));
        },
    ];
    for delete in deletions {
        let mut coordinator = Coordinator::new();
        coordinator.commit_in(1, commit("t", 1, 9));
        delete(&mut coordinator);
        assert_eq!(coordinator.fetched(true), Ok(-1));
        coordinator.end_of(1, true);
        assert_eq!(coordinator.fetched(true), Ok(-1));
    }
}

#[test]
fn a_deleted_topic_does_not_take_the_pending_offset_of_its_successor() {
    let mut coordinator = Coordinator::new();
    coordinator.commit(commit("t", 1, 5));
    coordinator.commit_in(1, commit("t", 2, 9));
    forget_topic(&mut coordinator);
    coordinator.end_of(1, true);
    assert_eq!(coordinator.fetched(true), Ok(9));
}

/// One record of the log, for the one partition that the simulation commits.
#[derive(Clone, Copy, Debug)]
enum Write {
    Offset { producer: Option<i64>, offset: i64 },
    Tombstone,
    Marker { producer: i64, committed: bool },
}

/// What OffsetFetch must answer after these records.
fn expected(history: &[Write], require_stable: bool) -> Result<i64, ErrorCode> {
    let mut visible = None;
    for (place, write) in history.iter().enumerate().rev() {
        let (producer, offset) = match *write {
            Write::Offset { producer, offset } => (producer, offset),
            Write::Tombstone => break,
            Write::Marker { .. } => continue,
        };
        let end = history[place..].iter().find_map(|later| match *later {
            Write::Marker { producer: other, committed } if Some(other) == producer => Some(committed),
            _ => None,
        });
        match (producer, end) {
            (None, _) | (_, Some(true)) => visible = visible.or(Some(offset)),
            (_, None) if require_stable => return UNSTABLE,
            _ => {}
        }
    }
    Ok(visible.unwrap_or(-1))
}

/// As the cleaner: below the first open transaction only the markers stay, and the last batch that counts.
fn compacted(log: &[Bytes]) -> Vec<Bytes> {
    let all: Vec<_> = log.iter().map(|bytes| batches(bytes).next().unwrap().unwrap()).collect();
    let counts = |place: usize| {
        let header = &all[place].header;
        if header.is_control() || !header.is_transactional() {
            return Some(!header.is_control());
        }
        let mut markers = all[place..].iter().filter(|later| later.header.is_control());
        let marker = markers.find(|marker| marker.header.producer_id == header.producer_id)?;
        Some(read_end_txn_marker(marker).unwrap().unwrap().committed)
    };
    let stable = (0..all.len()).find(|place| counts(*place).is_none()).unwrap_or(all.len());
    let last = (0..stable).rfind(|place| counts(*place) == Some(true));
    let stays = |place: &usize| *place >= stable || Some(*place) == last || all[*place].header.is_control();
    (0..all.len()).filter(stays).map(|place| log[place].clone()).collect()
}

#[derive(Clone, Debug)]
enum Step {
    /// Markers come at any time, so also twice, late, or without a transaction.
    Send(Write),
    Fetch {
        require_stable: bool,
    },
    Replicate(usize),
    Refuse(bool),
    FailOver {
        compacts: bool,
        skew_ms: i64,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let offsets = (proptest::option::weighted(0.7, 0..3_i64), 0..1_000_000_i64);
    let markers = (0..3_i64, any::<bool>());
    let leaders = (any::<bool>(), -500_000..500_000_i64);
    let step = prop_oneof![
        8 => offsets.prop_map(|(producer, offset)| Step::Send(Write::Offset { producer, offset })),
        8 => markers.prop_map(|(producer, committed)| Step::Send(Write::Marker { producer, committed })),
        1 => Just(Step::Send(Write::Tombstone)),
        8 => any::<bool>().prop_map(|require_stable| Step::Fetch { require_stable }),
        6 => (1..6_usize).prop_map(Step::Replicate),
        2 => proptest::bool::weighted(0.3).prop_map(Step::Refuse),
        2 => leaders.prop_map(|(compacts, skew_ms)| Step::FailOver { compacts, skew_ms }),
    ];
    proptest::collection::vec(step, 1..120)
}

struct Simulation {
    coordinator: Coordinator,
    /// All records that the log has taken or will take, without compaction.
    history: Vec<Write>,
    /// Answers that may leave only when the history is safe up to this length.
    waiting: Vec<(usize, Answered<()>)>,
    /// The part of the history that clients have heard of.
    told: usize,
}

impl Simulation {
    fn step(&mut self, step: Step) {
        let leader = &mut self.coordinator.leader;
        match step {
            Step::Send(write) => self.send(write),
            Step::Fetch { require_stable } => {
                let wanted = expected(&self.history, require_stable);
                let found = self.coordinator.send_fetch(require_stable);
                let checked = async move { found.await.map(|found| assert_eq!(found, wanted)) };
                self.waiting.push((self.history.len(), Box::pin(checked)));
            }
            Step::Replicate(records) => {
                leader.append();
                leader.commit(leader.high_watermark + records);
            }
            Step::Refuse(refuses) => {
                leader.append();
                leader.refuses = refuses;
            }
            Step::FailOver { compacts, skew_ms } => {
                leader.append();
                leader.batches.retain(|(_, end)| *end <= leader.high_watermark);
                let lost = leader.log.len() - leader.batches.last().map_or(0, |(_, end)| *end);
                self.history.truncate(self.history.len() - lost);
                let log: Vec<Bytes> = leader.batches.drain(..).map(|(batch, _)| batch).collect();
                *leader = Leader::of_batches(if compacts { compacted(&log) } else { log }, BATCH_BYTES);
                leader.now_ms += skew_ms;
            }
        }
        self.waiting.retain_mut(|(length, answered)| {
            let result = answer(answered);
            if result == Some(Ok(())) {
                self.told = self.told.max(*length);
            }
            result.is_none()
        });
        assert!(self.told <= self.history.len(), "a client has heard of a record that is lost");
    }

    fn send(&mut self, write: Write) {
        let coordinator = &mut self.coordinator;
        let answered: Answered<()> = match write {
            Write::Marker { producer, committed } => coordinator.send_marker(producer, committed),
            Write::Offset { producer, offset } => {
                let answered = coordinator.send_offsets(producer, &commit("t", 1, offset));
                Box::pin(async { answered.await.map(drop) })
            }
            Write::Tombstone => coordinator.leader.run(|_, _, _, caller| {
                let mut outcome = answered(caller, ());
                outcome.records.extend(tombstone(GROUP, "t", 0));
                outcome
            }),
        };
        if coordinator.leader.refuses {
            self.waiting.push((usize::MAX, answered));
        } else {
            self.history.push(write);
            self.waiting.push((self.history.len(), answered));
        }
    }
}

proptest! {
    #[test]
    fn invariants_c1_c2_c14_every_fetch_follows_from_the_order_of_the_records(steps in steps()) {
        let mut simulation =
            Simulation { coordinator: Coordinator::new(), history: Vec::new(), waiting: Vec::new(), told: 0 };
        for step in steps.into_iter().chain([Step::Replicate(1_000)]) {
            simulation.step(step);
        }
        prop_assert!(simulation.waiting.is_empty(), "a caller waits for ever");
    }
}
