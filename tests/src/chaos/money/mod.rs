//! The money test: transactions under faults (C13 to C15 of docs/development/testing.md).
//!
//! A customer writes orders. Tellers turn each order into a debit and a credit, which mostly go to different
//! partitions of the ledger. An auditor reads the ledger with `read_committed` all the time.

mod books;
pub mod lost_site;
mod teller;
pub mod witnessed;

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use common::names::OFFSETS_TOPIC;
use protocol::Response;
use protocol::messages::ListTransactionsRequest;
use protocol::record_batch::BatchBuilder;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::books::{Booking, Books, OrderId, VOID};
use self::teller::Teller;
use crate::client::{Client, text};
use crate::eventually::eventually;
use crate::raw::Sequence;
use crate::transactional::{Producer, Version, batch_of, read_committed, read_to_end};

const ORDERS: &str = "orders";
pub const LEDGER: &str = "ledger";
pub const PARTITIONS: i32 = 3;
const TELLERS: usize = 8;
const PAUSE: Duration = Duration::from_millis(50);
const LIMIT: Duration = Duration::from_secs(70);

#[derive(Default)]
pub struct Shared {
    bootstrap: String,
    /// Between two batches of orders, and between two looks for new records.
    pause: Duration,
    takes_no_orders: AtomicBool,
    is_closed: AtomicBool,
    /// Transactions, by teller.
    committed: [AtomicUsize; TELLERS],
    aborted: AtomicUsize,
    fenced: AtomicUsize,
    /// The bookings of each commit that a teller got an answer for.
    acknowledged: watch::Sender<Vec<Vec<Booking>>>,
    books: watch::Sender<Books>,
}

pub struct Bank {
    shared: Arc<Shared>,
    customer: JoinSet<()>,
    staff: JoinSet<Result<()>>,
}

impl Bank {
    pub async fn open(client: &mut Client, seed: u64, versions: &[Version]) -> Result<Bank> {
        for topic in [ORDERS, LEDGER] {
            client.create_topic(topic, PARTITIONS, 3, &[]).await?;
        }
        let mut bank = Bank::start(client.bootstrap(), seed, versions, PAUSE);
        bank.await_balance().await?;
        Ok(bank)
    }

    /// Goes on from what the cluster has. The tellers take the `versions` in turn.
    fn start(bootstrap: String, seed: u64, versions: &[Version], pause: Duration) -> Bank {
        let shared = Arc::new(Shared { bootstrap, pause, ..Shared::default() });
        let (mut customer, mut staff, mut seeds) = (JoinSet::new(), JoinSet::new(), Sequence::new(seed));
        for (number, &version) in (0..TELLERS).zip(versions.iter().cycle()) {
            let random = Sequence::new(seeds.number());
            staff.spawn(Teller { shared: shared.clone(), number, version, random }.run());
        }
        staff.spawn(audit(shared.clone()));
        customer.spawn(place_orders(shared.clone(), seeds));
        Bank { shared, customer, staff }
    }

    /// Waits for the tellers, and until all orders that the auditor knows now sum to 0.
    pub async fn await_balance(&mut self) -> Result<()> {
        let open: Vec<OrderId> = self.shared.books.borrow().unbalanced.keys().copied().collect();
        self.await_commits().await?;
        self.until("the books balance", |shared| {
            for order in &open {
                ensure!(
                    !shared.books.borrow().unbalanced.contains_key(order),
                    "half of {order:?} is missing"
                );
            }
            Ok(())
        })
        .await?;
        self.shared.books.borrow().ensure_nothing_twice()
    }

    /// Waits until every teller has committed again.
    async fn await_commits(&mut self) -> Result<()> {
        let before = self.shared.committed.each_ref().map(|count| count.load(SeqCst));
        self.until("the tellers work", |shared| {
            for (number, count) in shared.committed.iter().enumerate() {
                ensure!(count.load(SeqCst) > before[number], "teller {number} commits nothing");
            }
            Ok(())
        })
        .await
    }

    /// Ends early if a teller or the auditor fails.
    async fn until(&mut self, what: &str, check: impl Fn(&Shared) -> Result<()>) -> Result<()> {
        let shared = &self.shared;
        tokio::select! {
            biased;
            Some(ended) = self.staff.join_next() => ended?.and_then(|()| bail!("a task of the bank has ended")),
            result = eventually(what, LIMIT, || ready(check(shared).map(Some))) => result,
        }
    }

    /// Checks that each order has exactly its two bookings, and that no transaction hangs. Returns a summary.
    pub async fn close(mut self) -> Result<String> {
        let shared = self.shared.clone();
        self.stop_orders().await?;
        // This producer never comes back, so only its time-out can free the ledger.
        let mut silent = Producer::start(&shared.bootstrap, "silent", Version::Two, 5_000).await?;
        silent.send(LEDGER, 0, &[VOID.to_owned()]).await?;

        let expected = ordered_bookings(&shared.bootstrap).await?;
        self.until("the auditor sees all bookings", |shared| {
            ensure_exactly(&expected, &shared.books.borrow())
        })
        .await?;
        self.finish_work().await?;

        let books = read_ledger(&shared.bootstrap).await?;
        ensure_exactly(&expected, &books)?;
        Ok(format!(
            "money: {} orders booked once, sum {}; {} transactions committed, {} aborted on purpose, {} fenced",
            expected.len() / 2,
            books.bookings.iter().map(|booking| booking.amount).sum::<i64>(),
            shared.committed.iter().map(|count| count.load(SeqCst)).sum::<usize>(),
            shared.aborted.load(SeqCst),
            shared.fenced.load(SeqCst),
        ))
    }

    async fn stop_orders(&mut self) -> Result<()> {
        self.shared.takes_no_orders.store(true, SeqCst);
        self.customer.join_next().await.transpose()?;
        Ok(())
    }

    /// Waits until the tellers have booked their last orders, and no transaction is open.
    async fn finish_work(self) -> Result<()> {
        let Bank { shared, staff, .. } = self;
        shared.is_closed.store(true, SeqCst);
        staff.join_all().await.into_iter().collect::<Result<()>>()?;
        eventually("all transactions end", LIMIT, || async {
            ensure_nothing_open(&shared.bootstrap).await.map(Some)
        })
        .await
    }
}

async fn ordered_bookings(bootstrap: &str) -> Result<BTreeSet<Booking>> {
    let (mut client, mut bookings) = (Client::new(bootstrap), BTreeSet::new());
    for partition in 0..PARTITIONS {
        for (offset, order) in read_to_end(&mut client, ORDERS, partition).await? {
            bookings.extend(Booking::of_order(partition, offset, &order)?);
        }
    }
    Ok(bookings)
}

async fn read_ledger(bootstrap: &str) -> Result<Books> {
    let (mut client, mut books) = (Client::new(bootstrap), Books::default());
    for partition in 0..PARTITIONS {
        let values = read_to_end(&mut client, LEDGER, partition).await?;
        values.iter().try_for_each(|(_, value)| books.enter(value))?;
    }
    Ok(books)
}

fn ensure_exactly(expected: &BTreeSet<Booking>, books: &Books) -> Result<()> {
    books.ensure_nothing_twice()?;
    match (expected.difference(&books.bookings).next(), books.bookings.difference(expected).next()) {
        (Some(lost), _) => bail!("not booked: {lost:?}"),
        (_, Some(strange)) => bail!("booked without an order: {strange:?}"),
        (None, None) => Ok(()),
    }
}

/// Asks the coordinators and the partitions.
async fn ensure_nothing_open(bootstrap: &str) -> Result<()> {
    let mut client = Client::new(bootstrap);
    for address in bootstrap.split(',') {
        let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(text).to_vec();
        match client
            .call_at(address, ListTransactionsRequest::default().with_state_filters(states).into(), 0)
            .await?
        {
            Response::ListTransactions(open)
                if open.error_code == 0 && open.transaction_states.is_empty() => {}
            other => bail!("{address} has {other:?}"),
        }
    }
    for topic in [LEDGER, OFFSETS_TOPIC] {
        let partitions = client.topic(topic).await?.partitions.len() as i32;
        let stable = client.end_offsets(topic, partitions, true).await?;
        let ends = client.end_offsets(topic, partitions, false).await?;
        ensure!(stable == ends, "{topic} is stable up to {stable:?}, and ends at {ends:?}");
    }
    Ok(())
}

/// An order is known by its offset. So the customer need not know whether a failed write has reached the log.
async fn place_orders(shared: Arc<Shared>, mut random: Sequence) {
    let mut client = Client::new(&shared.bootstrap);
    while !shared.takes_no_orders.load(SeqCst) {
        for partition in 0..PARTITIONS {
            let orders: Vec<String> = (0..TELLERS).map(|_| books::order(random.number())).collect();
            let produced = client.produce(ORDERS, partition, batch_of(BatchBuilder::new(), &orders)).await;
            if !produced.is_ok_and(|produced| produced.error_code == 0) {
                client.forget_leaders();
            }
            sleep(shared.pause).await;
        }
    }
}

async fn audit(shared: Arc<Shared>) -> Result<()> {
    let mut client = Client::new(&shared.bootstrap);
    let mut positions = [0; PARTITIONS as usize];
    while !shared.is_closed.load(SeqCst) {
        for (partition, position) in (0..).zip(&mut positions) {
            let read = read_committed(&mut client, LEDGER, partition, *position).await?;
            *position = read.next_offset;
            let mut entered = Ok(());
            shared.books.send_modify(|books| {
                entered = read.values.iter().try_for_each(|(_, value)| books.enter(value))
            });
            entered?;
        }
        sleep(shared.pause).await;
    }
    Ok(())
}
