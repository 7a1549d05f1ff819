//! PURE: turns reasons and evidence into the answers to the seven questions (ADR 128).

use std::collections::{BTreeMap, BTreeSet};

use common::words::duration_ms;
use protocol::mirror::reason::DescribedReason;

use crate::evidence::{Evidence, EvidenceKind, Observation, Question};
use crate::reason::{Reason, ReasonCode, Severity};

/// The worst is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    NotUsed,
    Yes,
    Unknown,
    No,
}

impl Outcome {
    pub const fn name(self) -> &'static str {
        match self {
            Outcome::NotUsed => "not_used",
            Outcome::Yes => "yes",
            Outcome::Unknown => "unknown",
            Outcome::No => "no",
        }
    }
}

/// Whose reports the check has. The least complete is the greatest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reporters {
    /// So a kind of evidence that none of them names is missing.
    #[default]
    AllBrokers,
    /// Other brokers may have the kinds that this one does not name.
    OneBroker,
    /// A broker is silent or older, or a controller has answered.
    Incomplete,
}

/// Evidence that is missing, or older than its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingEvidence {
    pub kind: EvidenceKind,
    /// `None`: no broker names this kind.
    pub overdue: Option<Observation>,
}

impl MissingEvidence {
    /// Production can move to a cluster that has no backup.
    pub fn affects_readiness(&self) -> bool {
        self.kind.question() != Question::Backup
    }

    pub fn detail(&self) -> String {
        let what = self.kind.text();
        match self.overdue {
            Some(Observation::Seen { age_ms, limit_ms }) => {
                format!(
                    "the last {what} is {} old, and the limit is {}",
                    duration_ms(age_ms),
                    duration_ms(limit_ms)
                )
            }
            Some(Observation::Awaited { age_ms, limit_ms }) => {
                format!(
                    "there has been no {what} for {}, and the limit is {}",
                    duration_ms(age_ms),
                    duration_ms(limit_ms)
                )
            }
            _ => format!("the brokers know of no {what}"),
        }
    }

    pub fn reason(&self) -> DescribedReason {
        let reason = Reason::new(ReasonCode::NotKnown, self.detail());
        DescribedReason { fails: self.affects_readiness(), ..reason.reported() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub question: Question,
    pub outcome: Outcome,
    /// Of all reasons of this question, including those that only warn or cast doubt on its evidence.
    pub codes: BTreeSet<ReasonCode>,
    /// The weakest report of each kind that is in use.
    pub evidence: BTreeMap<EvidenceKind, Observation>,
    /// Empty if a failing reason explains why the evidence is missing.
    pub missing: Vec<MissingEvidence>,
}

impl Answer {
    /// Of the oldest evidence. `None`: there is none, or some of it has never been seen.
    pub fn age_ms(&self) -> Option<i64> {
        let ages = self.evidence.values().map(|observation| match observation {
            Observation::Seen { age_ms, .. } => Some(*age_ms),
            _ => None,
        });
        ages.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// What the answer rests on, for a person. It may be empty.
    pub fn grounds(&self) -> String {
        let doubt = |(kind, observation): (&EvidenceKind, &Observation)| match observation {
            _ if observation.is_overdue() => {
                Some(MissingEvidence { kind: *kind, overdue: Some(*observation) }.detail())
            }
            Observation::Awaited { .. } => Some(format!("no {} yet", kind.text())),
            Observation::Unavailable => Some(format!("no {} is available", kind.text())),
            Observation::Seen { .. } | Observation::NotUsed => None,
        };
        match self.outcome {
            Outcome::NotUsed => String::new(),
            Outcome::Yes => {
                self.age_ms().map(|age| format!("checked {} ago", duration_ms(age))).unwrap_or_default()
            }
            Outcome::No => Vec::from_iter(self.codes.iter().map(|code| code.name())).join(", "),
            Outcome::Unknown => self
                .evidence
                .iter()
                .find_map(doubt)
                .or_else(|| {
                    let cause = self.codes.iter().find(|code| {
                        casts_doubt_on(**code) == Some(self.question)
                            || (self.question == Question::Backup && concerns_copying(**code))
                    })?;
                    Some(cause.name().to_owned())
                })
                .unwrap_or_else(|| "a broker has not reported its evidence".to_owned()),
        }
    }

    /// `Can all records be read? yes (checked 4 s ago)`.
    pub fn line(&self) -> String {
        let (question, outcome) = (self.question.text(), self.outcome.name().replace('_', " "));
        match self.grounds() {
            grounds if grounds.is_empty() => format!("{question} {outcome}"),
            grounds => format!("{question} {outcome} ({grounds})"),
        }
    }

    /// Makes this the answer for both parts of a cluster.
    pub fn join(&mut self, other: Answer) {
        self.outcome = self.outcome.max(other.outcome);
        self.codes.extend(other.codes);
        self.missing.extend(other.missing);
        for (kind, observation) in other.evidence {
            let kept = self.evidence.entry(kind).or_insert(observation);
            *kept = std::cmp::max_by_key(*kept, observation, weakness);
        }
    }
}

/// Of several observations, the one with the greatest result counts.
pub fn weakness(observation: &Observation) -> (bool, u8, i64) {
    let (rank, age_ms) = match *observation {
        Observation::NotUsed => (0, 0),
        Observation::Seen { age_ms, .. } => (1, age_ms),
        Observation::Awaited { age_ms, .. } => (2, age_ms),
        Observation::Unavailable => (3, 0),
    };
    (observation.is_overdue(), rank, age_ms)
}

/// The question whose evidence proves too little while this reason holds.
fn casts_doubt_on(code: ReasonCode) -> Option<Question> {
    match code {
        // A readable restore point says nothing about the objects that it names.
        ReasonCode::RemoteUnreachable | ReasonCode::LogDamaged => Some(Question::Backup),
        // Below its level, a fault does not fail the check. It is a fault all the same.
        _ if code.row().doubts || (code.has_level() && code.severity().fails()) => code.question(),
        _ => None,
    }
}

fn concerns_copying(code: ReasonCode) -> bool {
    matches!(code.question(), Some(Question::Coverage | Question::Current))
}

/// The bucket gets only what the mirror has copied. So `backup` also rests on the way from the source to the copy.
/// `copying` has the answers about that way, and they report its faults themselves.
fn add_way_from_source(backup: &mut Answer, copying: &[Answer], codes: &[(ReasonCode, bool)]) {
    let of_records =
        |kind: &EvidenceKind| matches!(kind, EvidenceKind::TopicListing | EvidenceKind::SourceFetch);
    let evidence = copying.iter().flat_map(|answer| &answer.evidence).filter(|(kind, _)| of_records(kind));
    let evidence = BTreeMap::from_iter(evidence.map(|(kind, observation)| (*kind, *observation)));
    if backup.evidence.is_empty() || evidence.is_empty() {
        return;
    }
    let faults = codes
        .iter()
        .filter(|(code, fails)| concerns_copying(*code) && (*fails || casts_doubt_on(*code).is_some()));
    let codes = BTreeSet::from_iter(faults.map(|(code, _)| *code));
    let is_recent = |it: &Observation| matches!(it, Observation::Seen { .. }) && !it.is_overdue();
    let outcome =
        if codes.is_empty() && evidence.values().all(is_recent) { Outcome::Yes } else { Outcome::Unknown };
    if backup.outcome != Outcome::No {
        backup.join(Answer { question: Question::Backup, outcome, codes, evidence, missing: Vec::new() });
    }
}

/// One answer for each of the seven questions, in their order.
pub fn answers(reasons: &[DescribedReason], evidence: &[Evidence], reporters: Reporters) -> Vec<Answer> {
    let names = BTreeSet::from_iter(reasons.iter().map(|reason| (reason.code.as_str(), reason.fails)));
    let mut codes =
        Vec::from_iter(names.iter().filter_map(|(name, fails)| Some((ReasonCode::from_name(name)?, *fails))));
    codes.retain(|(code, _)| code.severity() != Severity::Notes);
    let failing =
        BTreeSet::from_iter(codes.iter().filter(|(_, fails)| *fails).map(|(code, _)| code.question()));
    let answer = |question: Question| {
        let is_no = failing.contains(&Some(question));
        let own = codes.iter().map(|(code, _)| *code).filter(|code| code.question() == Some(question));
        let mut answer = Answer {
            question,
            outcome: if is_no { Outcome::No } else { Outcome::NotUsed },
            codes: own.collect(),
            evidence: BTreeMap::new(),
            missing: Vec::new(),
        };
        for &kind in EvidenceKind::ALL.iter().filter(|kind| kind.question() == question) {
            let reports = evidence.iter().filter(|report| report.kind == kind);
            let weakest = reports.map(|report| report.observation).max_by_key(weakness);
            let is_explained = is_no || kind.needs_source() && failing.contains(&Some(Question::Current));
            let (outcome, is_missing) = match weakest {
                Some(observation) if observation.is_overdue() => (Outcome::Unknown, !is_explained),
                _ if reporters == Reporters::Incomplete => (Outcome::Unknown, false),
                Some(Observation::Seen { .. }) => (Outcome::Yes, false),
                Some(Observation::Awaited { .. } | Observation::Unavailable) => (Outcome::Unknown, false),
                None if reporters == Reporters::AllBrokers => (Outcome::Unknown, failing.is_empty()),
                Some(Observation::NotUsed) | None => (Outcome::NotUsed, false),
            };
            answer.outcome = answer.outcome.max(outcome);
            answer.evidence.extend(weakest.filter(|it| *it != Observation::NotUsed).map(|it| (kind, it)));
            if is_missing {
                answer.codes.insert(ReasonCode::NotKnown);
                answer.missing.push(MissingEvidence { kind, overdue: weakest });
            }
        }
        if matches!(answer.outcome, Outcome::Yes | Outcome::Unknown) {
            for (code, _) in codes.iter().filter(|(code, _)| casts_doubt_on(*code) == Some(question)) {
                answer.outcome = Outcome::Unknown;
                answer.codes.insert(*code);
            }
        }
        answer
    };
    let mut all = Question::ALL.map(answer);
    let [others @ .., backup] = &mut all;
    add_way_from_source(backup, others, &codes);
    all.into()
}

/// Production could move here: neither the health of the cluster nor any question but `backup` fails.
pub fn is_ready<'a>(
    reasons: &[DescribedReason],
    missing: impl IntoIterator<Item = &'a MissingEvidence>,
) -> bool {
    let question = |reason: &DescribedReason| ReasonCode::from_name(&reason.code)?.question();
    !reasons.iter().any(|reason| reason.fails && question(reason) != Some(Question::Backup))
        && !missing.into_iter().any(MissingEvidence::affects_readiness)
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::*;

    const FRESH: Observation = Observation::Seen { age_ms: 10, limit_ms: 10 };
    const OLD: Observation = Observation::Seen { age_ms: 3, limit_ms: 2 };

    /// All other kinds are fresh. Gives the answer to the kind's question, and whether the copy is ready.
    fn checked(
        kind: EvidenceKind,
        reports: &[Observation],
        codes: &[ReasonCode],
        reporters: Reporters,
    ) -> (Answer, bool) {
        let others = EvidenceKind::ALL.iter().filter(|other| **other != kind).map(|other| other.with(FRESH));
        let evidence = Vec::from_iter(others.chain(reports.iter().map(|report| kind.with(*report))));
        let reasons = Vec::from_iter(codes.iter().map(|code| Reason::new(*code, "").described()));
        let all = answers(&reasons, &evidence, reporters);
        (
            all[kind.question() as usize].clone(),
            is_ready(&reasons, all.iter().flat_map(|answer| &answer.missing)),
        )
    }

    #[test]
    fn each_kind_of_evidence_fails_the_check_if_it_is_missing_or_old_at_one_broker() {
        let never = Observation::Awaited { age_ms: 3, limit_ms: 2 };
        for &kind in EvidenceKind::ALL {
            for reports in [&[][..], &[OLD, FRESH], &[Observation::Unavailable, never]] {
                let (answer, is_ready) = checked(kind, reports, &[], Reporters::AllBrokers);
                assert_eq!((answer.outcome, answer.missing.len()), (Unknown, 1), "{kind:?} {reports:?}");
                assert_eq!(is_ready, kind.question() == Question::Backup);
            }
        }
    }

    #[test]
    fn evidence_that_is_withheld_or_not_yet_due_is_unknown_and_fails_nothing() {
        for (reports, reporters, outcome) in [
            (&[FRESH, Observation::NotUsed][..], Reporters::AllBrokers, Yes),
            (&[Observation::NotUsed], Reporters::AllBrokers, NotUsed),
            (&[FRESH, Observation::Unavailable], Reporters::AllBrokers, Unknown),
            (&[Observation::Awaited { age_ms: 1, limit_ms: 2 }], Reporters::AllBrokers, Unknown),
            (&[FRESH], Reporters::Incomplete, Unknown),
            (&[], Reporters::Incomplete, Unknown),
            (&[], Reporters::OneBroker, NotUsed),
        ] {
            let (answer, is_ready) = checked(EvidenceKind::TopicListing, reports, &[], reporters);
            assert_eq!((answer.outcome, is_ready), (outcome, true), "{reports:?} {reporters:?}");
        }
    }

    #[test]
    fn only_a_reason_that_fails_makes_the_answer_no() {
        for (code, expected) in
            [(ReasonCode::AclsDiffer, (Yes, true)), (ReasonCode::AclsNotCopied, (No, false))]
        {
            let (answer, is_ready) = checked(EvidenceKind::AclSync, &[FRESH], &[code], Reporters::AllBrokers);
            assert_eq!(
                ((answer.outcome, is_ready), answer.age_ms(), answer.codes),
                (expected, Some(10), [code].into())
            );
        }
    }

    #[test]
    fn fresh_evidence_proves_nothing_about_lost_objects_or_hidden_topics() {
        for (kind, code, stays_ready) in [
            (EvidenceKind::RestorePointRead, ReasonCode::LogDamaged, false),
            (EvidenceKind::RestorePointRead, ReasonCode::RemoteUnreachable, false),
            (EvidenceKind::TopicListing, ReasonCode::PatternTooWide, true),
        ] {
            let (answer, is_ready) = checked(kind, &[FRESH], &[code], Reporters::AllBrokers);
            assert_eq!(
                (answer.outcome, answer.grounds(), is_ready),
                (Unknown, code.name().into(), stays_ready)
            );
            assert_eq!(
                checked(kind, &[Observation::NotUsed], &[code], Reporters::AllBrokers).0.outcome,
                NotUsed
            );
        }
    }

    #[test]
    fn the_backup_is_no_better_than_the_copy_that_feeds_it() {
        let backup = |fetch: Observation, point: Observation, codes: &[ReasonCode]| {
            // Apache Kafka does not report a role.
            let evidence = [
                EvidenceKind::SourceRole.with(Observation::Unavailable),
                EvidenceKind::SourceFetch.with(fetch),
                EvidenceKind::RestorePointRead.with(point),
            ];
            let reasons = Vec::from_iter(codes.iter().map(|code| Reason::new(*code, "").described()));
            answers(&reasons, &evidence, Reporters::OneBroker).remove(Question::Backup as usize)
        };
        let slow = backup(Observation::Seen { age_ms: 50, limit_ms: 60 }, FRESH, &[]);
        assert_eq!((slow.outcome, slow.age_ms()), (Yes, Some(50)));
        let silent = backup(OLD, FRESH, &[]);
        assert_eq!((silent.outcome, silent.missing), (Unknown, Vec::new()));
        for code in
            [ReasonCode::Behind, ReasonCode::Paused, ReasonCode::TopicSkipped, ReasonCode::PatternTooWide]
        {
            let answer = backup(FRESH, FRESH, &[code]);
            assert_eq!((answer.outcome, answer.grounds()), (Unknown, code.name().into()));
            assert_eq!(backup(FRESH, Observation::NotUsed, &[code]).outcome, NotUsed);
        }
        assert_eq!(backup(Observation::NotUsed, FRESH, &[ReasonCode::Paused]).outcome, Yes);
    }

    #[test]
    fn a_broken_backup_leaves_the_copy_ready() {
        let codes = [ReasonCode::RestorePointUnreadable];
        let (answer, is_ready) =
            checked(EvidenceKind::RestorePointRead, &[FRESH], &codes, Reporters::AllBrokers);
        assert_eq!((answer.outcome, is_ready), (No, true));
    }

    #[test]
    fn a_lost_source_explains_only_the_evidence_that_needs_it() {
        for (kind, missing) in [(EvidenceKind::AclSync, 0), (EvidenceKind::Coordinators, 1)] {
            let (answer, _) = checked(kind, &[OLD], &[ReasonCode::SourceSilent], Reporters::AllBrokers);
            assert_eq!((answer.outcome, answer.missing.len()), (Unknown, missing));
        }
    }
}
