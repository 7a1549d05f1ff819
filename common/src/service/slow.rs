//! The log event `request.slow`. The line says whether the node worked on the request or waited for something.

use std::sync::LazyLock;
use std::time::Duration;

use protocol::api::ApiKey;

use super::Call;
use crate::process::telemetry::LineLimit;

const SLOW: Duration = Duration::from_secs(1);

/// All nodes of a process write to the same log.
static LINES: LazyLock<LineLimit> = LazyLock::new(LineLimit::default);

pub(super) fn note(call: &Call, took: Duration, worked: Duration) {
    if is_slow(call.spec.key, took, worked)
        && let Some(left_out) = LINES.pass()
    {
        let (worked_ms, waited_ms) =
            (worked.as_millis() as u64, took.saturating_sub(worked).as_millis() as u64);
        let (api, client) = (call.spec.name, call.session.caller.address);
        tracing::info!(event = "request.slow", api, %client, worked_ms, waited_ms, left_out, "a request was slow");
    }
}

/// Some requests wait as long as clients want. For these requests only the work counts.
fn is_slow(api: ApiKey, took: Duration, worked: Duration) -> bool {
    let is_meant_to_wait =
        matches!(api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup);
    SLOW <= if is_meant_to_wait { worked } else { took }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_that_waits_for_records_is_not_slow() {
        let short = SLOW / 2;
        assert!(!is_slow(ApiKey::Fetch, 30 * SLOW, short) && is_slow(ApiKey::Fetch, SLOW, SLOW));
        assert!(!is_slow(ApiKey::Produce, short, short) && is_slow(ApiKey::Produce, SLOW, short));
    }
}
