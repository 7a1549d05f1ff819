//! Drives this cluster's side of a switchover between two Kagami clusters, or an unfence.
//!
//! The clusters share no transaction. So a switchover is two operations with one id, one at each cluster, and each
//! reads the other's progress through its own mirror. The source *fences* its topics: it refuses writes. When logs,
//! configs and group offsets are equal, the copy stores a *ticket*, which allows one takeover. The source then *seals*
//! the fence, which makes it permanent and names that ticket. The copy reads the seal, and takes over.
//!
//! `Half`, in `kagami_mirror::operation::switchover`, decides one side's next step. `questions` asks the brokers of
//! both clusters for it, and `rounds` waits for the sync jobs.
//!
//! Each cluster changes only its own metadata, and at most one of them accepts writes, unless an operator forces it.

pub(super) mod questions;
pub(super) mod rounds;

use common::metadata::MetadataImage;
use common::metadata::operations::{MirrorOperation, Step};
use kagami_mirror::operation::dry_run::{of_switchover, stored};
use kagami_mirror::operation::switchover::{Answers, Half, Memory, Next};
use tokio::time::Instant;

use self::questions::Questions;
use super::steps::Turn;

pub(super) async fn turn(
    questions: &mut Questions<'_>,
    operation: &MirrorOperation,
    image: &MetadataImage,
    memory: &mut Memory,
    began: Instant,
) -> Turn {
    let (half, mut answers) = (Half::of(operation, image), Answers::default());
    loop {
        match half.next(&answers, memory, began.elapsed().as_millis() as i64) {
            Next::Ask(question) => Box::pin(questions.ask(operation, question, &mut answers)).await,
            Next::Propose(mut proposal) => {
                // The check before the fence is the preview.
                if let (Step::Ready, Some(Ok(plan))) = (operation.progress.step, &answers.way_back) {
                    proposal.progress.plan = Some(stored(of_switchover(operation, image, plan)));
                }
                return Turn::Propose(proposal);
            }
            Next::Wait(reason) => return Turn::Wait(Some(reason)),
        }
    }
}
