//! C17: the connections of one user send as fast as a node lets them. The user takes breaks, and the quota changes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use common::metadata::quotas::{Entity, Limit, Name, Quota};
use common::service::Ledger;

use super::Mutation;
use super::world::{Reply, World};

/// The defaults: an idle client saves up ten windows of a second.
const WINDOW_MS: u64 = 1_000;
const BURST_MS: i64 = 10 * WINDOW_MS as i64;
const MEASURED_MS: i64 = 30_000;
/// A request passes whole, so each connection can be one request ahead of the quota. C17 can hold only if these
/// requests together are less than 10 % of the measured time.
const LARGEST_DEBT_MS: i64 = 2_000;

struct Node {
    world: Rc<World>,
    ledger: RefCell<Ledger>,
    bytes_per_second: Cell<i64>,
    usage: RefCell<Usage>,
    /// The end of the last stretch in which the throughput was checked.
    measured_until_ms: Cell<i64>,
}

pub async fn run(world: Rc<World>) {
    let (lowest_rate, connections) = (world.between(10_000, 100_000_000), world.between(1, 6));
    let largest_bytes = lowest_rate * LARGEST_DEBT_MS / 1_000 / connections;
    let node = Rc::new(Node {
        world: world.clone(),
        ledger: RefCell::new(Ledger::new(BURST_MS as u64)),
        bytes_per_second: Cell::new(lowest_rate),
        usage: RefCell::default(),
        measured_until_ms: Cell::default(),
    });
    let idle_until_ms = Rc::new(Cell::new(0));
    for _ in 0..connections {
        world.spawn(send(node.clone(), idle_until_ms.clone(), largest_bytes));
    }
    while world.has_faults() {
        world.pause(2 * MEASURED_MS).await;
        if world.fault(400) {
            node.bytes_per_second.set(world.between(lowest_rate, 3 * lowest_rate));
        } else if world.has_faults() {
            idle_until_ms.set(world.now_ms() + world.between(1, 2 * BURST_MS));
        }
    }
    // Else a ledger that never throttles would pass.
    let healed_ms = world.now_ms();
    let is_measured = || node.measured_until_ms.get() > healed_ms;
    world.expect("progress", "the user has been throttled for 30 s", 0, is_measured).await;
}

/// One connection. The client ignores throttle times, so only the node holds the client back.
async fn send(node: Rc<Node>, idle_until_ms: Rc<Cell<i64>>, largest_bytes: i64) {
    let (world, muted_until_ms) = (node.world.clone(), Rc::new(Cell::new(0)));
    loop {
        wait_until(&world, &idle_until_ms).await;
        let (node, muted_until_ms) = (node.clone(), muted_until_ms.clone());
        let bytes = world.between(1, largest_bytes);
        let _ = world.call(async move || serve(&node, &muted_until_ms, bytes).await).await;
    }
}

/// Another task may move the end meanwhile.
async fn wait_until(world: &World, end_ms: &Cell<i64>) {
    while world.now_ms() < end_ms.get() {
        world.sleep(end_ms.get() - world.now_ms()).await;
    }
}

async fn serve(node: &Node, muted_until_ms: &Cell<i64>, bytes: i64) -> Reply<()> {
    let world = &*node.world;
    wait_until(world, muted_until_ms).await;
    let rate = node.bytes_per_second.get();
    let shared_by = Entity { user: Some(Name::Given("u".into())), ..Entity::default() };
    let limit = Limit { quota: Quota::ProducedBytes, per_second: rate as f64, shared_by };
    let counted = if world.has(Mutation::BytesGoUncounted) { bytes * 4 / 5 } else { bytes };
    let wait_ms = node.ledger.borrow_mut().charge(limit, counted as f64, world.now_ms() as u64);
    let step_ms = if world.has(Mutation::MuteLastsWholeWindows) { WINDOW_MS } else { 1 };
    let wait_ms = wait_ms.next_multiple_of(step_ms) as i64;
    muted_until_ms.set(world.now_ms() + wait_ms);
    world.note(format_args!("{bytes} bytes at a quota of {rate}: muted for {wait_ms} ms"));

    let mut usage = node.usage.borrow_mut();
    usage.add(world.now_ms(), rate, bytes);
    usage.check_wait(world, wait_ms);
    if wait_ms > 0 && usage.check_throughput(world) {
        node.measured_until_ms.set(world.now_ms());
    }
    Ok(())
}

/// What the node has served under the present quota.
#[derive(Default)]
struct Usage {
    bytes_per_second: i64,
    bytes: i64,
    /// The lowest `lead` before a request. The stretch from there until now is the furthest over the quota.
    lowest_lead: i64,
    /// The time of each recent throttled request, and `bytes` after that request.
    throttled: VecDeque<(i64, i64)>,
}

impl Usage {
    /// How far the user is ahead of the quota, in thousandths of a byte. Only differences have a meaning.
    fn lead(&self, now_ms: i64) -> i64 {
        self.bytes * 1_000 - self.bytes_per_second * now_ms
    }

    fn add(&mut self, now_ms: i64, bytes_per_second: i64, bytes: i64) {
        // A changed quota starts without debt.
        if self.bytes_per_second != bytes_per_second {
            *self = Usage { bytes_per_second, ..Usage::default() };
        }
        self.lowest_lead = self.lowest_lead.min(self.lead(now_ms));
        self.bytes += bytes;
    }

    /// A wait is needed only until no stretch of the past is over the quota by more than a burst.
    fn check_wait(&self, world: &World, wait_ms: i64) {
        let ahead_ms = (self.lead(world.now_ms()) - self.lowest_lead) / self.bytes_per_second;
        let needed_ms = (ahead_ms - BURST_MS).max(0);
        world.check("C17", wait_ms <= needed_ms, format_args!("muted for {wait_ms} ms, not {needed_ms} ms"));
    }

    /// Measures from one throttled request to another, because the user has no savings for a burst at either end.
    /// Returns whether a stretch was long enough.
    fn check_throughput(&mut self, world: &World) -> bool {
        let (now_ms, rate) = (world.now_ms(), self.bytes_per_second);
        // In a longer break the savings may reach their limit. The user then leaves a part of the quota unused.
        if self.throttled.back().is_some_and(|&(last_ms, _)| now_ms - last_ms > BURST_MS) {
            self.throttled.clear();
        }
        self.throttled.push_back((now_ms, self.bytes));
        let ended = self.throttled.partition_point(|&(since_ms, _)| now_ms - since_ms >= MEASURED_MS);
        for (since_ms, bytes_before) in self.throttled.drain(..ended) {
            let got = (self.bytes - bytes_before) * 1_000 / (now_ms - since_ms);
            world.check(
                "C17",
                (got - rate).abs() <= rate / 10,
                format_args!("{got} bytes a second since {since_ms} ms, at a quota of {rate}"),
            );
        }
        ended > 0
    }
}
