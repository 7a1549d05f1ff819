//! The lines of a push that runs in the command, where there is no mirror and no client of a source (ADR 158).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::client::{Connection, Dialer};
use common::ids::{Offset, TopicId};
use common::process::task::spawn_on;
use kagami_mirror::reason::{Reason, ReasonCode};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::gather;
use super::line::{Line, MOST_PATIENCE, Route, highest_version};
use super::queue::Queue;
use super::requests::{Done, Job, Row, Target};
use crate::mirror::source::lineage::At;
use crate::mirror::source::reader::{Reach, Read, Reader, Wanted};

/// Kafka works off the requests of one connection one after the other.
const LINES_TO_A_BROKER: i32 = 2;
const READ_BYTES: usize = 4 << 20;

pub struct Lines {
    dialer: Dialer,
    /// By address and slot.
    open: Mutex<HashMap<(String, i32), Arc<Line>>>,
}

impl Lines {
    pub fn new(dialer: Dialer) -> Lines {
        Lines { dialer, open: Mutex::default() }
    }

    /// `address` is that of the partition's leader.
    pub fn route(&self, address: &str, target: Target) -> Route {
        let key = (address.to_owned(), target.partition % LINES_TO_A_BROKER);
        let mut open = self.open.lock();
        let line = open.entry(key).or_insert_with(|| {
            let (line, jobs) = gather::channel();
            let sender = Sender { dialer: self.dialer.clone(), address: address.to_owned(), open: None };
            spawn_on(&Handle::current(), "restore-line", sender.run(Queue::new(jobs)));
            Arc::new(line)
        });
        Route { line: line.clone(), target }
    }
}

impl Route {
    /// Some of Kafka's batches, from the one that holds this offset.
    pub async fn read(&self, from: i64) -> Result<Read, Reason> {
        let Target { topic, partition, leader_epoch } = self.target.clone();
        let at = At { topic, partition, epoch: leader_epoch };
        let wanted = Wanted { at, topic_id: TopicId::ZERO, from: Offset(from), max_bytes: READ_BYTES };
        let mut reader = Reader::over(self.clone(), Reach::HighWatermark);
        Box::pin(reader.read(wanted)).await
    }
}

struct Sender {
    dialer: Dialer,
    address: String,
    open: Option<Connection>,
}

fn unanswered(why: impl ToString) -> Reason {
    Reason::new(ReasonCode::NotKnown, why.to_string())
}

impl Sender {
    async fn run(mut self, mut queue: Queue) {
        let mut patience = Duration::ZERO;
        while let Some((row, replies)) = queue.next_row(patience).await {
            let began = Instant::now();
            match self.send(row).await {
                Ok(results) => gather::reply(replies, results),
                Err(reason) => gather::reply(replies, std::iter::repeat(Err(reason))),
            }
            patience = (began.elapsed() / 8).min(MOST_PATIENCE);
        }
    }

    async fn send(&mut self, jobs: Vec<Job>) -> Result<Vec<Result<Done, Reason>>, Reason> {
        let usable = self.open.take().filter(Connection::is_usable);
        let mut connection = match usable {
            Some(connection) => connection,
            None => self.dialer.connect(&self.address).await.map_err(unanswered)?,
        };
        let timeout = self.dialer.timeouts.request;
        // Kafka gives up on its replicas before this side gives up on Kafka.
        let (row, requests) = Row::of(jobs, i32::try_from(timeout.as_millis() / 2).unwrap_or(i32::MAX));
        let mut versioned = Vec::with_capacity(requests.len());
        for request in requests {
            let key = request.key();
            let lacks = || unanswered(format!("the broker lacks the request {}", key.name()));
            let version = connection.version_of(key).ok_or_else(lacks)?;
            versioned.push((request, version.min(highest_version(key))));
        }
        let responses = connection.call_all(versioned, timeout).await.map_err(unanswered)?;
        self.open = Some(connection);
        Ok(row.results(responses))
    }
}
