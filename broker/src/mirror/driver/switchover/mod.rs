//! Answers the questions of one half of a switchover, or of an unfence. `kagami_mirror::operation::switchover` decides.

pub(super) mod questions;
pub(super) mod rounds;

use common::metadata::MetadataImage;
use common::metadata::operations::{MirrorOperation, Step};
use kagami_mirror::operation::switchover::{Answers, Half, Memory, Next};
use kagami_mirror::preview::{of_switchover, stored};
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
                    proposal.progress.plan = stored(image, of_switchover(operation, image, plan));
                }
                return Turn::Propose(proposal);
            }
            Next::Wait(reason) => return Turn::Wait(Some(reason)),
        }
    }
}
