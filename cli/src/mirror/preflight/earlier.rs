//! For a switchover of a mirror whose topics are writable already: finds out which cluster took over last, to advise
//! the operator, and whether an earlier run of `--writers-stopped` may count as done.

use std::collections::BTreeSet;

use cli_support::admin::history::{self, Entry};
use cli_support::failure::Failure;
use cli_support::output;
use common::words;
use kagami_mirror::operation::switchover::named;
use kagami_mirror::sides::direction::{Direction, FORKS};
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::operations::Kind;

use crate::mirror::history_order::direction::{DOUBTS, Objections, Past, taken_over_here, warn_of_unknown};
use crate::mirror::pair::{Pair, topic_names};
use crate::mirror::rejoin::direction;

/// What the operator can do with a mirror that has released `topics`.
pub async fn advice(pair: &mut Pair, topics: &BTreeSet<String>) -> String {
    let (source, copy) = pair.names();
    let other = Box::pin(unless_copy_took_over_last(pair, topics, IfUnknown::Object)).await;
    other.unwrap_or_else(|| format!("After a failover, make {source} a copy of {copy}: {}", pair.failback()))
}

/// What to do if a history lacks the release of a topic, as after a failover under 0.1.0.
#[derive(Clone, Copy, PartialEq)]
enum IfUnknown {
    Object,
    Warn,
}

fn is_in_doubt(found: &Objections<'_>, if_unknown: IfUnknown) -> bool {
    !found.doubtful.is_empty() || (if_unknown == IfUnknown::Object && !found.unknown.is_empty())
}

/// After a round trip each cluster has a mirror that copies nothing. So the names alone do not tell the direction.
async fn unless_copy_took_over_last(
    pair: &mut Pair,
    topics: &BTreeSet<String>,
    if_unknown: IfUnknown,
) -> Option<String> {
    let (source, copy) = pair.names();
    let not_known = |why: &str| {
        format!(
            "The command cannot tell which cluster took over last ({why}). Compare `kagami mirror history` at \
             {source} and at {copy}"
        )
    };
    let at_source = Box::pin(Past::read_if_kept(&mut pair.source, &pair.copy_id)).await;
    let at_copy = Box::pin(Past::read_if_kept(&mut pair.copy, &pair.source_id)).await;
    let (at_source, at_copy) = match (at_source, at_copy) {
        (Ok(at_source), Ok(at_copy)) => (at_source, at_copy),
        (Err(failure), _) | (_, Err(failure)) => return Some(not_known(&failure.to_string())),
    };
    if at_source.is_in_drill(topics) {
        let status = output::next(pair.source.site().status_command());
        return Some(format!(
            "{source} is only in a drill. End the drill, or make its failover final. To see the drill, \
             run: {status}"
        ));
    }
    let directions =
        Box::pin(direction::ask(&mut pair.copy, &pair.mirror, &Default::default(), topics)).await;
    let directions = directions.unwrap_or_default();
    if !directions.topics(Direction::Forked).is_empty() {
        return Some(not_known(FORKS));
    }
    let mut found = taken_over_here(&at_source, &at_copy, topics, |_| true);
    for by_history in [&mut found.later_here, &mut found.doubtful, &mut found.unknown] {
        by_history.retain(|topic| !directions.decides(topic));
    }
    found.later_here.extend(directions.topics(Direction::Onward));
    if is_in_doubt(&found, if_unknown) {
        let why = if found.doubtful.is_empty() { "a history lacks the release of a topic" } else { DOUBTS };
        return Some(not_known(why));
    }
    if found.later_here.is_empty() {
        warn_of_unknown(found.unknown, &copy);
        return None;
    }
    let later = words::some_of(found.later_here);
    let (flags, from) = (pair.copy.site().flags(), pair.source.site().as_from());
    Some(format!(
        "The last known change of sides made {source} writable: {later}. If production runs there, make {copy} a \
         copy of {source}: {}",
        output::next(format!("kagami mirror failback {flags} {from} --dry-run"))
    ))
}

/// Keeps the topics that such a run has released. A failover has drained nothing, and a source that copies back has
/// records beyond the release that are not its own.
pub async fn keep_switched(pair: &mut Pair, topics: &mut Vec<TopicStanding>) -> Result<(), Failure> {
    let (source, copy) = pair.names();
    let there = pair.look_at_any_source(named(topics)).await?.unwrap_or_default();
    let entries = history::read(&mut pair.copy, Some(&pair.mirror)).await?;
    let all = BTreeSet::from_iter(topic_names(topics));
    topics.retain(|topic| was_switched(&entries, &topic.name));
    if topics.is_empty() {
        let advice = advice(pair, &all).await;
        return Err(Failure::refused(format!(
            "mirror {} copies no topic, and its history shows no switchover as the reason. Nothing was changed. \
             {advice}",
            pair.mirror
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
    let switched = BTreeSet::from_iter(topic_names(topics));
    let objection = Box::pin(unless_copy_took_over_last(pair, &switched, IfUnknown::Warn)).await;
    let Some(advice) = objection else { return Ok(()) };
    Err(Failure::refused(format!("mirror {} copies no topic. Nothing was changed. {advice}", pair.mirror)))
}

fn was_switched(entries: &[Entry], topic: &str) -> bool {
    history::last_release(entries, topic).and_then(history::kind_of_release) == Some(Kind::SwitchoverCopy)
}

#[cfg(test)]
mod tests {
    use protocol::mirror::mirror_commands::HistoryEntry;

    use super::*;

    #[test]
    fn a_release_that_no_history_has_does_not_stop_a_repeated_run() {
        let unknown = Objections { unknown: vec!["a"], ..Default::default() };
        assert!(!is_in_doubt(&unknown, IfUnknown::Warn));
        assert!(is_in_doubt(&unknown, IfUnknown::Object));
        assert!(is_in_doubt(&Objections { doubtful: vec!["b"], ..unknown }, IfUnknown::Warn));
    }

    #[test]
    fn step_5_and_an_entry_that_cannot_tell_are_no_switchover_of_the_topic() {
        let switchover = HistoryEntry { verb: "switchover".into(), ..Default::default() };
        let step_5 =
            HistoryEntry { topics: vec!["a".into()], released: Some(Vec::new()), ..switchover.clone() };
        assert!(!was_switched(&[step_5.into()], "a"));
        assert!(!was_switched(&[HistoryEntry { topics: vec!["b".into(); 10], ..switchover }.into()], "a"));
    }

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
