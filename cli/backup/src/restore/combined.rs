//! Lets questions that are asked at the same time share one request. So the code of a restore speaks of one topic or
//! group, and a distant Kafka still costs one round trip for hundreds of them.

use std::cell::RefCell;
use std::collections::VecDeque;

use cli_support::failure::Failure;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Mutex, oneshot};

/// Kafka's controller takes at most 10,000 changes in a request.
const MOST_WEIGHT: usize = 5_000;

struct Waiting<Q, A> {
    question: Q,
    weight: usize,
    reply: oneshot::Sender<Result<A, Failure>>,
}

pub struct Combined<Q, A> {
    waiting: RefCell<VecDeque<Waiting<Q, A>>>,
    /// Its holder sends the questions of all.
    turn: Mutex<()>,
}

impl<Q, A> Default for Combined<Q, A> {
    fn default() -> Combined<Q, A> {
        Combined { waiting: RefCell::default(), turn: Mutex::default() }
    }
}

impl<Q, A> Combined<Q, A> {
    /// `send` gives an answer for each question, in their order. `weight` counts the items of the question.
    pub async fn ask(
        &self,
        question: Q,
        weight: usize,
        send: impl AsyncFn(Vec<Q>) -> Result<Vec<Option<A>>, Failure>,
    ) -> Result<A, Failure> {
        let (reply, mut answer) = oneshot::channel();
        self.waiting.borrow_mut().push_back(Waiting { question, weight, reply });
        let _turn = self.turn.lock().await;
        loop {
            match answer.try_recv() {
                Ok(answer) => return answer,
                Err(TryRecvError::Closed) => return Err(Failure::timed_out("a request got no answer")),
                // The others that are ready to ask get their chance first.
                Err(TryRecvError::Empty) => tokio::task::yield_now().await,
            }
            let (questions, replies) = self.take();
            let mut answers = Box::pin(send(questions)).await.map(Vec::into_iter);
            for reply in replies {
                let answers = answers.as_mut().map_err(|failure| failure.clone());
                let answer = answers
                    .and_then(|all| all.next().flatten().ok_or_else(|| Failure::not_told("a request")));
                // The asker may have given up.
                let _ = reply.send(answer);
            }
        }
    }

    fn take(&self) -> (Vec<Q>, Vec<oneshot::Sender<Result<A, Failure>>>) {
        let (mut waiting, mut sum) = (self.waiting.borrow_mut(), 0);
        waiting.retain(|it| !it.reply.is_closed());
        let fits = |it: &&Waiting<Q, A>| {
            sum += it.weight;
            sum <= MOST_WEIGHT
        };
        let count = waiting.iter().take_while(fits).count().max(1).min(waiting.len());
        waiting.drain(..count).map(|it| (it.question, it.reply)).unzip()
    }
}
