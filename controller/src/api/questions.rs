//! Lets the controller send requests to brokers, for example for the status of their mirrors. It has no credentials for
//! their listeners, so each request waits here as a *question*, until the broker polls for it and brings the answer.

use std::time::Duration;

use bytes::Bytes;
use common::ids::{BrokerId, MetadataOffset};
use common::words::duration;
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::manual::{ClaimOrder, winner_in};
use parking_lot::Mutex;
use protocol::proto::controller::ForwardRequest;
use protocol::proto::controller::forward_request::ToBroker;
use protocol::proto::controller::report_mirror_request::Answer;
use protocol::proto::controller::report_mirror_response::{LeaderProbe, Question};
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
    asker: oneshot::Sender<Answer>,
    /// The broker works on this request while it takes further questions.
    is_taken: bool,
}

/// Takes a question back when its asker gives up, because a request can hold secrets.
struct Withdrawal<'a> {
    questions: &'a Questions,
    id: u64,
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        self.questions.open.lock().retain(|open| open.question.id != self.id);
    }
}

fn question_of(call: ForwardRequest, offset: MetadataOffset) -> Question {
    Question { call: Some(call), metadata_offset: offset.0, ..Default::default() }
}

fn as_request(broker: BrokerId, patience: Duration) -> Question {
    let to_broker = Some(ToBroker { id: broker.0, patience_ms: patience.as_millis() as u64 });
    Question { call: Some(ForwardRequest { to_broker, ..Default::default() }), ..Default::default() }
}

impl Questions {
    /// `None`: no answer has come in time.
    pub async fn ask(&self, broker: BrokerId, call: ForwardRequest, offset: MetadataOffset) -> Option<Bytes> {
        Some(self.await_answer(broker, question_of(call, offset), ANSWER_PATIENCE).await?.body)
    }

    /// For a call that has `to_broker`. The error says why there is no response.
    pub async fn pass_on(&self, call: ForwardRequest, offset: MetadataOffset) -> Result<Bytes, String> {
        let ToBroker { id, patience_ms } = call.to_broker.unwrap_or_default();
        let patience = Duration::from_millis(patience_ms);
        let answer = self.await_answer(BrokerId(id), question_of(call, offset), patience).await;
        let answer =
            answer.ok_or_else(|| format!("broker {id} has not answered within {}", duration(patience)))?;
        answer.trouble.map_or(Ok(answer.body), |why| Err(format!("broker {id} cannot answer: {why}")))
    }

    /// Gives the winner. The broker treats the claim as a request, so a slow witness holds up no other question.
    pub async fn claim(&self, broker: BrokerId, order: ClaimOrder, patience: Duration) -> Option<Side> {
        let question = Question { claim: Some(order.to_wire()), ..as_request(broker, patience) };
        winner_in(&self.await_answer(broker, question, patience).await?.body)
    }

    /// Whether the source's leaders answer that broker.
    pub async fn probe(&self, broker: BrokerId, probe: LeaderProbe, patience: Duration) -> bool {
        let question = Question { probe: Some(probe), ..as_request(broker, patience) };
        self.await_answer(broker, question, patience).await.is_some_and(|answer| *answer.body == [1])
    }

    async fn await_answer(&self, broker: BrokerId, question: Question, patience: Duration) -> Option<Answer> {
        // Random, because a broker may bring the answer to a question of the last active controller.
        let question = Question { id: Uuid::new_v4().as_u64_pair().1, ..question };
        let (asker, answer) = oneshot::channel();
        let _withdrawal = Withdrawal { questions: self, id: question.id };
        self.open.lock().push(Open { broker, question, asker, is_taken: false });
        self.asked.notify_waiters();
        timeout(patience, answer).await.ok()?.ok()
    }

    pub fn take_answer(&self, broker: BrokerId, answer: Answer) {
        let mut open = self.open.lock();
        if let Some(index) =
            open.iter().position(|open| (open.broker, open.question.id) == (broker, answer.id))
        {
            // The asker may have given up.
            let _ = open.remove(index).asker.send(answer);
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
        let mut open = self.open.lock();
        let oldest = open
            .iter_mut()
            .find(|open| open.broker == broker && !open.is_taken && !open.asker.is_closed())?;
        oldest.is_taken = oldest.is_request();
        Some(oldest.question.clone())
    }
}

impl Open {
    fn is_request(&self) -> bool {
        self.question.call.as_ref().is_some_and(|call| call.to_broker.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> ForwardRequest {
        ForwardRequest { to_broker: Some(ToBroker { id: 1, patience_ms: 60_000 }), ..Default::default() }
    }

    #[tokio::test]
    async fn a_slow_request_holds_up_no_later_question() {
        let (questions, broker, offset) = (Questions::default(), BrokerId(1), MetadataOffset(0));
        let answering = async {
            let slow = questions.next_for(broker).await.unwrap();
            let quick = questions.next_for(broker).await.unwrap();
            for (question, body) in [(quick, "quick"), (slow, "slow")] {
                questions.take_answer(broker, Answer { id: question.id, body: body.into(), trouble: None });
            }
        };
        let (slow, quick, ()) = futures::join!(
            questions.pass_on(request(), offset),
            questions.ask(broker, ForwardRequest::default(), offset),
            answering
        );
        assert_eq!((slow, quick), (Ok(Bytes::from("slow")), Some(Bytes::from("quick"))));
    }

    #[tokio::test]
    async fn a_question_without_an_answer_does_not_stay_in_memory() {
        let questions = Questions::default();
        let answer = questions.await_answer(BrokerId(1), Question::default(), Duration::ZERO).await;
        assert!(answer.is_none() && questions.open.lock().is_empty());
    }
}
