//! PURE: the topics that take no writes after a failover, because of the site that it has left (ADR 169).
//!
//! A lost source is often a lost standby too. This cluster may have promised to acknowledge writes only when that site
//! has them (a strict *hold*), or that site may have fenced topics here. A failover ends neither.
//!
//! An idle topic shows nothing of a lost copy until a write has timed out. But a copy that runs contacts its source
//! once a second. So the command, the console and the HTTP API ask the brokers until the copy has shown for each
//! partition, after the failover, that it could confirm a record, or until that has taken too long.

use std::collections::BTreeSet;
use std::time::Duration;

use common::words::duration;
use common::words::{count, number};
use kagami_mirror::reason::{CLUSTER_FLAGS, ReasonCode};
use kagami_mirror::synchronous::status::HoldStatus;
use protocol::mirror::DescribeMirrorsResponse;
use protocol::mirror::alter_fence::{FenceStage, ListedFence};
use protocol::mirror::arming::StandBack;
use protocol::mirror::roles::{DescribedRole, DescribedSite, Role as SiteRole};
use protocol::mirror::synchronous::{DescribedHold, HoldState, SyncMode};

use super::command::{Access, Command};
use super::finding::{Finding, LISTED, Severity};
use super::report::{ClusterReport, Node, Role};
use super::synchronous::{RUNBOOK, copy_name, held_topics, topic_names, unsync};

pub const ASK_AGAIN: Duration = Duration::from_millis(200);
/// A copy that runs would have contacted this cluster five times.
const PATIENCE_MS: i64 = 5_000;
/// In the mode `fallback`, a wait of up to a producer's default `request.timeout.ms` is only a warning.
const HARMLESS_WAIT_MS: i32 = 30_000;

/// A failover whose partitions are all writable.
pub struct Aftermath<'a> {
    pub source_id: &'a str,
    /// The name of that cluster's file.
    pub source_name: Option<&'a str>,
    pub topics: &'a [String],
    pub fences: &'a [ListedFence],
    pub here: &'a Access,
}

/// The topics of one hold or one fence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The finding has the topics. It is only a warning unless the failover covers one of them.
    pub finding: Finding,
    /// The mirror and the cluster id of the hold, if an operator may lift it.
    pub liftable: Option<(String, String)>,
}

impl Blocked {
    /// The failover is not done.
    pub fn fails(&self) -> bool {
        self.finding.severity.needs_attention()
    }

    /// Each cause once, of several failovers. What fails one of them is no warning for the others.
    pub fn merged(all: impl IntoIterator<Item = Blocked>) -> Vec<Blocked> {
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|one| !one.fails());
        let mut seen = BTreeSet::new();
        all.retain(|one| seen.insert((one.finding.topics.clone(), one.finding.problem.clone())));
        all
    }

    /// Nobody may take silence for "no topic is blocked".
    pub fn not_checked(why: &str) -> Blocked {
        let problem = "it is not known whether topics of this cluster still wait for the old source";
        let finding = Finding::new(ReasonCode::NotKnown.name(), Severity::Warning, problem).detail(why);
        Blocked { finding: finding.run(Command::kagami("status")), liftable: None }
    }
}

impl Aftermath<'_> {
    fn waits_for_source(&self, hold: &DescribedHold) -> bool {
        hold.copy_cluster_id.as_str() == self.source_id && hold.lift < 0
    }

    /// Any node can tell of holds, but it takes all brokers to tell whether their copy is heard.
    pub fn needs_all_brokers(&self, answer: &DescribeMirrorsResponse) -> bool {
        answer.holds.iter().any(|hold| self.waits_for_source(hold))
    }

    /// The questions were sent `waited` after the failover. `None`: ask again.
    pub fn judge(
        &self,
        answers: Vec<DescribeMirrorsResponse>,
        waited: Duration,
        now_ms: i64,
    ) -> Option<Vec<Blocked>> {
        let waited_ms = i64::try_from(waited.as_millis()).unwrap_or(i64::MAX);
        let report = self.report_of(answers);
        let fences = self.fences.iter().filter(|listed| {
            listed.fence.stage == FenceStage::Permanent
                && listed.fence.peer_cluster_id.as_str() == self.source_id
        });
        let mut all = Vec::from_iter(
            fences.map(|listed| self.graded(report.fence_finding(listed, self.here, now_ms), None)),
        );
        let fenced = BTreeSet::from_iter(all.iter().flat_map(|one| one.finding.topics.clone()));
        for status in report.holds().iter().filter(|status| self.waits_for_source(&status.hold)) {
            let hold = &status.hold;
            // The end of a fence tells what to do about the hold.
            if topic_names(hold).iter().any(|topic| fenced.contains(*topic)) {
                continue;
            }
            let has_taken_over = has_taken_over(status, &report.roles());
            let is_stuck = has_taken_over
                || status.stands_back()
                || status.state == Some(HoldState::Blocked)
                || hold.unconfirmed_partitions > 0;
            let unserved =
                Vec::from_iter(hold.served.iter().filter(|it| it.ms_ago >= waited_ms).map(|it| &it.name));
            let is_heard = hold.copy_silent_ms < waited_ms && !is_stuck;
            match hold.copy_silent_ms {
                ..0 if !is_stuck => all.push(Blocked::not_checked(&format!(
                    "each write to {} waits for {}, and a broker has not told whether that copy runs",
                    held_topics(hold),
                    copy_name(hold)
                ))),
                _ if is_heard && unserved.is_empty() => {}
                silent_ms if silent_ms.max(waited_ms) < PATIENCE_MS && !has_taken_over => return None,
                _ => {
                    let mut status = status.clone();
                    if is_heard {
                        status.hold.topics.retain(|topic| unserved.contains(&&topic.name));
                        status.hold.hidden_topics *= i32::from(unserved.iter().any(|name| name.is_empty()));
                    }
                    all.push(self.of_hold(&report, &status, has_taken_over));
                }
            }
        }
        Some(all)
    }

    fn report_of(&self, answers: Vec<DescribeMirrorsResponse>) -> ClusterReport {
        let node = |holds: Vec<DescribedHold>, site: Option<DescribedSite>| Node {
            holds,
            site,
            ..Node::new(-1, Role::Broker, String::new())
        };
        let mut report = ClusterReport { fences: self.fences.to_vec(), ..Default::default() };
        report
            .known_clusters
            .extend(self.source_name.map(|name| (self.source_id.to_owned(), name.to_owned())));
        for answer in answers {
            let gathered = answer.cluster.into_iter().flat_map(|cluster| cluster.brokers);
            report.nodes.extend(gathered.map(|broker| node(broker.holds, broker.site)));
            report.nodes.push(node(answer.holds, answer.site));
        }
        report
    }

    fn of_hold(&self, report: &ClusterReport, status: &HoldStatus, has_taken_over: bool) -> Blocked {
        let (hold, source) = (&status.hold, report.name_of(self.source_id));
        let problem = format!("{} acknowledges no writes to {}", self.here.name, held_topics(hold));
        let (kind, consequence) = match hold.mode {
            SyncMode::Strict => (
                "strict",
                "Producers with acks=all time out, and consumers get no new records. A failover does not end that wait."
                    .to_owned(),
            ),
            _ => (
                "synchronous",
                format!(
                    "The first write with acks=all waits for {}. Then this cluster goes on without the copy.",
                    duration(Duration::from_millis(hold.timeout_ms.unsigned_abs().into()))
                ),
            ),
        };
        let finding = Finding::of(ReasonCode::SyncBlocked)
            .saying(problem)
            .of_topics(topic_names(hold))
            .detail(format!(
                "they wait for their {kind} copy in mirror {} at {source}, which does not confirm",
                hold.mirror_name.as_str()
            ))
            .so(consequence);
        if has_taken_over {
            let finding = finding
                .fix(format!(
                    "{source} has taken over these topics, so move their clients there, and fail back."
                ))
                .run(
                    Command::kagami("status")
                        .to(format!("shows the next step, also if {source} has been lost since")),
                );
            return self.graded(finding, None);
        }
        let has_witness = status.watch.as_ref().is_some_and(|watch| !watch.only_observes);
        let witness =
            if has_witness { " The witness normally allows that by itself after the time-out." } else { "" };
        let lift = Command::parse(&format!("kagami {} --force", unsync(hold, CLUSTER_FLAGS, true)));
        let finding = finding
            .fix(format!(
                "make sure that {source} has not taken over these topics. If it is lost, go on without the copy.{witness}"
            ))
            .run(lift.to(format!("until {source} has caught up again, a failover to it can lose records")))
            .run(Command::runbook(RUNBOOK));
        let mut blocked =
            self.graded(finding, Some((hold.mirror_name.to_string(), hold.copy_cluster_id.to_string())));
        if hold.mode != SyncMode::Strict && hold.timeout_ms <= HARMLESS_WAIT_MS {
            blocked.finding.severity = Severity::Warning;
        }
        blocked
    }

    fn graded(&self, mut finding: Finding, liftable: Option<(String, String)>) -> Blocked {
        let is_chosen = self.topics.iter().any(|topic| finding.topics.contains(topic));
        finding.severity = if is_chosen { Severity::Attention } else { Severity::Warning };
        let names = Vec::from_iter(finding.topics.iter().map(String::as_str));
        if !finding.problem.contains(&names.join(", ")) {
            let shown = names[..names.len().min(LISTED)].join(", ");
            let more = names.len().saturating_sub(LISTED);
            let more = if more > 0 { format!(" and {} more", number(more)) } else { String::new() };
            let detail = format!("{}: {shown}{more}", count(names.len(), "topic"));
            finding = finding.detail(detail);
        }
        Blocked { finding, liftable }
    }
}

/// The copy has told this cluster of its failover, or has won at the witness.
pub(super) fn has_taken_over(status: &HoldStatus, roles: &[&DescribedRole]) -> bool {
    let (mirror, copy) = (status.hold.mirror_name.as_str(), &status.hold.copy_cluster_id);
    let is_of_pair = |role: &DescribedRole| match &role.pair {
        Some(pair) => pair.remote_mirror.as_deref() == Some(mirror),
        None => role.has_name(mirror),
    };
    let is_claimed = |role: &DescribedRole| {
        role.rival_cluster_id == *copy || (role.role == SiteRole::Superseded && role.peer_cluster_id == *copy)
    };
    roles.iter().any(|role| is_of_pair(role) && is_claimed(role))
        || status.watch.as_ref().is_some_and(|watch| watch.stand_back == StandBack::StandbyHasWon)
}

#[cfg(test)]
mod tests;
