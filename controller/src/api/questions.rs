//! Questions to brokers. A controller has no login for their listeners, so each broker comes and takes its questions.

use std::time::Duration;

use bytes::Bytes;
use common::ids::{BrokerId, MetadataOffset};
use parking_lot::Mutex;
use protocol::proto::controller::ForwardRequest;
use protocol::proto::controller::report_mirror_request::Answer;
use protocol::proto::controller::report_mirror_response::Question;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

const ANSWER_PATIENCE: Duration = Duration::from_secs(2);
/// Well below the time after which a broker tries the next controller.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Questions {
    /// Oldest first. A question stays until its answer comes, so a lost response loses nothing.
    open: Mutex<Vec<Open>>,
    asked: Notify,
}

struct Open {
    broker: BrokerId,
    question: Question,
    asker: oneshot::Sender<Bytes>,
}

impl Questions {
    /// `None`: no answer has come in time.
    pub async fn ask(&self, broker: BrokerId, call: ForwardRequest, offset: MetadataOffset) -> Option<Bytes> {
        // Random, because a broker may bring the answer to a question of the last active controller.
        let question =
            Question { id: Uuid::new_v4().as_u64_pair().1, call: Some(call), metadata_offset: offset.0 };
        let (asker, answer) = oneshot::channel();
        self.open.lock().retain(|open| !open.asker.is_closed());
        self.open.lock().push(Open { broker, question, asker });
        self.asked.notify_waiters();
        timeout(ANSWER_PATIENCE, answer).await.ok()?.ok()
    }

    pub fn take_answer(&self, broker: BrokerId, answer: Answer) {
        let mut open = self.open.lock();
        if let Some(index) =
            open.iter().position(|open| (open.broker, open.question.id) == (broker, answer.id))
        {
            // The asker may have given up.
            let _ = open.remove(index).asker.send(answer.body);
        }
    }

    /// `None`: nobody has asked for a while.
    pub async fn next_for(&self, broker: BrokerId) -> Option<Question> {
        let deadline = Instant::now() + LONGEST_WAIT;
        loop {
            let asked = self.asked.notified();
            if let Some(question) = self.oldest_for(broker) {
                return Some(question);
            }
            timeout_at(deadline, asked).await.ok()?;
        }
    }

    fn oldest_for(&self, broker: BrokerId) -> Option<Question> {
        let open = self.open.lock();
        open.iter()
            .find(|open| open.broker == broker && !open.asker.is_closed())
            .map(|open| open.question.clone())
    }
}
