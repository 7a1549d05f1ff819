//! PURE: turns the reasons in the preview of an operation, such as a failback, into findings with advice. A status
//! explains the same codes by what has happened, and a preview by what would happen.

use std::collections::BTreeSet;

use common::metadata::operations::Kind;
use common::words::topic_flag;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::reason::sentences::begins_with_partition_of;
use protocol::mirror::preview::PreviewReason;

use crate::status::command::Command;
use crate::status::finding::{Detail, Finding};

const SAME_NAME: &str = "the source has a different topic with the same name (it has another id)";

/// Each cause once, and the obstacles first.
pub fn findings<'a>(
    kind: Kind,
    mirror: &str,
    reasons: impl IntoIterator<Item = &'a PreviewReason>,
) -> Vec<Finding> {
    let all = Finding::of_reasons(reasons.into_iter().map(|one| &one.reason));
    let explain = |mut found: Finding| {
        for Detail { topics, text } in &mut found.details {
            topics.retain(|topic| !begins_with_partition_of(text, topic));
        }
        Finding { mirror: Some(mirror.to_owned()), ..explained(kind, mirror, found) }
    };
    all.into_iter().map(explain).collect()
}

fn of_mirror(verb: &str, mirror: &str) -> Command {
    Command::kagami(&format!("mirror {verb}")).option("--mirror", mirror)
}

/// The topics must be writable.
pub fn recopy(mirror: &str, topics: &BTreeSet<String>) -> Command {
    let command = of_mirror("add", mirror).with(&topic_flag(topics));
    command.with("--recopy --delete-local-records --dry-run").to("shows what copying again would delete")
}

fn explained(kind: Kind, mirror: &str, found: Finding) -> Finding {
    use ReasonCode::*;
    let topics = found.topics.clone();
    let says = |problem: &str| Finding {
        problem: problem.to_owned(),
        details: vec![Detail { topics: topics.clone(), text: String::new() }],
        ..found.clone()
    };
    let source = if kind == Kind::Failback { "The cluster that took over" } else { "The source" };
    let plain = found.clone().so("").fix("");
    let changes_source = kind == Kind::ChangeSource;
    match ReasonCode::from_name(&found.code) {
        Some(TombstonesExpired) => says("deleted keys can come back in compacted topics")
            .so(format!(
                "The failover is older than delete.retention.ms, or its time is not known. {source} may have dropped \
                 tombstones that never arrive in this cluster."
            ))
            .fix("when the copy has caught up, and before a switchover, compare both clusters. If they differ, fail \
                  these topics over and copy them again.")
            .run(of_mirror("verify", mirror).to("compares both clusters"))
            .run(of_mirror("failover", mirror).with(&topic_flag(&topics)).with("--dry-run").to("only if they differ"))
            .run(recopy(mirror, &topics).to("after that failover")),
        Some(OldestNotCopied) => says("the copy will at first lack the oldest records of the source")
            .so("This cluster has deleted these records. The brokers copy them again by themselves, unless a start \
                 point or the retention of this cluster excludes them. Until then, `verify` can show a difference."),
        Some(TopicStays) => says("the switchover does not move some topics")
            .so("They stay in this cluster, and their clients must go on using it.")
            .fix("to move a topic, first add it to the mirror of the other cluster."),
        Some(OnlyAtSource) => says("the failback does not take topics that exist only at the source")
            .so("They get no copy in this cluster.")
            .fix("to copy them too, name them among the topics of the failback, or add them afterwards."),
        Some(OnlyAtOldSource) => says("some topics match the mirror's patterns, but exist only in this cluster")
            .so("The failback leaves them writable and without a copy, so the readiness check fails afterwards.")
            .fix("at the other cluster, add them to the mirror that copied this one, and move them with a switchover. \
                  If production does not need them, delete them in this cluster, or name them in \
                  mirror.topics.exclude."),
        Some(OtherAtOldSource) => says("the cluster that took over has a different topic with the same name")
            .so("Kagami never merges two topics. The failback leaves both writable and without a copy, so the \
                 readiness check fails afterwards.")
            .fix("keep the topics at the cluster that took over, because they have the records of production. In this \
                  cluster, read the records that you still need, and then delete the topics. The mirror then copies \
                  those of production. To keep both without a copy, name them in mirror.topics.exclude."),
        Some(CannotFence) => plain
            .so("The failover goes on, but producers can still write to the source, and the readiness check fails.")
            .fix("grant the missing permission, or upgrade the source. Until then, keep the clients away from it."),
        Some(NeedsConsent) => plain
            .so(format!("The {} does not begin, and no record is deleted.", kind.noun()))
            .fix("check the numbers. If you accept the loss, repeat the request with that consent."),
        Some(DiskFull) => Finding { problem: "a broker has no room for its salvage files".to_owned(), remedy: Vec::new(), ..plain }
            .so("The topics would become read-only, and would copy nothing until there is room."),
        Some(Paused) => plain
            .fix("end the pause first.")
            .run(of_mirror("resume", mirror).with("--dry-run").to("shows what that would delete")),
        Some(SourceSilent) => plain
            .so("Without the source, Kagami cannot check this step.")
            .fix("restore the source or the network link, and try again."),
        Some(SourceInDrill) => plain.fix("end the drill at the source, or make its failover final. Then try again."),
        Some(ReadOnlySource) if changes_source => says("the new source does not accept writes to some topics")
            .so("It has not taken over, so it may still truncate its log.")
            .fix("fail over at the new source first, or name the cluster where production runs."),
        Some(TopicIdMismatch) if changes_source => says(SAME_NAME)
            .so("This cluster has copied the topic of the old source, and the new source has created its own. Kagami \
                 never merges two topics.")
            .fix("keep the topics at the new source, because they have the records of production. In this cluster, \
                  fail them over to keep the old records until their retention ends. Or delete them in this cluster, so \
                  that the mirror can copy those of production. Then repeat the change of source.")
            .run(of_mirror("failover", mirror).with(&topic_flag(&topics)).with("--dry-run")),
        Some(TopicIdMismatch) if matches!(kind, Kind::Add | Kind::Failback | Kind::Undo) => {
            Finding { problem: SAME_NAME.to_owned(), ..plain }
                .so("Neither topic is a copy of the other, and Kagami never merges two topics.")
                .fix("leave these topics out, or keep only those that production uses. `kagami status` shows which \
                      cluster is production. At the cluster that is not production, read the records that you still \
                      need, and then delete the topics there.")
        }
        Some(TopicNotFound) if changes_source => plain
            .so("A mirror has one source for all its topics, and the new source has no copy of these topics.")
            .fix("to keep their records until their retention ends, fail these topics over in this cluster. Otherwise \
                  delete them here. Then repeat the change of source.")
            .run(of_mirror("failover", mirror).with(&topic_flag(&topics)).with("--dry-run")),
        Some(ReadOnlySource) if kind == Kind::Drill => plain,
        _ if kind == Kind::Drill => plain
            .so("A drill needs a healthy copy, because its undo could fail otherwise.")
            .fix("repair the copy first, or leave these topics out of the drill.")
            .run(Command::kagami("status").to("shows what is wrong")),
        Some(SourceDiffers) => says("Kagami cannot find the last offset that both logs have in common")
            .so("These topics have records in this cluster. They would become read-only, and would copy nothing.")
            .fix("if the source has all records that you need, copy the topics again. The brokers first save the old \
                  records in salvage files.")
            .run(recopy(mirror, &topics)),
        Some(NeedsRecopy) => says("compaction in this cluster has removed records that the source keeps")
            .so("The copy would never become equal to the source.")
            .fix("give these topics the source's cleanup.policy in this cluster, and copy them again. The brokers \
                  first save the old records in salvage files.")
            .run(recopy(mirror, &topics)),
        Some(SourceShorter) => Finding { problem: "the source lacks records of this cluster".to_owned(), ..plain }
            .so("This cluster may hold the only copy of these records.")
            .fix("check the source before you delete anything."),
        Some(ReadOnlySource) => plain
            .so("Neither cluster would accept writes to it.")
            .fix("if the source is failing over or electing a leader, try again. Otherwise check where production runs."),
        Some(NotKnown) => Finding { problem: "the brokers cannot count what would be deleted".to_owned(), ..plain }
            .fix("try again when all partitions have a leader.")
            .run(Command::kagami("status").to("shows what is wrong")),
        _ => plain,
    }
}

#[cfg(test)]
mod tests;
