//! PURE: what must hold for a switchover besides equal logs: movable topics, equal configs, and copied group offsets
//! and ACLs. The cluster and the command's preview both ask here, so that they agree.

use common::config::topic::copying::{DescribedTopic, LocalTopic, MayKeepLess};
use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::describe_mirrors::{AclReport, GroupOffsets};
use protocol::mirror::reason::DescribedReason;

use crate::reason::{ReasonCode, Severity};

/// Words that follow the name of the topic.
pub fn obstacle_at_source(source: &TopicStanding, copy: &TopicStanding) -> Option<&'static str> {
    let obstacles = [
        (
            source.partitions == 0,
            "does not exist with the id of the copy. First fail that topic over at the copy, or delete it there",
        ),
        (source.drilled_by.is_some(), "is only in a drill"),
        (!source.released, "is a read-only copy itself"),
        (source.fence.is_some(), "is part of a switchover to another cluster"),
        (source.partitions != copy.partitions, "has partitions that the copy does not have yet"),
    ];
    obstacles.into_iter().find(|(holds, _)| *holds).map(|(_, why)| why)
}

/// Whether this reason of the readiness check stops a switchover of the topics that `moves` accepts.
pub fn stops_switchover(reason: &DescribedReason, moves: impl Fn(&str) -> bool) -> bool {
    use ReasonCode::*;
    match (reason.topic.as_deref(), ReasonCode::from_name(&reason.code)) {
        (Some(topic), _) if !moves(topic) => false,
        (
            None,
            Some(PatternsStopped | ListingFails | TopicNotFound | TopicSkipped | LeftBehind | NameClash),
        ) => false,
        // Before `--writers-stopped`, an operator may have set the same fence by hand.
        (Some(_), Some(SourceSuperseded)) => false,
        // The plan of the reverse mirror counts these records, and asks for their own consent.
        (_, Some(StartsAboveSource)) => false,
        // The copy lacks nothing, but as production it would bring deleted records back.
        (_, Some(DeletedRecordsKept)) => true,
        // The drain ends a lag.
        (_, code) => reason.fails && code.is_none_or(|code| code.severity() != Severity::Lags),
    }
}

/// A key that the mirror is going to change. If the sides changed before that, the reverse mirror would put the old
/// value on both sides.
pub fn differing_key(
    source: &DescribedTopic,
    copy: &DescribedTopic,
    is_excluded: impl Fn(&str) -> bool,
) -> Option<String> {
    let copy = LocalTopic { own: &copy.own, defaults: std::slice::from_ref(&copy.inherited) };
    copy.plan(source, is_excluded, MayKeepLess::OwnValues).changes.into_keys().next()
}

pub const NO_ROUND_OF_OFFSETS: &str = "no sync of group offsets has been complete";

pub fn has_round_of_offsets(offsets: &GroupOffsets, within_ms: i64) -> bool {
    (0..within_ms).contains(&offsets.full_round_began_ms_ago)
}

#[derive(Debug)]
pub enum AclVerdict {
    Done,
    /// Waiting would not help, or would take the whole delay of a deletion.
    Warn(String),
    Wait(String),
}

/// Only a round that began in the last `passed_ms` counts.
pub fn judge_acls(report: Option<&AclReport>, passed_ms: i64) -> AclVerdict {
    let Some(report) = report else { return AclVerdict::Wait("no broker has told of the ACLs".to_owned()) };
    let is_new = (0..passed_ms).contains(&report.tried_ms_ago);
    match (report.obstacle.as_deref(), &report.round) {
        _ if report.is_off => AclVerdict::Done,
        // Many sources have no authorizer, or do not show their ACLs to the mirror.
        (Some(why), None) if is_new => AclVerdict::Warn(format!("the mirror copies no ACLs: {why}")),
        (Some(why), _) => AclVerdict::Wait(format!("the mirror has not copied the newest ACLs: {why}")),
        (None, Some(round)) if is_new && round.left_for_later + round.unconfirmed == 0 => {
            match round.to_delete - round.revoked {
                0 => AclVerdict::Done,
                count => {
                    let names: String =
                        round.named_to_delete.iter().map(|acl| format!("\n  {acl}")).collect();
                    AclVerdict::Warn(format!(
                        "the source has deleted {count} {} that the switchover does not remove from the copy. Afterwards use \
                     `kagami acl remove` at the new source. The mirror has announced these deletions:{names}",
                        if count == 1 { "ACL" } else { "ACLs" }
                    ))
                }
            }
        }
        (None, _) => AclVerdict::Wait("the mirror has not copied the newest ACLs".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use protocol::mirror::describe_mirrors::AclRound;

    use super::*;

    #[test]
    fn a_switchover_waits_for_a_new_round_unless_the_mirror_copies_no_acls() {
        let round =
            |to_delete, left_for_later| Some(AclRound { to_delete, left_for_later, ..Default::default() });
        for (is_off, tried_ms_ago, obstacle, round, expected) in [
            (true, -1, Some("no authorizer"), None, "Done"),
            (false, -1, None, None, "Wait"),
            (false, -1, Some("no partition"), None, "Wait"),
            (false, 99, None, round(0, 0), "Done"),
            (false, 100, None, round(0, 0), "Wait"),
            (false, 99, None, round(0, 1), "Wait"),
            (false, 99, None, round(1, 0), "Warn"),
            (false, 99, None, round(1, 0).map(|it| AclRound { unconfirmed: 1, ..it }), "Wait"),
            (false, 99, None, round(1, 0).map(|it| AclRound { revoked: 1, ..it }), "Done"),
            (false, 99, Some("no right"), None, "Warn"),
            (false, 99, Some("no answer"), round(0, 0), "Wait"),
        ] {
            let told = AclReport { is_off, tried_ms_ago, obstacle: obstacle.map(Into::into), round };
            let verdict = format!("{:?}", judge_acls(Some(&told), 100));
            assert!(verdict.starts_with(expected), "{told:?}: {verdict}");
        }
        assert!(matches!(judge_acls(None, 100), AclVerdict::Wait(_)));
    }
}
