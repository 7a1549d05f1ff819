//! Decides whether a failover fences its source by default: it does, unless the source's leaders answer (ADR 182).
//! Controllers never connect to a source, so the brokers ask.

use std::time::Duration;

use common::metadata::features::METADATA_FEATURE;
use common::metadata::operations::MirrorOperation;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kagami_mirror::sides::source_fence::order::deciding_topics;
use protocol::proto::controller::report_mirror_response::LeaderProbe;
use tokio::time::{Instant, timeout_at};

use super::ApiContext;

/// A broker gives the source 2 s.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// A broker that is cut off from the source fails sooner than the others succeed.
const AFTER_FIRST_FAILURE: Duration = Duration::from_millis(250);
const FIRST_LEVEL_THAT_PROBES: i16 = 8;

pub(super) async fn needs_fence(context: &ApiContext, failover: &MirrorOperation) -> bool {
    let image = context.image();
    let probe =
        LeaderProbe { mirror: failover.mirror.to_string(), topics: deciding_topics(&image, failover) };
    let mut able = Vec::from_iter(image.brokers.iter());
    able.retain(|(_, it)| {
        it.features.get(METADATA_FEATURE).is_some_and(|it| it.1 >= FIRST_LEVEL_THAT_PROBES)
    });
    if probe.topics.is_empty() || able.is_empty() {
        return false;
    }
    // A rebuilt cluster contacts no other cluster before it fails over.
    if failover.validate_only && image.is_paused_by_rebuild(&failover.mirror) {
        return true;
    }
    let mut answers = FuturesUnordered::new();
    for (id, _) in able.into_iter().filter(|(_, broker)| !broker.fenced) {
        answers.push(context.questions.probe(*id, probe.clone(), PATIENCE));
    }
    let mut deadline = Instant::now() + PATIENCE;
    while let Ok(Some(have_answered)) = timeout_at(deadline, answers.next()).await {
        if have_answered {
            return false;
        }
        deadline = deadline.min(Instant::now() + AFTER_FIRST_FAILURE);
    }
    true
}
