//! `--all` means one mirror, but the operator may believe that the whole source has failed over.

use std::time::Duration;

use cli_support::admin::gather::describe_all;
use cli_support::mirror::choice::list_mirrors;
use cli_support::session::Session;
use common::words;
use tokio::time::timeout;

use super::source_fence::Fence;

/// A script waits for the end of the failover, so advice must not take long.
const PATIENCE: Duration = Duration::from_secs(2);

/// Names the other mirrors of the same source that still have read-only topics.
pub async fn tell(session: &mut Session, mirror: &str, fence: Fence) {
    session.renew();
    let Ok(Ok(mirrors)) = timeout(PATIENCE, list_mirrors(session)).await else { return };
    let own = mirrors.iter().find(|listed| listed.mirror_name.as_str() == mirror);
    let Some(source) = own.and_then(|own| own.source_cluster_id.as_deref()) else { return };
    let of_source = mirrors.iter().filter(|listed| listed.source_cluster_id.as_deref() == Some(source));
    let mut is_answering = true;
    for other in of_source.map(|listed| listed.mirror_name.as_str()).filter(|name| *name != mirror) {
        let mut state = "may still have";
        if is_answering {
            match timeout(PATIENCE, describe_all(session, Some(other))).await {
                Ok(Ok(partitions)) if partitions.iter().all(|partition| partition.writable) => continue,
                Ok(Ok(_)) => state = "still has",
                _ => is_answering = false,
            }
        }
        println!(
            "Mirror {other} has the same source, and {state} read-only topics. If its clients move too, run: kagami \
             mirror failover {} {} --all{}",
            session.site().flags(),
            words::flag("--mirror", other),
            fence.flag()
        );
    }
}
