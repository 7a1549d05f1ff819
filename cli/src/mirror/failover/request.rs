//! Sends the request that starts a failover or a drill, for the topics that do not take writes yet.

use std::collections::BTreeMap;

use cli_support::admin::gather::MirrorLook;
use cli_support::admin::history::Command;
use cli_support::admin::operation::Operation;
use cli_support::failure::Failure;
use cli_support::session::Session;
use protocol::mirror::operations::Kind;
use uuid::Uuid;

use super::Preview;
use super::source_fence::Fence;

pub(super) type Topics = BTreeMap<String, Uuid>;

/// A topic of a drill takes writes already, but only the request makes its failover final.
fn not_done(look: &MirrorLook) -> Topics {
    let is_drilled = |id: &Uuid| look.head.drill.as_ref().is_some_and(|drill| drill.topics.contains(id));
    let left = look.partitions.iter().filter(|one| !one.writable || is_drilled(&one.topic_id));
    left.map(|one| (one.topic.clone(), one.topic_id)).collect()
}

/// The test of a drill writes to all its topics. So a drill asks for all of them, and the controller refuses the drill
/// if one topic has had a real failover meanwhile.
fn to_ask(look: &MirrorLook, command: &Command) -> Topics {
    match command.begins_drill() {
        true => all_topics(look),
        false => not_done(look),
    }
}

pub(super) fn all_topics(look: &MirrorLook) -> Topics {
    look.partitions.iter().map(|one| (one.topic.clone(), one.topic_id)).collect()
}

/// Gives the refusal that the failover of these topics would get.
pub async fn validate(
    session: &mut Session,
    mirror: &str,
    seen: &Preview,
    command: &Command,
) -> Result<(), Failure> {
    let left = if seen.fewer_replicas { all_topics(&seen.look) } else { not_done(&seen.look) };
    if left.is_empty() && !seen.detach {
        return Ok(());
    }
    let mut operation = Operation::new(Kind::Failover, mirror, command.note());
    operation.request.consent.fewer_replicas = seen.fewer_replicas;
    operation.request.options.detach = seen.detach;
    operation.is_all = seen.is_all;
    operation.of_topics(left.iter().map(|(name, id)| (name, *id))).validate(session).await
}

/// Returns whether the cluster fences the source.
pub async fn remove(
    session: &mut Session,
    mirror: &str,
    before: &Preview,
    command: &Command,
) -> Result<bool, Failure> {
    let (look, all, fewer_replicas) = (&before.look, before.is_all, before.fewer_replicas);
    let command = command.having_seen(look.head.newest_number);
    // A topic that is writable already may need the consent or the fence too.
    let changes_fence =
        before.fence == Fence::Always || (before.fence == Fence::Withdraw && before.writable > 0);
    let takes_writable = fewer_replicas || changes_fence || before.detach;
    let left = if takes_writable { all_topics(look) } else { to_ask(look, &command) };
    let stops_patterns = all && look.head.patterns_active;
    let kind = if command.begins_drill() { Kind::Drill } else { Kind::Failover };
    if !left.is_empty() || stops_patterns {
        let mut operation =
            Operation::new(kind, mirror, command.note()).of_topics(left.iter().map(|(name, id)| (name, *id)));
        operation.request.options.no_settle = before.no_settle;
        before.fence.put(&mut operation.request.options);
        operation.request.options.detach = before.detach;
        operation.request.consent.fewer_replicas = fewer_replicas;
        operation.request.consent.two_writers = before.two_writers;
        operation.is_all = all;
        return Box::pin(operation.start(session)).await.map(|told| told.fences_source);
    }
    // The controller has accepted no request, so the history may have no entry of this command.
    Box::pin(command.confirm_failover(session, mirror)).await;
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kagami_mirror::topics::partitions::DescribedPartition;

    use super::*;

    #[test]
    fn a_topic_is_left_while_one_partition_is_not_writable() {
        let partitions =
            [("done", true), ("done", true), ("half", true), ("half", false)].map(|(topic, writable)| {
                DescribedPartition { topic: topic.to_owned(), writable, ..Default::default() }
            });
        let look = MirrorLook { partitions: partitions.to_vec(), ..Default::default() };
        assert_eq!(not_done(&look).keys().collect::<Vec<_>>(), ["half"]);
    }

    #[test]
    fn a_drill_also_asks_for_a_topic_that_has_become_writable() {
        let partitions = [("copied", false), ("moved", true)].map(|(topic, writable)| DescribedPartition {
            topic: topic.to_owned(),
            writable,
            ..Default::default()
        });
        let look = MirrorLook { partitions: partitions.to_vec(), ..Default::default() };
        let asked = |command: Command| Vec::from_iter(to_ask(&look, &command).into_keys());
        assert_eq!(asked(Command::drill(Duration::from_secs(1))), ["copied", "moved"]);
        assert_eq!(asked(Command::new("failover")), ["copied"]);
    }
}
