//! PURE: the readiness check of a mirror or a cluster, joined from the reasons and the evidence of all brokers.
//! `kagami_mirror::status::answers` decides.

use std::collections::BTreeSet;

use common::config::mirror::GROUPS_WAIT_EXCLUDE;
use common::words::{number, quoted};
use kagami_mirror::reason::evidence::Evidence;
use kagami_mirror::reason::sentences::argument_of;
use kagami_mirror::reason::{Reason, ReasonArgument, ReasonCode, is_note};
use kagami_mirror::sides::role::findings::source_superseded;
use kagami_mirror::status::answers::{
    Answer, MissingEvidence, Reporters, answers_of_mirror, harms_cluster, is_ready,
};
use kagami_mirror::status::backup::{concerns_backup, evidence_for_backup};
use kagami_mirror::status::readiness::shortened;
use kagami_mirror::topics::summary::NAMED;
use protocol::mirror::evidence::DescribedEvidence;
use protocol::mirror::reason::DescribedReason;
use protocol::mirror::transactions::AwaitedTransaction;
use serde_json::Value;

use super::command::Access;
use super::finding::{Finding, Severity};

#[derive(Clone, Debug, Default)]
pub struct Verdict {
    reasons: Vec<DescribedReason>,
    /// A controller has answered, which gives no verdict.
    is_partial: bool,
    evidence: Vec<Evidence>,
    reporters: Reporters,
    /// The mirror's coordinator cannot ask the source.
    pub(super) source_fails: bool,
    /// As `conclude` has found it, because a selection of the reasons may lack the one that explains missing evidence.
    missing: Vec<MissingEvidence>,
}

pub fn code(reason: &DescribedReason) -> Option<ReasonCode> {
    ReasonCode::from_name(&reason.code)
}

/// A reason can hold what a source has sent, which must not steer the terminal.
pub fn sentence(reason: &DescribedReason) -> String {
    let topic = reason.topic.as_deref().map(|topic| format!("{topic}: ")).unwrap_or_default();
    let more = if reason.more > 0 {
        format!(" (and {} more of this kind)", number(reason.more))
    } else {
        String::new()
    };
    format!("{topic}{}{more}", reason.text.as_str()).replace(char::is_control, " ")
}

impl Verdict {
    /// The part of one node.
    pub fn add(&mut self, part: Option<Vec<DescribedReason>>) {
        self.is_partial |= part.is_none();
        self.reasons.extend(part.into_iter().flatten());
    }

    /// The evidence of one node. `None`: the node is a controller.
    pub fn add_evidence(&mut self, part: Option<&[DescribedEvidence]>) {
        match part {
            Some(part) => self.evidence.extend(part.iter().filter_map(Evidence::from_described)),
            None => self.reporters = Reporters::Incomplete,
        }
    }

    /// Leaves out what only a failover needs. It comes before `conclude`.
    pub(super) fn narrow_to_backup(&mut self) {
        self.reasons.retain(concerns_backup);
        self.evidence = self.evidence.iter().copied().map(evidence_for_backup).collect();
    }

    /// After the last part has been added.
    pub fn conclude(&mut self) {
        self.missing = self.answers().into_iter().flat_map(|answer| answer.missing).collect();
    }

    pub fn answers(&self) -> Vec<Answer> {
        answers_of_mirror(&self.reasons, &self.evidence, self.reporters, self.source_fails)
    }

    pub(super) fn harms_cluster(&self) -> bool {
        self.reasons.iter().any(harms_cluster)
    }

    pub(super) fn missing_evidence(&self) -> impl Iterator<Item = Finding> {
        self.missing.iter().map(Finding::from)
    }

    /// For a part that the check lacks.
    pub fn add_unknown(&mut self, what: String) {
        self.reporters = Reporters::Incomplete;
        self.reasons.push(Reason::new(ReasonCode::NotKnown, what).described());
    }

    /// Only the command knows how its user reaches the cluster.
    pub fn address_commands(&mut self, access: &Access) {
        for command in self.reasons.iter_mut().filter_map(|reason| reason.command.as_mut()) {
            *command = access.fill(command).replace(char::is_control, " ").into();
        }
    }

    /// Calls the cluster that has taken over from the source by the user's name for it. `known` has the names by
    /// cluster id. False: such a cluster is still without a name.
    pub fn name_successor(
        &mut self,
        mirror: &str,
        known: &std::collections::BTreeMap<String, String>,
    ) -> bool {
        let mut are_named = true;
        for reason in
            self.reasons.iter_mut().filter(|reason| code(reason) == Some(ReasonCode::SourceSuperseded))
        {
            let successor = match argument_of(reason) {
                Some(ReasonArgument::Successor(id)) => known.get_key_value(&id),
                _ => None,
            };
            match successor {
                Some((id, name)) => {
                    let named = source_superseded(mirror, &format!("{name} (cluster {id})"), name)
                        .with_argument(ReasonArgument::Successor(id.clone()))
                        .reported();
                    (reason.text, reason.command, reason.arguments) =
                        (named.text, named.command, named.arguments);
                }
                None => are_named = false,
            }
        }
        are_named
    }

    pub fn with_code(&self, wanted: ReasonCode) -> impl Iterator<Item = &DescribedReason> {
        self.reasons.iter().filter(move |reason| code(reason) == Some(wanted))
    }

    pub fn topics_with(&self, wanted: ReasonCode) -> BTreeSet<String> {
        self.with_code(wanted).filter_map(|reason| reason.topic.as_deref().map(str::to_owned)).collect()
    }

    /// Then the times and the lags of the existing partitions do not hold for the mirror.
    pub fn lacks_partitions(&self) -> bool {
        self.with_code(ReasonCode::PartitionsMissing).next().is_some()
    }

    /// Not merged.
    pub(super) fn notes(&self) -> Vec<Finding> {
        self.reasons.iter().filter(|reason| is_note(reason)).map(Finding::from).collect()
    }

    /// One for each cause, without the notes.
    pub fn findings(&self) -> Vec<Finding> {
        let unchecked = self.is_partial.then(|| {
            Finding::new(
                ReasonCode::NotChecked.name(),
                Severity::Warning,
                "the readiness check has not run in full",
            )
            .so("A controller has answered, and only brokers run it.")
        });
        Finding::of_reasons(&self.reasons)
            .into_iter()
            .chain(self.missing_evidence())
            .chain(unchecked)
            .collect()
    }

    pub fn only(mut self, keeps: impl Fn(&DescribedReason) -> bool) -> Verdict {
        self.missing.retain(|missing| keeps(&missing.reason()));
        self.reasons.retain(keeps);
        self
    }

    /// What would differ if only some topics moved.
    pub fn of_topics(self, moves: impl Fn(&str) -> bool) -> Verdict {
        use ReasonCode::*;
        self.only(|reason| match reason.topic.as_deref() {
            Some(topic) => moves(topic),
            None => !matches!(
                code(reason),
                Some(PatternsStopped | ListingFails | TopicNotFound | TopicSkipped | LeftBehind | NameClash)
            ),
        })
    }

    pub fn fails(&self) -> bool {
        !is_ready(&self.reasons, &self.missing)
    }

    /// `None`: not known.
    pub fn is_ready(&self) -> Option<bool> {
        (self.fails() || !self.is_partial).then(|| !self.fails())
    }

    /// A few of each code.
    pub fn reasons(&self) -> Vec<DescribedReason> {
        let missing = self.missing.iter().map(MissingEvidence::reason);
        shortened(self.reasons.iter().cloned().chain(missing).collect(), NAMED)
    }

    pub fn as_value(&self) -> Value {
        crate::json::Readiness::of(self).into()
    }
}

pub fn open_transaction(open: &AwaitedTransaction) -> String {
    let topic = open.topic.as_str();
    let id = open
        .transactional_id
        .as_deref()
        .map(|id| format!("transactional id {}, ", quoted(&id.escape_debug().to_string())));
    let producer = (open.producer_id >= 0).then(|| format!("producer {}, ", open.producer_id));
    format!(
        "All groups wait for a transaction that is open at the source in {topic}-{} ({}{}from offset {}). If they \
         need not wait for this topic, add {topic} to {GROUPS_WAIT_EXCLUDE}.",
        open.partition_index,
        id.unwrap_or_default(),
        producer.unwrap_or_default(),
        open.first_offset
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_is_missing_or_has_an_unknown_code_is_not_ready() {
        let newer = DescribedReason { code: "of_tomorrow".into(), fails: true, ..Default::default() };
        let warning = Reason::new(ReasonCode::FewerReplicas, "").described();
        for (part, is_ready) in
            [(Some(vec![warning]), Some(true)), (None, None), (Some(vec![newer]), Some(false))]
        {
            let mut verdict = Verdict::default();
            verdict.add(part);
            verdict.add(Some(Vec::new()));
            assert_eq!(verdict.is_ready(), is_ready);
        }
    }
}
