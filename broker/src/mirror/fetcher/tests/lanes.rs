//! Two requests on one connection. The tests check the order of events, never how long they take.
//!
//! Each test has one thread, and the source yields before each answer. So a test sees every request under way.

use std::collections::HashSet;

use common::metadata::image::ConfigMap;
use common::process::clock::Clock;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::far_source::{FarSource, FarState, Fault};
use super::*;
use crate::mirror::fetcher::slot::EventSink;
use crate::mirror::fetcher::throttle::SharedRate;
use crate::mirror::fetcher::worker::Worker;
use crate::mirror::source::{SourceIdentity, SourceSettings};

const FAR: Duration = Duration::from_millis(100);
const LIMIT: Duration = Duration::from_secs(60);
/// A fetcher holds room for four answers at most, however far its appender lags. This spare room cannot run out.
const AMPLE_BUDGET: usize = 8 << 20;
/// The budget raises this to its least size. The spare half then has room for two answers, and often runs out.
const LEAST_BUDGET: usize = 0;
/// Below the wait of a fetcher that has just got a partition, so that the wait does not change with time.
const WAIT_MS: i32 = 10;
const SOURCE_EPOCH: LeaderEpoch = LeaderEpoch(3);
const OWN_EPOCH: LeaderEpoch = LeaderEpoch(5);

struct Copying {
    source: FarSource,
    client: Arc<SourceClient>,
    manager: FetcherManager,
    copies: Vec<(Arc<FakePartition>, Arc<Lag>)>,
    stops: Arc<Mutex<Vec<FetchStop>>>,
}

fn id(partition: usize) -> TopicIdPartition {
    TopicIdPartition::new(topic_id(), partition as i32)
}

/// An answer has room for 15 batches of a partition, and for two such parts.
fn client_of(source: &FarSource) -> Arc<SourceClient> {
    let values: ConfigMap = [
        ("bootstrap.servers", "source:9092".to_owned()),
        ("mirror.fetch.wait.max.ms", WAIT_MS.to_string()),
        ("mirror.fetch.backoff.ms", "1".to_owned()),
        ("mirror.fetch.max.bytes", "49152".to_owned()),
        ("mirror.fetch.response.max.bytes", "98304".to_owned()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value))
    .collect();
    let (connector, settings) = (Arc::new(source.clone()), SourceSettings::of(&values));
    Arc::new(SourceClient::new("m".into(), BrokerId(7), connector, settings, SourceIdentity::default()))
}

impl Copying {
    fn new(source: FarSource, budget_bytes: usize, fetchers: i32) -> Copying {
        let stops = Arc::new(Mutex::new(Vec::new()));
        let noted = stops.clone();
        let sink: EventSink = Arc::new(move |_, event| {
            if let MirrorEvent::FetchStopped { why, .. } = event {
                noted.lock().push(why);
            }
        });
        let (budget, clock) = (Arc::new(FetchBudget::new(budget_bytes)), source.clock.clone());
        let manager = FetcherManager::new(BrokerId(7), Handle::current(), budget, clock, sink, fetchers);
        let copy = |_| (FakePartition::new(OWN_EPOCH.0), Arc::new(Lag::since(0)));
        let copies = (0..source.state.lock().logs.len()).map(copy).collect();
        Copying { client: client_of(&source), source, manager, copies, stops }
    }

    fn started(source: FarSource, budget_bytes: usize, fetchers: i32) -> Copying {
        let copying = Copying::new(source, budget_bytes, fetchers);
        (0..copying.copies.len()).for_each(|partition| copying.start(partition, 1));
        copying
    }

    fn start(&self, partition: usize, step: u32) {
        let leader = SourceLeader { host: "source".into(), port: 9092, node_id: 1, epoch: SOURCE_EPOCH };
        let (copy, lag) = self.copies[partition].clone();
        let token = Token { step, ..token() };
        let (id, topic) = (id(partition), TOPIC.into());
        self.manager.start(&self.client, id, topic, token, &leader, OWN_EPOCH, false, copy, lag);
    }

    fn is_copied(&self) -> bool {
        let state = self.source.state.lock();
        let mut pairs = self.copies.iter().zip(&state.logs);
        pairs.all(|((copy, _), log)| copy.state.lock().log_end >= log.len() as i64)
    }

    async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + LIMIT;
        while !holds() {
            let stop = self.stops.lock().pop();
            assert_eq!(stop, None, "{what}: a partition was handed back");
            assert!(Instant::now() < deadline, "{what}: not within {LIMIT:?}");
            yield_now().await;
        }
    }

    /// Gives the source a new backlog whenever the last one is copied.
    async fn keep_behind_until(&self, what: &str, holds: impl Fn(&FarState) -> bool) {
        let holds_with_backlog = || {
            if self.is_copied() {
                (0..self.copies.len()).for_each(|partition| self.source.produce(partition, 32));
            }
            holds(&self.source.state.lock())
        };
        self.until(what, holds_with_backlog).await;
    }

    async fn ends_identical(&self, what: &str) {
        self.until(what, || self.is_copied()).await;
        let state = self.source.state.lock();
        for (partition, ((copy, _), log)) in self.copies.iter().zip(&state.logs).enumerate() {
            assert!(copy.state.lock().log == log.concat(), "{what}: partition {partition} differs");
        }
    }

    fn assert_nothing_was_sent_twice(&self) {
        let state = self.source.state.lock();
        assert_eq!(state.sent_record_bytes, state.logs.iter().flatten().map(Bytes::len).sum::<usize>());
    }

    fn most_under_way(&self) -> usize {
        self.source.state.lock().most_under_way
    }
}

impl Drop for Copying {
    fn drop(&mut self) {
        self.manager.shutdown();
    }
}

/// The line is idle for a round trip after each answer behind which no request is under way.
#[tokio::test]
async fn the_line_from_a_distant_source_stays_busy() {
    let copying = Copying::started(FarSource::new(FAR, &[128; 4]), AMPLE_BUDGET, 1);
    copying.ends_identical("the backlog").await;
    copying.assert_nothing_was_sent_twice();
    let state = copying.source.state.lock();
    // The first answer tells the fetcher that partitions are behind.
    let steady: Vec<_> = state.transfers.iter().skip(1).take_while(|transfer| !transfer.ends_a_log).collect();
    assert!(steady.len() >= 10, "only {} answers", steady.len());
    let idle_round_trips = steady.iter().filter(|transfer| !transfer.is_followed).count();
    assert_eq!(idle_round_trips, 0, "in {} answers", steady.len());
    assert_eq!(state.most_under_way, 2);
}

async fn assert_one_request_at_a_time(source: FarSource) {
    let copying = Copying::started(source, AMPLE_BUDGET, 1);
    copying.ends_identical("the backlog").await;
    assert_eq!(copying.most_under_way(), 1);
}

#[tokio::test]
async fn a_near_source_gets_one_request_at_a_time() {
    assert_one_request_at_a_time(FarSource::new(Duration::from_millis(2), &[48; 4])).await;
}

#[tokio::test]
async fn a_single_partition_behind_gets_one_request_at_a_time() {
    assert_one_request_at_a_time(FarSource::new(FAR, &[1, 96, 0, 1])).await;
}

#[tokio::test]
async fn a_source_that_sends_a_throttle_time_gets_one_request_at_a_time() {
    let source = FarSource::new(FAR, &[48; 4]);
    source.state.lock().throttle_ms = 1;
    assert_one_request_at_a_time(source).await;
}

#[tokio::test]
async fn a_source_without_topic_ids_in_fetch_gets_one_request_at_a_time() {
    let mut source = FarSource::new(FAR, &[48; 4]);
    source.fetch_version = 12;
    assert_one_request_at_a_time(source).await;
}

/// The manager learns from a metadata image what is throttled, so this test builds the worker itself.
#[tokio::test]
async fn a_throttled_fetcher_sends_one_request_at_a_time() {
    let copying = Copying::new(FarSource::new(FAR, &[48; 4]), AMPLE_BUDGET, 1);
    let (add, added) = mpsc::unbounded_channel();
    for (partition, (copy, lag)) in copying.copies.iter().cloned().enumerate() {
        let id = id(partition);
        let sink: EventSink = Arc::new(|_, _| {});
        let slot = FetchSlot::new(id, TOPIC.into(), token(), SOURCE_EPOCH, OWN_EPOCH, false, copy, lag, sink);
        assert!(add.send(Arc::new(slot)).is_ok());
    }
    let mut rate = SharedRate::default();
    // One tick of the clock pays for an answer, so the fetcher never waits for the throttle.
    rate.set(1_000_000_000, 0);
    let worker = Worker {
        address: "source:9092".to_owned(),
        client_id: "throttled".to_owned(),
        client: copying.client.clone(),
        budget: Arc::new(FetchBudget::new(AMPLE_BUDGET)),
        clock: copying.source.clock.clone(),
        metrics: Arc::default(),
        added,
        runtime: Handle::current(),
        last_added: Instant::now(),
        last_sweep: Instant::now(),
        touched: HashSet::new(),
        rate: Some(Arc::new(Mutex::new(rate))),
        contact: Arc::default(),
    };
    tokio::select! {
        () = worker.run() => panic!("the fetcher has ended"),
        () = copying.ends_identical("the backlog") => {}
    }
    assert_eq!(copying.most_under_way(), 1);
}

#[tokio::test]
async fn after_each_backlog_one_session_waits_for_all_partitions() {
    let copying = Copying::started(FarSource::new(FAR, &[0; 4]), AMPLE_BUDGET, 1);
    let source = &copying.source;
    // The second backlog meets what the first one has left in the second session.
    for _ in 0..2 {
        (0..4).for_each(|partition| source.produce(partition, 48));
        copying.ends_identical("the backlog").await;
        assert_eq!(copying.most_under_way(), 2);
        copying.until("one session", || source.state.lock().last_answered == (WAIT_MS, 4)).await;
        source.state.lock().most_under_way = 0;
        for partition in 0..4 {
            source.produce(partition, 1);
            copying.ends_identical("a new record").await;
        }
        assert_eq!(copying.most_under_way(), 1);
    }
    copying.assert_nothing_was_sent_twice();
}

async fn pass_turns(turns: usize) {
    for _ in 0..turns {
        yield_now().await;
    }
}

/// The seed decides the disturbances. The fetcher's jitter and the order of its hash maps differ from run to run.
#[tokio::test]
async fn logs_end_identical_whatever_happens_while_two_requests_are_under_way() {
    const PARTITIONS: usize = 6;
    const FAULTS: [Fault; 3] = [Fault::ForgetsSession, Fault::RefusesPartition, Fault::AnswersForOtherLane];
    for seed in 0..8 {
        let (mut random, what) = (fastrand::Rng::with_seed(seed), format!("seed {seed}"));
        let lengths: Vec<usize> = (0..PARTITIONS).map(|_| random.usize(24..48)).collect();
        let budget_bytes = if seed < 2 { LEAST_BUDGET } else { AMPLE_BUDGET };
        let copying = Copying::started(FarSource::new(FAR, &lengths), budget_bytes, 1);
        // Each kind comes once. That is fewer than the refusals after which the fetcher hands a partition back.
        let mut kinds = [0, 1, 2, 3, 4];
        random.shuffle(&mut kinds);
        for (step, kind) in (2..).zip(kinds) {
            pass_turns(random.usize(..4)).await;
            copying.keep_behind_until(&what, |state| state.under_way == 2).await;
            let partition = random.usize(..PARTITIONS);
            match kind {
                0 => copying.start(partition, step),
                1 => {
                    copying.manager.stop(id(partition));
                    pass_turns(random.usize(..12)).await;
                    copying.start(partition, step);
                }
                other => copying.source.state.lock().planned.push_back(FAULTS[other - 2]),
            }
        }
        copying.keep_behind_until(&what, |state| state.planned.is_empty()).await;
        copying.ends_identical(&what).await;
    }
}

/// Each fetcher holds room for one answer and would like spare room for another.
#[tokio::test]
async fn fetchers_with_the_least_budget_do_not_wait_for_each_other_for_ever() {
    for fetchers in [2, 4] {
        let copying = Copying::started(FarSource::new(FAR, &[24; 12]), LEAST_BUDGET, fetchers);
        assert_eq!(copying.manager.fetchers(), fetchers as usize);
        copying.ends_identical(&format!("{fetchers} fetchers")).await;
        copying.assert_nothing_was_sent_twice();
    }
}

/// The last two partitions are complete early. From then on only the answers of the connection move their time.
#[tokio::test]
async fn an_answer_does_not_vouch_for_the_partitions_of_the_other_lane() {
    let copying = Copying::started(FarSource::new(FAR, &[96, 96, 64, 96, 20, 0]), AMPLE_BUDGET, 1);
    let source = &copying.source;
    let complete_ms =
        |partition: usize| copying.copies[partition].1.reading(source.clock.steady_ms()).complete_ms;
    let mut idle_times = HashSet::new();
    let is_copied = || {
        if source.state.lock().under_way == 2 {
            idle_times.extend(complete_ms(5));
        }
        for partition in 0..copying.copies.len() {
            let covered_ms = source.state.lock().covered_ms.get(&(partition as i32)).copied();
            let complete_ms = complete_ms(partition);
            assert!(complete_ms <= covered_ms, "partition {partition}: {complete_ms:?} > {covered_ms:?}");
        }
        copying.is_copied()
    };
    copying.until("the backlog", is_copied).await;
    assert_eq!(copying.most_under_way(), 2);
    assert!(idle_times.len() > 2, "an idle partition's time stands still: {idle_times:?}");
}
