//! A leader that waits for `__mirror_state` asks the source nothing. The broker asks in its place, so that an operator
//! is told which side is in trouble (ADR 57).

use std::sync::Arc;
use std::time::Duration;

use common::process::clock::Clock;

use super::Mirrors;
use crate::lag::Lag;
use crate::metadata_sync::turns::ask_each;
use crate::source::SourceClient;
use crate::view::MirrorView;

const PAUSE: Duration = Duration::from_secs(1);

pub async fn watch_stalled(mirrors: Arc<Mirrors>, view: Arc<MirrorView>, clock: Arc<dyn Clock>) {
    let due = move || {
        let mut stalled = view.waiting_for_coordinator();
        let questions = mirrors.clients().into_iter().filter_map(|client| {
            let (mirror, lags) = stalled.remove_entry(&client.mirror)?;
            Some((mirror, ask(client, lags, clock.clone())))
        });
        questions.collect::<Vec<_>>()
    };
    ask_each(PAUSE, due).await;
}

async fn ask(client: Arc<SourceClient>, lags: Vec<Arc<Lag>>, clock: Arc<dyn Clock>) {
    if client.metadata(Some(&[])).await.is_ok() {
        let now_ms = clock.steady_ms();
        lags.iter().for_each(|lag| lag.source_is_reachable(now_ms));
    }
}
