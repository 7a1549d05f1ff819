//! The product's pings end an idle stream whose receiver is gone. Only then does openraft send unanswered entries again.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::{UnboundedSender, WeakUnboundedSender};

use super::executor;

/// A connection that has died without a word is noticed by then.
pub const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// A stream of appends. It has no task of its own, so a sound stream does not change the order of a run.
pub struct Pinged {
    messages: WeakUnboundedSender<Bytes>,
    answers: WeakUnboundedSender<Result<Bytes, String>>,
    answered_ns: u64,
}

impl Pinged {
    pub fn new(
        messages: &UnboundedSender<Bytes>,
        answers: &UnboundedSender<Result<Bytes, String>>,
    ) -> Pinged {
        Pinged {
            messages: messages.downgrade(),
            answers: answers.downgrade(),
            answered_ns: executor::true_now_ns(),
        }
    }

    /// False once the stream has ended.
    pub fn ping(&mut self) -> bool {
        let Some((messages, answers)) = self.messages.upgrade().zip(self.answers.upgrade()) else {
            return false;
        };
        let now_ns = executor::true_now_ns();
        if !messages.is_closed() {
            self.answered_ns = now_ns;
        } else if Duration::from_nanos(now_ns - self.answered_ns) >= KEEP_ALIVE {
            drop(answers.send(Err("the other side has ended".into())));
            return false;
        }
        true
    }
}
