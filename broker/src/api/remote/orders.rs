//! Lets a program that embeds the broker order a restore point, and wait for it (ADR 171).

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

type Outcome = Result<(), String>;

#[derive(Default)]
pub struct Orders {
    waiting: Mutex<Vec<oneshot::Sender<Outcome>>>,
    arrived: Notify,
}

/// The orders that one run of the work answers.
pub(super) struct Taken(Vec<oneshot::Sender<Outcome>>);

impl Orders {
    /// Only work that begins after this call answers it.
    pub async fn place(&self) -> Outcome {
        let (sender, answer) = oneshot::channel();
        self.waiting.lock().push(sender);
        self.arrived.notify_one();
        answer.await.unwrap_or_else(|_| Err("the broker has interrupted the work".to_owned()))
    }

    pub(super) async fn arrival(&self) {
        while self.waiting.lock().is_empty() {
            self.arrived.notified().await;
        }
    }

    pub(super) fn take(&self) -> Taken {
        Taken(std::mem::take(&mut *self.waiting.lock()))
    }
}

impl Taken {
    pub(super) fn answer(self, trouble: Option<&String>) {
        for sender in self.0 {
            let _ = sender.send(trouble.cloned().map_or(Ok(()), Err));
        }
    }
}
