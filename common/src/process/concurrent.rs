//! `join_all` and `spawn_blocking` behind boxes. The libraries' own functions compile their whole machinery again for
//! each caller, because each closure and each future has a type of its own.

use std::any::Any;

use futures::future::BoxFuture;
use tokio::task::{JoinError, JoinHandle};

/// Runs the futures at the same time, and gives their outputs in the order of the futures.
pub fn join_all<'a, T: Send + 'a>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut boxed: Vec<BoxFuture<'a, T>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(future));
    }
    Box::pin(join_boxed(boxed))
}

/// Loops compile to less code here than iterator adapters do.
async fn join_boxed<T: Send>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut slots = Vec::new();
    slots.resize_with(futures.len(), || None);
    let mut fillers: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(futures.len());
    for (future, slot) in futures.into_iter().zip(&mut slots) {
        fillers.push(Box::pin(async move { *slot = Some(future.await) }));
    }
    futures::future::join_all(fillers).await;
    let mut outputs = Vec::with_capacity(slots.len());
    for slot in slots {
        outputs.push(slot.expect("each filler has ended"));
    }
    outputs
}

type AnyOutput = Box<dyn Any + Send>;

/// The work begins at once on a thread that may block, and goes on if the caller drops the future.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<'static, Result<T, JoinError>> {
    let task = start_blocking(Box::new(move || Box::new(work())));
    Box::pin(async { Ok(*task.await?.downcast().expect("the task returns what `work` returns")) })
}

fn start_blocking(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::{oneshot, watch};
    use tokio::time::timeout;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn outputs_keep_their_order_although_the_last_future_ends_first() {
        for count in [0, 3, 100] {
            let turn = &watch::Sender::new(count);
            let joined = join_all((1..=count).map(|number| async move {
                turn.subscribe().wait_for(|turn| *turn == number).await.unwrap();
                turn.send_replace(number - 1)
            }));
            assert_eq!(timeout(LIMIT, joined).await.unwrap(), Vec::from_iter(1..=count));
        }
    }

    #[tokio::test]
    async fn blocking_work_runs_although_nobody_waits_for_it() {
        let (sender, receiver) = oneshot::channel();
        drop(spawn_blocking(move || sender.send(7)));
        assert_eq!(timeout(LIMIT, receiver).await.unwrap(), Ok(7));
    }

    #[tokio::test]
    async fn blocking_work_gives_its_output_or_its_panic() {
        assert_eq!(spawn_blocking(|| "done").await.unwrap(), "done");
        assert!(spawn_blocking::<()>(|| panic!("on purpose")).await.unwrap_err().is_panic());
    }
}
