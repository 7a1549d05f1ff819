//! The requests of one connection that have no answer yet.

use std::task::{Context, Poll, ready};

use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};

/// All requests make progress, and their answers come in the order of the requests.
pub(super) struct Pending<F: Future> {
    /// Most clients wait for each answer. If `FuturesOrdered` has polled all its futures in vain, it wakes its own
    /// task, and the runtime wakes a second thread for that task. So a request that is alone stays outside.
    alone: Option<F>,
    /// Empty while `alone` holds a request.
    several: FuturesOrdered<F>,
}

impl<F: Future + Unpin> Pending<F> {
    pub(super) fn new() -> Pending<F> {
        Pending { alone: None, several: FuturesOrdered::new() }
    }

    pub(super) fn len(&self) -> usize {
        usize::from(self.alone.is_some()) + self.several.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn push_back(&mut self, request: F) {
        if self.is_empty() {
            self.alone = Some(request);
        } else {
            self.several.extend(self.alone.take().into_iter().chain([request]));
        }
    }

    /// The answer to the oldest request. `None`: there is no request.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<F::Output>> {
        let Some(request) = &mut self.alone else { return self.several.poll_next_unpin(context) };
        let answer = ready!(request.poll_unpin(context));
        self.alone = None;
        Poll::Ready(Some(answer))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn only_its_answer_wakes_the_task_of_a_request_that_is_alone() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(wakes.clone());
        let (mut context, mut pending) = (Context::from_waker(&waker), Pending::new());
        let (answer, request) = oneshot::channel();
        pending.push_back(request);
        assert_eq!(pending.poll_next(&mut context), Poll::Pending);
        assert_eq!(wakes.0.load(Ordering::SeqCst), 0);
        answer.send(1).unwrap();
        assert_eq!(wakes.0.load(Ordering::SeqCst), 1);
        assert_eq!(pending.poll_next(&mut context), Poll::Ready(Some(Ok(1))));
        assert_eq!(pending.poll_next(&mut context), Poll::Ready(None));
    }

    #[test]
    fn answers_keep_their_order_while_the_queue_grows_and_shrinks() {
        let (mut context, mut pending) = (Context::from_waker(Waker::noop()), Pending::new());
        let [(first, one), (second, two), (third, three)] = [(); 3].map(|()| oneshot::channel());
        pending.push_back(one);
        assert_eq!(pending.poll_next(&mut context), Poll::Pending);
        pending.push_back(two);
        second.send(2).unwrap();
        assert_eq!((pending.poll_next(&mut context), pending.len()), (Poll::Pending, 2));
        first.send(1).unwrap();
        assert_eq!(pending.poll_next(&mut context), Poll::Ready(Some(Ok(1))));
        third.send(3).unwrap();
        pending.push_back(three);
        for answer in [Some(Ok(2)), Some(Ok(3)), None] {
            assert_eq!(pending.poll_next(&mut context), Poll::Ready(answer));
        }
    }
}
