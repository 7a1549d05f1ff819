//! PURE: the one rule for `healthy`: no answer needs attention, and the cluster itself is sound (ADR 128). The findings
//! of a mirror only explain that result, so merging or hiding one cannot change an exit code.

use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::status::answers::{Answer, Reporters, answers};

use super::Status;
use super::finding::are_calm;
use super::mirror::{Condition, MirrorStatus};
use super::verdict::Verdict;

fn is_healthy(answers: &[Answer], is_cluster_sound: bool) -> bool {
    is_cluster_sound && !answers.iter().any(|answer| answer.needs_attention)
}

/// `None`: the condition is no fault, or it comes from the reasons.
fn fault(condition: Condition) -> Option<ReasonCode> {
    Some(match condition {
        Condition::SourceSilent => ReasonCode::SourceSilent,
        Condition::Drill => ReasonCode::Drill,
        Condition::Paused => ReasonCode::Paused,
        Condition::Failed | Condition::PushFailed => ReasonCode::PartitionsFailed,
        Condition::Unknown => ReasonCode::NotKnown,
        Condition::FailingOver => ReasonCode::FailingOver,
        Condition::Preparing => ReasonCode::Preparing,
        Condition::Behind => ReasonCode::Behind,
        Condition::NotCopied => ReasonCode::SourceDeleted,
        Condition::ListingFails => ReasonCode::ListingFails,
        Condition::PatternsStopped => ReasonCode::PatternsStopped,
        Condition::TopicsSkipped => ReasonCode::TopicSkipped,
        Condition::NotReady
        | Condition::FirstCopy
        | Condition::NotInSync
        | Condition::Copying
        | Condition::Pushing
        | Condition::FailedOver
        | Condition::Empty => return None,
    })
}

impl MirrorStatus {
    /// Older brokers report only the states of their partitions, and a state can be newer than the reasons.
    fn verdict_with_states(&self) -> Verdict {
        let mut verdict = self.verdict.clone();
        if !verdict.fails()
            && let Some(code) = fault(self.condition())
        {
            verdict.add(Some(vec![Reason::new(code, "").described()]));
        }
        verdict
    }

    pub fn answers(&self) -> Vec<Answer> {
        self.verdict_with_states().answers()
    }

    /// The mirror's part of the health of the cluster: its role, its witness, and the reasons without a question.
    fn is_cluster_sound(&self) -> bool {
        are_calm(&self.of_role) && are_calm(&self.of_witness()) && !self.verdict_with_states().harms_cluster()
    }

    pub fn is_healthy(&self) -> bool {
        is_healthy(&self.answers(), self.is_cluster_sound())
    }
}

impl Status {
    /// For each question, the worst answer of the cluster and of its mirrors.
    pub fn answers(&self) -> Vec<Answer> {
        let Some(report) = &self.report else { return answers(&[], &[], Reporters::Incomplete) };
        let mut all = report.verdict().answers();
        for mirror in &self.mirrors {
            all.iter_mut().zip(mirror.answers()).for_each(|(joined, answer)| joined.join(answer));
        }
        all
    }

    /// The command ends with exit code 0.
    pub fn is_healthy(&self) -> bool {
        let is_sound = are_calm(&self.of_cluster) && self.mirrors.iter().all(MirrorStatus::is_cluster_sound);
        is_healthy(&self.answers(), is_sound)
    }

    /// Production could move to this cluster now. That also holds if only redundancy is lost.
    pub fn is_ready(&self) -> bool {
        self.report.as_ref().is_some_and(|report| !report.verdict().fails())
            && self.mirrors.iter().all(|mirror| mirror.verdict.is_ready() == Some(true))
    }
}
