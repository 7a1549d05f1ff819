//! Queues for each broker what ending transactions need of it: markers, and the contents of commits for a copy.
//!
//! All shards share the queues. A request takes all questions that wait in its queue. So a single question waits for no
//! timer, and under load many transactions share a request.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::Peers;
use common::ids::BrokerId;
use common::process::task::TaskGroup;
use futures::StreamExt as _;
use parking_lot::Mutex;
use protocol::{Request, Response};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::routes::HoldKey;

/// So many of the largest transactions still fit into a request of the default size.
const REQUEST_QUESTIONS: usize = 128;
/// Of one queue. A partition whose followers are slow holds up its own request, and the other requests go on.
const REQUESTS_AT_ONCE: usize = 16;
const QUEUE_QUESTIONS: usize = 4_096;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// An election of a leader takes less time, and is not worth a warning.
const WARN_AFTER: Duration = Duration::from_secs(30);

/// What one transaction wants of one broker.
pub trait Question: Send + Sized + 'static {
    type Answer: Send + 'static;
    const TASK: &'static str;

    fn producer_id(&self) -> i64;
    fn request(questions: Vec<Self>) -> Request;
    /// By producer id. `asked` is in the order of the request.
    fn answers(asked: &[i64], response: Response) -> Result<HashMap<i64, Self::Answer>, String>;
}

/// Each hold has queues of its own, so that a wait for its copy holds up no other transaction.
type Lane = (BrokerId, Option<HoldKey>);

pub struct Queues<Q: Question> {
    peers: Arc<Peers>,
    tasks: TaskGroup,
    queues: Mutex<HashMap<Lane, mpsc::Sender<Queued<Q>>>>,
}

struct Queued<Q: Question> {
    question: Q,
    answer: oneshot::Sender<Result<Q::Answer, String>>,
}

impl<Q: Question> Queues<Q> {
    pub fn new(peers: Arc<Peers>, tasks: TaskGroup) -> Queues<Q> {
        Queues { peers, tasks, queues: Mutex::default() }
    }

    pub async fn ask(
        &self,
        broker: Option<BrokerId>,
        hold: Option<HoldKey>,
        question: Q,
    ) -> Result<Q::Answer, String> {
        let broker = broker.ok_or("a partition has no leader")?;
        let queue = self.queues.lock().entry((broker, hold)).or_insert_with(|| self.open(broker)).clone();
        let (answer, answered) = oneshot::channel();
        queue.send(Queued { question, answer }).await.map_err(|_| "this broker shuts down")?;
        answered.await.map_err(|_| format!("broker {broker} has not answered for this transaction"))?
    }

    fn open(&self, broker: BrokerId) -> mpsc::Sender<Queued<Q>> {
        let (queue, waiting) = mpsc::channel(QUEUE_QUESTIONS);
        let (peers, shutdown) = (self.peers.clone(), self.tasks.shutdown_token());
        let requests = ReceiverStream::new(waiting)
            .ready_chunks(REQUEST_QUESTIONS)
            .for_each_concurrent(REQUESTS_AT_ONCE, move |queued| request(peers.clone(), broker, queued));
        self.tasks.spawn(format!("{}-{broker}", Q::TASK), async move {
            shutdown.run_until_cancelled(requests).await;
        });
        queue
    }
}

async fn request<Q: Question>(peers: Arc<Peers>, broker: BrokerId, mut queued: Vec<Queued<Q>>) {
    // An answer is found by its producer id alone. A second question of an id comes again after its pause.
    let mut producers = HashSet::new();
    queued.retain(|queued| !queued.answer.is_closed() && producers.insert(queued.question.producer_id()));
    let asked: Vec<i64> = queued.iter().map(|queued| queued.question.producer_id()).collect();
    let (questions, callers): (Vec<_>, Vec<_>) =
        queued.into_iter().map(|it| (it.question, it.answer)).unzip();
    let request = Q::request(questions);
    let response = peers.call(broker, request, REQUEST_TIMEOUT).await;
    let mut answers = response.and_then(|response| Q::answers(&asked, response));
    for (producer_id, caller) in asked.iter().zip(callers) {
        let answer = answers.as_mut().map(|answers| answers.remove(producer_id));
        if let Some(answer) = answer.map_err(|why| why.clone()).transpose() {
            // A caller that has lost its shard needs no answer.
            let _ = caller.send(answer);
        }
    }
}

/// The pauses between the attempts of one transaction.
pub struct Pauses {
    pauses: common::pauses::Pauses,
    warn_at: Instant,
}

impl Pauses {
    pub fn begin() -> Pauses {
        Pauses {
            pauses: common::pauses::Pauses::between(FIRST_PAUSE, LONGEST_PAUSE),
            warn_at: Instant::now() + WARN_AFTER,
        }
    }

    pub async fn wait(&mut self, warn: impl FnOnce()) {
        if Instant::now() >= self.warn_at {
            self.warn_at = Instant::now() + WARN_AFTER;
            warn();
        }
        self.pauses.wait().await;
    }
}
