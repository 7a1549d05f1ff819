//! `--writers-stopped` for a mirror that copies nothing: only an earlier run of that command may count as done.

use common::switchover::{Side, named};
use protocol::mirror::alter_fence::TopicStanding;

use super::pair::Pair;
use crate::failure::Failure;
use crate::mirror::history::{self, Entry};

/// Keeps the topics that such a run has released. A failover has drained nothing, and a source that copies back has
/// records beyond the release that are not its own.
pub async fn keep_switched(pair: &mut Pair, topics: &mut Vec<TopicStanding>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let there = match pair.look(Side::Source, named(topics)).await {
        // Apache Kafka has no fences, and copies nothing.
        Err(Failure::Refused(_)) => Vec::new(),
        there => there?,
    };
    let entries = history::read(&mut pair.copy, Some(&pair.mirror)).await?;
    topics.retain(|topic| was_switched(&entries, &topic.name));
    if topics.is_empty() {
        return Err(Failure::refused(format!(
            "mirror {} copies no topic, and its history shows no switchover as the reason. Nothing was changed. After \
             a failover, make {source} a copy of {copy}: {}",
            pair.mirror,
            pair.failback()
        )));
    }
    let is_closed = |there: &TopicStanding| there.fence.is_some() || there.copied_from.is_some();
    if there.iter().any(is_closed) {
        pair.arguments.writers_stopped = false;
        return Err(Failure::refused(format!(
            "{copy} has taken over, and {source} is read-only already. Nothing was changed. Leave out \
             --writers-stopped: {}",
            pair.again()
        )));
    }
    Ok(())
}

fn was_switched(entries: &[Entry], topic: &str) -> bool {
    let last =
        entries.iter().rfind(|entry| history::is_release(entry) && history::may_name(&entry.told, topic));
    last.is_some_and(|entry| &*entry.told.verb == "switchover")
}

#[cfg(test)]
mod tests {
    use protocol::mirror::mirror_commands::HistoryEntry;

    use super::*;

    #[test]
    fn only_the_last_release_of_the_topic_counts() {
        for (history, expected) in [
            (vec![], false),
            (vec![("failover", "a")], false),
            (vec![("switchover", "b")], false),
            (vec![("switchover", "a"), ("undo", "a"), ("failover", "a")], false),
            (vec![("failover", "a"), ("undo", "a"), ("switchover", "a")], true),
            (vec![("switchover", "a"), ("failover", "b"), ("alter", "a")], true),
        ] {
            let entry = |&(verb, topic): &(&'static str, &'static str)| {
                Entry::from(HistoryEntry {
                    verb: verb.into(),
                    topics: vec![topic.into()],
                    ..Default::default()
                })
            };
            assert_eq!(
                was_switched(&Vec::from_iter(history.iter().map(entry)), "a"),
                expected,
                "{history:?}"
            );
        }
    }
}
