//! A failover of a whole mirror with the flags that the console offers.

use tokio::time::Instant;

use super::source_fence::Fence;
use super::{FailedOver, Preview, finish, request, submit};
use crate::admin::history::Command;
use crate::admin::wait::OnProgress;
use crate::failure::Failure;
use crate::mirror::selection::Selection;
use crate::session::Session;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Choices {
    pub fence: Fence,
    pub fewer_replicas: bool,
    pub two_writers: bool,
}

impl Choices {
    /// As for the verb, a cluster that cannot fence yet still fails over. `FailedOver::fences_source` tells that.
    pub async fn fail_over(
        self,
        session: &mut Session,
        mirror: &str,
        command: &Command,
        progress: OnProgress<'_>,
    ) -> Result<FailedOver, Failure> {
        let began = Instant::now();
        if self.fewer_replicas {
            request::require_fewer_replicas_level(session).await?;
        }
        let before = Preview::last(session, mirror, &Selection::all(), command).await?;
        let before = before.with_fewer_replicas(self.fewer_replicas).with_fence(self.fence);
        let mut before = Preview { two_writers: self.two_writers, ..before };
        submit(session, mirror, &mut before, command).await?;
        finish(session, mirror, before, command, began, progress).await
    }
}

impl FailedOver {
    /// The failover was a repetition.
    pub fn was_writable(&self) -> bool {
        self.before.is_done()
    }

    pub fn fences_source(&self) -> bool {
        self.before.fences_source()
    }
}
