//! The five numbered lines that a switchover prints.

use cli_support::interrupt::Interrupts;
use common::process::fault;
use common::words;
use kagami_report::vocabulary::SWITCHOVER_STEPS;
use protocol::mirror::alter_fence::TopicStanding;

use super::partition_count;
use crate::mirror::results::{counted, tell};

pub const DONE_BEFORE: &str = "an earlier command has done this";

pub fn show_step(number: usize, result: &str, detail: &str) {
    let name = SWITCHOVER_STEPS[number - 1].word;
    println!("{number} {name:<10} {result:<3} {detail}");
}

pub async fn step_done(number: usize, detail: &str) {
    show_step(number, "ok", detail);
    tell!(Switchover { steps_done: counted(number) });
    fault::point("switchover.step", number).await;
}

/// From step 4 on, an end in the middle would leave both clusters read-only.
pub async fn despite<T>(interrupts: &mut Interrupts, mut work: impl Future<Output = T> + Unpin) -> T {
    loop {
        tokio::select! {
            result = &mut work => return result,
            () = interrupts.pressed() => eprintln!("kagami: the hand-over has begun, so the switchover goes on"),
        }
    }
}

pub fn fenced_text(source: &str, topics: &[TopicStanding]) -> String {
    format!(
        "{source} refuses writes to {}; producers wait and try again",
        words::count(topics.len(), "topic")
    )
}

pub fn drained_text(topics: &[TopicStanding], with_groups: bool) -> String {
    let count = words::number(partition_count(topics));
    let groups = if with_groups { "group offsets copied" } else { "this mirror copies no group offsets" };
    format!("{count} of {count} log ends are equal and stand still; {groups}")
}
