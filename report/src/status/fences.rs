//! PURE: the findings for a *fence*, which makes this cluster refuse writes to topics. It comes from a switchover (a
//! planned swap of source and copy) that has not ended, or from a failover at another cluster.

use common::metadata::fences::FAILOVER_TICKET;
use common::words::{clock, count};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::mirror::alter_fence::{FenceStage, ListedFence};

use super::command::{Access, Command};
use super::finding::{Finding, Severity};

pub fn is_of_failover(listed: &ListedFence) -> bool {
    listed.fence.ticket == FAILOVER_TICKET
}

/// Until a switchover has ended, no cluster takes the writes of its topics.
pub fn reason(listed: &ListedFence) -> Option<Reason> {
    let (peer, topics) = (listed.fence.peer_name.as_str(), listed.topics.len());
    if is_of_failover(listed) {
        return Some(Reason::new(
            ReasonCode::FencedByFailover,
            format!("{peer} has taken over {}", count(topics, "topic")),
        ));
    }
    let detail = format!("a switchover with {peer} has not ended. Topics that may refuse writes: {topics}");
    (listed.fence.stage != FenceStage::Moved).then(|| Reason::new(ReasonCode::WaitsForPeer, detail))
}

/// Completes a `failback` command. Without a reverse mirror it covers each pair that has failed over.
pub(super) fn failback_preview(failback: Command, from: &str, reverse: Option<&str>) -> Command {
    let failback = failback.option("--from", from);
    match reverse {
        Some(reverse) => failback.option("--mirror", reverse).with("--dry-run"),
        None => failback.with("--dry-run"),
    }
}

/// `known` is the name by which the user knows the other cluster. `reverse` is the mirror for a failback.
pub fn finding(
    listed: &ListedFence,
    known: Option<&str>,
    reverse: Option<&str>,
    here: &Access,
    now_ms: i64,
) -> Finding {
    let (fence, name) = (&listed.fence, here.name.as_str());
    let (peer, topics) = (known.unwrap_or(fence.peer_name.as_str()), count(listed.topics.len(), "topic"));
    let (since, until) = (clock(fence.since_ms, now_ms), clock(fence.until_ms, now_ms));
    let unfinished = |direction: &str| {
        let problem = format!("a switchover {direction} {peer} has not ended");
        Finding::new(ReasonCode::WaitsForPeer.name(), Severity::NotReady, problem)
    };
    let again = |command: Command| {
        // Each client that may alter a mirror can choose the name of the peer.
        let doubt = if peer.contains(':') { ". First make sure that this address is yours" } else { "" };
        command
            .option("--mirror", &fence.mirror_name)
            .to(format!("ends the switchover; with --cancel, the source stays the source{doubt}"))
    };
    let finding = match fence.stage {
        FenceStage::Closing if fence.until_ms < 0 => unfinished("to")
            .so(format!(
                "Since {since}, {name} holds back the writes to {topics} that came too late to move."
            ))
            .fix("wait. The writes continue when the switchover has ended."),
        FenceStage::Closing | FenceStage::Closed => unfinished("to")
            .so(format!("Since {since}, {name} holds back the writes to {topics}."))
            .fix(format!("wait. If the switchover does not finish, the writes continue at {until}.")),
        FenceStage::Permanent if fence.ticket == FAILOVER_TICKET => {
            let code = ReasonCode::FencedByFailover;
            let mirror = fence.mirror_name.as_str();
            let problem = format!("{peer} has taken over mirror {mirror}, and has fenced this cluster");
            let doubt = if known.is_some() { "" } else { ". First make sure that this address is yours" };
            let failback = failback_preview(Command::kagami("mirror failback"), peer, reverse);
            let unfence = Command::kagami("mirror unfence").option("--mirror", mirror);
            Finding::new(code.name(), Severity::NotReady, problem)
                .so(format!(
                    "Since {since}, {name} refuses all writes to {topics}. Their production runs at {peer}."
                ))
                .fix(code.row().fix)
                .run(failback.to(format!("shows what the failback would truncate in this cluster{doubt}")))
                .run(unfence.with("--force --dry-run").to(format!("only if {peer} is lost")))
                .with_runbook()
        }
        FenceStage::Permanent => {
            let flag = if peer.contains(':') { "--bootstrap-server" } else { "--cluster" };
            let at_peer = Command::parse("kagami mirror switchover").option(flag, peer);
            let unfence = Command::kagami("mirror unfence").option("--mirror", &fence.mirror_name);
            unfinished("to")
                .so(format!("Since {since}, {name} refuses all writes to {topics}."))
                .fix("if this lasts, run the switchover again.")
                .run(again(at_peer.option("--from", name)))
                .run(unfence.with("--dry-run").to(format!("only if {peer} is lost")))
        }
        FenceStage::Expected => unfinished("from")
            .so(format!("Since {since}, both clusters may refuse writes to {topics}."))
            .fix("if this lasts, run the switchover again.")
            .run(again(Command::kagami("mirror switchover").option("--from", peer))),
        FenceStage::Moved => Finding::of(ReasonCode::TopicsMoved)
            .saying(format!("{topics} moved to {peer}"))
            .so(format!("Until {until}, their clients are told to move to {peer}.")),
    };
    finding.of_topics(listed.topics.iter().map(|topic| topic.name.as_str()))
}
