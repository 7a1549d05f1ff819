//! Where the work for clients runs (rules.md#client-threads). To decode, authorize and answer one request can take a
//! thread for seconds, and the client needs no right for that. Raft and the heartbeats must not wait for such a thread.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};

use common::process::runtime::SideRuntime;
use common::process::task::spawn_on;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Mutex as Line, OwnedMutexGuard};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

/// Of each runtime. For forwarded requests, a large request takes one thread, and the other stays for small requests.
pub const THREADS: usize = 2;
/// A request up to this size takes milliseconds. Commands and the brokers' own requests are usually far smaller.
const SMALL_REQUEST_BYTES: usize = 64 << 10;

/// The server owns these threads. They are apart, so that a flood at the controller's listener delays no broker.
pub struct ClientThreads {
    pub listeners: SideRuntime,
    pub forwarded: SideRuntime,
}

impl ClientThreads {
    pub fn new() -> io::Result<ClientThreads> {
        Ok(ClientThreads {
            listeners: SideRuntime::new("clients", THREADS)?,
            forwarded: SideRuntime::new("forwarded", THREADS)?,
        })
    }
}

/// Runs the requests that brokers send on.
pub struct Forwarded {
    runtime: Handle,
    turns: Arc<Turns>,
}

impl Forwarded {
    pub fn new(threads: &ClientThreads) -> Forwarded {
        Forwarded { runtime: threads.forwarded.handle().clone(), turns: Arc::default() }
    }

    /// If the caller goes, the work ends at its next await. An error: the work panicked, or the controller stops.
    pub async fn run<T: Send + 'static>(
        &self,
        principal: String,
        request_bytes: usize,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let turns = self.turns.clone();
        AbortOnDropHandle::new(spawn_on(&self.runtime, "forwarded request", async move {
            let _turn = turns.wait(principal, request_bytes).await;
            work.await
        }))
        .await
    }
}

/// A decoded request takes many times its size, so only one large request runs at a time. Each principal has one place
/// in the common line, so a flood delays the large request of another principal by one request only.
#[derive(Default)]
struct Turns {
    common: Arc<Line<()>>,
    by_principal: Mutex<HashMap<String, Weak<Line<()>>>>,
}

impl Turns {
    /// `None`: the request is small, and needs no turn.
    async fn wait(&self, principal: String, request_bytes: usize) -> Option<[OwnedMutexGuard<()>; 2]> {
        if request_bytes <= SMALL_REQUEST_BYTES {
            return None;
        }
        let own = self.line_of(principal).lock_owned().await;
        Some([self.common.clone().lock_owned().await, own])
    }

    fn line_of(&self, principal: String) -> Arc<Line<()>> {
        let mut lines = self.by_principal.lock();
        lines.retain(|_, line| line.strong_count() > 0);
        let line = lines.get(&principal).and_then(Weak::upgrade).unwrap_or_default();
        lines.insert(principal, Arc::downgrade(&line));
        line
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_flood_of_large_requests_lets_small_requests_and_other_principals_pass() {
        let turns = Turns::default();
        let large = |principal: &str| Box::pin(turns.wait(principal.to_owned(), SMALL_REQUEST_BYTES + 1));
        let first = large("User:flood").now_or_never().expect("nobody is ahead");
        let (mut second, mut other) = (large("User:flood"), large("User:operator"));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(other.as_mut().now_or_never().is_none());
        assert!(turns.wait("User:flood".to_owned(), SMALL_REQUEST_BYTES).now_or_never().is_some());
        drop(first);
        assert!(second.as_mut().now_or_never().is_none());
        assert!(other.now_or_never().is_some());
        assert!(second.now_or_never().is_some());
    }

    #[tokio::test]
    async fn the_work_ends_when_its_caller_goes() {
        let threads = ClientThreads::new().unwrap();
        let forwarded = Forwarded::new(&threads);
        let (mut watcher, held) = oneshot::channel::<()>();
        let work = async move {
            let _held = held;
            std::future::pending::<()>().await;
        };
        assert!(forwarded.run(String::new(), 0, work).now_or_never().is_none());
        tokio::time::timeout(std::time::Duration::from_secs(60), watcher.closed()).await.unwrap();
    }
}
