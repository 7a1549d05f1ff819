//! A leader that waits for `__mirror_state` asks the source nothing. The broker asks in its place, so that an operator
//! is told which side is in trouble (ADR 35).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use common::process::clock::Clock;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{MissedTickBehavior, interval};

use super::lag::Lag;
use super::manager::Mirrors;
use super::source::SourceClient;
use super::view::MirrorView;

const PAUSE: Duration = Duration::from_secs(1);

pub async fn watch_stalled(mirrors: Arc<Mirrors>, view: Arc<MirrorView>, clock: Arc<dyn Clock>) {
    let mut turns = interval(PAUSE);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Each source is asked by itself: a source that hangs must not delay the question to another source.
    let (mut questions, mut asked) = (FuturesUnordered::new(), HashSet::<Arc<str>>::new());
    loop {
        tokio::select! {
            Some(mirror) = questions.next() => {
                asked.remove::<Arc<str>>(&mirror);
            }
            _ = turns.tick() => {
                let mut stalled = view.waiting_for_coordinator();
                for client in mirrors.clients() {
                    if let Some(lags) = stalled.remove(&client.mirror) && asked.insert(client.mirror.clone()) {
                        questions.push(ask(client, lags, clock.clone()));
                    }
                }
            }
        }
    }
}

/// Returns the mirror's name.
async fn ask(client: Arc<SourceClient>, lags: Vec<Arc<Lag>>, clock: Arc<dyn Clock>) -> Arc<str> {
    if client.metadata(Some(&[])).await.is_ok() {
        let now_ms = clock.steady_ms();
        lags.iter().for_each(|lag| lag.source_is_reachable(now_ms));
    }
    client.mirror.clone()
}
